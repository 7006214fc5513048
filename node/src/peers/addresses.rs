//! Chooses the address at which this node dials a peer.
//!
//! The usual address is the one that this node's operator configured, or else the one in the cluster's list. A node
//! that was moved cannot be reached there any more. But that node dials the others and names its new address in the
//! greeting, and the others then try the new address, too. If a peer can be reached at both addresses, the usual one is
//! used, because the operator may have configured a better route. The data folder records where each peer was found.

use crate::unpoisoned::unpoisoned;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// The number of failed attempts at the usual address before the other address is tried.
const ATTEMPTS: u32 = 3;

#[derive(Clone, Debug)]
pub(super) struct PeerAddresses(Arc<Mutex<Addresses>>);

#[derive(Debug)]
struct Addresses {
    usual: String,
    /// The address that the peer named in its greeting. This address is valid while the stream with that greeting
    /// lasts.
    said: Weak<str>,
    failed: u32,
    /// The address at which the peer was found last.
    found: Option<String>,
}

impl PeerAddresses {
    pub(super) fn new(usual: &str) -> PeerAddresses {
        let nothing: Arc<str> = "".into();
        PeerAddresses(Arc::new(Mutex::new(Addresses {
            usual: usual.to_owned(),
            said: Arc::downgrade(&nothing),
            failed: 0,
            found: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Addresses> {
        unpoisoned(self.0.lock())
    }

    pub(super) fn is_usually(&self, address: &str) {
        self.lock().usual = address.to_owned();
    }

    pub(super) fn says(&self, address: &Arc<str>) {
        let mut addresses = self.lock();
        addresses.said = Arc::downgrade(address);
        addresses.failed = 0;
    }

    /// Returns the address to dial.
    pub(super) fn now(&self) -> String {
        let addresses = self.lock();
        let said = addresses.said.upgrade().filter(|_| addresses.failed >= ATTEMPTS);
        said.map_or_else(|| addresses.usual.clone(), |said| said.to_string())
    }

    /// Returns the address at which the peer is, as far as this node knows.
    pub(super) fn known(&self) -> String {
        let addresses = self.lock();
        addresses.found.as_ref().unwrap_or(&addresses.usual).clone()
    }

    /// Notes that the peer was found at an address. Returns whether it was known to be elsewhere.
    pub(super) fn found_at(&self, address: &str) -> bool {
        let has_moved = self.known() != address;
        self.lock().found = Some(address.to_owned());
        has_moved
    }

    /// Notes that the peer was not found at the address from [`Self::now`].
    pub(super) fn failed(&self) {
        let mut addresses = self.lock();
        addresses.failed = if addresses.failed < ATTEMPTS { addresses.failed + 1 } else { 0 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_was_moved_is_found_where_it_says_while_it_says_so() {
        let addresses = PeerAddresses::new("old:1");
        let dialled = |attempts| {
            (0..attempts).map(|_| (addresses.now(), addresses.failed()).0).collect::<Vec<String>>().join(" ")
        };
        assert_eq!(dialled(5), "old:1 old:1 old:1 old:1 old:1", "it says nothing");
        let said: Arc<str> = "new:1".into();
        addresses.says(&said);
        assert_eq!(dialled(5), "old:1 old:1 old:1 new:1 old:1", "the usual address comes first");
        addresses.says(&said);
        assert_eq!(dialled(3), "old:1 old:1 old:1");
        assert_eq!(
            (addresses.now(), addresses.now()),
            ("new:1".into(), "new:1".into()),
            "it stays while it is found there"
        );
        drop(said);
        assert_eq!(addresses.now(), "old:1", "its stream broke: it may have ended");
    }

    #[test]
    fn a_peer_stays_where_it_was_found_when_it_greets_again() {
        let (addresses, said) = (PeerAddresses::new("old:1"), Arc::from("new:1"));
        assert_eq!([addresses.found_at("new:1"), addresses.found_at("new:1")], [true, false]);
        addresses.says(&said);
        assert_eq!(addresses.known(), "new:1");
    }
}
