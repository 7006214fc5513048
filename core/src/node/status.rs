//! A node's report about itself and the cluster, for `baton status`.

use super::gate::{CopiesStatus, TokenStatus};
use super::here::Here;
use super::leader::Leader;
use super::parts::Parts;
use crate::meta::{Key, Store, Value};
use crate::types::{ClusterId, Fetching, Member, MemberChange, NoChange, NodeId, Services, SessionId, Space, Stamp};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub node: NodeId,
    pub cluster: Option<ClusterId>,
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Index of the last entry applied here, and of the last one known to be committed.
    pub applied: u64,
    pub committed: u64,
    /// The last entry that was known to be committed two to three seconds ago. A node that keeps up has applied it, and
    /// has reported that.
    pub committed_then: u64,
    pub member: bool,
    /// A write of the log has been under way on this node's disk for too long.
    pub disk_hangs: bool,
    /// The nodes that this one has to hear from before it takes part.
    pub waiting_for: Vec<NodeId>,
    pub peers: Vec<PeerStatus>,
    pub sessions: Vec<SessionStatus>,
    pub inodes: u64,
    pub allocated: u64,
    pub orphans: u64,
    pub copies: CopiesStatus,
    pub tokens: TokenStatus,
    /// The version in force, once there is a cluster.
    pub in_force: Option<u32>,
    /// Commands that wait to be proposed.
    pub queued: u64,
    /// The number of commands applied here since the node started, by kind.
    pub commands_applied: BTreeMap<&'static str, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub node: NodeId,
    pub address: String,
    pub voter: bool,
    /// The node will be removed when its data is elsewhere.
    pub leaves: bool,
    /// The node has been unreachable for so long that the others replicate its data.
    pub away: bool,
    pub serves: Services,
    /// The node is to keep no files, and goes on because too few others do. Only the leader knows this.
    pub needed: bool,
    /// The last entry that the node has applied, as it last reported. Only the leader knows this of others.
    pub applied: Option<u64>,
    pub space: Option<Space>,
    /// The number of replicas that the node should have and lacks, as far as is known. Only the leader knows this.
    pub lacks: Option<u64>,
    /// The node's progress in fetching the replicas that it lacks, as it last reported. Only the leader knows this of
    /// others.
    pub fetching: Option<Fetching>,
    /// Whether the leader heard from the node lately. Only the leader knows this.
    pub active: Option<bool>,
    /// The newest version that the node speaks. Only the leader knows this, and only of nodes that it heard from a
    /// moment ago.
    pub speaks: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    pub session: SessionId,
    pub client: String,
    pub since: Stamp,
    /// The number of its commands that were applied.
    pub commands: u64,
    /// Whether its mount is connected to this node.
    pub here: bool,
}

impl Status {
    pub(super) fn of(here: &Here, parts: &Parts) -> Status {
        let (leader, connected) = (parts.leader.as_ref(), parts.mounts.connected());
        let (consensus, state, now) = (&here.consensus, &here.state, here.mono());
        let volume = match state.read().get(&Key::Volume) {
            Ok(Some(Value::Volume(volume))) => Some(volume),
            _ => None,
        };
        let (orphans, queued) = leader.map_or((0, 0), Leader::counts);
        // A leader without a lease may be cut off from the majority and not have noticed yet. A follower whose disk
        // hangs applies nothing, so mounts should use another node. Both report no leader.
        let is_good = if here.leads() { consensus.lease_until(now) > now } else { !consensus.disk_hangs(now) };
        Status {
            node: here.me(),
            cluster: state.cluster(),
            leader: consensus.leader().filter(|_| is_good),
            term: consensus.term(),
            applied: here.applied(),
            committed: consensus.committed(),
            committed_then: here.reports.committed_then(),
            member: consensus.is_member(),
            disk_hangs: consensus.disk_hangs(now),
            waiting_for: consensus.waiting_for(),
            peers: consensus.members().nodes.iter().map(|(node, member)| peer(*node, member, here, leader)).collect(),
            sessions: state
                .sessions()
                .iter()
                .map(|(id, s)| SessionStatus {
                    session: *id,
                    client: s.client.clone(),
                    since: s.since,
                    commands: s.last,
                    here: connected.contains_key(id),
                })
                .collect(),
            inodes: volume.as_ref().map_or(0, |v| v.inodes),
            allocated: volume.as_ref().map_or(0, |v| v.allocated),
            orphans,
            copies: parts.gate.status(),
            tokens: parts.gate.token_status(),
            in_force: state.in_force(),
            queued,
            commands_applied: state.counts().clone(),
        }
    }
}

fn peer(node: NodeId, member: &Member, here: &Here, leader: Option<&Leader>) -> PeerStatus {
    let is_me = node == here.me();
    let leader = leader.filter(|_| here.leads());
    let progress = leader.and_then(|_| here.consensus.progress().get(node.0));
    // Raft clears its own mark at each check of the quorum, until the next answer comes.
    let is_active = |progress: &raft::Progress| progress.recent_active || here.consensus.is_there(node, here.mono());
    let is_needed = |serves| {
        let change = MemberChange::Serves(node, serves);
        here.consensus.members().after(&change) == Err(NoChange::Needed(node))
    };
    PeerStatus {
        node,
        address: member.address.clone(),
        voter: member.votes,
        leaves: member.leaves,
        away: member.away,
        serves: member.serves,
        needed: leader.and(here.served_by(node)).is_some_and(is_needed),
        applied: if is_me { Some(here.applied()) } else { leader.and_then(|_| here.reports.applied_by(node)) },
        space: here.reports.reported_space(node),
        lacks: leader.and_then(|leader| leader.lacks(node, here)),
        speaks: leader.and_then(|_| here.consensus.speaks_up_to(node, here.mono())),
        fetching: match leader {
            _ if is_me => Some(here.reports.fetching()),
            leader => leader.and_then(|leader| leader.fetching(node, here)),
        },
        active: if is_me { Some(true) } else { progress.map(is_active) },
    }
}
