//! Finds out when a node's replicas are no longer needed, so that it can be removed.
//!
//! Every node *walks* over all slices of its state, again and again. The node makes the replicas that it should have,
//! and reports what it found. The list in the state says which nodes have a replica of a slice. But a node may have
//! lost its disk and may still be fetching the replicas that are listed for it. So a node that leaves may be removed
//! when
//!
//! * the leader's walk found enough replicas of everything that the node keeps on the nodes that stay, according to the
//!   list, and
//! * the walks of all nodes that keep data found that they have the replicas that are listed for them.
//!
//! All these walks must have begun after the last change of the set of nodes that keep data, or stay. All these nodes must have
//! been heard from a moment ago, and must not have restarted since their walks. Slices that are stored after that
//! change are stored only on nodes that stay.
//!
//! A node that is away for long does not count: neither its replicas nor those that it lacks. When it is back, there
//! are more replicas than necessary. The surplus replicas are removed one by one under the same conditions, so that
//! none is removed only because a list names enough others.
//!
//! If replicas are lost for good, these conditions are never met. So an operator may order that a node is removed even
//! if data is lost with it.

use crate::node::here::Here;
use crate::protocol::Walked;
use crate::types::{Fetching, NodeId, SliceId};
use std::collections::{BTreeMap, BTreeSet};

/// The most surplus replicas that are removed in one tick.
const SPARE_TOGETHER: usize = 64;

/// Everything that a leader knows about nodes that may be removed.
#[derive(Default)]
pub(super) struct Drain {
    /// The entry that last changed the set of nodes that keep data, or a later one.
    since: Option<u64>,
    walked: BTreeMap<NodeId, Walked>,
    /// Nodes that are removed even if data is lost with them.
    given_up: BTreeSet<NodeId>,
    /// Slices that have a replica too many, as this node's last walk found.
    spare: Vec<SliceId>,
}

impl Drain {
    pub(super) fn begins(&mut self, index: u64) {
        self.since = Some(index);
        self.given_up.clear();
        self.spare.clear();
    }

    pub(super) fn begins_at_the_latest(&mut self, index: u64) {
        self.since.get_or_insert(index);
    }

    pub(super) fn give_up(&mut self, node: NodeId) {
        self.given_up.insert(node);
    }

    pub(super) fn heard(&mut self, from: NodeId, walked: Walked) {
        self.walked.insert(from, walked);
    }

    /// Whether a walk that began with this entry counts.
    fn counts(&self, began: u64) -> bool {
        self.since.is_some_and(|since| began >= since)
    }

    /// Returns the nodes that leave and may be removed now.
    pub(super) fn drained(&self, here: &Here) -> BTreeSet<NodeId> {
        let mut may_go = self.given_up.clone();
        if self.all_is_where_it_is_listed(here) {
            may_go.extend(&here.reports.walk().drained);
        }
        may_go
    }

    /// Whether all nodes that keep data have the replicas that are listed for them, according to walks that count.
    fn all_is_where_it_is_listed(&self, here: &Here) -> bool {
        self.counts(here.reports.walk().began)
            && here.consensus.members().keeping().into_iter().all(|node| self.lacks(node, here) == Some(0))
    }

    /// Records the slices of which this node's walk has found surplus replicas.
    pub(super) fn found_spare(&mut self, spare: Vec<SliceId>) {
        self.spare = spare;
    }

    /// Returns some surplus replicas to remove.
    pub(super) fn take_spare(&mut self, here: &Here) -> Vec<SliceId> {
        if self.spare.is_empty() || !self.all_is_where_it_is_listed(here) {
            return Vec::new();
        }
        self.spare.split_off(self.spare.len().saturating_sub(SPARE_TOGETHER))
    }

    /// Returns another node's progress in fetching the replicas that it lacks, if the node has not restarted since its
    /// last report.
    pub(super) fn fetching(&self, node: NodeId, here: &Here) -> Option<Fetching> {
        self.walked_by(node, here).map(|walked| walked.fetching)
    }

    fn walked_by(&self, node: NodeId, here: &Here) -> Option<&Walked> {
        let incarnation = here.consensus.incarnation_of(node, here.mono());
        self.walked.get(&node).filter(|walked| incarnation == Some(walked.incarnation))
    }

    /// Returns how many replicas a node lacks, if the leader knows this from a walk that counts.
    pub(super) fn lacks(&self, node: NodeId, here: &Here) -> Option<u64> {
        let (began, lacks) = if node == here.me() {
            (here.reports.walk().began, here.reports.walk().lacks)
        } else {
            let walked = self.walked_by(node, here)?;
            (walked.began, walked.lacks)
        };
        self.counts(began).then_some(lacks)
    }
}
