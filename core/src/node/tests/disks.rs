//! Disks that lag, hang, fill up or are lost.

use super::*;
use crate::meta::Key;
use std::assert_matches;

#[test]
fn a_leader_whose_disk_lags_goes_on_with_the_others_disks() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.greet(follower);
    let stored = |cluster: &Cluster| cluster.peers[&leader].disk.read().unwrap().0.len();
    let before = stored(&cluster);
    cluster.held_disks.insert(leader);
    cluster.mount_says(follower, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.pass(300_000);
    assert_eq!(cluster.replies(), BTreeSet::from([1]), "the followers are a majority");
    assert!(cluster.reads(leader));
    assert_eq!(cluster.machine(leader).status().inodes, 2, "and it answers with what they have");
    // The state store gets its changes once a second.
    cluster.pass(1_000_000);
    assert_eq!(stored(&cluster), before, "but its state does not get ahead of its log");
    cluster.held_disks.clear();
    cluster.finish_disk(leader);
    cluster.pass(TICK_US);
    assert!(stored(&cluster) > before);
}

#[test]
fn a_node_that_stops_stores_its_last_changes_if_its_log_has_them() {
    for lags in [false, true] {
        let mut cluster = Cluster::formed();
        let leader = cluster.leader();
        let session = cluster.greet(leader);
        cluster.held_disks.extend(lags.then_some(leader));
        cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
        assert_eq!(cluster.replies(), BTreeSet::from([1]));
        let last = cluster.peers.remove(&leader).unwrap().machine.stop();
        let is_name = |(key, _): (&Key, _)| matches!(key, Key::Entry(..));
        assert_eq!(matches!(last, Some(Output::Store { changes, .. }) if changes.iter().any(is_name)), !lags);
    }
}

#[test]
fn a_leader_whose_disk_hangs_does_not_fill_its_memory() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let session = cluster.greet(leader);
    cluster.held_disks.insert(leader);
    let last = |cluster: &Cluster| cluster.machine(leader).here.consensus.last_index();
    let before = last(&cluster);
    for number in 1..=600 {
        cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
    }
    assert!((200..300).contains(&(last(&cluster) - before)), "{} entries wait for the disk", last(&cluster) - before);
    cluster.held_disks.clear();
    cluster.finish_disk(leader);
    cluster.pass(TICK_US);
    assert_eq!(cluster.replies().len(), 600, "waiting commands go on when the disk does");
}

