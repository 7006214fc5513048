//! The newest segment, to which records are appended.
//!
//! Invariant: only zeros follow the end. So a failed write leaves nothing that a scan could take for a record.

use super::buffers::{BUFFER, Buffers, has_huge_pages};
use super::direct;
use super::files::{drop_pages, punch};
use super::location::{ALIGN, Location};
use super::record::{self, BLOCK, room};
use baton_core::types::SliceId;
use baton_proto::Summed;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Once};

/// The length of the zeros that are written ahead of short records. A write into zeros syncs twice as fast as one that
/// makes the file longer (74 against 161 us for 4 KiB).
const AHEAD: usize = 1024 * 1024;
/// The longest record that counts as short. Longer records gain little from the zeros, because the sync spends its time
/// on the data.
const SHORT: u64 = BLOCK as u64 + ALIGN;

/// A slice that is to be written.
pub(super) struct Unwritten {
    id: SliceId,
    data: Summed,
    is_direct: bool,
    /// The segments and offsets at which the record must not begin.
    forged: BTreeSet<(u32, u64)>,
}

impl Unwritten {
    pub(super) fn new(id: SliceId, data: Summed, may_be_direct: bool) -> Unwritten {
        let forged = BTreeSet::from_iter(record::forged_positions(data.data()));
        // A direct write leaves no gaps between its records.
        Unwritten { id, data, is_direct: may_be_direct && forged.is_empty(), forged }
    }

    fn len(&self) -> u32 {
        self.data.data().len() as u32
    }

    pub(super) fn room(&self) -> u64 {
        room(self.len())
    }
}

/// Returns how many of the first slices fit into this room.
pub(super) fn fitting<'s>(slices: impl Iterator<Item = &'s Unwritten>, room: u64) -> usize {
    slices.scan(room, |room, slice| room.checked_sub(slice.room()).map(|left| *room = left)).count()
}

pub(super) struct Segment {
    pub(super) number: u32,
    pub(super) file: Arc<File>,
    pub(super) end: u64,
    /// The end of the zeros that were written ahead.
    filled: u64,
    /// Whether a direct write has failed, or would be slow. The next attempt is made in the next segment.
    refuses_direct: bool,
    /// The offsets and lengths of unsynced records that are in the page cache only for that reason.
    unwanted: Vec<(u64, u64)>,
}

impl Segment {
    pub(super) fn new(number: u32, file: Arc<File>, end: u64) -> Segment {
        Segment { number, file, end, filled: end, refuses_direct: !has_huge_pages(), unwanted: Vec::new() }
    }

    /// Writes slices without syncing them. Returns the outcome for each.
    pub(super) fn append(&mut self, slices: &[Unwritten], path: &Path, buffers: &Buffers) -> Vec<io::Result<Location>> {
        let mut outcomes = Vec::new();
        while let left @ [first, ..] = &slices[outcomes.len()..] {
            let run = &left[..fitting(left.iter().take_while(|slice| slice.is_direct), BUFFER as u64)];
            if run.is_empty() || self.refuses_direct {
                outcomes.push(self.write_cached(first));
            } else {
                outcomes.extend(self.write_directly(run, path, buffers).into_iter().map(Ok));
            }
        }
        outcomes
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.unwanted.drain(..).for_each(|(offset, len)| drop_pages(&self.file, offset, len));
        Ok(())
    }

    /// Returns the locations of all slices, or none after a failure.
    fn write_directly(&mut self, slices: &[Unwritten], path: &Path, buffers: &Buffers) -> Vec<Location> {
        let start = self.end;
        let locations = Vec::from_iter(slices.iter().map(|slice| self.reserve(slice)));
        let records = slices.iter().zip(&locations).map(|(slice, location)| (slice.id, *location, &slice.data));
        if let Err(error) = direct::write(path, start, records, buffers) {
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| {
                let path = path.display();
                tracing::info!("no direct I/O to {path}: {error}; the page cache is used. This is logged only once");
            });
            self.refuses_direct = true;
            self.abandon_from(start);
            return Vec::new();
        }
        locations
    }

    fn write_cached(&mut self, slice: &Unwritten) -> io::Result<Location> {
        while slice.forged.contains(&(self.number, self.end)) {
            self.end += ALIGN;
        }
        let (start, location) = (self.end, self.reserve(slice));
        // On a full disk the zeros are left out.
        if slice.room() <= SHORT && self.end > self.filled && self.file.write_all_at(&vec![0; AHEAD], self.end).is_ok()
        {
            self.filled = self.end + AHEAD as u64;
        }
        // The header is written last: without it there is no record.
        self.file
            .write_all_at(slice.data.data(), start + record::data_start(location.len))
            .and_then(|()| self.file.write_all_at(&record::encode(slice.id, location, slice.data.sums()), start))
            .inspect_err(|_| self.abandon_from(start))?;
        self.unwanted.extend(slice.is_direct.then_some((start, slice.room())));
        Ok(location)
    }

    fn reserve(&mut self, slice: &Unwritten) -> Location {
        let location = Location::new(self.number, self.end, slice.len());
        self.end += slice.room();
        location
    }

    /// Gives up the records from this offset on. Their room is used again if it can be cleared.
    fn abandon_from(&mut self, start: u64) {
        if punch(&self.file, start, self.end - start).is_ok() {
            self.end = start;
        }
    }
}
