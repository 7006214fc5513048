//! The lease under which the mount uses its delegations, and the cluster's date, which comes with it.

use crate::meta::Terms;
use crate::mount::copies::lease_end;
use crate::types::{Stamp, Stamper};

/// The interval between renewals, and the time after which an unanswered one is replaced.
const RENEW_US: u64 = 250_000;
const LOST_US: u64 = 750_000;

#[derive(Default)]
pub(crate) struct Lease {
    pub(crate) until: u64,
    pub(crate) terms: Terms,
    asked: u64,
    is_asking: bool,
    /// The cluster's date when this mount's clock showed 0, in nanoseconds.
    began: i128,
    stamper: Stamper,
}

impl Lease {
    /// Whether the lease is to be renewed now. No answer to an earlier question may be taken after that.
    pub(super) fn renew(&mut self, now: u64) -> bool {
        let is_due = self.asked == 0 || now >= self.asked + if self.is_asking { LOST_US } else { RENEW_US };
        if is_due {
            (self.asked, self.is_asking) = (now, true);
        }
        is_due
    }

    /// Takes new terms. Returns whether the last lease was over by the cluster's date. The mount's own clock misses
    /// that if it has stood still, as in a paused virtual machine. A date that was set back may hide any pause.
    pub(super) fn came(&mut self, terms: Terms, now: u64) -> bool {
        let was_over =
            terms.date.as_nanos().abs_diff(self.terms.date.as_nanos()) > u128::from(self.terms.lasts) * 1_000;
        (self.until, self.is_asking) = (lease_end(self.asked, terms.lasts), false);
        self.terms = terms;
        // The leader has read its date between the question and the answer. A slow answer spoils no better estimate.
        let [earliest, latest] = [now, self.asked].map(|read| terms.date.as_nanos() - i128::from(read) * 1_000);
        if !(earliest..=latest).contains(&self.began) {
            self.began = earliest;
        }
        was_over
    }

    fn date(&self, now: u64) -> Stamp {
        Stamp::from_nanos(self.began + i128::from(now) * 1_000)
    }

    /// Notes a timestamp that a program has seen. Its later changes get later ones, as `make` expects.
    pub(crate) fn saw(&mut self, stamp: Stamp, now: u64) {
        self.stamper.saw(stamp, self.date(now));
    }

    pub(super) fn next_stamp(&mut self, now: u64) -> Stamp {
        self.stamper.next(self.date(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renews a lease with the leader's date, and returns the mount's date when the answer comes. All are milliseconds.
    fn renewed(lease: &mut Lease, asked: u64, date: i128, came: u64) -> i128 {
        assert!(lease.renew(asked * 1_000));
        lease.came(Terms { date: Stamp::from_nanos(date * 1_000_000), ..Terms::default() }, came * 1_000);
        lease.date(came * 1_000).as_nanos() / 1_000_000
    }

    #[test]
    fn the_date_lags_only_as_much_as_the_quickest_answer() {
        let mut lease = Lease::default();
        assert_eq!(renewed(&mut lease, 1_000, 51_001, 1_100), 51_001);
        assert_eq!(renewed(&mut lease, 2_000, 52_001, 2_002), 52_001);
        assert_eq!(renewed(&mut lease, 3_000, 53_001, 3_500), 53_499);
        assert_eq!(renewed(&mut lease, 4_000, 53_990, 4_002), 53_990, "the leader's date has fallen behind");
    }

    #[test]
    fn a_lease_was_over_if_the_date_has_jumped_in_either_direction() {
        let mut lease = Lease::default();
        let came = |secs| lease.came(Terms { date: Stamp::new(secs, 0), lasts: 2_000_000, ..Terms::default() }, 0);
        assert_eq!([100, 101, 104, 105, 20].map(came), [true, false, true, false, true]);
    }
}
