//! Does the shell's part of a merge: it looks for small writes, and stores those that it finds as a slice.

use super::Nodes;
use super::putting::For;
use super::storing::merge_ends;
use crate::planted::Planted;
use crate::scene::{Incarnation, Scene};
use baton_core::node::Input;
use baton_core::upkeep::{Looked, MergeOrder, Merged};

impl Nodes {
    pub(crate) fn merge_ordered(
        &mut self,
        scene: &mut Scene,
        node: usize,
        incarnation: Incarnation,
        order: MergeOrder,
    ) {
        if self.all[node].incarnation != incarnation {
            return;
        }
        let Some(reader) = self.all[node].reader() else { return };
        let merged = match reader.look_for_run(&order) {
            Ok(Looked { run: Some(run), next }) => {
                let (id, data, file) = (order.slice, run.bytes.clone(), Some(run.ino));
                let looked = Looked { run: Some(run), next };
                return self.put(scene, node, (id, data), file, For::Merge(Box::new((order, looked))));
            }
            Ok(Looked { run: None, next }) => Merged::Looked { merge: None, next },
            Err(_) => Merged::Failed,
        };
        merge_ends(scene, (node, incarnation), order, merged);
    }

    pub(crate) fn merge_looked(
        &mut self,
        scene: &mut Scene,
        node: usize,
        incarnation: Incarnation,
        (order, mut merged): (MergeOrder, Merged),
    ) {
        let node = &mut self.all[node];
        if node.incarnation != incarnation {
            return;
        }
        if scene.plan.planted == Some(Planted::MergedUnseen)
            && let Merged::Looked { merge: Some(merge), .. } = &mut merged
            && let Some(reader) = node.reader()
            && let Ok(Looked { run: Some(run), .. }) = reader.look_for_run(&order)
            && (run.ino, run.offset, run.bytes.len()) == (merge.ino, merge.offset, merge.slice.len as usize)
        {
            *merge = order.merge(&run, merge.slice.nodes.clone());
        }
        node.give(scene, Input::Looked { slice: order.slice, merged });
    }
}
