//! # Bytes with the checksums that they had when their mount sent them
//!
//! When a mount sends a file's bytes, it computes a CRC-32C for every [`BLOCK`] of them. These
//! checksums travel with the bytes to every node, which compares them before it writes, and stores them next to the
//! bytes on the disk. They return with the bytes to the reading mount, which compares them again. So a bit that changes
//! anywhere in between is found, and the other replicas can be used.

use crate::bad::{BadMessage, Why};
use crate::checksum::crc32c;
use crate::field::at_most;
use baton_core::limits::SLICE_MAX;
use bytes::Bytes;

/// The number of bytes that one checksum covers.
pub const BLOCK: usize = 64 * 1024;

/// Bytes with the checksums of their blocks. Blocks are counted from the first byte; the last one may be shorter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summed {
    data: Bytes,
    sums: Vec<u32>,
}

impl Summed {
    /// Computes the checksums of bytes that enter the system here.
    pub fn new(data: Bytes) -> Summed {
        let sums = sums(&data);
        Summed { data, sums }
    }

    /// Combines bytes with existing checksums. Returns nothing unless there is one for each block.
    pub fn with(data: Bytes, sums: Vec<u32>) -> Option<Summed> {
        (sums.len() == data.len().div_ceil(BLOCK)).then_some(Summed { data, sums })
    }

    /// Joins consecutive parts. Returns nothing if one of them no longer matches its checksums.
    pub fn join(parts: &[Summed]) -> Option<Summed> {
        let joined = Summed::new(Vec::from_iter(parts.iter().map(|part| &part.data[..])).concat().into());
        // The new checksums are made first, so that no moment is left in which a bit could change unnoticed.
        let mut rest = joined.data.clone();
        parts.iter().all(|part| sums(&rest.split_to(part.data.len())) == part.sums).then_some(joined)
    }

    /// Whether the bytes still match their checksums.
    pub fn is_whole(&self) -> bool {
        self.data.chunks(BLOCK).zip(&self.sums).all(|(block, sum)| crc32c(block) == *sum)
    }

    pub fn data(&self) -> &Bytes {
        &self.data
    }

    pub fn sums(&self) -> &[u32] {
        &self.sums
    }

    pub fn into_data(self) -> Bytes {
        self.data
    }

    pub(crate) fn into_parts(self) -> (Bytes, Vec<u32>) {
        (self.data, self.sums)
    }

    /// Takes bytes from the network without comparing them with their checksums. The caller has to do that.
    pub(crate) fn received(data: Bytes, sums: Vec<u32>) -> Result<Summed, BadMessage> {
        at_most(data.len(), SLICE_MAX, "data")?;
        Summed::with(data, sums).ok_or(Why::Order("a checksum for each 64 KiB").at("sums"))
    }
}

/// Returns the checksum of each block.
pub fn sums(data: &[u8]) -> Vec<u32> {
    data.chunks(BLOCK).map(crc32c).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_bit_is_found_whichever_it_is() {
        let data: Vec<u8> = (0..BLOCK + 100).map(|at| (at * 7) as u8).collect();
        let whole = Summed::new(data.clone().into());
        assert!(whole.is_whole() && whole.sums().len() == 2);
        for at in [0, BLOCK - 1, BLOCK, BLOCK + 99] {
            let mut changed = data.clone();
            changed[at] ^= 1;
            let changed = Summed::with(changed.into(), whole.sums().to_vec()).unwrap();
            assert!(!changed.is_whole(), "at {at}");
        }
    }

    #[test]
    fn joined_parts_get_new_checksums_unless_one_has_changed() {
        let data = Bytes::from_iter((0..BLOCK + 100).map(|at| (at * 7) as u8));
        let [first, second] = [data.slice(..200), data.slice(200..)].map(Summed::new);
        let changed = Summed::with(vec![0; 200].into(), first.sums().to_vec()).unwrap();
        assert_eq!(Summed::join(&[first, second.clone()]), Some(Summed::new(data)));
        assert_eq!(Summed::join(&[changed, second]), None);
    }

    #[test]
    fn bytes_need_a_checksum_for_each_block() {
        assert_eq!(Summed::with(Bytes::from_static(b"x"), vec![]), None);
        assert_eq!(Summed::with(Bytes::from_static(b"x"), vec![1, 2]), None);
        assert!(Summed::with(Bytes::new(), vec![]).is_some_and(|nothing| nothing.is_whole()));
    }
}
