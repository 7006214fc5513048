//! # Which rule applies to a slice
//!
//! The state records for each slice the file that it was written for. Whenever a node needs the rule, the current path
//! of that file decides ([`Rules`]). So neither a rename nor a new rule changes any slice in the state. The regular
//! walks over all slices then move the data.
//!
//! ```text
//!   slice --written for--> file --newest name, folders above--> path --most specific--> rule
//!       '---shared last with--> another file, where the first one is gone
//! ```
//!
//! A slice can only be stored in one place. So files under different rules do not share slices:
//! [`CopyRange`](super::ops::CopyRange) refuses, and the kernel copies the bytes instead. If one of two files that
//! share slices is renamed later, the rule of the first file applies to these slices. So it does after a rule
//! is set, and for a copy that a mount has made ahead before it heard of the first rule.

use super::{Fault, Key, Run, SliceInfo, Store, Txn, Value};
use crate::limits::{PATH_MAX, RULE_DEPTH_MAX};
use crate::types::{Cookie, Files, Ino, Rule, Rules};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The first version in which a rule finds a file by an older name. Rules decide the outcome of entries, so
/// all builds must begin with that at the same entry.
const FOLLOWS_OLDER_NAMES: u32 = 28;

/// A cache of folder paths, for lookups of many files.
type Folders = BTreeMap<Ino, Vec<u8>>;

/// A search for the rules that apply to files and slices, in one state.
pub struct Placement {
    rules: Rules,
    folders: Folders,
    /// The number of keys read.
    pub keys: usize,
}

pub(super) fn rules<E>(get: impl FnOnce(&Key) -> Result<Option<Value>, E>) -> Result<Rules, E> {
    Ok(match get(&Key::Rules)? {
        Some(Value::Rules(rules)) => rules,
        _ => Rules::default(),
    })
}

fn follows_older_names(in_force: Option<Value>) -> bool {
    matches!(in_force, Some(Value::Version(FOLLOWS_OLDER_NAMES..)))
}

impl Placement {
    pub fn load<S: Store + ?Sized>(state: &S) -> Result<Placement, Fault> {
        Ok(Placement { rules: rules(|key| state.get(key))?, folders: Folders::new(), keys: 1 })
    }

    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    pub fn of_file<S: Store + ?Sized>(&mut self, state: &S, ino: Ino) -> Result<Option<&Rule>, Fault> {
        let path = self.path(state, ino)?;
        Ok(path.and_then(|path| self.rules.of(&path)).map(|(_, rule)| rule))
    }

    pub fn of_slice<S: Store + ?Sized>(&mut self, state: &S, info: &SliceInfo) -> Result<Option<&Rule>, Fault> {
        let path = match (self.path(state, info.file)?, info.shared) {
            (None, Some(other)) => self.path(state, other)?,
            (path, _) => path,
        };
        Ok(path.and_then(|path| self.rules.of(&path)).map(|(_, rule)| rule))
    }

    fn path<S: Store + ?Sized>(&mut self, state: &S, ino: Ino) -> Result<Option<Vec<u8>>, Fault> {
        if self.rules.0.is_empty() {
            return Ok(None);
        }
        let keys = &mut self.keys;
        let get = |key: &Key| {
            *keys += 1;
            state.get(key)
        };
        path_of(ino, &mut self.folders, get, |from, to| Ok(state.range(from, to, 1)?.pop()))
    }
}

/// Returns the rule for a file, with the pattern that matched.
pub(super) fn rule_for<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino) -> Run<Option<(Files, Rule)>> {
    let rules = rules(|key| txn.get(key))?;
    if rules.0.is_empty() {
        return Ok(None);
    }
    let path = path_of(ino, &mut Folders::new(), |key| txn.get(key), |from, to| Ok(txn.range(from, to, 1)?.pop()))?;
    Ok(path.and_then(|path| rules.of(&path).map(|(files, rule)| (files.clone(), rule.clone()))))
}

