//! # The state: the namespace after one applied entry of the log
//!
//! One redb table maps encoded keys to encoded values, and a small one has the state's metadata. A range of log entries
//! is applied in one transaction that also moves the applied mark. This transaction does not sync, but a checkpoint
//! does. So after a power cut, the state is that of the last checkpoint.
//!
//! Readers share one read transaction, which is replaced after each apply, because beginning a transaction costs as
//! much as the read itself.
//!
//! Deletions leave room in the file for new data, but do not make the file smaller. If the disk has little room and
//! most of the file is unused, the state is copied to a new file, as if it came from another node
//! ([`State::copied`]). At a start, nobody reads the state yet, so it can shrink without room for a copy
//! ([`State::shrunk`]).
//!
//! Invariants:
//! * the state is always exactly that of its applied mark;
//! * the state knows how many bytes its keys and values take;
//! * every value has a checksum over its key and itself, so a bit that the disk changed leads to an error and never to
//!   a wrong answer. The read then returns a [`Fault`], [`State::damage`] has the reason, and the node must stop and be
//!   rebuilt.

mod changes;
mod checked;
mod leftover;
mod seal;
pub mod snapshot;
mod tables;
mod view;
mod why;

use super::{Mark, StorageError, sync_folder};
use crate::unpoisoned::unpoisoned;
use baton_core::meta::{Fault, Key, Store, Value};
use checked::CheckedFile;
use redb::{CompactionMode, Database, Durability, ReadableDatabase};
use std::borrow::Borrow;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use tables::{
    ABOUT, Imported, STATE, of_this_format, prepare, put_applied, put_bytes, read_applied, read_bytes, read_words,
};
use view::Trouble;
pub use view::View;
use why::{guard, open_error, told};

pub struct State {
    db: Arc<Database>,
    path: PathBuf,
    view: RwLock<Arc<View>>,
    imported_over: Option<Imported>,
    trouble: Arc<Trouble>,
}

impl State {
    /// Opens the state or makes an empty one. `cache_bytes` bounds its cache in memory.
    pub fn open(path: &Path, cache_bytes: usize) -> Result<State, StorageError> {
        const WHAT: &str = "open the state";
        leftover::remove(path)?;
        let new = !path.exists();
        let file = CheckedFile::lock(path).map_err(StorageError::io(WHAT, path))?;
        let file = file.ok_or_else(|| StorageError::InUse { path: path.to_owned() })?;
        let file = CheckedFile::of(file).map_err(StorageError::reading(WHAT, path))?;
        let open = || {
            let mut db = Database::builder().set_cache_size(cache_bytes).create_with_backend(file)?;
            // This checks the whole file once. After that, `CheckedFile` finds every block that changes without a
            // write.
            let sound = db.check_integrity()?;
            Ok((db, sound))
        };
        let (db, sound) = catch_unwind(AssertUnwindSafe(open))
            .map_err(|_| StorageError::damaged(WHAT, path, "its pages contradict each other"))?
            .map_err(|error| open_error(path, error))?;
        if !sound {
            return Err(StorageError::damaged(WHAT, path, "its checksums do not fit"));
        }
        guard(WHAT, path, || prepare(&db))?;
        let (found, imported_over) = guard(WHAT, path, || read_words(&db))?;
        of_this_format(path, found)?;
        let (db, trouble) = (Arc::new(db), Arc::default());
        let view = guard(WHAT, path, || View::of(&db, path, &trouble))?;
        if new {
            let folder = path.parent().unwrap_or(Path::new("."));
            sync_folder(folder).map_err(StorageError::io("sync the folder of", path))?;
        }
        Ok(State { db, path: path.to_owned(), view: RwLock::new(Arc::new(view)), imported_over, trouble })
    }

    /// Moves the pages to the beginning of the file, and cuts the rest off. No view may be in use.
    pub fn shrunk(self) -> Result<State, StorageError> {
        const WHAT: &str = "shrink the state";
        let State { mut db, path, view, imported_over, trouble } = self;
        drop(view);
        let unshared = Arc::get_mut(&mut db).ok_or_else(|| StorageError::InUse { path: path.clone() })?;
        guard(WHAT, &path, || unshared.compact(CompactionMode::Balanced).map_err(told))?;
        let view = guard(WHAT, &path, || View::of(&db, &path, &trouble))?;
        Ok(State { db, path, view: RwLock::new(Arc::new(view)), imported_over, trouble })
    }

