//! The objects of this mount, seen from the side of the programs. The mount looks at them to find out which attributes
//! its kernel has, and makes the kernel ask again.

use super::Root;
use super::generations::Generations;
use super::procfs::leads_to;
use crate::poison::unpoisoned;
use baton_core::types::{Attr, Ino};
use fuser::{Generation, INodeNo};
use nix::libc;
use rustix::fs::{AtFlags, Mode, OFlags, StatxFlags, open, statx};
use rustix::process::{chdir, fchdir};
use rustix::thread::{CapabilitySet, UnshareFlags, capabilities, unshare_unsafe};
use std::collections::BTreeSet;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::{fs, io};

/// The name of the threads in which the mount asks itself.
pub(super) const STAT_THREAD: &str = "baton-stat";

/// The ways to this mount's objects.
pub(super) struct Inodes {
    root: Root,
    can_open: bool,
    pub(super) generations: Generations,
    /// The mount point, and the device as `major:minor`.
    place: OnceLock<(PathBuf, String)>,
    /// The threads in which the mount asks itself.
    threads: Mutex<BTreeSet<u32>>,
    /// Each of these threads and each [`Inode`] has a clone, because it may be waiting for this mount.
    in_use: Arc<()>,
}

#[derive(Clone)]
pub(super) struct Inode {
    descriptor: Arc<OwnedFd>,
    _in_use: Arc<()>,
}

/// The attributes that the kernel uses by itself.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Attributes {
    /// The mode, the owner and the group.
    pub(super) rights: (u16, u32, u32),
    pub(super) size: u64,
}

impl From<&Attr> for Attributes {
    fn from(attr: &Attr) -> Attributes {
        Attributes { rights: (attr.mode & 0o7777, attr.uid, attr.gid), size: attr.size }
    }
}

impl Inodes {
    pub(super) fn new(root: Root) -> Inodes {
        let can_open = capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::DAC_READ_SEARCH));
        let (generations, place, threads, in_use) = Default::default();
        Inodes { root, can_open, generations, place, threads, in_use }
    }

    pub(super) fn set_place(&self, mount_point: PathBuf, device: String) {
        let _already = self.place.set((mount_point, device));
    }

    /// Finds a file among the descriptors of a thread. Unlike a path, they need neither a lock nor a request.
    /// A `likely` one spares the search through thousands.
    pub(super) fn find(&self, thread: u32, likely: Option<u32>, file: Ino) -> Option<Inode> {
        let all = fs::read_dir(format!("/proc/{thread}/fd")).ok()?;
        let all = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        likely.into_iter().chain(all).filter(|number| may_be(thread, *number, file)).find_map(|number| {
            let own =
                open(format!("/proc/{thread}/fd/{number}"), OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
            self.stands_for(&own, file).then(|| self.inode(own))
        })
    }

    /// Whether this process may [open](Self::open) objects by their handles.
    pub(super) fn can_open(&self) -> bool {
        self.can_open
    }

    /// Opens any object by its handle. This needs `CAP_DAC_READ_SEARCH`, and asks the mount about its top folder.
    /// It changes the current directory, so it needs a thread [of its own](Self::on_thread).
    pub(super) fn open(&self, ino: Ino) -> io::Result<Inode> {
        let (mount_point, _) = self.place.get().ok_or(io::ErrorKind::NotFound)?;
        let top = open(mount_point, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        // The kernel may not have heard the true number of a mounted sub-folder.
        if !self.stands_for(&top, self.root.0) && !self.stands_for(&top, Ino::ROOT) {
            return Err(io::Error::other("the mount is no longer at its mount point"));
        }
        let number = self.root.number(ino);
        Ok(self.inode(open_by_handle(&top, number, self.generations.of(number))?))
    }

    /// Starts a thread in which the mount asks itself.
    pub(super) fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        ask: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        let (inodes, in_use) = (self.clone(), self.in_use.clone());
        std::thread::Builder::new().name(STAT_THREAD.into()).spawn(move || {
            let (thread, _in_use) = (this_thread(), in_use);
            unpoisoned(inodes.threads.lock()).insert(thread);
            let result = ask();
            unpoisoned(inodes.threads.lock()).remove(&thread);
            result
        })
    }

    /// Whether a request comes from such a thread.
    pub(super) fn is_own(&self, thread: u32) -> bool {
        unpoisoned(self.threads.lock()).contains(&thread)
    }

    /// Whether the mount may be asking itself.
    pub(super) fn are_in_use(&self) -> bool {
        Arc::strong_count(&self.in_use) > 1
    }

    fn stands_for(&self, own: &OwnedFd, ino: Ino) -> bool {
        self.place.get().is_some_and(|(_, device)| leads_to(format!("/proc/self/fd/{}", own.as_raw_fd()), device, ino))
    }

    fn inode(&self, descriptor: OwnedFd) -> Inode {
        Inode { descriptor: Arc::new(descriptor), _in_use: self.in_use.clone() }
    }
}

