//! Sub-folders as the roots of mounts, and the helper of mount(8). `deploy/check/install` tries fstab and systemd.

use baton_tests::harness::{Cluster, Mount, baton, eventually, folder, is_root, sh, try_sh, with_baton};
use rustix::fs::{AtFlags, statat};
use rustix::io::Errno;
use rustix::process::Signal;
use std::fs::File;
use std::time::Duration;

#[test]
fn a_sub_folder_is_mounted_and_its_caches_are_never_old() {
    let cluster = Cluster::start();
    let whole = cluster.mount();
    sh(whole.dir(), "mkdir -p a/b; echo inside > a/b/f; echo outside > f");
    let source = format!("{}:/a/b", cluster.addresses());
    let part = Mount::start(&source);
    assert_eq!(sh(part.dir(), "ls; cat f; findmnt -no SOURCE \"$PWD\""), format!("f\ninside\n{source}\n"));
    let look = "stat -c '%i %a %h' .; ls; cat new 2>&1 || true";
    for change in ["echo 1 > new", "chmod 750 .", "echo 2 > next; mv next new", "mkdir d", "rm new"] {
        sh(part.dir(), look);
        let there = sh(&whole.path("a/b"), &format!("{change}; {look}"));
        assert_eq!(sh(part.dir(), look), there, "after {change}");
    }
    let baton = with_baton(&cluster.addresses());
    assert_eq!(sh(part.dir(), &format!("{baton}unset BATON_CLUSTER; baton cat f")), "inside\n");
    sh(whole.dir(), "mv a/b moved");
    sh(part.dir(), "mv f d/g");
    assert_eq!(sh(whole.dir(), "cat moved/d/g"), "inside\n");
    for wrong in ["/none", "/f"] {
        let refused = try_sh(&folder("mnt"), &format!("{baton}baton mount $BATON_CLUSTER:{wrong} ."));
        assert!(refused.code == Some(1) && refused.err.contains(&format!("cannot mount {wrong}")), "{refused:?}");
    }
}

#[test]
fn a_mounted_sub_folder_that_was_moved_below_its_own_open_directory_is_a_loop() {
    let cluster = Cluster::start();
    let whole = cluster.mount();
    sh(whole.dir(), "mkdir -p top/d");
    let part = Mount::start(&format!("{}:/top", cluster.addresses()));
    let open = File::open(part.path("d")).unwrap();
    sh(whole.dir(), "mv top/d d; mv top d/top");
    assert_eq!(statat(&open, "top", AtFlags::empty()).err(), Some(Errno::LOOP));
}

/// The frozen holder delays the search for the folder until the nodes are gone.
#[test]
fn a_signal_ends_the_search_for_a_sub_folder() {
    let mut cluster = Cluster::start();
    let mut holder = cluster.mount();
    sh(holder.dir(), "mkdir -p a/b/c; sync .");
    let leader = cluster.leader();
    holder.process().signal(Signal::STOP);
    let mut part = Mount::begin(&format!("{}:/a/b/c", cluster.addresses()));
    let has_session = || (cluster.status(leader).mounts.len() == 2).then_some(());
    eventually("the second mount has a session", Duration::from_secs(30), has_session);
    cluster.kill_all();
    holder.process().signal(Signal::CONT);
    part.process().signal(Signal::TERM);
    part.process().wait_for_end(Duration::from_secs(20));
}

#[test]
fn the_helper_takes_the_arguments_of_mount_and_ends_with_its_codes() {
    let (cluster, here) = (Cluster::start(), folder("helper"));
    std::os::unix::fs::symlink(baton().get_program(), here.join("mount.baton")).unwrap();
    let run = |line: &str| try_sh(&here, &format!("{}{line}", with_baton(cluster.address(1))));
    sh(&here, "mkdir at; touch at/covered");
    for (arguments, code) in [
        ("", 1),
        ("$BATON_CLUSTER:/ at -o colour", 1),
        ("$BATON_CLUSTER:/ at -sf -o colour", 0),
        ("$BATON_CLUSTER:/none at", 32),
        ("127.0.0.1:1:/ at -o wait=1", 32),
        ("$BATON_CLUSTER:/ at -n -o rw,noexec,_netdev,nofail,x-systemd.automount,log=log -t fuse.baton", 0),
        ("$BATON_CLUSTER:/ at", 32),
    ] {
        let outcome = run(&format!("./mount.baton {arguments}"));
        assert_eq!((outcome.code, &*outcome.out), (Some(code), ""), "{arguments}: {}", outcome.err);
    }
    let options = sh(&here, "findmnt -no OPTIONS \"$PWD/at\"; umount at; test -e log");
    assert!(options.contains("noexec"), "{options}");
    let line = run("baton mount --fstab a,b '/mnt/x y' -o ro").out.replace(",x-systemd.automount", "");
    assert_eq!(line, "a,b:/ /mnt/x\\040y baton _netdev,nofail,ro 0 0\n");
}

#[test]
fn a_mount_that_ends_leaves_its_successor_at_the_same_path() {
    let (cluster, here) = (Cluster::start(), folder("successor"));
    let baton = with_baton(cluster.address(1));
    let detach = if is_root() { "umount -l" } else { "fusermount3 -uz" };
    for is_signalled in [false, true] {
        let mut old = cluster.mount();
        let (inside, at) = (File::create(old.path("f")).unwrap(), old.dir().display().to_string());
        sh(&here, &format!("{baton}{detach} {at}; baton mount --background {at}"));
        if is_signalled {
            old.process().signal(Signal::TERM)
        } else {
            drop(inside)
        }
        old.process().wait_for_end(Duration::from_secs(30));
        sh(&here, &format!("test -e {at}/f && {detach} {at}"));
    }
}
