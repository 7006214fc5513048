//! The format of a slice on the disk.
//!
//! ```text
//!   0       8     12    16        24       32       40        44        48            48 + 4n
//!   | magic | sum | len | session | number | offset | segment | nothing | n block sums | data ... |
//! ```
//!
//! All numbers are little-endian. `sum` is a CRC32C over everything between itself and the data; there is a block sum
//! for every 64 KiB of data. Records begin at multiples of 4 KiB, so that room can be given back to the file system in
//! whole pages, and the next record is found after a damaged one. A record contains its own position. So if somebody
//! stores a copy of a segment file as a slice, the records in that copy are not mistaken for real ones. A writer could
//! guess the position and forge such records, so no record is written where that guess would be right.

use super::location::{ALIGN, Location};
use baton_core::limits::SLICE_MAX;
use baton_core::types::{SessionId, SliceId};
/// The number of bytes that one checksum covers, and so the smallest unit that is read.
pub(super) use baton_proto::BLOCK;
use baton_proto::checksum::crc32c;

const MAGIC: &[u8; 8] = b"BatnSlc1";
const FIXED: usize = 48;
/// The first byte that `sum` covers.
const SUMMED: usize = 12;
/// The length of the longest header.
pub(super) const HEADER_MAX: usize = FIXED + 4 * SLICE_MAX.div_ceil(BLOCK);

/// The contents of a header.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Header {
    pub(super) id: SliceId,
    pub(super) len: u32,
    pub(super) sums: Vec<u32>,
}

/// The contents of a position at which a record may begin.
#[derive(Debug, PartialEq)]
pub(super) enum Found {
    Record(Header),
    /// Zeros: the position was never written, or its record was deleted.
    Nothing,
    Damage,
}

/// Returns the offset of a record's data from the record's beginning.
pub(super) fn data_start(len: u32) -> u64 {
    (FIXED + 4 * (len as usize).div_ceil(BLOCK)) as u64
}

/// Returns the number of bytes that a record takes in its segment.
pub(super) fn room(len: u32) -> u64 {
    (data_start(len) + u64::from(len)).next_multiple_of(ALIGN)
}

pub(super) fn encode(id: SliceId, location: Location, sums: &[u32]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FIXED + 4 * sums.len());
    bytes.extend(MAGIC);
    bytes.extend([0; 4]);
    bytes.extend(location.len.to_le_bytes());
    bytes.extend(id.session.0.to_le_bytes());
    bytes.extend(id.number.to_le_bytes());
    bytes.extend(location.offset().to_le_bytes());
    bytes.extend(location.segment.to_le_bytes());
    bytes.extend([0; 4]);
    sums.iter().for_each(|sum| bytes.extend(sum.to_le_bytes()));
    let sum = crc32c(&bytes[SUMMED..]);
    bytes[8..SUMMED].copy_from_slice(&sum.to_le_bytes());
    bytes
}

/// Returns the segments and offsets at which a record with this data would have a page that passes for a header.
pub(super) fn forged_positions(data: &[u8]) -> impl Iterator<Item = (u32, u64)> {
    let start = data_start(data.len() as u32);
    (ALIGN..start + data.len() as u64).step_by(ALIGN as usize).filter_map(move |page| {
        let rest = &data[(page - start) as usize..];
        // Zeros follow the data on the disk.
        let mut fixed = rest.starts_with(MAGIC).then_some([0; FIXED])?;
        fixed.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        let (segment, offset) = position_in(&fixed)?;
        Some((segment, offset.checked_sub(page)?))
    })
}

/// Returns the segment and the offset that a header names as its own.
fn position_in(header: &[u8]) -> Option<(u32, u64)> {
    let (offset, rest) = header.get(32..)?.split_first_chunk()?;
    Some((u32::from_le_bytes(*rest.first_chunk()?), u64::from_le_bytes(*offset)))
}

