//! Conversations in which the list of nodes changes.

use super::*;
use crate::meta::ops::{Create, SliceRef, Write, WriteAt, WriteData};
use crate::protocol::{NAMES_SERVICES, Speaks};
use crate::types::{MemberChange, Services};
use std::assert_matches;

impl Cluster {
    pub(super) fn orders(&mut self, change: MemberChange) -> Result<NodeId, NoChange> {
        let leader = self.leader();
        self.changed.clear();
        self.peers.get_mut(&leader).unwrap().inbox.push(Input::ChangeMembers { request: 1, change });
        self.settle();
        self.pass(200_000);
        self.changed.iter().find(|(from, _)| *from == leader).expect("an answer").1
    }

    /// Orders that a node joins, and starts the node.
    pub(super) fn joins(&mut self, address: &str) -> NodeId {
        let id = self.orders(MemberChange::Join { address: address.into() }).unwrap();
        let members = self.machine(self.leader()).here.consensus.members().clone();
        self.start_among(id, members, false);
        self.pass(3_000_000);
        id
    }

    /// Removes a node for good, and ends it.
    pub(super) fn removes(&mut self, node: NodeId) {
        self.orders(MemberChange::Leave(node)).unwrap();
        self.pass(500_000);
        self.drained(&[node]);
        self.pass(5_000_000);
        // If there is a new leader, its shell reports the same.
        self.drained(&[node]);
        assert!(self.machine(self.leader()).here.consensus.members().was_removed(node), "node {node} is still there");
        self.peers.remove(&node);
    }

    /// Has the shells of all nodes that are there report that nobody needs the replicas on these nodes, and that they
    /// themselves lack none.
    fn drained(&mut self, nodes: &[NodeId]) {
        for _walk in 0..2 {
            for id in self.there() {
                self.walks(id, 0, nodes);
            }
            self.pass(2_000_000);
        }
    }

    fn walks(&mut self, id: NodeId, lacks: u64, drained: &[NodeId]) {
        let drained = drained.iter().copied().collect();
        self.walked(id, Walk { lacks, drained, ..Walk::default() });
    }

    fn walked(&mut self, id: NodeId, walk: Walk) {
        let began = self.machine(id).reader().applied();
        self.peers.get_mut(&id).unwrap().inbox.push(Input::Walked(Walk { began, ..walk }));
    }

    fn is_away(&self, node: NodeId) -> bool {
        self.machine(self.leader()).here.consensus.members().nodes[&node].away
    }

    /// Returns the nodes that keep a slice, according to the leader's state.
    fn kept_by(&self, id: SliceId) -> Vec<NodeId> {
        let found = self.machine(self.leader()).reader().with_state(|state| state.get(&Key::Slice(id)));
        let Ok(Some(Value::Slice(info))) = found else { panic!("{found:?}") };
        info.nodes
    }

    /// Stores a slice on these nodes, and makes a file that refers to it.
    fn slice_kept_by(&mut self, nodes: impl IntoIterator<Item = u64>) -> SliceId {
        let leader = self.leader();
        let session = self.greet(leader);
        let id = SliceId { session, number: 1 };
        let command = |number, op| ToNode::Commands(vec![Command { session, number, acked: 0, cred: Cred::ROOT, op }]);
        let (dir, name) = (Ino::ROOT, Name::new(b"f").unwrap());
        let create = Create { dir, name, mode: 0o644, exclusive: true, truncate: false, read: true, write: true };
        self.mount_says(leader, command(1, create.into()));
        self.pass(1_000_000);
        let file = Key::Entry(Ino::ROOT, Name::new(b"f").unwrap());
        let found = self.machine(leader).reader().with_state(|state| state.get(&file));
        let Ok(Some(Value::Entry(entry))) = found else { panic!("{found:?}") };
        let data = WriteData::Slice(SliceRef { id, len: 7, nodes: nodes.into_iter().map(NodeId).collect() });
        self.mount_says(leader, command(2, Write { ino: entry.ino, at: WriteAt::End, data, kill_suid: false }.into()));
        self.pass(1_000_000);
        id
    }

