//! Limits the memory that waiting writes of programs take in this process.
//!
//! A write is copied from the kernel and waits for its node. Each thread of each program can have one write under way,
//! so without a limit any user could fill this process's memory, most of all while no node answers. If there is no
//! room, the FUSE thread that has read the request waits with its copy, and reads no other request. Later requests then
//! wait in the kernel, in the order in which they came.
//!
//! This wait always ends. A write ends when its node answers, when its time is over or when the mount is given up, and
//! none of these needs another request from the kernel. A write waits for a [refresh](super::refresh) only for a
//! limited time. Writes of mapped pages take no room. The kernel has few of them in flight at a time, and may have to
//! finish them before it can forget pages that a node has recalled.

use crate::poison::unpoisoned;
use baton_core::limits::WAITING_WRITES_BYTES_MAX;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

/// The interval at which a waiting thread checks whether the kernel has given up the mount, as after `umount -f`.
const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Room {
    taken: Mutex<Taken>,
    less: Condvar,
    device: OnceLock<OwnedFd>,
}

#[derive(Default)]
struct Taken {
    bytes: usize,
    /// Whether a thread may wait for room. A notification is a system call, even if none does.
    is_awaited: bool,
}

/// The room of one write; dropping it makes the room free again.
pub(super) struct Permit {
    room: Arc<Room>,
    bytes: usize,
}

impl Room {
    /// Waits for room. Returns `None` if the kernel has given up the mount, and so no longer waits for an answer.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Option<Permit> {
        let mut taken = self.lock();
        while taken.bytes + bytes > WAITING_WRITES_BYTES_MAX {
            taken.is_awaited = true;
            let waited = unpoisoned(self.less.wait_timeout(taken, LOOK_EVERY));
            taken = waited.0;
            if waited.1.timed_out() && self.is_over() {
                return None;
            }
        }
        taken.bytes += bytes;
        Some(Permit { room: self.clone(), bytes })
    }

    /// Sets the device of the mount. Called once, as soon as there is a mount.
    pub(super) fn watch(&self, device: OwnedFd) {
        let _already = self.device.set(device);
    }

    fn is_over(&self) -> bool {
        let Some(device) = self.device.get() else { return false };
        let mut asked = [PollFd::new(device.as_fd(), PollFlags::empty())];
        let found = poll(&mut asked, PollTimeout::ZERO).is_ok_and(|found| found > 0);
        found && asked[0].revents().is_some_and(|events| events.contains(PollFlags::POLLERR))
    }

    fn lock(&self) -> MutexGuard<'_, Taken> {
        unpoisoned(self.taken.lock())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.room.lock();
        taken.bytes -= self.bytes;
        if std::mem::take(&mut taken.is_awaited) {
            self.room.less.notify_all();
        }
    }
}
