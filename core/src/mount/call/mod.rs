//! Programs' calls to a mount, and the answers that they get.

mod code;
mod flow;
mod progress;

pub(super) use code::{End, parts};
pub(super) use flow::Want;
pub(super) use progress::{Next, Running};

use crate::meta::locks::LockKind;
use crate::meta::ops::{CancelLock, Create, WriteAt};
use crate::meta::{Answer, Op, Query};
use crate::types::{Attr, Ino, Object};
use bytes::Bytes;

/// One call under way, named by the shell; ids grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A thread of a program, as the kernel numbers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Thread(pub u32);

/// An open file of this mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle(pub u64);

impl Handle {
    /// Stands for the last open file of an object. A lock through this handle belongs to the whole mount.
    pub const LAST: Handle = Handle(u64::MAX);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// A question that the node answers as it stands: anything but `Open` and `ReadLayout`.
    Ask(Query),
    /// A change that the node makes as it stands: anything but `Create` and `Write`.
    Do(Op),
    Open {
        ino: Ino,
        read: bool,
        write: bool,
        exec: bool,
    },
    Create(Create),
    Read {
        ino: Ino,
        offset: u64,
        len: u32,
        /// Whether the kernel reads for its page cache: for a cached file's `read`, for `splice`, `sendfile` or a
        /// mapping.
        pages: bool,
    },
    /// The data may have any length: the mount cuts it into commands and slices.
    Write {
        ino: Ino,
        at: WriteAt,
        data: Bytes,
        kill_suid: bool,
        /// Whether the kernel writes pages that a program changed in a mapping.
        mapped: bool,
    },
    /// Everything written before is durable when this is answered.
    Sync {
        ino: Ino,
    },
    /// A program closes a descriptor of an open file, and may get an error.
    Close(Handle),
    /// The last descriptor of an open file is gone.
    Release(Handle),
    /// Locks a range through an open file, and waits for it if it is told to.
    Lock {
        ino: Ino,
        handle: Handle,
        /// The kernel's number for the process or the open file, depending on the kind.
        owner: u64,
        kind: LockKind,
        pid: u32,
        start: u64,
        end: u64,
        exclusive: bool,
        wait: bool,
    },
    /// Gives back what the owner holds of a range.
    Unlock {
        ino: Ino,
        owner: u64,
        kind: LockKind,
        start: u64,
        end: u64,
    },
    /// The `fcntl` lock that is in the way of another one; `exclusive: None` asks for the owner's own.
    GetLock {
        ino: Ino,
        owner: u64,
        start: u64,
        end: u64,
        exclusive: Option<bool>,
    },
}

impl Call {
    /// Whether the call shows that its thread is done with all earlier replies. The kernel also makes calls in the
    /// background, and cuts a long write into several.
    pub(super) fn follows_last_reply(&self) -> bool {
        matches!(self, Call::Ask(_) | Call::Do(_) | Call::Open { .. } | Call::Create(_))
    }

