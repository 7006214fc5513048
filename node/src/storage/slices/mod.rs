//! # The slice store: file data, packed into segment files
//!
//! A slice is written once, read any number of times and deleted; it never changes. Slices are appended to segment
//! files, because creating a file for each costs more than twice what appending and syncing does. The index of the
//! slices is kept in memory only, and rebuilt from their headers at every start.
//!
//! ```text
//!   slices/00000001.slices   | record | record | (hole) | record |
//!   slices/00000002.slices   | record | record | zeros ...          <- the tail: all writing goes here
//! ```
//!
//! Invariants:
//! * `put` returns when the slice is on the disk, and the slice can be read from then on;
//! * every byte that is read was checked against its block's checksum;
//! * room is never written twice, except after the newest segment's last record. So a location from the index belongs
//!   to its slice until the slice is deleted, and reading needs no lock;
//! * a slice that was found damaged counts as damaged until it is deleted or stored again, or the process ends
//!   ([`SliceStore::is_good`]);
//! * a crash can tear only records that were not acknowledged, all of them in the newest segment; the next start finds
//!   them. A crash can also undo a delete. If a slice has two records, the later one counts unless it is torn, because
//!   it replaced the other.

mod buffers;
mod direct;
mod error;
mod files;
mod index;
mod location;
mod read;
mod record;
mod scan;
mod scrub;
mod segment;
mod tail;

use crate::unpoisoned::unpoisoned;
use baton_core::limits::SLICE_MAX;
use baton_core::types::SliceId;
use baton_proto::Summed;
pub(crate) use buffers::Buffer;
use buffers::Buffers;
pub use direct::Cache;
use direct::{DIRECT_MIN, Recent};
use error::certain_damage;
pub use error::{Part, SliceError};
use files::{Files, punch, read_cached, read_up_to};
use index::Index;
pub use index::Stats;
use location::Location;
use read::read_record;
pub use scan::{DamagedRange, OpenReport};
pub use scrub::{ScrubPosition, Scrubbed};
use segment::Unwritten;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock, RwLockWriteGuard};
use tail::Tail;

/// The size of a segment file: large enough that a full disk has few files, small enough that the newest file can be
/// checked at every start.
const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;

pub struct SliceStore {
    files: Arc<Files>,
    index: RwLock<Index>,
    /// Slices that have turned out to be damaged since the start.
    damaged: Mutex<BTreeSet<SliceId>>,
    recent: Mutex<Recent>,
    reads: Buffers,
    arrivals: Buffers,
    tail: Tail,
}

impl SliceStore {
    /// Opens the store or makes an empty one, and reports what it found.
    pub fn open(dir: &Path) -> Result<(SliceStore, OpenReport), SliceError> {
        SliceStore::open_with_segments_of(dir, SEGMENT_BYTES)
    }

    /// Opens a store that begins a new segment after this many bytes.
    pub fn open_with_segments_of(dir: &Path, segment_bytes: u64) -> Result<(SliceStore, OpenReport), SliceError> {
        std::fs::create_dir_all(dir).map_err(SliceError::io("create the folder", dir))?;
        let files = Arc::new(Files::new(dir));
        let scan::Found { index, live, end, report, .. } = scan::folder(&files)?;
        let tail = Tail::new(files.clone(), segment_bytes, live, end).map_err(SliceError::io("open", dir))?;
        let buffers = |count| Buffers::new(count).map_err(SliceError::io("reserve memory for", dir));
        let (reads, arrivals) = (buffers(direct::READS_MAX)?, buffers(direct::ARRIVALS_MAX)?);
        let (damaged, recent) = (Mutex::new(report.partly_good.clone()), Mutex::default());
        Ok((SliceStore { files, index: RwLock::new(index), damaged, recent, reads, arrivals, tail }, report))
    }

    /// Returns memory from which a slice of this length is stored without a copy. Short slices get none, and neither do
    /// too many at once.
    pub(crate) fn memory_for(&self, len: usize) -> Option<Buffer> {
        direct::memory_for(len, &self.arrivals)
    }

    /// Stores a slice, and returns when it is on the disk. Does nothing if the slice is already here with the
    /// same bytes.
    pub fn put(&self, id: SliceId, data: &Summed, cache: Cache) -> Result<(), SliceError> {
        if self.contains(id) {
            return self.must_be(id, data);
        }
        let location = self.write(id, data, cache)?;
        let mut index = self.lock_index();
        if !index.contains_key(&id) {
            index.insert(id, location);
            return Ok(());
        }
        drop(index);
        // Another thread has stored the same slice at the same time, and one of the two records is enough.
        self.free(location);
        self.must_be(id, data)
    }

    /// Fails if the stored slice has other bytes. A damaged replica is replaced, because it must not count as one.
    fn must_be(&self, id: SliceId, data: &Summed) -> Result<(), SliceError> {
        match self.get(id, 0, self.len(id).ok_or(SliceError::Missing { id })?) {
            Ok(stored) if stored.data() != data.data() => Err(SliceError::Taken { id }),
            Err(SliceError::Damaged { .. }) => self.replace(id, data),
            // The page cache may hide damage that a scrub has found.
            Ok(_) if !self.is_good(id) => self.replace(id, data),
            outcome => outcome.map(drop),
        }
    }

    /// Stores a slice in the place of the replica that is here, if there is one. The old replica is removed when the
    /// new one is on the disk.
    pub fn replace(&self, id: SliceId, data: &Summed) -> Result<(), SliceError> {
        let location = self.write(id, data, Cache::Bypass)?;
        let before = self.lock_index().insert(id, location);
        unpoisoned(self.damaged.lock()).remove(&id);
        if let Some(before) = before {
            self.free(before);
        }
        Ok(())
    }