#[test]
fn a_leader_with_a_hanging_disk_hands_over_to_a_healthy_node() {
    let mut cluster = Cluster::formed();
    let (hangs, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.greet(follower);
    cluster.held_disks.insert(hangs);
    for number in 1..=4 {
        cluster.mount_says(follower, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
        cluster.pass(1_000_000);
    }
    assert_ne!(cluster.leader(), hangs);
    assert_eq!(cluster.replies().len(), 4);
    // The node follows, and does not lead again before its disk works, even if it is needed.
    cluster.cut.insert(cluster.leader());
    cluster.pass(10_000_000);
    assert!(!cluster.machine(hangs).leads());
    cluster.held_disks.clear();
    cluster.finish_disk(hangs);
    cluster.pass(5_000_000);
    cluster.leader();
}

/// If the node stayed in the tree, the others would wait for its tokens for as long as its disk hangs.
#[test]
fn a_follower_whose_disk_hangs_leaves_the_tree_and_is_left_by_its_mounts() {
    let mut cluster = Cluster::formed();
    let (leader, hangs) = (cluster.leader(), cluster.follower());
    cluster.pass(3_000_000);
    let in_tree = |cluster: &Cluster| cluster.machine(leader).status().tokens.parents.contains_key(&hangs);
    assert!(in_tree(&cluster));
    let session = cluster.greet(hangs);
    cluster.held_disks.insert(hangs);
    cluster.mount_says(hangs, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.pass(4_000_000);
    assert!(!in_tree(&cluster));
    assert_eq!(cluster.machine(hangs).status().leader, None, "so its mounts go elsewhere");
    cluster.held_disks.clear();
    cluster.finish_disk(hangs);
    cluster.pass(4_000_000);
    assert!(in_tree(&cluster));
    assert_eq!(cluster.machine(hangs).status().leader, Some(leader));
}

#[test]
fn a_leader_whose_disk_hangs_stays_if_the_others_are_no_majority() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let session = cluster.greet(leader);
    cluster.held_disks.insert(leader);
    cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    let gone = cluster.follower();
    cluster.cut.insert(gone);
    cluster.pass(1_300_000);
    for _ in 0..4 {
        assert!(cluster.machine(leader).leads());
        cluster.pass(1_000_000);
    }
}

#[test]
fn the_leader_stays_if_all_disks_hang() {
    let mut cluster = Cluster::formed();
    let leader = cluster.leader();
    let session = cluster.greet(leader);
    cluster.held_disks.extend(cluster.peers.keys().copied().collect::<Vec<_>>());
    cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.pass(6_000_000);
    assert_eq!(cluster.leader(), leader);
    assert_eq!(cluster.replies().len(), 0);
    assert!(cluster.reads(leader), "existing data can be read");
    for id in std::mem::take(&mut cluster.held_disks) {
        cluster.finish_disk(id);
    }
    cluster.pass(100_000);
    assert_eq!(cluster.replies().len(), 1);
}

#[test]
fn growth_is_refused_when_no_majority_has_room() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let third = cluster.peers.keys().copied().find(|id| *id != leader && *id != follower).unwrap();
    let session = cluster.greet(leader);
    let mut number = 0;
    let mut answers = |cluster: &mut Cluster, op: Op| {
        number += 1;
        let command = Command { session, number, acked: number - 1, cred: Cred::ROOT, op };
        cluster.mounts.clear();
        cluster.mount_says(leader, ToNode::Commands(vec![command]));
        cluster.pass(100_000);
        let reply = |(_, _, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Replies(replies) => replies.first().map(|(_, reply)| reply.clone()),
            _ => None,
        };
        cluster.mounts.iter().find_map(reply).expect("a reply")
    };
    let mkdir = |name: &str| Cluster::mkdir_named(session, 1, name).op;
    let reserve = |len| {
        let how = FallocateHow::Allocate;
        Op::Fallocate(Fallocate { ino: Ino::ROOT, offset: 0, len, how, keep_size: true })
    };
    // The space on the disks is unknown, but the counter of reserved bytes has a limit.
    assert_eq!(answers(&mut cluster, reserve(1 << 50)), Reply::Failed(Errno::EISDIR), "it got so far");
    assert_eq!(answers(&mut cluster, reserve((1 << 63) - 1)), Reply::Failed(Errno::ENOSPC));
    let room = |cluster: &mut Cluster, id: NodeId, free: u64| {
        let space = Input::Space(Space { total: 1 << 40, free });
        cluster.peers.get_mut(&id).unwrap().inbox.push(space);
        cluster.pass(1_500_000);
    };
    for id in [leader, follower, third] {
        room(&mut cluster, id, 1 << 39);
    }
    assert_eq!(answers(&mut cluster, reserve(1 << 39)), Reply::Failed(Errno::EISDIR));
    assert_eq!(answers(&mut cluster, reserve(1 << 41)), Reply::Failed(Errno::ENOSPC), "more than all disks");
    room(&mut cluster, follower, 1 << 20);
    assert_matches!(answers(&mut cluster, mkdir("a")), Reply::Done(_), "two have room");
    cluster.cut.insert(third);
    cluster.pass(1_500_000);
    assert_matches!(answers(&mut cluster, mkdir("a2")), Reply::Done(_), "a node is silent for a moment");
    for _ in 0..5 {
        room(&mut cluster, leader, 1 << 39);
        cluster.mount_says(leader, ToNode::Alive);
    }
    assert_eq!(answers(&mut cluster, mkdir("b")), Reply::Failed(Errno::ENOSPC), "one of the two that are there");
    let stored_on = |nodes| {
        let data = WriteData::Slice(SliceRef { id: SliceId { session, number: 1 }, len: 1, nodes });
        Op::Write(Write { ino: Ino::ROOT, at: WriteAt::End, data, kill_suid: false })
    };
    assert_eq!(answers(&mut cluster, stored_on(vec![leader])), Reply::Failed(Errno::ENOSPC));
    let got_so_far = Reply::Failed(Errno::EISDIR);
    assert_eq!(answers(&mut cluster, stored_on(vec![leader, third])), got_so_far, "the third is back");
    cluster.cut.clear();
    cluster.pass(1_500_000);
    assert_matches!(answers(&mut cluster, mkdir("b")), Reply::Done(_));
    room(&mut cluster, third, 1 << 20);
    assert_eq!(answers(&mut cluster, mkdir("c")), Reply::Failed(Errno::ENOSPC));
    let rmdir = Op::Rmdir(crate::meta::ops::Rmdir { dir: Ino::ROOT, name: Name::new(b"a").unwrap() });
    assert_matches!(answers(&mut cluster, rmdir), Reply::Done(_), "a command that frees room is accepted");
}

#[test]
fn no_mount_works_ahead_while_the_latest_writes_may_have_taken_the_room() {
    use crate::limits::{INLINE_WRITE_MAX, ROOM_TO_WORK_AHEAD, SLICE_MAX};
    use crate::meta::ops::{CreateWhole, GetTerms, Mknod, SliceRef, Write, WriteAt, WriteData};
    let mut cluster = Cluster::delegating();
    let (leader, nodes) = (cluster.leader(), Vec::from_iter(cluster.peers.keys().copied()));
    let session = cluster.greet(leader);
    let gives_lease = |cluster: &mut Cluster| {
        let space = Space { total: 1 << 40, free: ROOM_TO_WORK_AHEAD + INLINE_WRITE_MAX as u64 };
        cluster.peers.values_mut().for_each(|peer| peer.inbox.push(Input::Space(space)));
        cluster.pass(2_500_000);
        cluster.mounts.clear();
        cluster.mount_says(leader, ToNode::Ask { id: 1, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
        let terms = cluster.mounts.iter().find_map(|(_, _, message)| match message {
            ToMount::Answer { reply: Reply::Done(Answer::Terms(terms)), .. } => Some(terms),
            _ => None,
        });
        terms.expect("the leader answers").lasts > 0
    };
    assert!(gives_lease(&mut cluster));
    let file = Mknod { dir: Ino::ROOT, name: Name::first(), kind: crate::types::Kind::File, mode: 0o666, rdev: 0 };
    let data = WriteData::Slice(SliceRef { id: SliceId { session, number: 1 }, len: SLICE_MAX as u32, nodes });
    let write = Write { ino: Ino(2), at: WriteAt::End, data, kill_suid: false };
    let (name, data) = (crate::meta::testing::name("whole"), vec![0; INLINE_WRITE_MAX].into());
    let whole = CreateWhole { dir: Ino::ROOT, name, mode: 0o666, mtime: Stamp::default(), data };
    for (number, op, takes_room) in [(1, file.into(), false), (2, write.into(), true), (3, whole.into(), true)] {
        cluster.mount_says(leader, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, number) }]));
        assert_eq!([gives_lease(&mut cluster), gives_lease(&mut cluster)], [!takes_room, true], "command {number}");
    }
}

