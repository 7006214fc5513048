//! Chooses the nodes that keep a slice, and decides how many replicas must exist before the slice counts as stored.
//!
//! | nodes | that vote | replicas | needed | may be lost at the same moment |
//! |---|---|---|---|---|
//! | 1 | 1 | 1 | 1 | none |
//! | 2 | 2 | 2 | 2 | one, and the other waits for it |
//! | 3, 4 | 3 | 3 | 2 | any one |
//! | 5 and more | 5 | 3 | 3 | any two |
//!
//! So file data is lost no sooner than the log that refers to it. More replicas would cost room, and only help after
//! losses that the log does not survive either.
//!
//! A [`Rule`] does not change the number of replicas. A rule only decides which nodes are preferred whenever a node is
//! chosen: to keep a new slice, to make a missing replica, or to give up a surplus one. Slices that are already on
//! other nodes move later ([`super::balance`]).
//!
//! Only nodes that serve files count as nodes here ([`Services`](crate::types::Services)), so the log may survive more
//! losses than file data if other nodes vote. If a node stops serving files, its replicas count as missing, and are
//! surplus as soon as enough other nodes have some.

use crate::limits::{DISK_RESERVE, REPLICAS};
use crate::meta::SliceInfo;
use crate::types::{Members, NodeId, Rule, SliceId, Space};
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;

/// With this many nodes or more, five of them vote, and two may be lost.
const MANY: usize = 5;

/// Returns how many replicas of a slice a cluster of this size keeps.
pub fn replicas_wanted(nodes: usize) -> usize {
    REPLICAS.min(nodes)
}

/// Returns how many nodes must have a slice before it counts as stored: one more than the nodes that may be lost. A
/// cluster of one node has no choice.
pub fn enough_replicas(nodes: usize) -> usize {
    if nodes < MANY { replicas_wanted(nodes).min(2) } else { replicas_wanted(nodes) }
}

/// Whether so many nodes are full that a slice cannot get enough replicas. Otherwise the remaining nodes suffice, and
/// the slice only waits until they can be reached.
pub fn is_full(nodes: usize, full: usize) -> bool {
    nodes.saturating_sub(full) < enough_replicas(nodes)
}

/// Whether the rest of this disk is reserved for the log, the state and deletions.
pub fn is_full_disk(space: &Space) -> bool {
    space.total > 0 && space.free < DISK_RESERVE
}

/// The nodes that are asked to keep a new slice.
#[derive(Debug)]
pub struct Asking {
    /// All candidates. The first `at_once` are asked at the same time, and one of the others for each that does not
    /// take the slice.
    pub order: Vec<NodeId>,
    pub at_once: usize,
}

impl Asking {
    /// Puts the nodes in order: first those that a rule names, as many as the rule asks for, if they are neither slow
    /// nor away; then the node that received the slice, if it keeps data at all; then those with the highest [`score`];
    /// and at last those that are slow or away. If there are too few other nodes, slow ones are also asked at once.
    pub fn of(
        me: NodeId,
        members: &Members,
        rule: Option<&Rule>,
        is_slow: impl Fn(NodeId) -> bool,
        mut score: impl FnMut(NodeId) -> u64,
    ) -> Asking {
        let (staying, away) = (members.staying(), members.away());
        let waits = |node: &NodeId| *node != me && away.contains(node) || is_slow(*node);
        let (slow, quick): (Vec<NodeId>, Vec<NodeId>) = staying.iter().partition(|node| waits(node));
        let quick: Vec<(NodeId, u64)> = quick.into_iter().map(|node| (node, score(node))).collect();
        let (wanted, enough) = (replicas_wanted(staying.len()), enough_replicas(staying.len()));
        let at_once = if quick.len() >= enough { wanted.min(quick.len()) } else { enough };
        let order = place(me, &quick);
        let first = rule.map_or(0, |rule| rule.wanted(&order, wanted));
        Asking { order: by_rule(order, rule, first).into_iter().chain(slow).collect(), at_once }
    }
}

/// Returns a node's score for a new slice: its room, less up to a tenth by lot. By room alone, all writers of a cluster
/// would wait for the same two disks, even if all disks are alike.
pub fn score(id: SliceId, node: NodeId, space: Space) -> u64 {
    let lot = SipHasher13::new_with_keys(id.session.0, id.number).hash(&node.0.to_le_bytes());
    space.free - lot % (space.free.saturating_sub(DISK_RESERVE) / 10 + 1)
}

