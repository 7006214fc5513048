//! Translates the kernel's requests, with one method for each. A method builds the [`Call`] and chooses the kind of
//! reply.

use super::answer::{self, Refuse, Writing};
use super::calls::{
    ask, change, create, is_mapped, is_synchronous, lock, lookup_name, rename, symlink_target, who, write,
};
use super::convert::{
    Opening, fallocate_how, file_name, is_exclusive, mknod_kind, opening, seek_for, set_time, xattr_how, xattr_name,
};
use super::lock_kind::fcntl_kind;
use super::sizes::{Use, Written};
use super::{Adapter, Caller, Kept, OnDone, copy_ups, features, listing, origins};
use baton_core::meta::Answer;
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::*;
use baton_core::mount::{Call, Done};
use baton_core::types::Errno;
use bytes::Bytes;
use fuser::{
    CopyFileRangeFlags, FallocateFlags, FileHandle, FileType, Filesystem, Forget, INodeNo, IoctlFlags, KernelConfig,
    LockOwner, LockType, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCopyFileRange, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLock, ReplyLseek, ReplyOpen,
    ReplyStatfs, ReplyWrite, ReplyXattr, Request, RequestId, SecurityContext, Whence, WriteFlags, XattrFlags,
};
use std::ffi::OsStr;
use std::path::Path;
use std::sync::atomic::Ordering;

/// The range of an `flock`, as the kernel gives it.
const WHOLE_FILE: (u64, u64) = (0, i64::MAX as u64);

impl<C: Caller> Filesystem for Adapter<C> {
    fn init(&mut self, _request: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        self.expires_names.store(features::ask_for(config), Ordering::Relaxed);
        Ok(())
    }

    /// Ends a signalled program's wait for a lock, or its copy. All other calls go on, as on a local disk. After EAGAIN,
    /// fuser calls this again until the request has its reply.
    fn interrupt(&self, _request: &Request, interrupted: RequestId) -> Result<(), fuser::Errno> {
        self.long_copies.interrupt(interrupted.0);
        if self.caller.interrupt(interrupted.0) { Err(fuser::Errno::EAGAIN) } else { Ok(()) }
    }

    /// Looks up a name, with the kernel's own credentials. The kernel has already checked whether the program may
    /// search the directory, as for any file system. A second check would be wrong if the kernel asks for itself, to
    /// open a file by its handle or to revalidate a cached name. If a revalidation were refused, the kernel would
    /// detach everything that is mounted on that name. A mount without root's rights has to ask as the program.
    fn lookup(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let lookup = match lookup_name(name) {
            Ok(LookupName::Dot) if !self.inodes.is_own(request.pid()) && origins::is_sought_by(request.pid()) => {
                return reply.refuse(Errno::ESTALE);
            }
            Ok(name) => self.root.lookup(parent, name),
            Err(errno) => return reply.refuse(errno),
        };
        let is_squashed = self.caller.squashes_root();
        let who = if is_squashed { who(request) } else { who(request).as_kernel() };
        let (root, moves, call) = (self.root, self.moves.clone(), ask(lookup.clone()));
        let (by_name, inodes) = (matches!(lookup.name, LookupName::Name(_)), self.inodes.clone());
        let done = move |result, kept: Kept| {
            if kept.has_moved
                && !is_squashed
                && let Ok(Done::Answer(Answer::Attr(directory))) = &result
            {
                moves.note(who, lookup, directory.ino);
            }
            match root.instead_of(by_name, &result) {
                Some(other) => answer::found(reply, other, Kept::default(), &inodes.generations),
                None => answer::found(reply, result, kept, &inodes.generations),
            }
        };
        self.call(who, call, Box::new(done));
    }

    /// Notes that an inode is gone. The thread goes on polling, because this request comes right after each removal.
    fn forget(&self, _request: &Request, number: INodeNo, _lookups: u64) {
        self.inodes.generations.forgotten([number]);
        self.polling.await_request();
    }

    fn batch_forget(&self, _request: &Request, objects: &[Forget]) {
        self.inodes.generations.forgotten(objects.iter().map(Forget::ino));
        self.polling.await_request();
    }