    /// Returns the call's name for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Call::Ask(query) => query.name(),
            Call::Do(op) => op.name(),
            Call::Open { .. } => "Open",
            Call::Create(_) => "Create",
            Call::Read { .. } => "Read",
            Call::Write { .. } => "Write",
            Call::Sync { .. } => "Sync",
            Call::Close(_) => "Close",
            Call::Release(_) => "Release",
            Call::Lock { .. } => "Lock",
            Call::Unlock { .. } => "Unlock",
            Call::GetLock { .. } => "GetLock",
        }
    }

    /// Returns the object that the call is about, if the call names one.
    pub(super) fn about(&self) -> Option<Ino> {
        match self {
            Call::Open { ino, .. } | Call::Read { ino, .. } | Call::Write { ino, .. } | Call::Sync { ino } => {
                Some(*ino)
            }
            Call::Lock { ino, .. } | Call::Unlock { ino, .. } | Call::GetLock { ino, .. } => Some(*ino),
            Call::Create(create) => Some(create.dir),
            Call::Do(op) => op.names().first().map(|(dir, _)| *dir).or_else(|| self.relies_on_locks()),
            Call::Ask(query) => query.about().map(|object| match object {
                Object::Whole(ino) | Object::Rights(ino) | Object::Entry(ino, _) => ino,
            }),
            Call::Close(_) | Call::Release(_) => None,
        }
    }

    /// Returns the command that takes back the call's place in a lock's queue. The call's own number is the ticket.
    pub(super) fn position_in_queue(&self, id: CallId) -> Option<CancelLock> {
        match self {
            Call::Lock { ino, owner, wait: true, .. } => Some(CancelLock { ino: *ino, owner: *owner, ticket: id.0 }),
            _ => None,
        }
    }

    /// Returns the name under which the call makes an object.
    pub(super) fn makes(&self) -> Option<Object> {
        let (dir, name) = match self {
            Call::Create(create) => (create.dir, &create.name),
            Call::Do(op @ (Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_))) => op.names().pop()?,
            _ => return None,
        };
        Some(Object::Entry(dir, name.clone()))
    }

    /// Whether the kernel has this directory locked while the call lasts.
    pub(super) fn is_in(&self, dir: Ino) -> bool {
        match self {
            Call::Ask(Query::Lookup(lookup)) => lookup.dir == dir,
            Call::Ask(Query::ReadDir(list)) => list.ino == dir,
            _ => self.changes_names_in(dir),
        }
    }

    pub(super) fn changes_names_in(&self, dir: Ino) -> bool {
        match self {
            Call::Create(create) => create.dir == dir,
            Call::Do(op) => op.names().iter().any(|(d, _)| *d == dir),
            _ => false,
        }
    }

    /// Whether the call may wait for other programs, for as long as they like.
    pub fn waits_for_others(&self) -> bool {
        matches!(self, Call::Lock { wait: true, .. })
    }

    /// Whether the call changes names, attributes or bytes, and is not the kernel's write of a mapped page.
    pub(super) fn is_explicit_change(&self) -> bool {
        matches!(self, Call::Do(_) | Call::Create(_) | Call::Write { mapped: false, .. })
    }

    /// Returns the object whose bytes the call changes or locks.
    pub(super) fn relies_on_locks(&self) -> Option<Ino> {
        match self {
            Call::Write { ino, .. } | Call::Lock { ino, .. } => Some(*ino),
            Call::Do(op) => op.changes_bytes_of(),
            _ => None,
        }
    }

    /// Returns the file and its part that the kernel reads for its page cache with this call.
    pub(super) fn reads_pages(&self) -> Option<(Ino, (u64, u64))> {
        match self {
            Call::Read { ino, offset, len, pages: true } => {
                Some((*ino, (*offset, offset.saturating_add(u64::from(*len)))))
            }
            _ => None,
        }
    }

    /// Whether the kernel keeps bytes after this call if the mount has a copy of the file: it reads for its page cache,
    /// or opens a file that it may cache.
    pub(super) fn is_for_pages(&self) -> bool {
        matches!(self, Call::Open { read: true, write: false, .. }) || self.reads_pages().is_some()
    }

    /// Returns the file of which the kernel writes a mapped page with this call.
    pub fn writes_mapped(&self) -> Option<Ino> {
        match self {
            Call::Write { ino, mapped: true, .. } => Some(*ino),
            _ => None,
        }
    }

    /// Whether the call opens a file for writing.
    pub(super) fn writes(&self) -> bool {
        matches!(self, Call::Open { write: true, .. } | Call::Create(Create { write: true, .. }))
    }

    /// Whether the call ends with an open handle.
    pub fn opens(&self) -> bool {
        matches!(self, Call::Open { .. } | Call::Create(_))
    }

    /// Whether the call is a lookup or a listing.
    pub(super) fn finds_names(&self) -> bool {
        matches!(self, Call::Ask(Query::Lookup(_) | Query::ReadDir(_)))
    }
}

/// The good answer to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    Answer(Answer),
    Opened {
        handle: Handle,
        attr: Attr,
    },
    /// The bytes that were there, in pieces that follow each other.
    Data(Vec<Bytes>),
    Written {
        offset: u64,
        len: u64,
        attr: Attr,
    },
    Nothing,
}

impl Done {
    pub(super) fn attr(&self) -> Option<&Attr> {
        match self {
            Done::Answer(Answer::Attr(attr)) | Done::Opened { attr, .. } | Done::Written { attr, .. } => Some(attr),
            _ => None,
        }
    }
}
