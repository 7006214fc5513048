//! Decides which existing objects are worth a delegation. A wrong decision only costs time.
//!
//! A delegation costs a commit, and its recall another one. So the mount asks for an object at its second change, and
//! leaves it alone after a recall, twice as long each time.

use crate::types::Ino;
use std::collections::BTreeMap;

/// The time in which a second change counts.
const SECOND_CHANGE_US: u64 = 10_000_000;
/// The time for which an object is left alone at first, and how often this time doubles.
const QUIET_US: u64 = 1_000_000;
const DOUBLINGS: u32 = 5;
/// After this many removals in a row, the program is taken to remove a tree.
const REMOVES_A_TREE: u32 = 8;
const HABITS_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Habits {
    of: BTreeMap<Ino, Habit>,
    /// The number of removals since any other change.
    removals: u32,
}

#[derive(Default)]
struct Habit {
    /// The times until which a change is a second one, the object is not asked for again, and it is left to others.
    changing_until: u64,
    asked_until: u64,
    quiet_until: u64,
    recalls: u32,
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

    pub(super) fn count_change(&mut self, is_removal: bool) {
        self.removals = if is_removal { self.removals.saturating_add(1) } else { 0 };
    }

    pub(super) fn removes_a_tree(&self) -> bool {
        self.removals >= REMOVES_A_TREE
    }

    /// Notes a change that waits for the log. Returns whether the mount asks for the object first.
    pub(super) fn asks_for(&mut self, ino: Ino, now: u64) -> bool {
        let at_once = self.removes_a_tree();
        let habit = self.of(ino);
        let is_second = now < std::mem::replace(&mut habit.changing_until, now + SECOND_CHANGE_US);
        let asks = (is_second || at_once) && now >= habit.asked_until.max(habit.quiet_until);
        if asks {
            habit.asked_until = now + QUIET_US;
        }
        asks
    }

    /// Notes that a request has brought something, so that another one may too.
    pub(super) fn was_granted(&mut self, ino: Ino) {
        self.of.entry(ino).and_modify(|habit| habit.asked_until = 0);
    }

    pub(super) fn leave_alone(&mut self, ino: Ino, now: u64) {
        let habit = self.of(ino);
        if now >= habit.quiet_until {
            habit.quiet_until = now + (QUIET_US << habit.recalls);
            habit.recalls = DOUBLINGS.min(habit.recalls + 1);
        }
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.of.retain(|_, habit| now < habit.changing_until.max(habit.quiet_until + (QUIET_US << habit.recalls)));
    }
}
