//! The end of delegations: by a recall, by disuse, with the lease, or with the session.

use super::Delegations;
use crate::limits::{DELEGATED_AT_ONCE, DELEGATED_MAX};
use crate::meta::ops::{RenameHow, Return};
use crate::meta::{Inode, Op, Terms};
use crate::mount::handles::Handles;
use crate::mount::io::Durable;
use crate::mount::records::Delegated;
use crate::types::{Ino, Kind};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The time after which an unused object is returned: as a rule, if it is closed and has no name, and with the recall
/// of another one.
const UNUSED_US: u64 = 10_000_000;
const UNLINKED_US: u64 = 1_200_000;
const WITH_A_RECALL_US: u64 = 200_000;
/// The time after which an unused directory is returned while there is little room for names.
const CROWDED_US: u64 = 1_000_000;
/// The time for which [`Delegations::keep_unused`] lasts: a far mount has repeated its question by then.
const KEPT_US: u64 = 2_000_000;
const SWEEP_US: u64 = 200_000;
/// Beyond this many directories with older names of delegated files, a file goes back when it gets a further name.
const OLDER_PARENTS_MAX: usize = 4 * DELEGATED_MAX;

impl Delegations {
    /// Closes the records if the lease is over. The kernel keeps answers until `copies_until`, which the lease must
    /// cover too. The nodes may have revoked any object by now, also one whose records are still on their way here.
    pub(crate) fn check_lease(&mut self, copies_until: u64, now: u64) {
        let is_over = now >= self.lease.until || copies_until > self.lease.until || self.durable == Durable::Op;
        self.is_ending = !self.are_none() && (self.is_ending || is_over);
        self.records.are_closed = self.is_ending || now < self.closed_until;
    }

    /// Renews the lease. After a gap, everything is returned.
    pub(crate) fn terms_came(&mut self, terms: Terms, now: u64) {
        self.is_ending |= self.lease.came(terms, now);
    }

    /// Neither uses nor returns anything until then, because the mount no longer knows what its kernel has.
    pub(crate) fn close_until(&mut self, until: u64, now: u64) {
        self.closed_until = self.closed_until.max(until);
        self.records.are_closed |= now < until;
    }

    /// Keeps unused objects for twice as long. A listing is repeated until none of its entries is being returned, which
    /// could take long if each sweep returned some more.
    pub(crate) fn keep_unused(&mut self, now: u64) {
        self.keeps_until = now + KEPT_US;
    }

    /// Has an object returned, and not asked for again for a while.
    pub(crate) fn give_up(&mut self, ino: Ino, now: u64) {
        self.leaving.insert(ino);
        self.habits.leave_alone(ino, now);
    }

    /// Whether others have just looked into a shared directory. No delegated object gets a name there, because a far
    /// mount could find another one under that name with each attempt.
    pub(super) fn is_watched(&self, dir: Ino, now: u64) -> bool {
        self.habits.is_watched(dir, now) && !self.records.holds(dir)
    }

    /// Has the objects returned that are about to get a name in a watched directory. Returns whether one begins to leave.
    pub(crate) fn give_up_published(&mut self, op: &Op, used: &[Ino], now: u64) -> bool {
        let (dirs, is_exchange) = match op {
            Op::Rename(rename) => ([rename.dir, rename.new_dir], rename.how == RenameHow::Exchange),
            Op::Link(link) => ([link.dir; 2], false),
            _ => return false,
        };
        let before = self.leaving.len();
        if self.is_watched(dirs[1], now) || is_exchange && self.is_watched(dirs[0], now) {
            self.leaving.extend(used.iter().filter(|ino| !dirs.contains(ino) && self.records.holds(**ino)));
        }
        self.leaving.len() > before
    }

    /// Has objects returned that another mount waits for. That mount will probably look at their neighbours next, so
    /// the files in them go too, and so does everything that is not in use.
    pub(crate) fn recalled(&mut self, mut inos: Vec<Ino>, now: u64) {
        inos.retain(|ino| (self.records.holds(*ino) || self.records.is_busy(*ino)) && !self.leaving.contains(ino));
        for &ino in &inos {
            self.give_up(ino, now);
            if let Some(inode) = self.records.inode(ino) {
                self.habits.leave_alone(inode.parent, now);
            }
        }
        if !inos.is_empty() {
            let inos = BTreeSet::from_iter(inos);
            let is_neighbour = |file: &Inode| file.kind != Kind::Directory && inos.contains(&file.parent);
            self.let_go(|object| object.used + WITH_A_RECALL_US <= now || is_neighbour(&object.inode));
        }
    }

    fn let_go(&mut self, goes: impl Fn(&Delegated) -> bool) {
        self.leaving.extend(self.records.iter().filter(|(_, object)| goes(object)).map(|(ino, _)| ino));
    }

