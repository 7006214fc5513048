//! # Programs that read one whole file after the other
//!
//! A photo or a package is too long to come with its open, and too short for the mount to get ahead within it. So the
//! mount fetches the neighbours of such a file: the known ones with the nearest inode numbers or names, on both sides.
//!
//! A guess costs its bytes, and only a file that was read to its end earns them: twice its size, if it was guessed or
//! lies next to one that was just read. So reading only headers starts no guesses, and choosing among thousands of
//! files at random starts few.
//!
//! Invariants:
//! * the guesses have at most twice the bytes of these files;
//! * they begin within `lead` bytes of such a file.

use super::files::Neighbour;
use crate::limits::PATTERN_US;
use crate::meta::Inode;
use crate::mount::layouts::{WINDOW, Window};
use crate::types::Ino;
use std::collections::VecDeque;

/// The number of nearest files that count as lying next to one, and the most finished files that are remembered.
const NEXT_TO: usize = 4;
const FINISHED_MAX: usize = 16;
/// The cost of a byte that comes within a layout, where it holds up all other answers.
const INLINE_COST: u64 = 4;

/// A file and its size.
type File = (Ino, u64);

#[derive(Default)]
pub(super) struct WholeFiles {
    /// The latest files that need no guess, the newest first.
    known: VecDeque<Known>,
    finished: VecDeque<Ino>,
    /// The bytes that may be guessed.
    credit: i64,
    until: u64,
}

struct Known {
    ino: Ino,
    size: u64,
    /// Whether the file was guessed, and nobody has finished it since.
    is_guessed: bool,
}

impl WholeFiles {
    /// Notes a read. Returns whether its file was guessed.
    pub(super) fn read(&mut self, file: File, lead: u64, now: u64) -> bool {
        self.begin_after_pause(now);
        self.until = now + PATTERN_US;
        if let Some(known) = self.find(file.0) {
            return known.is_guessed;
        }
        self.remember(file, false, lead);
        false
    }

    /// Begins a new pattern after a pause, in which the shell has dropped the unread bytes.
    fn begin_after_pause(&mut self, now: u64) {
        if now >= self.until {
            *self = WholeFiles { until: now + PATTERN_US, ..WholeFiles::default() };
        }
    }

    /// Returns the neighbours of a file in the order that the program seems to follow, the nearest first.
    pub(super) fn in_order<'m>(
        &self,
        by_number: Vec<Neighbour<'m>>,
        by_name: impl FnOnce() -> Vec<Neighbour<'m>>,
    ) -> Vec<Neighbour<'m>> {
        let rate = |mut others: Vec<Neighbour<'m>>| {
            others.sort_by_key(|other| other.distance.abs());
            (self.finished_since_neighbour(&others).unwrap_or(self.finished.len()), others)
        };
        match rate(by_number) {
            (0, others) => others,
            by_number => std::cmp::min_by_key(by_number, rate(by_name()), |(since, _)| *since).1,
        }
    }

    /// Returns the number of files that were finished after the last of the nearest `others`.
    fn finished_since_neighbour(&self, others: &[Neighbour<'_>]) -> Option<usize> {
        self.finished.iter().position(|ino| others.iter().take(NEXT_TO).any(|other| other.ino == *ino))
    }

    /// Notes that a file was read to its end. Returns the windows of `others` that are to be fetched: `room` at most.
    pub(super) fn finished(
        &mut self,
        (ino, size): File,
        others: &[Neighbour<'_>],
        lead: u64,
        room: usize,
    ) -> Vec<Window> {
        let goes_on = self.find(ino).is_some_and(|known| std::mem::take(&mut known.is_guessed))
            || self.finished_since_neighbour(others).is_some();
        self.finished.push_front(ino);
        self.finished.truncate(FINISHED_MAX);
        if !goes_on {
            return Vec::new();
        }
        self.credit = (self.credit + 2 * size as i64).min(2 * lead as i64);

        let (mut passed, mut guesses) = ([0; 2], Vec::new());
        for &Neighbour { ino: other, inode: &Inode { size, .. }, distance } in others {
            let passed = &mut passed[usize::from(distance > 0)];
            if *passed < lead && self.find(other).is_none() {
                if self.credit < size as i64 || guesses.len() + size.div_ceil(WINDOW) as usize > room {
                    break;
                }
                self.credit -= size as i64;
                self.remember((other, size), true, lead);
                guesses.extend((0..size).step_by(WINDOW as usize).map(|offset| (other, offset)));
            }
            *passed += size;
        }
        guesses
    }

    /// Notes that the layout of a longer file has brought so many bytes itself. Its neighbours are probably alike.
    pub(super) fn came_inline(&mut self, bytes: u64, lead: u64, now: u64) {
        self.begin_after_pause(now);
        self.credit = (self.credit - (INLINE_COST * bytes) as i64).max(-2 * lead as i64);
    }

    fn find(&mut self, ino: Ino) -> Option<&mut Known> {
        self.known.iter_mut().find(|known| known.ino == ino)
    }

    /// Keeps enough files for the current one, and for those that begin within the lead on both of its sides.
    fn remember(&mut self, (ino, size): File, is_guessed: bool, lead: u64) {
        self.known.push_front(Known { ino, size, is_guessed });
        let mut bytes = 0;
        self.known.retain(|known| {
            bytes += known.size;
            bytes <= 5 * lead
        });
    }
}
