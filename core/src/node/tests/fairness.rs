//! A mount that floods the cluster with commands, and its effect on the others.

use super::*;
use crate::limits::{AHEAD_BYTES_MAX, BATCH_BYTES_MAX, LOOKED_AT_ONCE, SESSION_WINDOW};
use crate::meta::ops::{SetXattr, XattrHow};
use crate::types::XattrName;
use bytes::Bytes;
use raft::{GetEntriesContext, Storage};

const FLOOD: Conn = Conn(1);
const ONE: Conn = Conn(2);
const LARGE: usize = 64 << 10;

impl Cluster {
    fn greet_as(&mut self, node: NodeId, conn: Conn) -> SessionId {
        let (client, nonce) = (format!("host{}:/mnt", conn.0), conn.0);
        self.says_at(node, conn, ToNode::Hello { session: None, client, nonce, link: 1 });
        self.pass(200_000);
        let welcome = |(_, to, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Welcome { session, .. } if *to == conn => Some(*session),
            _ => None,
        };
        self.mounts.iter().find_map(welcome).expect("a welcome")
    }

    /// Returns the replies in their order, each with its connection and the command's number.
    fn replies_in_order(&self) -> Vec<(Conn, u64)> {
        let numbers = |(_, conn, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Replies(replies) => replies.iter().map(|(number, _)| (*conn, *number)).collect(),
            _ => Vec::new(),
        };
        self.mounts.iter().flat_map(numbers).collect()
    }

    /// Makes all changes durable that this node's state store has got.
    fn checkpoint(&mut self, id: NodeId) {
        let stored = self.machine(id).here.consensus.log().stored.0;
        self.peers.get_mut(&id).unwrap().inbox.push(Input::Checkpointed(stored));
        self.settle();
    }

    pub(super) fn hold_all_disks(&mut self) {
        self.held_disks = self.peers.keys().copied().collect();
    }

    /// Has all disks finish the writes that they have got so far, and no others.
    fn finish_disks_once(&mut self) {
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            self.finish_disk(id);
        }
        self.settle();
    }
}

fn large(session: SessionId, number: u64) -> Command {
    let name = XattrName::new(b"user.large").unwrap();
    let set = SetXattr { ino: Ino::ROOT, name, value: Bytes::from(vec![1; LARGE]), how: XattrHow::Either };
    Command { session, number, acked: 0, cred: Cred::ROOT, op: set.into() }
}

#[test]
fn a_command_during_a_flood_waits_for_the_log_and_one_turn() {
    for at_leader in [true, false] {
        let mut cluster = Cluster::formed();
        let leader = cluster.leader();
        let node = if at_leader { leader } else { cluster.follower() };
        let (flood, one) = (cluster.greet_as(node, FLOOD), cluster.greet_as(leader, ONE));
        cluster.hold_all_disks();
        for number in 1..=400 {
            cluster.says_at(node, FLOOD, ToNode::Commands(vec![large(flood, number)]));
        }
        cluster.says_at(leader, ONE, ToNode::Commands(vec![Cluster::mkdir(one, 1)]));
        while !cluster.replies_in_order().contains(&(ONE, 1)) {
            cluster.finish_disks_once();
        }
        let replies = cluster.replies_in_order();
        // If the mount is connected to a follower, the leader's reply and the follower's own may both come.
        let before: BTreeSet<u64> = replies.iter().take_while(|r| **r != (ONE, 1)).map(|r| r.1).collect();
        let before = before.len();
        let most = (AHEAD_BYTES_MAX + 2 * BATCH_BYTES_MAX) / LARGE;
        assert!((1..=most).contains(&before), "{before} of 400 came first");
        while cluster.replies().len() < 400 {
            cluster.finish_disks_once();
        }
        let flooded: Vec<u64> = cluster.replies_in_order().iter().filter(|(c, _)| *c == FLOOD).map(|r| r.1).collect();
        let in_order: BTreeSet<u64> = flooded.iter().copied().collect();
        assert!(in_order.iter().copied().eq(1..=400));
        cluster.held_disks.clear();
    }
}

#[test]
fn a_session_ends_after_its_commands() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let flood = cluster.greet_as(leader, FLOOD);
    cluster.hold_all_disks();
    for number in 1..=200 {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
    }
    cluster.says_at(leader, FLOOD, ToNode::Commands(vec![Cluster::mkdir(flood, 201)]));
    cluster.says_at(leader, FLOOD, ToNode::Goodbye);
    while cluster.machine(leader).status().sessions.len() == 1 {
        cluster.finish_disks_once();
    }
    assert_eq!(cluster.machine(leader).status().inodes, 2, "the last of its commands was applied");
    cluster.held_disks.clear();
}