    fn replicated(&mut self, node: NodeId, slice: SliceId, instead_of: Option<u64>) {
        let instead_of = instead_of.map(NodeId);
        self.peers.get_mut(&node).unwrap().inbox.push(Input::Replicated { slice, instead_of });
        self.pass(1_000_000);
    }

    fn there(&self) -> Vec<NodeId> {
        self.peers.keys().copied().filter(|id| !self.cut.contains(id)).collect()
    }

    fn has(&self, node: NodeId) -> bool {
        self.machine(self.leader()).here.consensus.members().nodes.contains_key(&node)
    }

    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.machine(self.leader()).here.consensus.voters().to_vec()
    }

    /// Makes a directory through this node, and checks that all nodes that are there have it.
    fn works(&mut self, node: NodeId, session: SessionId, number: u64) {
        self.mount_says(node, ToNode::Commands(vec![Cluster::mkdir(session, number)]));
        self.pass(1_000_000);
        assert!(self.replies().contains(&number), "command {number} was not answered");
        let members = self.machine(self.leader()).here.consensus.members().clone();
        let name = Name::new(format!("d{number}").as_bytes()).unwrap();
        for (id, peer) in self.peers.iter().filter(|(id, _)| members.nodes.contains_key(id) && !self.cut.contains(id)) {
            let found = peer.machine.reader().with_state(|state| state.get(&Key::Entry(Ino::ROOT, name.clone())));
            assert_matches!(found, Ok(Some(_)), "node {id} does not have it");
            assert_eq!(*peer.machine.here.consensus.members(), members, "node {id} has another list");
            let raft = peer.machine.here.consensus.progress().conf().to_conf_state();
            let sorted = |mut numbers: Vec<u64>| {
                numbers.sort_unstable();
                numbers
            };
            let listed = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect::<Vec<_>>();
            assert_eq!(sorted(raft.voters), listed(members.voters()), "node {id}'s Raft counts other voters");
            assert_eq!(sorted(raft.learners), listed(members.learners()));
        }
    }
}

#[test]
fn two_more_nodes_join_and_vote() {
    let mut cluster = Cluster::formed();
    let follower = cluster.follower();
    let session = cluster.greet(follower);
    let fourth = cluster.joins("host:4");
    assert_eq!((fourth, cluster.voters().len()), (NodeId(4), 3));
    cluster.works(follower, session, 1);
    assert!(cluster.machine(fourth).status().member, "it has caught up");
    let fifth = cluster.joins("host:5");
    assert_eq!((fifth, cluster.voters().len()), (NodeId(5), 5));
    cluster.works(follower, session, 2);
    // Any two of five nodes may fail.
    let leader = cluster.leader();
    cluster.cut.extend([leader, if follower == NodeId(1) { NodeId(2) } else { NodeId(1) }]);
    cluster.pass(5_000_000);
    cluster.works(follower, session, 3);
}

#[test]
fn a_dead_node_is_replaced() {
    let mut cluster = Cluster::formed();
    let dead = cluster.follower();
    cluster.cut.insert(dead);
    cluster.pass(2_000_000);
    let mount_at = cluster.follower();
    let session = cluster.greet(mount_at);
    cluster.orders(MemberChange::Leave(dead)).unwrap();
    let new = cluster.joins("host:9");
    assert!(cluster.voters().contains(&new) && cluster.voters().contains(&dead), "{:?}", cluster.voters());
    cluster.drained(&[dead]);
    let staying = cluster.machine(cluster.leader()).here.consensus.members().clone();
    assert!(!staying.nodes.contains_key(&dead) && staying.was_removed(dead));
    cluster.works(mount_at, session, 1);
    // The dead node comes back, and nobody listens to it.
    cluster.cut.clear();
    cluster.pass(5_000_000);
    assert!(cluster.machine(dead).here.consensus.leader().is_none_or(|leader| leader != dead));
    cluster.works(mount_at, session, 2);
}

