//! The sizes of the last answers of one kind, as a measure of the link.
//!
//! Guesses share one stream with all other answers, and with the renewals of the lease. If a mount asks for no more at
//! once than has come within some time, its guesses hold these up for about that time.

use std::collections::VecDeque;

/// The most answers that are remembered. No more guesses of one kind are under way at once.
const KEPT: usize = 64;

/// The size and the time of each answer, the newest first.
#[derive(Default)]
pub(super) struct Arrivals(VecDeque<(u64, u64)>);

impl Arrivals {
    pub(super) fn note(&mut self, size: u64, now: u64) {
        self.0.push_front((size, now));
        self.0.truncate(KEPT);
    }

    /// Returns the size of all answers of the last `us` microseconds.
    pub(super) fn within(&self, us: u64, now: u64) -> u64 {
        self.0.iter().take_while(|(_, at)| now < at + us).map(|(size, _)| size).sum()
    }
}
