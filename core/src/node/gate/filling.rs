//! # The room that working ahead needs
//!
//! A write that a mount has accepted cannot be refused any more. So the leader gives no leases while the disks could be
//! full before the mounts hear of it. The nodes' reports of their free space are seconds old, and a fast disk takes
//! gigabytes in that time. So the leader also counts the bytes that were written meanwhile.

use crate::limits::{REPLICAS, ROOM_TO_WORK_AHEAD, SPACE_KNOWN_WITHIN_US};
use crate::replicas::enough_replicas;
use crate::types::{NodeId, Space};
use std::collections::{BTreeMap, VecDeque};

/// The time of each of the last ticks, and the count of all written bytes at that time.
#[derive(Default)]
pub(super) struct Filling(VecDeque<(u64, u64)>);

impl Filling {
    pub(super) fn tick(&mut self, written: u64, now: u64) {
        self.0.push_back((now, written));
        self.0.retain(|(at, _)| now <= at + SPACE_KNOWN_WITHIN_US);
    }

    /// Returns the free space that each node needs. All replicas may be on one disk, as with `baton up`.
    pub(super) fn needs(&self, written: u64) -> u64 {
        ROOM_TO_WORK_AHEAD + self.0.front().map_or(0, |(_, before)| written - before) * REPLICAS as u64
    }
}

/// Whether the log and new slices are sure to find room, by the reports of the nodes that are there.
pub(super) fn has_room(spaces: &BTreeMap<NodeId, Space>, needed: u64, voters: &[NodeId], keepers: &[NodeId]) -> bool {
    let with = |nodes: &[NodeId], free: u64| {
        nodes.iter().filter_map(|node| spaces.get(node)).filter(|space| space.free >= free).count()
    };
    // If a disk is short of room, the others must suffice even after the loss of one more.
    let suffice = |nodes, least: usize, spare| with(nodes, needed) >= least.max(with(nodes, 0).min(spare));
    let majority = voters.len() / 2 + 1;
    suffice(voters, majority, majority + 1) && suffice(keepers, enough_replicas(keepers.len()), REPLICAS + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_works_ahead_if_a_full_voter_leaves_no_spare_one() {
        let nodes = [1, 2, 3, 4, 5].map(NodeId);
        let space = |free| Space { total: 1 << 40, free };
        let mut spaces = BTreeMap::from(nodes.map(|node| (node, space(1))));
        spaces.insert(nodes[2], space(0));
        assert!(!has_room(&spaces, 1, &nodes[..3], &nodes[..2]) && has_room(&spaces, 1, &nodes, &nodes[..2]));
        spaces.remove(&nodes[2]);
        assert!(has_room(&spaces, 1, &nodes[..3], &nodes[..2]), "a node that is gone causes no refusal");
    }
}