    /// Has unused objects returned, and the least recently used quarter if there are too many.
    pub(crate) fn sweep(&mut self, handles: &Handles, now: u64) {
        self.records.free_ended();
        self.losses.tick(handles, now);
        if self.is_ending {
            return self.let_go(|_| true);
        }
        if now < self.swept + SWEEP_US {
            return;
        }
        self.swept = now;
        self.habits.sweep(now);
        let unused = if now < self.keeps_until { 2 * UNUSED_US } else { UNUSED_US };
        self.let_go(|object| object.used + unused <= now);
        let orphans =
            self.records.iter().filter(|(_, object)| object.inode.nlink == 0 && object.used + UNLINKED_US <= now);
        self.leaving.extend(orphans.map(|(ino, _)| ino).filter(|ino| !handles.have(*ino)));
        if self.records.names_fill(6) {
            self.let_go(|object| object.inode.kind == Kind::Directory && object.used + CROWDED_US <= now);
        }
        // A directory that a program keeps filling is never unused.
        if let Some(dir) = self.records.names_fill(8).then(|| self.records.largest()).flatten() {
            self.give_up(dir, now);
        }
        if self.records.objects_fill(6) {
            let mut used: Vec<u64> = self.records.iter().map(|(_, object)| object.used).collect();
            let old = *used.select_nth_unstable(self.records.count() / 4).1;
            self.let_go(|object| object.used <= old);
        }
    }

    pub(crate) fn count_leaving(&self) -> usize {
        self.leaving.len()
    }

    /// Returns the objects that can go as soon as the kernel has forgotten them.
    pub(crate) fn ready_to_leave(&self, now: u64) -> Vec<Ino> {
        if now < self.closed_until {
            return Vec::new();
        }
        self.leaving.difference(&self.records.pinned).copied().collect()
    }

    /// Whether the copies of an object may outlive its delegation. Others may have changed it after a gap in the lease.
    pub(crate) fn may_hand_over(&self, ino: Ino) -> bool {
        self.lease.terms.has_handover
            && !self.records.are_closed
            && self.records.inode(ino).is_some_and(|inode| inode.nlink > 0)
    }

    /// Drops the records of these objects. Returns the commands that return them.
    pub(crate) fn leave(&mut self, inos: &[Ino]) -> Vec<Return> {
        for ino in inos {
            self.leaving.remove(ino);
            self.loading.left(*ino);
            self.handover.left(*ino);
            self.parents.extend(self.parent_of(*ino).map(|parent| (*ino, parent)));
        }
        let command = |inos: &[Ino]| {
            let (dirs, others) = inos.iter().partition(|ino| self.records.remove(**ino) == Some(Kind::Directory));
            Return { dirs, others }
        };
        inos.chunks(DELEGATED_AT_ONCE).map(command).collect()
    }

    /// Returns the directory in which a delegated object has its name.
    fn parent_of(&self, ino: Ino) -> Option<Ino> {
        self.records.inode(ino).filter(|inode| inode.nlink > 0).map(|inode| inode.parent)
    }

    /// Remembers the parent of a file that is about to get a newer name, and keeps this one.
    pub(super) fn note_older_names(&mut self, op: &Op, used: &[Ino]) {
        let names_min = match op {
            Op::Link(_) => 1,
            Op::Rename(_) => 2,
            _ => return,
        };
        for &ino in used {
            let file = self.records.inode(ino).filter(|file| file.kind != Kind::Directory && file.nlink >= names_min);
            let Some(file) = file else { continue };
            self.older_parents.insert((ino, file.parent));
            if self.older_parents.len() > OLDER_PARENTS_MAX {
                self.leaving.insert(ino);
            }
        }
    }

    /// Notes that the return of an object was applied, and so were all its changes.
    pub(super) fn was_returned(&mut self, ino: Ino) {
        self.parents.remove(&ino);
        self.older_parents.extract_if(pairs_of(ino), |_| true).for_each(drop);
    }

    /// Drops everything that belonged to the session. Returns the objects that were delegated.
    pub(crate) fn end(&mut self, unsaved: &[Ino]) -> Vec<Ino> {
        // Programs also sync and publish whole trees.
        let mut lost = BTreeSet::new();
        let older = unsaved.iter().flat_map(|ino| self.older_parents.range(pairs_of(*ino))).map(|(_, dir)| dir);
        for mut ino in unsaved.iter().chain(older).copied() {
            while lost.insert(ino) {
                ino = self.parent_of(ino).or(self.parents.get(&ino).copied()).unwrap_or(Ino::ROOT);
            }
        }
        // The root and other old objects come last, so their reports stay longest.
        lost.into_iter().rev().for_each(|ino| self.losses.add(ino));
        let Delegations { durable, losses, closed_until, records, loading, .. } = std::mem::take(self);
        *self = Delegations { durable, losses, closed_until, records, loading, ..Delegations::default() };
        self.loading.stop();
        self.records.clear()
    }
}

