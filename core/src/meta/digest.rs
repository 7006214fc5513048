//! # Digests that tell whether bytes are still the same
//!
//! A digest is a number of 64 bits. It guards against changes, not against malice: a writer can search for two texts
//! with the same digest, but deceives only readers of the same file. Nodes compare digests that each of them computed,
//! so an algorithm must be the same on every machine, and for ever.

use bytes::Bytes;
use siphasher::sip::SipHasher13;
use std::hash::Hasher;

const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;

/// The algorithm for a file's bytes, which depends on the version in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    Weak,
    SipHash,
}

impl Algorithm {
    /// Returns the digest of these parts. Their boundaries do not matter.
    pub(super) fn digest<'b>(self, parts: impl IntoIterator<Item = &'b Bytes>) -> u64 {
        match self {
            Algorithm::Weak => {
                let mut digest = WeakDigest::default();
                parts.into_iter().for_each(|part| digest.add(part));
                digest.end()
            }
            Algorithm::SipHash => {
                let mut hasher = SipHasher13::new();
                parts.into_iter().for_each(|part| hasher.write(part));
                hasher.finish()
            }
        }
    }
}

/// A digest for counters and times. It sees every change within one word of eight bytes. But two bits of the next word
/// cancel a change of a word's highest bit, so it is not fit for a file's bytes.
#[derive(Default)]
pub(crate) struct WeakDigest {
    number: u64,
    /// Bytes that do not fill a word yet, from the lowest on.
    word: u64,
    len: u64,
}

impl WeakDigest {
    pub(crate) fn add(&mut self, mut bytes: &[u8]) {
        while !self.len.is_multiple_of(8)
            && let Some((byte, rest)) = bytes.split_first()
        {
            self.add_byte(*byte);
            bytes = rest;
        }
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.add_word(u64::from_le_bytes(*word));
        }
        self.len += words.len() as u64 * 8;
        rest.iter().for_each(|byte| self.add_byte(*byte));
    }

    pub(crate) fn add_numbers(&mut self, numbers: impl IntoIterator<Item = u64>) {
        debug_assert!(self.len.is_multiple_of(8), "numbers begin at a whole word");
        for number in numbers {
            self.add_word(number);
            self.len += 8;
        }
    }

    fn add_byte(&mut self, byte: u8) {
        self.word |= u64::from(byte) << (self.len % 8 * 8);
        self.len += 1;
        if self.len.is_multiple_of(8) {
            let word = std::mem::take(&mut self.word);
            self.add_word(word);
        }
    }

    fn add_word(&mut self, word: u64) {
        let mixed = (self.number ^ word).wrapping_mul(FACTOR);
        self.number = (mixed ^ (mixed >> 32)).wrapping_add(1);
    }

    pub(crate) fn end(mut self) -> u64 {
        self.add_word(self.word);
        self.add_word(self.len);
        self.number
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn of(parts: &[&[u8]]) -> [u64; 2] {
        let parts = Vec::from_iter(parts.iter().map(|part| Bytes::copy_from_slice(part)));
        [Algorithm::Weak, Algorithm::SipHash].map(|algorithm| algorithm.digest(&parts))
    }

    #[test]
    fn the_digest_never_changes_between_versions() {
        assert_eq!(of(&[]), [0x9e37_79b9_e17d_05ad, 0xd1fb_a762_150c_532c]);
        assert_eq!(of(&[b"a tree that is always true"]), [0x3de5_ebd4_c29c_e3c7, 0x084f_b44e_ce7e_faac]);
    }

    proptest! {
        #[test]
        fn numbers_have_the_digest_of_their_bytes(numbers: Vec<u64>) {
            let (mut digest, bytes) = (WeakDigest::default(), Vec::from_iter(numbers.iter().flat_map(|one| one.to_le_bytes())));
            digest.add_numbers(numbers);
            prop_assert_eq!(digest.end(), of(&[&bytes])[0]);
        }

        #[test]
        fn the_boundaries_of_the_parts_do_not_matter(bytes: Vec<u8>, at: Vec<prop::sample::Index>) {
            let mut cuts: Vec<usize> = at.iter().map(|at| at.index(bytes.len() + 1)).collect();
            cuts.extend([0, bytes.len()]);
            cuts.sort();
            let parts: Vec<&[u8]> = cuts.array_windows().map(|&[from, to]| &bytes[from..to]).collect();
            prop_assert_eq!(of(&parts), of(&[&bytes]));
        }

        #[test]
        fn one_byte_that_differs_is_seen(mut bytes in prop::collection::vec(any::<u8>(), 1..100), at: prop::sample::Index, by in 1_u8..) {
            let before = of(&[&bytes]);
            let at = at.index(bytes.len());
            bytes[at] ^= by;
            prop_assert!(of(&[&bytes]).iter().all(|now| !before.contains(now)));
        }

        #[test]
        fn appended_zeros_are_seen(bytes: Vec<u8>, zeros in 1_usize..20) {
            let longer = [bytes.clone(), vec![0; zeros]].concat();
            prop_assert!(of(&[&longer]).iter().all(|now| !of(&[&bytes]).contains(now)));
        }
    }
}