    /// Writes a record that is in no index yet. Returns when it is on the disk.
    fn write(&self, id: SliceId, data: &Summed, cache: Cache) -> Result<Location, SliceError> {
        let bytes = data.data();
        if bytes.is_empty() || bytes.len() > SLICE_MAX {
            return Err(SliceError::Length { id, len: bytes.len() });
        }
        if !data.is_whole() {
            return Err(SliceError::Changed { id });
        }
        let is_long = bytes.len() >= DIRECT_MIN as usize;
        if is_long && cache == Cache::Keep {
            unpoisoned(self.recent.lock()).note(id, 0, bytes.len() as u32);
        }
        self.tail.append(Unwritten::new(id, data.clone(), is_long && cache == Cache::Bypass))
    }

    /// Returns `len` bytes of a slice, from `at` on.
    pub fn get(&self, id: SliceId, at: u32, len: u32) -> Result<Summed, SliceError> {
        let location = self.locate_range(id, at, len)?;
        if len >= DIRECT_MIN
            && unpoisoned(self.recent.lock()).note(id, at, len)
            && let Some(Ok(bytes)) =
                direct::read(&self.files.path(location.segment), id, location, at, len, &self.reads)
        {
            return Ok(bytes);
        }
        let read =
            self.files.get(location.segment).and_then(|file| read_record(read_up_to, &file, id, location, at, len));
        self.judge(id, location, read.or_else(|error| certain_damage(error).map(Err)))
    }

    /// Returns the bytes of a read from this location, or the reason for its failure. Notes damage.
    fn judge(
        &self,
        id: SliceId,
        location: Location,
        read: io::Result<Result<Summed, Part>>,
    ) -> Result<Summed, SliceError> {
        match read {
            Ok(Ok(bytes)) => Ok(bytes),
            // A slice that was deleted meanwhile reads as zeros, or has no file.
            _ if self.location(id) != Some(location) => Err(SliceError::Missing { id }),
            Ok(Err(part)) => {
                self.note_damaged(id);
                Err(SliceError::Damaged { id, part, path: self.files.path(location.segment) })
            }
            Err(error) => Err(SliceError::io("read", &self.files.path(location.segment))(error)),
        }
    }

    /// Returns the same bytes as [`get`](Self::get) if the page cache has them, and does not wait for the disk.
    pub fn get_cached(&self, id: SliceId, at: u32, len: u32) -> Option<Summed> {
        let location = self.locate_range(id, at, len).ok()?;
        // Even a failed attempt fills the page cache, which a first read must not do.
        if len >= DIRECT_MIN && !unpoisoned(self.recent.lock()).renew(id, at, len) {
            return None;
        }
        let file = self.files.if_open(location.segment)?;
        read_record(read_cached, &file, id, location, at, len).ok()?.ok()
    }

    /// Deletes a slice, if it is there, and frees its room. A crash may undo the deletion.
    pub fn delete(&self, id: SliceId) {
        let location = self.lock_index().remove(id);
        unpoisoned(self.damaged.lock()).remove(&id);
        if let Some(location) = location {
            self.free(location);
        }
    }

    pub fn contains(&self, id: SliceId) -> bool {
        self.location(id).is_some()
    }

    /// Whether the slice is here and was not found damaged.
    pub fn is_good(&self, id: SliceId) -> bool {
        self.contains(id) && !unpoisoned(self.damaged.lock()).contains(&id)
    }

    /// Whether a sync has failed, so that the store takes no more slices. Never waits for the disk.
    pub fn has_failed(&self) -> bool {
        self.tail.has_failed()
    }

    fn note_damaged(&self, id: SliceId) {
        if unpoisoned(self.damaged.lock()).insert(id) {
            tracing::error!(slice = %id, "a slice on this disk is damaged; this node fetches it from another one");
        }
    }

    pub fn len(&self, id: SliceId) -> Option<u32> {
        self.location(id).map(|location| location.len)
    }

    /// Returns all slices, in no particular order.
    pub fn ids(&self) -> Vec<SliceId> {
        unpoisoned(self.index.read()).keys().copied().collect()
    }

    /// Returns the number of slices and bytes in the store. Never waits for the disk, even if it hangs during a write.
    pub fn stats(&self) -> Stats {
        unpoisoned(self.index.read()).stats()
    }

    fn lock_index(&self) -> RwLockWriteGuard<'_, Index> {
        unpoisoned(self.index.write())
    }

    fn location(&self, id: SliceId) -> Option<Location> {
        unpoisoned(self.index.read()).get(&id).copied()
    }

    /// Returns the location of a slice that has this range.
    fn locate_range(&self, id: SliceId, at: u32, len: u32) -> Result<Location, SliceError> {
        let location = self.location(id).ok_or(SliceError::Missing { id })?;
        if at.checked_add(len).is_none_or(|end| end > location.len) {
            return Err(SliceError::OutOfRange { id, at, len, has: location.len });
        }
        Ok(location)
    }

    /// Frees the room of a record that is not in the index.
    fn free(&self, location: Location) {
        let freed = self
            .files
            .get(location.segment)
            .and_then(|file| punch(&file, location.offset(), record::room(location.len)));
        if let Err(error) = freed {
            let path = self.files.path(location.segment);
            tracing::warn!(
                "cannot give room in {} back: {error}; a deleted slice may be there again after a restart",
                path.display()
            );
        }
        self.tail.forget(location.segment);
    }
}

#[cfg(test)]
mod tests;
