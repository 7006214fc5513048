//! The part of the Raft log that is in memory: everything after the last compaction, and older entries that a leader
//! keeps for a follower that catches up.
//!
//! ```text
//!   start | kept, in memory only | compacted | on the disk too | last
//! ```

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use std::collections::VecDeque;

/// The memory that an entry takes beside its data, roughly.
const ENTRY_BYTES: usize = 256;

/// The log as Raft reads it. Entries can be read as soon as they are appended here. The machine keeps track of which
/// are durable.
#[derive(Debug, Default)]
pub(in crate::node) struct Log {
    pub(in crate::node) hard_state: HardState,
    pub(in crate::node) conf_state: ConfState,
    /// Index and term of the last entry that was dropped.
    start: (u64, u64),
    entries: VecDeque<Entry>,
    /// The index of the last compacted entry, the memory of the entries up to it, and the data of those after it.
    compacted: u64,
    kept_bytes: usize,
    bytes: usize,
    /// The index and term of the state store. A snapshot that is offered now has this state.
    pub(in crate::node) stored: (u64, u64),
}

impl Log {
    pub(in crate::node) fn new(
        hard_state: HardState,
        conf_state: ConfState,
        start: (u64, u64),
        entries: Vec<Entry>,
    ) -> Log {
        let mut log = Log { hard_state, conf_state, start, compacted: start.0, stored: start, ..Log::default() };
        log.append(&entries);
        log
    }

    pub(in crate::node) fn is_empty(&self) -> bool {
        self.last() == 0
    }

    pub(in crate::node) fn last(&self) -> u64 {
        self.start.0 + self.entries.len() as u64
    }

    pub(in crate::node) fn all(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Returns the index of the last compacted entry.
    pub(in crate::node) fn compacted(&self) -> u64 {
        self.compacted
    }

    /// Returns the bytes of the entries that are not compacted.
    pub(in crate::node) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends entries as Raft hands them out. Older entries at the same indexes or after them are dropped.
    pub(in crate::node) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        debug_assert!(first.index > self.compacted && first.index <= self.last() + 1, "a gap in the log");
        while self.last() >= first.index {
            self.bytes -= self.entries.pop_back().map_or(0, |e| e.data.len());
        }
        self.bytes += entries.iter().map(|e| e.data.len()).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    pub(in crate::node) fn reset_to(&mut self, start: (u64, u64)) {
        self.entries.clear();
        (self.compacted, self.kept_bytes, self.bytes) = (start.0, 0, 0);
        self.start = start;
        self.stored = start;
    }

    /// Compacts the entries up to and including `index`. Returns the last of them, if there are any.
    pub(in crate::node) fn compact(&mut self, index: u64) -> Option<(u64, u64)> {
        let index = index.min(self.last());
        if index <= self.compacted {
            return None;
        }
        for entry in self.entries.range((self.compacted - self.start.0) as usize..(index - self.start.0) as usize) {
            self.bytes -= entry.data.len();
            self.kept_bytes += entry.data.len() + ENTRY_BYTES;
        }
        self.compacted = index;
        Some((index, self.term_of(index)?))
    }

    /// Drops the compacted entries up to and including `index`, and more until the rest fits into `room`. Returns them.
    pub(in crate::node) fn drop_compacted(&mut self, index: u64, room: usize) -> Vec<Entry> {
        let mut dropped = Vec::new();
        while (self.start.0 < index.min(self.compacted) || self.kept_bytes > room)
            && let Some(entry) = self.entries.pop_front()
        {
            self.kept_bytes -= entry.data.len() + ENTRY_BYTES;
            self.start = (entry.index, entry.term);
            dropped.push(entry);
        }
        dropped
    }

    pub(in crate::node) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.start.0 {
            return Some(self.start.1);
        }
        let at = index.checked_sub(self.start.0 + 1)?;
        self.entries.get(at as usize).map(|e| e.term)
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.start.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let max = max_size.into().unwrap_or(u64::MAX);
        let mut size = 0u64;
        let from = (low - self.start.0 - 1) as usize;
        let to = (high - self.start.0 - 1) as usize;
        let mut taken = Vec::new();
        for entry in self.entries.range(from..to) {
            size += entry.data.len() as u64 + 32;
            if size > max && !taken.is_empty() {
                break;
            }
            taken.push(entry.clone());
        }
        Ok(taken)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.start.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        self.term_of(index).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Returns a snapshot without the state. The node that gets it fetches the state from the sender, as it is then.
    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.stored.0 < request_index || self.stored.0 == 0 {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        meta.index = self.stored.0;
        meta.term = self.stored.1;
        meta.set_conf_state(self.conf_state.clone());
        Ok(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![0u8; 10].into(), ..Entry::default() }
    }

    fn log() -> Log {
        Log::new(HardState::default(), ConfState::default(), (0, 0), (1..=5).map(|i| entry(i, 1)).collect())
    }

    #[test]
    fn an_append_replaces_the_entries_from_its_first_index_on() {
        let mut log = log();
        log.append(&[entry(3, 2)]);
        assert_eq!((log.last(), log.term_of(3), log.bytes()), (3, Some(2), 30));
    }

    #[test]
    fn compaction_remembers_the_last_term() {
        let mut log = log();
        assert_eq!(log.compact(3), Some((3, 1)));
        assert_eq!(log.compact(2), None);
        log.drop_compacted(u64::MAX, usize::MAX);
        assert_eq!(log.term(3).unwrap(), 1);
        assert_matches!(log.term(2), Err(raft::Error::Store(StorageError::Compacted)));
        assert!(log.entries(3, 5, None, GetEntriesContext::empty(false)).is_err());
        assert_eq!(log.entries(4, 6, None, GetEntriesContext::empty(false)).unwrap().len(), 2);
    }

    #[test]
    fn compacted_entries_stay_as_far_as_they_are_needed_and_fit() {
        let mut log = log();
        log.compact(4);
        assert_eq!(log.drop_compacted(1, usize::MAX), [entry(1, 1)]);
        assert_eq!(log.drop_compacted(1, 2 * (10 + ENTRY_BYTES)), [entry(2, 1)]);
        assert_eq!(log.entries(3, 6, None, GetEntriesContext::empty(false)).unwrap().len(), 3);
        assert_eq!(log.bytes(), 10, "they do not hold up new entries");
    }
}
