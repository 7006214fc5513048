//! The nodes' clocks are wrong, and are corrected. Programs that compare the times of files still notice every change.

use crate::semantics::ahead::held_file;
use baton_tests::harness::load::Stops;
use baton_tests::harness::{Cluster, FalseClock, Mount, eventually_ok, folder, program, sh};
use rustix::fs::OFlags;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

const YEAR: i64 = 365 * 86_400;

/// Starts a cluster whose nodes share one clock.
fn cluster_with_clock() -> Option<(Cluster, FalseClock)> {
    let clock = FalseClock::new()?;
    let mut cluster = Cluster::plan(&[(); 3].map(|()| folder("node")));
    cluster.believe(&vec![clock.clone(); 3]);
    cluster.start_all();
    Some((cluster, clock))
}

/// Writes a file until its mtime and its ctime are about so many seconds ahead of the true time.
fn write_until_ahead_by(seconds: i64, file: &Path) {
    eventually_ok(Duration::from_secs(30), || {
        std::fs::write(file, "text").unwrap();
        let (attr, now) = (file.metadata().unwrap(), UNIX_EPOCH.elapsed().unwrap().as_secs() as i64);
        let ahead = [attr.mtime() - now, attr.ctime() - now];
        ahead.iter().all(|ahead| (ahead - seconds).abs() < 3).then_some(()).ok_or(format!("{ahead:?} s ahead"))
    });
}

#[test]
fn the_times_of_files_follow_a_date_that_was_corrected() {
    let Some((cluster, clock)) = cluster_with_clock() else { return };
    let (holder, waiter) = (cluster.mount(), Mount::start_with(&cluster.addresses(), &["-odurable=op"]));
    let files = [holder.folder("held").join("file"), waiter.path("file")];
    for seconds in [YEAR, 0, -YEAR, 0] {
        clock.is_off_by(seconds);
        files.iter().for_each(|file| write_until_ahead_by(seconds, file));
    }
    holder.sync();
}

/// git compares whole seconds. It trusts a file of unchanged size and time if the index was written in a later second.
/// Here the nodes stamp the file, and a mount stamps the index.
#[test]
fn git_notices_changes_after_the_date_was_set_back() {
    let (Some(_), Some((mut cluster, clock))) = (program("git"), cluster_with_clock()) else { return };
    let (holder, waiter) = (cluster.mount(), Mount::start_with(&cluster.addresses(), &["-odurable=op"]));
    let (tree, held) = (holder.folder("tree"), holder.folder("held").join("file"));
    sh(&tree, "git init -q .");
    clock.is_off_by(YEAR);
    write_until_ahead_by(YEAR, &held);
    let (file, stop) = (held_file(&cluster, &holder, "held/file", OFlags::empty()), AtomicBool::new(false));
    std::thread::scope(|scope| {
        // The holder's timestamps get ahead of the log's last one.
        scope.spawn(|| {
            while !stop.load(Ordering::SeqCst) {
                file.write_all_at(b"text", 0).unwrap();
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let _stops = Stops(&stop);
        cluster.kill_all();
        clock.is_off_by(0);
        cluster.start_all();
    });
    for number in 0..10 {
        std::fs::write(waiter.path("tree/number"), number.to_string()).unwrap();
        assert_eq!(sh(&tree, "git add -A; git show :number"), number.to_string());
    }
}
