//! Chooses the objects that the mount asks for before a change. [`Habits`](super::Habits) decide whether it asks at all.
//!
//! A request costs a commit, so one in a sweep also takes what the program will probably remove next:
//!
//! ```text
//!   unlink a/b/f --> b, and the files near f
//!                --> if the sweep has removed a directory from a: the other directories in a, with their contents
//! ```
//! The next request goes out while the program is still busy with the last one. A [series](super::series) takes only
//! files of the current directory. Both stop guessing when their [budget](super::budget) is spent.
//!
//! Invariant: a request takes no more objects from other directories than the sweep has removed so far.

use super::Delegations;
use super::habits::sets_attributes_of;
use crate::limits::DELEGATED_AT_ONCE;
use crate::meta::ops::{Delegate, DelegateLarge, Write, WriteAt, WriteData};
use crate::meta::{Entry, Inode, Op};
use crate::mount::allocation::makes_first_hole;
use crate::mount::copies::Copies;
use crate::types::{Ino, Kind};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The most directories above a change, and the most entries below them, that are looked at for one request.
const LEVELS_MAX: usize = 8;
const LOOKED_AT_MAX: usize = 4 * DELEGATED_AT_ONCE;
/// The longest file that a series takes in order to rewrite it. For a longer one, a commit hardly counts, and other
/// mounts would lose many cached pages.
const EDITED_SIZE_MAX: u64 = 1 << 20;

impl Delegations {
    /// Returns the command that asks for the objects of an operation, if that is worth it.
    pub(crate) fn ask_for(&mut self, op: &Op, used: &[Ino], copies: &Copies, now: u64) -> Option<Op> {
        let file = op.changes_bytes_of().and_then(|file| copies.cache.inode(file));
        let makes_hole = file.is_some_and(|file| makes_first_hole(op, file));
        let may_guess = self.budget.allows_guess(now);
        let edited = self.reached_by_series(op, used, copies, now).filter(|_| may_guess);
        let subject = match op {
            Op::Write(Write { ino, data: WriteData::Inline(_), .. }) => *ino,
            Op::SetAttr(set) if makes_hole || edited.is_some() => set.ino,
            op => op.names().last()?.0,
        };
        let is_in_a_sweep = may_guess && self.habits.is_in_a_sweep(op, now);
        let sweeps_files = is_in_a_sweep && !matches!(op, Op::Rmdir(_));
        if subject == Ino::ROOT
            || !self.may_grow(now)
            || self.records.holds(subject) && !sweeps_files && edited.is_none()
        {
            return None;
        }
        if let Some(copy) = copies.cache.inode(subject).filter(|_| !self.records.holds(subject)) {
            self.habits.is_at(subject, copy.version);
        }
        // The copy of a directory comes with each reply, and is gone if another mount has changed the directory since.
        let lacks_names = !self.records.holds(subject) && !op.names().is_empty();
        let names = if lacks_names { copies.cache.inode(subject)?.size as usize } else { 0 };
        if names > self.loading.page {
            return self.ask_for_large(subject, names, now);
        }
        // A second change would be too late: sweeps, series and tours move on, and older holes would have to be listed.
        let is_on_a_tour = lacks_names && self.habits.comes_on_tour(now);
        if makes_hole || is_in_a_sweep || edited.is_some() || is_on_a_tour {
            self.habits.expects_change(subject, now);
        }
        if !self.habits.asks_for(subject, now) {
            return None;
        }
        let mut inos = used.to_vec();
        if sweeps_files {
            inos.extend(self.swept_next(op, DELEGATED_AT_ONCE - names, copies));
        } else if let Some((dir, file)) = edited {
            inos.extend(self.edited_next(op, dir, file, copies, now));
        }
        self.request(inos, used, now)
    }

    /// Returns the next request of a sweep if that has used half of the last one, so that the program need not wait.
    pub(crate) fn ask_ahead_of(&mut self, op: &Op, copies: &Copies, now: u64) -> Option<Op> {
        let is_due = self.habits.is_in_a_sweep(op, now) && self.habits.runs_low() && self.may_grow(now);
        let inos = (is_due && self.budget.allows_guess(now)).then(|| self.swept_next(op, DELEGATED_AT_ONCE, copies))?;
        self.request(inos, &[], now)
    }

    /// Notes a change, which may belong to a series. Returns whether it has reached a further existing file.
    pub(super) fn count_in_series(&mut self, op: &Op, used: &[Ino], now: u64) -> bool {
        let file = edited_by(op, used).find(|file| !self.records.is_new(*file));
        file.is_some_and(|file| self.series.count(file, now))
    }

