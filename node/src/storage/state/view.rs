use super::seal::unseal;
use super::tables::{ABOUT, STATE, read_applied};
use super::why::{Why, told, undecoded};
use crate::storage::{Mark, StorageError};
use baton_core::meta::{CodecError, Fault, Key, Store, Value, decode_key, decode_value, encode_key};
use baton_core::view::{Base, Freeze};
use redb::{Database, ReadOnlyTable, ReadableDatabase, ReadableTable};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The reasons why reads fail.
#[derive(Default)]
pub(super) struct Trouble {
    pub(super) damage: OnceLock<String>,
    pub(super) later: OnceLock<CodecError>,
    pub(super) failed: AtomicBool,
}

/// A consistent snapshot of the state. redb cannot reuse the pages of a view while the view lives, so drop each view
/// soon.
pub struct View {
    pub(super) table: ReadOnlyTable<&'static [u8], &'static [u8]>,
    applied: Mark,
    trouble: Arc<Trouble>,
    pub(super) path: PathBuf,
    /// Keeps the database open, which may be replaced by another one meanwhile. It is dropped after the table.
    _db: Arc<Database>,
}

impl View {
    pub(super) fn of(db: &Arc<Database>, path: &Path, trouble: &Arc<Trouble>) -> Result<View, Why> {
        let txn = db.begin_read().map_err(told)?;
        let applied = read_applied(&txn.open_table(ABOUT).map_err(told)?)?;
        let table = txn.open_table(STATE).map_err(told)?;
        Ok(View { table, applied, trouble: trouble.clone(), path: path.to_owned(), _db: db.clone() })
    }

    pub fn applied(&self) -> Mark {
        self.applied
    }

    fn read(&self, key: &Key) -> Result<Option<Value>, Why> {
        let name = encode_key(key);
        let Some(found) = self.table.get(name.as_slice()).map_err(told)? else { return Ok(None) };
        decode_value(unseal(&name, found.value())?).map(Some).map_err(undecoded)
    }

    fn read_range(
        &self,
        from: &Key,
        to: &Key,
        max: usize,
        is_hidden: &mut dyn FnMut(&Key) -> bool,
    ) -> Result<Vec<(Key, Value)>, Why> {
        let (from, to) = (encode_key(from), encode_key(to));
        let mut pairs = Vec::new();
        for pair in self.table.range(from.as_slice()..to.as_slice()).map_err(told)? {
            if pairs.len() >= max {
                break;
            }
            let (name, value) = pair.map_err(told)?;
            let key = decode_key(name.value()).map_err(undecoded)?;
            if !is_hidden(&key) {
                let value = decode_value(unseal(name.value(), value.value())?).map_err(undecoded)?;
                pairs.push((key, value));
            }
        }
        Ok(pairs)
    }

    /// Runs a read. If the read fails, logs and keeps the reason, and returns `None`.
    fn or_damage<T>(&self, read: impl FnOnce() -> Result<T, Why>) -> Option<T> {
        let why = match catch_unwind(AssertUnwindSafe(read)) {
            Ok(Ok(answer)) => return Some(answer),
            Ok(Err(Why::Failed)) => {
                self.trouble.failed.store(true, Ordering::SeqCst);
                tracing::error!(path = %self.path.display(), "the state cannot be read: an earlier write to it failed");
                return None;
            }
            Ok(Err(Why::Later(why))) => {
                let path = self.path.clone();
                tracing::error!("{}", StorageError::Later { path, why: why.clone() });
                let _first = self.trouble.later.set(why);
                return None;
            }
            Ok(Err(why)) => why.to_string(),
            Err(_) => "its pages contradict each other".to_owned(),
        };
        let _ = self.trouble.damage.set(why.clone());
        tracing::error!("{}", StorageError::damaged("read the state", &self.path, why));
        None
    }
}

impl Store for View {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        self.or_damage(|| self.read(key)).ok_or_else(|| Fault::Key(key.clone()))
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        self.range_below(from, to, max, &mut |_| false)
    }
}

impl Freeze for View {
    fn freeze(self: Arc<Self>) -> Base {
        self
    }

    fn range_below(
        &self,
        from: &Key,
        to: &Key,
        max: usize,
        is_hidden: &mut dyn FnMut(&Key) -> bool,
    ) -> Result<Vec<(Key, Value)>, Fault> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.or_damage(|| self.read_range(from, to, max, is_hidden))
            .ok_or_else(|| Fault::Range(from.clone(), to.clone()))
    }
}
