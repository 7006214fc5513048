//! The seats in the tree of the nodes, along which tokens travel. Only the leader gives them out.
//!
//! When a node disappears, appears or was restarted, the leader stops renewing the nodes' leases on their tokens. When
//! all leases are over, the leader begins a new tree in which nobody but the root holds anything.

use crate::node::here::Here;
use crate::node::tree::Tree;
use crate::protocol::{Seat, TreeId};
use crate::types::NodeId;
use raft::ProgressState;
use std::collections::{BTreeMap, BTreeSet};

/// The tree changes only after the set of reachable nodes has stayed the same for this long.
const STEADY_US: u64 = 300_000;
/// A node that comes and goes all the time delays the next tree by this long at most.
const UNSTEADY_US: u64 = 2_000_000;
/// If two neighbours in the tree do not hear each other, the leader keeps them apart for this long.
const PARTED_US: u64 = 60_000_000;
/// A node that applies an entry this much later than the leader loses its seat. The leader checks that as often.
const LAG_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct Seats {
    /// The end of each node's lease on its tokens.
    leases: BTreeMap<NodeId, u64>,
    /// The other nodes that should be in the tree, each with its incarnation, and since when this set has been the
    /// same. While the tree differs from this set, no lease is renewed.
    there: BTreeMap<NodeId, u64>,
    there_since: u64,
    /// The time at which that set was last steady, or got a tree.
    steady_at: u64,
    /// Nodes that are fetching the state, until they follow the log again.
    fetching: BTreeSet<NodeId>,
    /// An entry that the leader has applied, the time by which the others have to, and the nodes that were too late.
    goal: u64,
    goal_until: u64,
    lagging: BTreeSet<NodeId>,
    /// Pairs of nodes that do not hear each other, and until when the leader keeps them apart.
    parted: BTreeMap<(NodeId, NodeId), u64>,
}

impl Seats {
    /// Gives every node that is there a seat, in a new tree in which nobody but the root holds anything.
    pub(super) fn lay(&mut self, number: u64, here: &Here) -> Tree {
        self.leases.clear();
        self.steady_at = here.mono();
        let me = here.me();
        // No seat keeps a node apart from the root, so such a pair would call for one tree after the other.
        self.parted.retain(|(one, other), _| *one != me && *other != me);
        let id = TreeId { term: here.consensus.term(), number };
        let there = self.there.keys().copied().chain([me]).collect();
        let seat = |(node, parent)| {
            let parent = if self.are_parted(node, parent) { me } else { parent };
            (node, Seat { parent, incarnation: self.there.get(&node).copied().unwrap_or(0) })
        };
        Tree { id, seats: here.consensus.config.topology.parents(me, &there).into_iter().map(seat).collect() }
    }

    /// Updates the set of nodes that should be in the tree.
    pub(super) fn look(&mut self, here: &Here) {
        let now = here.mono();
        self.parted.retain(|_, until| *until > now);
        for (node, progress) in here.consensus.progress().iter() {
            match progress.state {
                ProgressState::Snapshot => self.fetching.insert(NodeId(*node)),
                // A node that has caught up is probed until the next entry, which may never come.
                ProgressState::Probe if progress.matched < here.consensus.committed() => false,
                ProgressState::Probe | ProgressState::Replicate => self.fetching.remove(&NodeId(*node)),
            };
        }
        self.look_for_lag(here);
        // A node keeps the tokens of its admitted commands until it has applied them, and others wait for these.
        let keeps_up = |node: &&NodeId| !self.fetching.contains(node) && !self.lagging.contains(node);
        let others = here.consensus.members().nodes.keys().filter(keeps_up);
        let there = others.filter_map(|node| Some((*node, here.consensus.incarnation_of(*node, now)?))).collect();
        if self.are_steady(now) {
            self.steady_at = now;
        }
        if there != self.there {
            self.there = there;
            self.there_since = now;
        }
    }

    fn look_for_lag(&mut self, here: &Here) {
        let goal = self.goal;
        let lags = |node: &NodeId| here.reports.applied_by(*node).is_some_and(|applied| applied < goal);
        // A node comes back only with half of that lag, because each new tree costs all followers their copies.
        if here.mono() + LAG_US / 2 <= self.goal_until {
            self.lagging.retain(lags);
        }
        if here.mono() >= self.goal_until {
            self.lagging.extend(self.there.keys().copied().filter(lags));
            (self.goal, self.goal_until) = (here.applied(), here.mono() + LAG_US);
        }
    }

    /// Whether a new tree should begin: a node has disappeared or appeared, and all leases in this tree are over.
    pub(super) fn are_due(&self, tree: &Tree, here: &Here) -> bool {
        let are_over = self.leases.values().all(|until| *until <= here.mono());
        let has_waited = self.are_steady(here.mono()) || here.mono() >= self.steady_at + UNSTEADY_US;
        here.is_settled() && self.are_to_change(tree) && has_waited && are_over
    }

    fn are_steady(&self, now: u64) -> bool {
        now >= self.there_since + STEADY_US
    }

    fn are_to_change(&self, tree: &Tree) -> bool {
        let seats = &tree.seats;
        let is_parted = seats.iter().any(|(node, seat)| self.are_parted(*node, seat.parent));
        is_parted || !seats.iter().map(|(node, seat)| (node, &seat.incarnation)).eq(&self.there)
    }

    /// Handles a node's report that it does not hear its neighbour in the tree. For a while, the lower one of the two
    /// is placed directly below the root.
    pub(super) fn part(&mut self, one: NodeId, other: NodeId, now: u64) {
        self.parted.insert((one.min(other), one.max(other)), now + PARTED_US);
    }

    fn are_parted(&self, one: NodeId, other: NodeId) -> bool {
        self.parted.contains_key(&(one.min(other), one.max(other)))
    }

    /// Renews a node's lease on its tokens, unless the tree is about to change. Returns whether it did.
    pub(super) fn renew(&mut self, node: NodeId, until: u64, tree: &Tree) -> bool {
        let may_renew = !self.are_to_change(tree);
        if may_renew {
            let lease = self.leases.entry(node).or_default();
            *lease = until.max(*lease);
        }
        may_renew
    }

    pub(super) fn has_lease(&self, node: NodeId, now: u64) -> bool {
        self.leases.get(&node).is_some_and(|until| *until > now)
    }
}
