//! # Long records go past the page cache
//!
//! The page cache costs a large write a third of its processor time, and pushes the pages of
//! programs out. So long records use direct I/O, unless somebody is likely to read them soon.
//!
//! Direct I/O is only an attempt. After any failure the caller goes through the page cache, which works on every file
//! system and reports the errors.

use super::buffers::Buffers;
use super::location::Location;
use super::record::{self, room};
use baton_core::types::SliceId;
use baton_proto::Summed;
use bytes::Bytes;
use rustix::fs::{Mode, OFlags};
use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The shortest slice for direct I/O.
pub(super) const DIRECT_MIN: u32 = 256 * 1024;
/// The most records that direct reads keep in memory at once. A mount reads eight of them ahead.
pub(super) const READS_MAX: usize = 12;
/// The most slices in each half of [`Recent`]. They stand for 8 GiB at least.
const RECENT_MAX: usize = 32 * 1024;

/// The way of a new slice to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cache {
    /// The bytes stay in the page cache for their readers.
    Keep,
    /// The bytes go past the page cache, if the slice is long.
    Bypass,
}

/// Writes adjacent records that fit into one buffer, from this offset on.
pub(super) fn write<'d>(
    path: &Path,
    offset: u64,
    records: impl Iterator<Item = (SliceId, Location, &'d Summed)>,
    buffers: &Buffers,
) -> io::Result<()> {
    let (file, mut buffer) = (open(path, OFlags::WRONLY)?, buffers.take().ok_or(io::ErrorKind::OutOfMemory)?);
    let (memory, mut end) = (buffer.as_mut(), 0);
    for (id, location, data) in records {
        let padded = end + room(location.len) as usize;
        for part in [&record::encode(id, location, data.sums())[..], data.data()] {
            memory[end..][..part.len()].copy_from_slice(part);
            end += part.len();
        }
        memory[end..padded].fill(0);
        end = padded;
    }
    file.write_all_at(&memory[..end], offset)
}

/// Whether a read of this length takes all of a long record.
pub(super) fn can_read(location: Location, len: u32) -> bool {
    len >= DIRECT_MIN && len == location.len
}

/// Reads a whole record from the disk, and returns its data if all of it is sound. The data keeps its buffer.
pub(super) fn read(path: &Path, id: SliceId, location: Location, buffers: &Buffers) -> Option<Summed> {
    let (mut buffer, file) = (buffers.take()?, open(path, OFlags::RDONLY).ok()?);
    let start = record::data_start(location.len) as usize;
    let data = start..start + location.len as usize;
    let read = file.read_at(&mut buffer.as_mut()[..room(location.len) as usize], location.offset()).ok()?;
    let header = record::header_of(id, location, buffer.as_ref()).filter(|_| read >= data.end)?;
    Summed::with(Bytes::from_owner(buffer).slice(data), header.sums).filter(Summed::is_whole)
}

fn open(path: &Path, access: OFlags) -> io::Result<File> {
    Ok(rustix::fs::open(path, access | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// The long slices that were read or cached lately. Only these are read through the page cache, so a file that is read
/// once pushes nothing out.
#[derive(Default)]
pub(super) struct Recent {
    newer: HashSet<SliceId>,
    older: HashSet<SliceId>,
}

impl Recent {
    /// Notes a use of a slice. Returns whether it is the first one for a while.
    pub(super) fn note(&mut self, id: SliceId) -> bool {
        if self.newer.len() == RECENT_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(id) && !self.older.contains(&id)
    }

    /// Notes a use of a slice only if it is recent. Returns whether it is.
    pub(super) fn renew(&mut self, id: SliceId) -> bool {
        let is_recent = self.newer.contains(&id) || self.older.contains(&id);
        if is_recent {
            self.note(id);
        }
        is_recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::SessionId;

    #[test]
    fn a_slice_stays_recent_only_while_it_is_used() {
        let (mut recent, id) = (Recent::default(), |number| SliceId { session: SessionId(1), number });
        for number in 0..3 * RECENT_MAX as u64 {
            assert!(recent.note(id(number)) && !recent.note(id(0)));
        }
        assert!(recent.note(id(1)));
    }
}
