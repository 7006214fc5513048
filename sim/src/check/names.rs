//! Checks all directories together as one object, so that a rename takes effect at both names at the same moment.

use super::history::{Act, History, NameId, Record, Saw};
use super::linear::{Call, Model, judge};
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Errno, Ino};
use std::collections::BTreeMap;
use std::marker::PhantomData;

pub(super) fn check(history: &History) -> Result<u64, String> {
    let records = history.records.iter().filter(|r| says_something(r));
    let calls: Vec<Call<&Record>> = records.map(|r| Call { began: r.began, ended: r.ended, what: r }).collect();
    judge("the namespace", &Names(PhantomData), &calls, |call| call.what.to_string())
}

fn says_something(record: &Record) -> bool {
    let names = matches!(
        record.act,
        Act::Create { .. }
            | Act::Mkdir { .. }
            | Act::Symlink { .. }
            | Act::Link { .. }
            | Act::Unlink { .. }
            | Act::Rmdir { .. }
            | Act::Rename { .. }
            | Act::Lookup { .. }
            | Act::List { .. }
    );
    match record.saw {
        Saw::Nothing => names && !reads(record),
        // Other errors depend on more than names.
        Saw::Failed(errno) => names && matches!(errno, Errno::ENOENT | Errno::EEXIST | Errno::ENOTEMPTY),
        _ => names,
    }
}

fn reads(record: &Record) -> bool {
    matches!(record.act, Act::Lookup { .. } | Act::List { .. })
}

/// The object of a name: a known inode, or the object made by a call with an unknown outcome, until somebody sees its
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Object {
    Known(Ino),
    MadeBy(usize),
    /// One of those objects, to which a link was made by its number. The call that showed the number is void.
    Linked(Ino),
}

impl Object {
    fn is(self, other: Object) -> bool {
        self == other || matches!((self, other), (Object::Linked(linked), Object::Known(ino)) if linked == ino)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    object: Object,
    dir: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct Tree(BTreeMap<(Ino, NameId), Entry>);

impl Tree {
    /// Returns the tree if the name can refer to this inode. An unknown object becomes known by this.
    fn sees(mut self, at: (Ino, NameId), ino: Ino) -> Option<Tree> {
        let object = self.0.get(&at)?.object;
        match object {
            Object::Known(known) | Object::Linked(known) => (known == ino).then_some(self),
            Object::MadeBy(_) if self.0.values().any(|e| e.object == Object::Known(ino)) => None,
            Object::MadeBy(_) => {
                for entry in self.0.values_mut().filter(|e| [object, Object::Linked(ino)].contains(&e.object)) {
                    entry.object = Object::Known(ino);
                }
                Some(self)
            }
        }
    }

    fn add(mut self, at: (Ino, NameId), object: Object, dir: bool) -> Option<Tree> {
        let twin = |e: &Entry| e.object == object;
        if self.0.contains_key(&at) || (dir && self.0.values().any(twin)) {
            return None;
        }
        self.0.insert(at, Entry { object, dir });
        Some(self)
    }

    fn is_empty_dir(&self, object: Object) -> bool {
        match object {
            Object::Known(ino) => self.0.range((ino, 0)..=(ino, NameId::MAX)).next().is_none(),
            Object::MadeBy(_) | Object::Linked(_) => true,
        }
    }

    fn lists(self, dir: Ino, listing: &[(NameId, Ino)]) -> Option<Tree> {
        if self.0.range((dir, 0)..=(dir, NameId::MAX)).count() != listing.len() {
            return None;
        }
        listing.iter().try_fold(self, |tree, (name, ino)| tree.sees((dir, *name), *ino))
    }

    fn rename(mut self, from: (Ino, NameId), to: (Ino, NameId), how: RenameHow) -> Option<Tree> {
        let source = *self.0.get(&from)?;
        let target = self.0.get(&to).copied();
        match (how, target) {
            (RenameHow::NoReplace, Some(_)) | (RenameHow::Exchange, None) => return None,
            (_, Some(target)) if target.object == source.object => return Some(self),
            (RenameHow::Exchange, Some(target)) => {
                self.0.insert(from, target);
            }
            (_, Some(target)) if target.dir != source.dir || (target.dir && !self.is_empty_dir(target.object)) => {
                return None;
            }
            _ => {
                self.0.remove(&from);
            }
        }
        self.0.insert(to, source);
        Some(self)
    }
}

struct Names<'h>(PhantomData<&'h Record>);

impl<'h> Model for Names<'h> {
    type State = Tree;
    type What = &'h Record;

    fn start(&self) -> Tree {
        Tree::default()
    }

