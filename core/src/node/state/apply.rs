//! Applies committed entries, some at a time.
//!
//! An entry can hold a thousand commands, and a node that was away finds thousands of entries. So one step applies
//! items until it has touched [`STEP_KEYS_MAX`](crate::limits::STEP_KEYS_MAX) keys, and may stop in the middle of an
//! entry. While an entry is applied in part, the state is not that of any entry, so nothing of it is stored or frozen.

use super::{Applying, State};
use crate::meta::{Key, Value};
use crate::node::load::Load;
use crate::protocol::{Batch, decode_batch};
use crate::session::Reply;
use crate::types::{Cred, Stamp, Undecodable};
use raft::eraftpb::Entry;
use std::collections::BTreeSet;

impl State {
    /// Queues committed entries.
    pub(in crate::node) fn queue(&mut self, entries: Vec<Entry>) {
        self.queue.extend(entries);
    }

    /// Returns the index of the last entry that was queued or applied.
    pub(in crate::node) fn taken(&self) -> u64 {
        self.queue.back().map_or(self.applied.0, |entry| entry.index.max(self.applied.0))
    }

    /// Whether anything waits to be applied.
    pub(in crate::node) fn has_more(&self) -> bool {
        self.applying.is_some() || !self.queue.is_empty()
    }

    /// Begins an entry, applies its next item, or ends it.
    pub(in crate::node) fn advance(&mut self, load: &mut Load) {
        if let Some(mut entry) = self.applying.take() {
            if let Some(step) = entry.items.as_slice().first().and_then(|item| self.step_before(item))
                && let Reply::Done(_) = self.run((entry.stamp, None), &Cred::ROOT, &step, load)
            {
                self.applying = Some(entry);
                return;
            }
            match entry.items.next() {
                Some(item) => {
                    self.apply_item(&mut entry, item, load);
                    self.applying = Some(entry);
                }
                None => self.end_entry(entry),
            }
        } else if let Some(entry) = self.queue.pop_front()
            && let Err(why) = self.begin_entry(&entry)
        {
            // No later entry may be applied.
            self.queue.clear();
            self.stop(format!("log entry {} cannot be understood: {why}", entry.index));
        }
    }

    fn begin_entry(&mut self, entry: &Entry) -> Result<(), Undecodable> {
        let at = (entry.index, entry.term);
        debug_assert!(entry.index <= self.applied.0 + 1, "entries are applied one after the other");
        if entry.index <= self.applied.0 {
            return Ok(());
        }
        // Raft's own entries are empty.
        let (written_by, batch) = match entry.data.is_empty() {
            true => (0, Batch { stamp: Stamp::default(), items: Vec::new() }),
            false => decode_batch(&entry.data)?,
        };
        debug_assert!(
            self.in_force.is_none_or(|version| written_by <= version),
            "an entry ahead of the version in force"
        );
        let (stamp, items) = (batch.stamp, batch.items.into_iter());
        self.applying = Some(Applying { at, written_by, stamp, items, touched: BTreeSet::new() });
        Ok(())
    }

    fn end_entry(&mut self, entry: Applying) {
        let mut view = self.shared.write();
        for id in entry.touched {
            if let Some(session) = self.sessions.get(&id) {
                view.put(Key::Session(id), Value::Session(session.clone()));
            }
        }
        drop(view);
        self.watching.entry_ended(entry.at.0, entry.stamp);
        self.applied = entry.at;
        self.shared.has_applied(entry.at);
        self.freeze_what_was_asked();
    }
}
