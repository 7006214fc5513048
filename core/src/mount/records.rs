//! The records of the objects that are delegated to this mount: their inodes, their locks, all names of the
//! directories, the [allocated ranges](super::allocation) of files, and the names of [extended attributes](super::xattrs).
//!
//! These records are the truth, and the nodes' state follows them. They have neither the bytes of files nor the values
//! of extended attributes: the mount finds those in its journal, or at a node.

use super::allocation::{Allocation, Forwarded};
use super::xattrs::Xattrs;
use crate::limits::{DELEGATED_AT_ONCE, DELEGATED_MAX, DELEGATED_NAMES_MIN, FORGOTTEN_AT_ONCE};
use crate::meta::locks::FileLocks;
use crate::meta::ops::{Write, WriteAt};
use crate::meta::{Answer, Entry, Fault, Inode, Key, Op, Store, Value};
use crate::types::{Cookie, HintedMap, Ino, Kind, Name, Version};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::iter::Zip;
use std::ops::Range;

/// The memory that a short name takes.
const NAME_BYTES: usize = 128;
/// The most allocated ranges of all files with holes. They take about 8 MiB.
const RANGES_MAX: usize = 1 << 18;

#[derive(Default)]
pub(super) struct Records {
    objects: HintedMap<Ino, Delegated>,
    /// The files with known holes, and the number of their ranges.
    sparse: BTreeMap<Ino, Allocation>,
    ranges: usize,
    names: usize,
    /// The memory for the names.
    pub(super) room: usize,
    /// The directory whose names are still being listed.
    pub(super) incomplete: Option<Ino>,
    /// The names of large directories that were returned. They are freed in steps.
    ended: Vec<Ended>,
    /// The objects whose records a command under way may bring or change.
    pub(super) pinned: BTreeSet<Ino>,
    /// The pinned objects with a later command about locks. The locks that come with the reply are out of date.
    overtaken: BTreeSet<Ino>,
    /// Whether no record may be used for now.
    pub(super) are_closed: bool,
}

type Ended = Zip<btree_map::IntoIter<Name, Entry>, btree_map::IntoIter<Reverse<Cookie>, Name>>;

pub(super) struct Delegated {
    pub(super) inode: Inode,
    pub(super) used: u64,
    /// Whether the object was made under this delegation, so that no other mount has a handle of it.
    is_new: bool,
    /// For a new file: the last version of its content up to which it has only grown at its end.
    appended: Option<Version>,
    /// The locks, while the mount decides about them: they are all its own, and no request waits.
    locks: Option<FileLocks>,
    xattrs: Xattrs,
    entries: BTreeMap<Name, Entry>,
    listing: BTreeMap<Reverse<Cookie>, Name>,
}

