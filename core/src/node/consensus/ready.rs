//! Turns Raft's `Ready` into outputs.
//!
//! A leader sends its messages at once, while its own disk still writes. That is safe because the leader counts itself
//! towards a majority only after [`Input::Persisted`](crate::node::Input::Persisted). All other nodes send their
//! messages after their disk has written.

use super::persisting::Waiting;
use super::{CATCHES_UP_US, Consensus, LOG_TAIL_BYTES, Outbox};
use crate::node::io::{LogWrite, Output};
use crate::protocol::{ToPeer, newest_of};
use crate::types::NodeId;
use raft::GetEntriesContext;
use raft::eraftpb::{Entry, Message, Snapshot};

/// The most bytes of entries in one message.
const APPEND_BYTES_MAX: usize = 2 << 20;

impl Consensus {
    /// Handles what Raft has ready. Returns whether there was anything.
    pub(in crate::node) fn handle_ready(&mut self, now: u64, applied: u64, out: &mut Outbox) -> bool {
        if !self.raw.has_ready() {
            return false;
        }
        let mut ready = self.raw.ready();
        ready.take_messages().into_iter().for_each(|message| send(message, out));
        let number = ready.number();
        let mut write = LogWrite { number, ..LogWrite::default() };
        let mut snapshot = None;
        if *ready.snapshot() != Snapshot::default() {
            let meta = ready.snapshot().get_metadata();
            let at = (meta.index, meta.term);
            self.raw.mut_store().reset_to(at);
            snapshot = Some(meta.index);
            write.reset_to = Some(at);
            write.conf_state = Some(meta.get_conf_state().clone());
        }
        write.entries = ready.take_entries();
        out.push(Output::Keeps(newest_of(&write.entries)));
        self.raw.mut_store().append(&write.entries);
        if let Some(hard_state) = ready.hs() {
            self.raw.mut_store().hard_state = hard_state.clone();
        }
        let writes = ready.must_sync();
        if writes {
            write.hard_state = Some(self.raw.store().hard_state.clone());
            out.push(Output::Persist(write));
        }
        let messages = ready.take_persisted_messages();
        self.persisting.push(Waiting { number, since: now, writes, snapshot, messages });
        self.raw.advance_append_async(ready);
        self.persisted(0, applied, out);
        true
    }

    /// Returns the committed entries after this one. Raft would hand them out only once this node's own disk has them
    /// too, but a majority without this node is enough.
    pub(in crate::node) fn committed_after(&self, taken: u64) -> Result<Vec<Entry>, String> {
        let committed = self.committed().min(self.log().last());
        if committed <= taken {
            return Ok(Vec::new());
        }
        let entries = self.raw.raft.raft_log.slice(taken + 1, committed + 1, None, GetEntriesContext::empty(false));
        entries.map_err(|why| format!("committed entries cannot be read: {why}"))
    }

    /// Tells Raft which entries are applied. Raft may count only those that are also persisted here.
    pub(in crate::node) fn applied_up_to(&mut self, applied: u64) {
        let raft_log = &self.raw.raft.raft_log;
        let applied = applied.min(raft_log.persisted).min(raft_log.committed);
        if applied > raft_log.applied {
            self.raw.advance_apply_to(applied);
        }
    }

    /// Notes that the log write with this number and all before it are on the disk. Sends the messages that waited for
    /// them.
    pub(in crate::node) fn persisted(&mut self, number: u64, applied: u64, out: &mut Outbox) {
        let reached = self.persisting.reach(number);
        reached.messages.into_iter().for_each(|message| send(message, out));
        if reached.number > 0 {
            self.raw.on_persist_ready(reached.number);
            self.applied_up_to(applied);
        }
        if let Some(index) = reached.snapshot
            && index > self.raw.raft.raft_log.applied
        {
            // Raft does not count a snapshot as applied by itself, and would look for the entries before it.
            self.raw.advance_apply_to(index);
        }
    }

    pub(in crate::node) fn disk_hangs(&self, now: u64) -> bool {
        self.persisting.hangs(now)
    }

    /// Sets the number of log entries before a checkpoint that are kept, and the memory for older ones.
    pub(in crate::node) fn keep_log_tail(&mut self, entries: u64, older_bytes: usize) {
        (self.log_tail, self.log_bytes_kept) = (entries, older_bytes);
    }

    /// Whether the state store is so far behind that followers might need a snapshot of it.
    pub(in crate::node) fn needs_storing(&self, applied: u64) -> bool {
        applied >= self.log().stored.0 + self.log_tail
    }

    /// Notes that the state store holds everything up to this entry.
    pub(in crate::node) fn stored(&mut self, stored: (u64, u64)) {
        let log = self.raw.mut_store();
        log.stored = log.stored.max(stored);
    }

    /// Compacts the log up to a checkpoint, except for a tail for followers that lag. The log also keeps what Raft has
    /// not applied: a fetched state can be ahead of Raft if the leader that offered it was deposed meanwhile, and Raft
    /// still reads these entries.
    pub(in crate::node) fn checkpointed(&mut self, index: u64, out: &mut Outbox) {
        let (index, needed_after) = (index.min(self.raw.raft.raft_log.applied), self.slowest_follower());
        let log = self.raw.mut_store();
        let tail = if log.bytes() > LOG_TAIL_BYTES { 0 } else { self.log_tail };
        if let Some((index, term)) = log.compact(index.saturating_sub(tail)) {
            out.push(Output::Compact { index, term });
        }
        out.free(log.drop_compacted(needed_after.unwrap_or(u64::MAX), self.log_bytes_kept));
    }

    /// Returns the last entry that the slowest follower has, among those that this leader hears. A follower that
    /// fetches the state needs all entries that were made meanwhile, or it would have to fetch the state again.
    fn slowest_follower(&self) -> Option<u64> {
        let is_heard =
            |id| self.lease.promised_by(NodeId(id)).is_some_and(|said| said.sent + CATCHES_UP_US > self.last_tick);
        let followers = self.progress().iter().filter(|(id, _)| self.leads() && is_heard(**id));
        followers.map(|(_, progress)| progress.matched).min()
    }
}

/// Sends one of Raft's messages. Raft does not limit the size of an append, but messages between nodes are limited. So
/// a long append is sent in pieces, each of which continues the one before.
fn send(mut message: Message, out: &mut Outbox) {
    while let Some(rest) = split_append(&mut message) {
        out.send(NodeId(message.to), ToPeer::Raft(Box::new(message)));
        message = rest;
    }
    out.send(NodeId(message.to), ToPeer::Raft(Box::new(message)));
}

/// Splits an append that is too long. The message keeps the entries that fit, and the rest is returned as another
/// append.
fn split_append(message: &mut Message) -> Option<Message> {
    let mut bytes = 0;
    let fits = message.entries.iter().take_while(|entry| {
        let first = bytes == 0;
        bytes += entry.data.len() + 64;
        first || bytes <= APPEND_BYTES_MAX
    });
    let fits = fits.count();
    if fits == message.entries.len() {
        return None;
    }
    let mut kept = std::mem::take(&mut message.entries).into_vec();
    let left = kept.split_off(fits);
    let last = kept.last()?;
    let mut rest = message.clone();
    rest.index = last.index;
    rest.log_term = last.term;
    rest.entries = left.into();
    message.entries = kept.into();
    Some(rest)
}