#[test]
fn a_leader_that_leaves_steps_down_first() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let new = cluster.joins("host:4");
    cluster.orders(MemberChange::Leave(leader)).unwrap();
    cluster.pass(500_000);
    assert!(cluster.voters().contains(&new));
    cluster.drained(&[leader]);
    cluster.pass(5_000_000);
    assert_ne!(cluster.leader(), leader);
    cluster.drained(&[leader]);
    assert!(!cluster.machine(cluster.leader()).here.consensus.members().nodes.contains_key(&leader));
    assert!(cluster.machine(leader).here.consensus.members().was_removed(leader), "it was told");
    let session = cluster.greet(follower);
    cluster.works(follower, session, 1);
}

#[test]
fn no_node_is_removed_before_the_others_have_their_replicas() {
    let mut cluster = Cluster::formed();
    let new = cluster.joins("host:4");
    let leaves = cluster.follower();
    cluster.drained(&[leaves]);
    cluster.orders(MemberChange::Leave(leaves)).unwrap();
    cluster.pass(3_000_000);
    assert!(cluster.has(leaves), "these walks began before the removal");
    let leader = cluster.leader();
    let lacks = |cluster: &Cluster| {
        let peers = cluster.machine(leader).status().peers;
        peers.into_iter().find(|peer| peer.node == new).unwrap().lacks
    };
    assert_eq!(lacks(&cluster), None);
    for id in cluster.there() {
        cluster.walks(id, u64::from(id == new), &[leaves]);
    }
    cluster.pass(3_000_000);
    assert!(cluster.has(leaves), "a node lost its disk, and has not fetched everything again");
    assert_eq!(lacks(&cluster), Some(1));
    let fetching = Fetching { lacks: 1, left_us: Some(7), in_vain: false };
    cluster.peers.get_mut(&new).unwrap().inbox.push(Input::Fetching(fetching));
    cluster.pass(3_000_000);
    let told = cluster.machine(leader).status().peers.into_iter().find(|peer| peer.node == new).unwrap();
    assert_eq!(told.fetching, Some(fetching));
    cluster.cut.insert(new);
    cluster.walks(new, 0, &[leaves]);
    cluster.pass(3_000_000);
    assert!(cluster.has(leaves), "the replicas of an absent node are unknown");
    cluster.cut.clear();
    cluster.pass(3_000_000);
    assert!(!cluster.has(leaves));
}

#[test]
fn a_node_that_is_given_up_is_removed_only_if_it_leaves() {
    let mut cluster = Cluster::formed();
    cluster.joins("host:4");
    let node = cluster.follower();
    let give_up = |cluster: &mut Cluster| {
        let leader = cluster.leader();
        cluster.peers.get_mut(&leader).unwrap().inbox.push(Input::GiveUp(node));
        cluster.pass(3_000_000);
    };
    give_up(&mut cluster);
    assert!(cluster.has(node));
    cluster.orders(MemberChange::Leave(node)).unwrap();
    cluster.pass(3_000_000);
    assert!(cluster.has(node), "that report came before the removal");
    give_up(&mut cluster);
    assert!(!cluster.has(node));
}

#[test]
fn a_new_leader_waits_for_new_walks() {
    let mut cluster = Cluster::formed();
    cluster.joins("host:4");
    let (old, leaves) = (cluster.leader(), cluster.follower());
    cluster.orders(MemberChange::Leave(leaves)).unwrap();
    cluster.pass(500_000);
    for id in cluster.there() {
        cluster.walks(id, u64::from(id == old), &[leaves]);
    }
    cluster.pass(2_000_000);
    cluster.peers.get_mut(&old).unwrap().inbox.push(Input::StepDown);
    cluster.cut.insert(old);
    cluster.pass(5_000_000);
    cluster.cut.clear();
    cluster.pass(5_000_000);
    assert!(cluster.has(leaves), "the old leader lacks something");
    cluster.drained(&[leaves]);
    assert!(!cluster.has(leaves));
}

