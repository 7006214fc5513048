//! The attributes of a file to which its holder appends: always current, and seldom asked for.

use super::ahead::mount;
use super::{TRIES_FOR, is_linux_at_least};
use baton_tests::harness::{Cluster, eventually_ok, sized};
use rustix::fs::{AtFlags, StatxFlags, statx};
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;

/// Appends bytes as `>>` does: the file is opened for each.
fn append(path: &Path, times: u64) {
    for _ in 0..times {
        File::options().append(true).create(true).open(path).unwrap().write_all(b"x").unwrap();
    }
}

#[test]
fn the_kernel_does_not_ask_for_the_file_before_each_append() {
    if !is_linux_at_least([5, 16]) {
        return eprintln!("SKIPPED: this kernel drops a file's mode with each write");
    }
    let cluster = Cluster::start();
    let holder = mount(&cluster.addresses(), "fsync");
    let log = holder.folder("dir").join("log");
    eventually_ok(TRIES_FOR, || {
        let before = holder.calls("GetAttr");
        append(&log, 500);
        let asked = holder.calls("GetAttr") - before;
        (asked < 100).then_some(()).ok_or(format!("{asked} questions for 500 appends"))
    });
}

/// A descriptor that is open for writing reads past the kernel's size, also while the writer waits for a processor.
#[test]
fn the_size_covers_each_byte_that_was_read_or_appended() {
    let cluster = Cluster::start();
    let holder = cluster.mount();
    let log = holder.folder("dir").join("log");
    let reader = File::create_new(&log).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for size in 1..=sized(1_000, 3_000) {
                append(&log, 1);
                assert_eq!(log.metadata().unwrap().len(), size);
            }
        });
        let mut read = 0;
        while !writer.is_finished() {
            read += reader.read_at(&mut [0; 4_096], read).unwrap() as u64;
            assert!(reader.metadata().unwrap().len() >= read);
        }
    });
}

/// `statx` asks for the mode alone, as the kernel's check of permissions does.
#[test]
fn the_mode_that_another_mount_sets_after_appends_counts_at_once() {
    let cluster = Cluster::start();
    let (holder, other) = (cluster.mount(), cluster.mount());
    for name in (0..5).map(|round| format!("dir{round}")) {
        let log = holder.folder(&name).join("log");
        append(&log, 50);
        let open = File::open(&log).unwrap();
        fs::set_permissions(other.path(&name).join("log"), Permissions::from_mode(0o601)).unwrap();
        assert_eq!(statx(&open, "", AtFlags::EMPTY_PATH, StatxFlags::MODE).unwrap().stx_mode & 0o777, 0o601);
    }
}
