use super::Stamp;
use crate::limits::DELEGATION_LEASE_US;

/// The most by which a mount's and the leader's idea of the date differ, unless a clock was set: the length of a
/// delegation's lease, and a second.
const LAG_MAX_NS: i128 = (DELEGATION_LEASE_US as i128 + 1_000_000) * 1_000;

/// Gives each change a later timestamp than the changes before it, also if others have stamped those by a date that is
/// slightly ahead. The leader has one, and so has each mount.
#[derive(Default)]
pub(crate) struct Stamper {
    newest: Stamp,
}

impl Stamper {
    /// Whether a timestamp comes from a clock that has been set back since, or from a wrong one. Times would stand still
    /// for long if later changes had to follow it.
    pub(crate) fn is_far_ahead(stamp: Stamp, date: Stamp) -> bool {
        stamp.as_nanos() > date.as_nanos() + LAG_MAX_NS
    }

    /// Notes the timestamp of an earlier change.
    pub(crate) fn saw(&mut self, stamp: Stamp, date: Stamp) {
        let near = [self.newest, stamp].into_iter().filter(|stamp| !Stamper::is_far_ahead(*stamp, date));
        self.newest = near.max().unwrap_or(date);
    }

    pub(crate) fn next(&mut self, date: Stamp) -> Stamp {
        self.newest = self.newest.just_after();
        self.saw(date, date);
        self.newest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(secs: i64) -> Stamp {
        Stamp::new(secs, 0)
    }

    #[test]
    fn changes_follow_each_other_and_those_that_were_seen() {
        let mut stamper = Stamper::default();
        assert_eq!([10, 10, 9].map(|date| stamper.next(second(date))), [0, 1, 2].map(|nanos| Stamp::new(10, nanos)));
        [12, 11, 99].into_iter().for_each(|seen| stamper.saw(second(seen), second(10)));
        assert_eq!([10, 13].map(|date| stamper.next(second(date))), [Stamp::new(12, 1), second(13)]);
    }

    #[test]
    fn timestamps_follow_a_date_that_was_set_back() {
        let mut stamper = Stamper::default();
        assert_eq!([99, 10, 99].map(|date| stamper.next(second(date))), [99, 10, 99].map(second));
        stamper.saw(second(11), second(10));
        assert_eq!(stamper.next(second(10)), Stamp::new(11, 1));
    }
}
