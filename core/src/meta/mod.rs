//! # The namespace: one implementation of POSIX, run wherever the state is
//!
//! An operation is straight-line code over a [`Store`]. A node's store is its database and always has the answer. A
//! mount's store holds only what the mount knows, and otherwise returns a [`Fault`] that names what is missing. The
//! caller then drops the operation, fetches the missing piece and starts the operation again from its first line. So no
//! operation needs a hand-written state machine, and a mount and a node cannot disagree on the meaning of an operation.
//!
//! ```text
//!   Op / Query  --run-->  Txn (what this operation changed)  --reads-->  Store (what was there)
//!                           |
//!                           +--> changes: Key -> new Value or nothing
//! ```
//!
//! Invariants, which [`check`] verifies over a whole store:
//! * an inode's `nlink` is the number of entries that name it (a directory: 2 and one for each directory in it);
//! * `Entry` and `Listing` record the same fact and change together;
//! * an inode's `parent` and `place` lead to its newest name, and a directory's always do;
//! * extents of a file do not overlap, none is empty, inline ones have `INLINE_EXTENT_MAX` bytes at most, and beyond
//!   the file's length there are only allocated zeros;
//! * an inode's `allocated` is the number of bytes that its extents cover, and the volume's is the sum over all inodes;
//! * a slice's `refs` is the number of extents that name it; a slice without references is deleted;
//! * an inode without links is listed as an orphan, and nothing else is.

mod access;
mod answer;
pub mod changes;
pub mod check;
mod codec;
mod confine;
mod content;
pub mod delegation;
pub(crate) mod digest;
mod gather;
pub mod locks;
mod namespace;
mod older_names;
mod op;
pub mod ops;
mod placement;
mod privileges;
mod records;
mod session;
mod store;
mod touched;
mod txn;
mod value;
pub(crate) mod xattr;

#[cfg(test)]
pub(crate) mod testing;

pub use answer::{Answer, DirEntry, Layout, Piece, PieceSource, StatFs, Terms};
pub use codec::{CodecError, decode_key, decode_value, encode_key, encode_value, encode_value_into};
pub(crate) use content::is_crowded;
pub use gather::{FilePosition, Gather, Gathered, Run as InlineRun, RunSizes};
pub(crate) use older_names::index_older_names;
pub use op::{Op, Query, Step};
pub use placement::Placement;
pub use records::{Fact, Record, Recording};
pub use session::{Order, Reply, Session};
pub use store::{Fault, Memory, Run, Stop, Store};
pub use touched::{changed, object_of};
pub use txn::Txn;
pub(crate) use txn::overlay;
pub use value::{Content, Entry, Extent, Inode, Key, S_ISGID, S_ISUID, SliceInfo, Value, Volume};
pub use xattr::CAPABILITY;

use crate::types::{Owner, Stamp};

/// Returns the changes that turn an empty store into a file system: the volume's counters, and the root directory with
/// its owner.
pub fn format(now: Stamp, owner: Owner) -> Vec<(Key, Option<Value>)> {
    value::first_changes(now, owner)
}