/// A node comes back to a cluster in which it knows nobody else. The others reach it all the same.
#[test]
fn a_node_that_was_away_finds_a_cluster_of_new_nodes() {
    let mut cluster = Cluster::formed();
    let away = cluster.follower();
    cluster.cut.insert(away);
    cluster.pass(3_000_000);
    let mut old: Vec<NodeId> = cluster.there();
    // The absent node leaves, like a dead one. Otherwise the others could not be removed.
    cluster.orders(MemberChange::Leave(away)).unwrap();
    for address in ["host:4", "host:5", "host:6"] {
        cluster.joins(address);
    }
    for leaves in old.drain(..) {
        cluster.removes(leaves);
    }
    cluster.orders(MemberChange::Stay(away)).unwrap();
    cluster.cut.clear();
    cluster.pass(5_000_000);
    let at = cluster.leader();
    let session = cluster.greet(at);
    cluster.works(at, session, 1);
    assert_eq!(cluster.machine(away).here.consensus.members().nodes.len(), 4);
}

/// Such a node cannot see that the leader has listed its new replicas, and must not take them for spare ones.
#[test]
fn the_clock_of_repair_stands_still_on_a_node_that_is_cut_off() {
    let mut cluster = Cluster::formed();
    let nodes = [cluster.leader(), cluster.follower()];
    let runs = |cluster: &mut Cluster| {
        let before = nodes.map(|node| (node, cluster.machine(node).reader().followed_us()));
        cluster.pass(10_000_000);
        before.map(|(node, before)| cluster.machine(node).reader().followed_us() - before > 3_000_000)
    };
    assert_eq!(runs(&mut cluster), [true, true]);
    cluster.cut.insert(nodes[1]);
    assert_eq!(runs(&mut cluster), [true, false]);
}

#[test]
fn a_silent_node_is_away_until_it_has_caught_up() {
    let mut cluster = Cluster::formed();
    let (mount_at, node) = (cluster.leader(), cluster.follower());
    cluster.cut.insert(node);
    cluster.pass(AWAY_AFTER_US - 2_000_000);
    cluster.cut.clear();
    cluster.pass(3_000_000);
    cluster.cut.insert(node);
    cluster.pass(AWAY_AFTER_US - 2_000_000);
    assert!(!cluster.is_away(node), "never for so long at one time");
    cluster.pass(5_000_000);
    assert!(cluster.is_away(node));
    assert!(cluster.voters().contains(&node), "it votes as before");
    cluster.cut.clear();
    cluster.pass(3_000_000);
    assert!(!cluster.is_away(node));
    let session = cluster.greet(mount_at);
    cluster.works(mount_at, session, 1);
}

#[test]
fn a_node_without_a_vote_asks_the_others_when_its_leader_is_gone() {
    let mut cluster = Cluster::formed();
    let learns = cluster.joins("host:4");
    let leader = cluster.leader();
    cluster.cut.extend([learns, leader]);
    cluster.pass(5_000_000);
    assert_eq!(cluster.machine(learns).here.consensus.leader(), Some(leader), "nobody told it otherwise");
    cluster.sent.clear();
    cluster.pass(3_000_000);
    for other in cluster.there() {
        let greets = |(from, to, message): &(NodeId, NodeId, ToPeer)| {
            (*from, *to) == (learns, other) && matches!(message, ToPeer::Hello { .. })
        };
        assert!((1..=4).contains(&cluster.sent.iter().filter(|sent| greets(sent)).count()), "node {other}");
    }
}

#[test]
fn a_surplus_replica_is_removed_when_all_nodes_have_theirs() {
    let mut cluster = Cluster::formed();
    let fourth = cluster.joins("host:4");
    let leader = cluster.leader();
    let id = cluster.slice_kept_by(1..=4);
    assert_eq!(cluster.kept_by(id).len(), 4);
    let spare = Walk { spare: vec![id], ..Walk::default() };
    for node in cluster.there() {
        cluster.walked(node, Walk { lacks: u64::from(node == fourth), ..spare.clone() });
    }
    cluster.pass(2_000_000);
    cluster.walked(leader, spare.clone());
    cluster.pass(2_000_000);
    assert_eq!(cluster.kept_by(id).len(), 4, "a node lacks a slice, which may be this one");
    cluster.walked(fourth, spare.clone());
    cluster.pass(2_000_000);
    for _twice in 0..2 {
        cluster.walked(leader, spare.clone());
        cluster.pass(2_000_000);
        assert_eq!(cluster.kept_by(id).len(), 3);
    }
    assert_matches!(cluster.spare[..], [(by, spare)] if spare == id && !cluster.kept_by(id).contains(&by));
}