#[test]
fn an_append_is_acknowledged_only_when_it_is_on_disk() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.greet(leader);
    cluster.held_disks.insert(follower);
    cluster.sent.clear();
    cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    let last = cluster.machine(leader).here.consensus.last_index();
    let acknowledged = |cluster: &Cluster| {
        let says = |(from, _, m): &(NodeId, NodeId, ToPeer)| match m {
            ToPeer::Raft(m) => {
                *from == follower && m.get_msg_type() == MessageType::MsgAppendResponse && m.index >= last
            }
            _ => false,
        };
        cluster.sent.iter().any(says)
    };
    assert!(!acknowledged(&cluster));
    cluster.held_disks.clear();
    cluster.finish_disk(follower);
    cluster.settle();
    assert!(acknowledged(&cluster));
}

#[test]
fn a_node_that_lost_its_disk_votes_only_when_it_has_caught_up() {
    let mut cluster = Cluster::formed();
    let (leader, lost) = (cluster.leader(), cluster.follower());
    cluster.start(lost, 3);
    cluster.cut.insert(leader);
    cluster.pass(5_000_000);
    let others = cluster.peers.iter().filter(|(id, _)| **id != leader);
    assert!(others.clone().all(|(_, p)| !p.machine.leads()), "a node that forgot its vote took part in an election");
    assert!(!cluster.machine(lost).status().member);
    cluster.cut.clear();
    cluster.pass(5_000_000);
    let leader = cluster.leader();
    assert!(cluster.machine(lost).status().member);
    assert_eq!(cluster.machine(lost).status().applied, cluster.machine(leader).status().applied);
}

