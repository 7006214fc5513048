//! # Repair: making the slices on a node's disk match the state
//!
//! Every node walks over all slices of its state, again and again. This module decides what to do about each slice. The
//! shell fetches and deletes replicas, at a pace that leaves the disk to the programs.
//!
//! ```text
//!   begin -- step -- step -- ... -- end    a walk: each step returns replicas to make, `made` takes each outcome
//!   to_drop                                between walks: replicas that need not be here
//! ```
//!
//! * If a replica is listed here and is not on the disk, this node makes it. The node also makes missing replicas if it
//!   comes first in a slice's order of nodes ([`crate::replicas`]), and takes some replicas over from fuller disks
//!   ([`crate::replicas::Shares`]).
//! * If a rule says that a slice belongs elsewhere, the slice moves by the same steps. Each walk looks up the rule for
//!   each slice ([`Placement`]).
//! * Replicas move only after a walk that found all of this node's replicas on its disk, and while no node is being
//!   removed: missing replicas come first. The moves are computed from the counts of the previous walk.
//! * A new replica is not spare while it may still get listed. If the replica is not listed after a while, the leader
//!   has not heard of it, and it is spare. That time passes only while the state here follows the cluster's log.
//! * A node that is about to be the only one reads all its replicas back, while others can still mend them. Its walks do
//!   not count for the removal before that.
//! * At its end, a walk reports what the leader must know before it removes a node or a replica.

use super::fetching::{Lacking, Tally};
use crate::meta::{Fault, Key, Placement, SliceInfo, Value};
use crate::replicas::{Shares, is_full_disk, misplaced, missing, replicas_wanted, spare_replica, wants_replica};
use crate::types::{Fetching, Members, NodeId, Rule, SessionId, SliceId};
use crate::view::{Reader, listed};
use std::collections::{BTreeMap, BTreeSet};

/// The most surplus replicas that one walk reports.
const SPARE_MAX: usize = 50_000;

/// The result of a node's walk over all slices.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Walk {
    /// The walk saw the state as of this entry, or newer. It is 0 for a walk that must not count.
    pub began: u64,
    /// The number of replicas that this node should have and does not have.
    pub lacks: u64,
    /// The nodes that are being removed and whose replicas are no longer needed, according to the state.
    pub drained: BTreeSet<NodeId>,
    /// Some of the slices that have more replicas than necessary, according to the state.
    pub spare: Vec<SliceId>,
}

/// Everything that a node remembers from walk to walk.
#[derive(Debug)]
pub struct Repair {
    me: NodeId,
    listed_within_us: u64,
    /// The slices of which this node has begun to make a replica that is not listed yet, each with the time.
    begun: BTreeMap<SliceId, u64>,
    /// The replicas that are probably not needed here.
    spare: BTreeSet<SliceId>,
    /// The data that each node kept according to the previous walk, if replicas may move.
    shares: Option<Shares>,
    lacking: Lacking,
    /// Whether this node is the only one that stays while others leave, and whether it has read all replicas back since.
    will_be_alone: bool,
    has_read_back: bool,
}

/// A walk over all slices, under way.
#[derive(Debug)]
pub struct Walking {
    from: SliceId,
    members: Members,
    shares: Option<Shares>,
    now_kept: Shares,
    walk: Walk,
    survey: Survey,
    took: bool,
    ahead: Option<Tally>,
}

/// A replica that this node has to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replication {
    pub id: SliceId,
    pub len: u32,
    /// The nodes that should have a replica.
    pub nodes: Vec<NodeId>,
    /// This replica is listed, so the other nodes believe that it is here.
    pub listed: bool,
    pub instead_of: Option<NodeId>,
}

/// The outcome of a [`Replication`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Made {
    Replica,
    /// The replica was here already.
    Known,
    Nothing,
}

/// The numbers that a walk finds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    pub slices: u64,
    /// Slices with fewer replicas than they should have.
    pub short: u64,
    /// The number of bytes that should move from fuller disks to emptier ones.
    pub to_move: u64,
    /// The number of bytes in replicas that rules want on other nodes.
    pub to_place: u64,
    /// For each node that is being removed, the number of its slices of which another node must make a replica first.
    pub needed: BTreeMap<NodeId, u64>,
}

