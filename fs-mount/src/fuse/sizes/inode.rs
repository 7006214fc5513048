//! A file of this mount, seen from the side of the programs.

use crate::fuse::procfs::{self, Syscall, leads_to};
use baton_core::types::Ino;
use rustix::fs::{AtFlags, Mode, OFlags, StatxFlags, open, statx};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::{fs, io};

/// The name of the threads in which the mount asks for a size.
pub(super) const STAT_THREAD: &str = "baton-stat";

#[derive(Clone)]
pub(super) struct Inode {
    descriptor: Arc<OwnedFd>,
    _counted: Arc<()>,
}

impl Inode {
    /// Finds a file among the descriptors of a thread. Unlike a path, they need neither a lock nor a request.
    pub(super) fn find(thread: u32, device: &str, file: Ino, count: &Arc<()>) -> Option<Inode> {
        // The first argument of a `read` spares the search through thousands of descriptors.
        let likely = procfs::read(thread, "syscall").and_then(|shown| Some(Syscall::parse(&shown)?.arguments[0]));
        let all = fs::read_dir(format!("/proc/{thread}/fd")).ok()?;
        let all = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        likely.into_iter().chain(all).filter(|number| may_be(thread, *number, file)).find_map(|number| {
            let own =
                open(format!("/proc/{thread}/fd/{number}"), OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
            leads_to(format!("/proc/self/fd/{}", own.as_raw_fd()), device, file)
                .then(|| Inode { descriptor: Arc::new(own), _counted: count.clone() })
        })
    }

    /// Returns the size that the kernel has at this moment.
    pub(super) fn cached_size(&self) -> io::Result<u64> {
        self.size(AtFlags::STATX_DONT_SYNC)
    }

    /// Makes the kernel ask the mount for the size. Returns whether the mount has answered. This needs a thread of its own,
    /// because the kernel waits for all pages that are being read after it has taken a new size.
    pub(super) fn refresh(self) -> bool {
        self.size(AtFlags::STATX_FORCE_SYNC).is_ok()
    }

    pub(super) fn on_thread(&self, ask: impl FnOnce(Inode) -> bool + Send + 'static) -> io::Result<JoinHandle<bool>> {
        let inode = self.clone();
        std::thread::Builder::new().name(STAT_THREAD.into()).spawn(move || ask(inode))
    }

    fn size(&self, how: AtFlags) -> io::Result<u64> {
        Ok(statx(&self.descriptor, "", AtFlags::EMPTY_PATH | how, StatxFlags::SIZE)?.stx_size)
    }
}

/// Whether a descriptor may stand for this file. This touches no other file system, which might hang. Linux shows the
/// inode number since 5.14.
fn may_be(thread: u32, descriptor: u32, file: Ino) -> bool {
    fs::read_to_string(format!("/proc/{thread}/fdinfo/{descriptor}")).is_ok_and(|info| {
        info.lines().find_map(|line| line.strip_prefix("ino:")).is_none_or(|ino| ino.trim().parse() == Ok(file.0))
    })
}