fn pairs_of(ino: Ino) -> RangeInclusive<(Ino, Ino)> {
    (ino, Ino(0))..=(ino, Ino(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::DELEGATED_NAMES_MIN;
    use crate::meta::ops::{Link, Rename};
    use crate::meta::testing::{World, name};
    use crate::meta::{Entry, Key, Store, Value};
    use crate::mount::delegations::Report;
    use crate::types::{Cookie, Cred};

    #[test]
    fn a_directory_in_use_is_returned_when_its_names_outgrow_their_room() {
        let (mut world, mut delegations) = (World::new(), Delegations::default());
        let dirs = ["small", "large"].map(|dir| world.dir_of(&Cred::ROOT, Ino::ROOT, dir, 0o755));
        let mut leaving_with = |cookies: std::ops::Range<usize>, now| {
            delegations.records.keep(dirs.map(|dir| (Key::Inode(dir), Some(Value::Inode(world.inode(dir))))), now);
            for cookie in cookies {
                let entry = Entry { ino: Ino(9), kind: Kind::File, cookie: Cookie(cookie as u64) };
                delegations.records.keep_name(dirs[1], name(&cookie.to_string()), Some(entry));
            }
            delegations.sweep(&Handles::default(), now);
            delegations.ready_to_leave(now)
        };
        assert_eq!(leaving_with(0..DELEGATED_NAMES_MIN, SWEEP_US), []);
        assert_eq!(leaving_with(DELEGATED_NAMES_MIN..DELEGATED_NAMES_MIN + 1, 2 * SWEEP_US), [dirs[1]]);
    }

    #[test]
    fn a_file_is_returned_before_it_gets_a_name_in_a_watched_directory_however_busy_its_holder_is() {
        let mut world = World::new();
        let (own, file, watched) = (world.dir_of(&Cred::ROOT, Ino::ROOT, "own", 0o755), world.file("file"), Ino::ROOT);
        let leaving_for = |[dir, new_dir]: [Ino; 2], how, now| {
            let op = Rename { dir, name: name("a"), new_dir, new_name: name("b"), how }.into();
            let mut holder = Delegations::default();
            holder.records.keep([own, file].map(|ino| (Key::Inode(ino), Some(Value::Inode(world.inode(ino))))), 0);
            holder.habits.leave_alone(watched, 0);
            (0..10_000).for_each(|_| holder.habits.count(&op, 0));
            holder.give_up_published(&op, &[watched, own, file], now);
            holder.ready_to_leave(now)
        };
        assert_eq!(leaving_for([own, watched], RenameHow::Replace, 0), [file]);
        assert_eq!(leaving_for([watched, own], RenameHow::Exchange, 0), [file]);
        assert_eq!(leaving_for([watched, own], RenameHow::Replace, 0), []);
        assert_eq!(leaving_for([own, watched], RenameHow::Replace, 1_000_000), []);
    }

    #[test]
    fn the_loss_of_a_temporary_file_is_not_reported_for_its_former_directory() {
        let (mut world, mut delegations, parent) = (World::new(), Delegations::default(), Ino(9));
        let file = world.file("file");
        let orphan = Inode { nlink: 0, parent, ..world.inode(file) };
        delegations.records.keep([(Key::Inode(file), Some(Value::Inode(orphan)))], 0);
        delegations.end(&[file]);
        assert_eq!([file, parent].map(|ino| delegations.losses.report(ino, Report::Sync, 0)), [true, false]);
    }

    #[test]
    fn a_loss_is_reported_for_the_directory_of_an_older_name_until_the_return_is_applied() {
        for (is_applied, others) in [(false, 0), (true, 0), (false, OLDER_PARENTS_MAX)] {
            let (mut world, mut holder) = (World::new(), Delegations::default());
            let (file, [stage, other]) = (world.file("f"), [Ino(8), Ino(9)]);
            holder.older_parents.extend((100..).take(others).map(|ino| (Ino(ino), other)));
            let record = |parent| [(Key::Inode(file), Some(Value::Inode(Inode { parent, ..world.inode(file) })))];
            holder.records.keep(record(stage), 0);
            let link = holder.forward(Link { ino: file, dir: other, name: name("f") }.into(), vec![file, other], 0);
            holder.records.keep(record(other), 0);
            holder.unpin(&link, 0);
            assert_eq!(holder.ready_to_leave(0).contains(&file), others > 0);
            for back in holder.leave(&[file]).into_iter().filter(|_| is_applied) {
                holder.unpin(&back.into(), 0);
            }
            holder.end(&[file]);
            assert_eq!([stage, other].map(|dir| holder.losses.report(dir, Report::Rename, 0)), [!is_applied; 2]);
        }
    }

    #[test]
    fn a_loss_is_reported_for_the_directories_above_though_their_return_was_under_way() {
        let (mut world, mut delegations) = (World::new(), Delegations::default());
        let top = world.dir_of(&Cred::ROOT, Ino::ROOT, "top", 0o755);
        let sub = world.dir_of(&Cred::ROOT, top, "sub", 0o755);
        let last = world.dir_of(&Cred::ROOT, sub, "last", 0o755);
        let records = [top, sub, last].map(|ino| (Key::Inode(ino), world.store.get(&Key::Inode(ino)).unwrap()));
        delegations.records.keep(records, 0);
        delegations.leave(&[top, sub, last]);
        delegations.end(&[last]);
        assert!(delegations.losses.report(top, Report::Sync, 0) && delegations.losses.report(top, Report::Rename, 0));
    }
}
