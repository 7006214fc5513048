//! Decides when the journal sends changes that nobody waits for, and how many it takes.
//!
//! Each sending costs a sync on every node, however few changes it has. So the first change goes at once, and the
//! pauses grow for as long as more changes follow. A large batch is worth its sync, and takes only the shortest pause.
//!
//! Every later command waits for the whole journal, and so does every recall. So the room for commands and bytes follows
//! the speed of the link and the nodes: it grows with those that were applied in time, and shrinks with the others.

use crate::limits::{JOURNAL_BYTES_MAX, JOURNAL_COMMANDS_MAX, MERGED_BYTES_MAX, REPLAYED_WRITE_MAX, SESSION_WINDOW};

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
/// Merged writes have as many bytes as were applied in this time, at the latest rate. That rate counts for a second.
const MERGED_US: u64 = 250_000;
const RATE_LASTS_US: u64 = 1_000_000;

pub(super) struct Pace {
    /// The time of the last sending, and the pause after it.
    sent: u64,
    pause: u64,
    /// The present room.
    bytes_max: usize,
    commands_max: usize,
    /// The bytes of all applied changes.
    carried: u64,
    /// The bytes that the link carries in [`MERGED_US`], and the time until which that counts.
    proven: u64,
    proven_until: u64,
}

/// The costs of a change that was made ahead.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    pub(super) bytes: usize,
    /// The further commands that it counts as.
    pub(super) extra: usize,
    /// The time of the program's call, and the bytes that were applied before the change became an entry.
    since: u64,
    carried: u64,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace {
            sent: 0,
            pause: 0,
            bytes_max: ROOM_FIRST,
            commands_max: JOURNAL_COMMANDS_MAX,
            carried: 0,
            proven: 0,
            proven_until: 0,
        }
    }
}

impl Pace {
    /// Whether a journal of this size takes no more changes.
    pub(super) fn is_full(&self, commands: usize, bytes: usize) -> bool {
        commands >= self.commands_max || bytes >= self.bytes_max
    }

    /// Returns the most bytes of merged writes. They are one message if no node takes slices, and the mount gives no
    /// other sign of life while the link carries that.
    pub(super) fn merged_bytes_max(&self, now: u64) -> usize {
        let proven = if now < self.proven_until { self.proven as usize } else { 0 };
        proven.min(self.bytes_max / BATCHES).clamp(REPLAYED_WRITE_MAX, MERGED_BYTES_MAX)
    }

    pub(super) fn load(&self, bytes: usize, extra: usize, since: u64) -> Load {
        Load { bytes, extra, since, carried: self.carried }
    }

    /// Notes that a change was applied.
    pub(super) fn applied(&mut self, load: Load, now: u64) {
        let took = now - load.since;
        self.adjust_room(load.bytes, took);
        self.carried += load.bytes as u64;
        if load.bytes > 0 {
            // The room grows with a trickle too. Only the bytes that were applied while this change waited show a rate,
            // and a short burst shows little.
            self.proven = (self.carried - load.carried) * MERGED_US / took.max(MERGED_US / 4);
            self.proven_until = now + RATE_LASTS_US;
        }
    }

    /// Adjusts the room after a change with so many bytes was applied this long after the program's call.
    fn adjust_room(&mut self, bytes: usize, took: u64) {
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
            (0..1_000).for_each(|_| pace.adjust_room(1 << 20, (pace.bytes_max * 1_000_000 / bytes_a_second) as u64));
            pace.bytes_max >> 20
        };
        assert_eq!([100_000, 10 << 20, 1 << 30].map(settled), [1, 20, 64]);
    }

    #[test]
    fn merged_writes_are_long_only_while_the_link_carries_many_bytes() {
        // Eight slices travel at once, and all of them arrive in the end.
        let after = |bytes_a_second: u64| {
            let (mut pace, mut now) = (Pace::default(), 0);
            for _ in 0..10 {
                let load = pace.load(1 << 20, 0, now);
                now += (8 << 20) * 1_000_000 / bytes_a_second;
                (0..8).for_each(|_| pace.applied(load, now));
            }
            assert_eq!(pace.bytes_max, JOURNAL_BYTES_MAX);
            [now, now + RATE_LASTS_US].map(|now| pace.merged_bytes_max(now) >> 20)
        };
        assert_eq!([4 << 20, 8 << 20, 1 << 30].map(after), [[1, 1], [2, 1], [4, 1]]);
    }

    #[test]
    fn a_far_mount_keeps_little_more_than_a_window_of_commands() {
        let settled = |round_trip_ms: usize| {
            let mut pace = Pace::default();
            (0..10_000)
                .for_each(|_| pace.adjust_room(0, (pace.commands_max * round_trip_ms * 1_000 / SESSION_WINDOW) as u64));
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
