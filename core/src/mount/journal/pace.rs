//! Decides when the journal sends changes that nobody waits for, and how many it takes.
//!
//! Each sending costs a sync on every node, however few changes it has. So the first change goes at once, and the
//! pauses grow for as long as more changes follow. A large batch is worth its sync, and takes only the shortest pause.
//!
//! Every later command waits for the whole journal, and so does every recall. So the room for commands and bytes follows
//! the speed of the link and the nodes: it grows with those that were applied in time, and shrinks with the others.

use crate::limits::{
    JOINT_WRITES_BYTES_MAX, JOURNAL_BYTES_MAX, JOURNAL_COMMANDS_MAX, REPLAYED_WRITE_MAX, SESSION_WINDOW,
};

pub(super) const PAUSE_MIN_US: u64 = 10_000;
const PAUSE_MAX_US: u64 = 80_000;
/// The number of large batches that the journal has room for, so that programs go on while one is on its way.
const BATCHES: usize = 8;
/// The room for bytes at first and at least, and the time in which they should be applied.
pub(super) const ROOM_FIRST: usize = 8 << 20;
const ROOM_MIN: usize = 1 << 20;
const IN_TIME_US: u64 = 2_000_000;
/// The least room for commands, which still keeps the window full, and the time in which they should be applied.
const COMMANDS_MIN: usize = SESSION_WINDOW + SESSION_WINDOW / 4;
const COMMANDS_IN_TIME_US: u64 = 500_000;

pub(super) struct Pace {
    /// The time of the last sending, and the pause after it.
    sent: u64,
    pause: u64,
    /// The present room.
    bytes_max: usize,
    commands_max: usize,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { sent: 0, pause: 0, bytes_max: ROOM_FIRST, commands_max: JOURNAL_COMMANDS_MAX }
    }
}

impl Pace {
    /// Whether a journal of this size takes no more changes.
    pub(super) fn is_full(&self, commands: usize, bytes: usize) -> bool {
        commands >= self.commands_max || bytes >= self.bytes_max
    }

    /// Returns the most bytes of joint writes. They are one message if no node takes slices, and the mount gives no other
    /// sign of life while the link carries that.
    pub(super) fn joint_bytes_max(&self) -> usize {
        (self.bytes_max / BATCHES).clamp(REPLAYED_WRITE_MAX, JOINT_WRITES_BYTES_MAX)
    }

    /// Notes that a change with so many bytes was applied this long after the program's call.
    pub(super) fn applied(&mut self, bytes: usize, took: u64) {
        let commands = if took <= COMMANDS_IN_TIME_US { self.commands_max + 1 } else { self.commands_max - 1 };
        self.commands_max = commands.clamp(COMMANDS_MIN, JOURNAL_COMMANDS_MAX);
        let room = if took <= IN_TIME_US { self.bytes_max + bytes } else { self.bytes_max.saturating_sub(bytes) };
        self.bytes_max = room.clamp(ROOM_MIN, JOURNAL_BYTES_MAX);
    }

    /// Whether these gathered changes are to be sent now.
    pub(super) fn sends(&mut self, commands: u64, bytes: usize, now: u64) -> bool {
        let is_large = commands as usize >= self.commands_max / BATCHES || bytes >= self.bytes_max / BATCHES;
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
    fn the_room_settles_at_about_the_bytes_that_are_applied_in_time() {
        let settled = |bytes_a_second: usize| {
            let mut pace = Pace::default();
            (0..1_000).for_each(|_| pace.applied(1 << 20, (pace.bytes_max * 1_000_000 / bytes_a_second) as u64));
            pace.bytes_max >> 20
        };
        assert_eq!([100_000, 10 << 20, 1 << 30].map(settled), [1, 20, 64]);
    }

    #[test]
    fn a_far_mount_keeps_little_more_than_a_window_of_commands() {
        let settled = |round_trip_ms: usize| {
            let mut pace = Pace::default();
            (0..10_000)
                .for_each(|_| pace.applied(0, (pace.commands_max * round_trip_ms * 1_000 / SESSION_WINDOW) as u64));
            pace.commands_max / 100
        };
        assert_eq!([50, 200, 1_000].map(settled), [40, 25, 12]);
    }

    #[test]
    fn large_batches_take_the_shortest_pause() {
        for batch in [((JOURNAL_COMMANDS_MAX / BATCHES) as u64, 0), (1, ROOM_FIRST / BATCHES)] {
            assert_eq!(sendings(&mut Pace::default(), batch, 0..50), [0, 10, 20, 30, 40]);
        }
    }
}
