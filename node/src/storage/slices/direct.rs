//! # Long records go past the page cache
//!
//! The page cache costs a large write a third of its processor time, and pushes the pages of
//! programs out. So long records use direct I/O, unless somebody is likely to read them soon.
//!
//! Direct I/O is only an attempt. If it cannot be used, the caller goes through the page cache, which works on every
//! file system and reports the errors.

use super::buffers::{Buffer, Buffers};
use super::error::{Part, if_readable};
use super::location::{ALIGN, Location};
use super::read::{blocks_in_record, checked_part};
use super::record::{self, BLOCK};
use baton_core::limits::SLICE_MAX;
use baton_core::types::SliceId;
use baton_proto::Summed;
use bytes::Bytes;
use rustix::fs::{Mode, OFlags};
use rustix::io::pwritev;
use std::collections::HashMap;
use std::fs::File;
use std::io::{self, IoSlice, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

const PAGE: usize = ALIGN as usize;
/// The shortest slice, or range of one, for direct I/O.
pub(super) const DIRECT_MIN: u32 = 256 * 1024;
/// The most ranges that direct reads keep in memory at once. A mount reads eight of them ahead.
pub(super) const READS_MAX: usize = 12;
/// The most slices that arrive in aligned memory at once. Further ones are copied before they are written.
pub(super) const ARRIVALS_MAX: usize = 8;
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

/// Returns memory for a long slice that is arriving. It is aligned like the slice's record, so [`write()`] need not
/// copy it.
pub(super) fn memory_for(len: usize, buffers: &Buffers) -> Option<Buffer> {
    if !(DIRECT_MIN as usize..=SLICE_MAX).contains(&len) {
        return None;
    }
    Some(buffers.take()?.narrowed(record::data_start(len as u32) as usize, len))
}

/// Writes adjacent records that fit into one buffer, from this offset on.
pub(super) fn write<'d>(
    path: &Path,
    offset: u64,
    records: impl Iterator<Item = (SliceId, Location, &'d Summed)>,
    buffers: &Buffers,
) -> io::Result<()> {
    let (file, mut buffer) = (open(path, OFlags::WRONLY)?, buffers.take().ok_or(io::ErrorKind::OutOfMemory)?);
    let (mut free, mut pieces) = (buffer.as_mut(), Vec::new());
    for (id, location, data) in records {
        let header = record::encode(id, location, data.sums());
        let [first, pages, last] = around_pages(data.data(), header.len());
        pieces.extend([padded(&[&header, first], &mut free), pages, padded(&[last], &mut free)].map(IoSlice::new));
    }
    pieces.retain(|piece| !piece.is_empty());
    let all = pieces.iter().map(|piece| piece.len()).sum();
    if pwritev(file, &pieces, offset)? == all { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
}

/// Splits a record's data around the whole pages that can be written from where they lie. Data that is not aligned like
/// its record has none.
fn around_pages(data: &[u8], header: usize) -> [&[u8]; 3] {
    let is_aligned = data.as_ptr().addr() % PAGE == header;
    let (first, rest) = data.split_at(if is_aligned { data.len().min(PAGE - header) } else { data.len() });
    let (pages, last) = rest.split_at(rest.len() / PAGE * PAGE);
    [first, pages, last]
}

/// Copies parts into the first free pages, fills the last one with zeros, and returns these pages.
fn padded<'m>(parts: &[&[u8]], free: &mut &'m mut [u8]) -> &'m [u8] {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let pages = free.split_off_mut(..len.next_multiple_of(PAGE)).expect("the records fit into the buffer");
    let mut rest = &mut *pages;
    for part in parts {
        rest.write_all(part).expect("the pages have room for all parts");
    }
    rest.fill(0);
    pages
}

/// Reads and checks a range of a slice. The data keeps its buffer. Returns `None` if the attempt says nothing about the
/// bytes on the disk.
pub(super) fn read(
    path: &Path,
    id: SliceId,
    location: Location,
    at: u32,
    len: u32,
    buffers: &Buffers,
) -> Option<Result<Summed, Part>> {
    let (buffer, file) = (buffers.take()?, open(path, OFlags::RDONLY).ok()?);
    Some(if_readable(read_into(buffer, &file, id, location, at, len)).ok()?.unwrap_or(Err(Part::Sector)))
}