#[test]
fn a_replica_takes_the_place_of_another_only_while_that_one_is_listed() {
    let mut cluster = Cluster::formed();
    let (fourth, fifth) = (cluster.joins("host:4"), cluster.joins("host:5"));
    let id = cluster.slice_kept_by(1..=3);
    cluster.replicated(fourth, id, Some(1));
    assert_eq!(cluster.kept_by(id), [4, 2, 3].map(NodeId));
    assert_eq!(cluster.spare, [(NodeId(1), id)]);
    cluster.replicated(fifth, id, Some(1));
    assert_eq!(cluster.kept_by(id), [4, 2, 3].map(NodeId), "somebody was faster");
    assert_eq!(cluster.spare[1..], [(fifth, id)]);
    cluster.replicated(fourth, id, Some(2));
    assert_eq!(cluster.kept_by(id), [4, 2, 3].map(NodeId), "it has one");
    cluster.replicated(fifth, id, None);
    assert_eq!(cluster.kept_by(id), [4, 2, 3, 5].map(NodeId));
    assert_eq!(cluster.spare.len(), 2);
}

#[test]
fn a_new_replica_is_checked_against_the_current_list_of_nodes() {
    let mut cluster = Cluster::formed();
    let (fourth, fifth) = (cluster.joins("host:4"), cluster.joins("host:5"));
    let id = cluster.slice_kept_by(1..=3);
    cluster.orders(MemberChange::Leave(fourth)).unwrap();
    cluster.replicated(fourth, id, Some(1));
    assert_eq!(cluster.kept_by(id), [1, 2, 3].map(NodeId), "a leaving node replaces no other node");
    assert_eq!(cluster.spare, [(fourth, id)]);
    cluster.orders(MemberChange::Leave(NodeId(3))).unwrap();
    cluster.replicated(fifth, id, Some(1));
    assert_eq!(cluster.kept_by(id), [1, 2, 3, 5].map(NodeId), "there was one too few");
    assert_eq!(cluster.spare.len(), 1);
    let gone = SliceId { number: 9, ..id };
    cluster.replicated(fifth, gone, Some(1));
    assert_eq!(cluster.spare[1..], [(fifth, gone)]);
}

#[test]
fn a_replica_from_before_a_restart_is_not_listed() {
    let mut cluster = Cluster::formed();
    let fourth = cluster.joins("host:4");
    let (leader, id) = (cluster.leader(), cluster.slice_kept_by(1..=3));
    let incarnation = cluster.machine(fourth).here.consensus.config.seed;
    for (incarnation, kept) in [(incarnation + 1, vec![1, 2, 3]), (incarnation, vec![1, 2, 3, 4])] {
        let message = ToPeer::Replicated { slice: id, instead_of: None, incarnation };
        cluster.peers.get_mut(&leader).unwrap().inbox.push(Input::Peer { from: fourth, message });
        cluster.pass(1_000_000);
        assert_eq!(cluster.kept_by(id), kept.into_iter().map(NodeId).collect::<Vec<_>>());
    }
}

