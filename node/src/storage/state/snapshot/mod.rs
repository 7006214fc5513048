//! # Snapshots of the state for another node
//!
//! A snapshot is a sequence of [`Part`]s: `Start`, any number of `Pairs` in the order of their keys, `End` with their
//! number and a checksum over all of them. The sender reads the parts from one view, so the snapshot is consistent even
//! if the state changes meanwhile. The receiver builds a new database next to the old one, which stays unchanged. When
//! all parts have arrived and are correct, the new database replaces the old one in one step.

mod export;
mod import;

use crate::storage::Mark;
use baton_proto::checksum::crc32c_append;
pub use export::Export;
pub use import::{Import, Sealed};
use serde::{Deserialize, Serialize};

/// A key and a value in their form on the disk.
pub type Pair = (Vec<u8>, Vec<u8>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Part {
    Start { format: u64, applied: Mark },
    Pairs(Vec<Pair>),
    End { pairs: u64, sum: u32 },
}

/// The totals over all parts so far.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Total {
    pairs: u64,
    bytes: u64,
    sum: u32,
}

impl Total {
    fn add(&mut self, pairs: &[Pair]) {
        for (key, value) in pairs {
            self.bytes += (key.len() + value.len()) as u64;
            let lengths = ((key.len() as u64) << 32 | value.len() as u64).to_le_bytes();
            for bytes in [&lengths[..], key, value] {
                self.sum = crc32c_append(self.sum, bytes);
            }
        }
        self.pairs += pairs.len() as u64;
    }
}
