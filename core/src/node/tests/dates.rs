//! Conversations among nodes whose clocks differ.

use super::*;
use crate::meta::Inode;
use crate::meta::ops::{Delegate, SetAttr};
use crate::meta::testing::{SET_NOTHING, name, predicted};

const MOUNT: Conn = Conn(9);

impl Cluster {
    fn root(&self) -> Inode {
        let root = self.machine(self.leader()).here.state.read().get(&Key::Inode(Ino::ROOT));
        let Ok(Some(Value::Inode(root))) = root else { panic!("{root:?}") };
        root
    }

    /// Makes a directory in a new session. Returns the whole seconds by which the root's mtime and ctime are then
    /// ahead of the true time.
    fn root_ahead_after(&mut self, conn: Conn) -> [i64; 2] {
        let (leader, name) = (self.leader(), conn.0.to_string());
        let session = self.attach_at(leader, conn);
        self.says_at(leader, conn, ToNode::Commands(vec![Cluster::mkdir_named(session, 1, &name)]));
        let (root, now) = (self.root(), at(self.now).real.as_nanos());
        [root.mtime, root.ctime].map(|time| Stamp::from_nanos(time.as_nanos() - now).secs)
    }
}

fn ahead_after_a_leader_that_was_ahead_by(seconds: i64) -> [i64; 2] {
    let mut cluster = Cluster::delegating();
    let old = cluster.leader();
    cluster.dates_off_by.insert(old, seconds);
    assert_eq!(cluster.root_ahead_after(Conn(31)), [seconds; 2]);
    cluster.pass(500_000);
    cluster.cut.insert(old);
    cluster.pass(8_000_000);
    cluster.root_ahead_after(Conn(32))
}

#[test]
fn times_run_on_under_a_new_leader_whose_clock_is_behind() {
    assert_eq!(ahead_after_a_leader_that_was_ahead_by(30), [29; 2]);
}

#[test]
fn times_come_back_from_the_far_future_with_a_new_leader() {
    assert_eq!(ahead_after_a_leader_that_was_ahead_by(3_600), [0; 2]);
}

#[test]
fn a_change_by_the_nodes_is_later_than_those_that_a_mount_has_made_ahead() {
    let mut cluster = Cluster::delegating();
    let (leader, dir) = (cluster.leader(), Ino(2));
    let session = cluster.attach_at(leader, MOUNT);
    let mut numbers = 1..;
    let mut act = |cluster: &mut Cluster, op: Op| {
        let command = Command { op, ..Cluster::mkdir(session, numbers.next().unwrap()) };
        cluster.mount_says(leader, ToNode::Commands(vec![command]));
        cluster.pass(TICK_US);
    };
    let mkdir = |called| Mkdir { dir: Ino::ROOT, name: name(called), mode: 0o755 }.into();
    act(&mut cluster, mkdir("held"));
    act(&mut cluster, Delegate { inos: vec![dir] }.into());
    let (chmod, stamp) = (SetAttr { ino: dir, mode: Some(0o700), ..SET_NOTHING }, at(cluster.now + 2_000_000).real);
    let replay = predicted(&*cluster.machine(leader).here.state.read(), chmod, stamp);
    act(&mut cluster, replay.into());
    act(&mut cluster, mkdir("later"));
    assert!(cluster.root().mtime > stamp);

    cluster.pass(3_000_000);
    assert_eq!(cluster.root_ahead_after(Conn(31)), [0; 2], "the mount has not moved the date");
}

/// Mounts compare the times of files with the date of their node.
#[test]
fn a_follower_takes_the_leaders_date_once_its_own_clock_is_right() {
    let mut cluster = Cluster::delegating();
    let follower = cluster.follower();
    for (seconds, conn) in [(30, Conn(31)), (0, Conn(32))] {
        cluster.dates_off_by.insert(follower, seconds);
        cluster.root_ahead_after(conn);
        cluster.pass(500_000);
        assert_eq!(cluster.machine(follower).here.date.now().secs - at(cluster.now).real.secs, seconds);
    }
}