    fn apply(&self, tree: &Tree, record: &&'h Record, at: usize) -> Option<Tree> {
        match record.saw {
            Saw::Failed(errno) => failed(tree, &record.act, errno).then(|| tree.clone()),
            _ => done(tree.clone(), record, at),
        }
    }

    fn is_read(&self, record: &&'h Record) -> bool {
        reads(record) || matches!(record.saw, Saw::Failed(_))
    }
}

fn done(mut tree: Tree, record: &Record, at: usize) -> Option<Tree> {
    let made = match record.saw {
        Saw::Object(ino) => Object::Known(ino),
        _ => Object::MadeBy(at),
    };
    match record.act {
        Act::Create { dir, name, exclusive } => match (tree.0.get(&(dir, name)), made) {
            (Some(_), _) if exclusive => None,
            (Some(entry), _) if entry.dir => None,
            (Some(_), Object::Known(ino)) => tree.sees((dir, name), ino),
            (Some(_), _) => Some(tree),
            (None, made) if tree.0.values().any(|e| e.object.is(made)) => None,
            (None, made) => tree.add((dir, name), made, false),
        },
        Act::Mkdir { dir, name } => tree.add((dir, name), made, true),
        Act::Symlink { dir, name } => tree.add((dir, name), made, false),
        Act::Link { ino, dir, name } => {
            let is_known = tree.0.values().any(|e| e.object == Object::Known(ino));
            tree.add((dir, name), if is_known { Object::Known(ino) } else { Object::Linked(ino) }, false)
        }
        Act::Unlink { dir, name } => {
            let gone = tree.0.remove(&(dir, name))?;
            (!gone.dir).then_some(tree)
        }
        Act::Rmdir { dir, name } => {
            let gone = tree.0.remove(&(dir, name))?;
            (gone.dir && tree.is_empty_dir(gone.object)).then_some(tree)
        }
        Act::Rename { dir, name, new_dir, new_name, how } => tree.rename((dir, name), (new_dir, new_name), how),
        Act::Lookup { dir, name } => match record.saw {
            Saw::Object(ino) => tree.sees((dir, name), ino),
            _ => None,
        },
        Act::List { dir } => match &record.saw {
            Saw::Listing(listing) => tree.lists(dir, listing),
            _ => None,
        },
        _ => None,
    }
}

/// Whether the names explain a failure. A removed directory would explain many failures, but this model does not know
/// whether a directory was removed. So if that could be the reason, only names in the root are checked.
fn failed(tree: &Tree, act: &Act, errno: Errno) -> bool {
    let has = |dir: Ino, name: NameId| tree.0.contains_key(&(dir, name));
    let lacks = |dir: Ino, name: NameId| !has(dir, name);
    match (errno, act) {
        (Errno::EEXIST, Act::Create { dir, name, .. })
        | (Errno::EEXIST, Act::Mkdir { dir, name })
        | (Errno::EEXIST, Act::Symlink { dir, name })
        | (Errno::EEXIST, Act::Link { dir, name, .. }) => has(*dir, *name),
        (Errno::EEXIST, Act::Rename { new_dir, new_name, .. }) => has(*new_dir, *new_name),
        (Errno::ENOENT, Act::Lookup { dir, name })
        | (Errno::ENOENT, Act::Unlink { dir, name })
        | (Errno::ENOENT, Act::Rmdir { dir, name }) => lacks(*dir, *name),
        (Errno::ENOENT, Act::Rename { dir, name, new_dir, new_name, how }) => {
            lacks(*dir, *name) || (*how == RenameHow::Exchange && lacks(*new_dir, *new_name)) || *new_dir != Ino::ROOT
        }
        (Errno::ENOTEMPTY, Act::Rmdir { dir, name }) => {
            tree.0.get(&(*dir, *name)).is_some_and(|e| e.dir && !tree.is_empty_dir(e.object))
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seed 44,317 has this history, with `--ahead --copies`.
    #[test]
    fn a_link_may_come_before_the_first_look_at_a_file_whose_maker_was_killed() {
        let (dir, ino) = (Ino::ROOT, Ino(5));
        let create = |name| Act::Create { dir, name, exclusive: true };
        let is_possible = |second: Act| {
            let mut history = History::default();
            history.begin(1, 0, create(1));
            let look = (Act::List { dir }, Saw::Listing(vec![(1, ino), (2, ino)]));
            for ((act, saw), at) in [(second, Saw::Object(ino)), look].into_iter().zip(1..) {
                let entry = history.begin(2, 10 * at, act);
                history.end(entry, 10 * at + 1, saw);
            }
            check(&history).is_ok()
        };
        assert_eq!([Act::Link { ino, dir, name: 2 }, create(2)].map(is_possible), [true, false]);
    }
}
