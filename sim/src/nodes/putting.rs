//! Slices on their way to the nodes that should keep them.

use crate::scene::{Event, Incarnation, PutId, Scene};
use baton_core::mount::{CallId, SliceFault};
use baton_core::types::{NodeId, SliceId};
use baton_core::upkeep::{Looked, MergeOrder};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Debug)]
pub(super) struct Putting {
    /// The node that received the slice, and its incarnation.
    pub(super) primary: usize,
    pub(super) incarnation: Incarnation,
    pub(super) id: SliceId,
    pub(super) data: Bytes,
    /// The number of nodes that stay in the cluster. It determines how many replicas are enough.
    pub(super) staying: usize,
    pub(super) spare: VecDeque<NodeId>,
    pub(super) waiting: BTreeSet<NodeId>,
    pub(super) have: Vec<NodeId>,
    pub(super) full: usize,
    pub(super) answers: u64,
    pub(super) whom: For,
}

/// The requester of the transfer.
#[derive(Debug)]
pub(crate) enum For {
    Mount(usize, Incarnation, CallId),
    /// A mount that has taken another node's answer.
    Nobody,
    Merge(Box<(MergeOrder, Looked)>),
}

#[derive(Default)]
pub(super) struct Puts {
    under_way: BTreeMap<PutId, Putting>,
    begun: PutId,
}

impl Puts {
    pub(super) fn begin(&mut self, putting: Putting) -> PutId {
        self.begun += 1;
        self.under_way.insert(self.begun, putting);
        self.begun
    }

    pub(super) fn get(&self, put: PutId) -> Option<&Putting> {
        self.under_way.get(&put)
    }

    pub(super) fn get_mut(&mut self, put: PutId) -> Option<&mut Putting> {
        self.under_way.get_mut(&put)
    }

    pub(super) fn end(&mut self, put: PutId) -> Option<Putting> {
        self.under_way.remove(&put)
    }

    /// Ends the transfers of a node that died. The nodes that it had asked continue.
    pub(super) fn end_those_of(&mut self, scene: &mut Scene, node: usize) {
        let dead: Vec<PutId> = self.under_way.iter().filter(|(_, p)| p.primary == node).map(|(put, _)| *put).collect();
        for put in dead {
            let Some(Putting { id, whom: For::Mount(mount, incarnation, call), .. }) = self.end(put) else { continue };
            scene.count("node died while it stored a slice");
            let delay = scene.rng.delay(scene.net.delay_us + 1_000);
            scene.after(delay, Event::PutDone(mount, incarnation, call, id, Err(SliceFault::Unreachable)));
        }
    }
}
