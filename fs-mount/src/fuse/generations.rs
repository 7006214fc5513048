//! # Directories that come back after the kernel has seen them removed
//!
//! The kernel marks a directory as dead when `rmdir` or a `rename` over it has succeeded. From then on it lists and finds
//! nothing there, for as long as it has that inode. But the directory may live on: another mount has moved it away just
//! before, and the call has met another one or none. Or the removal was made ahead, and lost.
//!
//! Only a new generation makes the kernel give up an inode that is in use:
//!
//! ```text
//!   alive --removed--> dead --FORGET--> gone
//!     ^                  |
//!     +------------------+ shown with a name again: the next generation
//! ```
//! Invariants:
//! * a directory is noted as dead before the kernel has the reply that kills it;
//! * a living inode keeps its generation, because a change makes its descriptors fail.

use crate::poison::unpoisoned;
use baton_core::types::{Attr, Ino, Kind};
use fuser::{Generation, INodeNo};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

/// The generation of all other objects. Their numbers are never used twice.
pub(super) const FIRST: Generation = Generation(0);
/// The most dead directories, and the most that have come back. Both have to be in use to count.
const DIRECTORIES_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Generations(Mutex<Directories>);

#[derive(Default)]
struct Directories {
    dead: BTreeSet<INodeNo>,
    revived: BTreeMap<INodeNo, u64>,
}

impl Generations {
    /// Notes that the kernel is about to take a directory for removed.
    pub(super) fn removed(&self, dir: Ino) {
        let dead = &mut self.lock().dead;
        if dead.len() >= DIRECTORIES_MAX {
            dead.pop_first();
        }
        dead.insert(INodeNo(dir.0));
    }

    /// Notes that the kernel has dropped these inodes.
    pub(super) fn forgotten(&self, numbers: impl IntoIterator<Item = INodeNo>) {
        let dead = &mut self.lock().dead;
        numbers.into_iter().for_each(|number| _ = dead.remove(&number));
    }

    /// Returns the generation for an answer that shows an object.
    pub(super) fn to_show(&self, object: &Attr) -> Generation {
        if object.kind != Kind::Directory {
            return FIRST;
        }
        let (mut directories, number) = (self.lock(), INodeNo(object.ino.0));
        if object.nlink > 0 && directories.dead.remove(&number) {
            if directories.revived.len() >= DIRECTORIES_MAX && !directories.revived.contains_key(&number) {
                directories.revived.pop_first();
            }
            *directories.revived.entry(number).or_default() += 1;
        }
        directories.generation(number)
    }

    /// Returns the generation that the kernel was shown last.
    pub(super) fn of(&self, number: INodeNo) -> Generation {
        self.lock().generation(number)
    }

    fn lock(&self) -> MutexGuard<'_, Directories> {
        unpoisoned(self.0.lock())
    }
}

impl Directories {
    fn generation(&self, number: INodeNo) -> Generation {
        self.revived.get(&number).map_or(FIRST, |generation| Generation(*generation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuse::listing::some_directory;

    const DIR: Ino = Ino(7);

    #[test]
    fn a_dead_directory_gets_one_new_generation_when_it_has_a_name_again() {
        let (generations, dir) = (Generations::default(), some_directory(DIR));
        for before in 0..2 {
            generations.removed(DIR);
            assert_eq!(generations.to_show(&Attr { nlink: 0, ..dir.clone() }).0, before);
            assert_eq!([(); 2].map(|()| generations.to_show(&dir).0), [before + 1; 2]);
            // The kernel drops the dead inode, and keeps the new one.
            generations.forgotten([INodeNo(DIR.0)]);
            assert_eq!(generations.of(INodeNo(DIR.0)).0, before + 1);
        }
    }

    #[test]
    fn a_directory_that_was_not_in_use_keeps_its_generation_and_so_its_handles() {
        let generations = Generations::default();
        generations.removed(DIR);
        generations.forgotten([INodeNo(DIR.0)]);
        assert_eq!(generations.to_show(&some_directory(DIR)).0, FIRST.0);
    }
}