/// The node applies entries that are only on the others' disks yet, and may vote only when they are on its own.
#[test]
fn a_node_that_lost_its_disk_votes_only_when_what_it_caught_up_with_is_durable() {
    let mut cluster = Cluster::formed();
    let (leader, lost) = (cluster.leader(), cluster.follower());
    cluster.start(lost, 3);
    cluster.held_disks.insert(lost);
    let last = |cluster: &Cluster, id| cluster.machine(id).here.consensus.last_index();
    for _ in 0..200 {
        cluster.pass(TICK_US);
        if last(&cluster, lost) < last(&cluster, leader) {
            cluster.finish_disk(lost);
        }
    }
    let applied = |id| cluster.machine(id).status().applied;
    assert_eq!(applied(lost), applied(leader), "it has caught up");
    assert!(!cluster.machine(lost).status().member);
    cluster.held_disks.clear();
    cluster.finish_disk(lost);
    cluster.pass(100_000);
    assert!(cluster.machine(lost).status().member);
}

/// A node that has lost its disk, and hears from a new leader only what a test says.
struct Emptied {
    cluster: Cluster,
    leader: NodeId,
    node: NodeId,
    term: u64,
    /// The term of the node's last entry.
    last_term: u64,
}

impl Emptied {
    fn new() -> Emptied {
        let mut cluster = Cluster::formed();
        let (leader, node) = (cluster.leader(), cluster.follower());
        cluster.deaf.insert(node);
        cluster.start(node, 3);
        cluster.pass(200_000);
        cluster.cut.insert(node);
        let term = cluster.machine(leader).here.consensus.term() + 1;
        Emptied { cluster, leader, node, term, last_term: 0 }
    }

    /// Gives the node a message with entries of these terms, which follow its log.
    fn hears(&mut self, msg_type: MessageType, terms: &[u64], commit: u64) -> &consensus::Consensus {
        let index = self.cluster.machine(self.node).here.consensus.last_index();
        let entries =
            (index + 1..).zip(terms).map(|(index, &term)| Entry { index, term, ..Entry::default() }).collect();
        let (from, to, term, log_term) = (self.leader.0, self.node.0, self.term, self.last_term);
        self.last_term = terms.last().copied().unwrap_or(log_term);
        let message = Message { msg_type, from, to, term, index, log_term, entries, commit, ..Message::default() };
        let message = ToPeer::Raft(Box::new(message));
        self.cluster.peers.get_mut(&self.node).unwrap().inbox.push(Input::Peer { from: self.leader, message });
        self.cluster.pass(200_000);
        &self.cluster.machine(self.node).here.consensus
    }
}

/// The node may have acknowledged later entries, and the last leader may have committed them.
#[test]
fn a_node_that_lost_its_disk_does_not_go_by_the_commit_index_of_an_earlier_term() {
    let mut node = Emptied::new();
    let (old, new) = (node.term - 1, node.term);
    assert!(!node.hears(MessageType::MsgAppend, &[old], 1).is_member());
    assert!(node.hears(MessageType::MsgAppend, &[old, new], 3).is_member());
}

