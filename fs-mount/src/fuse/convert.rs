//! Translates the kernel's types into Baton's, and back.

use baton_core::meta::ops::{FallocateHow, RenameHow, SeekFor, SetTime, XattrHow};
use baton_core::types::{Attr, Errno, Kind, Name, Stamp, XattrName};
use fuser::{FallocateFlags, FileAttr, FileType, INodeNo, LockType, TimeOrNow, Whence, XattrFlags};
use rustix::fs::{OFlags, RenameFlags};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time for which the kernel may cache an answer if the mount has no copy. This is zero, because nothing would tell
/// the kernel when another mount changes the object.
pub(super) const KEPT: Duration = Duration::ZERO;

/// The preferred I/O size that `stat` reports. stdio and cp take their buffer sizes from this value, and every write(2)
/// is one call here: 4 KiB would cost 32 times as many calls.
const BLOCK: u32 = 128 * 1024;

/// The flag of an `open` for `execve` (FMODE_EXEC in the kernel). Programs do not know this flag.
const OPENED_TO_EXEC: u32 = 0x20;

/// Returns whether a lock is to be exclusive, or `None` if it is to be released.
pub(super) fn is_exclusive(how: LockType) -> Option<bool> {
    (how != LockType::Unlock).then_some(how == LockType::Write)
}

pub(super) fn file_name(name: &OsStr) -> Result<Name, Errno> {
    Ok(Name::new(name.as_bytes())?)
}

/// Refuses ACLs and SELinux labels, which are not supported. `ls -l` asks for both of each file until it gets this error.
pub(super) fn xattr_name(name: &OsStr) -> Result<XattrName, Errno> {
    if name == "security.selinux" || name.as_bytes().starts_with(b"system.") {
        return Err(Errno::EOPNOTSUPP);
    }
    Ok(XattrName::new(name.as_bytes())?)
}

pub(super) fn errno(errno: Errno) -> fuser::Errno {
    fuser::Errno::from_i32(errno.code())
}

pub(super) fn file_type(kind: Kind) -> FileType {
    match kind {
        Kind::File => FileType::RegularFile,
        Kind::Directory => FileType::Directory,
        Kind::Symlink => FileType::Symlink,
        Kind::Fifo => FileType::NamedPipe,
        Kind::Socket => FileType::Socket,
        Kind::CharDevice => FileType::CharDevice,
        Kind::BlockDevice => FileType::BlockDevice,
    }
}

/// Returns the kind of object that `mknod` is to make.
pub(super) fn mknod_kind(kind: FileType) -> Result<Kind, Errno> {
    match kind {
        FileType::RegularFile => Ok(Kind::File),
        FileType::NamedPipe => Ok(Kind::Fifo),
        FileType::Socket => Ok(Kind::Socket),
        FileType::CharDevice => Ok(Kind::CharDevice),
        FileType::BlockDevice => Ok(Kind::BlockDevice),
        FileType::Directory | FileType::Symlink => Err(Errno::EINVAL),
    }
}

pub(super) fn file_attr(attr: &Attr) -> FileAttr {
    FileAttr {
        ino: INodeNo(attr.ino.0),
        size: attr.size,
        blocks: attr.allocated.div_ceil(512),
        atime: system_time(attr.atime),
        mtime: system_time(attr.mtime),
        ctime: system_time(attr.ctime),
        crtime: system_time(attr.btime),
        kind: file_type(attr.kind),
        perm: attr.mode & 0o7777,
        nlink: attr.nlink,
        uid: attr.uid,
        gid: attr.gid,
        rdev: attr.rdev,
        blksize: BLOCK,
        flags: 0,
    }
}

/// Returns the attributes for a reply that names no object. No object has the number 0.
pub(super) fn no_object() -> FileAttr {
    FileAttr {
        ino: INodeNo(0),
        size: 0,
        blocks: 0,
        atime: UNIX_EPOCH,
        mtime: UNIX_EPOCH,
        ctime: UNIX_EPOCH,
        crtime: UNIX_EPOCH,
        kind: FileType::RegularFile,
        perm: 0,
        nlink: 0,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    }
}

/// Converts a time for fuser. A time that `SystemTime` cannot express becomes the start of 1970.
fn system_time(stamp: Stamp) -> SystemTime {
    let seconds = Duration::from_secs(stamp.secs.unsigned_abs());
    let nanos = Duration::from_nanos(stamp.nanos.into());
    let time = match stamp.secs {
        0.. => UNIX_EPOCH.checked_add(seconds + nanos),
        _ => UNIX_EPOCH.checked_sub(seconds).and_then(|whole| whole.checked_add(nanos)),
    };
    time.unwrap_or(UNIX_EPOCH)
}

/// Converts a time that the kernel wants to set.
pub(super) fn set_time(time: TimeOrNow) -> SetTime {
    let TimeOrNow::SpecificTime(time) = time else { return SetTime::Now };
    let nanos = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos() as i128,
        Err(before) => -(before.duration().as_nanos() as i128),
    };
    SetTime::At(Stamp::from_nanos(nanos))
}

/// The access for which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Opening {
    pub(super) read: bool,
    pub(super) write: bool,
    pub(super) exec: bool,
}

/// Returns the access that the flags ask for. A program that is executed must be executable but need not be readable,
/// so only `exec` is set then.
pub(super) fn opening(flags: i32) -> Opening {
    let flags = flags as u32;
    let mode = OFlags::from_bits_retain(flags) & OFlags::RWMODE;
    let exec = flags & OPENED_TO_EXEC != 0;
    Opening {
        read: !exec && (mode == OFlags::RDONLY || mode == OFlags::RDWR),
        write: mode == OFlags::WRONLY || mode == OFlags::RDWR,
        exec,
    }
}

