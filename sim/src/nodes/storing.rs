//! Stores a slice on several nodes.
//!
//! This works as in the real nodes (`Slices::put`). The node that receives the slice asks as many nodes as should have
//! it, all at the same time. Each stores the slice in its own time and answers after the sync. A node that refuses or
//! is gone (which takes 5 s to notice) is replaced by the next one. If two of three nodes have the slice, another one
//! is asked after a second. When enough nodes have it, the others get 0.3 s more, and then continue by themselves. So a
//! crash or a cut in between can leave one or two replicas, or replicas that nobody heard of.

use super::Nodes;
use super::putting::{For, Putting};
use crate::planted::Planted;
use crate::scene::{Address, Event, Incarnation, Late, PutId, Scene};
use baton_core::meta::{Placement, Store};
use baton_core::mount::SliceFault;
use baton_core::replicas::{Asking, enough_replicas, is_full, replicas_wanted};
use baton_core::types::{Ino, NodeId, SliceId};
use baton_core::upkeep::{Looked, MergeOrder, Merged};
use bytes::Bytes;
use std::collections::BTreeSet;

const REPLICA_PATIENCE_US: u64 = 5_000_000;
const THIRD_REPLICA_PATIENCE_US: u64 = 1_000_000;
const LAST_REPLICA_PATIENCE_US: u64 = 300_000;
/// For this long, a replica that was late with a slice is not among the first to be asked again.
const SULK_US: u64 = 3_000_000;

impl Nodes {
    pub(crate) fn put(
        &mut self,
        scene: &mut Scene,
        primary: usize,
        (id, data): (SliceId, Bytes),
        file: Option<Ino>,
        whom: For,
    ) {
        let node = &self.all[primary];
        let rule = node.reader().and_then(|reader| {
            let rule = |state: &dyn Store| Placement::load(state).ok()?.of_file(state, file?).ok()?.cloned();
            reader.with_state(rule)
        });
        let members = node.members.clone().unwrap_or_default();
        let (now, rng) = (scene.now, &mut scene.rng);
        let sulks = |of: NodeId| node.slow.get(&of).is_some_and(|at| at + SULK_US > now);
        let Asking { order, at_once } = Asking::of(node.id(), &members, rule.as_ref(), sulks, |_| rng.next());
        let put = self.puts.begin(Putting {
            primary,
            incarnation: node.incarnation,
            id,
            data,
            staying: members.staying().len(),
            spare: order.into(),
            waiting: BTreeSet::new(),
            have: Vec::new(),
            full: 0,
            answers: 0,
            whom,
        });
        for _ in 0..at_once {
            self.ask_next(scene, put);
        }
        self.end_if_nobody_is_waited_for(scene, put);
    }

    fn ask_next(&mut self, scene: &mut Scene, put: PutId) {
        let Some(putting) = self.puts.get_mut(put) else { return };
        let Some(node) = putting.spare.pop_front() else { return };
        putting.waiting.insert(node);
        let (from, id, data) = (putting.primary, putting.id, putting.data.clone());
        let Some(to) = self.at(node) else { return };
        let way = if to == from { 50 } else { (scene.net.delay_us + 500) * scene.net.slow };
        let delay = scene.rng.delay(way);
        scene.after(delay, Event::ReplicaAsked { put, from, to, id, data });
        scene.after(REPLICA_PATIENCE_US, Event::ReplicaLate(put, Late::Replica(node)));
    }

    /// Handles the arrival of a slice at one of the nodes that should keep it.
    pub(crate) fn replica_asked(
        &mut self,
        scene: &mut Scene,
        put: PutId,
        (from, to): (usize, usize),
        (id, data): (SliceId, Bytes),
    ) {
        let other = from != to;
        if other && (!scene.net.reaches(Address::Node(from), Address::Node(to)) || scene.rng.one_in(100)) {
            return;
        }
        let node = &mut self.all[to];
        if !node.is_running() || other && scene.rng.one_in(20) {
            return replica_answers(scene, put, from, to, Err(SliceFault::Unreachable));
        }
        if node.full {
            return replica_answers(scene, put, from, to, Err(SliceFault::Full));
        }
        let forgotten = scene.plan.planted == Some(Planted::SliceNotStored) && !scene.rng.one_in(4);
        if forgotten || node.disk.slices.unchecked(id).is_some() {
            return replica_answers(scene, put, from, to, Ok(()));
        }
        let write = node.disk.slices.write(id, data);
        let early = scene.plan.planted == Some(Planted::SliceUnsynced);
        if early {
            replica_answers(scene, put, from, to, Ok(()));
        }
        let slow = node.slow_disk || early;
        let hangs = node.disk_hangs_until.saturating_sub(scene.now);
        let delay = hangs + scene.rng.delay(if slow { 60_000 } else { 400 });
        node.syncs(scene, true, delay);
        scene.after(delay, Event::SliceSynced { put, from, node: to, incarnation: node.incarnation, write });
    }

    /// Records that a slice is on a node's disk, and lets the node answer.
    pub(crate) fn slice_synced(
        &mut self,
        scene: &mut Scene,
        put: PutId,
        from: usize,
        (node, incarnation): (usize, Incarnation),
        write: u64,
    ) {
        if self.all[node].is_still(incarnation) {
            self.all[node].disk.slices.synced(write);
            replica_answers(scene, put, from, node, Ok(()));
        }
    }

