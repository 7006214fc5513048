//! Another mount's `chmod`, `chown` and append count at once, although the object is in use all the time.

use super::caches::two;
use baton_tests::harness::load::beside;
use baton_tests::harness::{Cluster, is_root, number_from_env, sized};
use rustix::fs::copy_file_range;
use rustix::thread::{Uid, set_thread_uid};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, PermissionsExt, chown};
use std::path::Path;
use std::thread;

const USER: u32 = 1234;

/// Whether [`USER`] is permitted to do something.
fn may<T>(act: impl FnOnce() -> io::Result<T> + Send) -> bool {
    let as_user = || {
        set_thread_uid(Uid::from_raw(USER)).unwrap();
        act().inspect_err(|error| assert_eq!(error.kind(), ErrorKind::PermissionDenied)).is_ok()
    };
    thread::scope(|scope| scope.spawn(as_user).join().unwrap())
}

fn chmod(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn rounds_beside(loads: &[&(dyn Fn() + Sync)], round: impl Fn()) {
    beside(loads, || (0..number_from_env("BATON_BUSY_ROUNDS", sized(20, 40))).for_each(|_| round()));
}

#[test]
fn a_file_that_is_being_written_has_its_new_rights_at_once() {
    if !is_root() {
        return eprintln!("SKIPPED: only root can be somebody else");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.path("log"), b.path("log"));
    let log = File::create(&here).unwrap();
    rounds_beside(&[&|| log.write_all_at(b"x", 0).unwrap()], || {
        chown(&there, Some(USER), None).unwrap();
        assert!(may(|| chmod(&here, 0o600)), "the new owner cannot change the mode");
        chown(&there, Some(0), None).unwrap();
        assert!(!may(|| File::open(&here)), "the file is still the user's");
        chmod(&there, 0o644).unwrap();
        assert!(may(|| File::open(&here)), "the file is still closed");
    });
}

#[test]
fn a_busy_directory_has_its_new_mode_at_once() {
    if !is_root() {
        return eprintln!("SKIPPED: only root can be somebody else");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.folder("dir"), b.path("dir"));
    fs::write(here.join("file"), "").unwrap();
    let churn = |dir: &Path, name| fs::create_dir(dir.join(name)).and(fs::remove_dir(dir.join(name))).unwrap();
    rounds_beside(&[&|| churn(&here, "1"), &|| churn(&here, "2"), &|| churn(&there, "3")], || {
        for (mode, is_open) in [(0o700, false), (0o755, true)] {
            chmod(&there, mode).unwrap();
            assert_eq!(may(|| fs::metadata(here.join("file"))), is_open, "the mode is {mode:o}");
        }
    });
}

#[test]
fn a_copy_of_a_log_that_two_mounts_write_has_its_end() {
    if !is_root() {
        return eprintln!("SKIPPED: only root's mount can correct the size at an open");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let [here, there] =
        [&a, &b].map(|mount| File::options().create(true).append(true).open(mount.path("log")).unwrap());
    let copy = File::create(a.path("copy")).unwrap();
    let append = |mut log: &File, len| log.write_all(&vec![b'x'; len]).unwrap();
    let reaches = |log: &File, end: u64| copy_file_range(log, Some(&mut (end - 1)), &copy, Some(&mut 0), 1) == Ok(1);
    rounds_beside(&[&|| append(&here, 1)], || {
        append(&there, 10_000);
        let end = there.metadata().unwrap().len();
        let log = File::open(a.path("log")).unwrap();
        assert!(reaches(&log, end), "the copy lacks bytes from before its open");
        append(&there, 10_000);
        assert!(reaches(&log, log.metadata().unwrap().len()), "the copy ends before the size that fstat has shown");
    });
}
