//! Decides which nodes belong to the cluster, and which of them vote.
//!
//! The list of nodes is part of the state ([`Members`](crate::types::Members)). So nodes agree on it, store it and
//! fetch it like everything else, and a node that has the state after an entry has the list after that entry. When an
//! entry that changes the list is applied, Raft's own configuration changes at the same moment. Each such entry changes
//! one voter at most, so majorities of two successive lists always overlap. Majorities of lists that are further apart
//! never decide at the same time, because
//!
//! * a leader puts the next change into its log only after it has applied the one before, and none before it has
//!   applied an entry of its own term. So the message that brings a change also says that the one before is committed;
//! * no node stands for election while it knows of a committed entry that it has not applied.
//!
//! ```text
//!   join --> learns --> votes      when it has everything, and too few of the staying nodes vote
//!   leave --> its data is replicated to those that stay --> votes no more --> removed
//! ```
//! A node that is silent for long is *away*: it votes as before, but its replicas of slices do not count, so others
//! make them. If a node reports other services than the list has for it, the list changes, and replicas move
//! ([`Services`](crate::types::Services)). An operator asks for `Join`, `Leave` and `Stay`. The leader takes all other
//! steps by itself, one after the other. The leader takes no step after which the reachable voters would be no
//! majority. A leader that has to lose its vote does so last, and resigns.

use crate::node::consensus::PROMISE_US;
use crate::node::here::Here;
use crate::protocol::{Item, NAMES_SERVICES};
use crate::types::{MemberChange, NodeId};
use raft::ProgressState;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A node may lack this many entries and still count as one that has everything, because some are always on their way.
const CLOSE_BEHIND: u64 = 100;
/// Far more entries can be on their way to a distant node. So a node is compared with a commit index of up to this age.
const GOAL_US: u64 = 1_000_000;

/// The leader's work on the list.
#[derive(Default)]
pub(super) struct Changing {
    /// A change of the list or of the version in force is in the queue or in the log, and is not applied yet.
    is_under_way: bool,
    orders: VecDeque<(u64, MemberChange)>,
    /// Leases that rely on promises of the previous voters may last until this time. The set of voters does not change
    /// again before.
    rests_until: u64,
    /// Nodes that are silent, and since when.
    silent_since: BTreeMap<NodeId, u64>,
    /// The commit index that a node has to come close to, and until when.
    goal: u64,
    goal_until: u64,
}

impl Changing {
    /// Whether a change could be queued now. Only one is under way at a time.
    pub(super) fn is_free(&self) -> bool {
        !self.is_under_way
    }

    pub(super) fn begins(&mut self) {
        self.is_under_way = true;
    }

    /// Notes that the change was applied, or could not be proposed.
    pub(super) fn is_over(&mut self) {
        self.is_under_way = false;
    }

    /// Queues a change that an operator asks for.
    pub(super) fn order(&mut self, request: u64, change: MemberChange) {
        self.orders.push_back((request, change));
    }

    pub(super) fn has_orders(&self) -> bool {
        !self.orders.is_empty()
    }

    /// Returns the next change that an operator asked for.
    pub(super) fn next_order(&mut self) -> Option<Item> {
        let (request, change) = self.orders.pop_front()?;
        Some(Item::Members { request: Some(request), change })
    }

    /// Notes that the set of voters has changed.
    pub(super) fn voters_changed(&mut self, now: u64) {
        self.rests_until = now + PROMISE_US;
    }

    /// Notes which nodes are silent, and since when.
    pub(super) fn listen(&mut self, here: &Here) {
        for node in here.consensus.others() {
            if here.consensus.is_there(node, here.mono()) {
                self.silent_since.remove(&node);
            } else {
                self.silent_since.entry(node).or_insert(here.mono());
            }
        }
    }

    /// Returns the next step that the leader takes by itself. `drained`: the nodes that leave and may be removed.
    pub(super) fn next_step(&mut self, drained: &BTreeSet<NodeId>, here: &Here) -> Option<MemberChange> {
        if here.mono() >= self.goal_until {
            (self.goal, self.goal_until) = (here.consensus.committed(), here.mono() + GOAL_US);
        }
        let ready = ready(self.goal, here);
        let next = self.who_came_or_went(&ready, here).or_else(|| next_service(here));
        let next = next.or_else(|| here.consensus.members().next_step(here.me(), &ready, drained));
        let may = |change: &MemberChange| {
            let voters = matches!(change, MemberChange::Promote(_) | MemberChange::Demote(_));
            !voters || here.mono() >= self.rests_until
        };
        next.filter(may)
    }

    /// Returns the change that marks the next silent node as away, or the next returned one as back.
    fn who_came_or_went(&self, ready: &BTreeSet<NodeId>, here: &Here) -> Option<MemberChange> {
        let away_after = here.consensus.config.away_after_us;
        let is_long_away =
            |node: &NodeId| self.silent_since.get(node).is_some_and(|since| here.mono() - since >= away_after);
        here.consensus.members().nodes.iter().find_map(|(node, member)| match member.away {
            true if ready.contains(node) => Some(MemberChange::Back(*node)),
            false if is_long_away(node) => Some(MemberChange::Away(*node)),
            _ => None,
        })
    }
}

/// Returns the change that records what a node serves now, if the cluster speaks a version that can say so.
fn next_service(here: &Here) -> Option<MemberChange> {
    let can_say_so = here.state.in_force() >= Some(NAMES_SERVICES);
    can_say_so.then(|| here.consensus.members().next_service(|node| here.served_by(node))).flatten()
}

/// Returns the nodes that could vote at this moment and are close to this commit index, and this node.
fn ready(committed: u64, here: &Here) -> BTreeSet<NodeId> {
    let has_all = |progress: &raft::Progress| {
        progress.state != ProgressState::Snapshot && progress.matched + CLOSE_BEHIND >= committed
    };
    let others = here.consensus.progress().iter().filter(|(_, progress)| has_all(progress)).map(|(id, _)| NodeId(*id));
    others.filter(|node| here.consensus.can_vote(*node, here.mono())).chain([here.me()]).collect()
}