    fn getattr(&self, request: &Request, number: INodeNo, fh: Option<FileHandle>, reply: ReplyAttr) {
        let (who, call) = (who(request), ask(GetAttr { ino: self.root.ino(number) }));
        let done: OnDone = Box::new(move |result, kept| answer::shown(reply, result, kept));
        // `read` and `lseek` name their handle. `sendfile`, `copy_file_range` and mappings rely on an earlier `fstat`.
        match fh {
            Some(_) => self.call_for_reader(who, call, Use::Seeks, done),
            None if self.inodes.is_own(who.pid) => self.call(who, call, done),
            None => self.call_for_reader(who, call, Use::Reads, done),
        }
    }

    fn setattr(
        &self,
        request: &Request,
        number: INodeNo,
        changes: fuser::SetAttr,
        fh: Option<FileHandle>,
        _kill_suid: bool,
        reply: ReplyAttr,
    ) {
        let fuser::SetAttr { mode, uid, gid, size, atime, mtime, .. } = changes;
        let op = SetAttr {
            ino: self.root.ino(number),
            mode: mode.map(|mode| mode.bits()),
            uid,
            gid,
            size,
            atime: atime.map(set_time),
            mtime: mtime.map(set_time),
            opened: size.is_some() && fh.is_some(),
        };
        let finish = self.then(request, self.copy_ups.calls_after(who(request), &op), answer::attr);
        self.carry(request, Ok(change(op)), reply, finish);
    }

