//! # The handover of copies before a return
//!
//! The kernel knows a delegated object under copies that the mount gave itself. Forgetting them takes 50 ms after a
//! lookup, and costs the file's pages. So the mount first asks its node to list them as ordinary copies:
//!
//! ```text
//!   leaving --Keep--> node --Kept--> the object's changes are applied --> Return, and the kernel forgets nothing
//! ```
//! The kernel has to forget whatever the node does not list in time. This part only decides for how long a return waits.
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
    /// The leaving objects that were looked at. Those that the kernel knew nothing of have no offer.
    offers: BTreeMap<Ino, Option<Offer>>,
}

struct Offer {
    /// The number of the message, until the node has answered it.
    said: Option<u64>,
    /// The position of the object's last change in the journal, if that was not applied yet.
    change: Option<u64>,
    until: u64,
}

impl Handover {
    /// Notes that an object is leaving. Returns `false` if that was known.
    pub(crate) fn begins(&mut self, ino: Ino) -> bool {
        !self.offers.contains_key(&ino) && self.offers.insert(ino, None).is_none()
    }

    /// Notes that the message with this number has offered a copy of an object.
    pub(crate) fn offered(&mut self, ino: Ino, said: u64, change: Option<u64>, now: u64) {
        self.offers.insert(ino, Some(Offer { said: Some(said), change, until: now + PATIENCE_US }));
    }

    /// Takes the node's answer. An object of which nothing is kept need not wait for its changes.
    pub(crate) fn answered(&mut self, said: u64, kept: &BTreeSet<Ino>) {
        for (ino, offer) in &mut self.offers {
            if let Some(answered) = offer.take_if(|offer| offer.said == Some(said)) {
                *offer = kept.contains(ino).then_some(Offer { said: None, ..answered });
            }
        }
    }

    /// Whether the return of an object waits. `change` is its last change that is not applied yet. A return does
    /// not wait for changes after the offer, because they may never end.
    pub(crate) fn waits(&self, ino: Ino, change: Option<u64>, now: u64) -> bool {
        let Some(Some(offer)) = self.offers.get(&ino) else { return false };
        now < offer.until && (offer.said.is_some() || change.is_some() && change == offer.change)
    }

    pub(super) fn left(&mut self, ino: Ino) {
        self.offers.remove(&ino);
    }
}
