//! # The objects that an operation may change, before it runs
//!
//! Before a command is applied, the copies of all objects that it may change are recalled. So the list of these objects
//! must be complete. The list may be too long, because it includes objects that only some outcomes change. Every test
//! that runs an operation checks that the list is complete ([`changed`] against [`Op::touches`]).

use super::{Fault, Key, Op, Store, Value};
use crate::types::{Ino, Name, Object};
use arrayvec::ArrayVec;
use std::collections::BTreeMap;

impl Op {
    /// Returns the names that the operation may create, remove or point to another object.
    pub fn names(&self) -> ArrayVec<(Ino, &Name), 2> {
        let only = match self {
            Op::Create(op) => (op.dir, &op.name),
            Op::CreateWhole(op) => (op.dir, &op.name),
            Op::Mknod(op) => (op.dir, &op.name),
            Op::Mkdir(op) => (op.dir, &op.name),
            Op::Symlink(op) => (op.dir, &op.name),
            Op::Link(op) => (op.dir, &op.name),
            Op::Unlink(op) => (op.dir, &op.name),
            Op::Rmdir(op) => (op.dir, &op.name),
            Op::Rename(op) => return [(op.dir, &op.name), (op.new_dir, &op.new_name)].into(),
            Op::Forward(forward) => return forward.op.names(),
            _ => return ArrayVec::new(),
        };
        ArrayVec::from_iter([only])
    }

    /// Returns the objects that the operation may change and that somebody can have a copy of, except those that it
    /// creates. `store` is the state on which the operation will run; only the entries of its names are read.
    pub fn touches<S: Store + ?Sized>(&self, store: &S) -> Result<Vec<Object>, Fault> {
        let mut touched = Vec::new();
        for (dir, name) in self.names() {
            touched.push(Object::Entry(dir, name.clone()));
            touched.push(Object::Whole(dir));
            touched.extend(store.find_entry(dir, name)?.map(|entry| Object::Whole(entry.ino)));
        }
        if let Op::Forward(forward) = self {
            touched.extend(forward.found.iter().copied().map(Object::Whole));
        }
        match if let Op::Forward(forward) = self { &forward.op } else { self } {
            op @ (Op::Delegate(_) | Op::DelegateLarge(_)) => {
                let inos = op.delegates().into_iter().flatten();
                touched.extend(inos.flat_map(|ino| Object::all_of(*ino)).map(|all| all.start))
            }
            // Only its holder has copies of a delegated object. But a command that has looked up a name in a delegated
            // directory may have found the wrong object, and must not be applied after the return.
            Op::Return(op) => touched.extend(op.dirs.iter().copied().map(Object::all_names)),
            Op::Replay(_) | Op::ReplayWrites(_) | Op::Reserve(_) | Op::Forward(_) | Op::GiveWay(_) => {}
            Op::SetAttr(op) => {
                touched.push(Object::Whole(op.ino));
                if op.mode.is_some() || op.uid.is_some() || op.gid.is_some() {
                    touched.push(Object::Rights(op.ino));
                }
            }
            Op::Link(op) => touched.push(Object::Whole(op.ino)),
            Op::Write(op) => touched.push(Object::Whole(op.ino)),
            Op::Fallocate(op) => touched.push(Object::Whole(op.ino)),
            Op::CopyRange(op) => touched.push(Object::Whole(op.to)),
            Op::SetXattr(op) => touched.push(Object::Whole(op.ino)),
            Op::RemoveXattr(op) => touched.push(Object::Whole(op.ino)),
            Op::Reap(op) => touched.push(Object::Whole(op.ino)),
            Op::Settle(op) => touched.push(Object::Whole(op.ino)),
            Op::Merge(op) => touched.push(Object::Whole(op.ino)),
            Op::Create(_) | Op::Mknod(_) | Op::Mkdir(_) | Op::Symlink(_) | Op::Unlink(_) | Op::Rmdir(_) => {}
            Op::Rename(_) | Op::PlaceSlice(_) | Op::Lock(_) | Op::Unlock(_) | Op::CancelLock(_) => {}
            Op::ForgetBroken(_) | Op::BreakLocks(_) | Op::CreateWhole(_) | Op::PlaceFiles(_) => {}
        }
        touched.sort_unstable();
        touched.dedup();
        Ok(touched)
    }

    /// Returns the files and directories that the operation may change, or takes bytes from.
    pub fn uses<S: Store + ?Sized>(&self, store: &S) -> Result<Vec<Ino>, Fault> {
        let mut inos: Vec<Ino> = self.touches(store)?.iter().map(Object::ino).collect();
        inos.extend(self.source());
        inos.sort_unstable();
        inos.dedup();
        Ok(inos)
    }

    /// Returns the objects that the operation uses, as far as the store can be read, or the one whose locks it changes.
    pub fn uses_or_locks<S: Store + ?Sized>(&self, store: &S) -> Vec<Ino> {
        self.changes_locks_of().map_or_else(|| self.uses(store).unwrap_or_default(), |ino| vec![ino])
    }
}

/// Returns the object that the value under this key is part of, if any.
pub fn object_of(key: &Key) -> Option<Object> {
    match key {
        Key::Inode(ino) | Key::Listing(ino, _) | Key::Cover(ino, _) | Key::Extent(ino, _) => Some(Object::Whole(*ino)),
        Key::XattrNames(ino) | Key::Xattr(ino, _) => Some(Object::Whole(*ino)),
        Key::Entry(dir, name) => Some(Object::Entry(*dir, name.clone())),
        Key::Volume
        | Key::Orphan(_)
        | Key::Slice(_)
        | Key::Session(_)
        | Key::EndedSession(_)
        | Key::Locks(_)
        | Key::LockUse(..)
        | Key::LockWait(..)
        | Key::LocksBroken(..)
        | Key::Members
        | Key::Version
        | Key::Rules
        | Key::Access
        | Key::Delegated(_)
        | Key::OlderName(..) => None,
    }
}

/// Returns the existing objects that these changes modify.
pub fn changed<S: Store + ?Sized>(store: &S, changes: &BTreeMap<Key, Option<Value>>) -> Result<Vec<Object>, Fault> {
    let mut changed = Vec::new();
    for (key, value) in changes {
        let Some(object) = object_of(key) else { continue };
        if let Object::Whole(ino) = object {
            let Some(Value::Inode(before)) = store.get(&Key::Inode(ino))? else { continue };
            if let Some(Value::Inode(after)) = value
                && (before.mode, before.uid, before.gid) != (after.mode, after.uid, after.gid)
                && before.kind == crate::types::Kind::Directory
            {
                changed.push(Object::Rights(ino));
            }
        }
        changed.push(object);
    }
    changed.sort_unstable();
    changed.dedup();
    Ok(changed)
}
