//! Gives each local file a mark that changes whenever its bytes do.
//!
//! The time of modification is not enough, because editors of tags and `cp -p` set it back. The inode's time of change
//! cannot be set back, but a rename or a `chmod` changes it too. So the journal has a [`Known`] state of each file
//! that was sent, fetched or compared:
//!
//! ```text
//!   same size and both times  --> the known mark
//!   only another inode time   --> read the file --> same checksum: the known mark
//!   anything else             --> a new mark, made of the known one and the times
//! ```
//! A clock moves in steps, so a write may change no time at all. A state that was seen within the step of its last
//! write is therefore recorded with another inode time, and the next look reads the file.
//!
//! Invariant: a file that cannot be read for that counts as changed, so no step removes or replaces it.

use super::inode::{Known, State, identity};
use super::journal::Journal;
use baton_proto::checksum::crc32c_append;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

const READ_AT_ONCE: u64 = 256 << 10;

/// The marks of the files that a journal knows.
pub(super) struct Marks(pub(super) Arc<Journal>);

impl Marks {
    /// Returns the mark of a file. Calls `open` only if the bytes have to decide.
    pub(super) fn of(&self, about: &Metadata, open: impl FnOnce() -> io::Result<File>) -> io::Result<i64> {
        let (id, state, now) = (identity(about), State::of(about), now());
        let Some(known) = self.0.known(id) else { return Ok(state.mark(None, None)) };
        if known.state == state {
            return Ok(known.mark);
        }
        let is_it = |file: &File| file.metadata().is_ok_and(|about| identity(&about) == id);
        let read = || open().ok().filter(is_it).and_then(|file| checksum(&file, state.size).ok());
        match state.has_size_and_time_of(known.state).then(read).flatten() {
            Some(sum) => self.record(id, Some(known), state, sum, now),
            None => Ok(state.mark(Some(known), None)),
        }
    }

    /// Returns the last recorded checksum of a file.
    pub(super) fn sum(&self, id: u64) -> Option<u32> {
        self.0.known(id).map(|known| known.sum)
    }

    /// Returns the recorded checksum of a file whose times may not show its next write.
    pub(super) fn unsettled_sum(&self, id: u64) -> Option<u32> {
        self.0.known(id).filter(|known| !known.state.is_settled()).map(|known| known.sum)
    }

    /// Records the bytes of a file that is about to be in step. Returns its mark, which stays the same.
    pub(super) fn learn(&self, file: &File, about: &Metadata) -> io::Result<i64> {
        let (id, state, now) = (identity(about), State::of(about), now());
        match self.0.known(id) {
            Some(known) if known.state == state => Ok(known.mark),
            before => self.record(id, before, state, checksum(file, state.size)?, now),
        }
    }

    /// Records the checksum of bytes that were read after `now`, and returns their mark.
    fn record(&self, id: u64, before: Option<Known>, state: State, sum: u32, now: i64) -> io::Result<i64> {
        let known = Known { state: state.to_record(now), sum, mark: state.mark(before, Some(sum)) };
        if before != Some(known) {
            self.0.knows(id, known)?;
        }
        Ok(known.mark)
    }

    /// Notes a rename or a `chmod` by this process, so that the next look need not read the file.
    pub(super) fn touched(&self, before: &Metadata, after: &Metadata) -> io::Result<()> {
        let (id, state) = (identity(after), State::of(after));
        let is_current = |known: &Known| known.state == State::of(before) && state.has_size_and_time_of(known.state);
        let known = self.0.known(id).filter(|known| identity(before) == id && is_current(known));
        known.map_or(Ok(()), |known| self.0.knows(id, Known { state: state.to_record(now()), ..known }))
    }
}

/// Returns the checksum of a file's first bytes, and leaves its offset alone.
pub(super) fn checksum(file: &File, size: u64) -> io::Result<u32> {
    let (mut buffer, mut at, mut sum) = (vec![0; size.min(READ_AT_ONCE) as usize], 0, 0);
    while at < size {
        match file.read_at(&mut buffer, at)? {
            0 => break,
            len => (at, sum) = (at + len as u64, crc32c_append(sum, &buffer[..len])),
        }
    }
    Ok(sum)
}

fn now() -> i64 {
    i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::super::inode::{TICK, modified};
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    /// Changes a file's inode, and sets its time of modification back.
    fn change(file: &File, text: &str) {
        std::thread::sleep(Duration::from_nanos(TICK as u64));
        file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_modified(UNIX_EPOCH)).unwrap();
    }

    fn learnt() -> (Marks, File) {
        let (marks, file) = (Marks(Journal::in_memory()), tempfile::tempfile().unwrap());
        change(&file, "old");
        marks.learn(&file, &file.metadata().unwrap()).unwrap();
        (marks, file)
    }

    fn mark(marks: &Marks, file: &File, is_readable: bool) -> i64 {
        let open = || if is_readable { file.try_clone() } else { Err(io::ErrorKind::PermissionDenied.into()) };
        marks.of(&file.metadata().unwrap(), open).unwrap()
    }

    #[test]
    fn each_edit_that_keeps_size_and_time_gives_a_new_mark_and_learning_keeps_it() {
        let (marks, file) = learnt();
        let mut seen = vec![mark(&marks, &file, true)];
        for text in ["one", "two", "old"] {
            change(&file, text);
            let edited = mark(&marks, &file, true);
            assert!(!seen.contains(&edited), "{text}");
            marks.learn(&file, &file.metadata().unwrap()).unwrap();
            assert_eq!(mark(&marks, &file, false), edited);
            seen.push(edited);
        }
    }

    #[test]
    fn an_edit_that_changes_no_time_is_seen_if_the_last_look_came_within_the_clocks_step() {
        for (read_then, is_same) in [("old", false), ("new", true)] {
            let (marks, file) = (Marks(Journal::in_memory()), tempfile::tempfile().unwrap());
            file.write_all_at(b"new", 0).unwrap();
            let (about, sum) = (file.metadata().unwrap(), crc32c_append(0, read_then.as_bytes()));
            let first = marks.record(identity(&about), None, State::of(&about), sum, modified(&about)).unwrap();
            assert_eq!(mark(&marks, &file, true) == first, is_same);
        }
    }

    #[test]
    fn the_same_bytes_keep_their_mark_after_one_successful_read() {
        let (marks, file) = learnt();
        let first = mark(&marks, &file, false);
        change(&file, "old");
        assert_eq!([false, true, false].map(|reads| mark(&marks, &file, reads) == first), [false, true, true]);
    }

    #[test]
    fn an_own_rename_costs_no_read_and_hides_no_earlier_edit() {
        for (text, is_same) in [(None, true), (Some("new"), false)] {
            let (marks, file) = learnt();
            let first = mark(&marks, &file, false);
            text.inspect(|text| change(&file, text));
            let before = file.metadata().unwrap();
            change(&file, "");
            marks.touched(&before, &file.metadata().unwrap()).unwrap();
            assert_eq!(mark(&marks, &file, false) == first, is_same);
        }
    }
}
