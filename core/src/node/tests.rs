//! A small cluster in one thread. Messages arrive at once unless a link is cut, and disks finish at once unless they
//! are held.

mod breaks;
mod copies;
mod crowding;
mod dates;
mod delegations;
mod disks;
mod fairness;
mod freezing;
mod hostile;
mod lies;
mod members;
mod merging;
mod offers;
mod parted;
mod reaping;
mod revocations;
mod sessions;
mod tokens;
mod versions;
mod votes;

use super::*;
use crate::limits::{EXTENTS_AT_ONCE, TOKENS_KEPT};
use crate::meta::ops::{Fallocate, FallocateHow, GetAttr, Mkdir, SliceRef, Write, WriteAt, WriteData};
use crate::meta::{Answer, Key, Memory, Op, Query, Store, Value};
use crate::protocol::{Batch, Item, Speaks, ToPeer, Unspoken, Written, encode_batch};
use crate::session::{Command, Reply, ToMount, ToNode};
use crate::types::{
    ClusterId, Cred, Errno, Fetching, Members, Name, NoChange, Owner, Services, SessionId, SliceId, Space, Stamp,
};
use crate::upkeep::{MergeOrder, MergeRule, Merged, Walk};
use crate::view::Frozen;
use consensus::{LEASE_US, LOG_BYTES_MAX, LOG_BYTES_SOON, LOG_BYTES_TAKEN_MAX};
use raft::eraftpb::{Entry, HardState, Message, MessageType};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, RwLock};

type Disk = RwLock<Memory>;

struct Peer {
    machine: NodeMachine,
    disk: Arc<Disk>,
    inbox: Vec<Input>,
    /// Writes that the disk has not finished.
    unsynced: Vec<u64>,
}

struct Cluster {
    topology: Topology,
    peers: BTreeMap<NodeId, Peer>,
    now: u64,
    /// The errors of the nodes' times of day, in seconds.
    dates_off_by: BTreeMap<NodeId, i64>,
    cut: BTreeSet<NodeId>,
    /// Links between two nodes that are cut. Each is listed in one direction only.
    cut_links: BTreeSet<(NodeId, NodeId)>,
    /// Nodes that do not get Raft's messages.
    deaf: BTreeSet<NodeId>,
    /// Nodes that do not get Raft's appends.
    no_appends: BTreeSet<NodeId>,
    /// If true, a node that has to fetch the state gets it at once, and gets no appends from then on. Otherwise the
    /// fetch never ends.
    state_is_fetched: bool,
    held_disks: BTreeSet<NodeId>,
    mounts: Vec<(NodeId, Conn, ToMount)>,
    sent: Vec<(NodeId, NodeId, ToPeer)>,
    /// The outcomes of orders to break locks, each with the node that reported it.
    broke: Vec<(NodeId, u64, Reply)>,
    frozen: Vec<(NodeId, u64, Option<Frozen>)>,
    /// The outcomes of orders to change the list of nodes, each with the node that reported it.
    changed: Vec<(NodeId, Result<NodeId, NoChange>)>,
    spare: Vec<(NodeId, SliceId)>,
    orders: Vec<(NodeId, MergeOrder)>,
    dropped: Vec<(NodeId, SliceId)>,
    /// The builds of the nodes. A node that is not listed has the first one.
    builds: BTreeMap<NodeId, Speaks>,
    /// The services of the nodes. A node that is not listed offers all.
    serves: BTreeMap<NodeId, Services>,
    /// Nodes that stopped because they need another build.
    stopped: BTreeMap<NodeId, (Peer, Unspoken)>,
}

fn at(now: u64) -> Now {
    Now { mono: now, real: Stamp::from_nanos(i128::from(now) * 1000) }
}

fn empty(disk: &Arc<Disk>) -> Recovered {
    Recovered {
        imported_over: None,
        member: false,
        hard_state: HardState::default(),
        start: (0, 0),
        entries: Vec::new(),
        base: disk.clone(),
        stored: (0, 0),
    }
}

impl Cluster {
    fn new(nodes: u64) -> Cluster {
        Cluster::with(nodes, Topology::default())
    }

