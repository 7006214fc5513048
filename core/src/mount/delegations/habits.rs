//! Decides which existing objects are worth a delegation. A wrong decision only costs time.
//!
//! A delegation costs a commit, and its recall another one. So the mount asks for an object at its second change, and
//! leaves it alone after a recall, twice as long each time.
//!
//! For a directory, that pause ends early after a streak of changes that no other mount has interrupted: these have
//! cost more than a delegation by then. Each recall makes the streak four times as long, unless the delegation had paid
//! off.

use crate::meta::Op;
use crate::types::Ino;
use std::collections::BTreeMap;

/// The time in which a second change counts.
const SECOND_CHANGE_US: u64 = 10_000_000;
/// The time for which an object is left alone at first, and how often this time doubles.
const QUIET_US: u64 = 1_000_000;
const DOUBLINGS: u32 = 5;
/// The streak that ends the first pause, and the number of changes with which a delegation has paid off.
const STREAK: u32 = 8;
const PAID_OFF: u32 = 256;
/// After this many removals or renames in a row, the program is taken to go through whole directories.
const SWEEP: u32 = 8;
const HABITS_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Habits {
    of: BTreeMap<Ino, Habit>,
    /// The number of removals and renames since any other change.
    swept: u32,
}

#[derive(Default)]
struct Habit {
    /// The times until which a change is a second one, the object is not asked for again, and it is left to others.
    changing_until: u64,
    asked_until: u64,
    quiet_until: u64,
    recalls: u32,
    /// This mount's changes of a directory since the pause began or ended, or since another mount's change.
    streak: u32,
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

    /// Notes a change of this mount.
    pub(super) fn count(&mut self, op: &Op, now: u64) {
        self.swept = if takes_a_name_away(op) { self.swept.saturating_add(1) } else { 0 };
        for (dir, _) in op.names() {
            let Some(habit) = self.of.get_mut(&dir) else { continue };
            habit.streak = habit.streak.saturating_add(1);
            if now < habit.quiet_until && habit.streak >= STREAK << (2 * (habit.recalls - 1)) {
                (habit.quiet_until, habit.streak) = (now, 0);
            }
        }
    }

    /// Notes that another mount changes an object.
    pub(super) fn interrupted(&mut self, ino: Ino) {
        self.of.entry(ino).and_modify(|habit| habit.streak = 0);
    }

    /// Whether an operation is probably followed by the same one for each name in its directory.
    pub(super) fn is_in_a_sweep(&self, op: &Op) -> bool {
        self.swept >= SWEEP && takes_a_name_away(op)
    }

    /// Notes a change that waits for the log. Returns whether the mount asks for the object first.
    pub(super) fn asks_for(&mut self, ino: Ino, op: &Op, now: u64) -> bool {
        let at_once = self.is_in_a_sweep(op);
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
        let streak = std::mem::take(&mut habit.streak);
        if now >= habit.quiet_until {
            if streak >= PAID_OFF {
                habit.recalls = 0;
            }
            habit.quiet_until = now + (QUIET_US << habit.recalls);
            habit.recalls = DOUBLINGS.min(habit.recalls + 1);
        }
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.of.retain(|_, habit| now < habit.changing_until.max(habit.quiet_until + (QUIET_US << habit.recalls)));
    }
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
    use crate::meta::ops::Mkdir;
    use crate::types::Name;

    const DIR: Ino = Ino(2);

    fn change(habits: &mut Habits, times: u32) {
        let op = Mkdir { dir: DIR, name: Name::first(), mode: 0 }.into();
        (0..times).for_each(|_| habits.count(&op, 1));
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
        change(&mut habits, PAID_OFF);
        assert_eq!(pause(&mut habits), 8);
    }

    #[test]
    fn a_directory_that_another_mount_keeps_changing_is_left_alone_for_the_whole_time() {
        let mut habits = Habits::default();
        habits.leave_alone(DIR, 1);
        for _ in 0..100 {
            change(&mut habits, STREAK - 1);
            habits.interrupted(DIR);
        }
        assert!(habits.is_quiet(DIR, QUIET_US) && !habits.is_quiet(DIR, QUIET_US + 1));
    }
}