impl Inode {
    /// Returns the attributes that the kernel has at this moment.
    pub(super) fn cached(&self) -> io::Result<Attributes> {
        self.stat(AtFlags::STATX_DONT_SYNC)
    }

    /// Makes the kernel ask the mount, and returns the answer, which the kernel may have dropped. This needs a thread of
    /// its own, because the kernel waits for all pages that are being read after it has taken a new size.
    pub(super) fn refresh(&self) -> io::Result<Attributes> {
        self.stat(AtFlags::STATX_FORCE_SYNC)
    }

    /// Makes the kernel look up a name in this directory, and returns the inode number.
    pub(super) fn look_up(&self, name: &[u8]) -> rustix::io::Result<u64> {
        let how = AtFlags::SYMLINK_NOFOLLOW | AtFlags::STATX_DONT_SYNC;
        Ok(statx(&self.descriptor, name, how, StatxFlags::INO)?.stx_ino)
    }

    fn stat(&self, how: AtFlags) -> io::Result<Attributes> {
        let its = statx(&self.descriptor, "", AtFlags::EMPTY_PATH | how, StatxFlags::BASIC_STATS)?;
        Ok(Attributes { rights: (its.stx_mode & 0o7777, its.stx_uid, its.stx_gid), size: its.stx_size })
    }
}

pub(super) fn this_thread() -> u32 {
    rustix::thread::gettid().as_raw_pid().cast_unsigned()
}

/// Opens an object of the FUSE mount that has this folder. The handle's format is fixed, because NFS clients keep
/// handles across a server's upgrade.
///
/// The call takes an open folder or the current one. Opening the folder could wait for a scanner that uses fanotify, and
/// the scanner may be waiting for this thread. So the folder becomes this thread's current one for a moment.
#[expect(unsafe_code, reason = "neither rustix nor nix can open a handle, and `unshare` has unsafe flags")]
fn open_by_handle(folder: &OwnedFd, INodeNo(number): INodeNo, generation: Generation) -> io::Result<OwnedFd> {
    const FILEID_INO64_GEN: u32 = 0x81;
    const BYTES: u32 = 12;
    let mut handle = [BYTES, FILEID_INO64_GEN, (number >> 32) as u32, number as u32, generation.0 as u32];
    let flags = libc::O_PATH | libc::O_CLOEXEC;
    // SAFETY: the thread goes on sharing its descriptors.
    unsafe { unshare_unsafe(UnshareFlags::FS) }?;
    fchdir(folder)?;
    // SAFETY: the array is a `struct file_handle` with as many bytes as it declares.
    let opened = match unsafe { libc::open_by_handle_at(libc::AT_FDCWD, handle.as_mut_ptr().cast(), flags) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the descriptor is new, so nobody else owns it.
        descriptor => Ok(unsafe { OwnedFd::from_raw_fd(descriptor) }),
    };
    chdir("/")?;
    opened
}

/// Whether a descriptor may stand for this file. This touches no other file system, which might hang. Linux shows the
/// inode number since 5.14.
fn may_be(thread: u32, descriptor: u32, file: Ino) -> bool {
    fs::read_to_string(format!("/proc/{thread}/fdinfo/{descriptor}")).is_ok_and(|info| {
        info.lines().find_map(|line| line.strip_prefix("ino:")).is_none_or(|ino| ino.trim().parse() == Ok(file.0))
    })
}
