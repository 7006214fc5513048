//! Builds the [`Call`]s that do not follow directly from the fields of the kernel's request.

use super::Who;
use super::convert::{Opening, file_name, has, is_exclusive, opening, rename_how};
use baton_core::limits::SYMLINK_MAX;
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::{Create, LookupName, Rename, WriteAt};
use baton_core::meta::{Op, Query};
use baton_core::mount::{Call, Handle};
use baton_core::types::{Errno, Ino};
use bytes::Bytes;
use fuser::{LockOwner, LockType, OpenFlags, Request, WriteFlags};
use rustix::fs::OFlags;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub(super) fn who(request: &Request) -> Who {
    // The ids are missing only if the kernel asks for itself, or with idmapped mounts, which are not asked for.
    let [uid, gid] = [request.uid(), request.gid()].map(|id| id.unwrap_or(u32::MAX));
    Who { uid, gid, pid: request.pid(), request: request.request_id().0 }
}

pub(super) fn ask(query: impl Into<Query>) -> Call {
    Call::Ask(query.into())
}

pub(super) fn change(op: impl Into<Op>) -> Call {
    Call::Do(op.into())
}

pub(super) fn lookup_name(name: &OsStr) -> Result<LookupName, Errno> {
    match name.as_bytes() {
        b"." => Ok(LookupName::Dot),
        b".." => Ok(LookupName::DotDot),
        _ => Ok(LookupName::Name(file_name(name)?)),
    }
}

pub(super) fn symlink_target(target: &Path) -> Result<Bytes, Errno> {
    let target = target.as_os_str().as_bytes();
    match target.len() {
        0 => Err(Errno::ENOENT),
        len if len > SYMLINK_MAX => Err(Errno::ENAMETOOLONG),
        _ => Ok(Bytes::copy_from_slice(target)),
    }
}

/// Returns the call for a rename, or an error if one of the names or the flags are invalid.
pub(super) fn rename(dir: Ino, name: &OsStr, new_dir: Ino, new_name: &OsStr, flags: u32) -> Result<Call, Errno> {
    let how = rename_how(flags)?;
    Ok(change(Rename { dir, name: file_name(name)?, new_dir, new_name: file_name(new_name)?, how }))
}

pub(super) fn create(dir: Ino, name: &OsStr, mode: u16, flags: i32) -> Result<Call, Errno> {
    let Opening { read, write, .. } = opening(flags);
    let (exclusive, truncate) = (has(flags, OFlags::EXCL), has(flags, OFlags::TRUNC));
    Ok(Call::Create(Create { dir, name: file_name(name)?, mode, exclusive, truncate, read, write }))
}

/// Returns the call that takes or releases a lock.
pub(super) fn lock(
    ino: Ino,
    handle: Handle,
    (LockOwner(owner), kind, pid): (LockOwner, LockKind, u32),
    (start, end): (u64, u64),
    how: LockType,
    wait: bool,
) -> Call {
    match is_exclusive(how) {
        Some(exclusive) => Call::Lock { ino, handle, owner, kind, pid, start, end, exclusive, wait },
        None => Call::Unlock { ino, owner, kind, start, end },
    }
}

/// Whether a write flushes pages that a program changed through a mapping. Such a write comes with the kernel's own
/// credentials, and its offset is always the position of the pages.
pub(super) fn is_mapped(flags: WriteFlags) -> bool {
    flags.contains(WriteFlags::FUSE_WRITE_CACHE)
}

/// Returns the call for a write. With O_APPEND, the request's offset is only this kernel's guess at the end of the
/// file.
pub(super) fn write(who: Who, ino: Ino, offset: u64, data: &[u8], flags: OpenFlags, write_flags: WriteFlags) -> Call {
    let at = if has(flags.0, OFlags::APPEND) { WriteAt::End } else { WriteAt::Offset(offset) };
    let mapped = is_mapped(write_flags);
    let at = if mapped { WriteAt::Offset(offset) } else { at };
    let kill_suid = who.uid != 0 || write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID);
    Call::Write { ino, at, data: Bytes::copy_from_slice(data), kill_suid, mapped }
}

/// Whether a write must be durable when it returns. The kernel sends no FSYNC after a direct write. O_SYNC includes
/// the bit of O_DSYNC.
pub(super) fn is_synchronous(flags: OpenFlags) -> bool {
    flags.0 as u32 & OFlags::SYNC.bits() != 0
}
