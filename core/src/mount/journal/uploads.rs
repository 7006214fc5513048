//! The data of the journal's long writes, which is stored as slices while programs go on.
//!
//! Such a write cannot be refused any more, and everything after it waits. So if the nodes take no slices, because they
//! are full or too few, the data goes through the log instead.

use crate::meta::ops::{SliceRef, WriteData};
use crate::mount::io::{Output, SliceFault};
use crate::mount::under_way::JOURNAL;
use crate::types::{Ino, NodeId, SliceId};
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// The most slices that are being stored at once: half of a guest's usual quota of requests.
const AT_ONCE: usize = 16;
/// No further slice begins while so many bytes are being stored. The nodes keep them in memory.
const BYTES_AT_ONCE: usize = 32 << 20;
/// A slice that no node took is tried again after this long, until all attempts have failed for a while.
const AGAIN_US: u64 = 200_000;
const PATIENCE_US: u64 = 3_000_000;

#[derive(Default)]
pub(super) struct Uploads {
    waiting: VecDeque<Upload>,
    /// The slices that are being stored, each with the time of its next attempt if the last one failed.
    begun: BTreeMap<SliceId, (Upload, Option<u64>)>,
    failing_since: Option<u64>,
}

pub(super) struct Upload {
    /// The position of the write in the journal.
    pub(super) position: u64,
    pub(super) file: Ino,
    pub(super) data: Bytes,
}

impl Uploads {
    pub(super) fn add(&mut self, upload: Upload) {
        self.waiting.push_back(upload);
    }

    pub(super) fn count(&self) -> usize {
        self.waiting.len() + self.begun.len()
    }

    fn has_room(&self) -> bool {
        let bytes = self.begun.values().map(|(upload, _)| upload.data.len());
        self.begun.len() < AT_ONCE && bytes.sum::<usize>() < BYTES_AT_ONCE
    }

    /// Begins to store the writes up to this position, as far as there is room, and repeats failed attempts.
    pub(super) fn begin(&mut self, up_to: u64, mut name: impl FnMut() -> SliceId, now: u64, out: &mut Vec<Output>) {
        while self.has_room() && self.waiting.front().is_some_and(|next| next.position <= up_to) {
            self.begun.extend(self.waiting.pop_front().map(|next| (name(), (next, Some(now)))));
        }
        for (id, (upload, due)) in &mut self.begun {
            if due.take_if(|due| *due <= now).is_some() {
                out.push(Output::Put { call: JOURNAL, id: *id, data: upload.data.clone(), file: Some(upload.file) });
            }
        }
    }

    /// Takes the outcome of an attempt. Returns the write's position, file and data, if it can be sent now.
    pub(super) fn ended(
        &mut self,
        id: SliceId,
        outcome: Result<Vec<NodeId>, SliceFault>,
        now: u64,
    ) -> Option<(u64, Ino, WriteData)> {
        let (Upload { position, file, data }, due) = self.begun.get_mut(&id)?;
        self.failing_since = self.failing_since.or(Some(now)).filter(|_| outcome.is_err());
        let ready = match outcome {
            Ok(nodes) => (*position, *file, WriteData::Slice(SliceRef { id, len: data.len() as u32, nodes })),
            Err(SliceFault::Unreachable) if self.failing_since.is_some_and(|since| now < since + PATIENCE_US) => {
                *due = Some(now + AGAIN_US);
                return None;
            }
            Err(_) => (*position, *file, WriteData::Inline(data.clone())),
        };
        self.begun.remove(&id);
        Some(ready)
    }
}
