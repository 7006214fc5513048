//! The mounts of this computer, as the kernel lists them.

use super::source::Source;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::fs::{Mode, OFlags, fstatfs, open};
use rustix::io::Errno;
use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const MOUNTINFO: &str = "/proc/self/mountinfo";

/// A line of /proc/self/mountinfo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mount {
    id: u64,
    /// The mount on which this one lies.
    parent: u64,
    /// The device's number, as `major:minor`.
    pub(super) device: String,
    /// The part of the file system that is mounted.
    root: OsString,
    at: OsString,
    pub(super) kind: String,
    pub(super) source: String,
}

impl Mount {
    pub(super) fn is_ours(&self) -> bool {
        self.kind == "fuse.baton"
    }

    /// Returns the path that this mount has now, unless it is gone or another file system lies on it. The path changes if a
    /// folder above is renamed.
    pub(super) fn path_now(&self) -> Option<PathBuf> {
        let all = std::fs::read(MOUNTINFO).ok()?;
        let path = PathBuf::from(mounts(&all).find(|mount| (mount.id, &mount.device) == (self.id, &self.device))?.at);
        mounted_at(&all, &path).filter(|topmost| topmost.device == self.device).map(|_| path)
    }

    fn parse(line: &[u8]) -> Option<Mount> {
        let text = |field: &[u8]| unescape(field).to_string_lossy().into_owned();
        let mut fields = line.split(|b| *b == b' ');
        let id = text(fields.next()?).parse().ok()?;
        let parent = text(fields.next()?).parse().ok()?;
        let device = text(fields.next()?);
        let root = unescape(fields.next()?);
        let at = unescape(fields.next()?);
        // After the mount's options come any number of tags, a dash, and then the kind.
        fields.find(|field| *field == b"-")?;
        Some(Mount { id, parent, device, root, at, kind: text(fields.next()?), source: text(fields.next()?) })
    }
}

/// Returns all mounts, the newest first. So of several mounts at one path, the topmost comes first.
fn mounts(mountinfo: &[u8]) -> impl Iterator<Item = Mount> {
    mountinfo.split(|b| *b == b'\n').rev().filter_map(Mount::parse)
}

/// Returns the topmost mount at a path.
pub(super) fn mount_at(path: &Path) -> Option<Mount> {
    mounted_at(&std::fs::read(MOUNTINFO).unwrap_or_default(), path)
}

fn mounted_at(mountinfo: &[u8], path: &Path) -> Option<Mount> {
    mounts(mountinfo).find(|mount| mount.at == path.as_os_str())
}

/// A watch for mounts and unmounts of any file system.
pub struct MountWatch {
    /// The kernel marks this file when the list changes.
    list: File,
    known: HashSet<PathBuf>,
}

impl MountWatch {
    pub fn new() -> io::Result<MountWatch> {
        Ok(MountWatch { list: File::open(MOUNTINFO)?, known: all_mount_points()? })
    }

    /// Returns the paths at which a mount may have come or gone since the last call. After any change, these are all
    /// mount points, because a disk that was unmounted and mounted again is listed as before. Does not wait.
    pub fn changed(&mut self) -> io::Result<Vec<PathBuf>> {
        let mut list = [PollFd::new(self.list.as_fd(), PollFlags::POLLPRI)];
        if poll(&mut list, PollTimeout::ZERO) == Ok(0) {
            return Ok(Vec::new());
        }
        let before = std::mem::replace(&mut self.known, all_mount_points()?);
        Ok(before.union(&self.known).cloned().collect())
    }
}

fn all_mount_points() -> io::Result<HashSet<PathBuf>> {
    Ok(mounts(&std::fs::read(MOUNTINFO)?).map(|mount| mount.at.into()).collect())
}

/// A file on a Baton mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountedFile {
    pub ino: u64,
    /// The addresses of the file's cluster, as the mount was given them.
    pub source: String,
}

/// A path at which a cluster's tree, or a part of it, is mounted on this computer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountPoint {
    pub at: PathBuf,
    /// The folder of the tree that is visible there.
    pub root: OsString,
    /// The addresses of the tree's cluster, as the mount was given them.
    pub source: String,
    /// The paths at which other mounts hide a part of the tree.
    pub covered: Vec<PathBuf>,
}

