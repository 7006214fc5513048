//! # Bytes that a program is about to read
//!
//! A read takes two round trips: one for the layout, and one for the slices. The mount starts them early in five cases:
//!
//! * **A program opens a short file.** Its bytes are asked for with the open.
//! * **It opens short files that were made together** (`grep -r`, `cp -r`, a build). The known files with the next
//!   inode numbers are asked for too.
//! * **It reads a file in order.** The mount stays as far ahead as the program has come, up to [`AHEAD_MAX`]. Many
//!   such readers share the room. Short reads also get the window in which they have begun. After a pause of all readers, the runs
//!   begin anew, because the shell has dropped the bytes that nobody read.
//! * **It reads longer files that were made together**, each to its end: see [`whole_files`].
//! * **It jumps around in a file that does not change** (a table of a database). If the file is small enough to keep, the
//!   mount fetches the whole windows around some of the reads.
//!
//! `tar` and `baton put` make files in any order, and `rsync`, `git` and `cat *` read them by name. If a program has come
//! from the names beside a file, the files with the next names take the place of those with the next numbers.
//!
//! The inputs are opens and reads, and the outputs are questions for layouts. The answers go into [`Layouts`], and the
//! shell fetches their slices. These questions bring no copies, so a wrong guess causes no recall. Only a steady reader of
//! an [`uncopied`] file asks for one.
//!
//! Invariant: at most [`UNDER_WAY_MAX`] guesses are unanswered, with at most [`SHORT_BYTES_MAX`] of short files.

mod files;
mod uncopied;
mod whole_files;

pub(super) use files::Files;

use super::arrivals::Arrivals;
use super::copies::Copies;
use super::layouts::{Layouts, WINDOW, Window, inline_bytes, window_of};
use crate::limits::{FILE_SIZE_MAX, INLINE_WRITE_MAX, PATTERN_US};
use crate::meta::ops::ReadLayout;
use crate::meta::{Inode, Layout};
use crate::types::{Ino, Kind, Version};
use files::Neighbour;
use std::collections::{BTreeMap, VecDeque};
use uncopied::Uncopied;
use whole_files::WholeFiles;

const UNDER_WAY_MAX: usize = 64;
/// Short files travel on the stream of all other answers, which they must not hold up. So the mount asks for as many
/// bytes at once as have come within this time, between two bounds.
const HOLD_UP_US: u64 = 100_000;
const SHORT_BYTES_MIN: u64 = 128 << 10;
const SHORT_BYTES_MAX: u64 = 512 << 10;
/// Short files are asked for in groups of this many inode numbers.
const GROUP: u64 = 16;
/// The number of other files nearby that must have been opened, and the names on each side that count as nearby.
const NEIGHBOURS: usize = 2;
const NAMES_NEARBY: usize = 4;
/// The most bytes ahead of one reader: the flow-control window of a connection.
const AHEAD_MAX: u64 = 8 * WINDOW;
/// A run gets its first window after this many bytes, if its reads are short and as many bytes are left there.
const STEADY: u64 = 64 << 10;
const SHORT_READ_MAX: u32 = 16 << 10;
/// The distance in inode numbers up to which a longer file counts as a neighbour.
const REACH: u64 = 256;
/// The bytes for which a reader gets no guesses, after a layout has brought much data itself.
const PAUSE: u64 = 16 * WINDOW;
/// The jumps in a file after which a window is fetched: the first one, each further one, and one after a layout has
/// brought much data itself.
const JUMPS_FIRST: u32 = 32;
const JUMPS_NEXT: u32 = 8;
const JUMPS_PAUSE: u32 = 1_024;
/// A file that is shorter than a window needs fewer jumps, but more than the first read.
const JUMPS_MIN: u32 = 2;
/// A file is small enough to keep if this many like it fit into the cache: 16 MiB by default.
const KEPT_FILES_IN_CACHE: usize = 16;
/// The most opens, readers of one file, and files with jumps that are remembered. With more readers, random reads would
/// often seem to continue one.
const RECENT_MAX: usize = 16;
/// The most readers of all files.
const READERS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct ReadAhead {
    pub(super) layouts: Layouts,
    pub(super) uncopied: Uncopied,
    /// The short files that were opened last, and when.
    opened: VecDeque<(Ino, u64)>,
    /// The bytes that the last guessed layouts have brought themselves.
    arrived: Arrivals,
    readers: VecDeque<Reader>,
    whole_files: WholeFiles,
    jumps: VecDeque<Jumps>,
    /// The unanswered guesses, each with the size of its file if that is short.
    under_way: BTreeMap<Window, u64>,
}

