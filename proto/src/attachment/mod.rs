//! # The bytes of a slice travel beside gRPC's buffers
//!
//! gRPC encodes a message into one buffer, and decodes it from one. But protobuf allows fields in any order, and merges
//! a nested message that comes twice. So the sender encodes a message without its data, and appends that field from the
//! data's own buffer:
//!
//! ```text
//!   | flag, length of all | the other fields | keys and lengths of the data's field |    | data |
//! ```
//! A node that recognizes such a first frame receives the data into memory of its own choice.
//!
//! Invariant: every receiver of protobuf reads the same message as without this module.

mod frames;
mod receive;
mod send;

pub use receive::{attach_put, receive_put};
pub(crate) use send::{Attaching, detach_put};
pub use send::{attach_data, detach_data};
