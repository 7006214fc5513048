//! The contents of the state: a sorted map from [`Key`] to [`Value`].

use super::locks::FileLocks;
use super::session::Session;
use crate::limits::INLINE_PIECE;
use crate::types::{
    AccessList, Attr, ClusterId, Cookie, Ino, Kind, Members, Name, NodeId, Numbers, Owner, Rules, SessionId, SliceId,
    Stamp, Version, XattrName,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;

/// The key of a value. The derived order is the order on disk: all entries of a directory are adjacent, and so are all
/// extents of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Key {
    Volume,
    Inode(Ino),
    /// A directory's entry by name.
    Entry(Ino, Name),
    /// The same entry by its place in the listing, newest first.
    Listing(Ino, Reverse<Cookie>),
    /// A cover over a file's extents, which stays until they are freed. Its key, too, is the offset just past its end.
    Cover(Ino, u64),
    /// A file's extent, by the offset just **past its end**. So the first key above an offset is the extent that covers
    /// it or the next one, and one forward scan finds everything that a range touches.
    Extent(Ino, u64),
    /// The names of all extended attributes of an object, stored apart from their values.
    XattrNames(Ino),
    Xattr(Ino, XattrName),
    /// An inode without links that some mount may still have open.
    Orphan(Ino),
    Slice(SliceId),
    Session(SessionId),
    /// A session that ended, but still has locks to release.
    EndedSession(SessionId),
    /// The locks on an object.
    Locks(Ino),
    /// A session holds or awaits locks on an object.
    LockUse(SessionId, Ino),
    /// An owner (of a session) awaits an `fcntl` lock on an object.
    LockWait(SessionId, u64, Ino),
    /// The session's locks on the object were broken, and it may not change the object's bytes.
    LocksBroken(SessionId, Ino),
    /// The cluster's nodes.
    Members,
    /// The version in force, by which entries are written and applied.
    Version,
    /// The rules on where the bytes of files are stored.
    Rules,
    /// The invited machines and their rights.
    Access,
    /// A name of a file other than its newest: the file, the directory, and the place in its listing.
    OlderName(Ino, Ino, Cookie),
    /// The objects that are delegated to a session. They outlast the session until its lease is over.
    Delegated(SessionId),
}

impl Key {
    /// The end of all keys of objects and sessions. This key and those after it belong to the cluster itself.
    pub const LAST: Key = Key::Members;
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    Volume(Volume),
    Inode(Inode),
    Entry(Entry),
    /// The name at this place of the listing.
    Listing(Name),
    Extent(Extent),
    /// The names as `listxattr` returns them: in order, each followed by a zero byte.
    XattrNames(Bytes),
    Xattr(Bytes),
    Orphan,
    Slice(SliceInfo),
    Session(Session),
    Locks(FileLocks),
    LockUse,
    LockWait,
    LocksBroken,
    EndedSession,
    Members(Members),
    Version(u32),
    Rules(Rules),
    Access(Arc<AccessList>),
    OlderName,
    Delegated(Arc<Numbers>),
}

impl Value {
    /// Returns how many further keys a long value counts as, wherever keys are the measure of work or of memory.
    pub(crate) fn extra_keys(&self) -> usize {
        match self {
            Value::Extent(Extent { content: Content::Inline(bytes), .. }) => {
                bytes.len().saturating_sub(1) / INLINE_PIECE as usize
            }
            _ => 0,
        }
    }
}

/// The counters of the whole file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub cluster: ClusterId,
    pub next_ino: Ino,
    pub next_session: SessionId,
    /// The number of inodes, orphans included.
    pub inodes: u64,
    /// Bytes that extents cover: the size of all files before replication.
    pub allocated: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inode {
    pub kind: Kind,
    /// Permission bits with setuid, setgid and sticky: the low twelve.
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
    pub nlink: u32,
    pub rdev: u32,
    /// The length of a file or symbolic link; for a directory, the number of its entries.
    pub size: u64,
    /// The number of bytes that the file's extents and covers take.
    pub allocated: u64,
    /// The number of covers over the file's extents.
    pub covers: u32,
    pub atime: Stamp,
    pub mtime: Stamp,
    pub ctime: Stamp,
    pub btime: Stamp,
    pub version: Version,
    pub content: Version,
    /// The directory that has the object's newest name (for the root, the root itself), and the name's place in the
    /// directory's listing. After an object has lost this name, `place` is [`Cookie::NONE`] until the object gets a new
    /// name. An orphan that is being freed is in [`Ino::NOWHERE`].
    pub parent: Ino,
    pub place: Cookie,
    /// For a directory, the next entry's place in the listing.
    pub next_cookie: Cookie,
    /// For a symbolic link, its target; otherwise empty.
    pub target: Bytes,
    /// The length of the list of attribute names. At zero no list is stored.
    pub xattr_names: u32,
}

