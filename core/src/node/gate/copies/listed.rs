//! # The copies that listings brought to one mount
//!
//! A listing brings three copies for each file: of its name, its rights and the whole file. Most of them are never
//! recalled, so they get no notes of their own. A directory has one note, with the places of its listed names. The
//! files themselves are ranges of inode numbers, in which all directories share.
//!
//! ```text
//!   names of directory 7: places 3..1003      rights: inodes 8..1008      wholes: inodes 8..1008
//!
//!   a write to file 500:                                                  wholes: 8..500, 501..1008
//!                                                                         an ordinary copy of 500, which is recalled
//! ```
//! Invariant: a name leaves its directory's note before it changes. So the state still says which name has a place.
//! After a mount's own changes of a delegated directory, a place may have no name any more. It stands for nothing,
//! and is pruned after the return.

use crate::meta::{Entry, Fault, Key, Store, Value};
use crate::types::{Cookie, Ino, Numbers, Object};
use std::cmp::Reverse;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Listed {
    names: BTreeMap<Ino, Numbers>,
    /// The directories that may have places without a name, each with the next place to look at.
    to_prune: BTreeMap<Ino, Cookie>,
    rights: Numbers,
    wholes: Numbers,
    /// The number of copies.
    pub(super) count: usize,
    /// The time of the last listing.
    pub(super) since: u64,
}

impl Listed {
    /// Notes the copies of a file in a directory. Returns how many of them are new.
    pub(super) fn add(&mut self, dir: Ino, &Entry { ino, cookie, .. }: &Entry, now: u64) -> usize {
        let new = [self.names.entry(dir).or_default().insert(cookie), self.rights.insert(ino), self.wholes.insert(ino)];
        let new = new.into_iter().filter(|is_new| *is_new).count();
        (self.count, self.since) = (self.count + new, now);
        new
    }

    /// Whether there is a copy of any object of this file or directory.
    pub(super) fn has_any_of(&self, ino: Ino) -> bool {
        self.wholes.contains(ino) || self.rights.contains(ino) || self.has_names_in(ino)
    }

    pub(super) fn has_names_in(&self, dir: Ino) -> bool {
        self.names.contains_key(&dir)
    }

    /// Removes the copy of an object. Returns whether there was one.
    pub(super) fn remove(&mut self, object: &Object, state: &impl Store) -> Result<bool, Fault> {
        let was_here = match object {
            Object::Whole(ino) => self.wholes.remove(*ino),
            Object::Rights(ino) => self.rights.remove(*ino),
            Object::Entry(dir, _) if !self.names.contains_key(dir) => false,
            Object::Entry(dir, name) => {
                state.find_entry(*dir, name)?.is_some_and(|entry| self.remove_place(*dir, entry.cookie))
            }
        };
        self.count -= usize::from(was_here);
        Ok(was_here)
    }

    /// Removes and returns the copies of a file's or directory's objects, from `names` places at most.
    pub(super) fn remove_all_of(&mut self, ino: Ino, names: usize, state: &impl Store) -> Result<Vec<Object>, Fault> {
        let mut removed = Vec::new();
        for place in self.places(ino, Cookie(0), names) {
            removed.extend(name_at(ino, place, state)?);
            self.count -= usize::from(self.remove_place(ino, place));
        }
        for object in [Object::Whole(ino), Object::Rights(ino)] {
            if self.remove(&object, state)? {
                removed.push(object);
            }
        }
        Ok(removed)
    }

    pub(super) fn prune_later(&mut self, dir: Ino) {
        if self.names.contains_key(&dir) {
            self.to_prune.insert(dir, Cookie(0));
        }
    }

    /// Looks at `most` places, and removes those without a name.
    pub(super) fn prune(&mut self, mut most: usize, state: &impl Store) -> Result<(), Fault> {
        while most > 0
            && let Some((dir, from)) = self.to_prune.pop_first()
        {
            let places = self.places(dir, from, most);
            self.to_prune.extend(places.get(most - 1).map(|last| (dir, Cookie(last.0 + 1))));
            most -= places.len().max(1);
            for place in places {
                if name_at(dir, place, state)?.is_none() {
                    self.count -= usize::from(self.remove_place(dir, place));
                }
            }
        }
        Ok(())
    }

    fn places(&self, dir: Ino, from: Cookie, most: usize) -> Vec<Cookie> {
        let ranges = self.names.get(&dir).into_iter().flat_map(Numbers::ranges);
        ranges.flat_map(|range| range.start.max(from.0)..range.end).take(most).map(Cookie).collect()
    }

    fn remove_place(&mut self, dir: Ino, place: Cookie) -> bool {
        let Some(places) = self.names.get_mut(&dir) else { return false };
        let was_here = places.remove(place);
        if places.is_empty() {
            self.names.remove(&dir);
        }
        was_here
    }

    /// Returns the copies of one file's or directory's objects, or all copies.
    pub(super) fn objects(&self, of: Option<Ino>, state: &impl Store) -> impl Iterator<Item = Object> {
        let (first, last) = of.map_or((0, u64::MAX - 1), |ino| (ino.0, ino.0));
        let within = move |range: std::ops::Range<u64>| range.start.max(first)..range.end.min(last.saturating_add(1));
        let files = [(&self.wholes, Object::Whole as fn(Ino) -> Object), (&self.rights, Object::Rights)];
        let files =
            files.into_iter().flat_map(move |(inos, object)| inos.ranges().flat_map(within).map(Ino).map(object));
        let names = self.names.range(Ino(first)..=Ino(last)).flat_map(move |(dir, places)| {
            places.ranges().flatten().filter_map(move |place| name_at(*dir, Cookie(place), state).ok()?)
        });
        files.chain(names)
    }

    /// Returns the number of ranges, on which the memory depends.
    #[cfg(test)]
    pub(super) fn ranges(&self) -> usize {
        self.names.values().chain([&self.rights, &self.wholes]).map(|numbers| numbers.ranges().len()).sum()
    }
}

fn name_at(dir: Ino, place: Cookie, state: &impl Store) -> Result<Option<Object>, Fault> {
    Ok(match state.get(&Key::Listing(dir, Reverse(place)))? {
        Some(Value::Listing(name)) => Some(Object::Entry(dir, name)),
        _ => None,
    })
}