fn read_into(
    mut buffer: Buffer,
    file: &File,
    id: SliceId,
    location: Location,
    at: u32,
    len: u32,
) -> io::Result<Result<Summed, Part>> {
    // Fills the start of the buffer with these bytes of the record, and with the rest of their last page.
    let fill = |buffer: &mut Buffer, bytes: Range<usize>| {
        let pages = &mut buffer.as_mut()[..bytes.len().next_multiple_of(PAGE)];
        let read = file.read_at(pages, location.offset() + bytes.start as u64)?;
        if read >= bytes.len() { Ok(()) } else { Err(io::Error::from(io::ErrorKind::UnexpectedEof)) }
    };
    let blocks = blocks_in_record(location, at, len);
    let skipped = blocks.start / PAGE * PAGE;
    // The first block shares its page with the header, so one read brings both.
    fill(&mut buffer, if skipped == 0 { 0..blocks.end } else { 0..PAGE })?;
    let Some(header) = record::header_of(id, location, buffer.as_ref()) else { return Ok(Err(Part::Header)) };
    if skipped > 0 {
        fill(&mut buffer, skipped..blocks.end)?;
    }
    Ok(checked_part(&header, Bytes::from_owner(buffer).slice(blocks.start - skipped..blocks.end - skipped), at, len))
}

fn open(path: &Path, access: OFlags) -> io::Result<File> {
    Ok(rustix::fs::open(path, access | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// The long ranges that were read or cached lately. Only these are read through the page cache, so a file that is read
/// once pushes nothing out.
#[derive(Default)]
pub(super) struct Recent {
    newer: HashMap<SliceId, Blocks>,
    older: HashMap<SliceId, Blocks>,
}

/// One bit for each block of a slice.
type Blocks = u64;
const _: () = assert!(SLICE_MAX <= Blocks::BITS as usize * BLOCK);

/// Returns the blocks that begin in a range. So adjacent ranges have none in common.
fn beginning_in(at: u32, len: u32) -> Blocks {
    let [first, end] = [at, at + len].map(|at| (at as usize).div_ceil(BLOCK));
    (first..end).map(|block| 1 << block).sum()
}

impl Recent {
    /// Notes a use of a range. Returns whether it is the first one for a while.
    pub(super) fn note(&mut self, id: SliceId, at: u32, len: u32) -> bool {
        let is_first = !self.overlaps(id, at, len);
        if self.newer.len() == RECENT_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        *self.newer.entry(id).or_default() |= beginning_in(at, len);
        is_first
    }

    /// Notes a use of a range only if it is recent. Returns whether it is.
    pub(super) fn renew(&mut self, id: SliceId, at: u32, len: u32) -> bool {
        self.overlaps(id, at, len) && !self.note(id, at, len)
    }

    fn overlaps(&self, id: SliceId, at: u32, len: u32) -> bool {
        [&self.newer, &self.older].iter().filter_map(|half| half.get(&id)).any(|used| used & beginning_in(at, len) != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::SessionId;

    #[test]
    fn only_the_first_and_the_last_page_of_an_arrived_slice_are_copied() {
        let buffers = Buffers::new(1).unwrap();
        for len in [DIRECT_MIN as usize, 1_000_000, SLICE_MAX] {
            let (memory, header) = (memory_for(len, &buffers).unwrap(), record::data_start(len as u32) as usize);
            let [first, pages, last] = around_pages(memory.as_ref(), header).map(<[u8]>::len);
            assert!(header + first == PAGE && last < PAGE && first + pages + last == len, "{len}");
            assert!(memory_for(len, &buffers).is_none(), "the only buffer is in use");
        }
        assert!([DIRECT_MIN as usize - 1, SLICE_MAX + 1].iter().all(|len| memory_for(*len, &buffers).is_none()));
    }

    #[test]
    fn a_slice_stays_recent_only_while_it_is_used() {
        let (mut recent, id) = (Recent::default(), |number| SliceId { session: SessionId(1), number });
        for number in 0..3 * RECENT_MAX as u64 {
            assert!(recent.note(id(number), 0, DIRECT_MIN) && !recent.note(id(0), 0, DIRECT_MIN));
        }
        assert!(recent.note(id(1), 0, DIRECT_MIN));
    }
}
