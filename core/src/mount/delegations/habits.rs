//! Decides which existing objects are worth a delegation. A wrong decision only costs time.
//!
//! A delegation costs a commit, and its recall another one. So the mount asks for an object at its second change, and
//! leaves it alone after a recall, twice as long each time.
//!
//! That pause ends early after a streak of changes that no other mount has interrupted: these have cost more than a
//! delegation by then. Each recall makes the streak four times as long, unless the delegation had paid off.
//! A large directory costs more, so it takes a streak in proportion to its size. So does a file with holes, but only
//! the pages of its ranges show their number: each attempt gets as many pages as the streak before it had changes.
//!
//! On a [tour](super::tour) through many directories, the mount asks for each at its first change.
//!
//! An object that mounts change in turn takes a streak even before its first recall. The mount finds the changes of
//! others by the object's version, which is then higher than its own changes explain.

use super::tour::Tour;
use crate::limits::DELEGATED_AT_ONCE;
use crate::meta::Op;
use crate::meta::ops::SetAttr;
use crate::types::{Ino, Version};
use std::collections::{BTreeMap, VecDeque};

/// The time in which a second change counts.
const SECOND_CHANGE_US: u64 = 10_000_000;
/// The time for which an object is left alone at first, and how often this time doubles.
const QUIET_US: u64 = 1_000_000;
const DOUBLINGS: u32 = 5;
/// The time for which a directory is watched after a command has found one of its names in another mount's hands.
const CONTESTED_US: u64 = 3_000_000;
/// The streak that ends the first pause, and the number of changes with which a delegation has paid off.
const STREAK: usize = 8;
const PAID_OFF: usize = 256;
/// A large directory takes a streak of one change for this many names. Listing them costs less than a commit.
const NAMES_FOR_A_CHANGE: usize = 256;
/// The pages of ranges that a file gets without a streak, and the pause after a file had too many for any streak.
const RANGE_PAGES_MIN: usize = 4;
const LIST_AGAIN_US: u64 = 60_000_000;
/// After this many removals or renames in a row, the program is taken to go through whole directories.
const SWEEP: usize = 8;
/// The pause that ends a sweep, and the most directories that it remembers.
const SWEEP_US: u64 = 1_000_000;
const EMPTIED_MAX: usize = 16;
const HABITS_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Habits {
    of: BTreeMap<Ino, Habit>,
    sweep: Sweep,
    tour: Tour,
}

/// The removals and renames since any other change.
#[derive(Default)]
struct Sweep {
    changes: usize,
    until: u64,
    /// The number of changes at which half of the last request is used, if it has asked for anything.
    low_at: Option<usize>,
    /// The latest directories that have lost a subdirectory.
    emptied: VecDeque<Ino>,
}

#[derive(Default)]
struct Habit {
    /// The times until which a change is a second one, the object is not asked for again, and it is left to others.
    changing_until: u64,
    asked_until: u64,
    quiet_until: u64,
    /// The end that the pause would have without a streak, or the end of a contest.
    watched_until: u64,
    /// The time until which the file's ranges are not listed again.
    unlisted_until: u64,
    recalls: u32,
    /// This mount's changes of names or bytes since the last recall, or since another mount's change.
    streak: usize,
    /// The changes that were made ahead since the last recall.
    served: usize,
    /// The highest version that this mount's changes explain, once the mount has seen one.
    version: Option<Version>,
    /// Whether another mount has changed the object since this mount's last long streak.
    is_shared: bool,
}

impl Habits {
    fn of(&mut self, ino: Ino) -> &mut Habit {
        if self.of.len() >= HABITS_MAX {
            self.of.clear();
        }
        self.of.entry(ino).or_default()
    }

    pub(super) fn is_quiet(&self, ino: Ino, now: u64) -> bool {
        self.of.get(&ino).is_some_and(|habit| now < habit.quiet_until)
    }

    /// Whether others may still be repeating a command in this directory. No streak ends this time.
    pub(super) fn is_watched(&self, ino: Ino, now: u64) -> bool {
        self.of.get(&ino).is_some_and(|habit| now < habit.watched_until)
    }

    pub(super) fn is_shared(&self, ino: Ino) -> bool {
        self.of.get(&ino).is_some_and(|habit| habit.is_shared)
    }

    /// Notes a change of this mount.
    pub(super) fn count(&mut self, op: &Op, now: u64) {
        self.count_serving(op, 0, now);
    }

    /// Notes a change that this mount has made ahead.
    pub(super) fn count_ahead(&mut self, op: &Op, now: u64) {
        self.count_serving(op, 1, now);
    }

