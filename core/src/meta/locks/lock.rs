//! A lock, and the rules on which locks conflict.

use crate::types::SessionId;
use serde::{Deserialize, Serialize};

/// The kinds of lock that Linux has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LockKind {
    /// `flock`: belongs to an open file, and covers all of it.
    Flock,
    /// `fcntl` with `F_SETLK`: belongs to a process, and covers a range.
    Process,
    /// `fcntl` with `F_OFD_SETLK`: belongs to an open file, and covers a range.
    OpenFile,
    /// One of the other kinds, if the mount could not see which. Such a lock conflicts with all kinds.
    Unknown,
}

impl LockKind {
    /// Whether locks of these kinds can conflict.
    pub(crate) fn meets(self, other: LockKind) -> bool {
        let either = self == LockKind::Unknown || other == LockKind::Unknown;
        either || (self == LockKind::Flock) == (other == LockKind::Flock)
    }

    /// Whether the lock may belong to a process. Linux looks for deadlocks only between processes.
    pub(super) fn may_deadlock(self) -> bool {
        matches!(self, LockKind::Process | LockKind::Unknown)
    }
}

/// The owner of a lock: the kernel's number for a process or an open file, on one mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LockOwner {
    pub session: SessionId,
    pub owner: u64,
}

/// A lock on the bytes from `start` to `end`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileLock {
    pub by: LockOwner,
    pub kind: LockKind,
    /// The process that took the lock, as its own machine numbers it.
    pub pid: u32,
    pub start: u64,
    pub end: u64,
    pub exclusive: bool,
}

impl FileLock {
    pub(super) fn overlaps(&self, other: &FileLock) -> bool {
        self.start <= other.end && other.start <= self.end
    }

    pub(super) fn touches(&self, other: &FileLock) -> bool {
        self.end.checked_add(1) == Some(other.start) || other.end.checked_add(1) == Some(self.start)
    }

    /// Whether both have the same owner, so that a new lock replaces the old one where they overlap.
    pub(super) fn has_owner_of(&self, other: &FileLock) -> bool {
        self.by == other.by && self.kind.meets(other.kind)
    }

    pub fn conflicts(&self, other: &FileLock) -> bool {
        let apart = self.by == other.by || !self.kind.meets(other.kind);
        !apart && self.overlaps(other) && (self.exclusive || other.exclusive)
    }
}

/// A request that waits for a lock. The waiting mount chose the ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingLock {
    pub lock: FileLock,
    pub ticket: u64,
}

/// A lock that keeps a program waiting, and the mount that holds the lock, to be shown to people. There may be more
/// such locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InTheWay {
    pub lock: FileLock,
    pub client: String,
}
