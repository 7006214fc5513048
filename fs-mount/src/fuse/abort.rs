//! Ends the kernel's side of a mount if the mount's process cannot.

use super::helper::is_root;
use super::mountinfo::device_of;
use rustix::fs::{Mode, OFlags};
use rustix::mount::UnmountFlags;
use std::io;
use std::path::{Path, PathBuf};

/// A mount as the kernel knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    pub path: PathBuf,
    /// The number of the mount's device, as `major:minor`. Another mount at the same path has another number.
    pub device: String,
    /// A number of the file system, if /sys shows it. The next mount may get the same device at once, but not this number.
    pub serial: Option<u64>,
}

impl Connection {
    /// Returns the Baton mount at a path, if there is one.
    pub fn at(path: &Path) -> Option<Connection> {
        let device = device_of(path)?;
        Some(Connection { path: path.into(), serial: serial_of(&device), device })
    }

    /// Whether the file system is still there: at any path, or only for open files.
    pub fn exists(&self) -> bool {
        if self.serial.is_some() { serial_of(&self.device) == self.serial } else { self.is_at_its_path() }
    }

    fn is_at_its_path(&self) -> bool {
        device_of(&self.path).as_ref() == Some(&self.device)
    }

    /// Fails all calls that wait for an answer of the mount's process, and all later ones. The mount stays at its path,
    /// so that nobody writes to the directory below it by mistake.
    pub fn abort(&self) -> io::Result<()> {
        if !self.exists() {
            return Ok(());
        }
        let number = self.device.split(':').next_back().unwrap_or_default();
        match std::fs::write(format!("/sys/fs/fuse/connections/{number}/abort"), "1") {
            Err(_) if is_root() && self.is_at_its_path() => self.abort_by_force(),
            outcome => outcome,
        }
    }

    /// Does the same without the kernel's control files, by a forced unmount. The unmount itself fails, because this
    /// process is in the mount.
    fn abort_by_force(&self) -> io::Result<()> {
        let _inside = rustix::fs::open(&self.path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        match rustix::mount::unmount(&self.path, UnmountFlags::FORCE) {
            Err(errno) if errno != rustix::io::Errno::BUSY => Err(errno.into()),
            _ => Ok(()),
        }
    }
}

fn serial_of(device: &str) -> Option<u64> {
    Some(rustix::fs::stat(format!("/sys/class/bdi/{device}")).ok()?.st_ino)
}
