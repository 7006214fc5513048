//! Programs read a cached file while its size changes all the time. The file never has a zero byte.

use super::caches::two;
use baton_tests::harness::load::beside;
use baton_tests::harness::{Cluster, Mount, number_from_env, sized};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

const LINE: &[u8] = b"a line\n";

fn appender(mount: &Mount) -> File {
    File::options().append(true).open(mount.path("log")).unwrap()
}

/// Runs each change again and again, while three programs read the end of the file, and one asks for its size. The file
/// is at least as long as `written` says.
fn read_beside(mount: &Mount, written: &AtomicU64, changes: &[&(dyn Fn() + Sync)]) {
    let log = File::open(mount.path("log")).unwrap();
    let read = || {
        let (least, mut bytes) = (written.load(Ordering::SeqCst), [0; 4096]);
        let from = least.saturating_sub(100);
        let len = log.read_at(&mut bytes, from).unwrap();
        assert!(!bytes[..len].contains(&0), "zeros after byte {from}: {}", bytes[..len].escape_ascii());
        assert!(from + len as u64 >= least, "only {len} bytes after byte {from}, in a file of {least}");
    };
    let stat = || _ = log.metadata().unwrap();
    let rounds = number_from_env("BATON_SIZE_CHANGES", sized(200, 500));
    beside(&[&read, &read, &read, &stat], || {
        thread::scope(|scope| {
            for change in changes {
                scope.spawn(|| (0..rounds).for_each(|_| change()));
            }
        });
    });
}

#[test]
fn a_cached_read_has_all_that_two_mounts_have_appended() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("log"), "").unwrap();
    let (here, there, written) = (appender(&a), appender(&b), AtomicU64::new(0));
    let append = |mut log: &File| {
        log.write_all(LINE).unwrap();
        written.fetch_add(LINE.len() as u64, Ordering::SeqCst);
    };
    read_beside(&a, &written, &[&|| append(&here), &|| append(&there)]);
}

#[test]
fn a_cached_read_has_no_zeros_after_another_mount_has_cut_the_file() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("log"), LINE).unwrap();
    let there = appender(&b);
    let rotate = || {
        (&there).write_all(LINE).unwrap();
        there.set_len(0).unwrap();
    };
    read_beside(&a, &AtomicU64::new(0), &[&rotate]);
}

/// The kernel adds each append to the size that the file had before the truncation.
#[test]
fn a_cached_read_has_no_zeros_beside_an_append_to_a_file_that_another_mount_has_cut() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("log"), LINE).unwrap();
    let (here, there) = (appender(&a), appender(&b));
    read_beside(&a, &AtomicU64::new(0), &[&|| (&here).write_all(LINE).unwrap(), &|| there.set_len(0).unwrap()]);
}
