//! # Programs that read one whole file after the other
//!
//! A photo or a package is too long to come with its open, and too short for the mount to get ahead within it. So the
//! mount fetches the neighbours of such a file: the known ones with the nearest inode numbers, on both sides.
//!
//! A guess costs its bytes, and only a file that was read to its end earns them: twice its size, if it was guessed or
//! lies next to one that was just read. So reading only headers starts no guesses, and choosing among thousands of
//! files at random starts few.
//!
//! Invariants:
//! * the guesses have at most twice the bytes of these files;
//! * they begin within `lead` bytes of such a file.

use crate::mount::layouts::{WINDOW, Window};
use crate::types::Ino;
use std::collections::VecDeque;

/// The number of nearest files that count as lying next to one, and the most finished files that are remembered.
const NEXT_TO: usize = 4;
const FINISHED_MAX: usize = 16;
/// A pause of this length ends the pattern. The shell drops the unread bytes then.
const PATTERN_US: u64 = 1_000_000;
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
        if now >= self.until {
            *self = WholeFiles::default();
        }
        self.until = now + PATTERN_US;
        if let Some(known) = self.find(file.0) {
            return known.is_guessed;
        }
        self.remember(file, false, lead);
        false
    }

    /// Notes that a file was read to its end. Returns the windows of `others` that are to be fetched: `room` at most.
    pub(super) fn finished(&mut self, (ino, size): File, mut others: Vec<File>, lead: u64, room: usize) -> Vec<Window> {
        others.sort_by_key(|(other, _)| other.0.abs_diff(ino.0));
        let goes_on = self.find(ino).is_some_and(|known| std::mem::take(&mut known.is_guessed))
            || others.iter().take(NEXT_TO).any(|(other, _)| self.finished.contains(other));
        self.finished.push_front(ino);
        self.finished.truncate(FINISHED_MAX);
        if !goes_on {
            return Vec::new();
        }
        self.credit = (self.credit + 2 * size as i64).min(2 * lead as i64);

        let (mut passed, mut guesses) = ([0; 2], Vec::new());
        for file @ (other, size) in others {
            let passed = &mut passed[usize::from(other > ino)];
            if *passed < lead && self.find(other).is_none() {
                if self.credit < size as i64 || guesses.len() + size.div_ceil(WINDOW) as usize > room {
                    break;
                }
                self.credit -= size as i64;
                self.remember(file, true, lead);
                guesses.extend((0..size).step_by(WINDOW as usize).map(|offset| (other, offset)));
            }
            *passed += size;
        }
        guesses
    }

    /// Notes that the layout of a longer file has brought so many bytes itself. Its neighbours are probably alike.
    pub(super) fn came_inline(&mut self, bytes: u64, lead: u64) {
        self.credit = (self.credit - (INLINE_COST * bytes) as i64).max(-2 * lead as i64);
    }

    fn find(&mut self, ino: Ino) -> Option<&mut Known> {
        self.known.iter_mut().find(|known| known.ino == ino)
    }

    /// Keeps enough files for the current one, and for those that begin within the lead on both of its sides.
    fn remember(&mut self, (ino, size): File, is_guessed: bool, lead: u64) {
        self.known.push_front(Known { ino, size, is_guessed });
        while self.known.iter().map(|known| known.size).sum::<u64>() > 5 * lead {
            self.known.pop_back();
        }
    }
}
