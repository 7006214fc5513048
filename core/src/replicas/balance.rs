//! # Balancing: replicas move from fuller disks to emptier ones
//!
//! New slices go where the most room is. But a node that joins a cluster whose disks are nearly full should also take
//! its share of the existing data, and a larger disk should take more than a smaller one.
//!
//! * A node's *fullness* is the data that it keeps, divided by the data that it could keep: the sum of this data and
//!   the room left on its disk.
//! * A slice moves from the fullest node that keeps it to the emptiest one that does not, if their fullness differs by
//!   more than a tenth and the move does not reverse their order. So every move makes the disks more alike, and the
//!   moves come to an end. If that replica cannot move, the one on the next fullest node is tried.
//! * A slice moves only if it has as many replicas as it should have, because missing replicas come first.
//! * If a rule wants a slice on other nodes, the slice moves there as long as they have room, however full the disks
//!   are, and does not move away again. So the same steps also enforce the rules, and the moves still come to an end.
//!
//! Every node walks over all slices in the same order and counts each move as made ([`Shares::takeover`]). So all nodes
//! find nearly the same moves, and each node makes those that lead to itself. When the new replica is on the disk, one
//! entry ([`Item::Replicated`](crate::protocol::Item)) replaces the old replica by the new one in the slice's record.
//! So the number of replicas never falls.

use super::placement::{counted, is_bound, misplaced};
use super::room::for_data;
use crate::meta::SliceInfo;
use crate::types::{Members, NodeId, Rule, Space};
use std::collections::{BTreeMap, BTreeSet};

/// A slice moves only if the fullness of two nodes differs by more than this, in thousandths.
const GAP: u64 = 100;

/// The data that each node keeps, as counted so far, and the room on its disk.
#[derive(Clone, Debug, Default)]
pub struct Shares {
    nodes: BTreeMap<NodeId, Share>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Share {
    kept: u64,
    room: u64,
}

/// A move: the node `to` should keep a replica of a slice in the place of the node `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub from: NodeId,
    pub to: NodeId,
}

impl Share {
    fn fullness(self) -> u64 {
        let could_keep = u128::from(self.kept) + u128::from(self.room);
        (u128::from(self.kept) * 1000).checked_div(could_keep).map_or(1000, |full| full as u64)
    }

    fn with(self, len: u64) -> Share {
        Share { kept: self.kept + len, room: self.room.saturating_sub(len) }
    }

    fn without(self, len: u64) -> Share {
        Share { kept: self.kept.saturating_sub(len), room: self.room + len }
    }
}

impl Shares {
    /// Starts a new count, with all nodes whose replicas count.
    pub fn new(members: &Members) -> Shares {
        Shares { nodes: members.keeping().into_iter().map(|node| (node, Share::default())).collect() }
    }

    /// Ends the count, and adds the room on the nodes' disks. If a node's room is unknown, nothing moves from it or to
    /// it.
    pub fn with_room(mut self, spaces: &BTreeMap<NodeId, Space>) -> Shares {
        self.nodes.retain(|node, _| spaces.contains_key(node));
        for (node, share) in &mut self.nodes {
            share.room = for_data(spaces[node]).free;
        }
        self
    }

    pub fn count(&mut self, info: &SliceInfo) {
        for node in &info.nodes {
            self.change(*node, |share| share.kept += u64::from(info.len));
        }
    }

    /// Returns the move that this slice should make, if any, and counts it as made.
    pub fn takeover(&mut self, members: &Members, info: &SliceInfo, rule: Option<&Rule>) -> Option<Takeover> {
        let (replicas, wanted) = counted(members, info);
        if replicas.len() != wanted {
            return None;
        }
        let takeover = match rule.filter(|_| misplaced(members, info, rule) > 0) {
            Some(rule) => self.by_rule(&replicas, info.len, rule),
            None => self.evens_out(&replicas, info.len, |from, to| {
                let stays = rule.is_some_and(|rule| rule.nodes.contains(&to));
                stays || !is_bound(members, &replicas, wanted, rule, from)
            }),
        }?;
        self.moves(takeover, info.len);
        Some(takeover)
    }

