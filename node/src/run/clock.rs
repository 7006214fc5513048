//! The node's clocks, in the form that the machine needs.

use baton_core::node::Now;
use baton_core::types::Stamp;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A monotonic clock that runs on while the computer is suspended, so that leases also expire during that time.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Duration);

fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

impl Clock {
    pub fn start() -> Clock {
        Clock(since_boot())
    }

    /// Returns the microseconds since the start. The result is never 0, because the machines use 0 for "never".
    pub fn mono(&self) -> u64 {
        (since_boot() - self.0).as_micros() as u64 + 1
    }

    /// Reads both clocks. A delay between them would put the node's date ahead if the time of day were read last.
    pub fn now(&self) -> Now {
        Now { real: real(), mono: self.mono() }
    }
}

fn real() -> Stamp {
    match SystemTime::now().duration_since(UNIX_EPOCH) {
        Ok(since) => Stamp::new(since.as_secs() as i64, since.subsec_nanos()),
        Err(before) => Stamp::from_nanos(-(before.duration().as_nanos() as i128)),
    }
}
