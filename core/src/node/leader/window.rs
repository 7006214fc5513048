//! The commands of one session that the leader has taken in this term.
//!
//! A mount keeps its unanswered commands within a window, in number and in bytes. A guest's mount may ignore that, and
//! a follower cannot always tell. So the leader counts too. It allows twice the window, because a follower may apply
//! and answer commands before the leader has applied them.

use crate::limits::{SESSION_WINDOW, SESSION_WINDOW_BYTES};
use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct Window {
    /// The number of the last command that was taken.
    last: u64,
    /// The weights of the commands that are not applied yet, up to the last one, and their sum.
    weights: VecDeque<usize>,
    bytes: usize,
}

impl Window {
    /// Forgets the commands up to the one that was applied last. Returns the number of the next command.
    pub(super) fn next_after(&mut self, applied: u64) -> u64 {
        self.last = self.last.max(applied);
        while self.weights.len() as u64 > self.last - applied {
            self.bytes -= self.weights.pop_front().unwrap_or_default();
        }
        self.last + 1
    }

    pub(super) fn is_full(&self) -> bool {
        self.weights.len() >= 2 * SESSION_WINDOW || self.bytes >= 2 * SESSION_WINDOW_BYTES
    }

    /// Adds the next command.
    pub(super) fn push(&mut self, weight: usize) {
        self.last += 1;
        self.weights.push_back(weight);
        self.bytes += weight;
    }
}
