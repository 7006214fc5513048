//! # The disk of one node
//!
//! Synced data survives a crash; other data may or may not.
//!
//! * The Raft [`log`]: writes become durable in their order, each when a sync that began after it completes. A crash
//!   keeps some of the writes under way completely, and tears the next one. The real log then drops the torn write with
//!   its entries and its vote, and everything after it. If, however, later writes also reached the disk before the
//!   sync, the log continues to the last complete write and only lacks the entries of the torn one. Then these entries
//!   and all after them are dropped, but the newest vote is kept (`node/storage/raft_log`).
//! * The [`state`] store: changes can be read as soon as they are applied, and are durable after the next checkpoint. A
//!   crash goes back to the last checkpoint.
//! * [`slices`]: each is durable when a sync that began after its write completes. A crash before that loses the slice,
//!   or tears it so that the next start drops it, or keeps all of it although nobody was told.
//! * The membership flag: durable when reported so.

mod log;
mod slices;
mod state;

pub(crate) use state::State;

use crate::rng::Rng;
use baton_core::node::{Fit, LogWrite, Recovered};
use baton_core::types::{NodeId, SliceId};
use baton_core::view::Changes;
use log::Log;
use slices::Slices;
use state::Stored;

#[derive(Debug, Default)]
pub(crate) struct Disk {
    log: Log,
    state: Stored,
    /// The last state that was fetched from another node: the log's lasting index then, and the last entry in that
    /// state.
    imported_over: Option<(u64, (u64, u64))>,
    pub(crate) slices: Slices,
    member: bool,
}

impl Disk {
    pub(crate) fn write_log(&mut self, write: LogWrite) {
        self.log.write(write);
    }

    /// Starts a sync of the log, if none is running and there is anything to sync.
    pub(crate) fn start_sync(&mut self) -> bool {
        self.log.start_sync()
    }

    /// Completes the current sync of the log, and returns the number of its last write.
    pub(crate) fn log_synced(&mut self) -> Option<u64> {
        self.log.synced()
    }

    pub(crate) fn compact_log(&mut self, at: (u64, u64)) {
        self.log.compact(at);
    }

    pub(crate) fn become_member(&mut self) {
        self.member = true;
    }

    /// Whether the node that has this disk votes.
    pub(crate) fn votes(&self) -> bool {
        self.member
    }

    /// Applies changes up to `at`.
    pub(crate) fn store(&mut self, at: (u64, u64), changes: &Changes, lose_one: bool) {
        self.state.store(at, changes, lose_one);
    }

    /// Makes the state durable, and returns its index if it is new.
    pub(crate) fn checkpoint(&mut self) -> Option<u64> {
        self.state.checkpoint()
    }

    /// Returns a copy of the state, for another node that fetches it.
    pub(crate) fn snapshot(&self) -> Option<((u64, u64), State)> {
        self.state.snapshot()
    }

    /// Replaces this node's state durably by another node's, unless that one is not newer. Returns the position of the
    /// current state, and the slices that this node had to keep before but not any more.
    pub(crate) fn install(&mut self, at: (u64, u64), state: State, me: NodeId) -> ((u64, u64), Vec<SliceId>) {
        if at.0 <= self.state.readable_at().0 {
            return (self.state.readable_at(), Vec::new());
        }
        self.imported_over = Some((self.log.lasting(), at));
        (at, self.state.install(at, state, me))
    }

    /// Simulates a power loss. Returns what happened to the writes under way, for the statistics.
    pub(crate) fn crash(&mut self, rng: &mut Rng) -> Vec<&'static str> {
        let mut left = self.slices.crash(rng);
        left.extend(self.log.crash(rng));
        self.state.crash();
        left
    }

    /// Simulates a start that finds everything except the slices damaged, and moves the log and the state away.
    pub(crate) fn lose_log(&mut self) {
        *self = Disk { slices: self.slices.found_anew(), ..Disk::default() };
    }

    /// Simulates a start that finds the last writes of the log missing, and gives up the node's vote.
    pub(crate) fn lose_end_of_log(&mut self, rng: &mut Rng) {
        self.log.lose_end(rng);
        self.member = false;
    }

    /// Writes and syncs everything, as a process does that ends in good order.
    pub(crate) fn flush(&mut self) {
        self.slices.flush();
        self.log.flush();
        self.checkpoint();
    }

    /// Returns a copy of the durable data.
    pub(crate) fn backup(&self) -> Disk {
        Disk {
            log: self.log.backup(),
            state: self.state.backup(),
            imported_over: self.imported_over,
            slices: self.slices.backup(),
            member: self.member,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.log.durable().hard_state.is_none() && self.state.durable_at().0 == 0
    }

    /// Returns the data found at a start, repaired as a node's shell does it.
    pub(crate) fn recover(&mut self, claims_membership: bool) -> Recovered {
        let found = self.found(claims_membership);
        let Fit::Reset { votes_on, .. } = found.fit() else { return found };
        self.member &= votes_on;
        self.log.reset(self.state.durable_at());
        self.found(claims_membership)
    }

    fn found(&self, claims_membership: bool) -> Recovered {
        let (log, stored) = (self.log.durable(), self.state.durable_at());
        Recovered {
            member: self.member || claims_membership,
            hard_state: log.hard_state.clone().unwrap_or_default(),
            start: self.log.start(),
            entries: log.entries.clone(),
            base: self.state.readable(),
            stored,
            imported_over: self.imported_over.filter(|(_, at)| *at == stored).map(|(lasting, _)| lasting),
        }
    }
}
