//! The data of the journal's long writes, which is stored as slices while programs go on.
//!
//! Such a write cannot be refused any more, and everything after it waits. So if the nodes take no slices, because they
//! are full or too few, the data goes through the log instead. A node also refuses a slice while earlier ones fill a
//! guest's quota, which says nothing about the disks. So refusals count only once the oldest attempt has failed too.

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
    begun: BTreeMap<SliceId, (Upload, Attempt)>,
    failing_since: Option<u64>,
    /// Whether the begun slices get no further attempt.
    gives_up: bool,
}

#[derive(Clone, Copy)]
enum Attempt {
    DueAt(u64),
    UnderWaySince(u64),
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
            self.begun.extend(self.waiting.pop_front().map(|next| (name(), (next, Attempt::DueAt(now)))));
        }
        for (id, (upload, attempt)) in &mut self.begun {
            if matches!(*attempt, Attempt::DueAt(due) if due <= now) {
                *attempt = Attempt::UnderWaySince(now);
                out.push(Output::Put { call: JOURNAL, id: *id, data: upload.data.clone(), file: Some(upload.file) });
            }
        }
    }

    /// Returns the slice whose attempt has been under way for the longest time.
    fn oldest_attempt(&self) -> Option<SliceId> {
        let under_way = self.begun.iter().filter_map(|(id, (_, attempt))| match attempt {
            Attempt::UnderWaySince(since) => Some((*since, *id)),
            Attempt::DueAt(_) => None,
        });
        under_way.min().map(|(_, id)| id)
    }

    /// Takes the outcome of an attempt. Returns the write's position, file and data, if it can be sent now.
    pub(super) fn ended(
        &mut self,
        id: SliceId,
        outcome: Result<Vec<NodeId>, SliceFault>,
        now: u64,
    ) -> Option<(u64, Ino, WriteData)> {
        let is_oldest = self.oldest_attempt() == Some(id);
        let (Upload { position, file, data }, attempt) = self.begun.get_mut(&id)?;
        self.failing_since = self.failing_since.or(Some(now)).filter(|_| outcome.is_err());
        self.gives_up =
            self.failing_since.is_some_and(|since| self.gives_up || is_oldest && now >= since + PATIENCE_US);
        let ready = match outcome {
            Ok(nodes) => (*position, *file, WriteData::Slice(SliceRef { id, len: data.len() as u32, nodes })),
            Err(SliceFault::Unreachable) if !self.gives_up => {
                *attempt = Attempt::DueAt(now + AGAIN_US);
                return None;
            }
            Err(_) => (*position, *file, WriteData::Inline(data.clone())),
        };
        self.begun.remove(&id);
        self.gives_up &= !self.begun.is_empty();
        Some(ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::SessionId;

    /// Stores four slices at a node that has room for `quota` of them, and refuses the others at once. An admitted one
    /// has this outcome after 8 s. The newest answer comes first. Returns the number of slices that went through the
    /// log, and the seconds for all.
    fn inline_and_seconds(quota: usize, outcome: &Result<Vec<NodeId>, SliceFault>) -> (usize, u64) {
        let (mut uploads, mut numbers) = (Uploads::default(), 0..);
        (1..=4).for_each(|position| uploads.add(Upload { position, file: Ino(2), data: "data".into() }));
        let (mut admitted, mut inline, mut now) = (Vec::new(), 0, 0);
        while uploads.count() > 0 && now < 100_000_000 {
            let done = admitted.extract_if(.., |(_, until)| *until <= now);
            let (mut ended, mut out) = (Vec::from_iter(done.map(|(id, _)| (id, outcome.clone()))), Vec::new());
            uploads.begin(4, || SliceId { session: SessionId(1), number: numbers.next().unwrap() }, now, &mut out);
            for output in out {
                match output {
                    Output::Put { id, .. } if admitted.len() < quota => admitted.push((id, now + 8_000_000)),
                    Output::Put { id, .. } => ended.push((id, Err(SliceFault::Unreachable))),
                    _ => unreachable!(),
                }
            }
            let ready = ended.into_iter().rev().filter_map(|(id, outcome)| uploads.ended(id, outcome, now));
            inline += ready.filter(|(_, _, data)| matches!(data, WriteData::Inline(_))).count();
            now += 10_000;
        }
        (inline, now / 1_000_000)
    }

    #[test]
    fn refused_slices_wait_for_those_that_fill_the_quota() {
        assert_eq!(inline_and_seconds(1, &Ok(vec![NodeId(1)])), (0, 32));
    }

    #[test]
    fn all_slices_go_through_the_log_if_every_attempt_fails() {
        let ends = [0, 4].map(|quota| inline_and_seconds(quota, &Err(SliceFault::Unreachable)));
        assert_eq!(ends, [(4, 3), (4, 24)]);
    }
}
