//! Mounting and unmounting.

use super::error::MountError;
use super::mountinfo::Mount;
use super::options::MountOptions;
use super::{Adapter, Caller, Device, check, helper, mountinfo};
use crate::poison::unpoisoned;
use fuser::Session;
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The kernel's readahead in a file that is read from the beginning to the end. A program that maps a file gets as much
/// around each page that it touches, so more is not always better.
const READ_AHEAD_KIB: u32 = 512;
/// The time in which the session ends after the last use of the file system.
const RELEASED_WITHIN: Duration = Duration::from_secs(2);

/// A mount that exists. Dropping this value removes the mount from its path at once. Files that are still open work
/// until they are closed.
#[derive(Debug)]
pub struct Mounted {
    path: PathBuf,
    /// The kernel's entry, which tells this mount from a later one at the same path.
    listed: Option<Mount>,
    end: Arc<End>,
}

/// The result of the session, once it has ended.
#[derive(Debug, Default)]
struct End {
    result: Mutex<Option<Result<(), Arc<io::Error>>>>,
    ended: Condvar,
}

/// Checks everything that can be known before mounting, and returns the mount point's canonical path. A dead Baton
/// mount in the way is removed, because nobody can use it any more.
pub fn prepare(mountpoint: &Path, options: &MountOptions) -> Result<PathBuf, MountError> {
    while let Some((path, dead)) = mountinfo::dead_mount(mountpoint) {
        Mounted { path: path.clone(), listed: Some(dead), end: Arc::default() }.detach()?;
        tracing::warn!("removed the dead mount at {}, whose process was killed", path.display());
    }
    let path = check::mountpoint(mountpoint, options)?;
    check::ability()?;
    Ok(path)
}

/// Mounts at a directory and serves it with `threads` threads until it is unmounted.
pub fn mount<C: Caller>(
    caller: Arc<C>,
    mountpoint: &Path,
    options: &MountOptions,
    threads: usize,
) -> Result<Mounted, MountError> {
    let path = prepare(mountpoint, options)?;
    let failed = |source| MountError::Mount { path: path.clone(), source };
    let adapter = Adapter::new(caller.clone(), options);
    let (expires_names, inodes, sizes) = (adapter.expires_names.clone(), adapter.inodes.clone(), adapter.sizes.clone());
    let (room, polling, group_commit) = (adapter.room.clone(), adapter.polling.clone(), adapter.group_commit.clone());
    let session = Session::new(adapter, &path, &options.config(threads)).map_err(failed)?;
    let device = || session.as_fd().try_clone_to_owned().map_err(failed);
    room.watch(device()?);
    polling.watch(device()?, threads);
    let (root, expires_names) = (options.root, expires_names.load(Ordering::Relaxed));
    caller
        .mounted(Device { file: device()?, root, expires_names, replies: Arc::downgrade(&sizes) as _ })
        .map_err(failed)?;
    let listed = mountinfo::our_mount_at(&path);
    if let Some(Mount { device: number, .. }) = listed.clone() {
        read_further_ahead(&number);
        inodes.set_place(path.clone(), number.clone());
        if let Some(group) = group_commit {
            group.observe(caller, number).map_err(failed)?;
        }
    }
    let end = Arc::new(End::default());
    let told = end.clone();
    let serve = move || told.tell(session.run());
    std::thread::Builder::new().name("baton-fuse".into()).spawn(serve).map_err(failed)?;
    Ok(Mounted { path, listed, end })
}

/// Lets the kernel read further ahead than its default of 128 KiB. Only root may do so; the mounts of others keep the
/// default.
fn read_further_ahead(device: &str) {
    if helper::is_root() {
        let setting = format!("/sys/class/bdi/{device}/read_ahead_kb");
        if let Err(error) = std::fs::write(&setting, READ_AHEAD_KIB.to_string()) {
            tracing::debug!(%error, setting, "the kernel keeps its readahead");
        }
    }
}

impl Mounted {
    /// Returns the mount point's canonical path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Waits until the mount has ended, by [`Mounted::unmount`] or from outside.
    pub fn join(&self) -> Result<(), MountError> {
        self.end.wait().map_err(|source| {
            let source = io::Error::new(source.kind(), source.to_string());
            MountError::Ended { path: self.path.clone(), source }
        })
    }

    /// Unmounts, and waits until the kernel has released everything. Fails while files on the mount are open; the mount
    /// then stays, and the caller can try again. Also fails while the file system is in use without this path: by a bind
    /// mount, or after `umount -l`.
    pub fn unmount(&self) -> Result<(), MountError> {
        self.take_away(false)?;
        if !self.end.is_told_within(RELEASED_WITHIN) {
            return Err(MountError::InUseElsewhere(self.path.clone()));
        }
        self.join()
    }

    /// Removes the mount from its path now. Files that are still open work until they are closed.
    pub fn detach(&self) -> Result<(), MountError> {
        self.take_away(true)
    }

    /// Does nothing if this mount is gone. Another program may have unmounted it, and mounted something else in its place.
    fn take_away(&self, lazily: bool) -> Result<(), MountError> {
        let listed = self.listed.as_ref().filter(|_| !self.end.is_told_within(Duration::ZERO));
        let Some(path) = listed.and_then(Mount::path_now) else { return Ok(()) };
        let done = if helper::is_root() { umount(&path, lazily) } else { ask_helper(&path, lazily) };
        match done {
            Ok(()) => Ok(()),
            Err(error) if Errno::from_io_error(&error) == Some(Errno::BUSY) => Err(MountError::Busy(path)),
            Err(source) => Err(MountError::Unmount { path, source }),
        }
    }
}

fn umount(path: &Path, lazily: bool) -> io::Result<()> {
    let how = if lazily { UnmountFlags::DETACH } else { UnmountFlags::empty() };
    Ok(rustix::mount::unmount(path, how)?)
}

fn ask_helper(path: &Path, lazily: bool) -> io::Result<()> {
    let how = if lazily { "-uz" } else { "-u" };
    let output = Command::new(helper::helper()).arg(how).arg("--").arg(path).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(()),
        false if said.contains("busy") => Err(Errno::BUSY.into()),
        false => Err(io::Error::other(said.trim().to_owned())),
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if let Err(error) = self.detach() {
            tracing::warn!("{error}");
        }
    }
}

impl End {
    fn tell(&self, result: io::Result<()>) {
        *unpoisoned(self.result.lock()) = Some(result.map_err(Arc::new));
        self.ended.notify_all();
    }

    fn is_told_within(&self, time: Duration) -> bool {
        let result = unpoisoned(self.result.lock());
        unpoisoned(self.ended.wait_timeout_while(result, time, |result| result.is_none())).0.is_some()
    }

    fn wait(&self) -> Result<(), Arc<io::Error>> {
        let result = unpoisoned(self.result.lock());
        let result = unpoisoned(self.ended.wait_while(result, |r| r.is_none()));
        result.clone().unwrap_or(Ok(()))
    }
}
