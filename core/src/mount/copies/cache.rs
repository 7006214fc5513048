//! The copies by their objects, and the memory that they take. A copy is an ordinary one ([`Held`]), or belongs to a
//! [listed](super::listed) file. Callers see no difference: a file is singled out when they need its `Held`.

use super::held::{Held, Origin, Times};
use super::listed::{Listed, Place};
use super::page::Rest;
use crate::limits::FORGOTTEN_AT_ONCE;
use crate::meta::{Entry, Fact, Inode, Key, Record, Value};
use crate::types::{Cookie, HintedMap, Ino, Name, Object, Remains};
use std::cmp::Reverse;
use std::ops::Range;

#[derive(Default)]
pub(crate) struct Cache {
    held: HintedMap<Object, Held>,
    /// The memory that `held` takes.
    bytes: usize,
    listed: Listed,
    /// Copies that have ended. They are freed in steps, because the kernel's pages cannot wait for that.
    ended: Remains<Object, Held>,
}

type Named<'c> = (&'c Name, &'c Entry);

fn places_in(dir: Ino) -> Range<Place> {
    (dir, Name::first())..(Ino(dir.0.saturating_add(1)), Name::first())
}

/// Looking.
impl Cache {
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.listed.bytes
    }

    pub(super) fn count(&self) -> usize {
        self.held.len() + 3 * self.listed.count()
    }

    pub(super) fn count_records(&self) -> usize {
        self.held.len() + self.listed.count()
    }

    pub(super) fn count_ordinary(&self) -> usize {
        self.held.len()
    }

    pub(crate) fn holds(&self, object: &Object) -> bool {
        self.times(object).is_some()
    }

    pub(crate) fn times(&self, object: &Object) -> Option<&Times> {
        self.held.get(object).map(|held| &held.times).or_else(|| self.listed.times(object))
    }

    /// Whether the mount gave itself the copy of this object.
    pub(crate) fn is_own(&self, object: &Object) -> bool {
        self.held.get(object).is_some_and(|held| held.origin == Origin::Own)
    }

    pub(crate) fn is_handed_over(&self, object: &Object) -> bool {
        self.held.get(object).is_some_and(|held| held.origin == Origin::HandedOver)
    }

    /// Whether there are copies of this name, and of the rights and the whole of its file.
    pub(crate) fn holds_all_of(&self, name: &Object, file: Ino) -> bool {
        let ordinary = || [name, &Object::Whole(file), &Object::Rights(file)].into_iter().all(|one| self.holds(one));
        self.is_listed(name, file) || ordinary()
    }

    /// Whether one record stands for this name, and for the rights and the whole of this file.
    pub(crate) fn is_listed(&self, name: &Object, file: Ino) -> bool {
        self.listed.has(name, file)
    }

    /// Returns the object that a name stands for, if there is a copy of the name.
    pub(crate) fn found_by(&self, entry: &Object) -> Option<Ino> {
        let Object::Entry(dir, name) = entry else { return None };
        self.entry(*dir, name).map(|entry| entry.ino)
    }

    pub(super) fn entry(&self, dir: Ino, name: &Name) -> Option<&Entry> {
        self.listed.entry(dir, name).or_else(|| self.held.get(&Object::Entry(dir, name.clone()))?.entry())
    }

    pub(crate) fn inode(&self, ino: Ino) -> Option<&Inode> {
        self.listed.inode(ino).or_else(|| self.held.get(&Object::Whole(ino))?.inode())
    }

    /// Returns the object that a name stands for, and its inode. That needs no search if the name followed `before` in
    /// the listing that brought them.
    pub(super) fn named(&self, dir: Ino, name: &Name, before: Option<Ino>) -> Option<(Ino, &Inode)> {
        let search = || self.entry(dir, name).and_then(|entry| Some((entry.ino, self.inode(entry.ino)?)));
        before.and_then(|before| self.listed.next_to(before, dir, name)).or_else(search)
    }

    /// Returns the known inodes with these numbers.
    pub(crate) fn inodes(&self, inos: Range<Ino>) -> impl Iterator<Item = (Ino, &Inode)> {
        let copies = self.held.range(Object::Whole(inos.start)..Object::Whole(inos.end));
        copies.filter_map(|(object, held)| Some((object.ino(), held.inode()?))).chain(self.listed.inodes(inos))
    }

    /// Returns the objects of a file or directory of which there are copies, without the names of listed files.
    pub(crate) fn objects_of(&self, ino: Ino) -> impl Iterator<Item = Object> {
        let [whole, rights, names] = Object::all_of(ino);
        let held = [whole.start, rights.start].into_iter().filter(|object| self.held.contains_key(object));
        let file = self.listed.objects(ino).filter(move |object| object.ino() == ino);
        held.chain(self.held.range(names).map(|(object, _)| object.clone())).chain(file)
    }

    /// Returns the known entries of a directory.
    pub(crate) fn entries_in(&self, dir: Ino) -> impl Iterator<Item = Entry> {
        let (held, listed) = self.names(places_in(dir));
        held.flatten().chain(listed).map(|(_, entry)| *entry)
    }

    /// Returns the objects of the known names after a file's name or before it, the nearest first. The search ends after
    /// `reach` names, even if they are missing ones.
    pub(crate) fn beside(&self, file: Ino, is_upwards: bool, reach: usize) -> Vec<Ino> {
        let Some(place) = self.place_of(file) else { return Vec::new() };
        let (all, mut found) = (places_in(place.0), Vec::new());
        if is_upwards {
            let (held, listed) = self.names(place..all.end);
            found.extend(held.take(reach + 1).flatten().chain(listed.take(reach + 1)));
            found.sort_by_key(|(name, _)| *name);
        } else {
            let (held, listed) = self.names(all.start..place);
            found.extend(held.rev().take(reach).flatten().chain(listed.rev().take(reach)));
            found.sort_by_key(|(name, _)| Reverse(*name));
        }
        found.into_iter().map(|(_, entry)| entry.ino).filter(|ino| *ino != file).take(reach).collect()
    }

    /// Returns the name under which a file was listed, or last shown to the kernel.
    fn place_of(&self, file: Ino) -> Option<Place> {
        match self.held.get(&Object::Rights(file)).and_then(|rights| rights.names.latest()) {
            Some(Object::Entry(dir, name)) => Some((*dir, name.clone())),
            _ => self.listed.place(file).cloned(),
        }
    }

    /// Returns the ordinary copies of names, with `None` for a missing name, and the listed names.
    fn names(
        &self,
        places: Range<Place>,
    ) -> (impl DoubleEndedIterator<Item = Option<Named<'_>>>, impl DoubleEndedIterator<Item = Named<'_>>) {
        let object = |(dir, name): &Place| Object::Entry(*dir, name.clone());
        let held = self.held.range(object(&places.start)..object(&places.end)).map(|(object, held)| match object {
            Object::Entry(_, name) => Some((name, held.entry()?)),
            _ => None,
        });
        (held, self.listed.entries(places))
    }

    /// Returns the value under a key, if it is known. `object` returns the object whose copy has to protect it.
    pub(super) fn value(&self, key: &Key, object: impl FnOnce() -> Option<Object>) -> Option<Option<Value>> {
        let listed = match key {
            Key::Inode(ino) => self.listed.inode(*ino).cloned().map(Value::Inode),
            Key::Entry(dir, name) => self.listed.entry(*dir, name).copied().map(Value::Entry),
            _ => None,
        };
        listed.map(Some).or_else(|| self.held.get(&object()?)?.value(key).cloned())
    }

    /// Returns the known parts of a listing that begin at this key.
    pub(super) fn listing_from(&self, from: &Key) -> impl Iterator<Item = Rest<'_>> {
        let dir = if let Key::Listing(dir, _) = from { self.held.get(&Object::Whole(*dir)) } else { None };
        dir.into_iter().flat_map(Held::pages).filter_map(move |page| page.rest(from))
    }

    /// Whether the whole listing of a directory is here, and lacks this name.
    pub(super) fn listing_lacks(&self, dir: Ino, name: &Name) -> bool {
        let mut from = Cookie(u64::MAX);
        while let Some(rest) =
            self.listing_from(&Key::Listing(dir, Reverse(from))).max_by_key(|rest| (rest.is_last, rest.len()))
        {
            for (place, listed) in rest.names() {
                if listed == name {
                    return false;
                }
                from = Cookie(place.0 - 1);
            }
            if rest.is_last {
                return true;
            }
        }
        false
    }

    /// Returns the ordinary copies that the kernel knows nothing of.
    pub(super) fn idle_copies(&self, now: u64) -> impl Iterator<Item = (&Object, &Held)> {
        self.held.unordered().filter(move |(_, held)| held.times.are_over(now))
    }

    /// Returns the listed files that the kernel knows nothing of. The whole of a file stands for its three copies.
    pub(super) fn idle_files(&self, now: u64) -> impl Iterator<Item = (Object, &Times)> {
        self.listed.idle(now).map(|(ino, times)| (Object::Whole(ino), times))
    }

    /// Returns the last use of an ordinary copy, or of any copy of a listed file.
    pub(super) fn last_use(&self, object: &Object) -> Option<u64> {
        self.listed.last_use(object).or_else(|| Some(self.held.get(object)?.times.used))
    }
}

