//! The end of the newest segment, where any number of threads write slices at once.
//!
//! A writer reserves a range, writes it without a lock, and then waits until a sync that began after its write is over.
//! One of the waiting writers syncs for all of them. Before a new segment is begun, all records of the old one are
//! written and synced, so a crash can tear only records of the newest segment.

use super::error::SliceError;
use super::files::{Files, punch};
use super::location::{ALIGN, Location};
use super::record::{BLOCK, room};
use crate::unpoisoned::unpoisoned;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

/// The length of the zeros that are written ahead of short records. A write into zeros syncs twice as fast as one that
/// makes the file longer (74 against 161 us for 4 KiB).
const AHEAD: usize = 1024 * 1024;
/// The longest record that counts as short. Longer records gain little from the zeros, because the sync spends its time
/// on the data.
const SHORT: u64 = BLOCK as u64 + ALIGN;

pub(super) struct Tail {
    files: Arc<Files>,
    segment_bytes: u64,
    inner: Mutex<Inner>,
    /// Signals every change for which a thread may wait.
    changed: Condvar,
    /// Whether a sync has failed. The contents of the disk are then unknown until they are read again.
    failed: AtomicBool,
}

struct Inner {
    current: Option<Current>,
    next_segment: u32,
    /// The number of records in each segment that are written or being written, and not deleted.
    live: HashMap<u32, u32>,
    /// The number of ranges that are reserved and not yet written.
    in_flight: u32,
    /// The number of records that were written, and the number of those that are on the disk.
    written: u64,
    synced: u64,
    syncing: bool,
    rolling: bool,
}

struct Current {
    segment: u32,
    file: Arc<File>,
    end: u64,
    /// The end of the part that was written, with records or with zeros.
    filled: u64,
}

/// A range that belongs to one writer.
pub(super) struct Spot {
    pub(super) location: Location,
    pub(super) file: Arc<File>,
}

type Guard<'a> = MutexGuard<'a, Inner>;

