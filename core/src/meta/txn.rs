//! A transaction: the changes that one operation, or one batch of operations, has made so far, above the store that it
//! reads from.

use super::digest::Algorithm;
use super::value::When;
use super::{Entry, Inode, Key, Run, Stop, Store, Value, Volume};
use crate::limits::{EXTENTS_AT_ONCE, INLINE_WRITE_MAX};
use crate::types::{Delegations, Errno, Ino, Kind, Name, SessionId, Stamp};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The changes of a running operation. Reads see the changes made before them; nothing reaches the store until the
/// caller takes the changes and applies them. So an operation that stops early changes nothing.
pub struct Txn<'s, S: Store + ?Sized> {
    base: &'s S,
    changes: BTreeMap<Key, Option<Value>>,
    /// The number of keys read and written so far.
    keys: Cell<usize>,
    /// The timestamp for all changes.
    pub now: Stamp,
    /// The session that sent the command, if a mount did.
    pub session: Option<SessionId>,
    /// [`EXTENTS_AT_ONCE`]. Tests set a lower limit, so that a small file counts as a large one.
    pub extents_at_once: usize,
    /// The reserved number that the next new object gets, if a mount has chosen one.
    pub(super) reserved: Option<Ino>,
    /// The most bytes that a write may carry itself.
    pub(super) inline_max: usize,
    /// The values of all [`Key::Delegated`], which a node keeps in memory.
    pub delegations: Option<&'s Delegations>,
    /// Whether a delegation covers the locks of its object in the version in force.
    pub delegates_locks: bool,
    /// Whether an orphan is gone from the first step that frees it, in the version in force.
    pub hides_reaped: bool,
    /// Whether an inline extent may cross the boundary of a piece, in the version in force.
    pub has_long_extents: bool,
    /// Whether a holder can copy a file ahead, in the version in force.
    pub replays_copy_range: bool,
    /// Whether a change brings a ctime back from the future, in the version in force.
    pub resets_ctime: bool,
    /// Whether a copy can take the place of the removed file that a slice was written for, in the version in force.
    pub inherits_slices: bool,
    /// Whether one step settles several covers, in the version in force.
    pub settles_several: bool,
    /// The digest by which a merge compares its bytes, in the version in force.
    pub(crate) merges_by: Algorithm,
}

impl<'s, S: Store + ?Sized> Txn<'s, S> {
    pub fn new(base: &'s S, now: Stamp) -> Self {
        let (changes, keys) = (BTreeMap::new(), Cell::new(0));
        Txn {
            base,
            changes,
            keys,
            now,
            session: None,
            extents_at_once: EXTENTS_AT_ONCE,
            reserved: None,
            inline_max: INLINE_WRITE_MAX,
            delegations: None,
            delegates_locks: false,
            hides_reaped: true,
            has_long_extents: true,
            replays_copy_range: true,
            resets_ctime: true,
            inherits_slices: true,
            settles_several: true,
            merges_by: Algorithm::SipHash,
        }
    }

    /// Returns the number of keys read and written so far. No operation exceeds
    /// [`OPERATION_KEYS_MAX`](crate::limits::OPERATION_KEYS_MAX).
    pub fn keys(&self) -> usize {
        self.keys.get()
    }

    pub(super) fn when(&self) -> When {
        When { stamp: self.now, resets_ctime: self.resets_ctime }
    }

    pub(super) fn count(&self, keys: usize) {
        self.keys.set(self.keys.get() + keys);
    }

    pub(super) fn changes(&self) -> &BTreeMap<Key, Option<Value>> {
        &self.changes
    }

    pub fn into_changes(self) -> BTreeMap<Key, Option<Value>> {
        self.changes
    }

    /// Returns the value under a key. Most callers name one kind of key, so inlining spares them the other kinds, and
    /// several copies of a large value.
    #[inline(always)]
    pub fn get(&self, key: &Key) -> Run<Option<Value>> {
        self.count(1);
        match self.changes.get(key) {
            Some(changed) => Ok(changed.clone()),
            None => Ok(self.base.get(key)?),
        }
    }

    /// Returns at most `max` pairs with `from <= key < to`, in order, including the changes of this transaction.
    pub fn range(&self, from: &Key, to: &Key, max: usize) -> Run<Vec<(Key, Value)>> {
        if from >= to {
            return Ok(Vec::new());
        }
        let changed = || self.changes.range::<Key, _>((Bound::Included(from), Bound::Excluded(to)));
        let deleted = changed().filter(|(_, value)| value.is_none()).count();
        let base = self.base.range(from, to, max.saturating_add(deleted))?;
        self.count(1 + base.len() + base.iter().map(|(_, value)| value.extra_keys()).sum::<usize>());
        Ok(overlay(base, changed(), max))
    }

