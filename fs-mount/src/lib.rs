//! # The mount's shell
//!
//! The shell carries calls between the kernel and the cluster. All decisions are in `baton_core::mount`.
//!
//! ```text
//!   kernel -- fuse::Adapter -- Client (owns the MountMachine) -- Link -- a node
//! ```
//!
//! * [`fuse`] serves the kernel, and [`tree`] serves programs without a mount.
//! * [`Client`] carries out the machine's outputs.
//! * A [`Link`] reaches a node: [`grpc`] over the network. A process that runs a node itself brings a shorter link.

mod client;
mod clock;
mod fence;
pub mod fuse;
mod grpc;
mod known;
mod link;
pub mod metrics;
mod node;
mod poison;
mod prefetched;
mod spans;
pub mod tree;
mod watch;

pub use client::{Calls, Client, ClientOptions, Pace};
pub use fence::end_session;
pub use grpc::{GrpcLink, GrpcOptions, Moves};
pub use link::{Link, OnParts, OnPlaced};
pub use prefetched::{Claim, Prefetched};
pub use watch::{NotWatched, Watch};
