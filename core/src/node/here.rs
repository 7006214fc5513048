//! Everything that all other parts may read: the time, this node's log and state, and the nodes' reports.

use super::config::{Config, Fit, Recovered, Unfit};
use super::consensus::{Consensus, LOG_BYTES_SOON, TICK_US};
use super::date::Date;
use super::io::{Conn, Now, Output};
use super::outbox::Outbox;
use super::reports::Reports;
use super::state::{State, spoken_in_force};
use crate::protocol::{ToPeer, Unheard, all_spoken, newest_of};
use crate::types::{Members, NodeId, Principal, Services, SessionId, Space};
use crate::view::listed;
use std::collections::BTreeMap;

/// The sessions whose mounts are connected to this node.
pub(super) type Connected = BTreeMap<SessionId, Conn>;

/// The time between two writes of the state store, unless many changes wait. Each write costs much by itself, and a
/// record that changes again meanwhile is written only once.
const STORE_US: u64 = 1_000_000;

pub(super) struct Here {
    pub(super) now: Now,
    pub(super) date: Date,
    pub(super) consensus: Consensus,
    pub(super) state: State,
    pub(super) reports: Reports,
    /// The principals of the mounts' connections.
    pub(super) principals: BTreeMap<Conn, Principal>,
    /// The time from which the state store gets the next changes.
    stores_from: u64,
}

impl Here {
    /// Begins with the log and the state that a node has found on its disk. Fails if they cannot be read or do not fit
    /// together.
    pub(super) fn new(config: Config, recovered: Recovered, now: Now, out: &mut Outbox) -> Result<Here, Unfit> {
        all_spoken(&recovered.entries, recovered.stored.0, config.speaks)?;
        spoken_in_force(&*recovered.base, config.speaks)?;
        let listed = listed(&*recovered.base).map_err(|_| Unfit::Damaged("the state store cannot be read".into()))?;
        if let Fit::Damaged(why) | Fit::Reset { why, .. } = recovered.fit() {
            return Err(Unfit::Damaged(why));
        }
        out.push(Output::Keeps(newest_of(&recovered.entries)));
        let state = State::new(recovered.base.clone(), recovered.stored, config.speaks, config.extents_at_once);
        let consensus = Consensus::new(config, recovered, listed, now.mono)?;
        let (date, reports) = (Date::new(now), Reports::default());
        Ok(Here { now, date, consensus, state, reports, principals: BTreeMap::new(), stores_from: 0 })
    }

    pub(super) fn is_now(&mut self, now: Now) {
        self.now = now;
        self.date.advance(now);
    }

    pub(super) fn mono(&self) -> u64 {
        self.now.mono
    }

    pub(super) fn me(&self) -> NodeId {
        self.consensus.me()
    }

    pub(super) fn principal(&self, conn: Conn) -> Principal {
        self.principals.get(&conn).copied().unwrap_or(Principal::Operator)
    }

    /// Whether the session belongs to the principal of this connection.
    pub(super) fn owns(&self, conn: Conn, session: SessionId) -> bool {
        self.state.access().owner(session) == self.principal(conn)
    }

    pub(super) fn leads(&self) -> bool {
        self.consensus.leads()
    }

    /// Returns the index of the last applied entry.
    pub(super) fn applied(&self) -> u64 {
        self.state.applied().0
    }

    /// Whether this node leads, and has applied an entry of its own term. Then no earlier leader's commands are left.
    pub(super) fn is_settled(&self) -> bool {
        self.consensus.is_settled(self.state.applied())
    }

    /// Whether this node leads, and its state is certainly the latest.
    pub(super) fn may_read(&self) -> bool {
        self.leads() && self.state.may_read(self.mono())
    }

    /// Returns the log index that this node sends along with a token that it gives up. No later entry has changed the
    /// object, so the next node may use the token once it has applied the log up to this index.
    pub(super) fn stamp(&self) -> u64 {
        if self.leads() { self.consensus.committed() } else { self.applied() }
    }

    /// Lets other threads read the state until this node's lease is over, if this node leads and its state is the
    /// latest.
    pub(super) fn publish_lease(&self) {
        let is_latest = self.applied() >= self.consensus.committed();
        let until = if self.is_settled() && is_latest { self.consensus.lease_until(self.mono()) } else { 0 };
        self.state.allow_reads_until(until);
    }

    /// Handles what Raft has ready. Returns whether there was anything.
    pub(super) fn handle_ready(&mut self, out: &mut Outbox) -> bool {
        self.consensus.handle_ready(self.now.mono, self.state.applied().0, out)
    }