impl Inode {
    pub fn attr(&self, ino: Ino) -> Attr {
        Attr {
            ino,
            kind: self.kind,
            mode: self.mode,
            nlink: self.nlink,
            uid: self.uid,
            gid: self.gid,
            rdev: self.rdev,
            size: self.size,
            allocated: self.allocated,
            atime: self.atime,
            mtime: self.mtime,
            ctime: self.ctime,
            btime: self.btime,
            version: self.version,
            content: self.content,
        }
    }

    /// Whether the object seems to have no holes. Space beyond the end may hide holes of just the same size. A holder's
    /// allocated size is then wrong until the nodes report theirs.
    pub(crate) fn is_dense(&self) -> bool {
        self.kind != Kind::File || self.allocated == self.size && self.covers == 0
    }
}

/// The time of a change.
#[derive(Clone, Copy)]
pub(super) struct When {
    pub(super) stamp: Stamp,
    /// Whether the stamp replaces a later ctime too.
    pub(super) resets_ctime: bool,
}

/// Updates of the timestamps. Reading does not change atime, which is set only when the object is created, and by
/// `utimens`.
impl Inode {
    /// Records a change of the object that leaves its content as it is.
    pub(super) fn changed(&mut self, now: When) {
        self.ctime = if now.resets_ctime { now.stamp } else { self.ctime.max(now.stamp) };
    }

    /// Records a change of the content: a file's bytes or a directory's entries.
    pub(super) fn modified(&mut self, now: When) {
        self.mtime = now.stamp;
        self.content = self.content.next();
        self.changed(now);
    }
}

pub const S_ISUID: u16 = 0o4000;
pub const S_ISGID: u16 = 0o2000;
pub(super) const S_ISVTX: u16 = 0o1000;
pub(super) const S_IXGRP: u16 = 0o010;
/// Permission bits with setuid, setgid and sticky.
pub(super) const MODE_BITS: u16 = 0o7777;

/// The object that a name in a directory refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub ino: Ino,
    pub kind: Kind,
    pub cookie: Cookie,
}

/// An extent of a file, or a cover over extents. Its key contains the offset of its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub start: u64,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// The bytes themselves: short data that travelled inside a command.
    Inline(Bytes),
    /// Bytes of a slice, starting at its offset `at`.
    Slice { id: SliceId, at: u32 },
    /// Allocated and never written: zeros.
    Zero,
    /// No bytes. Only covers have this content.
    Hole,
}

/// A slice that some extent refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceInfo {
    pub len: u32,
    /// The nodes that keep a replica. The first one received the slice from its writer.
    pub nodes: Vec<NodeId>,
    /// The number of extents that name the slice.
    pub refs: u32,
    /// The file that the slice was written for, and the latest other file that shares it. The path of `file` decides
    /// where the slice is stored, or the path of `shared` if `file` is gone. The next copy then moves
    /// `shared` into `file`.
    pub file: Ino,
    pub shared: Option<Ino>,
}

pub(super) fn first_changes(now: Stamp, owner: Owner) -> Vec<(Key, Option<Value>)> {
    let root = Inode {
        kind: Kind::Directory,
        mode: 0o755,
        uid: owner.uid,
        gid: owner.gid,
        nlink: 2,
        rdev: 0,
        size: 0,
        allocated: 0,
        covers: 0,
        atime: now,
        mtime: now,
        ctime: now,
        btime: now,
        version: Version(1),
        content: Version(1),
        parent: Ino::ROOT,
        place: Cookie::NONE,
        next_cookie: Cookie::FIRST,
        target: Bytes::new(),
        xattr_names: 0,
    };
    let volume = Volume {
        cluster: ClusterId(0),
        next_ino: Ino(Ino::ROOT.0 + 1),
        next_session: SessionId(1),
        inodes: 1,
        allocated: 0,
    };
    vec![(Key::Volume, Some(Value::Volume(volume))), (Key::Inode(Ino::ROOT), Some(Value::Inode(root)))]
}
