//! # The Raft log
//!
//! The log is one region of a raft-engine. In addition to the entries, the region has three values: the hard state
//! (term, vote, commit), the conf state (the voters) and the *base*, the position before the first entry. The log was
//! compacted up to the base, or a snapshot was installed there.
//!
//! Invariants:
//! * entries follow each other without a gap, and the first one directly follows the base;
//! * one write is atomic: after a crash, all of it is there, or nothing. There is one exception: if a later write of
//!   the same sync is there, the entries of the earlier one may be missing, and everything after them is cut off;
//! * the base moves on disk, synced, before any file that holds older entries is removed;
//! * after a failed write or sync, nothing more is written, because the contents of the disk are unknown until they are
//!   read again.
//!
//! A tail torn by a power cut was never acknowledged, and is cut off when the log is opened. The engine does that if
//! the last batch is torn. If several batches were to be synced together, an earlier one may be torn, too: its end may
//! be on the disk without its entries. So every write has the index of the last entry that was synced before it, and
//! unreadable entries after that index are cut off here. A batch counts as damaged, and not as torn, if that index, a
//! later file, the commit index or the [`witness`] shows that it was synced. A node should also compare
//! [`Recovered::last_index`] with its state's applied index: a log never ends before that.
//!
//! Damage goes unnoticed only after a power cut, and only in the writes that the witness on the disk does not cover yet.

mod contents;
mod engine;
mod recover;
mod witness;
mod zeroing;

use super::{Mark, StorageError, sync_and_uncache, sync_folder};
use crate::unpoisoned::unpoisoned;
use contents::Span;
pub use contents::{LogWrite, Recovered};
use engine::{
    Engine, FILE_BYTES, REGION, config, encode, engine_error, has_a_damaged_header, lacks_header, last_write,
    open_error, put_base, put_number, put_synced,
};
use raft_engine::{Command, LogBatch};
use recover::{CONTRADICTION, recover_apart};
use rustix::io::Errno;
use std::fs::File;
use std::io::Seek;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use witness::Witness;
use zeroing::Zeroing;

/// The Raft log. One thread appends to it while another compacts it.
pub struct RaftLog {
    engine: Engine,
    dir: PathBuf,
    span: Mutex<Span>,
    witness: Witness,
}

impl RaftLog {
    pub fn open(dir: &Path) -> Result<(RaftLog, Recovered), StorageError> {
        RaftLog::open_with_files_of(dir, FILE_BYTES)
    }

    fn open_with_files_of(dir: &Path, file_bytes: u64) -> Result<(RaftLog, Recovered), StorageError> {
        const WHAT: &str = "open the Raft log in";
        std::fs::create_dir_all(dir).map_err(StorageError::io("create the Raft log's folder", dir))?;
        prepare_files(dir).map_err(StorageError::io("sync the Raft log in", dir))?;
        if has_a_damaged_header(dir).map_err(StorageError::reading(WHAT, dir))? {
            return Err(StorageError::damaged(WHAT, dir, "the header of one of its files is broken"));
        }
        let config = config(dir, file_bytes)?;
        // The engine panics on damage for which it has no check.
        let engine = catch_unwind(AssertUnwindSafe(|| Engine::open_with_file_system(config, Zeroing.into())))
            .map_err(|_| StorageError::damaged(WHAT, dir, CONTRADICTION))?
            .map_err(|error| open_error(WHAT, dir, error))?;
        sync_spare(dir).map_err(StorageError::io("sync the Raft log in", dir))?;
        let witness = Witness::open(dir).map_err(StorageError::io(WHAT, dir))?;
        let witnessed = witness.synced();
        let recovered = recover_apart(&engine, dir, witnessed)?;
        let span = Span {
            base: recovered.base,
            last: recovered.last_index(),
            synced: recovered.last_index(),
            hard_state: recovered.hard_state.clone(),
            conf_state: recovered.conf_state.clone(),
            writes: last_write(&engine).max(witnessed),
            failed: false,
        };
        Ok((RaftLog { engine, dir: dir.to_owned(), span: Mutex::new(span), witness }, recovered))
    }

