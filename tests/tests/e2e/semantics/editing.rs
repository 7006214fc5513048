//! Programs that work among existing files wait for few commits and questions, at the leader and at a follower.

use super::TRIES_FOR;
use super::ahead::{held_file, is_delegated, mount};
use baton_tests::harness::{Cluster, Mount, eventually, eventually_ok, go_first, sh};
use rustix::fs::{OFlags, XattrFlags, listxattr, removexattr, setxattr};
use std::fs;
use std::io::Write;

pub(super) const FILES: u64 = 240;

/// Runs a script among numbered files of another mount, until it waits for the nodes far less often than once for each.
/// `check` has to succeed on the other mount afterwards.
fn waits_seldom(cluster: &Cluster, script: &str, check: &str) {
    let other = cluster.mount_by(&[cluster.leader()]);
    for node in [cluster.leader(), cluster.follower()] {
        let editor = mount(cluster.address(node), "fsync,stay");
        let waits = || editor.received("replies") + editor.metric("asked_total");
        eventually_ok(TRIES_FOR, || {
            let dir = existing_files(cluster, &other);
            let before = waits();
            sh(&editor.path(&dir), script);
            let waits = waits() - before;
            sh(&other.path(&dir), check);
            (waits < FILES / 2).then_some(()).ok_or(format!("{waits} commits and questions for {script}"))
        });
    }
}

/// Makes a directory of numbered files that no mount holds, and returns its name.
pub(super) fn existing_files(cluster: &Cluster, maker: &Mount) -> String {
    let dir = fs::read_dir(maker.dir()).unwrap().count().to_string();
    sh(&maker.folder(&dir), &format!("for f in $(seq {FILES}); do echo old > $f; done"));
    sh(cluster.mount_by(&[cluster.leader()]).dir(), &format!("ls -l {dir}"));
    dir
}

#[test]
fn a_build_finds_its_sources_without_waiting_for_its_outputs() {
    go_first();
    let build = format!(": > a; : > b; : > c; for f in $(seq {FILES}); do test -s $f && : > $f.o; done");
    waits_seldom(&Cluster::start(), &build, &format!("test $(ls *.o | wc -l) = {FILES}"));
}

#[test]
fn files_are_replaced_and_rewritten_ahead() {
    go_first();
    let cluster = Cluster::start();
    for edit in ["echo new > $f", "rm $f; echo new > $f", "echo new > next; mv next $f"] {
        waits_seldom(
            &cluster,
            &format!("for f in *; do {edit}; done"),
            &format!("test $(cat * | grep -c new) = {FILES}"),
        );
    }
    cluster.assert_sound();
}

#[test]
fn the_holder_of_a_directory_sees_the_changes_of_its_other_files() {
    let cluster = Cluster::start();
    let (a, b) = (mount(cluster.address(cluster.follower()), "fsync,stay"), cluster.mount());
    let dir = existing_files(&cluster, &b);
    // The other mount reaches these files without the directory. It holds one of them, so some listings are refused.
    sh(b.dir(), &format!("ln {dir}/1 first; ln {dir}/{FILES} last"));
    let mut held = held_file(&cluster, &b, "last", OFlags::empty());
    eventually("the directory is delegated", TRIES_FOR, || {
        sh(&a.path(&dir), ": > new; rm new");
        is_delegated(&cluster, &a, &dir).then_some(())
    });
    let size = |number: u64| fs::metadata(a.path(&format!("{dir}/{number}"))).unwrap().len();
    assert_eq!(size(1), 4);
    fs::write(b.path("first"), "changed").unwrap();
    held.write_all(b"more").unwrap();
    assert_eq!([1, FILES - 1, FILES].map(size), [7, 4, held.metadata().unwrap().len()]);
}

/// `cp -a` and the `ls -l` of newer coreutils list the extended attributes of each file.
#[test]
fn listed_files_have_no_extended_attributes_until_another_mount_sets_one() {
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let dir = existing_files(&cluster, &b);
    let listed = |number| listxattr(a.path(&format!("{dir}/{number}")), &mut [0_u8; 64][..]).unwrap();
    eventually_ok(TRIES_FOR, || {
        let before = a.metric("asked_total");
        sh(&a.path(&dir), "ls");
        assert_eq!((1..=FILES).map(listed).max(), Some(0));
        let asked = a.metric("asked_total") - before;
        (asked < FILES / 10).then_some(()).ok_or(format!("{asked} questions"))
    });
    let file = b.path(&format!("{dir}/1"));
    setxattr(&file, "user.a", b"value", XattrFlags::empty()).unwrap();
    assert_eq!(listed(1), "user.a\0".len());
    removexattr(&file, "user.a").unwrap();
    assert_eq!(listed(1), 0);
}
