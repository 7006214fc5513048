//! # Checks whether the observations of programs are possible
//!
//! A [`History`] has every call of each program, the time at which it began and ended, and its result. The checkers
//! decide whether the calls could have happened one after the other, each at one moment between its beginning and its
//! end (linearizability). They do not depend on the recorder: the simulator checks its runs with them, and the
//! end-to-end tests check what programs on real mounts recorded.
//!
//! Each file is a checker. [`files`], [`names`] and [`xattrs`] search for an order of the calls ([`linear`]); the
//! others need none.

mod appends;
mod data;
mod files;
mod history;
mod linear;
mod locks;
mod names;
mod rights;
mod turns;
mod versions;
mod xattrs;

pub(crate) use data::mix;
pub use data::{WriteId, whole};
pub use history::{Act, History, LockId, NameId, Record, Saw};
pub(crate) use turns::Turns;

/// Checks a history. Returns the number of objects for which the search was given up without a result. The error
/// describes an impossible observation.
pub fn history(history: &History) -> Result<u64, String> {
    appends::check(history)?;
    versions::check(history)?;
    locks::check(history)?;
    Ok(files::check(history)? + xattrs::check(history)? + rights::check(history)? + names::check(history)?)
}
