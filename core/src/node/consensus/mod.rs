//! # Consensus: the log, and the node that leads
//!
//! Raft decides which entries are committed. This part drives it, in a safe order:
//!
//! ```text
//!   messages, ticks --> Raft --ready--> log writes --> disk --Persisted--> messages that rely on them
//!                         |
//!                         +--> committed entries, for the state
//! ```
//! * A message that relies on the log (a vote, an acknowledged append) is sent only after the disk has written that
//!   part of the log ([`persisting`]).
//! * Followers promise a leader to elect nobody else for a while. So the leader may answer questions alone ([`lease`]).
//! * A node that lost its disk does not vote before it is safe ([`join`]).
//! * The list of nodes is part of the state. Raft's own configuration follows it ([`members`]).
//!
//! The struct is here; `ready`, `elect`, `greet` and `fetch` have its methods.

mod elect;
mod fetch;
mod greet;
mod join;
mod leaders;
mod lease;
mod log;
mod members;
mod persisting;
mod ready;
#[cfg(test)]
mod testing;

pub(super) use join::Hello;
pub use leaders::{NewLeader, Reason};
pub(super) use lease::{LEASE_US, PROMISE_US, Promised};

use super::config::{Config, Recovered, Unfit};
use super::io::Output;
use super::outbox::Outbox;
use crate::protocol::{ToPeer, newest_of};
use crate::types::{Members, NodeId};
use join::Join;
use leaders::Leaders;
use lease::Lease;
use log::Log;
use persisting::Persisting;
use raft::RawNode;
use raft::eraftpb::Message;

/// The interval at which the shell sends [`Input::Tick`](super::Input::Tick), in microseconds.
pub const TICK_US: u64 = 50_000;
/// The number of ticks between heartbeats, and of the shortest election timeout (1 s). Each timeout is drawn at random,
/// between one and two times the shortest. A disk or a scheduler that stalls for some hundred milliseconds must not
/// cause an election.
const HEARTBEAT_TICKS: usize = 2;
const ELECTION_TICKS: usize = 20;
pub(super) const BEAT_US: u64 = HEARTBEAT_TICKS as u64 * TICK_US;
/// The log since the last checkpoint is kept in memory. Above `LOG_BYTES_SOON`, a checkpoint is made at once. Above
/// `LOG_BYTES_MAX`, a leader stops proposing. Above `LOG_BYTES_TAKEN_MAX`, a follower stops accepting entries: its disk
/// is slower than the leader's.
pub(super) const LOG_BYTES_SOON: usize = 32 << 20;
pub(super) const LOG_BYTES_MAX: usize = 128 << 20;
pub(super) const LOG_BYTES_TAKEN_MAX: usize = 2 * LOG_BYTES_MAX;
/// The number of log entries before the checkpoint that are kept for followers that lag. None are kept while the log
/// takes more than `LOG_TAIL_BYTES`.
const LOG_TAIL: u64 = 2_000;
const LOG_TAIL_BYTES: usize = 16 << 20;
/// The memory for older entries that a leader keeps while a follower catches up, and the silence that ends that.
const LOG_BYTES_KEPT: usize = 256 << 20;
const CATCHES_UP_US: u64 = 10_000_000;
/// The most entries that a leader proposes ahead of its own disk.
const UNPERSISTED_MAX: u64 = 256;
/// A node that is silent for this long counts as unreachable, and gets no seat in the tree of the nodes.
const SILENT_US: u64 = 1_000_000;

pub(super) struct Consensus {
    pub(super) config: Config,
    raw: RawNode<Log>,
    /// The list of nodes as of the last applied entry.
    members: Members,
    /// Whether that list comes from the state. Before there is one, it comes from the configuration.
    is_listed: bool,
    voters: Vec<NodeId>,
    /// The current leader, as far as this node knows.
    leader: Option<NodeId>,
    leaders: Leaders,
    persisting: Persisting,
    join: Join,
    /// The followers' promises to this node, while it leads.
    lease: Lease,
    /// The end of this node's promise to a leader to vote for nobody else.
    promised_until: u64,
    /// The earliest time at which this node stands for election. After a leader has resigned, the voters take turns.
    stands_from: u64,
    /// The end of the last lease on copies that this node gave out, in any term.
    copies_until: u64,
    /// The snapshot that a leader has offered. While this is set, the node fetches the state.
    snapshot: Option<Box<Message>>,
    log_tail: u64,
    log_bytes_kept: usize,
    last_tick: u64,
}

impl Consensus {
    /// Starts Raft with the recovered log. `listed`: the list of nodes in the recovered state.
    pub(super) fn new(
        config: Config,
        recovered: Recovered,
        listed: Option<Members>,
        now: u64,
    ) -> Result<Consensus, Unfit> {
        let is_listed = listed.is_some();
        let members = members::among(listed.unwrap_or_else(|| config.members.clone()), &config);
        let (start, entries, stored) = (recovered.start, recovered.entries, recovered.stored);
        let is_new = start.0 == 0 && entries.is_empty() && stored.0 == 0;
        let mut hard_state = recovered.hard_state;
        hard_state.commit = hard_state.commit.max(stored.0);
        let mut log = Log::new(hard_state, members::conf_state(&members), start, entries);
        log.stored = stored;
        let raft_config = raft::Config {
            id: config.id.0,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: stored.0,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            check_quorum: true,
            pre_vote: true,
            skip_bcast_commit: true,
            batch_append: true,
            max_committed_size_per_ready: 4 << 20,
            ..raft::Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&raft_config, log, &logger)
            .map_err(|e| Unfit::Damaged(format!("the Raft log does not fit: {e}")))?;
        Ok(Consensus {
            join: Join::new(recovered.member, &config),
            voters: members.voters(),
            members,
            is_listed,
            raw,
            leader: None,
            leaders: Leaders::default(),
            persisting: Persisting::default(),
            lease: Lease::default(),
            promised_until: if recovered.member { now + PROMISE_US } else { 0 },
            stands_from: 0,
            // Leases that this node gave out before it was restarted are over by then.
            copies_until: if is_new { 0 } else { now + LEASE_US },
            snapshot: None,
            log_tail: LOG_TAIL,
            log_bytes_kept: LOG_BYTES_KEPT,
            last_tick: now,
            config,
        })
    }

