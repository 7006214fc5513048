//! # The places where the kernel has directories
//!
//! A kernel has a directory in one place only. If another mount moved the directory, an answer shows it to the kernel
//! in a new place. The kernel then moves it too, if it gets the old parent's lock and that of all renames at once. If
//! not, the program gets ESTALE: for as long as anybody is busy in the old parent, and always if the program itself
//! renames. So this module remembers the places, and has the kernel forget the old one before it hears of the new one:
//!
//! ```text
//!   Lookup y/a --node--> directory 7, which the kernel has at x/a
//!                          |  held back        Forget x/a --> kernel
//!                          +<------------------- Forgot ------+
//!                          +--> answered: y/a is directory 7
//! ```
//! To forget a name the kernel takes the lock of the name's directory. A lookup has the new parent locked, and perhaps
//! the old one too (in a rename from one to the other): the kernel would wait for the lookup, and the lookup for the
//! kernel. So an answer is held back for [`MOVE_US`] only. But if a program changes something in the old parent
//! meanwhile, that program has the lock, and the lookup does not. The kernel will get the lock in turn, and the answer
//! waits for up to [`BUSY_US`]. If both parents are the same, the kernel needs no lock, and nobody waits at all.
//!
//! An answer that waited in vain is given as it is. The program may get ESTALE then, but first the kernel tries once
//! more. That second look waits too if the kernel still has the old place.
//!
//! A directory that is in use stays under its old parent, even without a name. So each answer says whether its
//! directory has moved, and the mount's shell then helps the kernel between the two tries.
//!
//! The places also tell which directory the kernel takes for dead after an `rmdir`, or a `rename` over it. The request
//! has only names, and another mount may have moved that directory away.
//!
//! If a lookup fails because nobody can be asked, and not because the name is gone, a directory in its known place is
//! shown as it was known last, to be asked for again at once. Otherwise the kernel would take the directory for gone,
//! and with it whatever is mounted below.
//!
//! Invariants:
//! * the kernel is told when no call of this mount is under way in the old parent, as with all names (see
//!   [`kernel`](super));
//! * an answer that was held back lets the kernel keep nothing: a copy may have been asked back meanwhile.

use crate::meta::ops::{Lookup, LookupName, Mkdir, Rename, RenameHow, Rmdir};
use crate::meta::{Answer, Op, Query};
use crate::mount::call::{Call, CallId, Done, Running};
use crate::mount::io::Output;
use crate::mount::told::Forget;
use crate::mount::under_way::Calls;
use crate::types::{Attr, Errno, Ino, Kind, Name};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// An answer is held back for this long if its program may be the one that has the old parent locked.
const MOVE_US: u64 = 200_000;
/// An answer is held back for this long at most while other programs change the old parent.
const BUSY_US: u64 = 2_000_000;
/// The most directories whose places are known: 35 MB of memory. Beyond these, the half that was used last stays.
const LOCATIONS_MAX: usize = 100_000;
/// The most places of one directory. There is more than one only if listings showed the directory to the kernel, which
/// may not have taken it.
const LOCATIONS_OF_ONE_MAX: usize = 4;

type Location = (Ino, Name);

#[derive(Default)]
pub(super) struct Locations {
    directories: BTreeMap<Ino, Directory>,
    /// The directory in each of their locations.
    at: BTreeMap<Location, Ino>,
    /// Counts the times that the kernel was shown a directory.
    clock: u64,
    /// Locations that the kernel is to forget.
    leaving: BTreeMap<Location, Leaving>,
}

/// A directory that the kernel was shown.
#[derive(Default)]
struct Directory {
    /// The locations where the kernel may have it.
    locations: Vec<Location>,
    /// The parent that it had when its name came to stand for something else.
    displaced_from: Option<Ino>,
    /// The attributes that the kernel was told last.
    shown: Option<Attr>,
    /// The clock when it was last placed or shown.
    used: u64,
}

/// A location that the kernel is to forget.
struct Leaving {
    directory: Ino,
    told: bool,
    /// Answers that are held back until the kernel has forgotten the location, and since when.
    waiting: Vec<CallId>,
    since: u64,
    /// Whether another program has changed something in the old parent since then.
    busy: bool,
}

impl Leaving {
    fn waited_long_enough(&self, now: u64) -> bool {
        now >= self.since + if self.busy { BUSY_US } else { MOVE_US }
    }
}

impl Locations {
    /// Notes that the kernel may have the directory here as well.
    fn add(&mut self, ino: Ino, location: Location) {
        if self.at.get(&location) == Some(&ino) {
            return;
        }
        self.displace(&location);
        if self.directories.len() >= LOCATIONS_MAX {
            self.drop_older_half();
        }
        self.clock += 1;
        let directory = self.directories.entry(ino).or_default();
        directory.used = self.clock;
        if directory.locations.len() >= LOCATIONS_OF_ONE_MAX {
            self.at.remove(&directory.locations.remove(0));
        }
        directory.locations.reserve_exact(1);
        directory.locations.push(location.clone());
        self.at.insert(location, ino);
    }

