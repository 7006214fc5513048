//! Checks that a wrong date ends with its leader: no change gets a time far beyond the clocks of the recent leaders.

use crate::clock::error_in_seconds;
use baton_core::types::Stamp;
use std::collections::BTreeMap;

/// A mount goes by a leader's date for as long as its lease lasts.
const RECENT_US: u64 = 3_000_000;
/// A leader's date may be a minute ahead of its clock, and a timestamp a few seconds ahead of that date.
const AHEAD_MAX_S: i64 = 65;

/// For each error of a leader's clock, the last time at which a leader had it.
#[derive(Default)]
pub(crate) struct Dates(BTreeMap<i64, u64>);

impl Dates {
    pub(crate) fn leader_reads(&mut self, clock: Stamp, now: u64) {
        self.0.insert(error_in_seconds(clock, now), now);
    }

    /// Checks the timestamp of a change that ends now.
    pub(crate) fn check(&self, stamp: Stamp, began: u64, now: u64) -> Result<(), String> {
        let ahead = error_in_seconds(stamp, now);
        let has_cause = self.0.range(ahead - AHEAD_MAX_S..).any(|(_, until)| until + RECENT_US >= began);
        has_cause.then_some(()).ok_or_else(|| format!("a write's time is off by {ahead} s, unlike any leader's clock"))
    }
}