/// The outcome of a walk.
#[derive(Debug)]
pub struct Ended {
    pub walk: Walk,
    pub survey: Survey,
    pub fetching: Fetching,
    /// Nothing is left to do that any node could do.
    pub all_is_well: bool,
}

impl Walking {
    pub fn made(&mut self, order: &Replication, made: Made) {
        self.walk.lacks += u64::from(order.listed && made == Made::Nothing);
        self.took |= order.instead_of.is_some() && made == Made::Replica;
        if let Some(ahead) = self.ahead.as_mut().filter(|_| order.listed && made != Made::Nothing) {
            ahead.fetched();
        }
    }
}

impl Survey {
    fn count(&mut self, members: &Members, info: &SliceInfo) {
        self.slices += 1;
        if missing(members, info) > 0 {
            self.short += 1;
            for (_, left) in self.needed.iter_mut().filter(|(node, _)| info.nodes.contains(node)) {
                *left += 1;
            }
        }
    }
}

impl Repair {
    /// Creates the record of a node that has not walked yet. A new replica that is not listed within `listed_within_us`
    /// never will be.
    pub fn new(me: NodeId, listed_within_us: u64) -> Repair {
        Repair {
            me,
            listed_within_us,
            begun: BTreeMap::new(),
            spare: BTreeSet::new(),
            shares: None,
            lacking: Lacking::default(),
            will_be_alone: false,
            has_read_back: false,
        }
    }

    /// Records that this replica is probably not needed here any more.
    pub fn note_spare(&mut self, id: SliceId) {
        self.spare.insert(id);
    }

    /// Checks up to `most` of the replicas that are probably not needed here. Returns those that may be deleted, or
    /// `None` if none is left to check.
    pub fn to_drop(&mut self, reader: &Reader, most: usize) -> Option<Vec<SliceId>> {
        let begun = |id: &SliceId| self.begun.contains_key(id);
        let looked: Vec<SliceId> = self.spare.iter().copied().filter(|id| !begun(id)).take(most).collect();
        looked.iter().for_each(|id| _ = self.spare.remove(id));
        let may_go = |id: &SliceId| match reader.with_state(|state| state.get(&Key::Slice(*id))) {
            Ok(Some(Value::Slice(info))) => !info.nodes.contains(&self.me),
            Ok(None) => true,
            _ => false,
        };
        (!looked.is_empty()).then(|| looked.into_iter().filter(may_go).collect())
    }

