//! The checksum of messages, slices and files on the disk: CRC-32C.

use crc_fast::{CrcAlgorithm, Digest};

/// Returns the checksum of these bytes.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Returns the checksum of the bytes that `sum` covers, followed by these. No bytes have the sum 0.
pub fn crc32c_append(sum: u32, bytes: &[u8]) -> u32 {
    // A sum is the inverse of the state that it came from.
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, (!sum).into());
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The definition, one bit at a time.
    fn bit_by_bit(sum: u32, bytes: &[u8]) -> u32 {
        let shift = |state: u32, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78);
        !bytes.iter().fold(!sum, |state, byte| (0..8).fold(state ^ u32::from(*byte), shift))
    }

    /// Disks and other nodes have these sums already. The crate chooses its code by length and alignment.
    #[test]
    fn every_length_and_alignment_has_the_standard_sum() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let all = Vec::from_iter((0..70_000u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8));
        for len in (0..1_200).chain([4_095, 4_096, 65_535, 65_536, 65_537]) {
            for start in 0..64 {
                let (before, bytes) = (crc32c(&all[..start]), &all[start..start + len]);
                assert_eq!(crc32c(bytes), bit_by_bit(0, bytes), "{len} bytes at {start}");
                assert_eq!(crc32c_append(before, bytes), bit_by_bit(before, bytes), "{len} bytes after {start}");
            }
        }
    }
}