/// The disk may have lost the write that replaced these entries.
#[test]
fn a_heartbeat_commits_nothing_on_a_node_that_has_not_caught_up() {
    let mut node = Emptied::new();
    let old = node.term - 1;
    assert_eq!(node.hears(MessageType::MsgAppend, &[old, old], 0).last_index(), 2);
    node.term += 1;
    assert_eq!(node.hears(MessageType::MsgHeartbeat, &[], 2).committed(), 0);
}

/// Seed 4015343: the node got everything as a snapshot, and Raft had nothing more to send to it.
#[test]
fn a_node_that_fetched_all_there_is_votes_though_nothing_follows() {
    let mut cluster = Cluster::formed();
    let (leader, lost) = (cluster.leader(), cluster.follower());
    let session = cluster.greet(leader);
    cluster.cut.insert(lost);
    for number in 1..=10 {
        cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
    }
    cluster.mount_says(leader, ToNode::Goodbye);
    cluster.pass(1_000_000);
    let applied = cluster.machine(leader).status().applied;
    let peer = cluster.peers.get_mut(&leader).unwrap();
    peer.machine.keep_log_tail(0, 0);
    peer.inbox.push(Input::Checkpointed(applied));
    cluster.pass(100_000);
    cluster.start(lost, 3);
    cluster.cut.clear();
    // The append with the commit index gets lost.
    cluster.state_is_fetched = true;
    cluster.pass(3_000_000);
    assert!(!cluster.machine(lost).status().member);
    cluster.no_appends.clear();
    cluster.pass(3_000_000);
    assert_eq!(cluster.machine(lost).status().applied, applied, "nothing followed");
    assert!(cluster.machine(lost).status().member);
}

#[test]
fn a_follower_catches_up_though_the_log_is_compacted_while_it_fetches_the_state() {
    let mut cluster = Cluster::formed();
    let (leader, behind) = (cluster.leader(), cluster.follower());
    let (session, mut numbers) = (cluster.greet(leader), 1..);
    let mut work_for = |cluster: &mut Cluster, seconds| {
        for number in numbers.by_ref().take(seconds) {
            cluster.mount_says(leader, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
            cluster.pass(1_000_000);
            let peer = cluster.peers.get_mut(&leader).unwrap();
            peer.machine.keep_log_tail(0, 1 << 20);
            peer.inbox.push(Input::Checkpointed(peer.machine.here.consensus.log().stored.0));
        }
    };
    let oldest = |cluster: &Cluster| cluster.machine(leader).here.consensus.log().all().next().map(|entry| entry.index);
    cluster.cut.insert(behind);
    work_for(&mut cluster, 15);
    cluster.cut.clear();
    cluster.pass(1_000_000);
    assert!(cluster.machine(behind).here.consensus.is_fetching());
    let stored = cluster.machine(leader).here.consensus.log().stored;
    let state = cluster.peers[&leader].disk.read().unwrap().clone();

    work_for(&mut cluster, 30);
    let peer = cluster.peers.get_mut(&behind).unwrap();
    *peer.disk.write().unwrap() = state;
    peer.inbox.push(Input::SnapshotFetched(Some(stored)));
    work_for(&mut cluster, 15);
    let applied = cluster.machine(leader).status().applied;
    assert_eq!(cluster.machine(behind).status().applied, applied, "a second fetch would never end here");
    assert!(oldest(&cluster).is_none_or(|oldest| oldest + 10 > applied), "the leader keeps no more");
}

#[test]
fn the_only_voter_is_elected_once_its_log_is_synced() {
    let mut cluster = Cluster::new(1);
    cluster.pass(2_000_000);
    let node = cluster.leader();
    let session = cluster.greet(node);
    cluster.held_disks.insert(node);
    cluster.mount_says(node, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.peers.get_mut(&node).unwrap().inbox.push(Input::StepDown);
    cluster.pass(2_000_000);
    cluster.held_disks.clear();
    cluster.finish_disk(node);
    cluster.pass(3_000_000);
    assert_eq!(cluster.machine(cluster.leader()).status().inodes, 2);
}