    pub(crate) fn replica_answered(
        &mut self,
        scene: &mut Scene,
        put: PutId,
        node: NodeId,
        outcome: Result<(), SliceFault>,
    ) {
        let Some(putting) = self.puts.get_mut(put) else { return };
        if !putting.waiting.remove(&node) {
            return;
        }
        putting.answers += 1;
        match outcome {
            Ok(()) => putting.have.push(node),
            Err(fault) => {
                putting.full += usize::from(fault == SliceFault::Full);
                self.ask_next(scene, put);
            }
        }
        self.end_if_nobody_is_waited_for(scene, put);
        let Some(Putting { have, staying, answers, .. }) = self.puts.get(put) else { return };
        if have.len() >= enough_replicas(*staying) {
            scene.after(LAST_REPLICA_PATIENCE_US, Event::ReplicaLate(put, Late::Last(*answers)));
        } else if have.len() >= 2 {
            scene.after(THIRD_REPLICA_PATIENCE_US, Event::ReplicaLate(put, Late::Third(*answers)));
        }
    }

    pub(crate) fn replica_late(&mut self, scene: &mut Scene, put: PutId, late: Late) {
        let Some(putting) = self.puts.get(put) else { return };
        match late {
            Late::Replica(node) => self.replica_answered(scene, put, node, Err(SliceFault::Unreachable)),
            Late::Last(answers) if answers == putting.answers => {
                self.note_slow(scene.now, put);
                self.put_ends(scene, put);
            }
            Late::Third(answers) if answers == putting.answers => {
                self.note_slow(scene.now, put);
                self.ask_next(scene, put);
            }
            Late::Third(_) | Late::Last(_) => {}
        }
    }

    /// Notes which replicas have not answered yet.
    fn note_slow(&mut self, now: u64, put: PutId) {
        if let Some(putting) = self.puts.get(put) {
            self.all[putting.primary].slow.extend(putting.waiting.iter().map(|node| (*node, now)));
        }
    }

    fn end_if_nobody_is_waited_for(&mut self, scene: &mut Scene, put: PutId) {
        if self.puts.get(put).is_some_and(|putting| putting.waiting.is_empty()) {
            self.put_ends(scene, put);
        }
    }

    fn put_ends(&mut self, scene: &mut Scene, put: PutId) {
        let Some(putting) = self.puts.end(put) else { return };
        let Putting { primary, incarnation, id, staying, mut have, full, whom, .. } = putting;
        have.sort_by_key(|node| (node.0 != primary as u64 + 1, *node));
        scene.count(match have.len() {
            0 => "slice stored by nobody",
            1 => "slice stored by one",
            some if some < replicas_wanted(staying) => "slice stored by too few",
            _ => "slice stored by all",
        });
        let outcome = match () {
            () if have.len() >= enough_replicas(staying) => Ok(have),
            () if is_full(staying, full) => Err(SliceFault::Full),
            () => Err(SliceFault::Unreachable),
        };
        match whom {
            For::Mount(mount, mount_incarnation, call) => {
                let heard = scene.net.both_ways(Address::Mount(mount), Address::Node(primary)) && !scene.rng.one_in(50);
                let outcome = if heard { outcome } else { Err(SliceFault::Unreachable) };
                let delay = scene.rng.delay(scene.net.delay_us + 100);
                scene.after(delay, Event::PutDone(mount, mount_incarnation, call, id, outcome));
            }
            For::Nobody => scene.count("slice sent twice"),
            For::Merge(merge) => merge_stored(scene, (primary, incarnation), *merge, outcome),
        }
    }
}

fn replica_answers(scene: &mut Scene, put: PutId, from: usize, node: usize, outcome: Result<(), SliceFault>) {
    if scene.net.reaches(Address::Node(node), Address::Node(from)) {
        let way = if node == from { 10 } else { scene.net.delay_us * scene.net.slow };
        let delay = scene.rng.delay(way);
        scene.after(delay, Event::ReplicaAnswered(put, NodeId(node as u64 + 1), outcome));
    }
}

fn merge_stored(
    scene: &mut Scene,
    whose: (usize, Incarnation),
    (order, looked): (MergeOrder, Looked),
    outcome: Result<Vec<NodeId>, SliceFault>,
) {
    let merged = match (outcome, looked.run) {
        (Ok(nodes), Some(run)) => {
            scene.count("small writes stored as a slice");
            Merged::Looked { merge: Some(order.merge(&run, nodes)), next: looked.next }
        }
        _ => Merged::Failed,
    };
    merge_ends(scene, whose, order, merged);
}

/// Tells a node the outcome of a merge, after a while.
pub(super) fn merge_ends(
    scene: &mut Scene,
    (node, incarnation): (usize, Incarnation),
    order: MergeOrder,
    merged: Merged,
) {
    let typical = if scene.rng.one_in(4) { 300_000 } else { 10_000 };
    let delay = scene.rng.delay(typical);
    scene.after(delay, Event::MergeLooked(node, incarnation, Box::new((order, merged))));
}
