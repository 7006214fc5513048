//! A disk that does not answer reads of file data for as long as a test wants. The `memfs` program serves it.

use super::{Memfs, folder};
use std::fs::File;
use std::path::{Path, PathBuf};

pub struct HangingDisk {
    memfs: Memfs,
    hold: PathBuf,
}

/// While this lives, nothing that a node stored as slices can be read back. Drop this before the node ends: a process
/// that waits for such a disk cannot be killed.
pub struct Held<'d>(&'d HangingDisk);

impl HangingDisk {
    pub fn new() -> HangingDisk {
        let hold = folder("hold").join("reads");
        HangingDisk { memfs: Memfs::start(Some(&hold)), hold }
    }

    pub fn path(&self) -> &Path {
        self.memfs.dir()
    }

    pub fn hold(&self) -> Held<'_> {
        File::create(&self.hold).expect("a file that can be made");
        Held(self)
    }
}

impl Default for HangingDisk {
    fn default() -> HangingDisk {
        HangingDisk::new()
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0.hold).expect("the file that was made");
    }
}