/// A run of reads: the offsets at which it began, up to which it has come, and up to which the mount has asked.
struct Reader {
    ino: Ino,
    began: u64,
    reached: u64,
    asked: u64,
    /// The time of the last read.
    read_at: u64,
}

impl Reader {
    /// Whether this read shows that the rest of the run's first window would take many more short ones.
    fn needs_first_window(&self, read: &ReadLayout, size: u64) -> bool {
        let (steady_at, end) = (self.began + STEADY, read.offset + u64::from(read.len));
        let window_end = size.min((self.began + 1).next_multiple_of(WINDOW));
        read.len <= SHORT_READ_MAX && (self.reached + 1..=end).contains(&steady_at) && end + STEADY <= window_end
    }
}

/// A version of a file, and the number of jumps in it until the next guess.
struct Jumps {
    ino: Ino,
    content: Version,
    left: u32,
}

/// Returns the memory for layouts: the eighth of the cache that the copies leave free.
pub(super) fn room(copies: &Copies) -> usize {
    copies.caching.bytes / 8
}

fn is_short(inode: &Inode) -> bool {
    inode.kind == Kind::File && (1..=INLINE_WRITE_MAX as u64).contains(&inode.size)
}

/// Returns the bytes of slices that the shell can hold ahead of their readers.
fn room_in_shell(copies: &Copies) -> u64 {
    copies.caching.bytes as u64 / 8
}

/// Returns the bytes of whole files that are fetched on each side of a reader.
fn lead(copies: &Copies) -> u64 {
    AHEAD_MAX.min(room_in_shell(copies) / 4)
}

/// Whether a file is longer than a short one, and can be fetched as a whole.
fn is_medium(inode: &Inode, copies: &Copies) -> bool {
    inode.kind == Kind::File && (INLINE_WRITE_MAX as u64 + 1..=lead(copies)).contains(&inode.size)
}

/// Whether a program that reads one file may read the other too, so that no node has to refuse a guess.
fn have_same_rights(one: &Inode, other: &Inode) -> bool {
    (one.uid, one.gid, one.mode) == (other.uid, other.gid, other.mode)
}

impl ReadAhead {
    /// Notes that a file was opened for reading, and returns the guesses.
    pub(super) fn opened(&mut self, ino: Ino, known: Files<'_>, now: u64) -> Vec<ReadLayout> {
        let Some(opened) = known.inode(ino).filter(|inode| is_short(inode)) else { return Vec::new() };
        self.opened.retain(|(other, at)| *other != ino && now <= at + PATTERN_US);
        // In a small cache, the files of three groups must not push each other out.
        let longest = room(known.copies) as u64 / (8 * GROUP);
        let mut files = self.next_to_open(ino, known);
        files.retain(|Neighbour { inode, .. }| {
            is_short(inode) && inode.size <= longest && have_same_rights(inode, opened)
        });
        files.push(Neighbour { ino, inode: opened, distance: 0 });
        self.opened.push_front((ino, now));
        self.opened.truncate(RECENT_MAX);
        files.retain(|file| self.layouts.get((file.ino, 0), file.inode).is_none());
        if files.is_empty() {
            return Vec::new();
        }
        files.sort_by_key(|file| file.distance.abs());
        let mut room = self.room_for_short(now);
        let guess = |Neighbour { ino, inode, .. }| {
            let left = room.checked_sub(inode.size)?;
            self.guess((ino, 0), inode.size).inspect(|_| room = left)
        };
        files.into_iter().filter_map(guess).collect()
    }