/// Decodes the header at this position. `bytes` are the [`HEADER_MAX`] bytes there, or all bytes up to the file's end.
pub(super) fn decode(bytes: &[u8], segment: u32, offset: u64) -> Found {
    match decode_header(bytes, segment, offset) {
        Some(header) => Found::Record(header),
        None if bytes.iter().all(|byte| *byte == 0) => Found::Nothing,
        None => Found::Damage,
    }
}

/// Whether these bytes were a header at this position, even if they are damaged now.
pub(super) fn was_header(bytes: &[u8], segment: u32, offset: u64) -> bool {
    bytes.starts_with(MAGIC) || position_in(bytes) == Some((segment, offset))
}

/// Decodes the header at the start of these bytes, if it is that of this slice.
pub(super) fn header_of(id: SliceId, location: Location, bytes: &[u8]) -> Option<Header> {
    decode_header(bytes, location.segment, location.offset())
        .filter(|header| (header.id, header.len) == (id, location.len))
}

fn decode_header(bytes: &[u8], segment: u32, offset: u64) -> Option<Header> {
    let word = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
    let long = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
    let len = word(12)?;
    if bytes.get(..8)? != MAGIC || len == 0 || len as usize > SLICE_MAX {
        return None;
    }
    let header = bytes.get(..data_start(len) as usize)?;
    if word(8)? != crc32c(&header[SUMMED..]) || position_in(header)? != (segment, offset) {
        return None;
    }
    let id = SliceId { session: SessionId(long(16)?), number: long(24)? };
    let sums = header[FIXED..].as_chunks().0.iter().copied().map(u32::from_le_bytes);
    Some(Header { id, len, sums: sums.collect() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_proto::sums;

    const ID: SliceId = SliceId { session: SessionId(3), number: 9 };

    #[test]
    fn a_header_comes_back_and_any_changed_bit_is_noticed() {
        let data = vec![5; 3 * BLOCK + 1];
        let location = Location::new(7, 2 * ALIGN, data.len() as u32);
        let bytes = encode(ID, location, &sums(&data));
        assert_eq!(bytes.len() as u64, data_start(location.len));
        let header = Header { id: ID, len: location.len, sums: sums(&data) };
        assert_eq!(decode(&bytes, 7, 2 * ALIGN), Found::Record(header));
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&changed, 7, 2 * ALIGN), Found::Damage, "bit {bit}");
        }
        for cut in 1..bytes.len() {
            assert_eq!(decode(&bytes[..cut], 7, 2 * ALIGN), Found::Damage, "cut at {cut}");
        }
    }

    #[test]
    fn a_record_is_one_only_at_its_own_place() {
        let bytes = encode(ID, Location::new(7, ALIGN, 10), &sums(&[0; 10]));
        assert_eq!(decode(&bytes, 8, ALIGN), Found::Damage);
        assert_eq!(decode(&bytes, 7, 2 * ALIGN), Found::Damage);
        assert_eq!(decode(&[0; 100], 7, ALIGN), Found::Nothing);
    }

    #[test]
    fn a_forged_header_is_found_though_the_data_ends_inside_it() {
        let header = encode(ID, Location::new(7, 5 * ALIGN, 10), &[0]);
        for (kept, positions) in [(header.len(), vec![(7, 4 * ALIGN)]), (41, vec![(7, 4 * ALIGN)]), (7, vec![])] {
            let data = [&vec![1; (ALIGN - data_start(1)) as usize], &header[..kept]].concat();
            assert_eq!(Vec::from_iter(forged_positions(&data)), positions);
        }
    }

    #[test]
    fn the_largest_slice_fits_its_bounds() {
        assert_eq!(data_start(SLICE_MAX as u32) as usize, HEADER_MAX);
        assert_eq!(room(1), ALIGN);
        assert_eq!(room((ALIGN - data_start(1)) as u32), ALIGN);
        assert_eq!(room((ALIGN - data_start(1)) as u32 + 1), 2 * ALIGN);
    }
}
