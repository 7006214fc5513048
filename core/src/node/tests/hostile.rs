//! A user's client that ignores all windows, and names as many groups as it may.

use super::*;
use crate::limits::{AHEAD_COMMANDS_MAX, GROUPS_MAX, SESSION_WINDOW, SESSION_WINDOW_BYTES};
use crate::meta::ops::{Delegate, Return};
use crate::node::gate::QUESTIONS_BYTES_MAX;
use crate::types::Principal;

const HOSTILE: Conn = Conn(1);
const HONEST: Conn = Conn(2);
const HOLDER: Conn = Conn(3);
const DIR: Ino = Ino(2);
const FLOOD: u64 = 200;

fn in_all_groups() -> Cred {
    Cred { groups: Some(vec![7; GROUPS_MAX]), ..Cred::ROOT }
}

/// Returns a cluster, and its leader or a follower.
fn cluster_and_node(at_leader: bool) -> (Cluster, NodeId) {
    let mut cluster = Cluster::delegating();
    cluster.pass(1_000_000);
    let node = if at_leader { cluster.leader() } else { cluster.follower() };
    (cluster, node)
}

impl Cluster {
    fn attach_user(&mut self, node: NodeId, conn: Conn) -> SessionId {
        let who = Principal::User { uid: FOUNDER.uid - 1 + conn.0 as u32, gid: FOUNDER.gid };
        self.peers.get_mut(&node).unwrap().inbox.push(Input::MountIs(conn, who));
        self.attach_at(node, conn)
    }

    /// Sends commands while no disk finishes a write, and then lets the disks go on.
    fn floods(&mut self, node: NodeId, commands: impl Iterator<Item = Command>) {
        self.hold_all_disks();
        commands.for_each(|command| self.says_at(node, HOSTILE, ToNode::Commands(vec![command])));
        std::mem::take(&mut self.held_disks).into_iter().for_each(|id| self.finish_disk(id));
        self.pass(500_000);
    }

    fn acts(&mut self, node: NodeId, holder: SessionId, number: u64, op: Op) {
        self.says_at(node, HOLDER, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(holder, number) }]));
        self.pass(200_000);
    }

    fn asks_for_dir(&mut self, node: NodeId, conn: Conn, id: u64) {
        let query = GetAttr { ino: DIR }.into();
        self.says_at(node, conn, ToNode::Ask { id, cred: in_all_groups(), query, keep: false });
    }

    fn answers_to(&mut self, conn: Conn) -> usize {
        self.told(conn).iter().filter(|message| matches!(message, ToMount::Answer { .. })).count()
    }
}

#[test]
fn the_leader_keeps_two_windows_of_a_users_bytes() {
    for at_leader in [true, false] {
        let (mut cluster, node) = cluster_and_node(at_leader);
        let session = cluster.attach_user(node, HOSTILE);
        let large = |number| Command { cred: in_all_groups(), ..Cluster::mkdir(session, number) };
        cluster.floods(node, (1..=FLOOD).map(large));
        let kept = (2 * SESSION_WINDOW_BYTES).div_ceil(large(1).weight()) as u64;
        assert_eq!(cluster.replies(), (1..=kept).collect());
        cluster.floods(node, (kept + 1..=kept + 5).map(large));
        assert_eq!(cluster.replies(), (1..=kept + 5).collect(), "applied commands make room");
    }
}

#[test]
fn a_user_cannot_widen_its_window_by_claiming_replies() {
    let (mut cluster, follower) = cluster_and_node(false);
    let (session, window) = (cluster.attach_user(follower, HOSTILE), SESSION_WINDOW as u64);
    let lie = |number| Command { acked: number - 1, ..Cluster::mkdir(session, number) };
    cluster.floods(follower, (1..=3 * window).map(lie));
    assert_eq!(cluster.replies(), (1..=2 * window).collect());
}

