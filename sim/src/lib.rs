//! # The simulator
//!
//! The simulator runs the machines of N nodes and M mounts, and plays everything around them from one seed: clocks that
//! drift and jump; a network that loses, repeats and reorders messages, and is cut; disks that lose or tear data that
//! was not synced; processes that die and freeze. Nothing here sleeps: time is a number, and the simulator jumps from
//! one event to the next.
//!
//! ```text
//!                programs                                 faults
//!                    | calls                              | crash, cut, pause, jump, wipe
//!   mount  = MountMachine + its shell's double            v
//!                    | ordered streams that break  --  network
//!   node   = NodeMachine  + its shell's double     --  disk (log, state store, slices)
//!                    |
//!                evidence  -->  check  -->  verdict
//! ```
//!
//! [`world`] gives each event to the part that it is for. Nodes and mounts know neither the world nor each other. They
//! share the [`scene`], which has the time, the random numbers and the network.
//!
//! A run has two phases. The first one has *faults*. In the second one, the *calm*, everything is healed: every call
//! must finish, all nodes must reach the same state, and all acknowledged data must be there. A run with *rivals* has
//! no faults. Its programs compete for the same names from near and far, and no call may starve meanwhile.
//!
//! Invariants: nothing depends on the order of a hash map, on a clock or on an address, so a seed always gives the same
//! run. The trace's hash covers every delivered event.

pub mod check;
mod clock;
mod faults;
mod kernel;
mod mounts;
mod names;
mod nodes;
mod plan;
mod planted;
mod programs;
mod rng;
mod run;
mod scene;
mod stats;
mod world;

pub use plan::{Plan, Size};
pub use planted::Planted;
pub use run::{Failure, Verdict, run};
pub use stats::Stats;