/// Returns all Baton mounts of this computer, the newest first.
pub fn mount_points() -> Vec<MountPoint> {
    let text = std::fs::read(MOUNTINFO).unwrap_or_default();
    let ours = mounts(&text).filter(|mount| mount.is_ours());
    let point = |mount: Mount| {
        let Source { addresses, folder } = Source::parse(&mount.source);
        // A bind mount shows a folder below the one that the source names.
        let mut root = OsString::from(folder.trim_end_matches('/'));
        root.push(mount.root);
        let on_it = mounts(&text).filter(|other| other.parent == mount.id);
        let covered = on_it.map(|other| other.at.into()).collect();
        MountPoint { at: mount.at.into(), root, source: addresses, covered }
    };
    ours.map(point).collect()
}

/// Returns the file to which a path leads, or `None` if the file is on another file system. A dangling link stands for itself.
pub fn mounted_file(path: &Path) -> io::Result<Option<MountedFile>> {
    let found = match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => std::fs::symlink_metadata(path)?,
        found => found?,
    };
    let device = format!("{}:{}", rustix::fs::major(found.dev()), rustix::fs::minor(found.dev()));
    let text = std::fs::read(MOUNTINFO)?;
    let mount = mounts(&text).find(|mount| mount.device == device && mount.is_ours());
    Ok(mount.map(|mount| MountedFile { ino: found.ino(), source: Source::parse(&mount.source).addresses }))
}

/// Undoes the kernel's octal escapes: `\040` is a space.
fn unescape(field: &[u8]) -> OsString {
    let mut out = Vec::with_capacity(field.len());
    let mut rest = field;
    while let [first, tail @ ..] = rest {
        let octal = match tail {
            [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] if *first == b'\\' => {
                Some((a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'))
            }
            _ => None,
        };
        out.push(octal.unwrap_or(*first));
        rest = if octal.is_some() { &tail[3..] } else { tail };
    }
    OsString::from_vec(out)
}

/// Returns a Baton mount without a process, and its canonical path, if this path leads to one.
pub(super) fn dead_mount(path: &Path) -> Option<(PathBuf, Mount)> {
    // The kernel opens a mount point in this way without a request.
    let top = open(std::path::absolute(path).ok()?, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let path = std::fs::read_link(format!("/proc/self/fd/{}", top.as_raw_fd())).ok()?;
    let mount = our_mount_at(&path)?;
    // A `stat` would be answered from the kernel's cache for up to a second after the end of the process.
    matches!(fstatfs(&top), Err(Errno::NOTCONN | Errno::CONNABORTED)).then_some((path, mount))
}

pub(super) fn our_mount_at(path: &Path) -> Option<Mount> {
    mount_at(path).filter(Mount::is_ours)
}

/// Returns the device number of the Baton mount at a path.
pub(super) fn device_of(path: &Path) -> Option<String> {
    our_mount_at(path).map(|mount| mount.device)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INFO: &[u8] = b"22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/root rw\n\
        30 22 0:26 / /mnt/a\\040b rw,nosuid shared:7 master:2 - fuse.baton baton rw,user_id=0\n\
        31 22 0:27 / /mnt/over rw - tmpfs tmpfs rw\n\
        32 31 0:28 / /mnt/over rw - fuse.baton baton rw\n";

    #[test]
    fn the_topmost_mount_is_found_by_its_true_name() {
        let kind = |path: &str| mounted_at(INFO, Path::new(path)).map(|mount| mount.kind);
        assert_eq!(kind("/mnt/a b").as_deref(), Some("fuse.baton"));
        assert_eq!(kind("/mnt/over").as_deref(), Some("fuse.baton"));
        assert_eq!(kind("/").as_deref(), Some("ext4"));
        assert_eq!(kind("/mnt"), None);
    }

    #[test]
    fn escapes_are_undone_and_backslashes_kept() {
        assert_eq!(unescape(b"a\\040b\\134c"), "a b\\c");
        assert_eq!(unescape(b"a\\0"), "a\\0");
        assert_eq!(unescape(b"\\999"), "\\999");
    }
}