/// Whether both files are under the same rule, or both under none.
pub(super) fn lie_alike<S: Store + ?Sized>(txn: &Txn<'_, S>, one: Ino, other: Ino) -> Run<bool> {
    let same =
        |one: Option<(Files, Rule)>, other: Option<(Files, Rule)>| one.map(|one| one.1) == other.map(|other| other.1);
    Ok(one == other || same(rule_for(txn, one)?, rule_for(txn, other)?))
}

/// Returns the path of a file by its newest name, or by another one if that was removed. Returns `None` if the file has
/// no name or lies too deep. `first` reads the first pair between two keys.
fn path_of<E>(
    ino: Ino,
    folders: &mut Folders,
    mut get: impl FnMut(&Key) -> Result<Option<Value>, E>,
    first: impl Fn(&Key, &Key) -> Result<Option<(Key, Value)>, E>,
) -> Result<Option<Vec<u8>>, E> {
    let (mut names, mut at) = (Vec::new(), ino);
    let mut path = loop {
        if at == Ino::ROOT {
            break Vec::new();
        }
        if let Some(known) = folders.get(&at) {
            break known.clone();
        }
        let Some(Value::Inode(inode)) = get(&Key::Inode(at))? else { return Ok(None) };
        let older = |dir| Key::OlderName(at, Ino(dir), Cookie(0));
        let (dir, place) = match inode.place {
            Cookie::NONE if follows_older_names(get(&Key::Version)?) => match first(&older(0), &older(u64::MAX))? {
                Some((Key::OlderName(_, dir, place), _)) => (dir, place),
                _ => return Ok(None),
            },
            place => (inode.parent, place),
        };
        let Some(Value::Listing(name)) = get(&Key::Listing(dir, Reverse(place)))? else { return Ok(None) };
        names.push((at, name));
        if names.len() > RULE_DEPTH_MAX {
            return Ok(None);
        }
        at = dir;
    };
    while let Some((at, name)) = names.pop() {
        path.push(b'/');
        path.extend(name.as_bytes());
        if path.len() > PATH_MAX {
            return Ok(None);
        }
        // Remember the file's folder: the next files are often in the same one.
        if names.len() == 1 {
            folders.insert(at, path.clone());
        }
    }
    Ok(Some(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{CopyRange, Link, PlaceFiles, Rename, RenameHow, Unlink, Write, WriteAt, WriteData};
    use crate::meta::testing::{World, fails, name, predicted, slice};
    use crate::meta::{Answer, Memory};
    use crate::types::{Cred, Errno, Member, Members, NodeId};

    /// Four nodes, the folders `a` and `a/b`, and rules for `/a` (node 1), `/a/b` (node 2) and `*.mp3` (node 3).
    fn world() -> (World, Ino, Ino) {
        let mut world = World::new();
        let nodes = (1..=4).map(|id| (NodeId(id), Member::default())).collect();
        world.store.0.insert(Key::Members, Value::Members(Members { nodes, next: NodeId(5) }));
        let a = world.dir_of(&Cred::ROOT, Ino::ROOT, "a", 0o755);
        let b = world.dir_of(&Cred::ROOT, a, "b", 0o755);
        for (files, node) in [("/a", 1), ("/a/b", 2), ("*.mp3", 3)] {
            let rule = Some(Rule { nodes: vec![NodeId(node)], region: None, replicas: None });
            let files = Files::new(files.as_bytes()).unwrap();
            world.run(&Cred::ROOT, PlaceFiles { files, rule }).unwrap();
        }
        (world, a, b)
    }

    fn write(world: &mut World, ino: Ino, number: u64) {
        let data = WriteData::Slice(slice(number, 100));
        world.run(&Cred::ROOT, Write { ino, at: WriteAt::Offset(0), data, kill_suid: false }).unwrap();
    }

    /// The node that the rule for a slice names, or 0 without a rule.
    fn node_of(store: &Memory, number: u64) -> u64 {
        let Some(Value::Slice(info)) = store.get(&Key::Slice(slice(number, 1).id)).unwrap() else { panic!("no slice") };
        let mut placement = Placement::load(store).unwrap();
        placement.of_slice(store, &info).unwrap().map_or(0, |rule| rule.nodes[0].0)
    }

    fn renamed(world: &mut World, from: (Ino, &str), to: (Ino, &str)) {
        let (dir, name, new_dir, new_name) = (from.0, name(from.1), to.0, name(to.1));
        world.run(&Cred::ROOT, Rename { dir, name, new_dir, new_name, how: RenameHow::Replace }).unwrap();
    }

    #[test]
    fn a_slice_follows_its_file_wherever_that_is_renamed() {
        let (mut world, a, b) = world();
        let ino = world.file("f");
        write(&mut world, ino, 1);
        assert_eq!(node_of(&world.store, 1), 0);
        for (from, to, node) in [
            ((Ino::ROOT, "f"), (a, "f"), 1),
            ((a, "f"), (b, "f"), 2),
            ((b, "f"), (Ino::ROOT, "f.mp3"), 3),
            ((Ino::ROOT, "f.mp3"), (b, "f.mp3"), 2),
        ] {
            renamed(&mut world, from, to);
            assert_eq!(node_of(&world.store, 1), node, "{to:?}");
        }
        renamed(&mut world, (a, "b"), (Ino::ROOT, "elsewhere"));
        assert_eq!(node_of(&world.store, 1), 3, "the folder above it is another one");
    }

    #[test]
    fn files_under_the_same_rule_share_slices_and_others_do_not() {
        let (mut world, a, _) = world();
        let (one, two, far) = (world.file("one"), world.file("two"), world.file("far"));
        renamed(&mut world, (Ino::ROOT, "one"), (a, "one"));
        renamed(&mut world, (Ino::ROOT, "two"), (a, "two"));
        write(&mut world, one, 1);
        let copy = |to| CopyRange { from: one, from_offset: 0, to, to_offset: 0, len: 100 };
        assert_eq!(world.run(&Cred::ROOT, copy(far)), fails(Errno::EXDEV));
        // A mount may have made the copy before the rule was there.
        predicted(&world.store, copy(far), world.now);
        assert_eq!(world.run(&Cred::ROOT, copy(two)), Ok(Answer::Copied(100)));
        world.run(&Cred::ROOT, Unlink { dir: a, name: name("one") }).unwrap();
        assert_eq!(node_of(&world.store, 1), 1, "the other file's rule counts");
        world.write(far, 0, b"short");
        let short = CopyRange { from: far, to: two, ..copy(two) };
        assert_eq!(world.run(&Cred::ROOT, short), Ok(Answer::Copied(5)), "inline data is on every node");
    }

    #[test]
    fn a_file_keeps_its_rule_when_its_newest_name_is_removed() {
        let (mut world, a, b) = world();
        let (ino, other) = (world.file("f"), world.file("other"));
        renamed(&mut world, (Ino::ROOT, "f"), (a, "f"));
        write(&mut world, ino, 1);
        world.run(&Cred::ROOT, Link { ino, dir: b, name: name("backup") }).unwrap();
        world.run(&Cred::ROOT, Unlink { dir: b, name: name("backup") }).unwrap();
        for (version, node) in [(FOLLOWS_OLDER_NAMES - 1, 0), (FOLLOWS_OLDER_NAMES, 1)] {
            world.store.0.insert(Key::Version, Value::Version(version));
            assert_eq!(node_of(&world.store, 1), node, "in version {version}");
        }
        let copy = CopyRange { from: ino, from_offset: 0, to: other, to_offset: 0, len: 100 };
        assert_eq!(world.run(&Cred::ROOT, copy), fails(Errno::EXDEV));
    }

    #[test]
    fn a_restored_file_keeps_its_rule_when_its_next_backup_is_removed() {
        let (mut world, ..) = world();
        let [old, restored, new] = ["old.mp3", "restored.mp3", "new.mp3"].map(|text| world.file(text));
        write(&mut world, old, 1);
        for (from, to, backup) in [(old, restored, "old.mp3"), (restored, new, "new.mp3")] {
            world.run(&Cred::ROOT, CopyRange { from, from_offset: 0, to, to_offset: 0, len: 100 }).unwrap();
            world.run(&Cred::ROOT, Unlink { dir: Ino::ROOT, name: name(backup) }).unwrap();
            assert_eq!(node_of(&world.store, 1), 3, "without {backup}");
        }
    }
}
