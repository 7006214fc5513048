//! # The node's shell
//!
//! The shell does the input and output of the [`NodeMachine`](baton_core::node::NodeMachine), which makes all
//! decisions.
//!
//! ```text
//!   service: gRPC        --+                                +--> disk: log thread, store thread
//!   handle: same process --+--> events --> run: one task, --+--> peers: gRPC, or the same process
//!   peers                --+    the machine's only owner    +--> mounts
//!
//!   start       puts a node's parts together, in the right order
//!   slices      file data: stored, replicated and repaired without passing through the machine
//!   activity    rates and waits, for `baton top`
//!   storage     the files on the disk
//!   config      a node's place in the cluster, as its operator gives it
//!   discovery   nodes find each other on the local network
//! ```
//!
//! Each folder uses only the folders before it: `storage`, `events`, `disk`, `peers`, `slices`, `run`, `activity`,
//! `handle`, `service`, `start`.
//!
//! Each node has one thread with a single-threaded runtime: on small machines, waking another core takes half of every
//! round trip.

mod activity;
mod audit;
pub mod config;
pub mod discovery;
mod disk;
mod events;
#[cfg(test)]
mod fuzz;
mod handle;
mod peers;
mod random;
mod run;
mod service;
mod slices;
mod start;
pub mod storage;
mod unpoisoned;

pub use activity::{Meter, Work};
pub use config::topology::IpList;
pub use config::{ConfigFile, NodeConfig, Share, Unplanned, own_address, topology};
pub use disk::BULK_THREADS;
pub use events::{NotBroken, NotChanged, NotFrozen, User};
pub use handle::{JobStream, Jobs, MountConn, NodeHandle};
pub use peers::LocalNet;
pub use run::Clock;
pub use slices::Slices;
pub use start::{Entrances, Links, Node, NodeError, claim, listen, moved, prepare, start_on, whose};
