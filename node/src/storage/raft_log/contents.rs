use crate::storage::Mark;
use raft::eraftpb::{ConfState, Entry, HardState};

/// Changes to the log that are written together. Empty parts stay as they are.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    /// Entries in order and without a gap, which replace all old entries from the index of the first one on.
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
    pub conf_state: Option<ConfState>,
    /// The position of a snapshot that was installed. All old entries are void, and the log continues after this
    /// position.
    pub reset_to: Option<Mark>,
}

/// The log's contents when it was opened.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    pub hard_state: HardState,
    pub conf_state: ConfState,
    /// The position before the first entry.
    pub base: Mark,
    pub entries: Vec<Entry>,
    /// Whether writes are missing that had been synced. The node may have acknowledged them, or voted in them.
    pub has_lost_writes: bool,
}

impl Recovered {
    pub fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.base.index, |entry| entry.index)
    }
}

/// A summary of the log. Its entries are `base.index + 1 ..= last`. Both states are kept as they were last written,
/// because a reset writes them again.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) base: Mark,
    pub(super) last: u64,
    /// The index up to which entries were synced before the next write.
    pub(super) synced: u64,
    pub(super) hard_state: HardState,
    pub(super) conf_state: ConfState,
    /// The number of the last write.
    pub(super) writes: u64,
    pub(super) failed: bool,
}

impl Span {
    /// Returns the summary of the log after `write`, or the reason why `write` does not fit.
    pub(super) fn after(&self, write: &LogWrite) -> Result<Span, String> {
        let mut next = self.clone();
        if let Some(base) = write.reset_to {
            (next.base, next.last, next.synced) = (base, base.index, base.index);
        }
        if let Some(state) = &write.hard_state {
            next.hard_state = state.clone();
        }
        if let Some(state) = &write.conf_state {
            next.conf_state = state.clone();
        }
        for (at, entry) in write.entries.iter().enumerate() {
            let fits = match at {
                0 => entry.index > next.base.index && entry.index <= next.last + 1,
                _ => entry.index == next.last + 1,
            };
            if !fits {
                let Span { base, last, .. } = next;
                return Err(format!("entry {} does not follow a log from {} to {last}", entry.index, base.index + 1));
            }
            next.last = entry.index;
            next.synced = next.synced.min(entry.index - 1);
        }
        Ok(next)
    }
}
