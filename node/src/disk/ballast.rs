//! # Ballast: room that no other program can take
//!
//! A mount that works ahead has accepted writes that are on no disk yet. If another program fills the disk at that
//! moment, they still have to fit into the log and the state. So a node keeps a file without a name, and cuts it shorter
//! whenever it has no other room. The room comes back to the disk when the node ends.
//!
//! The room is freed in small steps, so the disk stays within its reserve and takes no slices meanwhile.

use baton_core::limits::JOURNAL_BYTES_MAX;
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::OnceLock;

/// The full size: room for the journals of two busy mounts, each in the log and in the state.
const BALLAST: u64 = 4 * JOURNAL_BYTES_MAX as u64;

#[derive(Default)]
pub(super) struct Ballast(OnceLock<File>);

impl Ballast {
    pub(super) fn bytes(&self) -> u64 {
        self.0.get().and_then(|file| file.metadata().ok()).map_or(0, |file| file.len())
    }

    /// Takes the room for the full size on this folder's disk.
    pub(super) fn fill(&self, folder: &Path) -> io::Result<()> {
        if self.bytes() < BALLAST {
            let new = rustix::fs::open(folder, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::WUSR)?;
            fallocate(self.0.get_or_init(|| new.into()), FallocateFlags::empty(), 0, BALLAST)?;
        }
        Ok(())
    }

    /// Frees up to this many bytes. Returns whether that has worked.
    pub(super) fn free(&self, bytes: u64) -> bool {
        // ext4 counts the blocks as free only after its journal has the change.
        let cut = |file: &File| file.set_len(self.bytes().saturating_sub(bytes)).and_then(|()| file.sync_all());
        self.0.get().is_some_and(|file| cut(file).is_ok())
    }
}