    fn readlink(&self, request: &Request, number: INodeNo, reply: ReplyData) {
        self.carry(request, Ok(ask(ReadLink { ino: self.root.ino(number) })), reply, answer::target);
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        rdev: u32,
        _owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let op = file_name(name).and_then(|name| {
            let (kind, mode) = (mknod_kind(kind)?, (mode - umask).bits());
            Ok(Mknod { dir: self.root.ino(parent), name, kind, mode, rdev })
        });
        let copy = op.as_ref().ok().filter(|op| copy_ups::begins_copy(who(request), op)).cloned();
        let copy_ups = self.copy_ups.clone();
        self.carry_kept(request, op.map(change), reply, move |reply, result, kept| {
            if let (Some(copy), Ok(Done::Answer(Answer::Attr(made)))) = (copy, &result) {
                copy_ups.made(made.ino, copy);
            }
            answer::entry(reply, result, kept);
        });
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let mode = (mode - umask).bits();
        let call = file_name(name).map(|name| change(Mkdir { dir: self.root.ino(parent), name, mode }));
        self.carry_kept(request, call, reply, answer::entry);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = file_name(name).map(|name| change(Unlink { dir: self.root.ino(parent), name }));
        self.carry(request, call, reply, answer::empty);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = file_name(name).map(|name| change(Rmdir { dir: self.root.ino(parent), name }));
        self.carry_removal(request, call, reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        _owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let call = file_name(name)
            .and_then(|name| Ok(change(Symlink { dir: self.root.ino(parent), name, target: symlink_target(target)? })));
        self.carry_kept(request, call, reply, answer::entry);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _owner: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        self.copy_ups.renamed(self.root.ino(parent), name.as_encoded_bytes());
        let call = rename(self.root.ino(parent), name, self.root.ino(new_parent), new_name, flags.bits());
        self.carry_removal(request, call, reply);
    }

    fn link(&self, request: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let call =
            file_name(name).map(|name| change(Link { ino: self.root.ino(number), dir: self.root.ino(parent), name }));
        self.carry_kept(request, call, reply, answer::entry);
    }

    fn open(&self, request: &Request, number: INodeNo, flags: OpenFlags, _kill_suid: bool, reply: ReplyOpen) {
        let Opening { read, write, exec } = opening(flags.0);
        let call = Ok(Call::Open { ino: self.root.ino(number), read, write, exec });
        let writing = Writing { is_parallel: self.parallel_writes, is_synchronous: is_synchronous(flags) };
        self.carry_kept(request, call, reply, move |reply, result, kept| answer::opened(reply, result, kept, writing));
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _kill_suid: bool,
        _owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let writing = Writing { is_parallel: self.parallel_writes, is_synchronous: is_synchronous(flags) };
        let call = create(self.root.ino(parent), name, (mode - umask).bits(), flags.0);
        self.carry_kept(request, call, reply, move |reply, result, kept| answer::created(reply, result, kept, writing));
    }

    fn read(
        &self,
        request: &Request,
        number: INodeNo,
        _fh: FileHandle,
        offset: u64,
        len: u32,
        _flags: OpenFlags,
        lock_owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        // Only a read that bypasses the page cache names a lock owner. All others fill the page cache, however the file
        // was opened.
        let (ino, pages) = (self.root.ino(number), lock_owner.is_none());
        self.carry(request, Ok(Call::Read { ino, offset, len, pages }), reply, answer::data);
    }

    fn write(
        &self,
        request: &Request,
        number: INodeNo,
        _fh: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let ino = self.root.ino(number);
        let (who, sizes) = (who(request), self.sizes.clone());
        let at = (!is_mapped(write_flags)).then_some((ino, offset));
        let sync = is_synchronous(flags).then_some(Call::Sync { ino });
        let send = self.then(request, sync, |written: Written<_>, done| answer::written(written.reply, done));
        let finish = move |reply, done| sizes.wrote(who, at, reply, done, send);
        self.carry(request, Ok(write(who, ino, offset, data, flags, write_flags)), reply, finish);
    }

    /// Releases the process's `fcntl` locks on the file, as every close does, and reports lost writes.
    fn flush(&self, request: &Request, number: INodeNo, fh: FileHandle, owner: LockOwner, reply: ReplyEmpty) {
        let (ino, owner, kind) = (self.root.ino(number), owner.0, LockKind::Process);
        if self.caller.is_trivial_close(ino, answer::handle(fh)) {
            reply.ok();
            return self.polling.await_request();
        }
        let finish = self.then(request, Some(Call::Close(answer::handle(fh))), answer::empty);
        self.carry(request, Ok(Call::Unlock { ino, owner, kind, start: 0, end: u64::MAX }), reply, finish);
    }

    fn getlk(
        &self,
        request: &Request,
        number: INodeNo,
        _fh: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        how: LockType,
        reply: ReplyLock,
    ) {
        let call =
            Call::GetLock { ino: self.root.ino(number), owner: owner.0, start, end, exclusive: is_exclusive(how) };
        self.carry(request, Ok(call), reply, answer::locked_by);
    }

    fn setlk(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        owner: LockOwner,
        start: u64,
        end: u64,
        how: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let (ino, handle) = (self.root.ino(number), answer::handle(fh));
        let call = lock(ino, handle, (owner, fcntl_kind(request.pid()), pid), (start, end), how, sleep);
        self.carry(request, Ok(call), reply, answer::empty);
    }

    fn flock(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        owner: LockOwner,
        how: LockType,
        pid: u32,
        sleep: bool,
        reply: ReplyEmpty,
    ) {
        let (ino, handle) = (self.root.ino(number), answer::handle(fh));
        let call = lock(ino, handle, (owner, LockKind::Flock, pid), WHOLE_FILE, how, sleep);
        self.carry(request, Ok(call), reply, answer::empty);
    }

    fn fsync(&self, request: &Request, number: INodeNo, _fh: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        if self.writes_through {
            // The kernel takes this for success, and asks no more. It locks the file against all writers while it asks.
            return reply.error(fuser::Errno::ENOSYS);
        }
        let ino = self.root.ino(number);
        if self.group_commit.as_ref().is_some_and(|group| group.begin_sync(who(request), ino))
            && !self.caller.has_lost(ino)
        {
            reply.ok();
            return self.polling.await_request();
        }
        self.carry(request, Ok(Call::Sync { ino }), reply, answer::empty);
    }

    /// Closes an open file. This also releases its locks, whether or not the kernel asks for that.
    fn release(
        &self,
        request: &Request,
        number: INodeNo,
        fh: FileHandle,
        _flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.sizes.released(self.root.ino(number));
        self.carry(request, Ok(Call::Release(answer::handle(fh))), reply, answer::empty);
    }

    fn opendir(&self, request: &Request, number: INodeNo, _flags: OpenFlags, reply: ReplyOpen) {
        let call = Call::Open { ino: self.root.ino(number), read: true, write: false, exec: false };
        self.carry(request, Ok(call), reply, answer::opened_dir);
    }

    fn readdir(&self, request: &Request, number: INodeNo, _fh: FileHandle, offset: u64, reply: ReplyDirectory) {
        let (call, done) = listing::fill(self.root, number, offset, self.capacity.clone(), self.inodes.clone(), reply);
        self.call(who(request), call, done);
    }

    fn readdirplus(&self, request: &Request, number: INodeNo, _fh: FileHandle, offset: u64, reply: ReplyDirectoryPlus) {
        let (call, done) = listing::fill(self.root, number, offset, self.capacity.clone(), self.inodes.clone(), reply);
        self.call(who(request), call, done);
    }

    fn releasedir(&self, request: &Request, _number: INodeNo, fh: FileHandle, _flags: OpenFlags, reply: ReplyEmpty) {
        self.carry(request, Ok(Call::Release(answer::handle(fh))), reply, answer::empty);
    }

    fn fsyncdir(&self, request: &Request, number: INodeNo, _fh: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        self.carry(request, Ok(Call::Sync { ino: self.root.ino(number) }), reply, answer::empty);
    }

    fn statfs(&self, request: &Request, _number: INodeNo, reply: ReplyStatfs) {
        self.carry(request, Ok(ask(GetStatFs {})), reply, answer::statfs);
    }

    fn setxattr(
        &self,
        request: &Request,
        number: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _position: u32,
        _kill_sgid: bool,
        reply: ReplyEmpty,
    ) {
        let Some(room) = self.room.take(value.len()) else { return reply.refuse(Errno::EIO) };
        let call = xattr_name(name).and_then(|name| {
            let (value, how) = (Bytes::copy_from_slice(value), xattr_how(flags)?);
            let op = SetXattr { ino: self.root.ino(number), name, value, how };
            self.copy_ups.note_xattr(who(request), &op);
            Ok(change(op))
        });
        self.carry(request, call, reply, move |reply, done| {
            drop(room);
            answer::empty(reply, done);
        });
    }

    fn getxattr(&self, request: &Request, number: INodeNo, name: &OsStr, room: u32, reply: ReplyXattr) {
        let call = xattr_name(name).map(|name| ask(GetXattr { ino: self.root.ino(number), name }));
        self.carry(request, call, reply, answer::xattr(room));
    }

    fn listxattr(&self, request: &Request, number: INodeNo, room: u32, reply: ReplyXattr) {
        self.carry(request, Ok(ask(ListXattr { ino: self.root.ino(number) })), reply, answer::xattr(room));
    }

    fn removexattr(&self, request: &Request, number: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let call = xattr_name(name).map(|name| change(RemoveXattr { ino: self.root.ino(number), name }));
        self.carry(request, call, reply, answer::empty);
    }

    /// Refuses every request. Many programs ask after each `open` whether the file is a terminal.
    fn ioctl(
        &self,
        _request: &Request,
        _number: INodeNo,
        _fh: FileHandle,
        _flags: IoctlFlags,
        _command: u32,
        _data: &[u8],
        _room: u32,
        reply: ReplyIoctl,
    ) {
        reply.error(fuser::Errno::ENOTTY);
        self.polling.await_request();
    }

    fn fallocate(
        &self,
        request: &Request,
        number: INodeNo,
        _fh: FileHandle,
        offset: u64,
        len: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let call = fallocate_how(mode)
            .map(|(how, keep_size)| change(Fallocate { ino: self.root.ino(number), offset, len, how, keep_size }));
        self.carry(request, call, reply, answer::empty);
    }

    fn lseek(
        &self,
        request: &Request,
        number: INodeNo,
        _fh: FileHandle,
        offset: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let call = ask(Seek { ino: self.root.ino(number), offset, what: seek_for(whence) });
        self.carry(request, Ok(call), reply, answer::offset);
    }

    fn copy_file_range(
        &self,
        request: &Request,
        from: INodeNo,
        _from_fh: FileHandle,
        from_offset: u64,
        to: INodeNo,
        to_fh: FileHandle,
        to_offset: u64,
        len: u64,
        _flags: CopyFileRangeFlags,
        reply: ReplyCopyFileRange,
    ) {
        let (from, to) = (self.root.ino(from), self.root.ino(to));
        let (who, sizes) = (who(request), self.sizes.clone());
        let sync = answer::was_opened_synchronous(to_fh).then_some(Call::Sync { ino: to });
        let send = self.then(request, sync, |written: Written<_>, done| answer::copied(written.reply, done));
        let finish = move |reply, done| sizes.wrote(who, Some((to, to_offset)), reply, done, send);
        self.carry(request, Ok(change(CopyRange { from, from_offset, to, to_offset, len })), reply, finish);
    }
}
