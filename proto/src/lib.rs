//! # The wire
//!
//! The messages between machines: the `.proto` files under `proto/`, the code generated from them ([`v1`]), and the
//! conversions between that code and the core's own types.
//!
//! ```text
//!   core type  --From-->     v1 message  --prost, gRPC-->  v1 message  --TryFrom-->  core type, or BadMessage
//! ```
//!
//! Everything is checked at this edge. After `TryFrom`, a value keeps every bound in [`limits`](baton_core::limits)
//! that can be checked without the state; its names are valid, its ids are not zero, and its enums are known. Anything
//! else is refused with a [`BadMessage`] that names the field. Nothing here panics, whatever bytes a stranger sends.
//!
//! Bulk data is never copied: `bytes` fields share the buffer that they were received into. Checksums find bits that
//! change on the way (`codec`, `summed`), and a connection on which nothing moves is given up ([`connection`]).
//!
//! **Changing the format.** Fields are added, never reused. Each greeting names the versions that its sender speaks,
//! from [`FORMAT_OLDEST`] to [`FORMAT_VERSION`]. Two sides without a common version refuse each other and say why.
//! Among nodes, one version is *in force* (`baton_core::node`'s `version`); a node that does not speak it is refused in
//! the same way. If an older build would misunderstand a new message, entry or value, or a new way to apply an entry,
//! `FORMAT_VERSION` is raised, and the new code only runs where the new version is in force. `FORMAT_OLDEST`
//! stays, so that nodes can be updated one after the other; a later build raises it, when nobody should need the old
//! rules any more. Until the first release, both may be raised together: there is no cluster yet that must be upgraded
//! while it runs. A shorter form of the same message needs no version, if the receiver asks for it ([`ListingForm`]).

mod access;
mod addressee;
mod answer;
mod attachment;
mod bad;
mod changes;
pub mod checksum;
mod codec;
pub mod connection;
mod copies;
mod delegations;
mod field;
mod items;
pub mod keys;
mod listed;
mod ops;
mod packed;
mod peer;
mod raft;
mod session;
mod slices;
mod slices_client;
mod summed;
mod types;

pub use access::{MEBIBYTES_MIN, QUOTA_MAX, Standing};
pub use addressee::Addressee;
pub use attachment::{attach_data, attach_put, detach_data, receive_put};
pub use bad::{BadMessage, Why};
pub use changes::WatchRequest;
pub use packed::ListingForm;
pub use peer::{PeerFrame, PeerHello, PeerRefusal, Refusal, SnapshotRequest};
pub use session::in_messages;
pub use slices::{GetSlice, Placed, PutSlice, SliceBytes, SliceFailure, SliceProblem};
pub use slices_client::SlicesClient;
pub use summed::{BLOCK, Summed, sums};
pub use types::services;

use baton_core::limits::SLICE_MAX;
use baton_core::protocol::Speaks;

/// The code generated from `proto/`: messages, and a client and a server for each service.
#[allow(missing_docs, unreachable_pub, clippy::all)]
pub mod v1 {
    tonic::include_proto!("baton.v1");
}

/// The newest version that this build speaks. This number is raised when an older build could misunderstand a newer
/// one, on the wire, in a log entry or in the state.
pub const FORMAT_VERSION: u32 = baton_core::protocol::NEWEST;

/// The oldest version that this build speaks, and in which it can still write and apply entries.
pub const FORMAT_OLDEST: u32 = 13;

/// Both versions, for the node's machine.
pub const SPEAKS: Speaks = Speaks { oldest: FORMAT_OLDEST, newest: FORMAT_VERSION };

/// The largest message of a stream. The largest legal message is a layout with
/// [`READ_MAX`](baton_core::limits::READ_MAX) inline bytes (4 MiB). [`in_messages`] splits lists of commands so that
/// they fit.
pub const MESSAGE_MAX: usize = 8 * 1024 * 1024;

/// The largest message with a slice: the slice's bytes, and room for the other fields.
pub const SLICE_MESSAGE_MAX: usize = SLICE_MAX + 64 * 1024;

/// The longest name of a mount (host and mount point), in bytes. The sender of a greeting cuts its name to this length.
pub const CLIENT_MAX: usize = 512;

/// Returns the number of bytes that the message takes on the wire.
pub fn size_of(message: &impl prost::Message) -> usize {
    message.encoded_len()
}

/// The most nodes that one slice can name. A cluster has a few dozen.
pub const SLICE_NODES_MAX: usize = 256;