    /// Returns the move from the fullest node that the rule does not name to the emptiest one that it names.
    fn by_rule(&self, replicas: &[NodeId], len: u32, rule: &Rule) -> Option<Takeover> {
        let (wanted, kept) = (|node: &NodeId| rule.nodes.contains(node), |node: &NodeId| replicas.contains(node));
        let has_room = |share: &Share| share.room >= u64::from(len);
        let from = self.nodes.iter().filter(|(node, _)| kept(node) && !wanted(node)).map(by_fullness).max()?;
        let to = self.nodes.iter().filter(|(node, share)| !kept(node) && wanted(node) && has_room(share));
        Some(Takeover { from: from.1, to: to.map(by_fullness).min()?.1 })
    }

    fn evens_out(&self, replicas: &[NodeId], len: u32, may: impl Fn(NodeId, NodeId) -> bool) -> Option<Takeover> {
        let kept = |node: &NodeId| replicas.contains(node);
        let sources = BTreeSet::from_iter(self.nodes.iter().filter(|(node, _)| kept(node)).map(by_fullness));
        sources.into_iter().rev().find_map(|(_, from)| {
            let to = self.nodes.iter().filter(|(node, _)| !kept(node) && may(from, **node));
            let (_, to) = to.map(by_fullness).min()?;
            let (fuller, emptier, len) = (self.nodes[&from], self.nodes[&to], u64::from(len));
            let apart = fuller.fullness() > emptier.fullness() + GAP;
            let turned_round = fuller.without(len).fullness() < emptier.with(len).fullness();
            (apart && emptier.room >= len && !turned_round).then_some(Takeover { from, to })
        })
    }

    pub fn moves(&mut self, takeover: Takeover, len: u32) {
        self.change(takeover.from, |share| *share = share.without(u64::from(len)));
        self.change(takeover.to, |share| *share = share.with(u64::from(len)));
    }

    fn change(&mut self, node: NodeId, change: impl FnOnce(&mut Share)) {
        if let Some(share) = self.nodes.get_mut(&node) {
            change(share);
        }
    }
}