/// A client that ignores the window fills no node's memory, and its commands within the window are applied.
#[test]
fn commands_beyond_the_window_are_dropped() {
    for at_leader in [true, false] {
        let mut cluster = Cluster::formed();
        let leader = cluster.leader();
        let node = if at_leader { leader } else { cluster.follower() };
        let session = cluster.greet_as(node, FLOOD);
        cluster.hold_all_disks();
        let all = 3 * SESSION_WINDOW as u64;
        for number in 1..=all {
            cluster.says_at(node, FLOOD, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
        }
        for id in std::mem::take(&mut cluster.held_disks) {
            cluster.finish_disk(id);
        }
        cluster.pass(TICK_US);
        assert_eq!(cluster.replies(), (1..=SESSION_WINDOW as u64).collect());
        let answered = cluster.replies().len() as u64;
        let rest = (answered + 1..=answered + 9).map(|number| Cluster::mkdir(session, number)).collect();
        cluster.says_at(node, FLOOD, ToNode::Commands(rest));
        cluster.pass(TICK_US);
        assert_eq!(cluster.replies().len() as u64, answered + 9);
    }
}

/// The node has not applied the commands that the leader has answered, and the mount continues after them.
#[test]
fn a_mount_can_continue_on_a_node_that_lags() {
    let mut cluster = Cluster::formed();
    let (leader, behind) = (cluster.leader(), cluster.follower());
    let session = cluster.greet_as(leader, FLOOD);
    cluster.deaf.insert(behind);
    let answered = 2 * SESSION_WINDOW as u64;
    for number in 1..=answered {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
    }
    assert_eq!(cluster.replies().len() as u64, answered);
    let (client, nonce) = (format!("host{}:/mnt", FLOOD.0), FLOOD.0);
    cluster.says_at(behind, ONE, ToNode::Hello { session: Some(session), client, nonce, link: 2 });
    cluster.pass(200_000);
    let next = Command { acked: answered, ..Cluster::mkdir(session, answered + 1) };
    cluster.says_at(behind, ONE, ToNode::Commands(vec![next]));
    cluster.pass(200_000);
    assert!(cluster.replies().contains(&(answered + 1)));
}

/// The process ended after it had made a checkpoint and before it could compact its log.
#[test]
fn a_long_log_is_compacted_at_the_start() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let flood = cluster.greet_as(leader, FLOOD);
    for number in 1..=(LOG_BYTES_MAX / LARGE) as u64 + 9 {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
    }
    cluster.pass(TICK_US);
    let peer = &cluster.peers[&leader];
    let log = peer.machine.here.consensus.log();
    assert!(log.bytes() >= LOG_BYTES_MAX);
    let stored = log.stored;
    let entries = log.entries(1, stored.0 + 1, None, GetEntriesContext::empty(false)).unwrap();
    let (hard_state, base) = (log.hard_state.clone(), peer.disk.clone());
    let recovered = Recovered { member: true, hard_state, entries, stored, base: base.clone(), ..empty(&base) };
    let mut machine = NodeMachine::new(peer.machine.here.consensus.config.clone(), recovered, at(cluster.now)).unwrap();
    assert!(machine.here.consensus.log().bytes() < LOG_BYTES_SOON, "{}", machine.here.consensus.log().bytes());
    let out = machine.step(at(cluster.now), [Input::Tick]);
    assert!(out.iter().any(|output| matches!(output, Output::Compact { .. })));
}

/// This cluster makes no checkpoints by itself.
#[test]
fn commands_wait_while_no_checkpoint_shortens_the_log() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let flood = cluster.greet_as(leader, FLOOD);
    let all = 3 * (LOG_BYTES_MAX / LARGE) as u64 / 2;
    for number in 1..=all {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
    }
    let bytes = |cluster: &Cluster| cluster.machine(leader).here.consensus.log().bytes();
    assert!((LOG_BYTES_MAX..LOG_BYTES_MAX + AHEAD_BYTES_MAX).contains(&bytes(&cluster)), "{}", bytes(&cluster));
    let answered = cluster.replies().len() as u64;
    assert!(answered < all);
    cluster.checkpoint(leader);
    assert!(bytes(&cluster) < LOG_BYTES_MAX);
    for number in answered + 1..=all {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
        cluster.checkpoint(leader);
    }
    cluster.pass(TICK_US);
    cluster.checkpoint(leader);
    assert_eq!(cluster.replies().len() as u64, all);
}

