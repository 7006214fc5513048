//! Local files that were replaced or removed a moment ago.
//!
//! A program that has such a file open may still write to it, and nobody would ever see the new data. So the file is
//! held open for a while, though it has no name any more. If somebody wrote to the file, its content gets a name again.

use super::inode::State;
use super::marks::checksum;
use super::plan::Below;
use crate::poison::unpoisoned;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The time for which a file is held. A program that opens a file to change it makes the change at once, though it may
/// have to wait for a processor.
pub(super) const HELD_FOR: Duration = Duration::from_secs(2);
/// The maximum number of files that are held. By default, a process may have 1,024 files open.
pub(super) const HELD_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Late(Mutex<Vec<Held>>);

struct Held {
    name: Below,
    file: File,
    state: State,
    /// Whether the file had no name in that state. Any change of its inode then counts as a write, because
    /// a writer may have set the time back.
    is_nameless: bool,
    /// The checksum of the bytes at the removal, if a write may leave the state as it is.
    sum: Option<u32>,
    is_written: bool,
    /// The time of the last write that was seen, or else of the removal.
    since: Instant,
}

impl Held {
    fn look(&mut self) -> io::Result<()> {
        let about = self.file.metadata()?;
        let state = State::of(&about);
        if !state.has_size_and_time_of(self.state) || (self.is_nameless && state != self.state) {
            (self.is_written, self.since) = (true, Instant::now());
        }
        (self.state, self.is_nameless) = (state, about.nlink() == 0);
        Ok(())
    }

    /// Whether the bytes differ from the checksum. A file that cannot be read cannot be saved either.
    fn has_other_bytes(&self) -> bool {
        self.sum.is_some_and(|sum| checksum(&self.file, self.state.size).is_ok_and(|now| now != sum))
    }
}

impl Late {
    fn held(&self) -> MutexGuard<'_, Vec<Held>> {
        unpoisoned(self.0.lock())
    }

    /// Holds a file that had this name. `about` is its metadata from before the name was removed: a difference is a
    /// late change. So is a difference from `sum`.
    pub(super) fn hold(&self, name: &[u8], file: File, about: &Metadata, sum: Option<u32>) -> io::Result<()> {
        let (name, state, since) = (name.to_vec(), State::of(about), Instant::now());
        let mut new = Held { name, file, state, is_nameless: false, sum, is_written: false, since };
        new.look()?;
        let mut held = self.held();
        // The oldest file that nobody wrote to makes room.
        if held.len() >= HELD_MAX
            && let Some(oldest) = held.iter().position(|held| !held.is_written)
        {
            held.remove(oldest);
        }
        held.push(new);
        Ok(())
    }

    /// Lets go of the files that have not changed for [`HELD_FOR`], or of `all` files. Returns those that were written
    /// to, with their names.
    pub(super) fn written(&self, all: bool) -> io::Result<Vec<(Below, File)>> {
        let mut held = self.held();
        held.iter_mut().try_for_each(Held::look)?;
        let over = held.extract_if(.., |one| all || one.since.elapsed() >= HELD_FOR);
        Ok(over.filter(|one| one.is_written || one.has_other_bytes()).map(|one| (one.name, one.file)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::inode::TICK;
    use super::*;
    use std::os::unix::fs::FileExt;

    #[test]
    fn a_write_that_keeps_size_and_time_is_seen_and_the_loss_of_another_name_is_no_write() {
        let (folder, late) = (tempfile::tempdir().unwrap(), Late::default());
        let path = |name| folder.path().join(name);
        std::fs::write(path("written"), "old").unwrap();
        std::fs::write(path("linked"), "old").unwrap();
        std::fs::hard_link(path("linked"), path("other")).unwrap();
        let writer = File::options().write(true).open(path("written")).unwrap();
        let time = writer.metadata().unwrap().modified().unwrap();
        for name in ["written", "linked"] {
            let file = File::open(path(name)).unwrap();
            let about = file.metadata().unwrap();
            std::fs::remove_file(path(name)).unwrap();
            late.hold(name.as_bytes(), file, &about, None).unwrap();
        }
        std::thread::sleep(Duration::from_nanos(TICK as u64));
        std::fs::remove_file(path("other")).unwrap();
        writer.write_all_at(b"new", 0).and_then(|()| writer.set_modified(time)).unwrap();
        assert_eq!(Vec::from_iter(late.written(true).unwrap().into_iter().map(|(name, _)| name)), [b"written"]);
    }

    #[test]
    fn a_write_that_changes_no_time_is_seen_by_the_checksum() {
        let late = Late::default();
        for text in ["old", "new"] {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(text.as_bytes(), 0).unwrap();
            let about = file.metadata().unwrap();
            late.hold(text.as_bytes(), file, &about, Some(baton_proto::checksum::crc32c(b"old"))).unwrap();
        }
        assert_eq!(Vec::from_iter(late.written(true).unwrap().into_iter().map(|(name, _)| name)), [b"new"]);
    }
}
