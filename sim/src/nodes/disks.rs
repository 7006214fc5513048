//! Faults of the nodes' disks, as many as the cluster can bear.

use super::Nodes;
use crate::planted::Planted;
use crate::scene::{Blackout, Event, Fault, Scene};
use baton_core::meta::{Key, Value};
use baton_core::types::SliceId;

impl Nodes {
    pub(crate) fn fill_disk(&mut self, scene: &mut Scene, node: usize) {
        scene.count("disk full");
        let sim = &mut self.all[node];
        sim.full = true;
        sim.tell_room(scene);
        let mut lasts = scene.rng.range(500_000, 8_000_000);
        if scene.rng.one_in(3) {
            lasts *= 2;
            scene.count("disk full to the brim");
            sim.disk_hangs_until = scene.now + lasts;
        }
        scene.after(lasts, Event::Fault(Fault::DiskRoom(node)));
    }

    pub(crate) fn disk_has_room(&mut self, scene: &mut Scene, node: usize) {
        self.all[node].full = false;
        self.all[node].tell_room(scene);
    }

    pub(crate) fn slow_disk(&mut self, scene: &mut Scene, node: usize) {
        scene.count("slow disk");
        self.all[node].slow_disk = true;
        let until = scene.rng.range(500_000, 10_000_000);
        scene.after(until, Event::Fault(Fault::DiskFast(node)));
    }

    pub(crate) fn disk_is_fast(&mut self, node: usize) {
        self.all[node].slow_disk = false;
    }

    pub(crate) fn disk_hangs(&mut self, scene: &mut Scene, node: usize) {
        scene.count("disk hangs");
        self.all[node].disk_hangs_until = scene.now + scene.rng.range(500_000, 6_000_000);
    }

    /// Plans a power cut during a node's next sync.
    pub(crate) fn plan_blackout(&mut self, node: usize, blackout: Blackout) {
        self.all[node].blackout = Some(blackout);
    }

    /// Changes some bits of a slice on a node's disk, if two other nodes have good replicas. Replicas that the cluster
    /// does not know of do not count.
    pub(crate) fn damage_a_slice(&mut self, scene: &mut Scene) {
        let Some(newest) = self.all.iter().filter_map(|node| node.reader()).max_by_key(|reader| reader.applied())
        else {
            return;
        };
        let listed = |id: &SliceId| match newest.with_state(|state| state.get(&Key::Slice(*id))) {
            Ok(Some(Value::Slice(info))) => info.nodes,
            _ => Vec::new(),
        };
        let can_bear_it = |node: usize, id: &SliceId| {
            let others = listed(id).into_iter().filter_map(|other| self.at(other)).filter(|at| *at != node);
            let sound = self.all.iter().all(|node| !node.disk.slices.is_damaged(*id));
            sound && others.filter(|at| self.all[*at].disk.slices.sound(*id).is_some()).count() > 1
        };
        let mut slices: Vec<(usize, SliceId)> = Vec::new();
        for (at, node) in self.all.iter().enumerate() {
            slices.extend(node.disk.slices.ids().filter(|id| can_bear_it(at, id)).map(|id| (at, id)));
        }
        if !slices.is_empty() {
            scene.count("slice damaged");
            let (at, id) = slices[scene.rng.below(slices.len())];
            self.all[at].disk.slices.damage(id);
        }
    }

    /// Simulates a start that finds the end of the log damaged, or the whole log and the state. The slices stay.
    pub(crate) fn lose_log(&mut self, scene: &mut Scene, node: usize) {
        if self.nobody_lags() && self.all.iter().all(|n| n.erased == 0) {
            self.kill(scene, node);
            if scene.rng.one_in(2) {
                scene.count("end of the log lost");
                self.all[node].disk.lose_end_of_log(&mut scene.rng);
            } else {
                scene.count("log and state damaged");
                self.all[node].disk.lose_log();
            }
            self.all[node].erased += 1;
            let down = scene.rng.range(1_000, 5_000_000);
            scene.after(down, Event::Fault(Fault::Restart(node)));
        }
    }

    /// Erases a disk, once in each run: slices with only two replicas cannot bear a second loss.
    pub(crate) fn erase_disk(&mut self, scene: &mut Scene, node: usize) {
        let planted = scene.plan.planted == Some(Planted::WipedMember);
        let sound = self.all.iter().all(|n| !n.disk.slices.is_any_damaged());
        if sound && self.nobody_lags() && (planted || self.all.iter().all(|n| n.erased == 0)) {
            scene.count("wipe");
            self.wipe(scene, node);
            let down = scene.rng.range(1_000, 5_000_000);
            scene.after(down, Event::Fault(Fault::Restart(node)));
        }
    }

    /// Whether the cluster can bear the loss of one node: every node is running and has everything that is committed,
    /// more than two vote, and none is being removed.
    fn nobody_lags(&self) -> bool {
        let nodes = || self.all.iter().filter(|node| !node.gone);
        let statuses: Vec<_> = nodes().filter_map(|n| n.machine.as_ref().map(|m| m.status())).collect();
        let committed = statuses.iter().map(|s| s.committed).max().unwrap_or(0);
        statuses.len() == nodes().count()
            && committed > 0
            && statuses.iter().all(|s| s.member && s.applied >= committed)
            && nodes().all(|n| !n.disk.is_empty())
            && nodes().all(|n| n.members.as_ref().is_some_and(|m| m.voters().len() > 2 && m.leaving().is_empty()))
    }

    /// Repairs all disks for the rest of the run, and starts all nodes, with the newest build.
    pub(crate) fn heal(&mut self, scene: &mut Scene) {
        self.all_get_the_newest_build(scene);
        for node in 0..self.all.len() {
            let sim = &mut self.all[node];
            sim.frozen_until = 0;
            sim.slow_disk = false;
            sim.disk_hangs_until = 0;
            sim.full = false;
            sim.blackout = None;
            if sim.is_running() {
                sim.tell_room(scene);
            } else {
                self.start(scene, node);
            }
        }
    }
}
