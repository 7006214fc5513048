//! The lease under which the mount uses its delegations, and the cluster's date, which comes with it.

use crate::limits::SPACE_KNOWN_WITHIN_US;
use crate::meta::Terms;
use crate::mount::copies::lease_end;
use crate::mount::date::Date;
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
    /// The mount takes no lease until then, because the leader may not know yet that the disks are full.
    refused_until: u64,
    date: Date,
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
        let lasts = if now < self.refused_until { 0 } else { terms.lasts };
        (self.until, self.is_asking) = (lease_end(self.asked, lasts), false);
        self.terms = terms;
        self.date.came(terms.date, self.asked, now);
        was_over
    }

    /// Ends the lease, because the nodes have refused a slice for lack of room.
    pub(crate) fn end_for_lack_of_room(&mut self, now: u64) {
        (self.until, self.refused_until) = (self.until.min(now), now + SPACE_KNOWN_WITHIN_US);
    }

    /// Notes a timestamp that a program has seen. Its later changes get later ones, as `make` expects.
    pub(crate) fn saw(&mut self, stamp: Stamp, now: u64) {
        self.stamper.saw(stamp, self.date.at(now));
    }

    pub(super) fn next_stamp(&mut self, now: u64) -> Stamp {
        self.stamper.next(self.date.at(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_lease_counts_until_the_leader_knows_of_full_disks() {
        let mut lease = Lease::default();
        lease.end_for_lack_of_room(1);
        let is_taken = |now| {
            assert!(lease.renew(now));
            lease.came(Terms { lasts: 2_000_000, ..Terms::default() }, now);
            now < lease.until
        };
        assert_eq!([SPACE_KNOWN_WITHIN_US / 2, 1 + SPACE_KNOWN_WITHIN_US].map(is_taken), [false, true]);
    }

    #[test]
    fn a_lease_was_over_if_the_date_has_jumped_in_either_direction() {
        let mut lease = Lease::default();
        let came = |secs| lease.came(Terms { date: Stamp::new(secs, 0), lasts: 2_000_000, ..Terms::default() }, 0);
        assert_eq!([100, 101, 104, 105, 20].map(came), [true, false, true, false, true]);
    }
}