    fn with(nodes: u64, topology: Topology) -> Cluster {
        let mut cluster = Cluster {
            topology,
            peers: BTreeMap::new(),
            now: 1_000_000,
            dates_off_by: BTreeMap::new(),
            cut: BTreeSet::new(),
            cut_links: BTreeSet::new(),
            deaf: BTreeSet::new(),
            no_appends: BTreeSet::new(),
            state_is_fetched: false,
            held_disks: BTreeSet::new(),
            mounts: Vec::new(),
            sent: Vec::new(),
            broke: Vec::new(),
            frozen: Vec::new(),
            changed: Vec::new(),
            spare: Vec::new(),
            orders: Vec::new(),
            dropped: Vec::new(),
            builds: BTreeMap::new(),
            serves: BTreeMap::new(),
            stopped: BTreeMap::new(),
        };
        for id in 1..=nodes {
            cluster.start(NodeId(id), nodes);
        }
        cluster
    }

    /// Returns a cluster of three nodes, one of which leads.
    fn formed() -> Cluster {
        let mut cluster = Cluster::new(3);
        cluster.pass(2_000_000);
        cluster
    }

    /// Starts a node with an empty disk.
    fn start(&mut self, id: NodeId, nodes: u64) {
        self.start_as_founder(id, Members::founding((1..=nodes).map(|id| (NodeId(id), format!("host:{id}")))));
    }

    fn start_as_founder(&mut self, id: NodeId, members: Members) {
        self.start_among(id, members, true);
    }

    fn start_among(&mut self, id: NodeId, members: Members, is_founder: bool) {
        let disk = Arc::new(Disk::default());
        let config = self.config(id, members, is_founder);
        let machine = NodeMachine::new(config, empty(&disk), at(self.now)).unwrap();
        self.peers.insert(id, Peer { machine, disk, inbox: Vec::new(), unsynced: Vec::new() });
    }

    fn config(&self, id: NodeId, members: Members, is_founder: bool) -> Config {
        Config {
            id,
            is_founder,
            members,
            seed: id.0 * 77 + self.now,
            cluster: ClusterId(id.0 + 100),
            founder: FOUNDER,
            topology: self.topology.clone(),
            away_after_us: AWAY_AFTER_US,
            serves: self.serves.get(&id).copied().unwrap_or_default(),
            merge: MergeRule::default(),
            speaks: self.builds.get(&id).copied().unwrap_or(FIRST_BUILD),
            extents_at_once: EXTENTS_AT_ONCE,
            tokens_kept: TOKENS_KEPT,
        }
    }

    /// Lets time pass, tick by tick.
    fn pass(&mut self, us: u64) {
        let end = self.now + us;
        while self.now < end {
            self.now += TICK_US;
            for peer in self.peers.values_mut() {
                peer.inbox.push(Input::Tick);
            }
            self.settle();
        }
    }