    fn count_serving(&mut self, op: &Op, served: usize, now: u64) {
        self.sweep.count(op, now);
        let mut names = op.names();
        if matches!(names[..], [(from, _), (to, _)] if from == to) {
            names.pop();
        }
        for ino in names.into_iter().map(|(dir, _)| dir).chain(op.changes_bytes_of()) {
            let Some(habit) = self.of.get_mut(&ino) else { continue };
            habit.streak += 1;
            habit.served += served;
            let is_own = !habit.is_shared && habit.recalls == 0;
            if habit.streak == 2 && is_own && now < habit.changing_until && op.changes_bytes_of() != Some(ino) {
                self.tour.count_second_change(now);
            }
            habit.is_shared &= habit.streak < STREAK;
            if now < habit.quiet_until && habit.streak >= STREAK << (2 * (habit.recalls - 1)) {
                habit.quiet_until = now;
            }
        }
    }

    /// Notes a command that raises the version of an object, once for each name that it changes there. The version is
    /// unknown after other kinds of changes.
    pub(super) fn raises_version(&mut self, ino: Ino, op: &Op) {
        let Some(habit) = self.of.get_mut(&ino) else { return };
        let changed =
            op.names().into_iter().map(|(dir, _)| dir).chain(op.changes_bytes_of()).chain(sets_attributes_of(op));
        let steps = changed.filter(|changed| *changed == ino).count() as u64;
        habit.version = habit.version.filter(|_| steps > 0).map(|version| Version(version.0 + steps));
    }

    /// Notes the version in a reply. Later commands may be under way.
    pub(super) fn has_reached(&mut self, ino: Ino, version: Version) {
        let habit = self.of(ino);
        if habit.version.is_some_and(|own| own < version) {
            (habit.streak, habit.is_shared) = (0, true);
        }
        habit.version = habit.version.max(Some(version));
    }

    /// Notes the version in a copy. It is lower than expected if commands have failed.
    pub(super) fn is_at(&mut self, ino: Ino, version: Version) {
        self.has_reached(ino, version);
        self.of(ino).version = Some(version);
    }

    /// Whether an operation is probably followed by the same one for each name in its directory.
    pub(super) fn is_in_a_sweep(&self, op: &Op, now: u64) -> bool {
        self.sweep.changes >= SWEEP && now < self.sweep.until && takes_a_name_away(op)
    }

    /// Notes a change in a directory that the mount does not hold. Returns whether a tour expects another one there.
    pub(super) fn comes_on_tour(&mut self, now: u64) -> bool {
        self.tour.take(now)
    }

    /// Returns the number of changes in the sweep so far.
    pub(super) fn swept(&self) -> usize {
        self.sweep.changes
    }

    /// Notes a request for this many objects. A small one in a long sweep means that enough is held already.
    pub(super) fn has_asked_for(&mut self, objects: usize) {
        let ahead = objects.max(self.sweep.changes.min(DELEGATED_AT_ONCE));
        self.sweep.low_at = (objects > 0).then_some(self.sweep.changes + ahead / 2);
    }

    pub(super) fn runs_low(&self) -> bool {
        self.sweep.low_at.is_some_and(|at| self.sweep.changes >= at)
    }

    /// Whether the sweep has removed a subdirectory of this directory.
    pub(super) fn is_being_emptied(&self, dir: Ino) -> bool {
        self.sweep.emptied.contains(&dir)
    }

    /// Has the next change of an object count as a second one.
    pub(super) fn expects_change(&mut self, ino: Ino, now: u64) {
        self.of(ino).changing_until = now + SECOND_CHANGE_US;
    }

    /// Notes a change that waits for the log. Returns whether the mount asks for the object first.
    pub(super) fn asks_for(&mut self, ino: Ino, now: u64) -> bool {
        let habit = self.of(ino);
        let is_second = now < std::mem::replace(&mut habit.changing_until, now + SECOND_CHANGE_US);
        let asks = is_second && !habit.is_shared && now >= habit.asked_until.max(habit.quiet_until);
        if asks {
            habit.asked_until = now + QUIET_US;
        }
        asks
    }

    /// Notes a change of a large directory. Returns whether the streak is long enough for this many names.
    pub(super) fn asks_for_large(&mut self, dir: Ino, names: usize, now: u64) -> bool {
        let habit = self.of(dir);
        habit.changing_until = now + SECOND_CHANGE_US;
        let asks = habit.streak >= (1 + names / NAMES_FOR_A_CHANGE) << habit.recalls;
        if asks {
            habit.streak = 0;
        }
        asks
    }

