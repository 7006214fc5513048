//! Bounds the cost of objects that the mount asks for in advance, and never changes.
//!
//! Sweeps and series guess that a program goes on with the neighbours of a file. A program that picks among very many
//! files at random does not, and each of its changes would delegate up to a thousand others. So requests run up a debt,
//! and each existing object that is changed ahead repays a part of it. The unit is the cost of one delegated object.
//!
//! Invariant: beyond [`DEBT_MAX`], guesses cost no more than the commits that they have saved, and a few percent of the time.

use crate::limits::DELEGATED_MAX;

/// The debt at which guessing stops. A directory of this size is still taken whole, in any order.
const DEBT_MAX: usize = DELEGATED_MAX / 2;
/// The cost of a commit. A request takes two, because it waits for the journal.
const COMMIT: usize = 16;
/// The time in which one unit of the debt is forgiven, so that the next program gets its chance.
const FORGIVEN_US: u64 = 1_000;

#[derive(Default)]
pub(super) struct Budget {
    debt: usize,
    /// The time of the last request.
    since: u64,
}

impl Budget {
    pub(super) fn allows_guess(&self, now: u64) -> bool {
        self.debt(now) < DEBT_MAX
    }

    /// Notes a request for this many objects.
    pub(super) fn spend(&mut self, objects: usize, now: u64) {
        *self = Budget { debt: self.debt(now) + 2 * COMMIT + objects, since: now };
    }

    /// Notes that the first change of an existing object has needed no commit.
    pub(super) fn repay(&mut self) {
        self.debt = self.debt.saturating_sub(COMMIT);
    }

    fn debt(&self, now: u64) -> usize {
        self.debt.saturating_sub(((now - self.since) / FORGIVEN_US) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// Tries a request for a thousand objects in each of these milliseconds. Returns the number of those that are made.
    fn requests(budget: &mut Budget, used: usize, during: Range<u64>) -> usize {
        let mut requests = 0;
        for now in during.map(|ms| ms * 1_000) {
            if budget.allows_guess(now) {
                budget.spend(1_000, now);
                (0..used).for_each(|_| budget.repay());
                requests += 1;
            }
        }
        requests
    }

    #[test]
    fn guesses_in_vain_become_rare_and_good_ones_bring_them_back() {
        let mut budget = Budget::default();
        assert_eq!(requests(&mut budget, 1, 0..100), 17);
        assert_eq!(requests(&mut budget, 1, 100..10_000), 9);
        assert!(requests(&mut budget, 100, 10_000..20_000) > 9_000);
    }
}