fn by_fullness((node, share): (&NodeId, &Share)) -> (u64, NodeId) {
    (share.fullness(), *node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::DISK_RESERVE;
    use crate::types::{Ino, MemberChange};
    use proptest::prelude::*;

    const GIB: u64 = 1 << 30;

    fn members(nodes: u64) -> Members {
        Members::founding((1..=nodes).map(|id| (NodeId(id), format!("host:{id}"))))
    }

    fn disk(free: u64) -> Space {
        Space { total: 100 * GIB, free: free + DISK_RESERVE }
    }

    fn disks(free: &[u64]) -> BTreeMap<NodeId, Space> {
        (1..).map(NodeId).zip(free.iter().map(|free| disk(*free))).collect()
    }

    fn kept_by(nodes: &[u64], len: u32) -> SliceInfo {
        SliceInfo { len, nodes: nodes.iter().copied().map(NodeId).collect(), refs: 1, file: Ino::ROOT, shared: None }
    }

    fn counted_shares(members: &Members, free: &[u64], slices: &[SliceInfo]) -> Shares {
        let mut shares = Shares::new(members);
        slices.iter().for_each(|info| shares.count(info));
        shares.with_room(&disks(free))
    }

    /// Walks until nothing moves. Returns the number of moves.
    fn evened(members: &Members, free: &mut [u64], slices: &mut [SliceInfo], rule: Option<&Rule>) -> usize {
        let mut moved = 0;
        for _walk in 0..100 {
            let mut shares = counted_shares(members, free, slices);
            let before = moved;
            for info in &mut *slices {
                if let Some(Takeover { from, to }) = shares.takeover(members, info, rule) {
                    info.nodes.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
                    free[from.0 as usize - 1] += u64::from(info.len);
                    free[to.0 as usize - 1] -= u64::from(info.len);
                    moved += 1;
                }
            }
            if moved == before {
                return moved;
            }
        }
        panic!("it does not end");
    }

    #[test]
    fn one_that_joins_full_disks_takes_its_share_and_no_more() {
        let mut free = [10 << 20, 10 << 20, 10 << 20, 400 << 20];
        let mut slices = vec![kept_by(&[1, 2, 3], 1 << 20); 400];
        evened(&members(4), &mut free, &mut slices, None);
        let kept = |node: u64| slices.iter().filter(|info| info.nodes.contains(&NodeId(node))).count();
        assert!((230..=300).contains(&kept(4)), "{}", kept(4));
        assert!((1..=3).all(|node| kept(node) >= 290), "{:?}", [1, 2, 3].map(kept));
    }

    #[test]
    fn nearly_empty_disks_are_left_alone() {
        let mut free = [50 * GIB; 4];
        let mut slices = vec![kept_by(&[1, 2, 3], 1 << 20); 1000];
        assert_eq!(evened(&members(4), &mut free, &mut slices, None), 0);
    }

    #[test]
    fn a_slice_without_the_right_number_of_replicas_does_not_move() {
        let full = kept_by(&[1, 2, 3], 1 << 20);
        let takeover = |members: &Members, info: &SliceInfo| {
            counted_shares(members, &[0, 0, 0, GIB, GIB], std::slice::from_ref(&full)).takeover(members, info, None)
        };
        let five = members(5);
        assert_eq!(takeover(&five, &full), Some(Takeover { from: NodeId(3), to: NodeId(4) }));
        assert_eq!(takeover(&five, &kept_by(&[1, 2], 1 << 20)), None);
        assert_eq!(takeover(&five, &kept_by(&[1, 2, 3, 4], 1 << 20)), None);
        let (leaves, _) = five.after(&MemberChange::Leave(NodeId(3))).unwrap();
        assert_eq!(takeover(&leaves, &full), None, "a replica is missing");
        let (away, _) = five.after(&MemberChange::Away(NodeId(4))).unwrap();
        assert_eq!(takeover(&away, &full), Some(Takeover { from: NodeId(3), to: NodeId(5) }));
    }

    #[test]
    fn a_rule_is_followed_as_far_as_there_is_room_and_what_it_wants_stays() {
        let on =
            |nodes: &[u64]| Rule { nodes: nodes.iter().copied().map(NodeId).collect(), region: None, replicas: None };
        let there =
            |slices: &[SliceInfo], node| slices.iter().filter(|info| info.nodes.contains(&NodeId(node))).count();
        let mut free = [GIB, GIB, GIB, GIB, GIB];
        let mut slices = vec![kept_by(&[1, 2, 3], 1 << 20); 100];
        evened(&members(5), &mut free, &mut slices, Some(&on(&[4, 5])));
        assert_eq!([4, 5].map(|node| there(&slices, node)), [100, 100]);
        // Without the rule, the slices would move back to the nearly empty disks.
        let mut free = [GIB, GIB, GIB, 110 << 20, 60 << 20];
        let mut slices = vec![kept_by(&[1, 2, 3], 1 << 20); 100];
        evened(&members(5), &mut free, &mut slices, Some(&on(&[4, 5])));
        assert_eq!([4, 5].map(|node| there(&slices, node)), [100, 60], "as many as there is room for");
        assert!(slices.iter().all(|info| info.nodes.len() == 3));
    }

    #[test]
    fn the_other_replicas_move_if_a_rule_keeps_one_on_the_fullest_disk() {
        let rule = Rule { nodes: vec![NodeId(1)], region: None, replicas: None };
        let mut slices = vec![kept_by(&[1, 2, 3], 1 << 20); 100];
        let moved = evened(&members(5), &mut [5 << 20, 10 << 20, 10 << 20, GIB, GIB], &mut slices, Some(&rule));
        assert!(moved > 100 && slices.iter().all(|info| info.nodes.contains(&NodeId(1))), "{moved} moves");
    }

    proptest! {
        #[test]
        fn balancing_ends_and_no_node_keeps_a_slice_twice(
            free in prop::collection::vec(1_u64..2_000, 4..7),
            named in prop::collection::btree_set(1_u64..7, 1..4),
            replicas in prop::option::of(1_u32..4),
            placed in prop::collection::vec((0_usize..1_000, 1_u32..50), 0..200),
        ) {
            let nodes = free.len() as u64;
            let mut free = free;
            let mut slices: Vec<SliceInfo> = placed
                .iter()
                .map(|(first, len)| kept_by(&[0, 1, 2].map(|next| (*first as u64 + next) % nodes + 1), *len))
                .collect();
            let named = named.into_iter().filter(|node| *node <= nodes).map(NodeId).collect();
            let rule = Rule { nodes: named, region: None, replicas };
            let moved = evened(&members(nodes), &mut free, &mut slices, Some(&rule));
            prop_assert!(moved <= slices.len() * 20, "{} moves", moved);
            for info in &slices {
                let mut nodes = info.nodes.clone();
                nodes.sort();
                nodes.dedup();
                prop_assert_eq!(nodes.len(), 3);
            }
        }
    }
}