    /// Returns the number of pages that the ranges of a file are worth, unless they were too many lately.
    pub(super) fn pages_for(&mut self, file: Ino, now: u64) -> Option<usize> {
        let habit = self.of(file);
        (now >= habit.unlisted_until).then_some(habit.streak.max(RANGE_PAGES_MIN))
    }

    pub(super) fn has_too_many_ranges(&mut self, file: Ino, now: u64) {
        self.of(file).unlisted_until = now + LIST_AGAIN_US;
    }

    /// Notes that a request has brought something, so that another one may too.
    pub(super) fn was_granted(&mut self, ino: Ino) {
        self.of.entry(ino).and_modify(|habit| (habit.asked_until, habit.version) = (0, None));
    }

    pub(super) fn leave_alone(&mut self, ino: Ino, now: u64) {
        let habit = self.of(ino);
        habit.streak = 0;
        let served = std::mem::take(&mut habit.served);
        if now >= habit.quiet_until {
            if served >= PAID_OFF {
                habit.recalls = 0;
            }
            habit.quiet_until = now + (QUIET_US << habit.recalls);
            habit.watched_until = habit.watched_until.max(habit.quiet_until);
            habit.recalls = DOUBLINGS.min(habit.recalls + 1);
        }
    }

    /// Notes that a command has found a name delegated to another mount. More mounts may be waiting for that name.
    pub(super) fn was_refused_in(&mut self, dir: Ino, now: u64) {
        let habit = self.of(dir);
        habit.watched_until = habit.watched_until.max(now + CONTESTED_US);
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.of.retain(|_, habit| {
            now < habit.changing_until.max(habit.watched_until).max(habit.quiet_until + (QUIET_US << habit.recalls))
        });
    }
}

impl Sweep {
    fn count(&mut self, op: &Op, now: u64) {
        if now >= self.until || !takes_a_name_away(op) {
            *self = Sweep::default();
        }
        if takes_a_name_away(op) {
            (self.changes, self.until) = (self.changes + 1, now + SWEEP_US);
        }
        if let Op::Rmdir(rmdir) = op
            && !self.emptied.contains(&rmdir.dir)
        {
            self.emptied.truncate(EMPTIED_MAX - 1);
            self.emptied.push_front(rmdir.dir);
        }
    }
}

pub(super) fn sets_attributes_of(op: &Op) -> Option<Ino> {
    if let Op::SetAttr(SetAttr { ino, size: None, .. }) = op { Some(*ino) } else { None }
}

