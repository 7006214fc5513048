//! # The files of a listing, read with one scan
//!
//! A listing reads each name's entry and then its inode: two searches of the state. But files that were made one after
//! the other have neighbouring numbers, and an inode says at which place of which directory its newest name is. So one
//! scan over these numbers brings the inodes of many names, and the entries follow from them.
//!
//! ```text
//!   places of directory 7    5: c           4: b           3: a
//!   inodes 20 to 23          23 at (7, 5)   22 at (9, 3)   20 at (7, 3)      b is searched for as usual
//! ```
//! Invariant: [`Scan::take`] returns nothing, or the value that the state has.

use crate::meta::{Entry, Fault, Inode, Key, Store, Value};
use crate::types::{Cookie, Ino, Name};
use std::cmp::Reverse;

/// The names of one scan. A few files with far numbers so spoil only a part of a page.
const NAMES_MAX: usize = 64;
/// A scan costs three searches, so it is not worth it for fewer names.
const NAMES_MIN: usize = 4;
/// The most inodes that are scanned for each name. They cost about as much as the two searches.
const INODES_FOR_A_NAME: usize = 4;

/// The files that a listing is about to read.
#[derive(Default)]
pub(super) struct Scan {
    /// The next file is the last.
    files: Vec<File>,
    /// The file whose entry was taken last.
    current: Option<(Ino, Inode)>,
}

struct File {
    name: Name,
    ino: Ino,
    inode: Inode,
}

impl Scan {
    /// Reads the files at these places of one directory's listing, as far as scans find them.
    pub(super) fn of(places: &[(Key, Value)], state: &impl Store) -> Result<Scan, Fault> {
        let mut files = Vec::with_capacity(places.len());
        for places in places.chunks(NAMES_MAX).filter(|places| places.len() >= NAMES_MIN) {
            scan(places, state, &mut files)?;
        }
        files.reverse();
        Ok(Scan { files, current: None })
    }

    /// Returns the value under a key, if a listing reads this one next.
    pub(super) fn take(&mut self, key: &Key) -> Option<Value> {
        match key {
            Key::Entry(dir, name) => {
                let File { ino, inode, .. } =
                    self.files.pop_if(|file| (file.inode.parent, &file.name) == (*dir, name))?;
                let entry = Entry { ino, kind: inode.kind, cookie: inode.place };
                self.current = Some((ino, inode));
                Some(Value::Entry(entry))
            }
            Key::Inode(ino) => {
                self.current.take_if(|(current, _)| current == ino).map(|(_, inode)| Value::Inode(inode))
            }
            _ => None,
        }
    }
}

/// Adds the files at these places whose numbers lie between those of the first and the last one, in the listing's order.
fn scan(places: &[(Key, Value)], state: &impl Store, files: &mut Vec<File>) -> Result<(), Fault> {
    let (Some(first), Some(last)) = (found_at(places.first(), state)?, found_at(places.last(), state)?) else {
        return Ok(());
    };
    let most = INODES_FOR_A_NAME * places.len();
    if first.0.abs_diff(last.0) >= most as u64 {
        return Ok(());
    }
    let inodes = state.range(&Key::Inode(first.min(last)), &Key::Inode(Ino(first.max(last).0 + 1)), most)?;
    let before = files.len();
    for pair in inodes.into_iter().rev() {
        if let (Key::Inode(ino), Value::Inode(inode)) = pair
            && let Some(name) = name_at(places, inode.parent, inode.place)
        {
            files.push(File { name: name.clone(), ino, inode });
        }
    }
    files[before..].sort_unstable_by_key(|file| Reverse(file.inode.place));
    Ok(())
}

/// Returns the object that the name at a place refers to.
fn found_at(place: Option<&(Key, Value)>, state: &impl Store) -> Result<Option<Ino>, Fault> {
    let Some((Key::Listing(dir, _), Value::Listing(name))) = place else { return Ok(None) };
    Ok(state.find_entry(*dir, name)?.map(|entry| entry.ino))
}

fn name_at(places: &[(Key, Value)], dir: Ino, place: Cookie) -> Option<&Name> {
    let wanted = Key::Listing(dir, Reverse(place));
    let at = places.binary_search_by(|(key, _)| key.cmp(&wanted)).ok()?;
    if let Value::Listing(name) = &places[at].1 { Some(name) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Op;
    use crate::meta::ops::{Link, Mkdir, Mknod, ReadDir, Rename, RenameHow, Rmdir, Unlink};
    use crate::meta::testing::{World, name};
    use crate::types::{Cred, Kind};
    use proptest::prelude::*;

    /// Reads a directory as a listing does, and compares with the state. Returns how many inodes the scan had.
    fn scanned(world: &World, dir: Ino) -> usize {
        let (from, to) = ReadDir { ino: dir, after: Cookie(0), max: 0, attrs: true }.range();
        let places = world.store.range(&from, &to, usize::MAX).unwrap();
        let mut scan = Scan::of(&places, &world.store).unwrap();
        let mut read = |key: Key| {
            let taken = scan.take(&key);
            assert!(taken.is_none() || taken == world.store.get(&key).unwrap(), "{key:?}: {taken:?}");
            taken.is_some()
        };
        let was_scanned = |place: &&(Key, Value)| {
            let Value::Listing(name) = &place.1 else { panic!("{place:?}") };
            read(Key::Entry(dir, name.clone()));
            read(Key::Inode(found_at(Some(place), &world.store).unwrap().unwrap()))
        };
        places.iter().filter(was_scanned).count()
    }

    #[test]
    fn a_file_with_a_far_number_spoils_only_its_own_scan() {
        let mut world = World::new();
        (0..10 * NAMES_MAX).for_each(|number| _ = world.file(&format!("f{number}")));
        assert_eq!(scanned(&world, Ino::ROOT), 10 * NAMES_MAX);
        let (dir, how) = (Ino::ROOT, RenameHow::Replace);
        world.run(&Cred::ROOT, Rename { dir, name: name("f0"), new_dir: dir, new_name: name("new"), how }).unwrap();
        assert_eq!(scanned(&world, Ino::ROOT), 9 * NAMES_MAX);
    }

    proptest! {
        #[test]
        fn a_scan_agrees_with_the_state_after_any_changes(
            steps in prop::collection::vec((0..12u8, 0..24usize, 0..24usize), 0..120),
        ) {
            let mut world = World::new();
            let dirs = [Ino::ROOT, world.dir_of(&Cred::ROOT, Ino::ROOT, "other", 0o755)];
            let place = |number: usize| (dirs[number % 2], name(&format!("f{}", number / 2)));
            for (what, one, other) in steps {
                let ((dir, name), (new_dir, new_name)) = (place(one), place(other));
                let rename = |how| Rename { dir, name: name.clone(), new_dir, new_name, how }.into();
                let op: Op = match what {
                    0 => rename(RenameHow::Replace),
                    1 => rename(RenameHow::Exchange),
                    2 => rename(RenameHow::Whiteout),
                    3 => Link { ino: Ino(3 + other as u64), dir, name }.into(),
                    4 => Unlink { dir, name }.into(),
                    5 => Mkdir { dir, name, mode: 0o755 }.into(),
                    6 => Rmdir { dir, name }.into(),
                    _ => Mknod { dir, name, kind: Kind::File, mode: 0o644, rdev: 0 }.into(),
                };
                let _may_fail = world.run(&Cred::ROOT, op);
                dirs.into_iter().for_each(|dir| _ = scanned(&world, dir));
            }
        }
    }
}
