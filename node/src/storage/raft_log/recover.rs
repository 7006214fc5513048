//! Reads the log when it is opened, and cuts off entries that a crash tore.

use super::contents::Recovered;
use super::engine::{
    BASE, CONF_STATE, Engine, Entries, HARD_STATE, REGION, SYNCED, engine_error, get_word, last_write, put_base,
    put_synced,
};
use crate::storage::{Mark, StorageError};
use raft::eraftpb::Entry;
use raft_engine::{Command, LogBatch};
use std::path::Path;

/// The approximate size of the pieces in which entries are read back.
const READ_BYTES: usize = 16 * 1024 * 1024;

pub(super) const CONTRADICTION: &str = "its files contradict each other";

/// Reads the log on a thread that does nothing else. The engine caches the last block that each thread has read, under
/// a name that two logs in one process may share. `witnessed` is the number of a write that was synced.
pub(super) fn recover_apart(engine: &Engine, dir: &Path, witnessed: u64) -> Result<Recovered, StorageError> {
    let read = std::thread::scope(|scope| scope.spawn(|| recover(engine, dir, witnessed)).join());
    read.unwrap_or_else(|_| Err(StorageError::damaged("read the Raft log in", dir, CONTRADICTION)))
}

fn recover(engine: &Engine, dir: &Path, witnessed: u64) -> Result<Recovered, StorageError> {
    const WHAT: &str = "read the Raft log in";
    let told = |error| engine_error(WHAT, dir, error);
    let base = read_base(engine, dir)?;
    let mut recovered = Recovered {
        hard_state: engine.get_message(REGION, HARD_STATE).map_err(told)?.unwrap_or_default(),
        conf_state: engine.get_message(REGION, CONF_STATE).map_err(told)?.unwrap_or_default(),
        base,
        entries: Vec::new(),
        has_lost_writes: last_write(engine) < witnessed,
    };
    let unread = read_entries(engine, base, &mut recovered.entries).err();
    if let Some(error) = unread {
        let is_all_synced = witnessed > 0 && last_write(engine) <= witnessed;
        if is_all_synced || !is_after_what_was_synced(engine, &error, recovered.last_index()) {
            return Err(told(error));
        }
        // This node never acknowledged the lost entries, so it does not matter whether other nodes have committed them.
        recovered.hard_state.commit = recovered.hard_state.commit.min(recovered.last_index());
        tracing::warn!(
            last = recovered.last_index(),
            "cut off entries of the log that a crash tore before they were synced"
        );
        cut_off(engine, &recovered).map_err(told)?;
    }
    check(&recovered).map_err(|why| StorageError::damaged(WHAT, dir, why))?;
    Ok(recovered)
}

/// Whether the unreadable entries after this one were never acknowledged as synced.
fn is_after_what_was_synced(engine: &Engine, error: &raft_engine::Error, last: u64) -> bool {
    matches!(error, raft_engine::Error::Corruption(_))
        && get_word(engine, REGION, SYNCED).is_some_and(|synced| synced <= last)
}

/// Makes the engine forget everything after the entries in `kept`.
fn cut_off(engine: &Engine, kept: &Recovered) -> raft_engine::Result<()> {
    let mut batch = LogBatch::default();
    if kept.entries.is_empty() {
        batch.add_command(REGION, Command::Clean);
        put_base(&mut batch, kept.base)?;
        batch.put_message(REGION, CONF_STATE.to_vec(), &kept.conf_state)?;
    }
    batch.put_message(REGION, HARD_STATE.to_vec(), &kept.hard_state)?;
    put_synced(&mut batch, kept.last_index())?;
    batch.add_entries::<Entries>(REGION, kept.entries.last().map_or(&[], std::slice::from_ref))?;
    engine.write(&mut batch, true).map(|_| ())
}

fn read_base(engine: &Engine, dir: &Path) -> Result<Mark, StorageError> {
    let Some(value) = engine.get(REGION, BASE) else { return Ok(Mark::default()) };
    let word = |at: usize| value.get(at..at + 8).and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes);
    match (word(0), word(8), value.len()) {
        (Some(index), Some(term), 16) => Ok(Mark { index, term }),
        _ => Err(StorageError::damaged("read the Raft log in", dir, "its base has the wrong length")),
    }
}

/// Reads the entries after `base`, up to the first that cannot be read. The engine may still know entries before the
/// base.
fn read_entries(engine: &Engine, base: Mark, entries: &mut Vec<Entry>) -> raft_engine::Result<()> {
    let (Some(first), Some(last)) = (engine.first_index(REGION), engine.last_index(REGION)) else {
        return Ok(());
    };
    let mut next = first.max(base.index + 1);
    while next <= last {
        match engine.fetch_entries_to::<Entries>(REGION, next, last + 1, Some(READ_BYTES), entries)? {
            0 => return Err(raft_engine::Error::EntryNotFound),
            read => next += read as u64,
        }
    }
    Ok(())
}

/// Finds damage that leaves every batch intact: a missing file, or an end before the commit index.
fn check(recovered: &Recovered) -> Result<(), String> {
    let mut before = recovered.base.index;
    for entry in &recovered.entries {
        if entry.index != before + 1 {
            return Err(format!("entry {} follows entry {before}", entry.index));
        }
        before = entry.index;
    }
    match recovered.hard_state.commit {
        commit if commit > before => Err(format!("entry {commit} was committed and the log ends at {before}")),
        _ => Ok(()),
    }
}
