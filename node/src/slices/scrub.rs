//! Reads this node's replicas back in turn, so that damage is found while there are other replicas.

use crate::disk::OwnSlices;
use crate::events::Events;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior};

/// The time from one step to the next, and the least bytes of a step.
const STEP: Duration = Duration::from_secs(5);
const STEP_BYTES_MIN: u64 = 4 << 20;
/// The longest time for one round through all replicas. That takes 0.8 MB/s for each terabyte.
const ROUND: Duration = Duration::from_secs(14 * 24 * 3_600);

pub(crate) async fn scrub(own: Arc<OwnSlices>, events: Events) {
    let mut steps = tokio::time::interval_at(Instant::now() + STEP, STEP);
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut position = own.anywhere();
    loop {
        steps.tick().await;
        if events.is_closed() {
            return;
        }
        if let Some(scrubbed) = own.scrub(position, step_bytes(own.stats().bytes)).await {
            position = scrubbed.next.unwrap_or_default();
        }
    }
}

fn step_bytes(stored: u64) -> u64 {
    stored.div_ceil(ROUND.as_secs() / STEP.as_secs()).max(STEP_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_takes_two_weeks_at_most() {
        let hours = |stored: u64| stored.div_ceil(step_bytes(stored)) * STEP.as_secs() / 3_600;
        assert_eq!([10 << 30, 1 << 40, 20 << 40].map(hours), [3, 14 * 24, 14 * 24]);
    }
}