    /// Returns the log's lasting index at the time when this state was taken from another node. Returns `None` if the
    /// state was not taken from another node, or if entries were applied since.
    pub fn imported_over(&self) -> Option<u64> {
        let applied = self.applied().index;
        self.imported_over.filter(|imported| imported.applied == applied).map(|imported| imported.lasting)
    }

    /// Returns the position of the last log entry that was applied to the state.
    pub fn applied(&self) -> Mark {
        self.view().applied()
    }

    /// Returns a consistent snapshot of the state, for callers that read more than one key.
    pub fn view(&self) -> Arc<View> {
        unpoisoned(self.view.read()).clone()
    }

    /// Whether reads fail because an earlier write failed. The node must then be started again.
    pub fn has_failed(&self) -> bool {
        self.trouble.failed.load(Ordering::SeqCst) && self.damage().is_none()
    }

    /// Returns the reason why reads fail, if the disk has corrupted the data. The node must then stop and be rebuilt
    /// from its peers.
    pub fn damage(&self) -> Option<&str> {
        self.trouble.damage.get().map(String::as_str)
    }

    /// Returns the reason why reads fail, if they have found data that a later build wrote. The node must then stop,
    /// and leave everything as it is.
    pub fn of_another_build(&self) -> Option<StorageError> {
        let why = self.trouble.later.get()?.clone();
        Some(StorageError::Later { path: self.path.clone(), why })
    }

    /// Applies all changes up to the log entry at `to`, or none of them. The changes become durable with the next
    /// checkpoint.
    pub fn apply(
        &self,
        to: Mark,
        changes: impl IntoIterator<Item = (impl Borrow<Key>, impl Borrow<Option<Value>>)>,
    ) -> Result<(), StorageError> {
        const WHAT: &str = "change the state";
        let before = self.applied();
        if to.index <= before.index {
            let why = format!("{to} was applied before, it is at {before}");
            return Err(StorageError::Refused { what: WHAT, path: self.path.clone(), why });
        }
        guard(WHAT, &self.path, || {
            let mut txn = self.db.begin_write().map_err(told)?;
            txn.set_durability(Durability::None).map_err(told)?;
            {
                let mut about = txn.open_table(ABOUT).map_err(told)?;
                let mut bytes = read_bytes(&about)?;
                changes::write(&mut txn.open_table(STATE).map_err(told)?, changes, &mut bytes)?;
                put_applied(&mut about, to)?;
                put_bytes(&mut about, bytes)?;
            }
            txn.commit().map_err(told)
        })?;
        let view = guard(WHAT, &self.path, || View::of(&self.db, &self.path, &self.trouble))?;
        *unpoisoned(self.view.write()) = Arc::new(view);
        Ok(())
    }

    /// Returns the size of the file on the disk, and the number of bytes in all keys and values.
    pub fn size(&self) -> Result<(u64, u64), StorageError> {
        const WHAT: &str = "look at the state";
        let file = std::fs::metadata(&self.path).map_err(StorageError::io(WHAT, &self.path))?;
        let bytes = guard(WHAT, &self.path, || {
            let txn = self.db.begin_read().map_err(told)?;
            read_bytes(&txn.open_table(ABOUT).map_err(told)?)
        })?;
        Ok((file.blocks() * 512, bytes))
    }

    /// Makes all applied entries durable, and returns the position of the last one. Only the log after this position is
    /// still needed.
    pub fn checkpoint(&self) -> Result<Mark, StorageError> {
        guard("make a checkpoint of the state", &self.path, || {
            let mut txn = self.db.begin_write().map_err(told)?;
            txn.set_durability(Durability::Immediate).map_err(told)?;
            // Quick repair means that redb need not read the whole file to repair it after a crash.
            txn.set_quick_repair(true);
            let applied = {
                let mut about = txn.open_table(ABOUT).map_err(told)?;
                let applied = read_applied(&about)?;
                put_applied(&mut about, applied)?;
                applied
            };
            txn.commit().map_err(told)?;
            Ok(applied)
        })
    }
}

impl Store for State {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        self.view().get(key)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        self.view().range(from, to, max)
    }
}

#[cfg(test)]
mod tests;
