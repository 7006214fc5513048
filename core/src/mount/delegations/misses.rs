//! The names that programs have lately missed in delegated directories.
//!
//! The kernel looks each name up before it creates it, so most missing names are asked for only once. A copy of such a
//! name is wasted work. The table may forget a name or mistake it for another one, which only costs time.

use crate::types::{Ino, Name};
use rustc_hash::FxBuildHasher;
use std::hash::BuildHasher;

const SLOTS: usize = 4_096;

/// Each slot has the last hash that has led to it.
#[derive(Default)]
pub(super) struct Misses(Vec<u32>);

impl Misses {
    /// Notes a lookup of a missing name. Returns whether it is the first one.
    pub(super) fn note(&mut self, dir: Ino, name: &Name) -> bool {
        let hash = FxBuildHasher.hash_one((dir, name)) as u32;
        self.0.resize(SLOTS, 0);
        std::mem::replace(&mut self.0[hash as usize % SLOTS], hash) != hash
    }
}