/// Changing.
impl Cache {
    /// Returns the times of a copy, which counts as used now.
    pub(crate) fn use_copy(&mut self, object: &Object, now: u64) -> Option<&mut Times> {
        let times = self.held.get_mut(object).map(|held| &mut held.times).or_else(|| self.listed.times_mut(object))?;
        times.used = now;
        Some(times)
    }

    /// Does the same for the name and the whole of a listed file, with one search.
    pub(super) fn use_listed(&mut self, name: &Object, file: Ino, now: u64) -> Option<[&mut Times; 2]> {
        let mut both = self.listed.both_times(name, file)?;
        both.iter_mut().for_each(|times| times.used = now);
        Some(both)
    }

    pub(crate) fn get_mut(&mut self, object: &Object) -> Option<&mut Held> {
        self.single_out(object);
        self.held.get_mut(object)
    }

    pub(crate) fn remove(&mut self, object: &Object) -> Option<Held> {
        self.single_out(object);
        self.held.remove(object).inspect(|held| self.bytes -= held.weight(object))
    }

    /// Adds a victim's objects to those that go back. Returns its directory and entry, if it has a name. A listed file
    /// is removed at once, because singling it out would cost more than all else.
    pub(super) fn evict(&mut self, victim: Object, objects: &mut Vec<Object>) -> Option<(Ino, Entry)> {
        if let Object::Whole(ino) = victim
            && let Some((all, entry)) = self.listed.remove(ino)
        {
            let dir = all[0].ino();
            objects.extend(all);
            return Some((dir, entry));
        }
        let named = self.held.get(&victim).and_then(Held::entry).map(|entry| (victim.ino(), *entry));
        objects.push(victim);
        named
    }

