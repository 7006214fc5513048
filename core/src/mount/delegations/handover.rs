//! # The handover of copies before a return
//!
//! The kernel knows a delegated object under copies that the mount gave itself. Forgetting them takes 50 ms after a
//! lookup, and costs the file's pages. So the mount first asks its node to list them as ordinary copies:
//!
//! ```text
//!   leaving --Keep--> node --Kept--> the object's changes are applied --> Return, and the kernel forgets nothing
//! ```
//! The kernel has to forget whatever the node does not list in time, and any object that changes again meanwhile. This
//! part only decides for how long a return waits.
//!
//! Invariant: a copy outlives its delegation only if the node lists it and the state has all changes of its object. A
//! change that is lost later would cause no recall.

use crate::types::Ino;
use std::collections::BTreeMap;

/// The longest wait, which covers a round trip between continents.
const PATIENCE_US: u64 = 400_000;

#[derive(Default)]
pub(crate) struct Handover {
    /// The leaving objects that were looked at. Those that the kernel knew nothing of have no offer.
    offers: BTreeMap<Ino, Option<Offer>>,
    /// The number of the last message that the node has answered.
    answered: u64,
}

struct Offer {
    said: u64,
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
        self.offers.insert(ino, Some(Offer { said, change, until: now + PATIENCE_US }));
    }

    pub(crate) fn answered(&mut self, said: u64) {
        self.answered = self.answered.max(said);
    }

    /// Whether the return of an object waits. `change` is its last change that is not applied yet.
    pub(crate) fn waits(&self, ino: Ino, change: Option<u64>, now: u64) -> bool {
        let Some(Some(offer)) = self.offers.get(&ino) else { return false };
        now < offer.until && if change.is_some() { change == offer.change } else { self.answered < offer.said }
    }

    pub(super) fn left(&mut self, ino: Ino) {
        self.offers.remove(&ino);
    }
}
