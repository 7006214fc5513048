//! Reads a record, and compares its blocks with their checksums.

use super::error::Part;
use super::location::Location;
use super::record::{self, BLOCK, HEADER_MAX, Header};
use baton_core::types::SliceId;
use baton_proto::Summed;
use baton_proto::checksum::crc32c;
use bytes::Bytes;
use std::fs::File;
use std::io;
use std::ops::Range;

/// Reads and checks a range of a record; the inner error names the part that is damaged.
pub(super) fn read_record(
    read: fn(&File, usize, u64) -> io::Result<Vec<u8>>,
    file: &File,
    id: SliceId,
    location: Location,
    at: u32,
    len: u32,
) -> io::Result<Result<Summed, Part>> {
    let Some(header) = record::header_of(id, location, &read(file, HEADER_MAX, location.offset())?) else {
        return Ok(Err(Part::Header));
    };
    if len == 0 {
        return Ok(Ok(Summed::new(Bytes::new())));
    }
    let place = blocks_in_record(location, at, len);
    let blocks = read(file, place.len(), location.offset() + place.start as u64)?;
    Ok(checked_part(&header, blocks.into(), at, len))
}

/// Returns the bytes of a record that hold the blocks of this range.
pub(super) fn blocks_in_record(location: Location, at: u32, len: u32) -> Range<usize> {
    let (start, blocks) = (record::data_start(location.len) as usize, blocks_in_slice(location.len, at, len));
    start + blocks.start..start + blocks.end
}

fn blocks_in_slice(slice_len: u32, at: u32, len: u32) -> Range<usize> {
    at as usize / BLOCK * BLOCK..((at + len) as usize).next_multiple_of(BLOCK).min(slice_len as usize)
}

/// Checks the bytes that were read from [`blocks_in_record`], and returns the range itself.
pub(super) fn checked_part(header: &Header, blocks: Bytes, at: u32, len: u32) -> Result<Summed, Part> {
    let place = blocks_in_slice(header.len, at, len);
    let (first, wanted) = (place.start / BLOCK, at as usize - place.start..(at + len) as usize - place.start);
    // The sums are computed before the blocks are compared. If a bit changes in memory after that, the sums show it to
    // the reader.
    let part = (blocks.len() >= wanted.end).then(|| summed_part(header, first, &blocks, wanted));
    match (damaged_block(header, first, &blocks, place.len()), part) {
        (None, Some(part)) => Ok(part),
        (damaged, _) => Err(Part::Block(damaged.unwrap_or(first as u32))),
    }
}

/// Returns a part of these blocks, which begin with number `first`. If the part is all of the blocks, it has the sums
/// from the record's header.
fn summed_part(header: &Header, first: usize, blocks: &Bytes, part: Range<usize>) -> Summed {
    let sums = &header.sums[first..];
    let are_whole = part.start == 0 && part.end == blocks.len();
    let whole = are_whole.then(|| Summed::with(blocks.clone(), sums[..part.end.div_ceil(BLOCK)].to_vec())).flatten();
    whole.unwrap_or_else(|| Summed::new(blocks.slice(part)))
}

/// Returns the first block that does not match its sum or was not read whole. `blocks` begins with number `first`.
fn damaged_block(header: &Header, first: usize, blocks: &[u8], expected: usize) -> Option<u32> {
    let mut sums = header.sums[first..].iter();
    let number = blocks.chunks(BLOCK).position(|block| sums.next() != Some(&crc32c(block)));
    let cut = (blocks.len() < expected).then_some(blocks.len() / BLOCK);
    number.into_iter().chain(cut).min().map(|number| (first + number) as u32)
}