    /// Queues the newly committed entries. Returns whether there were any.
    pub(super) fn take_committed(&mut self, out: &mut Outbox) -> bool {
        match self.consensus.committed_after(self.state.taken()) {
            Ok(entries) => {
                let has_any = !entries.is_empty();
                self.state.queue(entries);
                has_any
            }
            Err(why) => {
                out.stop(why);
                false
            }
        }
    }

    /// Applies the next part of a committed entry, and takes the date from it.
    pub(super) fn apply_next(&mut self, out: &mut Outbox) {
        match self.state.current_stamp() {
            Some(stamp) if !self.leads() => self.date.follow(stamp),
            // The last entries of the old leader have waited for the election.
            Some(stamp) if !self.is_settled() => self.date.pass(stamp),
            // Through a leader's own entries, mounts could keep its date ahead of its clock for ever.
            _ => {}
        }
        self.state.advance(&mut out.load);
    }

    /// Lets the time pass for Raft. Returns the time for which this node was paused, if it was.
    pub(super) fn tick(&mut self, out: &mut Outbox) -> Option<u64> {
        let (pause, ticks) = self.consensus.time_passes(self.now.mono);
        for _ in 0..ticks {
            if self.consensus.tick(self.now.mono, self.applied()) {
                self.take_committed(out);
            }
        }
        self.consensus.tick_join(self.now.mono, self.applied(), out);
        if self.consensus.gets_entries(self.now.mono) {
            self.state.has_followed_for(ticks * TICK_US);
        }
        pause
    }

    /// Makes this the current list of nodes.
    pub(super) fn members_are(&mut self, members: Members, out: &mut Outbox) {
        if let Err(why) = self.consensus.members_are(members, out) {
            out.stop(why);
        }
        self.reports.members_are(self.consensus.members());
    }

    /// Reports this node, and the mounts with these sessions, to the leader.
    pub(super) fn report(&self, leader: NodeId, sessions: Vec<SessionId>, unheard: Unheard, out: &mut Outbox) {
        let me = (self.me(), self.consensus.config.seed, self.consensus.config.serves);
        self.reports.send(me, leader, sessions, unheard, self.applied(), out);
    }

    /// Returns the services that a node offers by its own account, if this node leads and has heard of them.
    pub(super) fn served_by(&self, node: NodeId) -> Option<Services> {
        if node == self.me() { Some(self.consensus.config.serves) } else { self.reports.served_by(node) }
    }

    /// Publishes the recent reports of disk space, which every node needs to place and move slices. The leader gets the
    /// reports of all nodes, and also sends them to the others.
    pub(super) fn tell_spaces(&self, out: &mut Outbox) {
        let spaces = self.reports.spaces(self.mono());
        if self.leads() {
            self.consensus.send_to_others(&ToPeer::Spaces(spaces.clone()), out);
        }
        self.state.write().spaces = spaces;
    }

    /// Records the space on a node's disk, as the node reported it. A node's first report is published at once, because
    /// `df` is often run soon after a start.
    pub(super) fn has_space(&mut self, node: NodeId, space: Space, out: &mut Outbox) {
        self.reports.has_space(node, space, self.mono());
        if space.total > 0 && !self.state.read().spaces.contains_key(&node) {
            self.tell_spaces(out);
        }
    }

    /// Records the space on the other nodes' disks, as the leader has sent it.
    pub(super) fn spaces_came(&mut self, from: NodeId, spaces: BTreeMap<NodeId, Space>) {
        if self.consensus.leader() != Some(from) {
            return;
        }
        for (node, space) in spaces {
            if node != self.me() && self.consensus.members().nodes.contains_key(&node) {
                self.reports.has_space(node, space, self.mono());
            }
        }
    }

    /// Stores the changes now and then, or at once if followers may need the state.
    pub(super) fn tick_store(&mut self, out: &mut Outbox) {
        if self.mono() >= self.stores_from || self.consensus.needs_storing(self.applied()) {
            self.store(out);
        }
    }

    /// Starts to store the changes that the state store lacks, unless it is busy.
    fn store(&mut self, out: &mut Outbox) {
        if self.state.has_changes_to_store() {
            self.stores_from = self.mono() + STORE_US;
        }
        self.state.store(self.consensus.needs_storing(self.applied()));
        self.hand_over(out);
    }

    pub(super) fn store_if_due(&mut self, out: &mut Outbox) {
        if self.state.is_store_due(self.log_is_large()) {
            self.store(out);
        }
    }

    /// Hands the state store its next changes, if their log entries are on the disk.
    pub(super) fn hand_over(&mut self, out: &mut Outbox) {
        let soon = self.log_is_large();
        if let Some(store) = self.state.next_to_store(self.consensus.persisted_up_to(), soon) {
            out.push(store);
        }
    }

    fn log_is_large(&self) -> bool {
        self.consensus.log().bytes() > LOG_BYTES_SOON
    }
}
