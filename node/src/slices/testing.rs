//! A node's replicas, with peers that a test controls.

use super::replicas::Replicas;
use crate::disk::{OwnSlices, Room};
use crate::peers::{Later, Peers};
use crate::storage::SliceStore;
use crate::storage::state::snapshot::Part;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::protocol::ToPeer;
use baton_core::types::{Members, NodeId, SessionId, SliceId};
use baton_proto::Summed;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use tempfile::TempDir;

pub(super) const SLICE: SliceId = SliceId { session: SessionId(1), number: 1 };

/// Returns the folder, the slices and the replicas of an empty node 3. `read` answers its reads at other nodes.
pub(super) fn replicas_with(
    bulk: tokio::runtime::Handle,
    read: impl Fn(NodeId, SlicePart) -> Result<Summed, SliceFault> + Send + Sync + 'static,
) -> (TempDir, Arc<OwnSlices>, Replicas) {
    let dir = tempfile::tempdir().unwrap();
    let store = Arc::new(SliceStore::open(dir.path()).unwrap().0);
    let own = Arc::new(OwnSlices::new(store, Room::new(dir.path().to_owned()), bulk.clone()));
    (dir, own.clone(), Replicas::new(NodeId(3), own, Arc::new(Reading(read)), bulk))
}

struct Reading<F>(F);

impl<F: Fn(NodeId, SlicePart) -> Result<Summed, SliceFault> + Send + Sync + 'static> Peers for Reading<F> {
    fn members(&self, _: &Members) {}

    fn send(&self, _: NodeId, _: ToPeer) {}

    fn snapshot(&self, _: NodeId) -> Receiver<Result<Part, String>> {
        channel().1
    }

    fn put_slice(&self, _: NodeId, _: SliceId, _: Summed) -> Later<Result<(), SliceFault>> {
        Box::pin(std::future::pending())
    }

    fn get_slice(&self, from: NodeId, part: SlicePart) -> Later<Result<Summed, SliceFault>> {
        Box::pin(std::future::ready(self.0(from, part)))
    }
}