/// Puts this node first, and the others in the order of their scores.
fn place(me: NodeId, reachable: &[(NodeId, u64)]) -> Vec<NodeId> {
    let mut order = reachable.to_vec();
    order.sort_by_key(|(node, score)| (*node != me, std::cmp::Reverse(*score), *node));
    order.into_iter().map(|(node, _)| node).collect()
}

/// Moves up to `first` of the rule's nodes to the front. The order does not change otherwise.
fn by_rule(order: Vec<NodeId>, rule: Option<&Rule>, first: usize) -> Vec<NodeId> {
    let Some(rule) = rule else { return order };
    let first: Vec<NodeId> = order.iter().filter(|node| rule.nodes.contains(node)).take(first).copied().collect();
    let others = order.into_iter().filter(|node| !first.contains(node));
    first.iter().copied().chain(others).collect()
}

/// Returns a rule without the nodes whose disks are known to be full, because these nodes would refuse new data.
pub fn with_room(rule: &Rule, spaces: &BTreeMap<NodeId, Space>) -> Rule {
    let mut rule = rule.clone();
    rule.nodes.retain(|node| !spaces.get(node).is_some_and(is_full_disk));
    rule
}

/// Returns how many of a slice's replicas are on other nodes and should be on the rule's nodes.
pub fn misplaced(members: &Members, info: &SliceInfo, rule: Option<&Rule>) -> usize {
    let Some(rule) = rule else { return 0 };
    let (replicas, wanted) = counted(members, info);
    let there = replicas.iter().filter(|node| rule.nodes.contains(node)).count();
    rule.wanted(&members.keeping(), wanted).saturating_sub(there)
}

/// Returns the nodes whose replicas of a slice count, and how many there should be.
pub(crate) fn counted(members: &Members, info: &SliceInfo) -> (Vec<NodeId>, usize) {
    let keeping = members.keeping();
    let replicas = info.nodes.iter().copied().filter(|node| keeping.contains(node)).collect();
    (replicas, replicas_wanted(members.staying().len()))
}

/// Returns how many replicas a slice lacks.
pub(crate) fn missing(members: &Members, info: &SliceInfo) -> usize {
    let (replicas, wanted) = counted(members, info);
    wanted.saturating_sub(replicas.len())
}

/// Whether this node should make a replica of a slice that has too few. Every node puts all nodes without a replica in
/// the same order for this slice, and the first ones in this order make the missing replicas. Nodes that the slice's
/// rule wants come first, and nodes whose disks are known to be full come last. If nodes have different information
/// about the disks, they may make one replica too many.
pub(crate) fn wants_replica(
    me: NodeId,
    members: &Members,
    spaces: &BTreeMap<NodeId, Space>,
    (id, info): (SliceId, &SliceInfo),
    rule: Option<&Rule>,
) -> bool {
    let missing = missing(members, info);
    let mut others = members.keeping();
    if missing == 0 || info.nodes.contains(&me) || !others.contains(&me) {
        return false;
    }
    others.retain(|node| !info.nodes.contains(node));
    others.sort_by_key(|node| (spaces.get(node).is_some_and(is_full_disk), rank(id, *node)));
    let rule = rule.map(|rule| with_room(rule, spaces));
    let first = misplaced(members, info, rule.as_ref());
    by_rule(others, rule.as_ref(), first).into_iter().take(missing).any(|node| node == me)
}

/// Returns the node whose replica of a slice is surplus, if there are too many replicas: for example because a node was
/// away and came back, was leaving and stays, or serves files no longer. A replica that a rule wants where it is never
/// counts as surplus, as long as its node serves files.
pub fn spare_replica(members: &Members, id: SliceId, info: &SliceInfo, rule: Option<&Rule>) -> Option<NodeId> {
    let (replicas, wanted) = counted(members, info);
    if replicas.len() < wanted {
        return None;
    }
    let serves_no_files = |node: &&NodeId| members.nodes.get(node).is_some_and(|member| !member.serves.files);
    if let Some(node) = info.nodes.iter().find(serves_no_files) {
        return Some(*node);
    }
    if replicas.len() == wanted {
        return None;
    }
    let may_go = |node: &NodeId| !is_bound(members, &replicas, wanted, rule, *node);
    replicas.iter().copied().filter(may_go).max_by_key(|node| rank(id, *node))
}

