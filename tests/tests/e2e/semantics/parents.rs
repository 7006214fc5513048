//! The attributes of a directory whose names its holder changes: always current, and seldom asked for.

use super::ahead::mount;
use super::{TRIES_FOR, is_linux_at_least};
use baton_tests::harness::load::Stops;
use baton_tests::harness::{Cluster, eventually_ok};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

fn make_and_remove(dir: &Path, times: usize) {
    for _ in 0..times {
        fs::create_dir(dir.join("made")).and_then(|()| fs::remove_dir(dir.join("made"))).unwrap();
    }
}

#[test]
fn a_new_kernel_does_not_ask_for_the_directory_before_each_change() {
    if !is_linux_at_least([7, 3]) {
        return eprintln!("SKIPPED: this kernel may drop a directory's mode with each change");
    }
    let cluster = Cluster::start();
    let holder = mount(&cluster.addresses(), "fsync");
    let dir = holder.folder("dir");
    eventually_ok(TRIES_FOR, || {
        let before = holder.calls("GetAttr");
        make_and_remove(&dir, 250);
        let asked = holder.calls("GetAttr") - before;
        (asked < 50).then_some(()).ok_or(format!("{asked} questions for 500 changes"))
    });
}

/// The answer to another thread may reach the kernel's cache after the change.
#[test]
fn the_link_count_follows_each_change_while_other_threads_ask_for_it() {
    let cluster = Cluster::start();
    let holder = cluster.mount();
    let (dir, stop) = (holder.folder("dir"), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while !stop.load(Ordering::SeqCst) {
                    statx(CWD, &dir, AtFlags::STATX_FORCE_SYNC, StatxFlags::NLINK).unwrap();
                }
            });
        }
        let _stops = Stops(&stop);
        let began = Instant::now();
        for number in (1..=5_000).take_while(|_| began.elapsed() < Duration::from_secs(3)) {
            fs::create_dir(dir.join(number.to_string())).unwrap();
            std::thread::yield_now();
            assert_eq!(dir.metadata().unwrap().nlink(), 2 + number);
        }
    });
}

/// `statx` asks for the mode alone, as the kernel's check of permissions does.
#[test]
fn the_mode_that_another_mount_sets_counts_at_once() {
    let cluster = Cluster::start();
    let (holder, other) = (cluster.mount(), cluster.mount());
    for name in (0..5).map(|round| format!("dir{round}")) {
        let dir = holder.folder(&name);
        let open = fs::File::open(&dir).unwrap();
        make_and_remove(&dir, 20);
        fs::set_permissions(other.path(&name), Permissions::from_mode(0o701)).unwrap();
        assert_eq!(statx(&open, "", AtFlags::EMPTY_PATH, StatxFlags::MODE).unwrap().stx_mode & 0o777, 0o701);
    }
}
