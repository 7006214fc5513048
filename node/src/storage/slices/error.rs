use crate::storage::error::{is_unreadable, no_room};
use baton_core::limits::SLICE_MAX;
use baton_core::types::SliceId;
use rustix::io::Errno;
use std::path::{Path, PathBuf};
use std::{fmt, io};

#[derive(Debug, thiserror::Error)]
pub enum SliceError {
    #[error("slice {id} is not on this node. Read it from another replica")]
    Missing { id: SliceId },
    #[error(
        "cannot read slice {id}: {part} in {path} is damaged. Read it from another replica and store it here again"
    )]
    Damaged { id: SliceId, part: Part, path: PathBuf },
    #[error("cannot read {len} bytes at {at} of slice {id}: it has {has}")]
    OutOfRange { id: SliceId, at: u32, len: u32, has: u32 },
    #[error("cannot store slice {id} of {len} bytes: a slice has 1 to {SLICE_MAX}")]
    Length { id: SliceId, len: usize },
    #[error("cannot store slice {id}: its bytes changed on the way here. Send it again")]
    Changed { id: SliceId },
    #[error("refused slice {id}: other bytes are stored under this name")]
    Taken { id: SliceId },
    #[error("cannot store a slice in {path}: the disk is full. Free some room on it, or add a node")]
    Full { path: PathBuf },
    #[error("cannot {what} {path}: {source}. Check the disk and the file's permissions")]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "cannot store a slice in {path}: an earlier sync failed, and the contents of the disk are unknown. Start the node again"
    )]
    Failed { path: PathBuf },
}

impl SliceError {
    pub(super) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SliceError {
        let path = path.to_owned();
        move |source| {
            if no_room(&source) { SliceError::Full { path } } else { SliceError::Io { what, path, source } }
        }
    }
}

/// A part of a slice's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Header,
    /// One of its blocks of 64 KiB, from 0.
    Block(u32),
    /// Any part that the disk cannot read.
    Sector,
    /// The whole file, which is gone.
    Segment,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Part::Header => f.write_str("its header"),
            Part::Block(number) => write!(f, "its block {number}"),
            Part::Sector => f.write_str("a sector"),
            Part::Segment => f.write_str("its segment"),
        }
    }
}

/// Returns `None` for an error that [`is_unreadable`].
pub(super) fn if_readable<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if is_unreadable(&error) => Ok(None),
        read => read.map(Some),
    }
}

/// Returns the part whose damage this error proves, or the error. A program's read goes by this rule, because it ends
/// with EIO if all replicas are damaged, and waits after any other error.
pub(super) fn certain_damage(error: io::Error) -> io::Result<Part> {
    match error.kind() {
        io::ErrorKind::NotFound => Ok(Part::Segment),
        _ if is_unreadable(&error) => Ok(Part::Sector),
        _ => Err(error),
    }
}

/// Takes any error for damage, unless this process lacks descriptors or memory. A check goes by this rule, because a
/// replica that cannot be read protects nothing, whatever the reason is.
pub(super) fn damage_unless_starved(error: io::Error) -> io::Result<Part> {
    match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
        _ => certain_damage(error).or(Ok(Part::Sector)),
    }
}
