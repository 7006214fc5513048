//! The cluster's date, as the mount estimates it from the answers of a node.

use crate::types::Stamp;

#[derive(Default)]
pub(crate) struct Date {
    /// The date when this mount's clock showed 0, in nanoseconds.
    began: i128,
}

impl Date {
    /// Takes a date that the node has read between the question and now. A slow answer spoils no better estimate.
    pub(super) fn came(&mut self, date: Stamp, asked: u64, now: u64) {
        let [earliest, latest] = [now, asked].map(|read| date.as_nanos() - i128::from(read) * 1_000);
        if !(earliest..=latest).contains(&self.began) {
            self.began = earliest;
        }
    }

    pub(super) fn at(&self, now: u64) -> Stamp {
        Stamp::from_nanos(self.began + i128::from(now) * 1_000)
    }

    /// Returns the microseconds from a date to a time on this mount's clock. They are negative for a later date.
    pub(super) fn age(&self, date: Stamp, at: u64) -> i128 {
        i128::from(at) - (date.as_nanos() - self.began) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_date_lags_only_as_much_as_the_quickest_answer() {
        let mut date = Date::default();
        let mut millis_after = |asked: u64, read: i128, came: u64| {
            date.came(Stamp::from_nanos(read * 1_000_000), asked * 1_000, came * 1_000);
            date.at(came * 1_000).as_nanos() / 1_000_000
        };
        assert_eq!(millis_after(1_000, 51_001, 1_100), 51_001);
        assert_eq!(millis_after(2_000, 52_001, 2_002), 52_001);
        assert_eq!(millis_after(3_000, 53_001, 3_500), 53_499);
        assert_eq!(millis_after(4_000, 53_990, 4_002), 53_990, "the node's date has fallen behind");
    }
}
