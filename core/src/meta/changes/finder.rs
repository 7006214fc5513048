use super::paths::Paths;
use super::{Event, What};
use crate::meta::ops::{Rename, RenameHow};
use crate::meta::{Entry, Fault, Key, Op, Store, Value};
use crate::types::{Ino, Kind, Name};
use std::collections::BTreeMap;

type Changed = BTreeMap<Key, Option<Value>>;

/// Derives events from commands.
#[derive(Default)]
pub struct Finder {
    paths: Paths,
}

impl Finder {
    /// Returns the events of a command that succeeded. `state` is the state before the command. The finder must see all
    /// commands in their order.
    pub fn find<S: Store + ?Sized>(&mut self, state: &S, op: &Op, changed: &Changed) -> Result<Vec<Event>, Fault> {
        let mut found = Vec::new();
        match op {
            Op::CreateWhole(_)
            | Op::Create(_)
            | Op::Mknod(_)
            | Op::Mkdir(_)
            | Op::Symlink(_)
            | Op::Link(_)
            | Op::Unlink(_)
            | Op::Rmdir(_) => {
                for (dir, name) in op.names() {
                    self.name(state, (dir, name), changed, &mut found)?;
                }
            }
            Op::Replay(_) | Op::ReplayWrites(_) | Op::Forward(_) => {
                for part in op.parts() {
                    found.extend(self.find(state, part, changed)?);
                }
            }
            Op::Reserve(_) | Op::Delegate(_) | Op::DelegateLarge(_) | Op::Return(_) | Op::GiveWay(_) => {}
            Op::Rename(op) => self.rename(state, op, changed, &mut found)?,
            Op::SetAttr(op) => self.object(state, op.ino, changed, false, &mut found)?,
            Op::Write(op) => self.object(state, op.ino, changed, false, &mut found)?,
            Op::Fallocate(op) => self.object(state, op.ino, changed, false, &mut found)?,
            Op::CopyRange(op) => self.object(state, op.to, changed, false, &mut found)?,
            Op::SetXattr(op) => self.object(state, op.ino, changed, true, &mut found)?,
            Op::RemoveXattr(op) => self.object(state, op.ino, changed, true, &mut found)?,
            Op::Reap(_) | Op::Settle(_) | Op::PlaceSlice(_) | Op::Merge(_) | Op::PlaceFiles(_) => {}
            Op::Lock(_) | Op::Unlock(_) | Op::CancelLock(_) | Op::ForgetBroken(_) | Op::BreakLocks(_) => {}
        }
        Ok(found)
    }

    /// Returns how many keys were read since the last call.
    pub fn keys(&mut self) -> usize {
        std::mem::take(&mut self.paths.keys)
    }

    /// Reports a name that was created or removed, or an existing file that was opened and truncated.
    fn name<S: Store + ?Sized>(
        &mut self,
        state: &S,
        (dir, name): (Ino, &Name),
        changed: &Changed,
        found: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let key = Key::Entry(dir, name.clone());
        let before = state.find_entry(dir, name)?;
        let (what, entry) = match (before, changed.get(&key)) {
            (_, Some(Some(Value::Entry(made)))) => (What::Created, *made),
            (Some(gone), Some(None)) => (What::Removed, gone),
            (Some(opened), None) => return self.object(state, opened.ino, changed, false, found),
            _ => return Ok(()),
        };
        let path = self.paths.in_dir(state, dir, name)?;
        match &path {
            Some(_) if what == What::Created => _ = self.paths.remember(entry.ino, path.clone()),
            // A removed directory was empty, so no paths below it are cached.
            _ => self.paths.forget(entry.ino, Kind::File),
        }
        found.push(Event {
            what,
            ino: entry.ino,
            kind: entry.kind,
            path,
            to: None,
            replaced: false,
            has_more_names: false,
        });
        Ok(())
    }

    fn rename<S: Store + ?Sized>(
        &mut self,
        state: &S,
        op: &Rename,
        changed: &Changed,
        found: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let old = Key::Entry(op.dir, op.name.clone());
        // If both names belong to the same object, nothing changed.
        let (Some(left), Some(source)) = (changed.get(&old), state.find_entry(op.dir, &op.name)?) else {
            return Ok(());
        };
        let path = self.paths.in_dir(state, op.dir, &op.name)?;
        let to = self.paths.in_dir(state, op.new_dir, &op.new_name)?;
        let target = state.find_entry(op.new_dir, &op.new_name)?;
        if let Some(target) = target {
            self.paths.forget(target.ino, target.kind);
        }
        self.paths.forget(source.ino, source.kind);
        let what = if op.how == RenameHow::Exchange { What::Exchanged } else { What::Renamed };
        let (ino, kind) = (source.ino, source.kind);
        let replaced = what == What::Renamed && target.is_some();
        found.push(Event { what, ino, kind, path: path.clone(), to, replaced, has_more_names: false });
        if let (What::Renamed, Some(Value::Entry(Entry { ino, kind, .. }))) = (what, left) {
            let (ino, kind) = (*ino, *kind);
            found.push(Event {
                what: What::Created,
                ino,
                kind,
                path,
                to: None,
                replaced: false,
                has_more_names: false,
            });
        }
        Ok(())
    }

    /// Reports changes of an object that keeps its names.
    fn object<S: Store + ?Sized>(
        &mut self,
        state: &S,
        ino: Ino,
        changed: &Changed,
        mut attributes: bool,
        found: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let Some(Some(Value::Inode(after))) = changed.get(&Key::Inode(ino)) else { return Ok(()) };
        let Some(Value::Inode(before)) = state.get(&Key::Inode(ino))? else { return Ok(()) };
        if after.nlink == 0 {
            return Ok(());
        }
        let written = after.kind == Kind::File && after.content != before.content;
        attributes |= (after.mode, after.uid, after.gid) != (before.mode, before.uid, before.gid);
        attributes |= !written && (after.atime, after.mtime) != (before.atime, before.mtime);
        let kind = after.kind;
        let has_more_names = kind != Kind::Directory && after.nlink > 1;
        for what in [(What::Written, written), (What::Attributes, attributes)] {
            if let (what, true) = what {
                let path = self.paths.of(state, ino)?;
                found.push(Event { what, ino, kind, path, to: None, replaced: false, has_more_names });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