impl Records {
    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.objects.len()
    }

    pub(super) fn holds(&self, ino: Ino) -> bool {
        self.objects.contains_key(&ino)
    }

    /// Whether calls that use this object have to wait.
    pub(super) fn is_busy(&self, ino: Ino) -> bool {
        self.holds_up_questions(ino) || self.incomplete == Some(ino)
    }

    /// Whether even questions have to wait. A node can answer those about an incomplete directory.
    pub(super) fn holds_up_questions(&self, ino: Ino) -> bool {
        self.pinned.contains(&ino) || self.are_closed && self.holds(ino)
    }

    /// Whether the objects take more than this many eighths of their room.
    pub(super) fn objects_fill(&self, eighths: usize) -> bool {
        self.objects.len() > DELEGATED_MAX / 8 * eighths
    }

    /// Whether the names take more than this many eighths of their room.
    pub(super) fn names_fill(&self, eighths: usize) -> bool {
        self.names > self.names_max() / 8 * eighths
    }

    /// Returns the directory with the most names.
    pub(super) fn largest(&self) -> Option<Ino> {
        self.objects.range(..).max_by_key(|(_, object)| object.entries.len()).map(|(ino, _)| *ino)
    }

    pub(super) fn have_room_for(&self, names: usize) -> bool {
        self.names + names < self.names_max()
    }

    fn names_max(&self) -> usize {
        DELEGATED_NAMES_MIN.max(self.room / NAME_BYTES)
    }

    pub(super) fn inode(&self, ino: Ino) -> Option<&Inode> {
        self.objects.get(&ino).map(|object| &object.inode)
    }

    pub(super) fn inodes(&self, inos: Range<Ino>) -> impl Iterator<Item = (Ino, &Inode)> {
        self.objects.range(inos).map(|(ino, object)| (*ino, &object.inode))
    }

    pub(super) fn found_by(&self, dir: Ino, name: &Name) -> Option<Entry> {
        self.objects.get(&dir)?.entries.get(name).copied()
    }

    pub(super) fn has_all_names_of(&self, dir: Ino) -> bool {
        self.objects.get(&dir).is_some_and(|dir| dir.entries.len() as u64 == dir.inode.size)
    }

    pub(super) fn entries_in(&self, dir: Ino) -> impl Iterator<Item = Entry> {
        self.objects.get(&dir).into_iter().flat_map(|dir| dir.entries.values().copied())
    }

    /// Returns the entries after a name in the listing, and then those before it: two requests' worth of each.
    pub(super) fn entries_near(&self, dir: Ino, name: &Name) -> Vec<Entry> {
        let (Some(entry), Some(dir)) = (self.found_by(dir, name), self.objects.get(&dir)) else { return Vec::new() };
        let after = dir.listing.range(Reverse(entry.cookie)..).take(2 * DELEGATED_AT_ONCE);
        let before = dir.listing.range(..Reverse(entry.cookie)).rev().take(2 * DELEGATED_AT_ONCE);
        after.chain(before).filter_map(|(_, name)| dir.entries.get(name).copied()).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Ino, &Delegated)> {
        self.objects.unordered().map(|(ino, object)| (*ino, object))
    }

    pub(super) fn is_new(&self, ino: Ino) -> bool {
        self.objects.get(&ino).is_some_and(|object| object.is_new)
    }

    pub(super) fn was_made(&mut self, ino: Ino) {
        self.change(ino, |object| (object.is_new, object.appended) = (true, Some(object.inode.content)));
    }

    /// Returns the size of a new file that has only grown at its end. The nodes have few extents of such a file, and no
    /// covers.
    pub(super) fn appended_size(&self, ino: Ino) -> Option<u64> {
        self.objects.get(&ino).filter(|file| file.appended == Some(file.inode.content)).map(|file| file.inode.size)
    }

    pub(super) fn is_used(&mut self, ino: Ino, now: u64) {
        self.change(ino, |object| object.used = now);
    }

    /// Notes that a program has looked at an object. That does not keep a large directory here, because readers are
    /// faster with the copies that listings bring.
    pub(super) fn is_read(&mut self, ino: Ino, now: u64) {
        if let Some(object) = self.objects.get_mut(&ino).filter(|object| object.entries.len() <= DELEGATED_AT_ONCE) {
            object.used = now;
        }
    }

    /// Returns the allocated ranges of a file, if the mount knows them.
    pub(super) fn allocation(&self, ino: Ino) -> Option<Cow<'_, Allocation>> {
        match self.inode(ino)? {
            file if file.is_dense() => Some(Cow::Owned(Allocation::of_dense(file))),
            file => self.sparse.get(&ino).filter(|known| known.is_of(file)).map(Cow::Borrowed),
        }
    }

    /// Keeps the changes of an operation that the mount has made ahead.
    pub(super) fn keep_predicted(&mut self, op: &Op, changes: BTreeMap<Key, Option<Value>>, now: u64) {
        let Some(ino) = op.changes_bytes_of() else { return self.keep(changes, now) };
        let appends = match op {
            Op::Write(Write { at: WriteAt::Offset(offset), .. }) => self.appended_size(ino) == Some(*offset),
            Op::CopyRange(copy) => self.appended_size(ino) == Some(copy.to_offset),
            _ => false,
        };
        self.keep_allocation(ino, &changes);
        self.keep(changes, now);
        self.change(ino, |file| file.appended = appends.then_some(file.inode.content));
    }

    /// Keeps the inode of a file without holes after an append.
    pub(super) fn keep_appended(&mut self, ino: Ino, after: Inode, now: u64) {
        self.take_allocation(ino);
        let Some(file) = self.objects.get_mut(&ino) else { return };
        file.appended = (file.appended == Some(file.inode.content)).then_some(after.content);
        (file.inode, file.used) = (after, now);
    }

    /// Follows a write or an `fallocate` of the nodes, before the records in their reply are kept.
    pub(super) fn follow_forwarded(&mut self, op: &Op, answer: &Answer) {
        if let Some(change) = Forwarded::of(op, answer) {
            self.change_allocation(change.ino, |known| known.follow_forwarded(&change));
        }
    }

    fn keep_allocation(&mut self, ino: Ino, changes: &BTreeMap<Key, Option<Value>>) {
        match changes.get(&Key::Inode(ino)) {
            Some(Some(Value::Inode(after))) if !after.is_dense() => {
                self.change_allocation(ino, |known| known.follow(changes, after));
            }
            _ => drop(self.take_allocation(ino)),
        }
    }

    /// Follows a change of a file whose ranges were known before.
    fn change_allocation(&mut self, ino: Ino, change: impl FnOnce(&mut Allocation)) {
        let (sparse, Some(file)) = (self.take_allocation(ino), self.inode(ino)) else { return };
        let known = if file.is_dense() { Some(Allocation::of_dense(file)) } else { sparse };
        if let Some(mut known) = known.filter(|known| self.can_keep(file, known)) {
            change(&mut known);
            self.put_allocation(ino, known);
        }
    }

    /// Keeps the ranges that a node has listed. Returns `false` if they are not all of the file's, or too many.
    pub(super) fn keep_listed(&mut self, ino: Ino, listed: Allocation) -> bool {
        self.take_allocation(ino);
        let keeps = self.inode(ino).is_some_and(|file| self.can_keep(file, &listed));
        if keeps {
            self.put_allocation(ino, listed);
        }
        keeps
    }

    fn can_keep(&self, file: &Inode, known: &Allocation) -> bool {
        known.is_of(file) && self.ranges + known.count() < RANGES_MAX
    }

    fn put_allocation(&mut self, ino: Ino, known: Allocation) {
        self.ranges += known.count();
        self.sparse.insert(ino, known);
    }

    fn take_allocation(&mut self, ino: Ino) -> Option<Allocation> {
        self.sparse.remove(&ino).inspect(|known| self.ranges -= known.count())
    }

    /// Notes that the nodes have written to a file.
    pub(super) fn was_written(&mut self, ino: Ino) {
        self.change(ino, |object| object.xattrs.were_written());
    }

    /// Keeps the changes of inodes, names, locks and the lists of extended attributes. An inode comes first.
    pub(super) fn keep(&mut self, changes: impl IntoIterator<Item = (Key, Option<Value>)>, now: u64) {
        for change in changes {
            match change {
                (Key::Inode(ino), Some(Value::Inode(inode))) => self.keep_inode(ino, inode, now),
                (Key::Entry(dir, name), Some(Value::Entry(entry))) => self.keep_name(dir, name, Some(entry)),
                (Key::Entry(dir, name), None) => self.keep_name(dir, name, None),
                (Key::Locks(ino), Some(Value::Locks(locks))) => self.keep_locks(ino, locks, now),
                (Key::Locks(ino), None) => self.keep_locks(ino, FileLocks::default(), now),
                (Key::XattrNames(ino), Some(Value::XattrNames(names))) => {
                    self.change(ino, |object| object.xattrs = Xattrs::of(names));
                }
                _ => {}
            }
        }
    }

    fn keep_inode(&mut self, ino: Ino, inode: Inode, used: u64) {
        if let Some(object) = self.objects.get_mut(&ino) {
            if object.inode.xattr_names != inode.xattr_names {
                object.xattrs = Xattrs::Unknown;
            }
            (object.inode, object.used) = (inode, used);
        } else {
            let (is_new, appended, locks, xattrs, entries, listing) = Default::default();
            self.objects.insert(ino, Delegated { inode, used, is_new, appended, locks, xattrs, entries, listing });
        }
    }

    pub(super) fn keep_name(&mut self, dir: Ino, name: Name, entry: Option<Entry>) {
        self.free_some(1);
        let Some(dir) = self.objects.get_mut(&dir) else { return };
        let old = match entry {
            Some(entry) => dir.entries.insert(name.clone(), entry),
            None => dir.entries.remove(&name),
        };
        if let Some(old) = old {
            dir.listing.remove(&Reverse(old.cookie));
            self.names -= 1;
        }
        if let Some(entry) = entry {
            dir.listing.insert(Reverse(entry.cookie), name);
            self.names += 1;
        }
    }

    pub(super) fn keep_locks(&mut self, ino: Ino, locks: FileLocks, used: u64) {
        if let Some(object) = self.objects.get_mut(&ino).filter(|_| !self.overtaken.contains(&ino)) {
            (object.locks, object.used) = (Some(locks), used);
        }
    }

    /// Notes that a command changes the locks of an object. The nodes decide about them until the next delegation.
    pub(super) fn forget_locks(&mut self, ino: Ino) {
        self.change(ino, |object| object.locks = None);
        self.overtaken.extend(self.pinned.get(&ino));
    }

    pub(super) fn unpin(&mut self, ino: Ino) {
        self.pinned.remove(&ino);
        self.overtaken.remove(&ino);
    }

    pub(super) fn remove(&mut self, ino: Ino) -> Option<Kind> {
        let object = self.objects.remove(&ino)?;
        self.names -= object.entries.len();
        self.take_allocation(ino);
        self.incomplete.take_if(|dir| *dir == ino);
        if object.entries.len() > DELEGATED_AT_ONCE {
            self.ended.push(object.entries.into_iter().zip(object.listing));
        }
        Some(object.inode.kind)
    }

    /// Drops all records. Returns their objects.
    pub(super) fn clear(&mut self) -> Vec<Ino> {
        let inos = Vec::from_iter(self.objects.range(..).map(|(ino, _)| *ino));
        inos.iter().for_each(|ino| _ = self.remove(*ino));
        *self = Records { room: self.room, ended: std::mem::take(&mut self.ended), ..Records::default() };
        inos
    }

    pub(super) fn free_ended(&mut self) {
        self.free_some(FORGOTTEN_AT_ONCE);
    }

    fn free_some(&mut self, names: usize) {
        self.ended.iter_mut().flatten().take(names).for_each(drop);
        self.ended.retain(|names| names.len() > 0);
    }

    fn change(&mut self, ino: Ino, change: impl FnOnce(&mut Delegated)) {
        if let Some(object) = self.objects.get_mut(&ino) {
            change(object);
        }
    }

    fn usable(&self, ino: Ino) -> Option<&Delegated> {
        self.objects.get(&ino).filter(|_| !self.is_busy(ino))
    }
}