/// Whether a rule wants a replica where it is: the replica is on one of the rule's nodes, and these do not have more
/// replicas than they should.
pub(crate) fn is_bound(
    members: &Members,
    replicas: &[NodeId],
    wanted: usize,
    rule: Option<&Rule>,
    node: NodeId,
) -> bool {
    rule.is_some_and(|rule| {
        let there = replicas.iter().filter(|replica| rule.nodes.contains(replica)).count();
        rule.nodes.contains(&node) && there <= rule.wanted(&members.keeping(), wanted)
    })
}

/// Lists a node's new replica in a slice's record. If the slice has too few replicas or `instead_of` is `None`, the new
/// replica is added. Otherwise it replaces the replica of `instead_of`, if that one is still listed and the new
/// replica's node still keeps data. Returns the node whose replica is not needed afterwards, if any.
pub(crate) fn list_replica(
    members: &Members,
    info: &mut SliceInfo,
    node: NodeId,
    instead_of: Option<NodeId>,
) -> Option<NodeId> {
    info.nodes.retain(|listed| members.nodes.contains_key(listed));
    if info.nodes.contains(&node) {
        return None;
    }
    let one_more = instead_of.is_none() || missing(members, info) > 0;
    if one_more && members.nodes.contains_key(&node) {
        info.nodes.push(node);
        return None;
    }
    let place = instead_of.and_then(|other| info.nodes.iter().position(|listed| *listed == other));
    match place.filter(|_| members.keeping().contains(&node)) {
        Some(place) => Some(std::mem::replace(&mut info.nodes[place], node)),
        None => Some(node),
    }
}

