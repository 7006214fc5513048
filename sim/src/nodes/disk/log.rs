//! The Raft log on a disk.

use crate::rng::Rng;
use baton_core::node::LogWrite;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct Log {
    /// All durable contents as one write: the entries after `reset_to`.
    kept: LogWrite,
    unsynced: VecDeque<LogWrite>,
    /// The number of writes in the current sync; 0 if there is none.
    syncing: usize,
}

impl Log {
    pub(super) fn write(&mut self, write: LogWrite) {
        self.unsynced.push_back(write);
    }

    /// Starts one sync of everything written, as the real log does, if none is running and there is anything to sync.
    pub(super) fn start_sync(&mut self) -> bool {
        if self.syncing > 0 {
            return false;
        }
        self.syncing = self.unsynced.len();
        self.syncing > 0
    }

    /// Completes the current sync, and returns the number of its last write.
    pub(super) fn synced(&mut self) -> Option<u64> {
        let mut last = None;
        for _ in 0..std::mem::take(&mut self.syncing) {
            let write = self.unsynced.pop_front()?;
            last = Some(write.number);
            self.keep(write);
        }
        last
    }

    /// Syncs everything written.
    pub(super) fn flush(&mut self) {
        self.syncing = self.unsynced.len();
        self.synced();
    }

    fn keep(&mut self, write: LogWrite) {
        if write.reset_to.is_some() {
            self.kept.entries.clear();
            self.kept.reset_to = write.reset_to;
        }
        if let Some(first) = write.entries.first() {
            let keep = first.index.saturating_sub(self.start().0 + 1) as usize;
            assert!(keep <= self.kept.entries.len(), "a log was written with a gap before entry {}", first.index);
            self.kept.entries.truncate(keep);
            self.kept.entries.extend(write.entries);
        }
        if write.hard_state.is_some() {
            self.kept.hard_state = write.hard_state;
        }
    }

    /// Returns the index of the last durable entry.
    fn last(&self) -> u64 {
        self.start().0 + self.kept.entries.len() as u64
    }

    /// Returns the index up to which the entries are durable and committed.
    pub(super) fn lasting(&self) -> u64 {
        self.kept.hard_state.as_ref().map_or(0, |hard_state| hard_state.commit.min(self.last()))
    }

    /// Returns the entry up to which the log was compacted.
    pub(super) fn start(&self) -> (u64, u64) {
        self.kept.reset_to.unwrap_or_default()
    }

    pub(super) fn compact(&mut self, at: (u64, u64)) {
        let gone = at.0.saturating_sub(self.start().0) as usize;
        if gone > 0 && gone <= self.kept.entries.len() {
            self.kept.entries.drain(..gone);
            self.kept.reset_to = Some(at);
        }
    }

    /// Begins the log anew after this entry, up to which everything is committed.
    pub(super) fn reset(&mut self, at: (u64, u64)) {
        self.kept.entries.clear();
        self.kept.reset_to = Some(at);
        if let Some(hard_state) = &mut self.kept.hard_state {
            hard_state.commit = at.0;
        }
    }

    /// Drops any number of the last entries and the vote, although they were synced.
    pub(super) fn lose_end(&mut self, rng: &mut Rng) {
        self.kept.entries.truncate(rng.below(self.kept.entries.len() + 1));
        let (last, term) = (self.last(), self.kept.entries.last().map_or(self.start().1, |entry| entry.term));
        if let Some(hard_state) = &mut self.kept.hard_state {
            (hard_state.term, hard_state.vote, hard_state.commit) = (term, 0, hard_state.commit.min(last));
        }
    }

    /// Simulates a power loss: some of the writes under way survive. Returns what happened to the others, for the
    /// statistics.
    pub(super) fn crash(&mut self, rng: &mut Rng) -> Vec<&'static str> {
        let mut left = Vec::new();
        self.syncing = rng.below(self.unsynced.len() + 1);
        self.synced();
        let torn = std::mem::take(&mut self.unsynced);
        if !torn.is_empty() {
            left.push("torn log write");
        }
        if torn.len() > 1 && rng.one_in(2) {
            left.push("torn log write in the middle");
            self.keep_after_a_hole(torn, rng);
        }
        left
    }

    /// Applies a torn log in which the middle of a write is missing, but its end and some later writes are there.
    fn keep_after_a_hole(&mut self, mut torn: VecDeque<LogWrite>, rng: &mut Rng) {
        torn.truncate(2 + rng.below(torn.len() - 1));
        for (at, mut write) in torn.into_iter().enumerate() {
            if write.reset_to.is_some() {
                self.keep(LogWrite { entries: Vec::new(), hard_state: None, ..write.clone() });
            }
            if let Some(first) = write.entries.first() {
                self.kept.entries.truncate(first.index.saturating_sub(self.start().0 + 1) as usize);
                if at == 0 || first.index > self.last() + 1 {
                    write.entries.clear();
                }
            }
            self.keep(LogWrite { reset_to: None, ..write });
        }
        let last = self.last();
        if let Some(hard_state) = &mut self.kept.hard_state {
            hard_state.commit = hard_state.commit.min(last);
        }
    }

    /// Returns a copy of the durable contents.
    pub(super) fn backup(&self) -> Log {
        Log { kept: self.kept.clone(), ..Log::default() }
    }

    pub(super) fn durable(&self) -> &LogWrite {
        &self.kept
    }
}
