//! A machine's clocks. They run at the wrong speed and start at any value, and the time of day jumps.

use crate::rng::Rng;
use baton_core::node::Now;
use baton_core::types::Stamp;

/// The largest error of a clock's speed, in millionths.
const DRIFT_MAX: u64 = 50_000;
const EPOCH_S: i128 = 1_700_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Clock {
    booted: u64,
    offset: u64,
    /// The clock's own microseconds in a million true ones.
    speed: u64,
    /// The error of the time of day, in nanoseconds.
    wrong_ns: i128,
}

impl Clock {
    pub(crate) fn new(rng: &mut Rng, now: u64) -> Clock {
        Clock {
            booted: now,
            offset: rng.range(1, 1_000_000_000),
            speed: 1_000_000 - DRIFT_MAX + rng.range(0, 2 * DRIFT_MAX + 1),
            wrong_ns: i128::from(rng.range(0, 200_000_000)) - 100_000_000,
        }
    }

    pub(crate) fn mono(&self, now: u64) -> u64 {
        self.offset + (u128::from(now - self.booted) * u128::from(self.speed) / 1_000_000) as u64
    }

    pub(crate) fn read(&self, now: u64) -> Now {
        let real = EPOCH_S * 1_000_000_000 + i128::from(now) * 1_000 + self.wrong_ns;
        Now { mono: self.mono(now), real: Stamp::from_nanos(real) }
    }

    /// Returns the true duration of this many of the clock's own microseconds.
    pub(crate) fn lasts(&self, own: u64) -> u64 {
        own * 1_000_000 / self.speed
    }

    pub(crate) fn jump(&mut self, rng: &mut Rng) {
        self.wrong_ns = i128::from(rng.range(0, 7_200_000_000_000)) - 3_600_000_000_000;
    }
}

/// Returns by how much a date is ahead of the true one.
pub(crate) fn error_in_seconds(date: Stamp, now: u64) -> i64 {
    date.secs - EPOCH_S as i64 - (now / 1_000_000) as i64
}
