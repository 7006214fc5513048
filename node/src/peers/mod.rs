//! Communication with the other nodes, over gRPC or in the same process.

mod addresses;
mod alone;
mod grpc;
mod identity;
mod incarnations;
mod local;

use crate::storage::state::snapshot::Part;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::protocol::ToPeer;
use baton_core::types::{Members, NodeId, SliceId};
use baton_proto::Summed;
pub(crate) use grpc::GrpcPeers;
pub(crate) use identity::Identity;
pub use local::LocalNet;
pub(crate) use local::{LocalNode, LocalPeers};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

/// The most parts of a snapshot that wait in memory. The sender reads faster than the receiver writes.
const SNAPSHOT_PARTS_MAX: usize = 8;

pub(crate) type Later<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub(crate) trait Peers: Send + Sync {
    /// Sets the current list of nodes.
    fn members(&self, members: &Members);

    /// Notes the address that a node gave in its greeting. This node may not know the other one yet. The address is
    /// valid until the caller drops `address`.
    fn greeted(&self, _node: NodeId, _address: &Arc<str>) {}

    /// Returns the address at which a node was found, or else is expected.
    fn address_of(&self, _node: NodeId) -> Option<String> {
        None
    }

    /// Whether this node has lost touch with a peer. Each request to such a peer may wait for seconds before it fails.
    fn has_lost(&self, _node: NodeId) -> bool {
        false
    }

    /// Sends a message if the peer can be reached. The machine expects that messages get lost.
    fn send(&self, to: NodeId, message: ToPeer);

    /// Fetches the whole state of a peer, part by part.
    fn snapshot(&self, from: NodeId) -> Receiver<Result<Part, String>>;

    /// Stores a replica of a slice on a peer.
    fn put_slice(&self, to: NodeId, id: SliceId, data: Summed) -> Later<Result<(), SliceFault>>;

    /// Reads from a peer's own replica.
    fn get_slice(&self, from: NodeId, part: SlicePart) -> Later<Result<Summed, SliceFault>>;
}