    /// Makes room for new directories. A dropped place is learned again with the next look.
    fn drop_older_half(&mut self) {
        let mut used: Vec<u64> = self.directories.values().map(|directory| directory.used).collect();
        let median = *used.select_nth_unstable(self.directories.len() / 2).1;
        for (_, dropped) in self.directories.extract_if(.., |_, directory| directory.used < median) {
            dropped.locations.iter().for_each(|location| _ = self.at.remove(location));
        }
    }

    /// Notes that the kernel has the directory here and nowhere else.
    fn put(&mut self, ino: Ino, location: Location) {
        if let Some(directory) = self.directories.get_mut(&ino) {
            directory.displaced_from = None;
            directory.locations.extract_if(.., |old| *old != location).for_each(|old| _ = self.at.remove(&old));
        }
        self.add(ino, location);
    }

    /// Notes that a name stands for something else now. Its directory may turn up elsewhere.
    fn displace(&mut self, location: &Location) {
        let Some(directory) = self.at.remove(location).and_then(|ino| self.directories.get_mut(&ino)) else { return };
        directory.locations.retain(|other| other != location);
        directory.displaced_from.get_or_insert(location.0);
    }

    /// Notes that this mount has removed the directory in a location.
    fn remove(&mut self, location: &Location) {
        if let Some(Entry::Occupied(mut entry)) = self.at.remove(location).map(|ino| self.directories.entry(ino)) {
            let directory = entry.get_mut();
            directory.locations.retain(|other| other != location);
            if directory.locations.is_empty() && directory.displaced_from.is_none() {
                entry.remove();
            }
        }
    }

    fn show(&mut self, attr: &Attr) {
        if let Some(directory) = self.directories.get_mut(&attr.ino) {
            self.clock += 1;
            (directory.shown, directory.used) = (Some(attr.clone()), self.clock);
        }
    }

    fn rename(&mut self, from: Location, to: Location, how: RenameHow) {
        let (moved, there) = (self.at.get(&from).copied(), self.at.get(&to).copied());
        match moved {
            Some(ino) => self.put(ino, to),
            None => self.displace(&to),
        }
        if let (Some(ino), RenameHow::Exchange) = (there, how) {
            self.put(ino, from);
        }
    }

    /// Whether the kernel may have a directory under this name.
    pub(super) fn has(&self, dir: Ino, name: &Name) -> bool {
        self.at.contains_key(&(dir, name.clone()))
    }

    /// Returns the directory of a lookup, if the kernel had the lookup's result under another parent.
    pub(super) fn new_parent(&self, running: &Running, done: &Done) -> Option<Ino> {
        let Call::Ask(Query::Lookup(Lookup { dir, name: LookupName::Name(_) })) = running.call else { return None };
        let was_displaced = self
            .directories
            .get(&done.attr()?.ino)
            .and_then(|found| found.displaced_from)
            .is_some_and(|parent| parent != dir);
        (running.placed || was_displaced).then_some(dir)
    }

    /// Returns the directory that the kernel has under the name that a call removes or replaces. Only a directory can
    /// replace another one.
    pub(super) fn victim_of(&self, call: &Call) -> Option<Ino> {
        let at = |dir: &Ino, name: &Name| self.at.get(&(*dir, name.clone())).copied();
        match call {
            Call::Do(Op::Rmdir(Rmdir { dir, name })) => at(dir, name),
            Call::Do(Op::Rename(Rename { dir, name, new_dir, new_name, how: RenameHow::Replace })) => {
                at(new_dir, new_name).filter(|victim| at(dir, name).is_some_and(|moved| moved != *victim))
            }
            _ => None,
        }
    }

    /// Notes that a call has found no such name. After a lookup, the kernel drops the name.
    pub(super) fn misses(&mut self, call: &Call) {
        if let Call::Ask(Query::Lookup(Lookup { dir, name: LookupName::Name(name) })) = call {
            self.displace(&(*dir, name.clone()));
        }
    }

    /// Notes what the kernel learns from the good end of a call.
    pub(super) fn learn(&mut self, call: &Call, done: &Done) {
        match (call, done) {
            (
                Call::Ask(Query::Lookup(Lookup { dir, name: LookupName::Name(name) }))
                | Call::Do(Op::Mkdir(Mkdir { dir, name, .. })),
                Done::Answer(Answer::Attr(attr)),
            ) => match attr.kind {
                Kind::Directory => {
                    self.put(attr.ino, (*dir, name.clone()));
                    self.show(attr);
                }
                _ => self.displace(&(*dir, name.clone())),
            },
            (Call::Ask(Query::GetAttr(_)) | Call::Do(Op::SetAttr(_)), Done::Answer(Answer::Attr(attr))) => {
                self.show(attr);
            }
            (Call::Ask(Query::ReadDir(list)), Done::Answer(Answer::Listing { entries, .. })) if list.attrs => {
                for entry in entries.iter().filter(|entry| entry.kind == Kind::Directory) {
                    self.add(entry.ino, (list.ino, entry.name.clone()));
                    entry.attr.iter().for_each(|attr| self.show(attr));
                }
            }
            (Call::Do(Op::Rename(rename)), _) => {
                let (from, to) = ((rename.dir, rename.name.clone()), (rename.new_dir, rename.new_name.clone()));
                self.rename(from, to, rename.how);
            }
            (Call::Do(Op::Rmdir(Rmdir { dir, name })), _) => self.remove(&(*dir, name.clone())),
            _ => {}
        }
    }

