//! The beginning and the end of sessions.

use super::*;
use crate::meta::locks::{LockKind, LockOwner};
use crate::meta::ops::{AwaitsLock, Lock};

#[test]
fn a_silent_session_ends() {
    let mut cluster = Cluster::formed();
    let follower = cluster.follower();
    let session = cluster.greet(follower);
    for _ in 0..6 {
        cluster.mount_says(follower, ToNode::Alive);
        cluster.pass(2_000_000);
    }
    assert_eq!(cluster.machine(follower).status().sessions.len(), 1);
    cluster.pass(13_000_000);
    assert_eq!(cluster.machine(follower).status().sessions.len(), 0);
    assert!(cluster.mounts.iter().any(|(_, _, m)| *m == ToMount::Gone { session }));
    cluster.mounts.clear();
    cluster.mount_says(follower, ToNode::Hello { session: Some(session), client: String::new(), nonce: 4, link: 1 });
    cluster.pass(1_000_000);
    assert!(cluster.mounts.iter().any(|(_, _, m)| *m == ToMount::Gone { session }), "{:?}", cluster.mounts);
}

#[test]
fn a_waiter_whose_session_has_ended_is_not_told_that_it_has_the_lock() {
    let (mut cluster, [active, standby]) = (Cluster::formed(), [Conn(1), Conn(2)]);
    cluster.pass(1_000_000);
    let (leader, follower, ino) = (cluster.leader(), cluster.follower(), Ino::ROOT);
    let lock =
        Lock { ino, owner: 1, kind: LockKind::Flock, pid: 1, start: 0, end: 9, exclusive: true, ticket: Some(5) };
    let [_, session] = [(leader, active), (follower, standby)].map(|(node, conn)| {
        let session = cluster.attach_at(node, conn);
        let command = Command { op: lock.clone().into(), ..Cluster::mkdir(session, 1) };
        cluster.says_at(node, conn, ToNode::Commands(vec![command]));
        cluster.pass(200_000);
        session
    });
    cluster.cut.insert(follower);
    cluster.pass_with(leader, active, 15_000_000);
    assert_eq!(cluster.machine(leader).status().sessions.len(), 1);

    // The follower hears of the leader again before it has the end of the session.
    cluster.no_appends.insert(follower);
    cluster.cut.clear();
    cluster.pass(1_000_000);
    cluster.told(standby);
    let query = AwaitsLock { ino, by: LockOwner { session, owner: 1 }, ticket: 5 }.into();
    cluster.says_at(follower, standby, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: false });
    assert_eq!(
        cluster.told(standby),
        [ToMount::Answer { id: 1, reply: Reply::Done(Answer::Queued), facts: Vec::new() }]
    );
}

impl Cluster {
    /// Has the leader step down. Returns as soon as a node leads, which is before its first tick.
    pub(super) fn elect(&mut self) -> NodeId {
        let old = self.leader();
        let term = self.machine(old).status().term;
        self.peers.get_mut(&old).unwrap().inbox.push(Input::StepDown);
        while !self.peers.values().any(|peer| peer.machine.leads() && peer.machine.status().term > term) {
            self.pass(TICK_US);
        }
        self.leader()
    }

    /// Has the leader step down, and waits until the next one answers questions.
    fn replace_leader(&mut self) {
        self.elect();
        while !self.peers.keys().any(|node| self.reads(*node)) {
            self.pass(TICK_US);
        }
    }

    fn has_a_session(&self) -> bool {
        !self.machine(self.leader()).status().sessions.is_empty()
    }
}

#[test]
fn elections_do_not_keep_a_silent_session_alive() {
    let mut cluster = Cluster::formed();
    cluster.greet(cluster.leader());
    cluster.pass(1_000_000);
    for is_alive in [true, true, true, false] {
        cluster.replace_leader();
        cluster.pass(3_000_000);
        assert_eq!(cluster.has_a_session(), is_alive);
    }
}

/// Returns a session that the leader has not heard from for almost a lease, and the node of its mount.
fn almost_expired() -> (Cluster, NodeId) {
    let mut cluster = Cluster::formed();
    let node = cluster.leader();
    cluster.greet(node);
    cluster.pass(1_000_000);
    cluster.replace_leader();
    cluster.pass(8_500_000);
    (cluster, node)
}

#[test]
fn the_next_leader_gives_a_whole_lease_to_a_session_that_came_back() {
    let (mut cluster, node) = almost_expired();
    cluster.mount_says(node, ToNode::Alive);
    cluster.pass(1_200_000);
    cluster.replace_leader();
    cluster.pass(9_000_000);
    assert!(cluster.has_a_session());
}

#[test]
fn a_new_leader_waits_for_the_report_of_a_session_that_has_almost_expired() {
    let (mut cluster, node) = almost_expired();
    cluster.pass(1_200_000);
    cluster.replace_leader();
    cluster.pass(500_000);
    cluster.mount_says(node, ToNode::Alive);
    cluster.pass(9_000_000);
    assert!(cluster.has_a_session());
}

#[test]
fn any_message_of_a_mount_at_the_leader_is_a_sign_of_life() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    cluster.greet(leader);
    for _ in 0..7 {
        cluster.mount_says(leader, ToNode::Empty);
        cluster.pass(2_000_000);
    }
    assert!(cluster.has_a_session());
}