pub(super) fn has(flags: i32, flag: OFlags) -> bool {
    OFlags::from_bits_retain(flags as u32).contains(flag)
}

pub(super) fn rename_how(flags: u32) -> Result<RenameHow, Errno> {
    const NO_REPLACE: RenameFlags = RenameFlags::NOREPLACE;
    const WHITEOUT: RenameFlags = RenameFlags::WHITEOUT;
    match RenameFlags::from_bits(flags) {
        Some(f) if f.is_empty() => Ok(RenameHow::Replace),
        Some(NO_REPLACE) => Ok(RenameHow::NoReplace),
        Some(RenameFlags::EXCHANGE) => Ok(RenameHow::Exchange),
        Some(WHITEOUT) => Ok(RenameHow::Whiteout),
        Some(f) if f == NO_REPLACE | WHITEOUT => Ok(RenameHow::NoReplaceWhiteout),
        _ => Err(Errno::EINVAL),
    }
}

pub(super) fn xattr_how(flags: XattrFlags) -> Result<XattrHow, Errno> {
    match flags {
        XattrFlags::XATTR_CREATE => Ok(XattrHow::Create),
        XattrFlags::XATTR_REPLACE => Ok(XattrHow::Replace),
        _ if flags.is_empty() => Ok(XattrHow::Either),
        _ => Err(Errno::EINVAL),
    }
}

/// Returns the kind of `fallocate`, and whether the file keeps its length.
pub(super) fn fallocate_how(flags: FallocateFlags) -> Result<(FallocateHow, bool), Errno> {
    let keep_size = flags.contains(FallocateFlags::FALLOC_FL_KEEP_SIZE);
    match flags - FallocateFlags::FALLOC_FL_KEEP_SIZE {
        rest if rest.is_empty() => Ok((FallocateHow::Allocate, keep_size)),
        FallocateFlags::FALLOC_FL_ZERO_RANGE => Ok((FallocateHow::ZeroRange, keep_size)),
        FallocateFlags::FALLOC_FL_PUNCH_HOLE if keep_size => Ok((FallocateHow::PunchHole, true)),
        _ => Err(Errno::EOPNOTSUPP),
    }
}

pub(super) fn seek_for(whence: Whence) -> SeekFor {
    match whence {
        Whence::Data => SeekFor::Data,
        Whence::Hole => SeekFor::Hole,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_before_1970_go_there_and_back() {
        for stamp in [Stamp::new(0, 0), Stamp::new(-1, 999_999_999), Stamp::new(-2, 800_000_000), Stamp::new(-5, 0)] {
            assert_eq!(set_time(TimeOrNow::SpecificTime(system_time(stamp))), SetTime::At(stamp));
        }
        assert_eq!(system_time(Stamp::new(-2, 800_000_000)), UNIX_EPOCH - Duration::from_millis(1_200));
    }

    #[test]
    fn a_moment_out_of_range_does_not_panic() {
        system_time(Stamp::new(i64::MIN, 0));
        system_time(Stamp::new(i64::MAX, 999_999_999));
    }

    #[test]
    fn execve_asks_for_execution_only() {
        assert_eq!(opening(0x8020), Opening { read: false, write: false, exec: true });
        assert_eq!(opening(0), Opening { read: true, write: false, exec: false });
        assert_eq!(opening(1), Opening { read: false, write: true, exec: false });
        assert_eq!(opening(2), Opening { read: true, write: true, exec: false });
    }

    #[test]
    fn a_hole_is_punched_only_where_the_size_is_kept() {
        let fallocate_how = |mode| fallocate_how(FallocateFlags::from_bits_retain(mode));
        assert_eq!(fallocate_how(0), Ok((FallocateHow::Allocate, false)));
        assert_eq!(fallocate_how(1), Ok((FallocateHow::Allocate, true)));
        assert_eq!(fallocate_how(2), Err(Errno::EOPNOTSUPP));
        assert_eq!(fallocate_how(3), Ok((FallocateHow::PunchHole, true)));
        assert_eq!(fallocate_how(0x10), Ok((FallocateHow::ZeroRange, false)));
        assert_eq!(fallocate_how(0x11), Ok((FallocateHow::ZeroRange, true)));
        assert_eq!(fallocate_how(0x08), Err(Errno::EOPNOTSUPP));
    }

    #[test]
    fn an_exchange_goes_with_nothing_else() {
        assert_eq!(rename_how(0), Ok(RenameHow::Replace));
        assert_eq!(rename_how(1), Ok(RenameHow::NoReplace));
        assert_eq!(rename_how(2), Ok(RenameHow::Exchange));
        assert_eq!(rename_how(3), Err(Errno::EINVAL));
        assert_eq!(rename_how(4), Ok(RenameHow::Whiteout));
        assert_eq!(rename_how(5), Ok(RenameHow::NoReplaceWhiteout));
        assert_eq!(rename_how(6), Err(Errno::EINVAL));
        assert_eq!(rename_how(8), Err(Errno::EINVAL));
    }

    #[test]
    fn mknod_makes_all_kinds_but_directories_and_links() {
        for kind in [Kind::File, Kind::Fifo, Kind::Socket, Kind::CharDevice, Kind::BlockDevice] {
            assert_eq!(mknod_kind(file_type(kind)), Ok(kind));
        }
        assert_eq!([FileType::Directory, FileType::Symlink].map(mknod_kind), [Err(Errno::EINVAL); 2]);
    }
}
