//! The end-to-end tests: real processes, real mounts, real disks, and what goes wrong with them.
//!
//! All tests but the floods are one program, so that they are linked once, and tests that wait run beside tests that
//! work. To run the tests of one file: `cargo e2e members::`; of one folder: `cargo e2e failures::`.

mod attacks;
mod cli;
mod cluster;
mod failures;
mod load;
mod semantics;
mod structure;