#[test]
fn every_node_knows_the_room_on_all_disks_until_one_is_removed() {
    let mut cluster = Cluster::formed();
    let fourth = cluster.joins("host:4");
    let tell = |cluster: &mut Cluster| {
        for node in cluster.there() {
            let space = Input::Space(Space { total: 1 << 40, free: node.0 << 30 });
            cluster.peers.get_mut(&node).unwrap().inbox.push(space);
        }
        cluster.pass(3_000_000);
    };
    tell(&mut cluster);
    let known = |cluster: &Cluster, node: NodeId| -> Vec<u64> {
        cluster.machine(node).reader().spaces().values().map(|space| space.free >> 30).collect()
    };
    for node in cluster.there() {
        assert_eq!(known(&cluster, node), [1, 2, 3, 4], "node {node}");
    }
    cluster.orders(MemberChange::Leave(fourth)).unwrap();
    cluster.drained(&[fourth]);
    tell(&mut cluster);
    assert!(!cluster.has(fourth));
    for node in cluster.there().into_iter().filter(|node| *node != fourth) {
        assert_eq!(known(&cluster, node), [1, 2, 3], "node {node}");
    }
}

/// Node 4 says from its start on that it only computes. In an older version, the list cannot name that.
#[test]
fn all_nodes_know_what_a_node_serves_once_all_speak_a_version_that_can_say_so() {
    const COMPUTE: Services = Services { files: false, ..Services::ALL };
    for (newest, recorded) in [(NAMES_SERVICES - 1, Services::ALL), (NAMES_SERVICES, COMPUTE)] {
        let mut cluster = Cluster::new(0);
        cluster.serves.insert(NodeId(4), COMPUTE);
        cluster.builds = (1..=4).map(|id| (NodeId(id), Speaks { oldest: 10, newest })).collect();
        (1..=3).for_each(|id| cluster.start(NodeId(id), 3));
        cluster.pass(2_000_000);
        let fourth = cluster.joins("host:4");
        let served = |cluster: &Cluster, by: NodeId| {
            cluster.machine(by).here.consensus.members().nodes.values().map(|node| node.serves).collect::<Vec<_>>()
        };
        let expected = [Services::ALL, Services::ALL, Services::ALL, recorded];
        for node in cluster.there() {
            assert_eq!(served(&cluster, node), expected, "node {node} in version {newest}");
        }
        // A new leader does not forget it before the node reports again.
        let leader = cluster.leader();
        cluster.cut.extend([fourth, leader]);
        cluster.pass(5_000_000);
        assert_eq!(served(&cluster, cluster.leader()), expected);
    }
}

#[test]
fn an_impossible_change_is_refused() {
    let mut cluster = Cluster::formed();
    assert_eq!(cluster.orders(MemberChange::Leave(NodeId(8))), Err(NoChange::Unknown(NodeId(8))));
    let follower = cluster.follower();
    cluster.changed.clear();
    let join = MemberChange::Join { address: "host:4".into() };
    let request = Input::ChangeMembers { request: 1, change: join };
    cluster.peers.get_mut(&follower).unwrap().inbox.push(request);
    cluster.pass(500_000);
    assert!(cluster.changed.is_empty(), "only a leader takes orders");
    assert_eq!(cluster.machine(follower).here.consensus.members().nodes.len(), 3);
    cluster.orders(MemberChange::Leave(follower)).unwrap();
    cluster.orders(MemberChange::Stay(follower)).unwrap();
    cluster.drained(&[follower]);
    assert_eq!(cluster.voters().len(), 3, "it stays after all");
}

#[test]
fn a_distant_node_is_back_although_many_entries_are_always_on_their_way() {
    let mut cluster = Cluster::formed();
    let (leader, distant) = (cluster.leader(), cluster.follower());
    cluster.cut.insert(distant);
    cluster.pass(AWAY_AFTER_US + 5_000_000);
    let session = cluster.greet(leader);
    assert!(cluster.is_away(distant));
    cluster.cut.clear();
    cluster.held_disks.insert(distant);
    let (mut numbers, until) = (1.., cluster.now + 3_000_000);
    while cluster.is_away(distant) {
        assert!(cluster.now < until, "the node stays away");
        for number in numbers.by_ref().take(150) {
            let command = Command { acked: number - 1, ..Cluster::mkdir(session, number) };
            cluster.mount_says(leader, ToNode::Commands(vec![command]));
        }
        cluster.pass(TICK_US);
        cluster.finish_disk(distant);
    }
}
