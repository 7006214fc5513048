//! The commands, as people and scripts use them.

mod commands;
mod compute;
mod metrics;
mod mounting;
mod overview;
mod replacing;
mod sync;
mod terminal;
mod watch;