impl Tail {
    /// `live` has the number of records in each segment. Writing continues at `end` of the newest segment, if there is
    /// room.
    pub(super) fn new(
        files: Arc<Files>,
        segment_bytes: u64,
        live: HashMap<u32, u32>,
        end: Option<(u32, u64)>,
    ) -> io::Result<Tail> {
        let current = match end {
            Some((segment, end)) => Some(Current { segment, file: files.get(segment)?, end, filled: end }),
            None => None,
        };
        let next_segment = live.keys().max().map_or(1, |newest| newest + 1);
        let inner =
            Inner { current, next_segment, live, in_flight: 0, written: 0, synced: 0, syncing: false, rolling: false };
        Ok(Tail {
            files,
            segment_bytes,
            inner: Mutex::new(inner),
            changed: Condvar::new(),
            failed: AtomicBool::new(false),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    /// Reserves a range for a slice of `len` bytes.
    pub(super) fn reserve(&self, len: u32) -> Result<Spot, SliceError> {
        let mut inner = self.lock();
        loop {
            self.refuse_if_failed()?;
            if inner.rolling {
                inner = self.wait(inner);
                continue;
            }
            if let Some(spot) = inner.take(len, self.segment_bytes) {
                return Ok(spot);
            }
            inner.rolling = true;
            let (locked, rolled) = self.roll(inner);
            inner = locked;
            inner.rolling = false;
            self.changed.notify_all();
            rolled?;
        }
    }

    /// Notes that a reserved record was written, and waits until it is on the disk.
    pub(super) fn commit(&self) -> Result<(), SliceError> {
        let mut inner = self.lock();
        inner.in_flight -= 1;
        inner.written += 1;
        let mine = inner.written;
        self.changed.notify_all();
        self.sync(inner, mine).1
    }

    /// Gives up a reserved record that could not be written, and leaves zeros there.
    pub(super) fn abandon(&self, spot: &Spot) {
        let cleaned = punch(&spot.file, spot.location.offset(), room(spot.location.len));
        let mut inner = self.lock();
        inner.in_flight -= 1;
        if let Some(current) = &mut inner.current
            && cleaned.is_ok()
            && current.segment == spot.location.segment
            && current.end == spot.location.offset() + room(spot.location.len)
        {
            current.end = spot.location.offset();
        }
        self.changed.notify_all();
        drop(inner);
        self.forget(spot.location.segment);
    }

    /// Notes that one record of the segment is gone. Removes the file if no record is left in it and nobody writes to
    /// it.
    pub(super) fn forget(&self, segment: u32) {
        let mut inner = self.lock();
        if let Some(live) = inner.live.get_mut(&segment) {
            *live = live.saturating_sub(1);
        }
        if inner.current.as_ref().is_none_or(|current| current.segment != segment) {
            self.remove_if_empty(&mut inner, segment);
        }
    }

    #[cfg(test)]
    pub(super) fn segments(&self) -> usize {
        self.lock().live.len()
    }

    fn remove_if_empty(&self, inner: &mut Inner, segment: u32) {
        if inner.live.get(&segment) == Some(&0) {
            inner.live.remove(&segment);
            if let Err(error) = self.files.remove(segment) {
                tracing::warn!(
                    "cannot remove {}: {error}; it holds nothing and is removed at the next start",
                    self.files.path(segment).display()
                );
            }
        }
    }

    /// Ends the current segment and begins the next.
    fn roll<'a>(&'a self, mut inner: Guard<'a>) -> (Guard<'a>, Result<(), SliceError>) {
        while inner.in_flight > 0 {
            inner = self.wait(inner);
        }
        let written = inner.written;
        let (mut inner, synced) = self.sync(inner, written);
        if synced.is_err() {
            return (inner, synced);
        }
        let segment = inner.next_segment;
        let file = match self.files.create(segment) {
            Ok(file) => file,
            Err(error) => return (inner, Err(SliceError::io("create", &self.files.path(segment))(error))),
        };
        inner.next_segment += 1;
        inner.live.insert(segment, 0);
        if let Some(old) = inner.current.replace(Current { segment, file, end: 0, filled: 0 }) {
            // Cuts off zeros that were written ahead and not used: a scan would look through them at every start.
            let _ = old.file.set_len(old.end);
            self.remove_if_empty(&mut inner, old.segment);
        }
        (inner, Ok(()))
    }

    /// Waits until the first `upto` written records are on the disk.
    fn sync<'a>(&'a self, mut inner: Guard<'a>, upto: u64) -> (Guard<'a>, Result<(), SliceError>) {
        loop {
            if let Err(failed) = self.refuse_if_failed() {
                return (inner, Err(failed));
            }
            let Some(current) = &inner.current else { return (inner, Ok(())) };
            if inner.synced >= upto {
                return (inner, Ok(()));
            }
            if inner.syncing {
                inner = self.wait(inner);
                continue;
            }
            let (segment, file, written) = (current.segment, current.file.clone(), inner.written);
            inner.syncing = true;
            drop(inner);
            let done = file.sync_data();
            inner = self.lock();
            inner.syncing = false;
            self.failed.fetch_or(done.is_err(), Ordering::SeqCst);
            self.changed.notify_all();
            match done {
                Ok(()) => inner.synced = inner.synced.max(written),
                Err(error) => return (inner, Err(SliceError::io("sync", &self.files.path(segment))(error))),
            }
        }
    }

    fn refuse_if_failed(&self) -> Result<(), SliceError> {
        if self.has_failed() { Err(SliceError::Failed { path: self.files.dir().to_owned() }) } else { Ok(()) }
    }

    fn lock(&self) -> Guard<'_> {
        unpoisoned(self.inner.lock())
    }

    fn wait<'a>(&'a self, inner: Guard<'a>) -> Guard<'a> {
        unpoisoned(self.changed.wait(inner))
    }
}

impl Inner {
    /// Reserves the next range of the current segment, if it has that much room.
    fn take(&mut self, len: u32, segment_bytes: u64) -> Option<Spot> {
        let room = room(len);
        let current = self.current.as_mut()?;
        if current.end > 0 && current.end + room > segment_bytes {
            return None;
        }
        let spot = Spot { location: Location::new(current.segment, current.end, len), file: current.file.clone() };
        current.end += room;
        if room <= SHORT && current.end > current.filled {
            // No other thread writes after the end while this lock is held. On a full disk the zeros are left out.
            if current.file.write_all_at(&vec![0; AHEAD], current.end).is_ok() {
                current.filled = current.end + AHEAD as u64;
            }
        }
        current.filled = current.filled.max(current.end);
        *self.live.entry(current.segment).or_default() += 1;
        self.in_flight += 1;
        Some(spot)
    }
}
