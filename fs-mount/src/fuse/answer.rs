//! Turns a [`Done`] into the reply that the kernel waits for.

use super::convert::{KEPT, errno, file_attr, no_object};
use super::generations::{FIRST, Generations};
use super::kernel::Kept;
use crate::clock;
use baton_core::limits::NAME_MAX;
use baton_core::meta::{Answer, StatFs};
use baton_core::mount::{Done, Handle, Pages};
use baton_core::types::{Attr, Errno};
use bytes::Bytes;
use fuser::{
    FileHandle, FopenFlags, Generation, LockType, ReplyAttr, ReplyCopyFileRange, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyLock, ReplyLseek, ReplyOpen, ReplyStatfs,
    ReplyWrite, ReplyXattr,
};
use std::io::IoSlice;
use std::time::Duration;

/// The flags for a file that the kernel may not cache. With direct I/O, all reads and writes come to the mount.
/// `FOPEN_NOFLUSH` is left out, so that every close comes to the mount, too, and releases the process's locks.
const OPENED: FopenFlags = FopenFlags::FOPEN_DIRECT_IO;

/// The mark in the handle of a file whose writes are synchronous. The request for a copy has no flags that would tell.
const SYNCHRONOUS: u64 = 1 << 63;

/// The way in which a file that is being opened will be written.
#[derive(Clone, Copy)]
pub(super) struct Writing {
    pub(super) is_parallel: bool,
    pub(super) is_synchronous: bool,
}

impl Writing {
    fn handle(self, handle: Handle) -> FileHandle {
        FileHandle(if self.is_synchronous { handle.0 | SYNCHRONOUS } else { handle.0 })
    }

    /// Returns the flags that let the kernel cache the file, or send several writes at once.
    fn flags(self, pages: Pages) -> FopenFlags {
        let mut flags = if pages.are_shown() { FopenFlags::empty() } else { OPENED };
        flags.set(FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES, self.is_parallel && !pages.are_shown());
        flags.set(FopenFlags::FOPEN_KEEP_CACHE, pages.stay());
        flags
    }
}

/// Returns the machine's handle for the kernel's.
pub(super) fn handle(fh: FileHandle) -> Handle {
    Handle(fh.0 & !SYNCHRONOUS)
}

pub(super) fn was_opened_synchronous(fh: FileHandle) -> bool {
    fh.0 & SYNCHRONOUS != 0
}

/// A reply that can say that the request failed.
pub(super) trait Refuse: Send + 'static {
    fn refuse(self, why: Errno);
}

macro_rules! can_refuse {
    ($($reply:ty),* $(,)?) => {
        $(impl Refuse for $reply {
            fn refuse(self, why: Errno) {
                self.error(errno(why));
            }
        })*
    };
}

can_refuse!(
    ReplyAttr,
    ReplyCopyFileRange,
    ReplyCreate,
    ReplyData,
    ReplyDirectory,
    ReplyDirectoryPlus,
    ReplyEmpty,
    ReplyEntry,
    ReplyLock,
    ReplyLseek,
    ReplyOpen,
    ReplyStatfs,
    ReplyWrite,
    ReplyXattr,
);

/// Replies with EIO, because the answer is of the wrong kind for its call. This is a bug of the
/// [`Caller`](super::Caller), and the program must not get a made-up answer.
pub(super) fn unexpected(reply: impl Refuse, done: &Done) {
    tracing::error!(?done, "an answer that does not belong to its call");
    reply.refuse(Errno::EIO);
}

/// Replies with the object that a new name stands for.
pub(super) fn entry(reply: ReplyEntry, result: Result<Done, Errno>, kept: Kept) {
    object(reply, result, kept, |_| FIRST);
}

fn object(reply: ReplyEntry, result: Result<Done, Errno>, kept: Kept, generation: impl FnOnce(&Attr) -> Generation) {
    match result {
        Ok(Done::Answer(Answer::Attr(attr))) => {
            reply.entry_with_ttls(&left(kept.attr), &left(kept.entry), &file_attr(&attr), generation(&attr));
        }
        Ok(other) => unexpected(reply, &other),
        Err(why) => reply.refuse(why),
    }
}

/// Replies with the object that a name stands for, or that the name does not exist. Both replies say how long the
/// kernel may cache them.
pub(super) fn found(reply: ReplyEntry, result: Result<Done, Errno>, kept: Kept, generations: &Generations) {
    let time = left(kept.entry);
    match result {
        // A reply without an object says that the name does not exist.
        Err(Errno::ENOENT) if !time.is_zero() => reply.entry_with_ttls(&KEPT, &time, &no_object(), FIRST),
        result => object(reply, result, kept, |found| generations.to_show(found)),
    }
}

pub(super) fn shown(reply: ReplyAttr, result: Result<Done, Errno>, kept: Kept) {
    match result {
        Ok(Done::Answer(Answer::Attr(attr))) => reply.attr(&left(kept.attr), &file_attr(&attr)),
        Ok(other) => unexpected(reply, &other),
        Err(why) => reply.refuse(why),
    }
}

/// Returns the time left until a moment. Call this as late as possible: the kernel starts to count when it gets the
/// reply.
pub(super) fn left(until: Option<Duration>) -> Duration {
    until.map_or(KEPT, |until| until.saturating_sub(clock::now()))
}

