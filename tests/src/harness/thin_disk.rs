//! A thinly provisioned disk: ext4 believes in room that the device does not have, so writes succeed and syncs fail.

use super::{SmallDisk, folder, sh};
use rustix::mount::{UnmountFlags, unmount};
use std::path::{Path, PathBuf};

/// A mounted disk. Its loop device goes with the mount.
pub struct ThinDisk {
    at: PathBuf,
    pool: SmallDisk,
}

impl ThinDisk {
    /// Mounts a disk, or returns `None` with the reason printed if the test does not run as root.
    pub fn new() -> Option<ThinDisk> {
        ThinDisk::with_inodes_of(256)
    }

    /// Mounts a disk whose inodes have no room for fractions of a second.
    pub fn with_whole_seconds() -> Option<ThinDisk> {
        ThinDisk::with_inodes_of(128)
    }

    fn with_inodes_of(bytes: u32) -> Option<ThinDisk> {
        let (pool, at) = (SmallDisk::new(100)?, folder("thin-disk"));
        // Without a journal, only the data of files is written.
        let make = format!("mkfs.ext4 -q -b 4096 -I {bytes} -O ^has_journal -E lazy_itable_init=0 image");
        sh(pool.path(), &format!("truncate -s 400M image; {make}; mount -o loop image {}", at.display()));
        Some(ThinDisk { at, pool })
    }

    /// Runs `act` while the device refuses to write any block that has only zeros so far.
    pub fn while_full<T>(&self, act: impl FnOnce() -> T) -> T {
        sh(self.pool.path(), &format!("sync -f {}; fallocate --dig-holes image", self.at.display()));
        self.pool.fill_up_to(0);
        let outcome = act();
        self.pool.make_room();
        outcome
    }

    /// Cuts the device short, so that every read of a block fails.
    pub fn lose_blocks(&self) {
        sh(self.pool.path(), &format!("truncate -s 4K image; losetup -c $(findmnt -no SOURCE {})", self.at.display()));
    }

    /// Overwrites a file's inode with zeros. No file of the disk may be open.
    pub fn destroy_inode(&self, name: &str) {
        let (at, clear) = (self.at.display(), format!("debugfs -w -R 'clri {name}' image"));
        // A mount in another namespace may keep the old file system, with its cached inode, on the old loop device.
        let mount =
            format!("device=$(losetup -f --show image); mount -o errors=continue $device {at}; losetup -d $device");
        sh(self.pool.path(), &format!("sync -f {at}; umount {at}; {clear}; {mount}"));
    }

    /// Returns the file with the blocks that the device has: all that a power cut would leave.
    pub fn image(&self) -> PathBuf {
        self.pool.path().join("image")
    }

    pub fn path(&self) -> &Path {
        &self.at
    }
}

impl Drop for ThinDisk {
    fn drop(&mut self) {
        let _gone = unmount(&self.at, UnmountFlags::DETACH);
    }
}
