//! The `memfs` program: an in-memory file system, as a control for measurements or as a disk that hangs.

use super::mount::Mountpoint;
use super::{Process, beside_the_test, eventually};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub struct Memfs {
    // Dropped before the process that serves it.
    at: Mountpoint,
    _process: Process,
}

impl Memfs {
    /// Starts the program, and waits until it is mounted. While the file `hold` exists, reads of slices get no answer.
    pub fn start(hold: Option<&Path>) -> Memfs {
        let at = Mountpoint::new();
        let mut command = Command::new(beside_the_test("memfs"));
        command.arg(&at.0).args(hold);
        let mut process = Process::start("memfs", command);
        eventually("memfs is mounted", Duration::from_secs(20), || {
            assert!(process.is_running(), "{}", process.said());
            at.is_mounted().then_some(())
        });
        Memfs { at, _process: process }
    }

    pub fn dir(&self) -> &Path {
        &self.at.0
    }
}