impl Store for Records {
    #[inline(always)]
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        let known = match key {
            Key::Inode(ino) => self.usable(*ino).map(|object| Some(Value::Inode(object.inode.clone()))),
            Key::Entry(dir, name) => self.usable(*dir).map(|dir| dir.entries.get(name).copied().map(Value::Entry)),
            Key::Locks(ino) => self.usable(*ino).and_then(|object| object.locks.clone()).map(Value::Locks).map(Some),
            Key::XattrNames(ino) => {
                self.usable(*ino).and_then(|object| object.xattrs.names().cloned()).map(Value::XattrNames).map(Some)
            }
            Key::Xattr(ino, name) => self
                .usable(*ino)
                .filter(|object| object.inode.xattr_names as usize <= name.as_bytes().len() || object.xattrs.lack(name))
                .map(|_| None),
            _ => None,
        };
        known.ok_or_else(|| Fault::Key(key.clone()))
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        let missing = || Fault::Range(from.clone(), to.clone());
        let Key::Listing(dir, first) = from else { return Err(missing()) };
        let places = self.usable(*dir).ok_or_else(missing)?.listing.range(first..);
        let pairs = places.map(|(place, name)| (Key::Listing(*dir, *place), Value::Listing(name.clone())));
        Ok(pairs.take_while(|(key, _)| key < to).take(max).collect())
    }
}
