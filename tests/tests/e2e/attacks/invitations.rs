//! Invitations that are used twice, late or by a thief, and access that ends.

use super::hostile::{Hostile, ino, write};
use super::site::{SOON, Site};
use crate::semantics::ahead::held_file;
use crate::semantics::losses::stop_nodes_and_write;
use baton_proto::connection::Credentials;
use baton_tests::harness::{Cluster, eventually, folder, go_first, ran_alone, sh, try_sh};
use rustix::fs::OFlags;
use rustix::process::Signal;
use std::io::Write;
use std::process::{Command, Stdio};

#[test]
fn one_of_many_machines_at_once_gets_in_with_an_invitation() {
    let mut site = Site::start(3);
    let invitation = site.invite("laptop");
    let line = |n: u64| format!("baton accept --key key{n} --cluster {} {invitation}", site.cluster.address(1 + n % 3));
    let mut all = [0, 1, 2, 3, 4, 5].map(|n| site.shell.begin(&line(n)));
    let admitted: Vec<usize> = (0..6).filter(|n| all[*n].wait_for_end(SOON).success()).collect();
    let [winner] = admitted[..] else { panic!("admitted: {admitted:?}") };
    assert_eq!(all.iter().filter(|one| one.said().contains("was used already")).count(), 5);
    site.shell.sh(&format!("{}; baton ls --key key{winner} /", line(winner as u64)));
    site.shell.fails(&format!("baton ls --key key{}.new /", (winner + 1) % 6), 7, "baton invite");
    site.logged("a stranger", "was used already");
}

#[test]
fn an_invitation_waits_until_a_new_cluster_is_formed() {
    let mut site = Site::of(Cluster::plan(&[(); 3].map(|()| folder("node"))));
    site.cluster.restart(1);
    let mut invite = site.shell.begin("baton invite laptop --max-bytes 16M");
    [2, 3].into_iter().for_each(|id| site.cluster.restart(id));
    assert!(invite.wait_for_end(SOON).success(), "{}", invite.said());
}

#[test]
fn invitations_and_access_end_by_themselves_or_when_they_are_withdrawn() {
    let mut site = Site::start(1);
    let (late, withdrawn) = (site.invite("late --within 1s"), site.invite("withdrawn"));
    site.guest("visitor", "--for 1d");
    site.shell.sh("baton ls --key visitor /; baton access set visitor --for 1s; baton access rm withdrawn");
    site.shell.fails(&format!("baton accept --key k {withdrawn}"), 1, "withdrawn");
    site.shell.fails(&format!("baton accept --key k {}", &late[..late.len() - 8]), 2, "cut off");
    let has_ended = || site.shell.try_sh("baton ls --key visitor /").err.contains("has ended").then_some(());
    eventually("the access ends", SOON, has_ended);
    eventually("the invitation expires", SOON, || site.shell.sh("baton access ls").contains("expired").then_some(()));
    site.shell.fails(&format!("baton accept --key k {late}"), 1, "has expired");
    ["withdrawn", "has expired", "has ended"].into_iter().for_each(|why| site.logged("a stranger", why));
}

#[test]
fn a_guest_loses_no_accepted_write_when_its_time_is_over() {
    let site = Site::start(3);
    let visitor = site.mount("visitor", "--for 1d");
    let mut log = held_file(&site.cluster, &visitor, "log", OFlags::empty());
    site.shell.sh("baton access set visitor --for 6s");
    let before = log.metadata().unwrap().len();
    let accepted = std::iter::repeat_with(|| log.write_all(b".")).take_while(Result::is_ok).count() as u64;
    assert!(std::fs::metadata(site.cluster.mount().path("log")).unwrap().len() >= before + accepted);
}

#[test]
fn a_guest_that_was_removed_while_it_slept_reports_its_lost_writes() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut site = Site::start(1);
    let mut laptop = site.mount("laptop", "");
    let [written, _] = stop_nodes_and_write(&mut site.cluster, &laptop);
    // `dd` closes the file when its input ends. This process could start no program with a file of a frozen mount.
    let writer = Command::new("dd").stdin(Stdio::piped()).stdout(written).stderr(Stdio::piped()).spawn().unwrap();
    site.cluster.kill(1);
    laptop.process().signal(Signal::STOP);
    site.cluster.restart(1);
    site.shell.sh("baton access rm laptop");
    laptop.process().signal(Signal::CONT);
    eventually("the mount logs the loss", SOON, || laptop.process().said().contains("may be lost").then_some(()));
    let closed = writer.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&closed.stderr).contains("Input/output error"), "{closed:?}");
}

#[test]
fn a_thief_is_seen_and_removed_with_its_sessions_locks_and_watches() {
    let mut site = Site::start(1);
    let (honest, mut thief) = (site.cluster.mount(), site.mount("stolen", ""));
    sh(thief.dir(), "echo text > f");
    let locked = std::fs::File::open(thief.path("f")).unwrap();
    locked.lock().unwrap();
    let key = Credentials::guest(&site.shell.here.join("stolen")).unwrap();
    let mut hostile = Hostile::open(site.cluster.address(1), &key, 1);
    let mut watch = site.shell.begin("baton watch --key stolen /");
    eventually("the thief watches", SOON, || {
        sh(honest.dir(), "touch before");
        watch.said().contains("before").then_some(())
    });
    assert!(site.shell.sh("baton access ls").contains(thief.dir().to_str().unwrap()));
    assert!(!try_sh(honest.dir(), "flock -n f true").is_ok());

    site.shell.sh("baton access rm stolen");
    assert!(hostile.act(write(ino(honest.path("f")))).is_err());
    assert_eq!(sh(honest.dir(), "flock -n f cat f"), "text\n");
    assert!(try_sh(thief.dir(), "echo evil > g").code > Some(0), "programs get an error, and do not hang");
    assert_eq!(watch.wait_for_end(SOON).code(), Some(7), "{}", watch.said());
    eventually("the mount says why", SOON, || thief.process().said().contains("was removed").then_some(()));

    site.shell.sh("cp -p stolen old");
    site.guest("stolen", "");
    site.cluster.restart_in_good_order(1);
    site.shell.sh("baton ls /; baton ls --key stolen /");
    site.shell.fails("baton ls --key old /", 7, "was removed");
    site.logged("a stranger", "was removed");
}
