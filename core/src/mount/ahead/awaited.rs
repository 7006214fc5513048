//! # Listings that take the place of a question
//!
//! In two cases, a call waits for a guess, and the mount then answers from the copies:
//!
//! * **The directory is delegated, and some of its files are not.** The mount knows the names, and lacks only inodes. A
//!   question would wait for the directory's changes. Copies of the files need not, and any node can lend them.
//! * **A program looks up neighbours in one small directory after the other** (`git status`, `rsync`). Counting names
//!   in each would take most of the time. After a few directories, this counts as a walk.
//!
//! If copies are still missing then, the call asks its question after all.
//!
//! Invariant: a call waits for one such listing at most.

use crate::limits::LISTING_MAX;
use crate::meta::Query;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::mount::copies::Copies;
use crate::mount::records::Records;
use crate::types::{Cookie, Ino};

/// The number of entries that a lookup in a delegated directory lists.
const AROUND_A_NAME: u64 = 64;
/// The most entries of a small directory.
const SMALL: u64 = 256;
/// The number of small directories that are listed after a program has looked up neighbours.
const CREDIT: usize = 16;
/// The number of them that make a walk.
const WALK: usize = 4;
/// The time for which calls in a directory ask their questions at once, after a listing was in vain.
const PAUSE_US: u64 = 500_000;

#[derive(Default)]
pub(crate) struct Awaited {
    credit: usize,
    credit_until: u64,
    /// The directory of the last listing that was in vain, and the end of its pause.
    paused: Option<(Ino, u64)>,
}

impl Awaited {
    /// Notes that a program has looked up several names of one page, and until when that pattern counts.
    pub(super) fn saw_neighbours(&mut self, until: u64) {
        (self.credit, self.credit_until) = (CREDIT, until);
    }

    pub(super) fn is_walk(&self) -> bool {
        CREDIT - self.credit >= WALK
    }

    pub(crate) fn was_in_vain(&mut self, dir: Ino, now: u64) {
        self.paused = Some((dir, now + PAUSE_US));
    }

    /// Returns the listing that will probably bring the copies for a question.
    pub(super) fn listing_for(&mut self, query: &Query, own: &Records, copies: &Copies, now: u64) -> Option<ReadDir> {
        let is_paused = |dir| self.paused.is_some_and(|(paused, until)| paused == dir && now < until);
        let dir = query.subject().filter(|dir| !own.is_busy(*dir) && !is_paused(*dir))?;
        let listing = |after, max: u64| ReadDir { ino: dir, after: Cookie(after), max: max as u32, attrs: true };
        match query {
            Query::ReadDir(list) if own.holds(dir) => Some(listing(list.after.0, LISTING_MAX as u64)),
            Query::Lookup(Lookup { name: LookupName::Name(name), .. }) if own.holds(dir) => {
                let entry = own.found_by(dir, name).filter(|entry| !own.holds(entry.ino))?;
                Some(page_around(dir, entry.cookie, if copies.is_crowded() { 1 } else { AROUND_A_NAME }))
            }
            Query::Lookup(Lookup { name: LookupName::Name(_), .. }) if now < self.credit_until => {
                let is_small = (2..=SMALL).contains(&copies.cache.inode(dir)?.size);
                let whole = listing(0, SMALL);
                let lists = self.credit > 0 && is_small && !copies.is_crowded() && !copies.have_beginning(&whole);
                self.credit -= usize::from(lists);
                lists.then_some(whole)
            }
            _ => None,
        }
    }
}

/// Returns the page of this many entries that has a name. Listings go from high cookies to low ones.
pub(super) fn page_around(dir: Ino, name: Cookie, entries: u64) -> ReadDir {
    ReadDir { ino: dir, after: Cookie((name.0 + 1).next_multiple_of(entries)), max: entries as u32, attrs: true }
}
