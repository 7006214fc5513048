//! # The handover of copies before a return
//!
//! The kernel knows a delegated object under copies that the mount gave itself. Forgetting them takes up to 50 ms after
//! a lookup, and costs the file's pages. So the mount first asks its node to list them as ordinary copies:
//!
//! ```text
//!   leaving --Keep--> node --Kept--> the object's changes are applied --> Return, and the kernel forgets nothing
//! ```
//! The kernel has to forget whatever the node does not list in time. This part only decides for how long a return waits.
//! New changes of the object wait with it: otherwise the state might never have all changes of a busy object.
//!
//! Invariants:
//! * a copy outlives its delegation only if the node lists it;
//! * names, attributes and pages stay only if the state has all changes of their object, because a lost change causes no
//!   recall. Rights may stay in any case: they only cover times of names, which end before any revocation.

use crate::types::Ino;
use std::collections::{BTreeMap, BTreeSet};

/// The longest wait, which covers a round trip between continents.
const PATIENCE_US: u64 = 400_000;

#[derive(Default)]
pub(crate) struct Handover {
    /// The leaving objects that were looked at. Those that wait for nothing have no offer.
    offers: BTreeMap<Ino, Option<Offer>>,
}

struct Offer {
    /// The number of the message, until the node has answered it.
    said: Option<u64>,
    until: u64,
}

impl Handover {
    /// Notes that an object is leaving. Returns `false` if that was known.
    pub(crate) fn begins(&mut self, ino: Ino) -> bool {
        !self.offers.contains_key(&ino) && self.offers.insert(ino, None).is_none()
    }

    /// Notes that the message with this number has offered a copy of an object.
    pub(crate) fn offered(&mut self, ino: Ino, said: u64, now: u64) {
        self.offers.insert(ino, Some(Offer { said: Some(said), until: now + PATIENCE_US }));
    }

    /// Takes the node's answer. An object of which nothing is kept need not wait for its changes.
    pub(crate) fn answered(&mut self, said: u64, kept: &BTreeSet<Ino>) {
        for (ino, offer) in &mut self.offers {
            if let Some(answered) = offer.take_if(|offer| offer.said == Some(said)) {
                *offer = kept.contains(ino).then_some(Offer { said: None, ..answered });
            }
        }
    }

    /// Whether the return of an object waits for the node's answer, or for changes that are not applied yet.
    pub(crate) fn holds_up_return(&self, ino: Ino, has_changes: bool, now: u64) -> bool {
        self.offer(ino, now).is_some_and(|offer| offer.said.is_some() || has_changes)
    }

    pub(crate) fn holds_up_changes(&self, ino: Ino, now: u64) -> bool {
        self.offer(ino, now).is_some()
    }

    fn offer(&self, ino: Ino, now: u64) -> Option<&Offer> {
        self.offers.get(&ino)?.as_ref().filter(|offer| now < offer.until)
    }

    /// Notes that the return of an object waits no longer. A change that waited on would keep its directory locked, and
    /// the kernel could not forget the names that were not handed over.
    pub(crate) fn ends(&mut self, ino: Ino) {
        self.offers.insert(ino, None);
    }

    pub(super) fn left(&mut self, ino: Ino) {
        self.offers.remove(&ino);
    }
}
