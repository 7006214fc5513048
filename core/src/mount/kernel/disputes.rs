//! # Directories in which several mounts change names at the same time
//!
//! The kernel keeps a directory locked during a change, and forgets no name there meanwhile. So two mounts that need
//! each other's names wait until the time of one name is over:
//!
//! ```text
//!   A: rename job --waits for--> B's kernel forgets job --waits for--> B: rename job --waits for--> A's kernel forgets job
//! ```
//! Workers that share a queue would wait like this for every file. So a directory is *disputed* for a while if one of its
//! names is recalled during a change, and the kernel gets no time for names there. The mount still answers from its
//! copies, which it can give back at any moment. A name that programs use all the time gets the shortest time.
//! New directories count as disputed meanwhile, because programs that build one tree meet in each of them.
//!
//! Invariant: a dispute only shortens the kernel's times, so a wrong decision never causes a wrong answer.

use crate::types::{Ino, Object};
use std::collections::BTreeMap;

const DISPUTED_US: u64 = 10_000_000;
/// The number of lookups without a recall after which the kernel may keep a name.
const LOOKUPS_MIN: usize = 256;
/// The most names whose lookups are counted.
const NAMES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Disputes {
    /// Whether the kernel keeps names even where mounts collide. Only the simulator sets this.
    pub(super) are_ignored: bool,
    /// The end of each directory's dispute.
    until: BTreeMap<Ino, u64>,
    /// The end of the latest dispute, while it lasts.
    latest: Option<u64>,
    lookups: BTreeMap<Object, usize>,
}

impl Disputes {
    /// Notes the recall of a name. `is_locked`: a call of this mount changes names in that directory.
    pub(super) fn recalled(&mut self, name: &Object, is_locked: bool, now: u64) {
        self.lookups.remove(name);
        if is_locked && !self.are_ignored {
            self.until.insert(name.ino(), *self.latest.insert(now + DISPUTED_US));
        }
    }

    /// Extends the latest dispute to a new directory.
    pub(super) fn extend_to(&mut self, new: Ino) {
        if let Some(until) = self.latest {
            self.until.entry(new).or_insert(until);
        }
    }

    /// Ends the dispute of a directory that is delegated to this mount.
    pub(super) fn end(&mut self, dir: Ino) {
        self.until.remove(&dir);
    }

    pub(super) fn have(&self, dir: Ino) -> bool {
        self.until.contains_key(&dir)
    }

    /// Counts a lookup in a disputed directory. Returns whether the kernel may keep the name.
    pub(super) fn count_lookup(&mut self, name: &Object) -> bool {
        if self.lookups.len() >= NAMES_MAX {
            self.lookups.values_mut().for_each(|lookups| *lookups /= 2);
            self.lookups.retain(|_, lookups| *lookups > 0);
        }
        let lookups = self.lookups.entry(name.clone()).or_default();
        *lookups += 1;
        *lookups >= LOOKUPS_MIN
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.latest.take_if(|until| now >= *until);
        self.until.retain(|_, until| now < *until);
        self.lookups.retain(|name, _| self.until.contains_key(&name.ino()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Name;

    #[test]
    fn a_busy_name_is_kept_until_its_next_recall() {
        let (mut disputes, name) = (Disputes::default(), Object::Entry(Ino::ROOT, Name::first()));
        for is_locked in [true, false] {
            disputes.recalled(&name, is_locked, 0);
            assert_eq!((1..1_000).find(|_| disputes.count_lookup(&name)), Some(LOOKUPS_MIN));
        }
    }

    #[test]
    fn a_dispute_extends_to_new_directories_while_it_lasts() {
        let (mut disputes, dirs) = (Disputes::default(), [2, 3, 4, 5].map(Ino));
        disputes.recalled(&Object::Entry(dirs[0], Name::first()), true, 0);
        dirs[1..3].iter().for_each(|dir| disputes.extend_to(*dir));
        disputes.end(dirs[2]);
        disputes.sweep(DISPUTED_US - 1);
        assert_eq!(dirs.map(|dir| disputes.have(dir)), [true, true, false, false]);
        disputes.sweep(DISPUTED_US);
        disputes.extend_to(dirs[3]);
        assert_eq!(dirs.map(|dir| disputes.have(dir)), [false; 4]);
    }
}