    /// Drops the records of a copy, which then only protects what the kernel knows.
    pub(crate) fn forget_records(&mut self, object: &Object) {
        self.bytes -= self.get_mut(object).map_or(0, Held::forget_records);
    }

    /// Drops the parts of a directory's listing that have this place.
    pub(super) fn forget_page(&mut self, dir: Ino, place: Cookie) {
        if let Some(held) = self.held.get_mut(&Object::Whole(dir)) {
            self.bytes -= held.forget_page(&Key::Listing(dir, Reverse(place)));
        }
    }

    pub(crate) fn insert(&mut self, object: Object, held: Held) {
        self.single_out(&object);
        self.bytes += held.weight(&object);
        self.bytes -= self.held.insert(object.clone(), held).map_or(0, |old| old.weight(&object));
    }

    fn single_out(&mut self, object: &Object) {
        let Some(copies) = self.listed.single_out(object) else { return };
        for (object, held) in copies {
            self.bytes += held.weight(&object);
            self.held.insert(object, held);
        }
    }

    /// Keeps a node's fact, as far as it is about objects that are wanted. `room` bounds the bytes of one listing.
    pub(super) fn take(&mut self, fact: Fact, is_wanted: impl Fn(&Object) -> bool, room: usize, times: Times) {
        self.ended.free(1);
        self.listed.free_ended(1);
        if let (Object::Entry(dir, name), Record::File(entry, inode)) = (&fact.object, &fact.record)
            && fact.objects().all(|object| is_wanted(&object) && !self.held.contains_key(&object))
            && self.listed.add((*dir, name.clone()), *entry, inode, times)
        {
            return;
        }
        for fact in fact.parts().filter(|fact| is_wanted(&fact.object)) {
            let is_of_use = !fact.shrinks() && !fact.is_rights_of_file();
            self.keep(fact.object, is_of_use.then_some(fact.record), Held::new, room, times.used);
        }
    }

    /// Adds a record to the copy of an object. `new` makes the copy if there is none yet.
    pub(super) fn keep(&mut self, object: Object, record: Option<Record>, new: fn(u64) -> Held, room: usize, now: u64) {
        self.single_out(&object);
        let (held, is_new) = self.held.get_or_insert(&object, || new(now));
        self.bytes -= if is_new { 0 } else { held.weight(&object) };
        held.times.used = now;
        record.into_iter().for_each(|record| held.keep(record, room));
        self.bytes += held.weight(&object);
    }

    pub(super) fn clear(&mut self) {
        let held = std::mem::take(&mut self.held);
        if held.len() > self.ended.len() {
            self.ended = held.into_remains();
        }
        self.bytes = 0;
        self.listed.clear();
    }

    /// Frees some of the copies that have ended.
    pub(crate) fn free_ended(&mut self) {
        self.ended.free(FORGOTTEN_AT_ONCE);
        self.listed.free_ended(FORGOTTEN_AT_ONCE);
    }
}
