//! The facts in a local file's inode: its identity, its size and its times.

use serde::{Deserialize, Serialize};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

/// The longest tick of the kernel's clock, that of 100 Hz, in nanoseconds. Before Linux 6.13, all changes of a file
/// within one tick have the same time.
pub(super) const TICK: i64 = 10_000_000;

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

    /// Whether the next write may leave this state as it is. A fetched file has the tree's time, which the kernel does
    /// not give it again.
    pub(super) fn may_recur(&self, now: i64) -> bool {
        self.changed == self.modified && (0..TICK).contains(&now.saturating_sub(self.changed))
    }

    /// Returns the mark of bytes without a checksum. `is_edited`: the file had other bytes, perhaps with the same time.
    pub(super) fn new_mark(&self, is_edited: bool, now: i64) -> i64 {
        if self.may_recur(now) {
            // No later look finds this mark again.
            return -now;
        }
        if is_edited { self.modified.wrapping_add(self.changed) } else { self.modified }
    }
}

/// Returns a number that no other object of this file system ever has. An inode number is not enough: the next file
/// gets it as soon as one is removed.
pub(super) fn identity(about: &Metadata) -> u64 {
    let born = about.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    about.ino() ^ born.map_or(0, |born| born.as_nanos() as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

pub(super) fn modified(about: &Metadata) -> i64 {
    nanos(about.mtime(), about.mtime_nsec())
}

fn nanos(secs: i64, nanos: i64) -> i64 {
    secs.saturating_mul(1_000_000_000).saturating_add(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_changed_just_now_counts_as_changed_at_the_next_look() {
        let changed = 1_000 * TICK;
        let mark = |after| State { size: 0, modified: changed, changed }.new_mark(false, changed + after);
        assert_ne!(mark(1), mark(2));
        assert_ne!(mark(TICK - 1), mark(TICK));
        assert_eq!(mark(TICK), changed);
        assert_eq!(mark(-1), changed, "a time in the future");
    }
}
