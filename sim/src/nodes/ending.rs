//! Ends nodes: by a crash, in good order, or with the loss of their disk.

use super::Nodes;
use crate::planted::Planted;
use crate::scene::{Event, Fault, Scene};

impl Nodes {
    pub(crate) fn kill(&mut self, scene: &mut Scene, node: usize) {
        let dying = &mut self.all[node];
        if dying.machine.take().is_none() {
            return;
        }
        scene.note(|| format!("node {} is killed", node + 1));
        dying.incarnation += 1;
        dying.frozen_until = 0;
        let left = dying.disk.crash(&mut scene.rng);
        left.into_iter().for_each(|kind| scene.count(kind));
        self.puts.end_those_of(scene, node);
        for peer in 0..self.all.len() {
            if peer != node && scene.rng.one_in(2) {
                let delay = scene.rng.range(100, 50_000);
                scene.after(delay, Event::PeerLost(peer, node));
            }
        }
        scene.break_streams_of(node);
    }

    /// Ends a node in good order. It starts again soon.
    pub(crate) fn end_in_good_order(&mut self, scene: &mut Scene, node: usize) {
        if self.all[node].is_running() {
            self.all[node].disk.flush();
            self.kill(scene, node);
            let down = scene.rng.range(10_000, 500_000);
            scene.after(down, Event::Fault(Fault::Restart(node)));
        }
    }

    /// Replaces a node's disk by an empty one. Messages on their way to or from the node do not arrive.
    pub(super) fn wipe(&mut self, scene: &mut Scene, node: usize) {
        self.kill(scene, node);
        scene.note(|| format!("node {} loses its disk", node + 1));
        let old = std::mem::take(&mut self.all[node].disk);
        if scene.plan.planted == Some(Planted::WipedMember) {
            // This mistake is about the log, and losing every replica of a slice would hide it.
            self.all[node].disk.slices = old.slices.backup();
        }
        self.all[node].erased += 1;
        // The operator starts a founder with its first command line, or asks the others for the list of nodes.
        self.all[node].members = match node < scene.plan.nodes && scene.plan.seed.is_multiple_of(2) {
            true => Some(scene.plan.founders()),
            false => self.all.iter().filter_map(|other| other.members.clone()).max_by_key(|m| m.next),
        };
    }
}
