//! Stores and reads a peer's replicas of slices.

use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::SliceId;
use baton_proto::{GetSlice, PutSlice, SlicesClient, Summed};

pub(super) async fn put(peer: Option<SlicesClient>, id: SliceId, data: Summed) -> Result<(), SliceFault> {
    let peer = peer.ok_or(SliceFault::Unreachable)?;
    peer.put(PutSlice { id, data, replica_only: true, file: None }).await.map(drop)
}

pub(super) async fn get(peer: Option<SlicesClient>, part: SlicePart) -> Result<Summed, SliceFault> {
    let peer = peer.ok_or(SliceFault::Unreachable)?;
    peer.get(GetSlice { id: part.id, at: part.at, len: part.len, nodes: Vec::new() }).await
}