    /// Begins a walk, if there is a cluster.
    pub fn begin(&mut self, reader: &Reader) -> Result<Option<Walking>, Fault> {
        let now = reader.followed_us();
        let (young, unheard): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.begun).into_iter().partition(|(_, at)| at + self.listed_within_us >= now);
        self.begun = young;
        self.spare.extend(unheard.into_keys());
        let began = reader.applied();
        let Some(members) = reader.with_state(|state| listed(state))? else { return Ok(None) };
        self.will_be_alone = members.staying() == [self.me] && !members.leaving().is_empty();
        self.has_read_back &= self.will_be_alone;
        let began = if self.must_read_back() { 0 } else { began };
        let needed = members.leaving().into_iter().map(|node| (node, 0)).collect();
        Ok(Some(Walking {
            from: SliceId { session: SessionId(0), number: 0 },
            now_kept: Shares::new(&members),
            members,
            shares: self.shares.take(),
            walk: Walk { began, ..Walk::default() },
            survey: Survey { needed, ..Survey::default() },
            took: false,
            ahead: None,
        }))
    }

    /// Whether the shell has to read all replicas back from the disk, so that the next walks know of any damage.
    pub fn must_read_back(&self) -> bool {
        self.will_be_alone && !self.has_read_back
    }

    pub fn note_read_back(&mut self) {
        self.has_read_back = true;
    }

    /// Looks at the next slices, up to `most` of them. Returns the replicas that this node has to make, or `None` if
    /// there are no more slices.
    pub fn step(
        &mut self,
        walking: &mut Walking,
        reader: &Reader,
        most: usize,
        may_take: bool,
        is_here: impl Fn(SliceId) -> bool,
    ) -> Result<Option<Vec<Replication>>, Fault> {
        let end = Key::Session(SessionId(0));
        let found = reader.with_state(|state| {
            let step = state.range(&Key::Slice(walking.from), &end, most)?;
            Ok::<_, Fault>((Placement::load(state)?, step))
        });
        let (mut placement, step) = found?;
        let Some((Key::Slice(last), _)) = step.last() else { return Ok(None) };
        walking.from = SliceId { session: last.session, number: last.number + 1 };
        let spaces = reader.spaces();
        let mut orders = Vec::new();
        for (key, value) in step {
            let (Key::Slice(id), Value::Slice(info)) = (key, value) else { continue };
            // The state is locked for one slice at a time, so that a writer never waits for more than that.
            let rule = reader.with_state(|state| Ok::<_, Fault>(placement.of_slice(state, &info)?.cloned()))?;
            let instead_of = self.look(walking, (id, &info), rule.as_ref(), may_take);
            let listed = info.nodes.contains(&self.me);
            let members = &walking.members;
            let needed = if listed {
                !is_here(id)
            } else {
                wants_replica(self.me, members, &spaces, (id, &info), rule.as_ref())
            };
            if !needed && instead_of.is_none() {
                continue;
            }
            if !listed {
                self.begun.insert(id, reader.followed_us());
            }
            let mut nodes = info.nodes;
            nodes.retain(|node| walking.members.nodes.contains_key(node));
            orders.push(Replication { id, len: info.len, nodes, listed, instead_of });
        }
        let lacked = orders.iter().filter(|order| order.listed).count() as u64;
        if walking.ahead.is_none() && lacked > 0 {
            walking.ahead = Some(Tally::new(walking.from, lacked));
        }
        if let Some(ahead) = &mut walking.ahead {
            ahead.look(self.me, reader, most, is_here)?;
        }
        Ok(Some(orders))
    }

    /// Returns this node's progress in fetching the replicas that it lacks.
    pub fn fetching(&mut self, walking: &Walking, now: u64) -> Fetching {
        self.lacking.walks(now, walking.ahead.as_ref())
    }

    /// Counts a slice. If this node takes over a replica of it, returns the node that gives it up.
    fn look(
        &mut self,
        walking: &mut Walking,
        (id, info): (SliceId, &SliceInfo),
        rule: Option<&Rule>,
        may_take: bool,
    ) -> Option<NodeId> {
        let Walking { members, shares, now_kept, walk, survey, .. } = walking;
        if info.nodes.contains(&self.me) {
            self.begun.remove(&id);
        }
        survey.count(members, info);
        now_kept.count(info);
        if walk.spare.len() < SPARE_MAX && spare_replica(members, id, info, rule).is_some() {
            walk.spare.push(id);
        }
        let misplaced = misplaced(members, info, rule) as u64;
        survey.to_place += misplaced * u64::from(info.len);
        let takeover = shares.as_mut()?.takeover(members, info, rule)?;
        survey.to_move += if misplaced == 0 { u64::from(info.len) } else { 0 };
        if takeover.to != self.me || self.begun.contains_key(&id) || !may_take {
            return None;
        }
        now_kept.moves(takeover, info.len);
        Some(takeover.from)
    }

    /// Returns the data that each node kept according to the last walk, if replicas may move.
    pub fn shares(&self) -> Option<&Shares> {
        self.shares.as_ref()
    }

    pub fn end(&mut self, walking: Walking, reader: &Reader, now: u64) -> Ended {
        let Walking { members, now_kept, mut walk, survey, took, ahead, .. } = walking;
        let fetching = self.lacking.walked(now, ahead.as_ref(), walk.lacks);
        let spaces = reader.spaces();
        // If too few nodes are left, nobody can make the missing replicas.
        let has_room = |node: &&NodeId| !spaces.get(*node).is_some_and(is_full_disk);
        let can_be_made = members.keeping().iter().filter(has_room).count() >= replicas_wanted(members.staying().len());
        let is_short = survey.short > 0 && can_be_made;
        let may_move = survey.needed.is_empty() && walk.lacks == 0;
        let all_is_well = may_move && !is_short && walk.spare.is_empty() && !took;
        self.shares = may_move.then(|| now_kept.with_room(&spaces));
        walk.drained = survey.needed.iter().filter(|(_, left)| **left == 0).map(|(node, _)| *node).collect();
        Ended { walk, survey, fetching, all_is_well }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Memory;
    use crate::types::{Ino, MemberChange, Space};
    use crate::view::Shared;
    use std::sync::Arc;

    const ME: NodeId = NodeId(4);
    const LISTED_WITHIN_US: u64 = 100;
    const MIB: u32 = 1 << 20;

    fn four() -> Members {
        Members::founding((1..=4).map(|id| (NodeId(id), format!("host:{id}"))))
    }

    fn slice(number: u64) -> SliceId {
        SliceId { session: SessionId(1), number }
    }

    /// Creates a state in which `slices` lists the nodes of each slice, and `room` the free MiB on each node's disk.
    fn state(members: &Members, slices: &[&[u64]], room: &[u64]) -> Reader {
        let mut state = Memory::default();
        state.0.insert(Key::Members, Value::Members(members.clone()));
        for (number, nodes) in slices.iter().enumerate() {
            let info = SliceInfo {
                len: MIB,
                nodes: nodes.iter().copied().map(NodeId).collect(),
                refs: 1,
                file: Ino::ROOT,
                shared: None,
            };
            state.0.insert(Key::Slice(slice(number as u64)), Value::Slice(info));
        }
        let shared = Shared::new(Arc::new(state), (7, 1));
        let space = |mib| Space { total: 1 << 40, free: crate::limits::DISK_RESERVE + mib * u64::from(MIB) };
        shared.write().spaces = (1..).map(NodeId).zip(room.iter().copied().map(space)).collect();
        Reader(shared)
    }

    /// Runs a walk in which every order ends with `made`. Returns the orders and the outcome.
    fn walk(repair: &mut Repair, reader: &Reader, now: u64, here: &[u64], made: Made) -> (Vec<Replication>, Ended) {
        let mut walking = repair.begin(reader).unwrap().unwrap();
        let mut ordered = Vec::new();
        let is_here = |id: SliceId| here.contains(&id.number);
        while let Some(orders) = repair.step(&mut walking, reader, 2, true, is_here).unwrap() {
            orders.iter().for_each(|order| walking.made(order, made));
            ordered.extend(orders);
        }
        (ordered, repair.end(walking, reader, now))
    }

    fn numbers(orders: &[Replication]) -> Vec<u64> {
        orders.iter().map(|order| order.id.number).collect()
    }

    #[test]
    fn a_listed_replica_is_lacked_until_it_is_made() {
        let reader = state(&four(), &[&[1, 2, 4], &[1, 2, 3], &[2, 3, 4]], &[]);
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        let (orders, ended) = walk(&mut repair, &reader, 0, &[0], Made::Nothing);
        assert_eq!((numbers(&orders), ended.walk.lacks, ended.all_is_well), (vec![2], 1, false));
        assert!(orders[0].listed, "the others think it is here: {orders:?}");
        let (_, ended) = walk(&mut repair, &reader, 1, &[0], Made::Replica);
        assert_eq!((ended.walk.lacks, ended.all_is_well, ended.survey.slices, ended.walk.began), (0, true, 3, 7));
    }

    #[test]
    fn lacked_replicas_are_counted_ahead_and_the_remaining_time_is_known() {
        const SECOND: u64 = 1_000_000;
        let listed: Vec<&[u64]> = vec![&[1, 2, 4]; 400];
        let reader = state(&four(), &listed, &[]);
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        let mut walking = repair.begin(&reader).unwrap().unwrap();
        let (mut now, mut said) = (0, Vec::new());
        while let Some(orders) = repair.step(&mut walking, &reader, 10, true, |_| false).unwrap() {
            now += SECOND;
            orders.iter().for_each(|order| walking.made(order, Made::Replica));
            let Fetching { lacks, left_us, in_vain } = repair.fetching(&walking, now);
            said.push((lacks, left_us.map(|us| us / SECOND), in_vain));
        }
        assert_eq!(said[0], (160, None, false), "counting goes on: {said:?}");
        assert_eq!(said[2..5], [(370, None, false), (360, Some(36), false), (350, Some(35), false)], "{said:?}");
        assert_eq!(said.last(), Some(&(0, None, false)));
        let ended = repair.end(walking, &reader, now);
        assert_eq!((ended.fetching, ended.walk.lacks), (Fetching::default(), 0));
        let (_, ended) = walk(&mut repair, &reader, now, &[0], Made::Nothing);
        assert_eq!(ended.fetching, Fetching { lacks: 399, left_us: None, in_vain: true });
        let here: Vec<u64> = (0..400).collect();
        let (_, ended) = walk(&mut repair, &reader, now, &here, Made::Nothing);
        assert_eq!(ended.fetching, Fetching::default());
    }

    #[test]
    fn a_new_replica_is_spare_only_if_nobody_lists_it_in_time() {
        let short = state(&four(), &[&[1, 2]], &[0, 0, 0, 9]);
        let (away, _) = four().after(&MemberChange::Away(NodeId(3))).unwrap();
        let reader = state(&away, &[&[1, 2]], &[0, 0, 0, 9]);
        [&short, &reader].iter().for_each(|state| state.0.has_followed_for(1_000));
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        let (orders, ended) = walk(&mut repair, &reader, 1000, &[], Made::Replica);
        assert_eq!((numbers(&orders), ended.survey.short, ended.all_is_well), (vec![0], 1, false));
        assert_eq!((orders[0].listed, orders[0].instead_of), (false, None));
        repair.note_spare(slice(0));
        assert_eq!(repair.to_drop(&reader, 9), None, "it was made a moment ago");
        short.0.has_followed_for(LISTED_WITHIN_US);
        repair.begin(&short).unwrap();
        assert_eq!(repair.to_drop(&reader, 9), None);
        short.0.has_followed_for(1);
        repair.begin(&short).unwrap();
        assert_eq!(repair.to_drop(&reader, 9), Some(vec![slice(0)]));
        assert_eq!(repair.to_drop(&reader, 9), None, "it is said once");
    }

    #[test]
    fn a_replica_that_is_listed_again_is_not_dropped() {
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        (0..3).for_each(|number| repair.note_spare(slice(number)));
        let reader = state(&four(), &[&[1, 2, 4], &[1, 2, 3]], &[]);
        assert_eq!(repair.to_drop(&reader, 2), Some(vec![slice(1)]));
        assert_eq!(repair.to_drop(&reader, 2), Some(vec![slice(2)]), "the state does not know it any more");
    }

    #[test]
    fn replicas_move_here_after_a_walk_that_found_everything_and_while_nobody_leaves() {
        let full: Vec<&[u64]> = vec![&[1, 2, 3]; 40];
        let room = [1, 1, 1, 40];
        let reader = state(&four(), &full, &room);
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        let (first, ended) = walk(&mut repair, &reader, 0, &[], Made::Replica);
        assert_eq!((first, ended.survey.to_move), (vec![], 0), "the walk has not checked the replicas yet");
        let (second, ended) = walk(&mut repair, &reader, 1, &[], Made::Replica);
        assert!(second.len() > 5 && second.iter().all(|order| order.instead_of.is_some()), "{second:?}");
        assert_eq!((ended.survey.to_move, ended.all_is_well), (second.len() as u64 * u64::from(MIB), false));
        let (third, _) = walk(&mut repair, &reader, 2, &[], Made::Replica);
        assert_eq!(third, vec![], "these are made, and not listed yet");

        let (leaves, _) = four().after(&MemberChange::Leave(NodeId(1))).unwrap();
        let reader = state(&leaves, &full, &room);
        let mut repair = Repair::new(ME, LISTED_WITHIN_US);
        let (_, ended) = walk(&mut repair, &reader, 0, &[], Made::Replica);
        assert_eq!((ended.survey.needed[&NodeId(1)], repair.shares().is_some()), (40, false));
        assert!(ended.walk.drained.is_empty());
    }

    #[test]
    fn the_walks_of_the_last_node_that_stays_count_only_after_it_has_read_its_replicas_back() {
        let (mut repair, mut members) = (Repair::new(ME, LISTED_WITHIN_US), four());
        let (leave, stay) = (|id| MemberChange::Leave(NodeId(id)), |id| MemberChange::Stay(NodeId(id)));
        let reads = [leave(1), leave(2), leave(3), stay(3), leave(3)].map(|change| {
            members = members.after(&change).unwrap().0;
            let began =
                |repair: &mut Repair| walk(repair, &state(&members, &[], &[]), 0, &[], Made::Known).1.walk.began;
            let reads = began(&mut repair) == 0;
            assert_eq!(repair.must_read_back(), reads);
            repair.note_read_back();
            assert_eq!(began(&mut repair), 7);
            reads
        });
        assert_eq!(reads, [false, false, true, false, true]);
    }
}
