//! The end of the store, where the slices of any number of threads are committed in groups.
//!
//! Each thread puts its slice into a queue. One of them writes all waiting slices and syncs once, while the next group
//! gathers.
//!
//! Invariants:
//! * one thread writes at a time, so a direct write never races with one through the page cache;
//! * a group lies in one segment, and is synced before the next one begins. So a crash can tear only records of the
//!   newest segment.

use super::buffers::Buffers;
use super::error::SliceError;
use super::files::Files;
use super::location::Location;
use super::segment::{Segment, Unwritten, fitting};
use crate::unpoisoned::unpoisoned;
use std::collections::HashMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

pub(super) struct Tail {
    files: Arc<Files>,
    segment_bytes: u64,
    queue: Mutex<Queue>,
    /// Signals the end of a group.
    committed: Condvar,
    /// The number of records in each segment that are not deleted. The segment that is being written counts one more.
    live: Mutex<HashMap<u32, u32>>,
    /// Whether a sync has failed. The contents of the disk are then unknown until they are read again.
    failed: AtomicBool,
}

type Outcome = Result<Location, SliceError>;

struct Queue {
    waiting: Vec<Unwritten>,
    /// The ticket of the first waiting slice. The others have the following numbers.
    first: usize,
    outcomes: HashMap<usize, Outcome>,
    /// The writer, unless a thread is using it.
    writer: Option<Writer>,
}

struct Writer {
    current: Option<Segment>,
    /// Whether the creation of the next segment has failed. Its file may exist, and then counts as the newest one.
    has_tried_next: bool,
    next_segment: u32,
    buffers: Buffers,
}

impl Tail {
    /// `live` has the number of records in each segment. Writing continues at `end` of the newest segment, if there is
    /// room.
    pub(super) fn new(
        files: Arc<Files>,
        segment_bytes: u64,
        mut live: HashMap<u32, u32>,
        end: Option<(u32, u64)>,
    ) -> io::Result<Tail> {
        let next_segment = live.keys().max().map_or(1, |newest| newest + 1);
        let mut writer = Writer { current: None, has_tried_next: false, next_segment, buffers: Buffers::new(1)? };
        if let Some((number, end)) = end {
            writer.current = Some(Segment::new(number, files.get(number)?, end));
            *live.entry(number).or_default() += 1;
        }
        let queue = Mutex::new(Queue { waiting: Vec::new(), first: 0, outcomes: HashMap::new(), writer: Some(writer) });
        Ok(Tail {
            files,
            segment_bytes,
            queue,
            committed: Condvar::new(),
            live: Mutex::new(live),
            failed: false.into(),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    /// Writes a slice, and returns when it is on the disk.
    pub(super) fn append(&self, slice: Unwritten) -> Outcome {
        let mut queue = unpoisoned(self.queue.lock());
        let ticket = queue.first + queue.waiting.len();
        queue.waiting.push(slice);
        loop {
            if let Some(outcome) = queue.outcomes.remove(&ticket) {
                return outcome;
            }
            let Some(mut writer) = queue.writer.take() else {
                queue = unpoisoned(self.committed.wait(queue));
                continue;
            };
            let (first, slices) = (queue.first, std::mem::take(&mut queue.waiting));
            queue.first += slices.len();
            drop(queue);
            let mut outcomes = Vec::new();
            while outcomes.len() < slices.len() {
                // A panic must not take the writer with it, or all later slices would wait for ever.
                match catch_unwind(AssertUnwindSafe(|| self.commit_group(&mut writer, &slices[outcomes.len()..]))) {
                    Ok(Ok(group)) => outcomes.extend(group),
                    Ok(Err(error)) => outcomes.push(Err(error)),
                    Err(_) => self.failed.store(true, Ordering::SeqCst),
                }
            }
            queue = unpoisoned(self.queue.lock());
            queue.outcomes.extend((first..).zip(outcomes));
            queue.writer = Some(writer);
            self.committed.notify_all();
        }
    }

    /// Writes and syncs as many of these slices as fit into one segment, and one at least. An error is the first one's.
    fn commit_group(&self, writer: &mut Writer, slices: &[Unwritten]) -> Result<Vec<Outcome>, SliceError> {
        if self.has_failed() {
            return Err(SliceError::Failed { path: self.files.dir().to_owned() });
        }
        let fits = |current: &Segment| current.end == 0 || current.end + slices[0].room() <= self.segment_bytes;
        let segment = match &mut writer.current {
            Some(current) if !writer.has_tried_next && fits(current) => current,
            current => {
                writer.has_tried_next = true;
                let next = self.create(writer.next_segment)?;
                (writer.next_segment, writer.has_tried_next) = (writer.next_segment + 1, false);
                current.take().into_iter().for_each(|old| self.close(&old));
                current.insert(next)
            }
        };
        let group = &slices[..fitting(slices.iter(), self.segment_bytes.saturating_sub(segment.end)).max(1)];
        let path = self.files.path(segment.number);
        let written = segment.append(group, &path, &writer.buffers);
        if let records @ 1.. = written.iter().flatten().count() as u32 {
            *unpoisoned(self.live.lock()).entry(segment.number).or_default() += records;
            let synced = segment.sync();
            self.failed.store(synced.is_err(), Ordering::SeqCst);
            synced.map_err(SliceError::io("sync", &path))?;
        }
        Ok(written.into_iter().map(|written| written.map_err(SliceError::io("write to", &path))).collect())
    }

    fn create(&self, number: u32) -> Result<Segment, SliceError> {
        let file = self.files.create(number).map_err(SliceError::io("create", &self.files.path(number)))?;
        unpoisoned(self.live.lock()).insert(number, 1);
        Ok(Segment::new(number, file, 0))
    }

    fn close(&self, segment: &Segment) {
        // Cuts off zeros that were written ahead and not used: a scan would look through them at every start.
        let _ = segment.file.set_len(segment.end);
        self.forget(segment.number);
    }

    /// Notes that one record of the segment is gone, or its writer. Removes the file if nothing is left.
    pub(super) fn forget(&self, segment: u32) {
        let mut live = unpoisoned(self.live.lock());
        let Some(left) = live.get_mut(&segment) else { return };
        *left = left.saturating_sub(1);
        if *left > 0 {
            return;
        }
        live.remove(&segment);
        drop(live);
        if let Err(error) = self.files.remove(segment) {
            tracing::warn!(
                "cannot remove {}: {error}; it holds nothing and is removed at the next start",
                self.files.path(segment).display()
            );
        }
    }

    #[cfg(test)]
    pub(super) fn segments(&self) -> usize {
        unpoisoned(self.live.lock()).len()
    }
}