    /// Delivers everything that was sent.
    fn settle(&mut self) {
        while let Some(id) = self.peers.iter().find(|(_, p)| !p.inbox.is_empty()).map(|(id, _)| *id) {
            let mut now = at(self.now);
            now.real.secs += self.dates_off_by.get(&id).unwrap_or(&0);
            let Some(peer) = self.peers.get_mut(&id) else { return };
            let inputs = std::mem::take(&mut peer.inbox);
            for output in peer.machine.step(now, inputs) {
                self.carry_out(id, output);
            }
            while let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.machine.is_behind()) {
                for output in peer.machine.catch_up(now) {
                    self.carry_out(id, output);
                }
            }
        }
    }

    fn carry_out(&mut self, id: NodeId, output: Output) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        match output {
            Output::Persist(write) => {
                peer.unsynced.push(write.number);
                if !self.held_disks.contains(&id) {
                    self.finish_disk(id);
                }
            }
            Output::Store { index, changes, .. } => {
                let changes = changes.iter().map(|(key, value)| (key.clone(), value.clone()));
                peer.disk.write().unwrap().apply(changes);
                peer.inbox.push(Input::Stored(index));
            }
            Output::FetchSnapshot { from } if self.state_is_fetched => {
                self.no_appends.insert(id);
                let (stored, state) = {
                    let from = &self.peers[&from];
                    (from.machine.here.consensus.log().stored, from.disk.read().unwrap().clone())
                };
                let Some(peer) = self.peers.get_mut(&id) else { return };
                *peer.disk.write().unwrap() = state;
                peer.inbox.push(Input::SnapshotFetched(Some(stored)));
            }
            Output::BecomeMember => peer.inbox.push(Input::MemberRecorded),
            Output::Mount { conn, message } => self.mounts.push((id, conn, message)),
            Output::Peer { to, message } => {
                self.sent.push((id, to, message.clone()));
                let is_append = |m: &Message| m.get_msg_type() == MessageType::MsgAppend;
                let unheard = |m: &Message| self.deaf.contains(&to) || (self.no_appends.contains(&to) && is_append(m));
                let heard = !matches!(&message, ToPeer::Raft(message) if unheard(message));
                let links = &self.cut_links;
                if !self.cut.contains(&id)
                    && !self.cut.contains(&to)
                    && !links.contains(&(id, to))
                    && !links.contains(&(to, id))
                    && heard
                    && let Some(to) = self.peers.get_mut(&to)
                {
                    to.inbox.push(Input::Peer { from: id, message });
                }
            }
            Output::Frozen { request, state } => self.frozen.push((id, request, state)),
            Output::Broke { request, reply } => self.broke.push((id, request, reply)),
            Output::MembersChanged { outcome, .. } => self.changed.push((id, outcome)),
            Output::Merge(order) => self.orders.push((id, order)),
            Output::DropSlices(ids) => self.dropped.extend(ids.into_iter().map(|slice| (id, slice))),
            Output::SpareReplica(slice) => self.spare.push((id, slice)),
            Output::StopUnspoken(unspoken) => {
                let peer = self.peers.remove(&id).expect("it is there");
                self.stopped.insert(id, (peer, unspoken));
            }
            Output::Stop(why) => panic!("node {id} stops: {why}"),
            _ => {}
        }
    }

    fn finish_disk(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && let Some(last) = peer.unsynced.drain(..).next_back()
        {
            peer.inbox.push(Input::Persisted(last));
        }
    }

    fn machine(&self, id: NodeId) -> &NodeMachine {
        &self.peers[&id].machine
    }

    /// Returns the node that believes that it leads, and checks that there is only one. Nodes that are cut off do not
    /// count.
    fn leader(&self) -> NodeId {
        let leads = |(id, p): (&NodeId, &Peer)| (p.machine.leads() && !self.cut.contains(id)).then_some(*id);
        let leaders: Vec<NodeId> = self.peers.iter().filter_map(leads).collect();
        assert_eq!(leaders.len(), 1, "{leaders:?} lead");
        leaders[0]
    }

    fn follower(&self) -> NodeId {
        let leader = self.leader();
        self.peers.keys().copied().find(|id| *id != leader && !self.cut.contains(id)).unwrap()
    }

    fn mount_says(&mut self, node: NodeId, message: ToNode) {
        self.says_at(node, Conn(9), message);
    }

    fn greet(&mut self, node: NodeId) -> SessionId {
        self.mount_says(node, ToNode::Hello { session: None, client: "host:/mnt".into(), nonce: 4, link: 1 });
        self.pass(200_000);
        let welcome = |(_, _, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Welcome { session, .. } => Some(*session),
            _ => None,
        };
        self.mounts.iter().find_map(welcome).expect("a welcome")
    }

    fn mkdir(session: SessionId, number: u64) -> Command {
        Cluster::mkdir_named(session, number, &format!("d{number}"))
    }

    fn mkdir_named(session: SessionId, number: u64, name: &str) -> Command {
        let name = Name::new(name.as_bytes()).unwrap();
        let op = Op::Mkdir(Mkdir { dir: Ino::ROOT, name, mode: 0o755 });
        Command { session, number, acked: 0, cred: Cred::ROOT, op }
    }

    /// Returns the numbers of the commands that were answered. The leader's reply and the follower's own may both come.
    fn replies(&self) -> BTreeSet<u64> {
        let numbers = |(_, _, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Replies(replies) => replies.iter().map(|(n, _)| *n).collect(),
            _ => Vec::new(),
        };
        self.mounts.iter().flat_map(numbers).collect()
    }

    fn reads(&self, id: NodeId) -> bool {
        let query = Query::GetAttr(GetAttr { ino: Ino::ROOT });
        self.machine(id).reader().ask(|| self.now, &Cred::ROOT, &query).is_some()
    }
}

const AWAY_AFTER_US: u64 = 30_000_000;
const FIRST_BUILD: Speaks = Speaks { oldest: 10, newest: 10 };
const FOUNDER: Owner = Owner { uid: 1000, gid: 100 };

#[test]
fn the_root_belongs_to_the_founder() {
    let cluster = Cluster::formed();
    for peer in cluster.peers.values() {
        peer.machine.reader().with_state(|state| match state.get(&Key::Inode(Ino::ROOT)) {
            Ok(Some(Value::Inode(root))) => assert_eq!((root.uid, root.gid), (FOUNDER.uid, FOUNDER.gid)),
            other => panic!("{other:?}"),
        });
    }
}

