//! A mount answers by itself about the files that it holds, and gets them back soon after another mount's look.

use super::TRIES_FOR;
use super::ahead::{is_delegated, mount};
use baton_tests::harness::{Cluster, Dice, Mount, eventually, eventually_ok, go_first, random, sh};
use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

const WRITES: u64 = 300;

/// Runs `work` on two mounts and a new name in a delegated folder. The first mount has to need far fewer commits than
/// [`WRITES`].
fn takes_few_commits(work: impl Fn(&Mount, &Mount, &str)) {
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut folders = (0..).map(|number| number.to_string());
    // On a busy machine a lease may run out, and then each change waits.
    eventually_ok(TRIES_FOR, || {
        let folder = folders.next().unwrap();
        sh(&a.folder(&folder), "mkdir first; rmdir first");
        if !is_delegated(&cluster, &a, &folder) {
            return Err("the folder is not delegated".to_owned());
        }
        let before = a.received("replies");
        work(&a, &b, &format!("{folder}/file"));
        let commits = a.received("replies") - before;
        if commits < WRITES / 3 { Ok(()) } else { Err(format!("{commits} commits")) }
    });
    cluster.assert_sound();
}

fn list_folder_of(mount: &Mount, name: &str) {
    fs::read_dir(mount.path(name).parent().unwrap()).unwrap().for_each(drop);
}

#[test]
fn a_long_file_is_read_between_its_writes() {
    takes_few_commits(|a, b, name| {
        let (file, mut bytes, mut dice) = (File::create_new(a.path(name)).unwrap(), random(1, 3 << 20), Dice::new(1));
        file.write_all_at(&bytes, 0).unwrap();
        for number in 0..WRITES {
            // Some writes begin beyond the end.
            let at = if number % 10 == 0 { bytes.len() + 100 } else { dice.below(bytes.len()) };
            let (data, mut found) = (random(number, 1_000), [0; 5_000]);
            file.write_all_at(&data, at as u64).unwrap();
            bytes.resize(bytes.len().max(at + data.len()), 0);
            bytes[at..][..data.len()].copy_from_slice(&data);

            let from = at.saturating_sub(2_000);
            let len = file.read_at(&mut found, from as u64).unwrap();
            assert!(found[..len] == bytes[from..bytes.len().min(from + found.len())], "at {from}");
        }
        assert!(fs::read(b.path(name)).unwrap() == bytes);
    });
}

#[test]
fn a_new_file_with_holes_is_written_ahead_after_a_look_at_its_folder() {
    takes_few_commits(|a, b, name| {
        list_folder_of(b, name);
        let file = File::create_new(a.path(name)).unwrap();
        file.set_len(WRITES * 1_000).unwrap();
        (0..WRITES).for_each(|number| file.write_all_at(b"x", number * 1_000).unwrap());
    });
}

#[test]
fn a_log_is_written_ahead_again_after_a_listing_has_recalled_it() {
    takes_few_commits(|a, b, name| {
        let file = File::create_new(a.path(name)).unwrap();
        // The first listing recalls the folder, and the second one the file alone.
        for lines in [10, WRITES] {
            list_folder_of(b, name);
            (0..lines).for_each(|number| file.write_all_at(b"x", number).unwrap());
        }
    });
}

#[test]
fn a_file_and_a_folder_that_two_mounts_change_in_turn_are_not_delegated() {
    let cluster = Cluster::start();
    let maker = mount(&cluster.addresses(), "op");
    // A mount may forget the file's version between its first two writes, and then asks for the file once.
    eventually_ok(TRIES_FOR, || {
        sh(maker.dir(), "rm -rf both; mkdir both; touch both/log");
        let mounts = [(); 2].map(|()| mount(&cluster.addresses(), "fsync"));
        let open = |mount: &Mount| File::options().append(true).open(mount.path("both/log")).unwrap();
        let mut logs = mounts.each_ref().map(open);
        for number in 0..100 {
            logs[number % 2].metadata().unwrap();
            logs[number % 2].write_all(b"line\n").unwrap();
            File::create_new(mounts[number % 2].path(&format!("both/{number}"))).unwrap();
        }
        let reclaims = mounts.each_ref().map(|mount| mount.received("reclaim"));
        (reclaims == [0, 0]).then_some(()).ok_or(format!("nothing is reclaimed, and not {reclaims:?}"))
    });
}

#[test]
fn a_removed_file_is_opened_again_through_its_descriptor() {
    let cluster = Cluster::start();
    let a = mount(&cluster.addresses(), "fsync");
    sh(a.dir(), "echo text > kept; echo text > freed");
    let file = File::open(a.path("kept")).unwrap();
    let inodes = || rustix::fs::statvfs(a.dir()).map(|stat| stat.f_files - stat.f_ffree).unwrap();
    let before = inodes();
    sh(a.dir(), "rm kept freed");
    // Until the mounts were asked about them, both files can still be opened like any other.
    eventually("the closed file is freed", Duration::from_secs(30), || (inodes() < before).then_some(()));
    assert_eq!(fs::read(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap(), b"text\n");
}
