//! The data of the programs' writes. The bytes of each write identify it, so a read shows whose bytes it returned.

use bytes::Bytes;

/// The identity of a write. 0 stands for bytes that were never written, which read as zeros.
pub type WriteId = u64;

/// Whether these are the bytes of a write, starting at `at`.
pub(super) fn are_from(id: WriteId, at: u64, bytes: &[u8]) -> bool {
    let (first, skipped) = (at / 8, (at % 8) as usize);
    let (head, rest) = bytes.split_at(bytes.len().min(8 - skipped));
    let (words, tail) = rest.as_chunks();
    word(id, first).to_le_bytes()[skipped..].starts_with(head)
        && words.iter().zip(first + 1..).all(|(bytes, n)| u64::from_le_bytes(*bytes) == word(id, n))
        && word(id, first + 1 + words.len() as u64).to_le_bytes().starts_with(tail)
}

/// Returns the bytes of a write of this length.
pub fn whole(id: WriteId, len: u64) -> Bytes {
    let words: Vec<[u8; 8]> = (0..len.div_ceil(8)).map(|n| word(id, n).to_le_bytes()).collect();
    Bytes::from(words.into_flattened()).slice(..len as usize)
}

/// Returns the eight bytes of a write at position 8 * `n`. None of them is zero, so that written bytes differ from
/// holes.
fn word(id: WriteId, n: u64) -> u64 {
    match id {
        0 => 0,
        id => mix(id.wrapping_mul(0x1_0000_0001).wrapping_add(n)) | 0x0101_0101_0101_0101,
    }
}

/// Returns a random-looking number that is different for each `x` (the last step of splitmix64).
pub(crate) fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_a_write_is_recognized_and_each_wrong_byte_is_noticed() {
        let written = whole(7, 30);
        for (from, to) in (0..30).flat_map(|from| (from..=30).map(move |to| (from, to))) {
            assert!(are_from(7, from as u64, &written[from..to]));
            for wrong in 0..to - from {
                let mut read = written[from..to].to_vec();
                read[wrong] ^= 2;
                assert!(!are_from(7, from as u64, &read), "byte {wrong} of {from}..{to}");
            }
        }
    }
}