#[test]
fn a_pause_does_not_lengthen_the_lease_of_a_session_that_is_heard_after_it() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    cluster.greet(leader);
    cluster.now += 60_000_000;
    cluster.mount_says(leader, ToNode::Alive);
    cluster.pass(13_000_000);
    assert_eq!(cluster.leader(), leader);
    assert_eq!(cluster.machine(leader).status().sessions.len(), 0);
}

/// Seed 1200094: a late beat told the node how far the leader had been before the session was opened.
#[test]
fn a_node_that_lags_declares_no_live_session_over() {
    let mut cluster = Cluster::formed();
    let (leader, behind) = (cluster.leader(), cluster.follower());
    cluster.cut.insert(behind);
    let session = cluster.greet(leader);
    cluster.mounts.clear();
    cluster.mount_says(behind, ToNode::Hello { session: Some(session), client: String::new(), nonce: 4, link: 1 });
    let beats = |(from, to, m): &(NodeId, NodeId, ToPeer)| {
        (*from == leader && *to == behind && matches!(m, ToPeer::Beat(_))).then(|| m.clone())
    };
    let late = cluster.sent.iter().find_map(beats).expect("a beat");
    cluster.peers.get_mut(&behind).unwrap().inbox.push(Input::Peer { from: leader, message: late });
    cluster.settle();
    assert_eq!(cluster.mounts, []);
    cluster.cut.clear();
    cluster.pass(3_000_000);
    let of_it = |(node, _, m): &(NodeId, Conn, ToMount)| match m {
        ToMount::Welcome { session: s, .. } => *node == behind && *s == session,
        ToMount::Gone { .. } => panic!("its session lives"),
        _ => false,
    };
    assert!(cluster.mounts.iter().any(of_it), "{:?}", cluster.mounts);
}

/// Seed 7085742: a mount's greeting on an old connection came after its greeting on the next one.
#[test]
fn a_greeting_on_an_old_connection_that_comes_late_takes_nothing_over() {
    let mut cluster = Cluster::formed();
    let node = cluster.follower();
    let session = cluster.greet(node);
    let hello = |link| ToNode::Hello { session: Some(session), client: "host:/mnt".into(), nonce: 4, link };
    cluster.says_at(node, Conn(12), hello(3));
    cluster.says_at(node, Conn(11), hello(2));
    cluster.mounts.clear();
    cluster.says_at(node, Conn(12), ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.pass(200_000);
    let to: BTreeSet<Conn> = cluster.mounts.iter().map(|(_, conn, _)| *conn).collect();
    assert_eq!(to, BTreeSet::from([Conn(12)]));
    assert_eq!(cluster.replies(), BTreeSet::from([1]));
}

#[test]
fn a_connection_that_greets_anew_has_nothing_to_do_with_the_session_before() {
    let mut cluster = Cluster::formed();
    let node = cluster.follower();
    let old = cluster.greet(node);
    cluster.mount_says(node, ToNode::Hello { session: None, client: "host:/mnt".into(), nonce: 5, link: 1 });
    for _ in 0..8 {
        cluster.mount_says(node, ToNode::Alive);
        cluster.pass(2_000_000);
    }
    let sessions: Vec<SessionId> = cluster.machine(node).status().sessions.iter().map(|s| s.session).collect();
    let [new] = sessions[..] else { panic!("{sessions:?}") };
    assert!(new != old, "the old one ended, the new one lives");
    assert!(!cluster.mounts.iter().any(|(_, _, m)| *m == ToMount::Gone { session: old }));
    cluster.mount_says(node, ToNode::Commands(vec![Cluster::mkdir(new, 1)]));
    cluster.pass(100_000);
    assert_eq!(cluster.replies(), BTreeSet::from([1]));
}

#[test]
fn a_command_that_comes_a_thousand_times_at_once_gets_one_reply() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let command = Cluster::mkdir(cluster.greet(leader), 1);
    for times in [1, 1_000, 1] {
        cluster.mounts.clear();
        cluster.mount_says(leader, ToNode::Commands(vec![command.clone(); times]));
        cluster.pass(200_000);
        let count = |(_, _, m): &(NodeId, Conn, ToMount)| if let ToMount::Replies(all) = m { all.len() } else { 0 };
        assert_eq!(cluster.mounts.iter().map(count).sum::<usize>(), 1, "sent {times} times");
    }
}

/// A mount sends its first command to the leader, and moves to a follower without closing that connection. Returns the
/// follower's answers to the command with this number.
fn answers_beside_a_dead_connection(number: u64) -> Vec<ToMount> {
    let (mut cluster, [dead, new]) = (Cluster::formed(), [Conn(1), Conn(2)]);
    cluster.pass(1_000_000);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.attach_at(leader, dead);
    let mkdir = |number| ToNode::Commands(vec![Cluster::mkdir(session, number)]);
    let hello = ToNode::Hello { session: Some(session), client: String::new(), nonce: dead.0, link: 2 };
    for (node, conn, message) in [(leader, dead, mkdir(1)), (follower, new, hello), (follower, new, mkdir(number))] {
        cluster.told(new);
        cluster.says_at(node, conn, message);
        cluster.pass(200_000);
    }
    cluster.told(new)
}

#[test]
fn a_dead_connection_to_the_leader_swallows_no_request_to_resend() {
    assert!(answers_beside_a_dead_connection(3).iter().any(|message| matches!(message, ToMount::Again)));
}

#[test]
fn a_dead_connection_to_the_leader_swallows_no_repeated_reply() {
    assert!(answers_beside_a_dead_connection(1).iter().any(|message| matches!(message, ToMount::Replies(_))));
}