#[test]
fn a_cluster_forms_and_elects_one_leader() {
    let cluster = Cluster::formed();
    cluster.leader();
    for peer in cluster.peers.values() {
        let status = peer.machine.status();
        assert!(status.member && status.applied > 0 && status.cluster.is_some(), "{status:?}");
    }
}

#[test]
fn nobody_leads_before_everybody_was_heard() {
    let mut cluster = Cluster::new(3);
    cluster.cut.insert(NodeId(3));
    cluster.pass(10_000_000);
    assert!(cluster.peers.values().all(|p| !p.machine.leads()));
    assert_eq!(cluster.machine(NodeId(1)).status().waiting_for, [NodeId(3)]);
    cluster.cut.clear();
    cluster.pass(2_000_000);
    cluster.leader();
}

#[test]
fn a_mount_of_a_follower_gets_its_answers() {
    let mut cluster = Cluster::formed();
    let follower = cluster.follower();
    let session = cluster.greet(follower);
    cluster.mount_says(follower, ToNode::Commands(vec![Cluster::mkdir(session, 1), Cluster::mkdir(session, 2)]));
    cluster.pass(200_000);
    assert_eq!(cluster.replies(), BTreeSet::from([1, 2]));
    let query = Query::GetAttr(GetAttr { ino: Ino::ROOT });
    cluster.mount_says(follower, ToNode::Ask { id: 5, cred: Cred::ROOT, query, keep: false });
    let Some((_, _, ToMount::Answer { id: 5, reply: Reply::Done(Answer::Attr(root)), .. })) = cluster.mounts.last()
    else {
        panic!("{:?}", cluster.mounts.last());
    };
    assert_eq!(root.nlink, 4);
    for peer in cluster.peers.values() {
        assert_eq!(peer.machine.status().inodes, 3, "every node has applied it");
    }
}

#[test]
fn a_command_that_comes_twice_happens_once() {
    let mut cluster = Cluster::formed();
    let follower = cluster.follower();
    let session = cluster.greet(follower);
    for _ in 0..3 {
        cluster.mount_says(follower, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
        cluster.pass(200_000);
    }
    assert_eq!(cluster.replies(), BTreeSet::from([1]));
    assert_eq!(cluster.machine(follower).status().inodes, 2);
}

#[test]
fn a_leader_that_is_cut_off_stops_reading_before_another_one_leads() {
    let mut cluster = Cluster::formed();
    let old = cluster.leader();
    assert!(cluster.reads(old));
    assert!(!cluster.reads(cluster.follower()));
    cluster.cut.insert(old);
    for _ in 0..80 {
        cluster.pass(TICK_US);
        let others = cluster.peers.iter().any(|(id, p)| *id != old && p.machine.leads());
        assert!(!(others && cluster.reads(old)), "two may answer");
    }
    assert!(!cluster.reads(old));
    let new = cluster.leader();
    assert!(cluster.reads(new));
}

#[test]
fn another_node_leads_at_once_when_the_leader_ends() {
    let mut cluster = Cluster::formed();
    let old = cluster.leader();
    let before = cluster.machine(old).status().term;
    cluster.peers.get_mut(&old).unwrap().inbox.push(Input::StepDown);
    cluster.settle();
    assert!(!cluster.reads(old), "it answers nothing any more");
    cluster.cut.insert(old);
    cluster.pass(700_000);
    let new = cluster.leader();
    assert!(cluster.machine(new).status().term > before);
}

/// Copies that the old leader gave out may be used until their leases are over. No other node leads before.
#[test]
fn copies_of_a_leader_that_ends_are_waited_for() {
    let mut cluster = Cluster::formed();
    let old = cluster.leader();
    cluster.attach_at(old, Conn(31));
    assert_eq!(cluster.asks_about(old, Conn(31), Ino::ROOT), 1, "a copy");
    cluster.says_at(old, Conn(31), ToNode::Renew { sent: 1 });
    let until = cluster.machine(old).here.consensus.copies_until();
    assert!(until > cluster.now);
    cluster.peers.get_mut(&old).unwrap().inbox.push(Input::StepDown);
    cluster.settle();
    cluster.cut.insert(old);
    while cluster.now < until {
        cluster.pass(TICK_US);
        assert!(cluster.peers.iter().all(|(id, p)| *id == old || !p.machine.leads() || cluster.now >= until));
    }
    cluster.pass(1_000_000);
    cluster.leader();
}