    /// Returns the directory and the file that a series has reached with this operation, if a delegation would help.
    fn reached_by_series(&self, op: &Op, used: &[Ino], copies: &Copies, now: u64) -> Option<(Ino, Ino)> {
        let ino = edited_by(op, used).find(|file| self.series.is_under_way(now) && self.is_wanted(*file, now))?;
        let file = copies.cache.inode(ino).filter(|file| suits_series(op, file))?;
        (!self.habits.is_quiet(file.parent, now)).then_some((file.parent, ino))
    }

    /// Returns the files that a series will probably reach next: those in this directory with the nearest numbers.
    fn edited_next(&mut self, op: &Op, dir: Ino, file: Ino, copies: &Copies, now: u64) -> Vec<Ino> {
        let reach = DELEGATED_AT_ONCE as u64;
        let near = copies.cache.inodes(Ino(file.0.saturating_sub(reach))..Ino(file.0 + reach));
        let beside = near.filter(|(ino, other)| *ino != file && other.parent == dir && suits_series(op, other));
        let mut inos = Vec::from_iter(beside.map(|(ino, _)| ino));
        inos.retain(|ino| self.is_wanted(*ino, now) && !self.habits.is_shared(*ino));
        inos.sort_unstable_by_key(|other| other.0.abs_diff(file.0));
        self.series.take(dir, inos)
    }

    /// Returns the command that asks for these objects. All but the `used` ones are guesses.
    fn request(&mut self, mut inos: Vec<Ino>, used: &[Ino], now: u64) -> Option<Op> {
        let mut seen = BTreeSet::new();
        inos.retain(|ino| self.is_wanted(*ino, now) && seen.insert(*ino));
        inos.truncate(DELEGATED_AT_ONCE);
        if inos.iter().any(|ino| !used.contains(ino)) {
            self.budget.spend(inos.len(), now);
        }
        self.records.pinned.extend(&inos);
        self.habits.has_asked_for(inos.len());
        (!inos.is_empty()).then(|| Delegate { inos }.into())
    }

    /// Returns the command that asks for a directory whose names do not fit into one reply, if that is worth it.
    fn ask_for_large(&mut self, dir: Ino, names: usize, now: u64) -> Option<Op> {
        let asks = self.lease.terms.has_large
            && self.loading.is_idle()
            && self.records.have_room_for(names)
            && self.is_wanted(dir, now)
            && self.habits.asks_for_large(dir, names, now);
        asks.then(|| {
            self.records.pinned.insert(dir);
            self.loading.expect();
            DelegateLarge { dir }.into()
        })
    }

    fn is_wanted(&self, ino: Ino, now: u64) -> bool {
        let is_taken = self.records.holds(ino) || self.records.is_busy(ino) || self.leaving.contains(&ino);
        ino != Ino::ROOT && !is_taken && !self.habits.is_quiet(ino, now)
    }

    /// Returns the objects that a sweep will probably reach after this operation, with `room` names in them at most.
    fn swept_next(&self, op: &Op, room: usize, copies: &Copies) -> Vec<Ino> {
        let Some(&(dir, name)) = op.names().first() else { return Vec::new() };
        let entries = match self.records.holds(dir) {
            true => self.records.entries_near(dir, name),
            false => copies.cache.entries_in(dir).take(DELEGATED_AT_ONCE).collect(),
        };
        files_among(&entries).chain(self.swept_after(dir, room, copies)).collect()
    }

    /// Returns the objects that a sweep will probably reach in other directories than this one.
    fn swept_after(&self, dir: Ino, room: usize, copies: &Copies) -> Vec<Ino> {
        let parent = |dir: &Ino| self.known_inode(*dir, copies).map(|dir| dir.parent).filter(|up| *up != Ino::ROOT);
        let mut above: Vec<Ino> = std::iter::successors(parent(&dir), parent).take(LEVELS_MAX).collect();
        above.truncate(above.iter().rposition(|dir| self.habits.is_being_emptied(*dir)).map_or(0, |top| top + 1));

        let mut seen: BTreeSet<Ino> = above.iter().copied().chain([dir]).collect();
        let mut to_visit: Vec<Ino> = above.into_iter().rev().collect();
        let (mut room, mut looked_at, mut next) = (room.min(self.habits.swept()), 0, Vec::new());
        while let Some(dir) = to_visit.pop().filter(|_| looked_at < LOOKED_AT_MAX) {
            let Some(mut entries) = self.all_entries_in(dir, copies) else { continue };
            looked_at += 1 + entries.len();
            let is_held = self.records.holds(dir);
            let files = Vec::from_iter(files_among(&entries).filter(|file| !self.records.holds(*file)));
            let Some(left) = room.checked_sub(if is_held { files.len() } else { 1 + entries.len() }) else { break };
            room = left;
            next.extend((!is_held).then_some(dir).into_iter().chain(files));
            // Programs follow the order of the listing.
            entries.sort_unstable_by_key(|entry| Reverse(entry.cookie));
            let below = entries.iter().rev().filter(|entry| entry.kind == Kind::Directory && seen.insert(entry.ino));
            to_visit.extend(below.map(|entry| entry.ino));
        }
        next
    }

