//! The directories that were listed ahead of a walk, and that no program has entered yet.
//!
//! Each one that the walk enters gives its credit back, so the guesses stay ahead of the walk instead of running out.
//! The credit comes back in batches, because each message wakes the node.
//!
//! Invariant: only a guess that was used pays for another one.

use crate::types::Ino;
use std::collections::VecDeque;

/// The most directories that are listed ahead of a walk.
pub(super) const DIRECTORIES_AHEAD: usize = 64;
const BATCH: usize = DIRECTORIES_AHEAD / 4;

#[derive(Default)]
pub(super) struct Unused {
    /// Each directory with the credit that it has cost, the newest first.
    dirs: VecDeque<(Ino, usize)>,
    earned: usize,
}

impl Unused {
    pub(super) fn add(&mut self, dir: Ino, credit: usize) {
        self.dirs.truncate(DIRECTORIES_AHEAD - 1);
        self.dirs.push_front((dir, credit));
    }

    /// Notes that a program lists a directory. Returns the credit for further guesses.
    pub(super) fn enter(&mut self, dir: Ino) -> usize {
        let used = self.dirs.iter().rposition(|(guessed, _)| *guessed == dir).and_then(|at| self.dirs.remove(at));
        self.earned += used.map_or(0, |(_, credit)| credit);
        if self.earned >= BATCH { std::mem::take(&mut self.earned) } else { 0 }
    }
}