    /// Writes all of `write` or, after a crash, none of it. With `sync`, this returns when the write and everything
    /// before it are on the disk.
    pub fn append(&self, write: &LogWrite, sync: bool) -> Result<(), StorageError> {
        const WHAT: &str = "append to the Raft log in";
        let mut span = self.lock();
        let next =
            span.after(write).map_err(|why| StorageError::Refused { what: WHAT, path: self.dir.clone(), why })?;
        let mut batch = encode(write, &next).map_err(|error| engine_error(WHAT, &self.dir, error))?;
        self.write(WHAT, &mut span, &mut batch, sync)?;
        *span = Span { writes: span.writes, ..next };
        if sync {
            span.synced = span.last;
        }
        Ok(())
    }

    /// Drops the entries up to and including this one, and frees their files.
    pub fn compact_to(&self, to: Mark) -> Result<(), StorageError> {
        const WHAT: &str = "compact the Raft log in";
        {
            let mut span = self.lock();
            if to.index <= span.base.index {
                return Ok(());
            }
            if to.index > span.last {
                let why = format!("{to} is after its end, {}", span.last);
                return Err(StorageError::Refused { what: WHAT, path: self.dir.clone(), why });
            }
            let mut batch = LogBatch::default();
            batch.add_command(REGION, Command::Compact { index: to.index + 1 });
            let told = |error| engine_error(WHAT, &self.dir, error);
            put_base(&mut batch, to).and_then(|()| put_synced(&mut batch, span.synced)).map_err(told)?;
            // The new base is synced, because files may be removed only when no crash can bring the old base back.
            self.write(WHAT, &mut span, &mut batch, true)?;
            span.base = to;
        }
        self.engine.purge_expired_files().map_err(|error| engine_error(WHAT, &self.dir, error))?;
        Ok(())
    }

    /// Returns the index up to which the entries are durable and committed. No crash and no leader can take them away.
    pub fn lasting_index(&self) -> u64 {
        let span = self.lock();
        span.synced.min(span.hard_state.commit)
    }

    /// Returns the size of the log's files in bytes.
    pub fn bytes(&self) -> u64 {
        self.engine.get_used_size() as u64
    }

    fn write(&self, what: &'static str, span: &mut Span, batch: &mut LogBatch, sync: bool) -> Result<(), StorageError> {
        let failed = || StorageError::Failed { what, path: self.dir.clone() };
        if span.failed {
            return Err(failed());
        }
        span.writes += 1;
        put_number(batch, span.writes).map_err(|error| engine_error(what, &self.dir, error))?;
        // Set while the write is under way, because the engine panics if a sync fails.
        span.failed = true;
        match catch_unwind(AssertUnwindSafe(|| self.engine.write(batch, sync))) {
            Ok(Ok(_)) => {
                span.failed = false;
                if sync {
                    self.witness.note_synced(span.writes);
                }
                Ok(())
            }
            Ok(Err(error)) => {
                let error = engine_error(what, &self.dir, error);
                // If there is no room, the engine undoes the write.
                span.failed = !error.is_full();
                Err(error)
            }
            Err(_) => Err(failed()),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Span> {
        unpoisoned(self.span.lock())
    }
}

/// Syncs all files before they are read, and removes the remains of a failed write or rotation.
fn prepare_files(dir: &Path) -> std::io::Result<()> {
    let mut files = Vec::new();
    for file in std::fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|kind| kind == "raftlog") {
            sync_and_uncache(&File::open(&path)?)?;
            files.push(path);
        }
    }
    files.sort();
    if let Some(newest) = files.last() {
        cut_unreadable_end(newest)?;
    }
    // After a failed rotation the engine goes on in its old file, whose end it accepts only in the newest one.
    if let [.., old, newest] = &files[..]
        && lacks_header(newest)?
    {
        std::fs::remove_file(newest)?;
        cut_unreadable_end(old)?;
    }
    // A file that was about to be recycled may have a new name.
    sync_folder(dir)
}

/// Syncs the file that the engine has filled with zeros for later. Otherwise the first commit in that file would wait
/// until all of it is on the disk.
fn sync_spare(dir: &Path) -> std::io::Result<()> {
    for file in std::fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|kind| kind == "reserved") {
            File::open(&path)?.sync_data()?;
        }
    }
    Ok(())
}

/// Ends a file at its first unreadable byte. ext4 refuses to read new blocks whose sync has failed. The engine reads
/// ahead, and would cut off the last good batch too.
fn cut_unreadable_end(path: &Path) -> std::io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    match std::io::copy(&mut file, &mut std::io::sink()) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => {
            let readable = file.stream_position()?;
            file.set_len(readable)
        }
        read => read.map(drop),
    }
}

#[cfg(test)]
mod tests;
