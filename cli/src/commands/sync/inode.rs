//! The facts in a local file's inode: its identity, its size and its times.

use serde::{Deserialize, Serialize};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

/// The longest tick of the kernel's clock, that of 100 Hz, in nanoseconds. Before Linux 6.13, all changes of a file
/// within one tick have the same time.
pub(super) const TICK: i64 = 10_000_000;
const SECOND: i64 = 1_000_000_000;
/// A time of change that no inode has.
const UNSETTLED: i64 = i64::MIN;
/// An odd number whose multiples differ in many bits.
const SCATTER: u64 = 0x9E37_79B9_7F4A_7C15;

/// A state of a file, with the checksum of its bytes and its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Known {
    pub(super) state: State,
    pub(super) sum: u32,
    pub(super) mark: i64,
}

/// The size of a file, and its times in nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) size: u64,
    modified: i64,
    changed: i64,
}

impl State {
    pub(super) fn of(about: &Metadata) -> State {
        State { size: about.len(), modified: modified(about), changed: nanos(about.ctime(), about.ctime_nsec()) }
    }

    pub(super) fn has_size_and_time_of(&self, other: State) -> bool {
        (self.size, self.modified) == (other.size, other.modified)
    }

    /// Returns the state to record with bytes that are read after `now`. If the next write may leave the times as they
    /// are, no later look matches that state.
    pub(super) fn to_record(self, now: i64) -> State {
        let last = self.changed.max(self.modified);
        let is_within = |step: i64| now.abs_diff(last) < (step + TICK) as u64;
        // FAT keeps times in steps of 2 s, and exFAT in steps of one tick. A fetched file has the tree's time, which a
        // fine clock does not give it again.
        let may_recur =
            if last % SECOND == 0 { is_within(2 * SECOND) } else { last == self.modified && is_within(TICK) };
        State { changed: if may_recur { UNSETTLED } else { self.changed }, ..self }
    }

    /// Whether every write since this state was recorded has changed it.
    pub(super) fn is_settled(&self) -> bool {
        self.changed != UNSETTLED
    }

    /// Returns the mark of a file in this state. `sum` is the checksum of its bytes, if they were read.
    pub(super) fn mark(&self, known: Option<Known>, sum: Option<u32>) -> i64 {
        match known {
            None => self.modified,
            Some(known) if self.has_size_and_time_of(known.state) && sum == Some(known.sum) => known.mark,
            // The last part makes a new mark even if all times are zero.
            Some(known) => [self.modified, self.changed, 1]
                .into_iter()
                .fold(known.mark, |mark, part| mark.wrapping_mul(SCATTER as i64).wrapping_add(part)),
        }
    }
}

/// Returns a number that no other object of this file system ever has. An inode number is not enough: the next file
/// gets it as soon as one is removed.
pub(super) fn identity(about: &Metadata) -> u64 {
    let born = about.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    about.ino() ^ born.map_or(0, |born| born.as_nanos() as u64).wrapping_mul(SCATTER)
}

pub(super) fn modified(about: &Metadata) -> i64 {
    nanos(about.mtime(), about.mtime_nsec())
}

fn nanos(secs: i64, nanos: i64) -> i64 {
    secs.saturating_mul(SECOND).saturating_add(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_counts_only_after_the_step_of_its_times() {
        let counts = |modified, age| {
            let state = State { size: 0, modified, changed: modified };
            state.to_record(modified + age) == state
        };
        let ages = [-3 * SECOND, 0, TICK, 2 * TICK, 2 * SECOND, 2 * SECOND + TICK];
        assert_eq!(ages.map(|age| counts(10 * SECOND + TICK, age)), [true, false, false, true, true, true]);
        assert_eq!(ages.map(|age| counts(10 * SECOND, age)), [true, false, false, false, false, true]);
        let fetched = |changed| State { size: 0, modified: SECOND, changed }.to_record(changed).is_settled();
        assert_eq!([10 * SECOND + 1, 10 * SECOND].map(fetched), [true, false]);
    }

    #[test]
    fn edits_with_the_same_times_get_different_marks() {
        let state = State { size: 1, modified: 0, changed: 0 };
        let mut known = Known { state, sum: 0, mark: state.mark(None, None) };
        let mut seen = vec![known.mark];
        for sum in [1, 0, 1] {
            known = Known { state, sum, mark: state.mark(Some(known), Some(sum)) };
            assert!(!seen.contains(&known.mark));
            seen.push(known.mark);
        }
    }
}
