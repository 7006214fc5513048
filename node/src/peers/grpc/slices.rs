//! Stores and reads a peer's replicas of slices.

use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::SliceId;
use baton_proto::{GetSlice, PutSlice, SlicesClient, Summed};
use tonic::transport::Channel;

pub(super) async fn put(channel: Option<Channel>, id: SliceId, data: Summed) -> Result<(), SliceFault> {
    client(channel)?.put(PutSlice { id, data, replica_only: true, file: None }).await.map(drop)
}

pub(super) async fn get(channel: Option<Channel>, part: SlicePart) -> Result<Summed, SliceFault> {
    client(channel)?.get(GetSlice { id: part.id, at: part.at, len: part.len, nodes: Vec::new() }).await
}

fn client(channel: Option<Channel>) -> Result<SlicesClient, SliceFault> {
    channel.map(SlicesClient::new).ok_or(SliceFault::Unreachable)
}
