//! The `memfs` program, an in-memory file system that is measured beside the others.

use baton_tests::harness::{Process, beside_the_test, eventually, folder};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The harness unmounts this file system, however `bench` ends.
pub(crate) struct Memfs {
    dir: PathBuf,
    _process: Process,
}

impl Memfs {
    /// Starts the program that lies beside this one, and waits until it is mounted.
    pub(crate) fn start() -> Memfs {
        let dir = folder("memfs");
        let device = || dir.metadata().ok().map(|dir| dir.dev());
        let (before, mut command) = (device(), Command::new(beside_the_test("memfs")));
        command.arg(&dir);
        let process = Process::start("memfs", command);
        eventually("memfs is mounted", Duration::from_secs(10), || (device() != before).then_some(()));
        Memfs { dir, _process: process }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }
}