pub(super) fn attr(reply: ReplyAttr, done: Done) {
    match done {
        Done::Answer(Answer::Attr(attr)) => reply.attr(&KEPT, &file_attr(&attr)),
        other => unexpected(reply, &other),
    }
}

/// Replies that the call succeeded. The kernel needs nothing else from the answer.
pub(super) fn empty(reply: ReplyEmpty, _done: Done) {
    reply.ok();
}

/// Replies to a call that may have removed a directory.
pub(super) fn removed(reply: ReplyEmpty, result: Result<Done, Errno>, kept: Kept, generations: &Generations) {
    kept.removed.into_iter().for_each(|dir| generations.removed(dir));
    match result {
        Ok(_) => reply.ok(),
        Err(why) => reply.refuse(why),
    }
}

pub(super) fn target(reply: ReplyData, done: Done) {
    match done {
        Done::Answer(Answer::Target(target)) => reply.data(&target),
        other => unexpected(reply, &other),
    }
}

pub(super) fn opened(reply: ReplyOpen, result: Result<Done, Errno>, kept: Kept, writing: Writing) {
    match result {
        Ok(Done::Opened { handle, .. }) => reply.opened(writing.handle(handle), writing.flags(kept.pages)),
        Ok(other) => unexpected(reply, &other),
        Err(why) => reply.refuse(why),
    }
}

pub(super) fn opened_dir(reply: ReplyOpen, done: Done) {
    match done {
        Done::Opened { handle, .. } => reply.opened(FileHandle(handle.0), FopenFlags::empty()),
        other => unexpected(reply, &other),
    }
}

/// Replies to a create, which the kernel sends only after it found no such name. Another mount may have made a symbolic
/// link or a pipe with that name since. The kernel has to follow the link or open the pipe by itself, and ESTALE makes
/// it look up the name again.
pub(super) fn created(reply: ReplyCreate, result: Result<Done, Errno>, kept: Kept, writing: Writing) {
    match result {
        Ok(Done::Opened { handle, attr }) => {
            let (handle, flags) = (writing.handle(handle), writing.flags(kept.pages));
            reply.created_with_ttls(&left(kept.attr), &left(kept.entry), &file_attr(&attr), FIRST, handle, flags);
        }
        Ok(other) => unexpected(reply, &other),
        Err(Errno::ELOOP | Errno::ENXIO) => reply.refuse(Errno::ESTALE),
        Err(why) => reply.refuse(why),
    }
}

pub(super) fn data(reply: ReplyData, done: Done) {
    match done {
        Done::Data(pieces) if pieces.len() == 1 => reply.data(&pieces[0]),
        Done::Data(pieces) => reply.data_vectored(&Vec::from_iter(pieces.iter().map(|piece| IoSlice::new(piece)))),
        other => unexpected(reply, &other),
    }
}

pub(super) fn written(reply: ReplyWrite, done: Done) {
    match done {
        Done::Written { len, .. } => match u32::try_from(len) {
            Ok(len) => reply.written(len),
            Err(_) => reply.refuse(Errno::EIO),
        },
        other => unexpected(reply, &other),
    }
}

pub(super) fn copied(reply: ReplyCopyFileRange, done: Done) {
    match done {
        Done::Answer(Answer::Copied(len)) => reply.copied(len),
        other => unexpected(reply, &other),
    }
}

pub(super) fn offset(reply: ReplyLseek, done: Done) {
    match done {
        Done::Answer(Answer::Offset(offset)) => reply.offset(offset),
        other => unexpected(reply, &other),
    }
}

/// Replies with an attribute's value, or with all attributes' names. `room` is the size of the program's buffer, or 0
/// if the program asks for the size that it needs.
pub(super) fn xattr(room: u32) -> impl FnOnce(ReplyXattr, Done) + Send + 'static {
    move |reply, done| match done {
        Done::Answer(Answer::Xattr(bytes) | Answer::XattrNames(bytes)) => fit(reply, &bytes, room),
        other => unexpected(reply, &other),
    }
}

fn fit(reply: ReplyXattr, bytes: &Bytes, room: u32) {
    match room as usize {
        0 => reply.size(bytes.len() as u32),
        room if bytes.len() <= room => reply.data(bytes),
        _ => reply.refuse(Errno::ERANGE),
    }
}

/// Replies with the lock that is in the way, or that there is none.
pub(super) fn locked_by(reply: ReplyLock, done: Done) {
    match done {
        Done::Answer(Answer::LockedBy(None)) => reply.locked(0, 0, LockType::Unlock, 0),
        Done::Answer(Answer::LockedBy(Some(lock))) => {
            let end = lock.end.min(i64::MAX as u64);
            reply.locked(lock.start, end, if lock.exclusive { LockType::Write } else { LockType::Read }, lock.pid);
        }
        other => unexpected(reply, &other),
    }
}

pub(super) fn statfs(reply: ReplyStatfs, done: Done) {
    match done {
        Done::Answer(Answer::StatFs(StatFs { inodes, total, free, .. })) => {
            /// The unit of these numbers, which has nothing to do with a file's preferred I/O size.
            const UNIT: u32 = 4096;
            let unit = u64::from(UNIT);
            let free_inodes = free / unit;
            let (free, total) = (free / unit, total / unit);
            reply.statfs(total, free, free, inodes + free_inodes, free_inodes, UNIT, NAME_MAX as u32, UNIT);
        }
        other => unexpected(reply, &other),
    }
}
