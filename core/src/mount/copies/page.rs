//! A part of a directory's listing, in a fraction of the memory that its keys and values would take.

use crate::meta::{Key, Record, Value};
use crate::types::{Cookie, Ino, Name};
use std::cmp::Reverse;

pub(super) struct Page {
    dir: Ino,
    /// The place from which the directory was read, and the names from there on.
    from: Reverse<Cookie>,
    names: Box<[(Reverse<Cookie>, Name)]>,
    /// Whether no name follows.
    is_last: bool,
    bytes: usize,
}

/// The names of a page from some place on.
pub(super) struct Rest<'p> {
    dir: Ino,
    names: &'p [(Reverse<Cookie>, Name)],
    pub(super) is_last: bool,
}

impl Page {
    /// Returns the page that a listing has read. A listing's range ends with its directory.
    pub(super) fn of(record: Record) -> Option<Page> {
        let Record::Range { from: Key::Listing(dir, from), max, found, .. } = record else { return None };
        let is_last = (found.len() as u64) < max;
        let name =
            |pair| if let (Key::Listing(_, place), Value::Listing(name)) = pair { Some((place, name)) } else { None };
        let names: Box<[_]> = found.into_iter().map(name).collect::<Option<_>>()?;
        let texts: usize = names.iter().map(|(_, name)| name.heap_bytes()).sum();
        Some(Page { dir, from, is_last, bytes: size_of::<Page>() + size_of_val(&*names) + texts, names })
    }

    pub(super) fn weight(&self) -> usize {
        self.bytes
    }

    pub(super) fn replaces(&self, old: &Page) -> bool {
        self.from == old.from && self.names.len() >= old.names.len()
    }

    /// Returns the part of the page that begins at this key.
    pub(super) fn rest(&self, from: &Key) -> Option<Rest<'_>> {
        let &Key::Listing(dir, from) = from else { return None };
        let reaches = self.from <= from && (self.is_last || self.names.last().is_some_and(|(last, _)| from <= *last));
        let names = || &self.names[self.names.partition_point(|(place, _)| *place < from)..];
        (dir == self.dir && reaches).then(|| Rest { dir, names: names(), is_last: self.is_last })
    }
}

impl Rest<'_> {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = (Cookie, &Name)> {
        self.names.iter().map(|(Reverse(cookie), name)| (*cookie, name))
    }

    /// Returns the first names as the state has them.
    pub(super) fn pairs(&self, max: usize) -> Vec<(Key, Value)> {
        let pair = |(place, name): &(_, Name)| (Key::Listing(self.dir, *place), Value::Listing(name.clone()));
        self.names.iter().take(max).map(pair).collect()
    }
}