#[test]
fn a_follower_keeps_one_window_of_a_users_bytes() {
    let (mut cluster, follower) = cluster_and_node(false);
    let session = cluster.attach_user(follower, HOSTILE);
    // A session's first command always goes to the leader.
    cluster.makes(follower, HOSTILE, session, 1);
    cluster.attach_at(follower, HONEST);
    cluster.look_at(follower, HONEST);
    cluster.pass(TICK_US);
    assert_eq!(cluster.look_at(follower, HONEST).0, 1, "all commands will wait for this copy");
    let large = |number| Command { cred: in_all_groups(), ..Cluster::mkdir(session, number) };
    (2..=FLOOD).for_each(|number| cluster.says_at(follower, HOSTILE, ToNode::Commands(vec![large(number)])));
    let kept = SESSION_WINDOW_BYTES.div_ceil(large(1).weight()) as u64;
    assert_eq!(cluster.machine(follower).status().copies.waiting, kept);
}

#[test]
fn a_users_waiting_questions_are_bounded_in_bytes_and_leave_room_for_others() {
    for at_leader in [true, false] {
        let (mut cluster, node) = cluster_and_node(at_leader);
        let leader = cluster.leader();
        cluster.attach_user(node, HOSTILE);
        cluster.attach_user(node, HONEST);
        let holder = cluster.attach_at(leader, HOLDER);
        cluster.acts(leader, holder, 1, Cluster::mkdir(holder, 1).op);
        cluster.acts(leader, holder, 2, Delegate { inos: vec![DIR] }.into());
        (0..FLOOD).for_each(|id| cluster.asks_for_dir(node, HOSTILE, id));
        cluster.asks_for_dir(node, HONEST, 0);
        assert_eq!(cluster.answers_to(HOSTILE), 0, "the questions wait for the holder");

        cluster.acts(leader, holder, 3, Return { dirs: vec![DIR], others: Vec::new() }.into());
        let kept = QUESTIONS_BYTES_MAX / in_all_groups().weight();
        assert_eq!((cluster.answers_to(HOSTILE), cluster.answers_to(HONEST)), (kept, 1));
        (0..FLOOD).for_each(|id| cluster.asks_for_dir(node, HOSTILE, id));
        assert_eq!(cluster.answers_to(HOSTILE), FLOOD as usize, "answered questions make room");
    }
}

#[test]
fn a_former_leader_returns_the_quota_of_the_questions_that_waited_for_a_holder() {
    let (mut cluster, old) = cluster_and_node(true);
    cluster.attach_user(old, HOSTILE);
    let holder = cluster.attach_at(old, HOLDER);
    cluster.acts(old, holder, 1, Cluster::mkdir(holder, 1).op);
    cluster.acts(old, holder, 2, Delegate { inos: vec![DIR] }.into());
    (0..FLOOD).for_each(|id| cluster.asks_for_dir(old, HOSTILE, id));
    cluster.cut.insert(old);
    cluster.pass(3_000_000);
    cluster.cut.clear();
    cluster.pass(1_500_000);
    assert_ne!(cluster.leader(), old);
    let query = GetAttr { ino: Ino::ROOT }.into();
    cluster.says_at(old, HOSTILE, ToNode::Ask { id: FLOOD, cred: in_all_groups(), query, keep: false });
    cluster.pass(500_000);
    assert_eq!(cluster.answers_to(HOSTILE), 1);
}

#[test]
fn greetings_and_goodbyes_do_not_pile_up_at_the_leader() {
    let (mut cluster, leader) = cluster_and_node(true);
    cluster.attach_user(leader, HOSTILE);
    cluster.hold_all_disks();
    // The log takes this many items before any has to wait.
    let flood = 2 * AHEAD_COMMANDS_MAX as u64;
    let inbox = &mut cluster.peers.get_mut(&leader).unwrap().inbox;
    let hello = |nonce| ToNode::Hello { session: None, client: "hostile".into(), nonce, link: 1 };
    let messages = (0..flood).map(|_| ToNode::Goodbye).chain((0..flood).map(hello));
    inbox.extend(messages.map(|message| Input::Mount { conn: HOSTILE, message }));
    cluster.settle();
    let queued = cluster.machine(leader).status().queued;
    assert!(queued < 100, "{queued} items wait");
}
