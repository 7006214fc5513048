//! The log's format in raft-engine: the values in a batch, and the engine's configuration.

use super::contents::{LogWrite, Span};
use super::zeroing::Zeroing;
use crate::storage::{Mark, StorageError};
use raft::eraftpb::Entry;
use raft_engine::{Command, Config, LogBatch, MessageExt, ReadableSize, RecoveryMode};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;

/// The engine can store many Raft groups, called regions; Baton has one. The number of the last write has a region of
/// its own, so that no reset of the log erases it.
pub(super) const REGION: u64 = 1;
const NUMBER_REGION: u64 = 2;
pub(super) const HARD_STATE: &[u8] = b"hard-state";
pub(super) const CONF_STATE: &[u8] = b"conf-state";
pub(super) const BASE: &[u8] = b"base";
pub(super) const SYNCED: &[u8] = b"synced";
const NUMBER: &[u8] = b"number";

/// The size of a log file: small enough that a compaction soon frees a file, large enough that a rotation is rare.
pub(super) const FILE_BYTES: u64 = 32 * 1024 * 1024;
/// The size of the log above which old files are removed or recycled.
const PURGE_BYTES: u64 = 2 * FILE_BYTES;

pub(super) type Engine = raft_engine::Engine<Zeroing>;

pub(super) struct Entries;

impl MessageExt for Entries {
    type Entry = Entry;
    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

pub(super) fn config(dir: &Path, file_bytes: u64) -> Result<Config, StorageError> {
    let name = dir.to_str().ok_or_else(|| StorageError::Refused {
        what: "open the Raft log in",
        path: dir.to_owned(),
        why: "the engine takes folder names in UTF-8 only".to_owned(),
    })?;
    let prefills = crate::storage::prefills();
    Ok(Config {
        dir: name.to_owned(),
        recovery_mode: RecoveryMode::TolerateTailCorruption,
        recovery_threads: 2,
        batch_compression_threshold: ReadableSize(0),
        target_file_size: ReadableSize(file_bytes),
        purge_threshold: ReadableSize(PURGE_BYTES / FILE_BYTES * file_bytes),
        enable_log_recycle: true,
        // A zero-filled file syncs 1.7 times faster than one that grows: 196 against 332 us for a batch of 64 commands.
        // The price is one file's worth of writing at the first start.
        prefill_for_recycle: prefills,
        prefill_limit: prefills.then_some(ReadableSize(file_bytes)),
        ..Config::default()
    })
}

/// The first bytes of every file, and the places of the version and the alignment in its header.
const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER";
const VERSION: Range<usize> = 53..61;
pub(super) const ALIGNMENT: Range<usize> = 61..69;

/// Whether the header of a file names an alignment, which Baton never writes. The header has no checksum, and the engine
/// would allocate that many bytes, which may end the process.
pub(super) fn has_a_damaged_header(dir: &Path) -> io::Result<bool> {
    for file in std::fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|kind| kind == "raftlog" || kind == "rewrite") && is_aligned(&header_of(&path)?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A header of version 1 ends before the alignment. The engine writes one if a crash has left a file without a header.
fn is_aligned(header: &[u8]) -> bool {
    header.starts_with(MAGIC)
        && header.get(VERSION) == Some(&2_u64.to_be_bytes())
        && header.get(ALIGNMENT).is_some_and(|alignment| alignment != [0; 8])
}

/// Whether a file ends within its header, or has zeros there.
pub(super) fn lacks_header(path: &Path) -> io::Result<bool> {
    header_of(path).map(|header| header.len() < ALIGNMENT.end || header.iter().all(|byte| *byte == 0))
}

fn header_of(path: &Path) -> io::Result<Vec<u8>> {
    let mut header = Vec::new();
    File::open(path)?.take(ALIGNMENT.end as u64).read_to_end(&mut header)?;
    Ok(header)
}

/// Encodes `write` as a batch; `next` is the summary of the log after it.
pub(super) fn encode(write: &LogWrite, next: &Span) -> raft_engine::Result<LogBatch> {
    let mut batch = LogBatch::default();
    let reset = write.reset_to.is_some();
    if reset {
        // `Compact` would not be enough: the engine forgets this command when it removes the command's file, and
        // entries after the new base could then come back.
        batch.add_command(REGION, Command::Clean);
        put_base(&mut batch, next.base)?;
    }
    if reset || write.hard_state.is_some() {
        batch.put_message(REGION, HARD_STATE.to_vec(), &next.hard_state)?;
    }
    if reset || write.conf_state.is_some() {
        batch.put_message(REGION, CONF_STATE.to_vec(), &next.conf_state)?;
    }
    put_synced(&mut batch, next.synced)?;
    batch.add_entries::<Entries>(REGION, &write.entries)?;
    Ok(batch)
}

/// Adds the index of the last synced entry. Every batch has this index, so any batch after acknowledged entries shows
/// that they were acknowledged.
pub(super) fn put_synced(batch: &mut LogBatch, synced: u64) -> raft_engine::Result<()> {
    batch.put(REGION, SYNCED.to_vec(), synced.to_le_bytes().to_vec())
}

/// Adds the write's own number, for the [witness](super::witness).
pub(super) fn put_number(batch: &mut LogBatch, number: u64) -> raft_engine::Result<()> {
    batch.put(NUMBER_REGION, NUMBER.to_vec(), number.to_le_bytes().to_vec())
}

/// Returns the number of the last write that the engine has, or 0.
pub(super) fn last_write(engine: &Engine) -> u64 {
    get_word(engine, NUMBER_REGION, NUMBER).unwrap_or(0)
}

pub(super) fn get_word(engine: &Engine, region: u64, key: &[u8]) -> Option<u64> {
    engine.get(region, key)?.try_into().ok().map(u64::from_le_bytes)
}

pub(super) fn put_base(batch: &mut LogBatch, base: Mark) -> raft_engine::Result<()> {
    let mut value = base.index.to_le_bytes().to_vec();
    value.extend(base.term.to_le_bytes());
    batch.put(REGION, BASE.to_vec(), value)
}

/// Converts an error of opening the engine. The engine truncates a file only if a batch in it is broken, and has all
/// files but the newest open for reading only. So truncating an older file fails.
pub(super) fn open_error(what: &'static str, dir: &Path, error: raft_engine::Error) -> StorageError {
    match error {
        raft_engine::Error::Io(source) if source.to_string().contains("ftruncate") => {
            StorageError::damaged(what, dir, "a batch in one of its older files is broken")
        }
        // The engine keeps only the kind of the error, and the name of the call.
        raft_engine::Error::Io(source)
            if source.to_string() == "pread" && source.kind() == io::Error::from(Errno::IO).kind() =>
        {
            StorageError::reading(what, dir)(Errno::IO.into())
        }
        error => engine_error(what, dir, error),
    }
}

pub(super) fn engine_error(what: &'static str, dir: &Path, error: raft_engine::Error) -> StorageError {
    use raft_engine::Error;
    match error {
        Error::Io(source) => StorageError::Io { what, path: dir.to_owned(), source },
        Error::Other(why) if why.to_string().contains("another instance") => {
            StorageError::InUse { path: dir.to_owned() }
        }
        Error::TryAgain(_) => StorageError::Io { what, path: dir.to_owned(), source: Errno::NOSPC.into() },
        Error::Full | Error::InvalidArgument(_) => {
            StorageError::Refused { what, path: dir.to_owned(), why: error.to_string() }
        }
        error => StorageError::damaged(what, dir, error),
    }
}
