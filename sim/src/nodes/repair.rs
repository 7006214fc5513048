//! Does the work of the shell's repair, but walks over all slices at once.

use super::Nodes;
use super::node::Node;
use crate::planted::Planted;
use crate::scene::{Event, Incarnation, Scene};
use baton_core::meta::Key;
use baton_core::node::Input;
use baton_core::types::{SessionId, SliceId};
use baton_core::upkeep::{Made, Replication};

/// The number of slices that are read back in each walk, to find damage.
const SCRUB: usize = 4;
/// The longest time from one walk to the next.
pub(super) const WALK_WITHIN_US: u64 = 4_000_000;

impl Nodes {
    /// Returns the time in which the nodes with damaged slices read back all that they keep.
    pub(crate) fn time_to_find_damage(&self) -> u64 {
        let damaged = self.all.iter().map(|node| &node.disk.slices).filter(|slices| slices.is_any_damaged());
        damaged.map(|slices| slices.ids().count().div_ceil(SCRUB) as u64 * WALK_WITHIN_US).max().unwrap_or(0)
    }

    pub(super) fn repair(&mut self, scene: &mut Scene, node: usize) {
        let Some(reader) = self.all[node].reader() else { return };
        let (now, incarnation) = (scene.now, self.all[node].incarnation);
        let Ok(Some(mut walking)) = self.all[node].repair.begin(&reader) else { return };
        for id in self.all[node].repair.to_drop(&reader, usize::MAX).unwrap_or_default() {
            let is_known = reader.with_state(|state| matches!(state.get(&Key::Slice(id)), Ok(Some(_))));
            scene.count(if is_known { "spare replica dropped" } else { "replica dropped after a snapshot" });
            self.all[node].disk.slices.drop_slice(id);
        }
        let kept: Vec<SliceId> = self.all[node].disk.slices.ids().collect();
        let mut garbage = reader.garbage(&kept).unwrap_or_default();
        if scene.plan.planted == Some(Planted::MergedDropped) {
            let is_unused = |id: &&SliceId| reader.with_state(|state| matches!(state.get(&Key::Slice(**id)), Ok(None)));
            garbage = kept.iter().filter(|id| id.session == SessionId::CLUSTER).filter(is_unused).copied().collect();
        }
        for id in garbage {
            scene.count("slice dropped that nothing refers to");
            self.all[node].disk.slices.drop_slice(id);
        }
        let Node { repair, disk, .. } = &mut self.all[node];
        if repair.must_read_back() {
            scene.count("all replicas read back");
            kept.iter().for_each(|id| _ = disk.slices.get(*id));
            repair.note_read_back();
        }
        let is_here = |id| disk.slices.is_good(id);
        let orders = repair.step(&mut walking, &reader, usize::MAX, true, is_here);
        for order in orders.ok().flatten().unwrap_or_default() {
            if order.listed {
                let made = if self.replicate_slice(scene, node, &order) { Made::Replica } else { Made::Nothing };
                walking.made(&order, made);
            } else {
                // Listed replicas are restored at once; new replicas take their time before they are listed.
                let takes = if scene.rng.one_in(20) { 3_000_000 } else { 100_000 };
                let takes = scene.rng.range(100, takes);
                scene.after(takes, Event::SliceReplicated(node, incarnation, Box::new(order)));
            }
        }
        let node = &mut self.all[node];
        node.disk.slices.scrub(SCRUB);
        let ended = node.repair.end(walking, &reader, now);
        node.give(scene, Input::Walked(ended.walk));
        node.give(scene, Input::Fetching(ended.fetching));
        node.tell_room(scene);
    }

    /// Completes a replica that a node began to make earlier, if another node can provide the data and there is room.
    pub(crate) fn slice_replicated(
        &mut self,
        scene: &mut Scene,
        node: usize,
        incarnation: Incarnation,
        order: &Replication,
    ) {
        if !self.all[node].is_still(incarnation) {
            return;
        }
        let is_here = self.all[node].disk.slices.is_good(order.id) || self.replicate_slice(scene, node, order);
        if let Some(news) = Input::replicated(order).filter(|_| is_here) {
            self.all[node].give(scene, news);
        }
    }

    fn replicate_slice(&mut self, scene: &mut Scene, node: usize, order: &Replication) -> bool {
        let Replication { id, nodes, instead_of, .. } = order;
        let mended = self.all[node].disk.slices.is_damaged(*id);
        if self.all[node].full && !mended {
            return false;
        }
        let from = nodes.iter().filter_map(|from| self.at(*from)).filter(|from| self.talk(scene, node, *from));
        let Some(data) = from.filter_map(|from| self.all[from].disk.slices.get(*id)).next().cloned() else {
            return false;
        };
        scene.count(match instead_of {
            _ if mended => "slice mended",
            Some(_) => "slice taken over",
            None => "slice copied",
        });
        self.all[node].disk.slices.put(*id, data);
        true
    }
}