/// The leader's disk is fast, and the follower's is slow.
#[test]
fn a_follower_refuses_appends_while_its_log_is_full() {
    let mut cluster = Cluster::formed();
    let (leader, slow) = (cluster.leader(), cluster.follower());
    let flood = cluster.greet_as(leader, FLOOD);
    let all = 2 * (LOG_BYTES_TAKEN_MAX / LARGE) as u64;
    for number in 1..=all {
        cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
        if number % 100 == 0 {
            cluster.pass(TICK_US);
            cluster.peers.keys().copied().filter(|id| *id != slow).collect::<Vec<_>>().into_iter().for_each(|id| {
                cluster.checkpoint(id);
            });
        }
    }
    assert_eq!(cluster.replies().len() as u64, all, "the others go on");
    let bytes = cluster.machine(slow).here.consensus.log().bytes();
    let most = LOG_BYTES_TAKEN_MAX + 64 * BATCH_BYTES_MAX;
    assert!((LOG_BYTES_TAKEN_MAX..most).contains(&bytes), "{bytes}");
}

/// A new tree begins only when all admitted commands are in the log. During a flood, there may always be more of them
/// than go into the log at once.
#[test]
fn a_new_tree_begins_during_a_flood() {
    let mut cluster = Cluster::formed();
    let (leader, node) = (cluster.leader(), cluster.follower());
    let flood = cluster.greet_as(leader, FLOOD);
    cluster.pass(3_000_000);
    let in_tree = |cluster: &Cluster| cluster.machine(leader).status().tokens.parents.contains_key(&node);
    assert!(in_tree(&cluster));
    cluster.cut.insert(node);
    let mut number = 0;
    while in_tree(&cluster) && number < 8_000 {
        cluster.hold_all_disks();
        for _ in 0..100 {
            number += 1;
            cluster.says_at(leader, FLOOD, ToNode::Commands(vec![large(flood, number)]));
        }
        let queued = cluster.machine(leader).status().queued;
        assert!(queued > 0, "more commands wait than the log takes at once");
        cluster.pass(TICK_US);
        while in_tree(&cluster) && cluster.machine(leader).status().queued > 0 {
            cluster.finish_disks_once();
            cluster.checkpoint(leader);
        }
    }
    assert!(number < 8_000, "four seconds, and it is in the tree");
    cluster.held_disks.clear();
}

/// Every command carries the groups of its user. Many groups take much room, though the commands are small.
#[test]
fn many_groups_make_no_large_entry_and_no_large_message() {
    for at_leader in [true, false] {
        let mut cluster = Cluster::formed();
        let node = if at_leader { cluster.leader() } else { cluster.follower() };
        let session = cluster.greet_as(node, ONE);
        cluster.sent.clear();
        let cred = Cred { uid: 5, gid: 5, groups: Some((1 << 31..(1 << 31) + 30_000).collect()) };
        let all = 100;
        let command = |number| Command { cred: cred.clone(), ..Cluster::mkdir(session, number) };
        cluster.says_at(node, ONE, ToNode::Commands((1..=all).map(command).collect()));
        cluster.pass(1_000_000);
        assert_eq!(cluster.replies(), (1..=all).collect());
        for (_, _, message) in &cluster.sent {
            let bytes = match message {
                ToPeer::Raft(message) => message.entries.iter().map(|entry| entry.data.len()).max().unwrap_or(0),
                ToPeer::Commands(commands) => postcard::to_vec(commands).unwrap().len(),
                _ => 0,
            };
            assert!(bytes < 2 * BATCH_BYTES_MAX, "{bytes} bytes at once");
        }
    }
}

/// The node looks up what each command touches before it admits the command, and everybody waits meanwhile.
#[test]
fn commands_of_many_mounts_are_admitted_in_steps() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let (mounts, each) = (6, SESSION_WINDOW as u64);
    let sessions: Vec<_> = (1..=mounts).map(|conn| (Conn(conn), cluster.greet_as(leader, Conn(conn)))).collect();
    let commands = |session: SessionId| {
        let name = |number| format!("{session}-{number}");
        ToNode::Commands((1..=each).map(|number| Cluster::mkdir_named(session, number, &name(number))).collect())
    };
    let inputs: Vec<Input> =
        sessions.iter().map(|(conn, session)| Input::Mount { conn: *conn, message: commands(*session) }).collect();
    let now = at(cluster.now);
    let machine = &mut cluster.peers.get_mut(&leader).unwrap().machine;
    let outputs = machine.step(now, inputs);
    let waiting = machine.status().copies.waiting;
    assert_eq!(waiting, mounts * each - LOOKED_AT_ONCE as u64);
    assert!(machine.is_behind());
    outputs.into_iter().for_each(|output| cluster.carry_out(leader, output));
    cluster.pass(TICK_US);
    assert_eq!(cluster.machine(leader).status().inodes, mounts * each + 1);
}
