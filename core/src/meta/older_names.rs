//! An index of hard links. An inode names only the place of its newest name, and [`confine`](super::confine) needs all
//! of them.
//!
//! Invariants: each [`Key::OlderName`] stands for a name that exists. An orphan's `parent` had its last name.

use super::{Fault, Key, Op, Store, Value};
use crate::types::{Cookie, Kind};
use std::collections::BTreeMap;

/// Adds the changes of the index to those of an operation that ran over the state `before`.
pub(crate) fn index_older_names(
    before: &impl Store,
    op: &Op,
    changes: &mut BTreeMap<Key, Option<Value>>,
) -> Result<(), Fault> {
    if !matches!(op, Op::Link(_) | Op::Unlink(_) | Op::Rename(_)) {
        return Ok(());
    }
    let (mut lost, mut index) = (Vec::new(), Vec::new());
    for key in changes.keys() {
        if let Key::Entry(dir, _) = key
            && let Some(Value::Entry(entry)) = before.get(key)?
        {
            lost.push((entry.ino, (*dir, entry.cookie)));
        }
    }
    for (key, value) in changes.iter_mut() {
        let (Key::Inode(ino), Some(Value::Inode(now))) = (key, value) else { continue };
        if now.kind == Kind::Directory {
            continue;
        }
        let Some(Value::Inode(was)) = before.get(key)? else { continue };
        let newest = (was.parent, was.place);
        let lost = lost.iter().find(|(of, _)| of == ino).map(|(_, name)| *name);
        if lost == Some(newest) {
            continue;
        }
        if let Some((dir, place)) = lost {
            index.push((Key::OlderName(*ino, dir, place), None));
            if now.nlink == 0 {
                now.parent = dir;
            }
        }
        if was.place != Cookie::NONE && newest != (now.parent, now.place) {
            index.push((Key::OlderName(*ino, was.parent, was.place), Some(Value::OlderName)));
        }
    }
    changes.extend(index);
    Ok(())
}