    pub(super) fn me(&self) -> NodeId {
        self.config.id
    }

    pub(super) fn leads(&self) -> bool {
        self.raw.raft.state == raft::StateRole::Leader
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Returns the leader, if that is another node.
    pub(super) fn other_leader(&self) -> Option<NodeId> {
        self.leader.filter(|leader| *leader != self.config.id)
    }

    pub(super) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub(super) fn committed(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    pub(super) fn persisted_up_to(&self) -> u64 {
        self.raw.raft.raft_log.persisted
    }

    pub(super) fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Returns the part of the log that is in memory.
    pub(super) fn log(&self) -> &Log {
        self.raw.store()
    }

    pub(super) fn members(&self) -> &Members {
        &self.members
    }

    pub(super) fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    pub(super) fn others(&self) -> Vec<NodeId> {
        self.members.nodes.keys().copied().filter(|node| *node != self.config.id).collect()
    }

    /// Whether this node leads, and has applied an entry of its own term. Then its state is the latest.
    pub(super) fn is_settled(&self, applied: (u64, u64)) -> bool {
        self.leads() && applied.1 == self.term()
    }

    /// Whether this node fetches the state from another one.
    pub(super) fn is_fetching(&self) -> bool {
        self.snapshot.is_some()
    }

    pub(super) fn is_member(&self) -> bool {
        self.join.votes()
    }

    /// Returns how far each follower is, while this node leads.
    pub(super) fn progress(&self) -> &raft::ProgressTracker {
        self.raw.raft.prs()
    }

    /// Returns the version in which the next entry is written: the one that is in force. Before there is one, entries
    /// continue in the newest version of the log, and an empty log begins with the newest version that this node
    /// speaks.
    pub(super) fn writes_by(&self, in_force: Option<u32>) -> u32 {
        let begun = || Some(newest_of(self.log().all())).filter(|version| *version > 0);
        in_force.or_else(begun).unwrap_or(self.config.speaks.newest)
    }

    /// Proposes an entry. Returns its index, or `None` if Raft refused it.
    pub(super) fn propose(&mut self, data: Vec<u8>) -> Option<u64> {
        self.raw.propose(Vec::new(), data).ok().map(|()| self.last_index())
    }

    /// Whether the log has room for another entry. The other nodes can commit entries without this node's disk, but
    /// this node must keep in memory everything that its disk has not written yet.
    pub(super) fn has_room(&self) -> bool {
        self.last_index() < self.persisted_up_to() + UNPERSISTED_MAX && self.log().bytes() < LOG_BYTES_MAX
    }

    /// Sends a node the entries that it lacks, and the commit index. Does nothing if the node is not in Raft's
    /// configuration.
    pub(super) fn send_append(&mut self, to: NodeId) {
        if self.raw.raft.prs().get(to.0).is_some() {
            self.raw.raft.send_append(to.0);
        }
    }

    /// Has Raft offer a snapshot to this node again.
    pub(super) fn offer_snapshot_again(&mut self, to: u64) {
        self.raw.report_snapshot(to, raft::SnapshotStatus::Failure);
    }

    pub(super) fn send_to_others(&self, message: &ToPeer, out: &mut Outbox) {
        for to in self.others() {
            out.send(to, message.clone());
        }
    }

    /// Makes this the current list of nodes, here and in Raft's configuration. Returns the reason if that is
    /// impossible.
    pub(super) fn members_are(&mut self, listed: Members, out: &mut Outbox) -> Result<(), String> {
        let members = members::among(listed, &self.config);
        self.voters = members.voters();
        out.push(Output::Members(members.clone()));
        // The new list is compared with Raft's configuration, not with the old list: a fetched state can replace the
        // list without Raft's knowledge.
        let changes = members::conf_changes(&self.progress().conf().to_conf_state(), &members);
        (self.members, self.is_listed) = (members, true);
        for change in changes {
            self.raw.apply_conf_change(&change).map_err(|why| format!("the list of nodes cannot be changed: {why}"))?;
        }
        Ok(())
    }

    /// Stops this node if its new cluster was formed of other nodes than those in its configuration. A node without a
    /// vote is not checked: it may have lost its disk, and now applies this old entry while its configuration has the
    /// current nodes.
    pub(super) fn check_founders(&self, founders: &Members, out: &mut Outbox) {
        let told = &self.config.members;
        if self.config.is_founder && self.join.votes() && !founders.nodes.keys().eq(told.nodes.keys()) {
            let named =
                |members: &Members| members.nodes.keys().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let (theirs, mine) = (named(founders), named(told));
            out.stop(format!("the cluster was formed of the nodes {theirs}, and this node was told of {mine}"));
        }
    }

    /// Sends a last message to the nodes that are missing in the new list, so that they learn that they were removed.
    pub(super) fn tell_removed(&mut self, listed: &Members) {
        let gone = self.others().into_iter().filter(|node| !listed.nodes.contains_key(node));
        gone.for_each(|node| self.send_append(node));
    }

    /// Tells all followers the commit index at once.
    pub(super) fn send_appends(&mut self) {
        self.raw.raft.bcast_append();
    }
}
