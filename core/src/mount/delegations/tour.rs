//! Notices a tour: a program goes through many existing directories and changes each a few times, as `git add` does.
//!
//! The first change in a directory waits for a commit anyway. If it asks for the directory, the later ones need none.
//! Each directory with a second change earns the tour a credit for such requests.
//!
//! Invariant: a tour takes at most [`CREDIT_FOR_A_DIRECTORY`] directories for each one that it has changed twice.

const CREDIT_FOR_A_DIRECTORY: usize = 2;
/// The credit that a request needs: that of four directories.
const CREDIT_MIN: usize = 4 * CREDIT_FOR_A_DIRECTORY;
const CREDIT_MAX: usize = 2 * CREDIT_MIN;
/// The pause that ends a tour.
const PAUSE_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Tour {
    credit: usize,
    until: u64,
}

impl Tour {
    pub(super) fn count_second_change(&mut self, now: u64) {
        let credit = if now < self.until { self.credit } else { 0 };
        *self = Tour { credit: CREDIT_MAX.min(credit + CREDIT_FOR_A_DIRECTORY), until: now + PAUSE_US };
    }

    /// Spends the credit for one directory, if there is enough.
    pub(super) fn take(&mut self, now: u64) -> bool {
        let has_credit = now < self.until && self.credit >= CREDIT_MIN;
        self.credit -= usize::from(has_credit);
        has_credit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tour_ends_with_a_pause_or_with_directories_that_get_one_change() {
        let mut tour = Tour::default();
        (0..100).for_each(|_| tour.count_second_change(0));
        assert!(!tour.take(PAUSE_US));
        assert_eq!((0..100).filter(|_| tour.take(1)).count(), CREDIT_MAX - CREDIT_MIN + 1);
        tour.count_second_change(1);
        assert!(tour.take(1));
        tour.count_second_change(1 + PAUSE_US);
        assert!(!tour.take(1 + PAUSE_US));
    }
}
