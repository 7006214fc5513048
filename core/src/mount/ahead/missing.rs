//! # Names that do not exist
//!
//! `git` looks for `.gitignore` in each directory, and a compiler for each header along its whole search path. The copy
//! of a complete listing answers such a lookup. This module adds two guesses:
//!
//! * **The node has denied several names in a directory that does not change.** The mount lists that directory.
//! * **A listing has denied the same name twice.** The mount fetches a copy of that name, because the kernel may keep a
//!   name only under its own copy.
//!
//! Invariant: at most [`UNDER_WAY_MAX`] names are being fetched, besides those that renames wait for.

use crate::limits::LISTING_MAX;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::meta::{Inode, Query};
use crate::types::{Cookie, Ino, Name, Version};
use std::collections::{BTreeMap, BTreeSet};

const UNDER_WAY_MAX: usize = 16;
/// The most names, and the most directories, that are remembered.
const REMEMBERED_MAX: usize = 4_096;
/// The time for which denied names are remembered. The kernel would keep them no longer.
const REPEATED_US: u64 = 1_000_000;
/// A directory is listed after this many misses, and one more for so many of its entries. These cost as much as a lookup.
const MISSES: u64 = 3;
const ENTRIES_FOR_A_MISS: u64 = 32;

type Place = (Ino, Name);

#[derive(Default)]
pub(crate) struct Missing {
    /// The number of names that the node has denied in one version of each directory.
    misses: BTreeMap<Ino, (Version, u64)>,
    /// The names that listings have denied, and since when.
    denied: BTreeSet<Place>,
    since: u64,
    under_way: BTreeSet<Place>,
}

impl Missing {
    /// Notes that the node has not found a name. Returns the directory's listing if that is due: after twice as many
    /// misses each time that it was in vain.
    pub(super) fn denied_by_node(&mut self, ino: Ino, dir: &Inode) -> Option<ReadDir> {
        if self.misses.len() >= REMEMBERED_MAX {
            self.misses.clear();
        }
        let before = self.misses.get(&ino).filter(|(version, _)| *version == dir.version);
        let misses = before.map_or(1, |(_, misses)| misses + 1);
        self.misses.insert(ino, (dir.version, misses));
        let price = MISSES + dir.size / ENTRIES_FOR_A_MISS;
        let is_due =
            misses.is_multiple_of(price) && (misses / price).is_power_of_two() && dir.size <= LISTING_MAX as u64;
        is_due.then_some(ReadDir { ino, after: Cookie(0), max: LISTING_MAX as u32, attrs: true })
    }

    /// Notes that a listing lacks a name. Returns the guess if that is due.
    pub(crate) fn denied_by_listing(&mut self, place: Place, now: u64) -> Option<Query> {
        if now >= self.since + REPEATED_US || self.denied.len() >= REMEMBERED_MAX {
            (self.denied, self.since) = (BTreeSet::new(), now);
        }
        self.misses.remove(&place.0);
        if self.under_way.len() < UNDER_WAY_MAX && self.denied.remove(&place) {
            return self.fetch(place);
        }
        self.denied.insert(place);
        None
    }

    /// Returns the guess that brings the copy of a name, unless it is under way.
    pub(crate) fn fetch(&mut self, (dir, name): Place) -> Option<Query> {
        self.under_way.insert((dir, name.clone())).then(|| Lookup { dir, name: LookupName::Name(name) }.into())
    }

    pub(crate) fn is_under_way(&self, place: &Place) -> bool {
        self.under_way.contains(place)
    }

    pub(super) fn fetched(&mut self, place: &Place) {
        self.under_way.remove(place);
    }
}