    /// Returns the files that will probably be opened after a short one.
    fn next_to_open<'m>(&self, ino: Ino, known: Files<'m>) -> Vec<Neighbour<'m>> {
        if self.opened.len() < NEIGHBOURS {
            return Vec::new();
        }
        let opened = || self.opened.iter().map(|(other, _)| other);
        let is_near = |other: &Ino| other.0.abs_diff(ino.0) <= 2 * GROUP;
        let goes_by_name = |is_upwards: &bool| {
            let behind = known.copies.cache.beside(ino, !is_upwards, NAMES_NEARBY);
            opened().take(NAMES_NEARBY).filter(|other| behind.contains(other)).count() >= NEIGHBOURS
        };
        if !opened().take(NEIGHBOURS).all(is_near)
            && let Some(is_upwards) = [true, false].into_iter().find(goes_by_name)
        {
            let ahead = Vec::from_iter(known.by_name(ino, is_upwards, 2 * GROUP as usize));
            // Only the numbers lead on from a small directory to the next one.
            if ahead.len() >= GROUP as usize {
                return ahead;
            }
        }
        if opened().filter(|other| is_near(other)).count() < NEIGHBOURS {
            return Vec::new();
        }
        let group = ino.0 - ino.0 % GROUP;
        known.by_number(ino, group.saturating_sub(GROUP)..group + 2 * GROUP).collect()
    }

    /// Returns the bytes of short files that may be asked for now.
    fn room_for_short(&self, now: u64) -> u64 {
        let lately = self.arrived.within(HOLD_UP_US, now);
        lately.clamp(SHORT_BYTES_MIN, SHORT_BYTES_MAX).saturating_sub(self.under_way.values().sum())
    }

    /// Lets all runs begin anew if none with guesses was read for a while before this time.
    pub(super) fn resume(&mut self, at: u64) {
        let latest = self.readers.iter().find(|reader| reader.asked > reader.reached);
        if latest.is_some_and(|reader| at > reader.read_at + PATTERN_US) {
            self.readers.iter_mut().for_each(|run| (run.began, run.asked) = (run.began.max(run.reached), 0));
        }
    }

    /// Notes a read, and returns the guesses.
    pub(super) fn read(&mut self, read: &ReadLayout, known: Files<'_>, now: u64) -> Vec<ReadLayout> {
        let &ReadLayout { ino, offset, len } = read;
        let inode = known.inode(ino);
        let (size, end) = (inode.map_or(FILE_SIZE_MAX, |inode| inode.size), offset.saturating_add(len.into()));
        if offset >= size || known.journal.has_changes_of(ino) {
            return Vec::new();
        }
        let medium = inode.filter(|inode| is_medium(inode, known.copies));
        let is_fetched = medium.is_some_and(|inode| {
            self.whole_files.read((ino, size), lead(known.copies), now)
                && self.layouts.get(window_of(read), inode).is_some()
        });
        // One read of the kernel may overtake another.
        let goes_on = |reader: &Reader| reader.ino == ino && reader.reached.abs_diff(offset) <= 2 * u64::from(len);
        if end >= size {
            let finished = medium.filter(|_| self.take_runs(ino) + (size - offset) > size / 2);
            self.readers.retain(|reader| !goes_on(reader));
            return finished.map(|inode| self.finished(ino, inode, known)).unwrap_or_default();
        }
        let reader = self.readers.iter().position(goes_on).and_then(|at| self.readers.remove(at));
        let around = if reader.is_none() { self.jumped(window_of(read), known) } else { None };
        let new = Reader { ino, began: offset, reached: end, asked: if is_fetched { size } else { 0 }, read_at: now };
        let reader = reader.unwrap_or(new);
        let needs_first = !is_fetched && reader.needs_first_window(read, size);
        let first = if needs_first { self.guess(window_of(read), 0) } else { None };
        let Reader { began, reached, asked, .. } = reader;
        let reached = reached.max(end);
        let from = asked.max(reached).next_multiple_of(WINDOW);
        let to = size.min(reached + offset.saturating_sub(began).min(self.share_of_room(known.copies, now)));
        self.remember(Reader { ino, began, reached, asked: asked.max(to), read_at: now });
        let next = (from..to).step_by(WINDOW as usize).filter_map(|offset| self.guess((ino, offset), 0));
        first.into_iter().chain(next).chain(around).collect()
    }

    /// Returns the most bytes ahead of one more reader.
    fn share_of_room(&self, copies: &Copies, now: u64) -> u64 {
        let recent = self.readers.iter().take_while(|reader| now <= reader.read_at + PATTERN_US);
        let others = recent.filter(|reader| reader.asked > reader.reached.next_multiple_of(WINDOW)).count() as u64;
        // The shell also holds the window that is being read, and the last one ahead is fetched as a whole.
        let fits = room_in_shell(copies).saturating_sub(2 * WINDOW).max(WINDOW);
        AHEAD_MAX.min(fits).min(room_in_shell(copies).max(AHEAD_MAX) / (others + 1))
    }

    fn remember(&mut self, reader: Reader) {
        let mut of_file = self.readers.iter().enumerate().filter(|(_, other)| other.ino == reader.ino);
        if let Some((oldest, _)) = of_file.nth(RECENT_MAX - 1) {
            self.readers.remove(oldest);
        }
        self.readers.push_front(reader);
        self.readers.truncate(READERS_MAX);
    }

    /// Ends the runs of reads in a file, and returns their bytes.
    fn take_runs(&mut self, ino: Ino) -> u64 {
        let runs = self.readers.iter().filter(|reader| reader.ino == ino);
        let bytes = runs.map(|reader| reader.reached.saturating_sub(reader.began)).sum();
        self.readers.retain(|reader| reader.ino != ino);
        bytes
    }

    /// Notes that a program has read most of a file, and has come to its end. Returns the guesses.
    fn finished(&mut self, ino: Ino, inode: &Inode, known: Files<'_>) -> Vec<ReadLayout> {
        let is_alike =
            |other: &Neighbour<'_>| is_medium(other.inode, known.copies) && have_same_rights(other.inode, inode);
        let by_number = known.by_number(ino, ino.0.saturating_sub(REACH)..ino.0 + REACH).filter(is_alike).collect();
        let by_name = [true, false].into_iter().flat_map(|is_upwards| known.by_name(ino, is_upwards, UNDER_WAY_MAX));
        let others = self.whole_files.in_order(by_number, || by_name.filter(is_alike).collect());
        let room = UNDER_WAY_MAX - self.under_way.len();
        let windows = self.whole_files.finished((ino, inode.size), &others, lead(known.copies), room);
        windows.into_iter().filter_map(|window| self.guess(window, 0)).collect()
    }

    /// Notes a read that continues no other one, and returns the guess.
    fn jumped(&mut self, window @ (ino, _): Window, known: Files<'_>) -> Option<ReadLayout> {
        let largest = (known.copies.caching.bytes / KEPT_FILES_IN_CACHE) as u64;
        let inode = known.inode(ino).filter(|inode| inode.size <= largest)?;
        let jumps = self.jumps.iter().position(|jumps| jumps.ino == ino).and_then(|at| self.jumps.remove(at));
        let first = JUMPS_MIN.max((inode.size.min(WINDOW) * u64::from(JUMPS_FIRST) / WINDOW) as u32);
        let left = jumps.filter(|jumps| jumps.content == inode.content).map_or(first, |jumps| jumps.left);
        let is_due = left <= 1 && self.layouts.get(window, inode).is_none();
        let left = if is_due { JUMPS_NEXT } else { left.saturating_sub(1) };
        self.jumps.push_front(Jumps { ino, content: inode.content, left });
        self.jumps.truncate(RECENT_MAX);
        if is_due { self.guess(window, 0) } else { None }
    }

    fn guess(&mut self, window @ (ino, offset): Window, short: u64) -> Option<ReadLayout> {
        if self.under_way.contains_key(&window) || self.under_way.len() >= UNDER_WAY_MAX {
            return None;
        }
        self.under_way.insert(window, short);
        Some(ReadLayout { ino, offset, len: WINDOW as u32 })
    }

    /// Whether the layout for this read is on its way.
    pub(super) fn awaits(&self, read: &ReadLayout) -> bool {
        self.under_way.contains_key(&window_of(read))
    }

    /// Notes any layout from the node.
    pub(super) fn saw(&mut self, layout: &Layout, copies: &Copies, now: u64) {
        if layout.size > INLINE_WRITE_MAX as u64 {
            self.whole_files.came_inline(inline_bytes(layout), lead(copies), now);
        }
    }

    /// Takes the answer to a guess. A failed one has no layout.
    pub(super) fn answered(&mut self, guess: &ReadLayout, layout: Option<Layout>, copies: &Copies, now: u64) {
        self.under_way.remove(&window_of(guess));
        let Some(layout) = layout else { return };
        self.arrived.note(inline_bytes(&layout), now);
        if inline_bytes(&layout) > SHORT_BYTES_MIN {
            let readers = self.readers.iter_mut().filter(|reader| reader.ino == guess.ino);
            readers.for_each(|reader| reader.began = reader.reached + PAUSE);
            self.jumps.iter_mut().filter(|jumps| jumps.ino == guess.ino).for_each(|jumps| jumps.left = JUMPS_PAUSE);
        }
        self.layouts.keep(window_of(guess), layout, room(copies));
    }
}