    /// Returns the directory that the kernel has in the place where a call looked in vain, because nobody could be
    /// asked.
    pub(super) fn known(&self, call: &Call, why: Errno) -> Option<Attr> {
        let Call::Ask(Query::Lookup(Lookup { dir, name: LookupName::Name(name) })) = call else { return None };
        let ino = self.at.get(&(*dir, name.clone())).filter(|_| matches!(why, Errno::ETIMEDOUT | Errno::EIO))?;
        self.directories.get(ino)?.shown.clone()
    }
}

/// Answers that wait until the kernel has forgotten an old place.
impl Locations {
    /// Whether a call that is about to end has to wait, because the kernel has the directory elsewhere and has to
    /// forget that first.
    pub(super) fn hold_back(&mut self, id: CallId, running: &mut Running, done: &Done, now: u64) -> bool {
        let Call::Ask(Query::Lookup(Lookup { dir, name: LookupName::Name(_) })) = &running.call else { return false };
        let Done::Answer(Answer::Attr(attr)) = done else { return false };
        if running.placed || attr.kind != Kind::Directory {
            return false;
        }
        let known = self.directories.get(&attr.ino).into_iter().flat_map(|found| &found.locations);
        let leaving = self.leaving.iter().filter(|(_, leaving)| leaving.directory == attr.ino);
        // Within one directory the kernel needs no lock, and to forget the old name it would need the lock that is held
        // now.
        let others: BTreeSet<Location> =
            known.chain(leaving.map(|(location, _)| location)).filter(|(parent, _)| parent != dir).cloned().collect();
        if others.is_empty() {
            return false;
        }
        running.under_copies = false;
        for location in others {
            let new = Leaving { directory: attr.ino, told: false, waiting: Vec::new(), since: now, busy: false };
            let leaving = self.leaving.entry(location).or_insert(new);
            if leaving.waiting.is_empty() {
                (leaving.since, leaving.busy) = (now, false);
            }
            leaving.waiting.push(id);
        }
        true
    }

    /// Has the kernel forget old places, if no call of this mount is under way in their directories.
    pub(super) fn tell_kernel(&mut self, calls: &Calls, out: &mut Vec<Output>) {
        for ((dir, name), leaving) in &mut self.leaving {
            leaving.busy |= calls.change(*dir);
            if !leaving.told && !calls.are_in(*dir) {
                leaving.told = true;
                out.push(Output::Forget(Forget::Location(*dir, name.clone())));
            }
        }
    }

    /// Notes that the kernel dropped the old name of a directory. Returns the calls whose answers can go now.
    pub(super) fn forgotten(&mut self, dir: Ino, name: Name) -> Vec<CallId> {
        let waited = self.leaving.remove(&(dir, name)).map(|leaving| leaving.waiting);
        self.free(waited.unwrap_or_default())
    }

    /// Returns those of the calls whose answers do not wait for another place as well.
    fn free(&self, mut calls: Vec<CallId>) -> Vec<CallId> {
        calls.retain(|call| !self.leaving.values().any(|leaving| leaving.waiting.contains(call)));
        calls
    }

    /// Returns the calls whose answers have waited for long enough. The kernel still carries out the notices that it
    /// was sent.
    pub(super) fn tick(&mut self, now: u64) -> Vec<CallId> {
        let mut waited = Vec::new();
        for leaving in self.leaving.values_mut().filter(|leaving| leaving.waited_long_enough(now)) {
            waited.append(&mut leaving.waiting);
        }
        self.free(waited)
    }

    /// Whether answers wait for the kernel.
    pub(super) fn is_waiting(&self) -> bool {
        self.leaving.values().any(|leaving| !leaving.waiting.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::testing::World;

    /// The kernel looks a mount point up whenever a program uses it.
    #[test]
    fn a_directory_in_use_keeps_its_place_during_a_walk_through_very_many_others() {
        let (mut locations, root) = (Locations::default(), World::new().inode(Ino::ROOT));
        let look = |dir| Call::Ask(Lookup { dir: Ino(dir), name: LookupName::Name(Name::first()) }.into());
        let mut finds = |dir| locations.learn(&look(dir), &Done::Answer(Answer::Attr(root.attr(Ino(dir + 1)))));
        let (in_use, walked) = (1, 2..LOCATIONS_MAX as u64 + 10);
        for dir in walked.clone() {
            if dir % 30_000 == 2 {
                finds(in_use);
            }
            finds(dir);
        }
        let is_known = |dir| locations.known(&look(dir), Errno::ETIMEDOUT).is_some();
        assert_eq!([in_use, walked.start, walked.end - 1].map(is_known), [true, false, true]);
        assert!(locations.at.len() == locations.directories.len() && locations.at.len() <= LOCATIONS_MAX);
    }
}
