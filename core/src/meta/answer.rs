//! The answers of operations.

use super::locks::{FileLock, InTheWay};
use crate::types::{Attr, Cookie, Ino, Kind, Name, NodeId, Rules, SliceId, Stamp, Version};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Done,
    /// The object's attributes, after the operation: lookup, getattr, setattr, open and everything that makes an
    /// object.
    Attr(Attr),
    Target(Bytes),
    Listing {
        entries: Vec<DirEntry>,
        end: bool,
    },
    Layout(Layout),
    /// The offset at which the written bytes begin, and the file's attributes after the write.
    Written {
        offset: u64,
        attr: Attr,
    },
    /// Bytes copied.
    Copied(u64),
    /// The offset that SEEK_HOLE or SEEK_DATA found.
    Offset(u64),
    /// The operation got as far as this offset. The caller continues from there.
    UpTo(u64),
    /// Something else has to be done first. The caller repeats the same command.
    Unfinished,
    Xattr(Bytes),
    /// The names of extended attributes, each followed by a zero byte.
    XattrNames(Bytes),
    StatFs(StatFs),
    /// The lock was not granted. The request waits for it, or waited until the caller cancelled the request.
    Queued,
    /// The lock that is in the way.
    LockedBy(Option<FileLock>),
    /// The locks that were broken.
    Broken(Vec<FileLock>),
    /// The request still waits for this lock.
    WaitsFor(InTheWay),
    Rules(Rules),
    /// Nothing was done, because this object is delegated. The caller asks about the object, which waits for its
    /// return, and then repeats the command.
    Delegated(Ino),
    /// An answer, and the encoded records of delegated objects that the caller keeps from now on.
    Records {
        answer: Box<Answer>,
        records: Bytes,
    },
    /// The first one of the reserved inode numbers.
    Reserved(Ino),
    Terms(Terms),
    /// The start and the end of allocated ranges, in order, and whether the file has no later ones.
    Ranges {
        ranges: Vec<(u64, u64)>,
        end: bool,
    },
}

/// The terms on which a mount may work ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// The time for which the mount may use its delegations, in microseconds from its question. It is 0 if the mount
    /// lacks the rights, or if the disks are short of room.
    pub lasts: u64,
    /// The cluster's date.
    pub date: Stamp,
    /// Whether rules say where files lie. A node must then know a file before it places the file's slices.
    pub has_rules: bool,
    /// Whether delegations cover locks.
    pub has_locks: bool,
    /// Whether large directories can be delegated.
    pub has_large: bool,
    /// Whether a holder can keep copies of the objects that it returns.
    pub has_handover: bool,
    /// Whether a holder may copy files ahead.
    pub has_copy_range: bool,
    /// Whether one command may repeat writes to several files.
    pub has_joint_writes: bool,
    /// Whether a merged write may fill a whole slice.
    pub has_long_writes: bool,
    /// Whether all nodes can list the allocated ranges of a file.
    pub has_ranges: bool,
}

/// An entry of a listing. The caller adds `.` and `..` itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirEntry {
    pub cookie: Cookie,
    pub name: Name,
    pub ino: Ino,
    pub kind: Kind,
    /// Present if the caller asked for attributes.
    pub attr: Option<Attr>,
}

/// The locations of a range's bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The file's length.
    pub size: u64,
    /// The version of the file's bytes, which changes whenever the bytes do.
    pub content: Version,
    /// The pieces in order and without gaps, from the requested offset to the end of the range or of the file. If there
    /// are too many, the layout ends earlier.
    pub pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub len: u64,
    pub source: PieceSource,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PieceSource {
    Zeros,
    Inline(Bytes),
    Slice { id: SliceId, at: u32, nodes: Vec<NodeId> },
}

/// The size of the file system. The state knows `inodes` and `allocated`; the node adds the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatFs {
    pub inodes: u64,
    pub allocated: u64,
    /// Bytes that the cluster's disks can store, replicas considered, in total and still free. Zero if no disk is
    /// known.
    pub total: u64,
    pub free: u64,
}
