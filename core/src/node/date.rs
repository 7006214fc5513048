//! # The cluster's date, as one node knows it
//!
//! Files get their times from the leader's date. Programs like `make`, `git` and `rsync` expect that these times pass
//! like real time, and do not go back when another node begins to lead. So a node's date runs on from the newest entry
//! that the node has applied, even if its own clock is behind. The date runs a little slower then, until the clock has
//! caught up.
//!
//! The inputs are the node's two clocks and the timestamps of other leaders. The date is not stored.
//!
//! Invariants:
//! * the date never stands still;
//! * the date is never behind the node's clock, and at most [`AHEAD_MAX_NS`] ahead of it;
//! * a leader's date goes back only to keep that bound, so that a wrong clock does no harm after its correction.

use super::io::Now;
use crate::types::Stamp;

const AHEAD_MAX_NS: i128 = 60_000_000_000;
/// The rate of a date that is ahead of the node's clock.
const SLEWED_NS_PER_US: i128 = 990;

pub(super) struct Date {
    clocks: Now,
    nanos: i128,
}

impl Date {
    pub(super) fn new(clocks: Now) -> Date {
        Date { clocks, nanos: clocks.real.as_nanos() }
    }

    pub(super) fn now(&self) -> Stamp {
        Stamp::from_nanos(self.nanos)
    }

    /// Lets the time pass until this reading of the clocks.
    pub(super) fn advance(&mut self, clocks: Now) {
        let slewed = self.nanos + i128::from(clocks.mono.saturating_sub(self.clocks.mono)) * SLEWED_NS_PER_US;
        *self = Date::new(clocks);
        self.reach(slewed);
    }

    /// Takes the leader's date, also if it is an earlier one.
    pub(super) fn follow(&mut self, stamp: Stamp) {
        *self = Date::new(self.clocks);
        self.pass(stamp);
    }

    /// Moves the date beyond a timestamp of an earlier leader.
    pub(super) fn pass(&mut self, stamp: Stamp) {
        self.reach(stamp.as_nanos() + 1);
    }

    fn reach(&mut self, nanos: i128) {
        if nanos <= self.clocks.real.as_nanos() + AHEAD_MAX_NS {
            self.nanos = self.nanos.max(nanos);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the date's seconds at each of these readings of the monotonic clock and the time of day.
    fn seconds<const N: usize>(of_another_leader: i64, readings: [(u64, i64); N]) -> [i64; N] {
        let mut date = Date::new(Now { mono: 0, real: Stamp::default() });
        date.pass(Stamp::new(of_another_leader, 0));
        readings.map(|(mono, real)| {
            date.advance(Now { mono: mono * 1_000_000, real: Stamp::new(real, 0) });
            date.now().secs
        })
    }

    #[test]
    fn the_date_of_another_leader_runs_on_until_the_clock_has_caught_up() {
        assert_eq!(seconds(30, [(0, 0), (10, 10), (1_000, 1_000), (9_000, 9_000)]), [30, 39, 1_020, 9_000]);
    }

    #[test]
    fn a_date_in_the_past_or_in_the_far_future_does_not_count() {
        assert_eq!([-5, 61].map(|other| seconds(other, [(0, 0), (500, 500)])), [[0, 500]; 2]);
    }

    #[test]
    fn the_date_follows_its_clock_back_only_over_a_long_way() {
        assert_eq!(seconds(0, [(0, 5_000), (100, 5_050), (100, 100)]), [5_000, 5_099, 100]);
    }
}
