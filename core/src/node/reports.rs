//! The nodes' reports about themselves, every second: the space on their disks, and their work on file data.

use super::outbox::Outbox;
use crate::protocol::{ToPeer, Unheard, Walked};
use crate::types::{Fetching, Members, NodeId, Services, SessionId, Space};
use crate::upkeep::Walk;
use std::collections::BTreeMap;

pub(super) const REPORT_US: u64 = 1_000_000;
/// A report of a node's disk counts for this long; one comes every second.
pub(super) const RECENT_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct Reports {
    /// The space on each node's disk, and when the node reported it.
    space: BTreeMap<NodeId, (Space, u64)>,
    /// The last entry that each node has applied, as the leader heard.
    applied: BTreeMap<NodeId, u64>,
    /// The services that each node offers, as the leader heard.
    serves: BTreeMap<NodeId, Services>,
    /// The result of this node's last walk over all slices, and its progress in fetching the replicas that it lacks.
    walk: Walk,
    fetching: Fetching,
    last: u64,
    /// The commit index at the time of this node's last three reports, the newest first.
    committed_then: [u64; 3],
}

impl Reports {
    /// Whether it is time for the next report.
    pub(super) fn are_due(&mut self, now: u64) -> bool {
        let are_due = now >= self.last + REPORT_US;
        if are_due {
            self.last = now;
        }
        are_due
    }

    /// Sends this node's report to the leader, with the sessions of its mounts.
    pub(super) fn send(
        &self,
        (me, incarnation, serves): (NodeId, u64, Services),
        leader: NodeId,
        sessions: Vec<SessionId>,
        unheard: Unheard,
        applied: u64,
        out: &mut Outbox,
    ) {
        let space = self.reported_space(me).unwrap_or_default();
        let walked = Walked { incarnation, began: self.walk.began, lacks: self.walk.lacks, fetching: self.fetching };
        out.send(leader, ToPeer::Report { sessions, unheard, space, applied, walked, serves });
    }

    pub(super) fn has_committed(&mut self, committed: u64) {
        self.committed_then.rotate_right(1);
        self.committed_then[0] = committed;
    }

    /// Returns the commit index of two to three seconds ago.
    pub(super) fn committed_then(&self) -> u64 {
        self.committed_then[2]
    }

    pub(super) fn has_space(&mut self, node: NodeId, space: Space, now: u64) {
        self.space.insert(node, (space, now));
    }

    pub(super) fn reported_space(&self, node: NodeId) -> Option<Space> {
        self.space.get(&node).map(|(space, _)| *space)
    }

    /// Returns the space on a node's disk, if the node reported it lately. An old report, perhaps from before the node
    /// died, does not count.
    pub(super) fn space_of(&self, node: NodeId, now: u64) -> Option<Space> {
        self.space.get(&node).filter(|(_, at)| now < at + RECENT_US).map(|(space, _)| *space)
    }

    /// Returns the space on all disks that was reported lately.
    pub(super) fn spaces(&self, now: u64) -> BTreeMap<NodeId, Space> {
        let known = |node: &NodeId| Some((*node, self.space_of(*node, now).filter(|space| space.total > 0)?));
        self.space.keys().filter_map(known).collect()
    }

    pub(super) fn members_are(&mut self, members: &Members) {
        self.space.retain(|node, _| members.nodes.contains_key(node));
    }

    pub(super) fn has_applied(&mut self, node: NodeId, applied: u64) {
        self.applied.insert(node, applied);
    }

    pub(super) fn applied_by(&self, node: NodeId) -> Option<u64> {
        self.applied.get(&node).copied()
    }

    pub(super) fn has_served(&mut self, node: NodeId, serves: Services) {
        self.serves.insert(node, serves);
    }

    pub(super) fn served_by(&self, node: NodeId) -> Option<Services> {
        self.serves.get(&node).copied()
    }

    /// Forgets what each node had applied and served, because nobody has reported to this new leader yet.
    pub(super) fn begin_to_lead(&mut self) {
        self.applied.clear();
        self.serves.clear();
    }

    pub(super) fn walked(&mut self, walk: Walk) {
        self.walk = walk;
    }

    pub(super) fn fetches(&mut self, fetching: Fetching) {
        self.fetching = fetching;
    }

    pub(super) fn walk(&self) -> &Walk {
        &self.walk
    }

    pub(super) fn fetching(&self) -> Fetching {
        self.fetching
    }
}