/// Returns a node's position in the order for this slice.
fn rank(id: SliceId, node: NodeId) -> (u64, u64) {
    (node.0.wrapping_add(id.number).wrapping_mul(0x9E37_79B9_7F4A_7C15), node.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Ino, MemberChange, Services, SessionId};
    use std::assert_matches;

    #[test]
    fn the_receiver_comes_first_then_those_with_high_scores() {
        let reachable = [(NodeId(1), 10), (NodeId(2), 30), (NodeId(3), 20), (NodeId(4), 40)];
        assert_eq!(place(NodeId(1), &reachable), [1, 4, 2, 3].map(NodeId));
        assert_eq!(place(NodeId(1), &reachable[..1]), [NodeId(1)]);
        assert_eq!(place(NodeId(9), &reachable), [4, 2, 3, 1].map(NodeId), "it is to leave");
    }

    #[test]
    fn new_slices_spread_over_all_disks_with_about_the_most_room() {
        let members = Members::founding((1..=30).map(|id| (NodeId(id), format!("host:{id}"))));
        // The disks have about 80 and 100 GiB free in turn.
        let space = |NodeId(id)| Space { total: 1 << 40, free: ((80 + id % 2 * 20) << 30) + (id << 20) };
        let mut replicas = [0; 31];
        for id in (0..15_000).map(slice) {
            let asking = Asking::of(NodeId(30), &members, None, |_| false, |node| score(id, node, space(node)));
            asking.order[1..asking.at_once].iter().for_each(|node| replicas[node.0 as usize] += 1);
        }
        let is_fair = |(node, count): (usize, &usize)| count.abs_diff(node % 2 * 2_000) <= node % 2 * 300;
        assert!(replicas.iter().enumerate().all(is_fair), "{replicas:?}");
    }

    #[test]
    fn slow_and_absent_nodes_are_asked_last() {
        let asked = |members: &Members, slow: &[u64]| {
            let Asking { order, at_once } =
                Asking::of(NodeId(1), members, None, |node| slow.contains(&node.0), |node| node.0);
            (order.into_iter().map(|node| node.0).collect::<Vec<_>>(), at_once)
        };
        assert_eq!(asked(&five(), &[]), (vec![1, 5, 4, 3, 2], 3));
        assert_eq!(asked(&five(), &[1, 5]), (vec![4, 3, 2, 1, 5], 3));
        assert_eq!(asked(&five(), &[2, 3, 4]), (vec![1, 5, 2, 3, 4], 3), "two are not enough");
        assert_eq!(asked(&five(), &[2, 3, 4, 5]), (vec![1, 2, 3, 4, 5], 3));
        let four = Members::founding((1..=4).map(|id| (NodeId(id), format!("host:{id}"))));
        assert_eq!(asked(&four, &[2, 3]), (vec![1, 4, 2, 3], 2), "two are enough");
        let (away, _) = five().after(&MemberChange::Away(NodeId(5))).unwrap();
        assert_eq!(asked(&away, &[]), (vec![1, 4, 3, 2, 5], 3));
    }

    fn five() -> Members {
        Members::founding((1..=5).map(|id| (NodeId(id), format!("host:{id}"))))
    }

    fn kept_by(nodes: impl IntoIterator<Item = u64>) -> SliceInfo {
        SliceInfo { len: 1, nodes: nodes.into_iter().map(NodeId).collect(), refs: 1, file: Ino::ROOT, shared: None }
    }

    fn slice(number: u64) -> SliceId {
        SliceId { session: SessionId(1), number }
    }

    fn takers(members: &Members, number: u64, info: &SliceInfo) -> Vec<NodeId> {
        takers_with(&BTreeMap::new(), members, number, info)
    }

    fn takers_with(spaces: &BTreeMap<NodeId, Space>, members: &Members, number: u64, info: &SliceInfo) -> Vec<NodeId> {
        takers_by(None, spaces, members, number, info)
    }

    fn takers_by(
        rule: Option<&Rule>,
        spaces: &BTreeMap<NodeId, Space>,
        members: &Members,
        number: u64,
        info: &SliceInfo,
    ) -> Vec<NodeId> {
        (1..=5).map(NodeId).filter(|node| wants_replica(*node, members, spaces, (slice(number), info), rule)).collect()
    }

    fn on(nodes: &[u64], replicas: Option<u32>) -> Rule {
        Rule { nodes: nodes.iter().copied().map(NodeId).collect(), region: None, replicas }
    }

    #[test]
    fn new_data_goes_first_where_its_rule_says_and_nobody_waits_for_that() {
        let asked = |members: &Members, rule: &Rule, slow: &[u64]| {
            let is_slow = |node: NodeId| slow.contains(&node.0);
            let Asking { order, at_once } = Asking::of(NodeId(1), members, Some(rule), is_slow, |node| node.0);
            (order.into_iter().map(|node| node.0).collect::<Vec<_>>(), at_once)
        };
        assert_eq!(asked(&five(), &on(&[2, 3], None), &[]), (vec![3, 2, 1, 5, 4], 3));
        assert_eq!(asked(&five(), &on(&[1, 2, 3], Some(1)), &[]), (vec![1, 5, 4, 3, 2], 3), "one replica is there");
        assert_eq!(asked(&five(), &on(&[2, 3], None), &[2]), (vec![3, 1, 5, 4, 2], 3));
        let (away, _) = five().after(&MemberChange::Away(NodeId(2))).unwrap();
        assert_eq!(asked(&away, &on(&[2], None), &[]), (vec![1, 5, 4, 3, 2], 3), "as many replicas as without a rule");
    }

    #[test]
    fn a_missing_replica_is_made_where_the_rule_says_if_there_is_room() {
        let full = BTreeMap::from([(NodeId(4), Space { total: 1 << 40, free: 1 })]);
        for number in 0..50 {
            let takers = |rule: &Rule, spaces: &BTreeMap<NodeId, Space>| {
                takers_by(Some(rule), spaces, &five(), number, &kept_by([1, 2]))
            };
            assert_eq!(takers(&on(&[4], None), &BTreeMap::new()), [NodeId(4)]);
            assert_eq!(takers(&on(&[1, 2], None), &BTreeMap::new()).len(), 1, "the rule is met");
            let elsewhere = takers(&on(&[4], None), &full);
            assert_matches!(elsewhere[..], [NodeId(3 | 5)]);
        }
    }

    #[test]
    fn a_surplus_replica_goes_from_where_no_rule_wants_it() {
        let info = kept_by([1, 2, 3, 4]);
        for number in 0..50 {
            let spare = |rule: &Rule| spare_replica(&five(), slice(number), &info, Some(rule)).unwrap().0;
            assert!([1, 2].contains(&spare(&on(&[3, 4], None))));
            assert_eq!(spare(&on(&[1, 3, 4], None)), 2);
            assert!([1, 2, 3, 4].contains(&spare(&on(&[1, 2, 3, 4], None))));
        }
        assert_eq!(misplaced(&five(), &kept_by([1, 2, 3]), Some(&on(&[3, 4, 5], None))), 2);
        assert_eq!(misplaced(&five(), &kept_by([1, 2, 3]), Some(&on(&[3, 4, 5], Some(1)))), 0);
        assert_eq!(misplaced(&five(), &kept_by([1, 2, 3]), None), 0);
    }

    #[test]
    fn no_fewer_nodes_can_be_lost_without_losing_file_data_than_without_stopping_the_log() {
        for nodes in 1..=64 {
            let members = Members::founding((1..=nodes).map(|id| (NodeId(id), format!("host:{id}"))));
            let votes = members.voters().len();
            assert!(enough_replicas(nodes as usize) > (votes - 1) / 2, "of {nodes}");
        }
    }

    #[test]
    fn one_full_disk_of_three_fills_nothing_and_two_do() {
        assert_eq!([0, 1, 2, 3].map(|full| is_full(3, full)), [false, false, true, true]);
        assert_eq!(
            [(1, 0), (1, 1), (2, 1), (4, 2), (4, 3), (5, 2), (5, 3)].map(|(n, full)| is_full(n, full)),
            [false, true, true, false, true, false, true]
        );
    }

    #[test]
    fn exactly_as_many_make_a_missing_replica_as_are_missing() {
        for number in 0..100 {
            assert_eq!(takers(&five(), number, &kept_by([2])).len(), 2);
        }
    }

    #[test]
    fn a_full_disk_takes_a_missing_replica_only_where_there_is_no_other() {
        let full = BTreeMap::from([3, 4].map(|node| (NodeId(node), Space { total: 1 << 40, free: 1 })));
        for number in 0..100 {
            assert_eq!(takers_with(&full, &five(), number, &kept_by([1, 2])), [NodeId(5)]);
            assert_eq!(takers_with(&full, &five(), number, &kept_by([1])).len(), 2);
        }
    }

    #[test]
    fn the_replica_of_an_absent_node_is_made_elsewhere_and_is_surplus_when_the_node_is_back() {
        let (away, _) = five().after(&MemberChange::Away(NodeId(3))).unwrap();
        for number in 0..100 {
            let taker = takers(&away, number, &kept_by([1, 2, 3]));
            assert_matches!(taker[..], [NodeId(4 | 5)]);
            let with_it = kept_by([1, 2, 3, taker[0].0]);
            assert_eq!((missing(&away, &with_it), spare_replica(&away, slice(number), &with_it, None)), (0, None));
            let (back, _) = away.after(&MemberChange::Back(NodeId(3))).unwrap();
            let spare = spare_replica(&back, slice(number), &with_it, None).expect("four replicas");
            let rest = kept_by(with_it.nodes.iter().filter(|node| **node != spare).map(|node| node.0));
            assert_eq!((missing(&back, &rest), spare_replica(&back, slice(number), &rest, None)), (0, None));
        }
    }

    #[test]
    fn a_node_that_serves_files_no_longer_gives_a_replica_up_when_enough_others_have_one() {
        let serves = |files| MemberChange::Serves(NodeId(3), Services { files, ..Services::ALL });
        let (computes, _) = five().after(&serves(false)).unwrap();
        let spare = |members: &Members, info: &SliceInfo| {
            spare_replica(members, slice(1), info, Some(&on(&[3], None))).map(|node| node.0)
        };
        for number in 0..100 {
            let taker = takers(&computes, number, &kept_by([1, 2, 3]));
            assert_matches!(taker[..], [NodeId(4 | 5)]);
        }
        assert_eq!(spare(&computes, &kept_by([1, 2, 3])), None, "it is still needed");
        assert_eq!(spare(&computes, &kept_by([1, 2, 3, 4])), Some(3), "whatever a rule says");
        assert_eq!(spare(&computes, &kept_by([1, 2, 4])), None);
        let (away, _) = computes.after(&MemberChange::Away(NodeId(4))).unwrap();
        assert_eq!(spare(&away, &kept_by([1, 2, 3, 4])), None, "node 4 may never come back");
        let order = Asking::of(NodeId(3), &computes, Some(&on(&[3], None)), |_| false, |_| 1).order;
        assert_eq!(order, [1, 2, 4, 5].map(NodeId), "the node that receives a slice does not keep it");
        let (again, _) = computes.after(&serves(true)).unwrap();
        assert_eq!(again, five());
    }

    #[test]
    fn a_replica_is_missing_even_if_no_node_can_make_it() {
        let three = Members::founding((1..=3).map(|id| (NodeId(id), format!("host:{id}"))));
        let (away, _) = three.after(&MemberChange::Away(NodeId(3))).unwrap();
        assert_eq!((missing(&three, &kept_by(1..=3)), missing(&away, &kept_by(1..=3))), (0, 1));
        assert_eq!(takers(&away, 1, &kept_by(1..=3)), []);
    }
}
