//! # The programs
//!
//! Each [`process`] makes one call after the other: it [chooses](choice) an act, which becomes a [call](calls) of the
//! mount, and remembers what it saw.

mod calls;
mod choice;
mod loops;
mod process;

pub(crate) use calls::{as_fcntl, call_of, is_for_anyone, look_at, saw, write_back};
pub(crate) use loops::Loop;
pub(crate) use process::{Held, Pending, Process, Store};
