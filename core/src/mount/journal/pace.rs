//! Decides when the journal sends changes that nobody waits for.
//!
//! Each sending costs a sync on every node, however few changes it has. So the first change goes at once, and the
//! pauses grow for as long as more changes follow. A large batch is worth its sync, and takes only the shortest pause.

use crate::limits::{JOURNAL_BYTES_MAX, JOURNAL_COMMANDS_MAX};

pub(super) const PAUSE_MIN_US: u64 = 10_000;
const PAUSE_MAX_US: u64 = 80_000;
/// The size of a large batch. The journal has room for several, so programs go on while one is on its way.
const MANY_COMMANDS: u64 = JOURNAL_COMMANDS_MAX as u64 / 8;
const MANY_BYTES: usize = JOURNAL_BYTES_MAX / 8;

#[derive(Default)]
pub(super) struct Pace {
    /// The time of the last sending, and the pause after it.
    sent: u64,
    pause: u64,
}

impl Pace {
    /// Whether these gathered changes are to be sent now.
    pub(super) fn sends(&mut self, commands: u64, bytes: usize, now: u64) -> bool {
        let is_large = commands >= MANY_COMMANDS || bytes >= MANY_BYTES;
        let waited = now - self.sent;
        let sends = waited >= if is_large { self.pause.min(PAUSE_MIN_US) } else { self.pause };
        if sends {
            let follows = waited < self.pause + PAUSE_MAX_US;
            self.pause = if follows { (2 * self.pause).clamp(PAUSE_MIN_US, PAUSE_MAX_US) } else { PAUSE_MIN_US };
            self.sent = now;
        }
        sends
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// Has changes wait in each of these milliseconds, and returns those in which they are sent.
    fn sendings(pace: &mut Pace, (commands, bytes): (u64, usize), during: Range<u64>) -> Vec<u64> {
        during.filter(|ms| pace.sends(commands, bytes, ms * 1_000)).collect()
    }

    #[test]
    fn pauses_grow_in_a_stream_of_changes_and_begin_anew_after_it() {
        let mut pace = Pace::default();
        assert_eq!(sendings(&mut pace, (1, 0), 0..300), [0, 10, 30, 70, 150, 230]);
        assert_eq!(sendings(&mut pace, (1, 0), 500..540), [500, 510, 530]);
    }

    #[test]
    fn large_batches_take_the_shortest_pause() {
        for batch in [(MANY_COMMANDS, 0), (1, MANY_BYTES)] {
            assert_eq!(sendings(&mut Pace::default(), batch, 0..50), [0, 10, 20, 30, 40]);
        }
    }
}