    pub fn put(&mut self, key: Key, value: Value) {
        self.count(1 + value.extra_keys());
        self.changes.insert(key, Some(value));
    }

    pub fn delete(&mut self, key: Key) {
        self.count(1);
        self.changes.insert(key, None);
    }
}

/// Typed access for the operations of a file system.
impl<S: Store + ?Sized> Txn<'_, S> {
    pub(super) fn find_inode(&self, ino: Ino) -> Run<Option<Inode>> {
        match self.get(&Key::Inode(ino))? {
            Some(Value::Inode(inode)) => Ok(Some(inode)),
            Some(_) => Err(damaged()),
            None => Ok(None),
        }
    }

    /// Returns the object with this number, or ESTALE if it is gone or being freed.
    pub(super) fn inode(&self, ino: Ino) -> Run<Inode> {
        self.find_inode(ino)?.filter(|inode| inode.parent != Ino::NOWHERE).ok_or(Stop::Errno(Errno::ESTALE))
    }

    /// Returns the directory with this number.
    pub(super) fn dir(&self, ino: Ino) -> Run<Inode> {
        let inode = self.inode(ino)?;
        if inode.kind != Kind::Directory {
            return Err(Errno::ENOTDIR.into());
        }
        Ok(inode)
    }

    /// Returns the regular file with this number; EISDIR for a directory, EINVAL for anything else.
    pub(super) fn file(&self, ino: Ino) -> Run<Inode> {
        let inode = self.inode(ino)?;
        match inode.kind {
            Kind::File => Ok(inode),
            Kind::Directory => Err(Errno::EISDIR.into()),
            _ => Err(Errno::EINVAL.into()),
        }
    }

    /// Returns the object that an entry names. The object must exist.
    pub(super) fn named(&self, entry: &Entry) -> Run<Inode> {
        self.find_inode(entry.ino)?.ok_or_else(damaged)
    }

    pub(super) fn entry(&self, dir: Ino, name: &Name) -> Run<Option<Entry>> {
        match self.get(&Key::Entry(dir, name.clone()))? {
            Some(Value::Entry(entry)) => Ok(Some(entry)),
            Some(_) => Err(damaged()),
            None => Ok(None),
        }
    }

    pub(super) fn volume(&self) -> Run<Volume> {
        match self.get(&Key::Volume)? {
            Some(Value::Volume(volume)) => Ok(volume),
            _ => Err(damaged()),
        }
    }

    /// Stores an inode and returns it with its new version. Also updates the volume's `allocated`, so that no operation
    /// can forget it.
    pub(super) fn put_inode(&mut self, ino: Ino, mut inode: Inode) -> Run<Inode> {
        let before = self.find_inode(ino)?.map_or(0, |old| old.allocated);
        if before != inode.allocated {
            let mut volume = self.volume()?;
            volume.allocated = (volume.allocated + inode.allocated).checked_sub(before).ok_or_else(damaged)?;
            self.put(Key::Volume, Value::Volume(volume));
        }
        inode.version = inode.version.next();
        self.put(Key::Inode(ino), Value::Inode(inode.clone()));
        Ok(inode)
    }

    /// Changes an existing inode.
    pub(super) fn update(&mut self, ino: Ino, change: impl FnOnce(&mut Inode, When)) -> Run<Inode> {
        let mut inode = self.inode(ino)?;
        change(&mut inode, self.when());
        self.put_inode(ino, inode)
    }
}

/// Returns the first `max` pairs of `base` with the changes applied. `base` must hold all pairs, or at least `max` that
/// the changes do not delete. Only as many changes as necessary are read.
pub(crate) fn overlay<'a>(
    base: Vec<(Key, Value)>,
    changes: impl Iterator<Item = (&'a Key, &'a Option<Value>)>,
    max: usize,
) -> Vec<(Key, Value)> {
    let mut merged = Vec::with_capacity(base.len().min(max));
    let mut base = base.into_iter().peekable();
    for (key, value) in changes {
        if merged.len() >= max {
            break;
        }
        while let Some(pair) = base.next_if(|(k, _)| k < key) {
            merged.push(pair);
        }
        base.next_if(|(k, _)| k == key);
        if let Some(value) = value {
            merged.push((key.clone(), value.clone()));
        }
    }
    merged.extend(base);
    merged.truncate(max);
    merged
}

/// Returns the error for a damaged state, such as a value of the wrong kind under a key: EIO.
pub(super) fn damaged() -> Stop {
    Stop::Errno(Errno::EIO)
}