fn takes_a_name_away(op: &Op) -> bool {
    match op {
        Op::Rename(rename) => rename.dir == rename.new_dir,
        op => matches!(op, Op::Unlink(_) | Op::Rmdir(_)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{Mkdir, Rmdir, Write, WriteAt, WriteData};
    use crate::types::Name;

    const DIR: Ino = Ino(2);

    fn mkdir() -> Op {
        Mkdir { dir: DIR, name: Name::first(), mode: 0 }.into()
    }

    fn change(habits: &mut Habits, times: usize) {
        for _ in 0..times {
            habits.count(&mkdir(), 1);
            habits.raises_version(DIR, &mkdir());
        }
    }

    /// Recalls the directory, and returns the number of changes until it may be asked for again.
    fn pause(habits: &mut Habits) -> usize {
        habits.leave_alone(DIR, 1);
        (0..10_000).take_while(|_| habits.is_quiet(DIR, 1).then(|| change(habits, 1)).is_some()).count()
    }

    #[test]
    fn each_recall_makes_the_streak_longer_unless_the_delegation_has_paid_off() {
        let mut habits = Habits::default();
        assert_eq!([(); 6].map(|()| pause(&mut habits)), [8, 32, 128, 512, 2_048, 2_048]);
        (0..PAID_OFF).for_each(|_| habits.count_ahead(&mkdir(), 1));
        assert_eq!(pause(&mut habits), 8);
    }

    #[test]
    fn a_streak_of_writes_ends_the_pause_of_a_file() {
        let (mut habits, ino) = (Habits::default(), Ino(3));
        let write = Write { ino, at: WriteAt::End, data: WriteData::Inline("line".into()), kill_suid: false }.into();
        habits.leave_alone(ino, 1);
        let writes = (0..100).take_while(|_| habits.is_quiet(ino, 1).then(|| habits.count(&write, 1)).is_some());
        assert_eq!(writes.count(), STREAK);
    }

    #[test]
    fn a_large_directory_takes_a_streak_that_grows_with_its_size_and_with_each_recall() {
        let mut habits = Habits::default();
        let streak = |habits: &mut Habits, names| {
            (0..10_000)
                .take_while(|_| (!habits.asks_for_large(DIR, names, 1)).then(|| change(habits, 1)).is_some())
                .count()
        };
        assert_eq!([2_000, 100_000].map(|names| streak(&mut habits, names)), [8, 391]);
        habits.leave_alone(DIR, 1);
        assert_eq!(streak(&mut habits, 100_000), 782);
    }

    #[test]
    fn a_small_request_in_a_long_sweep_is_not_followed_by_another_one_at_once() {
        let (mut habits, rmdir) = (Habits::default(), Rmdir { dir: DIR, name: Name::first() }.into());
        (0..5_000).for_each(|_| habits.count(&rmdir, 1));
        habits.has_asked_for(1);
        let changes = (0..5_000).take_while(|_| (!habits.runs_low()).then(|| habits.count(&rmdir, 1)).is_some());
        assert_eq!(changes.count(), DELEGATED_AT_ONCE / 2);
    }

    #[test]
    fn a_tour_needs_several_existing_directories_with_two_changes_each() {
        let tours = |dirs: u64, changes: usize, exist: bool| {
            let mut habits = Habits::default();
            for dir in (2..2 + dirs).map(Ino) {
                habits.has_reached(dir, Version(1));
                for _ in 0..changes {
                    _ = exist && habits.asks_for(dir, 1);
                    habits.count(&Mkdir { dir, name: Name::first(), mode: 0 }.into(), 1);
                }
            }
            habits.comes_on_tour(1)
        };
        assert!(tours(4, 2, true));
        assert!(!tours(3, 9, true) && !tours(9, 1, true) && !tours(9, 2, false));
    }

    #[test]
    fn one_directory_that_mounts_change_in_turn_is_no_tour() {
        let mut habits = Habits::default();
        for round in 1..20 {
            habits.is_at(DIR, Version(10 * round));
            habits.asks_for(DIR, 1);
            change(&mut habits, 2);
        }
        assert!(!habits.comes_on_tour(1));
    }

    #[test]
    fn a_pause_or_another_change_ends_a_sweep() {
        let rmdir = Rmdir { dir: DIR, name: Name::first() }.into();
        for (op, now) in [(&mkdir(), 1), (&rmdir, 1 + SWEEP_US)] {
            let mut habits = Habits::default();
            (0..SWEEP).for_each(|_| habits.count(&rmdir, 1));
            assert!(habits.is_in_a_sweep(&rmdir, 1) && habits.is_being_emptied(DIR));
            habits.count(op, now);
            assert!(!habits.is_in_a_sweep(&rmdir, now));
        }
    }

    #[test]
    fn a_change_by_another_mount_puts_the_request_off_until_a_streak_has_followed() {
        let changes_before_the_request = |by_others: u64| {
            let mut habits = Habits::default();
            let waits = |own: &u64| {
                habits.is_at(DIR, Version(own + by_others.min(*own)));
                (!habits.asks_for(DIR, 1)).then(|| change(&mut habits, 1)).is_some()
            };
            (0..100).take_while(waits).count()
        };
        assert_eq!([0, 1, 100].map(changes_before_the_request), [1, 1 + STREAK, 100]);
    }

    #[test]
    fn neither_a_failed_change_nor_an_unusual_one_misleads_the_mount() {
        let (mut habits, rmdir) = (Habits::default(), Rmdir { dir: Ino::ROOT, name: Name::first() }.into());
        habits.is_at(DIR, Version(1));
        habits.raises_version(DIR, &rmdir);
        habits.is_at(DIR, Version(2));
        assert!(!habits.of(DIR).is_shared);
        change(&mut habits, 5);
        [2, 3].into_iter().for_each(|version| habits.is_at(DIR, Version(version)));
        assert!(habits.of(DIR).is_shared);
    }

    #[test]
    fn a_directory_that_another_mount_keeps_changing_is_left_alone_for_the_whole_time() {
        let mut habits = Habits::default();
        habits.leave_alone(DIR, 1);
        for round in 0..100 {
            habits.is_at(DIR, Version(round * STREAK as u64));
            change(&mut habits, STREAK - 1);
        }
        assert!(habits.is_quiet(DIR, QUIET_US) && !habits.is_quiet(DIR, QUIET_US + 1));
    }
}
