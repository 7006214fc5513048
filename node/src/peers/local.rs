//! Connects nodes that run in one process. Messages move from one queue to another, and slices are shared buffers.

use super::{Later, Peers, SNAPSHOT_PARTS_MAX};
use crate::disk::{OwnSlices, StateSlot};
use crate::events::{Event, Events};
use crate::storage::Cache;
use crate::storage::state::snapshot::Part;
use crate::unpoisoned::unpoisoned;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::node::Input;
use baton_core::protocol::ToPeer;
use baton_core::types::{Members, NodeId, SliceId};
use baton_proto::Summed;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, RwLock};

#[derive(Clone)]
pub(crate) struct LocalNode {
    pub(crate) events: Events,
    pub(crate) state: Arc<StateSlot>,
    pub(crate) own: Arc<OwnSlices>,
}

/// The nodes of this process, by id.
#[derive(Clone, Default)]
pub struct LocalNet(Arc<RwLock<BTreeMap<NodeId, LocalNode>>>);

impl LocalNet {
    pub(crate) fn add(&self, id: NodeId, node: LocalNode) {
        unpoisoned(self.0.write()).insert(id, node);
    }

    pub(crate) fn remove(&self, id: NodeId) {
        unpoisoned(self.0.write()).remove(&id);
    }

    fn get(&self, id: NodeId) -> Option<LocalNode> {
        unpoisoned(self.0.read()).get(&id).cloned()
    }
}

/// One node's access to the other nodes of its process.
pub(crate) struct LocalPeers {
    pub(crate) me: NodeId,
    pub(crate) net: LocalNet,
    pub(crate) bulk: tokio::runtime::Handle,
}

impl Peers for LocalPeers {
    /// Does nothing, because the nodes of this process add themselves to the [`LocalNet`].
    fn members(&self, _: &Members) {}

    fn send(&self, to: NodeId, message: ToPeer) {
        if let Some(node) = self.net.get(to) {
            let _stopped = node.events.send(Event::Input(Input::Peer { from: self.me, message }));
        }
    }

    fn snapshot(&self, from: NodeId) -> Receiver<Result<Part, String>> {
        let (tell, told) = sync_channel(SNAPSHOT_PARTS_MAX);
        let node = self.net.get(from);
        self.bulk.spawn_blocking(move || {
            let Some(node) = node else {
                let _gone = tell.send(Err(format!("node {from} is not running")));
                return;
            };
            for part in node.state.get().export() {
                if tell.send(part.map_err(|e| e.to_string())).is_err() {
                    return;
                }
            }
        });
        told
    }

    fn put_slice(&self, to: NodeId, id: SliceId, data: Summed) -> Later<Result<(), SliceFault>> {
        let node = self.net.get(to);
        Box::pin(async move { node.ok_or(SliceFault::Unreachable)?.own.put(id, data, Cache::Bypass).await })
    }

    fn get_slice(&self, from: NodeId, part: SlicePart) -> Later<Result<Summed, SliceFault>> {
        let node = self.net.get(from);
        Box::pin(async move { node.ok_or(SliceFault::Unreachable)?.own.get(part).await })
    }
}
