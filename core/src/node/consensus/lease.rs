//! The leader's lease: the time for which it may answer questions from its own state.
//!
//! With every heartbeat, the leader sends a *beat* with the time on its own clock. A follower answers with a *promise*
//! that names the beat: for [`PROMISE_US`] after the beat arrived, the follower elects nobody else. Once a majority has
//! promised, no other node can lead before the shortest of these promises is over. Until then, the leader may read
//! without asking anyone. The leader counts from when it *sent* the beat, and only [`LEASE_US`]. This leaves a quarter
//! for clocks that run at different speeds.
//!
//! A node that starts has forgotten its promises, so it behaves as if it had just made one.

use crate::types::NodeId;
use std::collections::BTreeMap;

/// After a beat, a follower elects nobody else for this long.
pub(in crate::node) const PROMISE_US: u64 = 1_500_000;
/// The leader relies on a promise for this long from when it sent the beat.
pub(in crate::node) const LEASE_US: u64 = 1_100_000;

/// The margin for clocks that run at different speeds: one part in this many.
pub(super) const CLOCK_MARGIN: u64 = 4;

/// A node's newest promise: when the leader sent the beat, and the node's incarnation.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::node) struct Promised {
    pub(in crate::node) sent: u64,
    pub(in crate::node) incarnation: u64,
    /// The node's disk hangs.
    pub(in crate::node) hangs: bool,
    /// The newest version that the node speaks.
    pub(in crate::node) speaks: u32,
    /// The node does not vote yet.
    pub(in crate::node) catches_up: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lease {
    term: u64,
    /// The newest promise of each node. Only the voters' promises count for the lease.
    promised: BTreeMap<NodeId, Promised>,
}

impl Lease {
    pub(super) fn promise(&mut self, term: u64, from: NodeId, promised: Promised) {
        if term != self.term {
            return;
        }
        let newest = self.promised.entry(from).or_default();
        if promised.sent >= newest.sent {
            *newest = promised;
        }
    }

    /// Returns a node's last promise in this term.
    pub(super) fn promised_by(&self, node: NodeId) -> Option<Promised> {
        self.promised.get(&node).copied()
    }

    /// Begins a new term, in which nobody has promised anything yet.
    pub(super) fn start(&mut self, term: u64) {
        self.term = term;
        self.promised.clear();
    }

    /// Returns the time until which a majority of the voters (`me` among them) elects nobody else.
    pub(super) fn until(&self, me: NodeId, voters: &[NodeId], now: u64) -> u64 {
        let mut sent: Vec<u64> =
            voters.iter().map(|v| if *v == me { now } else { self.promised.get(v).map_or(0, |p| p.sent) }).collect();
        sent.sort_unstable_by(|a, b| b.cmp(a));
        match sent.get(voters.len() / 2) {
            Some(0) | None => 0,
            Some(quorum) => quorum + LEASE_US,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_makes_the_lease() {
        let [a, b, c] = [NodeId(1), NodeId(2), NodeId(3)];
        let voters = [a, b, c];
        let at = |sent| Promised { sent, ..Promised::default() };
        let mut lease = Lease::default();
        lease.start(5);
        assert_eq!(lease.until(a, &voters, 1000), 0);
        lease.promise(4, b, at(900));
        assert_eq!(lease.until(a, &voters, 1000), 0, "a promise from another term does not count");
        lease.promise(5, b, at(700));
        assert_eq!(lease.until(a, &voters, 1000), 700 + LEASE_US);
        lease.promise(5, c, at(800));
        lease.promise(5, c, at(600));
        assert_eq!(lease.until(a, &voters, 1000), 800 + LEASE_US);
        assert_eq!(lease.until(a, &[a], 1000), 1000 + LEASE_US);
    }
}