    /// Returns the entries of a small directory, if the mount knows them all.
    fn all_entries_in(&self, dir: Ino, copies: &Copies) -> Option<Vec<Entry>> {
        let size = Some(self.known_inode(dir, copies)?.size as usize).filter(|size| *size <= self.loading.page)?;
        let entries: Vec<Entry> = match self.records.holds(dir) {
            true => self.records.entries_in(dir).collect(),
            false => copies.cache.entries_in(dir).collect(),
        };
        (entries.len() == size).then_some(entries)
    }
}

/// Returns the used objects that an operation edits, replaces or removes, if their holder could do that ahead.
fn edited_by(op: &Op, used: &[Ino]) -> impl Iterator<Item = Ino> {
    let (used, dir) = match op {
        Op::Write(Write { at: WriteAt::Offset(_) | WriteAt::Within(_) | WriteAt::End, .. }) | Op::SetAttr(_) => {
            (used, None)
        }
        Op::Unlink(unlink) => (used, Some(unlink.dir)),
        Op::Rename(rename) if rename.dir == rename.new_dir => (used, Some(rename.dir)),
        _ => (&[][..], None),
    };
    used.iter().copied().filter(move |ino| Some(*ino) != dir)
}

/// Whether an object is worth a delegation to a series that makes this kind of change.
fn suits_series(op: &Op, object: &Inode) -> bool {
    let only_attributes = sets_attributes_of(op).is_some();
    object.kind != Kind::Directory && (only_attributes || object.size <= EDITED_SIZE_MAX && object.is_dense())
}

fn files_among(entries: &[Entry]) -> impl Iterator<Item = Ino> {
    entries.iter().filter(|entry| entry.kind != Kind::Directory).map(|entry| entry.ino)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::Unlink;
    use crate::meta::testing::{World, name};
    use crate::meta::{Key, Value};
    use crate::mount::Durable;
    use crate::mount::delegations::Outcome;
    use crate::types::{Cookie, Cred};

    const DIR: Ino = Ino(2);
    const FILES: u64 = 30_000;

    /// Removes these files from a held directory, a thousand in a second. Returns the sizes of the requests.
    fn requests_for(files: impl Iterator<Item = u64>) -> Vec<usize> {
        let (mut holder, copies) =
            (Delegations { durable: Durable::Fsync, ..Delegations::default() }, Copies::default());
        let world = World::with_files(1);
        let record = |ino, inode| [(Key::Inode(ino), Some(Value::Inode(inode)))];
        holder.lease.until = u64::MAX;
        holder.records.keep(record(DIR, Inode { size: FILES, ..world.inode(Ino::ROOT) }), 0);
        for file in 0..FILES {
            let entry = Entry { ino: Ino(9 + file), kind: Kind::File, cookie: Cookie(9 + FILES - file) };
            holder.records.keep_name(DIR, name(&file.to_string()), Some(entry));
        }
        let mut sizes = Vec::new();
        for (file, now) in files.zip((1_000..).step_by(1_000)) {
            let (op, used) = (Unlink { dir: DIR, name: name(&file.to_string()) }.into(), [DIR, Ino(9 + file)]);
            if !holder.records.holds(used[1])
                && let Some(request) = holder.ask_for(&op, &used, &copies, now)
            {
                let inos = request.delegates().unwrap();
                inos.iter().for_each(|ino| {
                    holder.records.keep(record(*ino, Inode { parent: DIR, ..world.inode(Ino(2)) }), now)
                });
                holder.unpin(&request, now);
                sizes.push(inos.len());
            }
            match holder.predict((None, &Cred::ROOT), &op, &Default::default(), now) {
                Outcome::Change(change) => holder.changed(&change.replay, change.records, &used, now),
                _ => holder.habits.count(&op, now),
            }
        }
        sizes
    }

    #[test]
    fn a_sweep_takes_all_files_only_if_it_removes_those_that_it_has_taken() {
        assert_eq!(requests_for(0..FILES).len(), 30);
        assert_eq!(requests_for((0..8).chain((8..FILES).step_by(1_100))).len(), 16);
    }
}
