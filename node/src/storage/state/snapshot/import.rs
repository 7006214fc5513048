use super::{Pair, Part, Total};
use crate::storage::state::State;
use crate::storage::state::leftover::{self, Leftover, beside};
use crate::storage::state::seal::unseal;
use crate::storage::state::tables::{
    ABOUT, FORMAT, IMPORTED_OVER_KEY, STATE, of_this_format, prepare, put_about, put_applied, put_bytes,
};
use crate::storage::state::why::{guard, open_error, told};
use crate::storage::{Mark, StorageError, sync_folder};
use baton_core::meta::{CodecError, Value, decode_key, decode_value};
use baton_core::protocol::Written;
use baton_proto::SPEAKS;
use redb::{Database, Durability};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::ops::Bound;
use std::path::{Path, PathBuf};

/// The size of the new database's cache during the import.
const CACHE_BYTES: usize = 32 * 1024 * 1024;

/// A snapshot that is being received.
pub struct Import {
    path: PathBuf,
    beside: PathBuf,
    db: Database,
    total: Total,
    applied: Option<Mark>,
    last: Vec<u8>,
    ended: bool,
    /// Declared after the database, so that the database is closed first.
    leftover: Leftover,
}

impl Import {
    /// Begins a new state in a file next to the one at `path`, which stays unchanged.
    pub fn begin(path: &Path) -> Result<Import, StorageError> {
        let beside = beside(path);
        leftover::remove(path)?;
        let db = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create(&beside)
            .map_err(|error| open_error(&beside, error))?;
        guard("write the state", &beside, || prepare(&db))?;
        let (path, leftover) = (path.to_owned(), Leftover(beside.clone()));
        let (total, last) = (Total::default(), Vec::new());
        Ok(Import { path, beside, db, total, applied: None, last, ended: false, leftover })
    }

    /// Adds the next part. After an error, the import cannot go on.
    pub fn add(&mut self, part: Part) -> Result<(), StorageError> {
        match (part, self.applied, self.ended) {
            (Part::Start { format: FORMAT, applied }, None, false) => {
                self.applied = Some(applied);
                Ok(())
            }
            (Part::Start { format, .. }, None, false) => of_this_format(&self.path, format),
            (Part::Pairs(pairs), Some(_), false) => self.add_pairs(&pairs),
            (Part::End { pairs, sum }, Some(_), false) if (self.total.pairs, self.total.sum) == (pairs, sum) => {
                self.ended = true;
                Ok(())
            }
            (Part::End { .. }, Some(_), false) => Err(self.bad("a part of it is missing")),
            _ => Err(self.bad("its parts come in the wrong order")),
        }
    }

    fn add_pairs(&mut self, pairs: &[Pair]) -> Result<(), StorageError> {
        for (key, value) in pairs {
            if *key <= self.last {
                return Err(self.bad("its keys are out of order"));
            }
            self.last.clone_from(key);
            let value = unseal(key, value).map_err(|why| self.bad(why))?;
            decode_key(key).map_err(|why| self.undecoded(why))?;
            if let Value::Version(found) = decode_value(value).map_err(|why| self.undecoded(why))? {
                let unspoken = |why| StorageError::Unspoken { path: self.path.clone(), why };
                SPEAKS.can_use(Written::State, found).map_err(unspoken)?;
            }
        }
        self.total.add(pairs);
        guard("write the state", &self.beside, || {
            let mut txn = self.db.begin_write().map_err(told)?;
            txn.set_durability(Durability::None).map_err(told)?;
            {
                let mut table = txn.open_table(STATE).map_err(told)?;
                let mut end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded).map_err(told)?;
                for (key, value) in pairs {
                    end.insert_before(key.as_slice(), value.as_slice()).map_err(told)?;
                }
                end.close().map_err(told)?;
            }
            txn.commit().map_err(told)
        })
    }

    /// Makes the new state durable, without replacing the old one yet. `over` is the log's lasting index, if the log is
    /// to be reset to the new state next.
    pub fn seal(self, over: Option<u64>) -> Result<Sealed, StorageError> {
        let applied = match self.applied {
            Some(applied) if self.ended => applied,
            _ => return Err(self.bad("its end is missing")),
        };
        guard("write the state", &self.beside, || {
            let mut txn = self.db.begin_write().map_err(told)?;
            txn.set_durability(Durability::Immediate).map_err(told)?;
            txn.set_quick_repair(true);
            {
                let mut about = txn.open_table(ABOUT).map_err(told)?;
                put_applied(&mut about, applied)?;
                put_bytes(&mut about, self.total.bytes)?;
                if let Some(over) = over {
                    let words = [over.to_le_bytes(), applied.index.to_le_bytes()].concat();
                    put_about(&mut about, IMPORTED_OVER_KEY, &words)?;
                }
            }
            txn.commit().map_err(told)
        })?;
        drop(self.db);
        let sync = || File::open(&self.beside)?.sync_all();
        sync().map_err(StorageError::io("sync a snapshot for", &self.path))?;
        Ok(Sealed { path: self.path, beside: self.leftover })
    }

    /// Converts a decoding error. Data of a later build is not damaged, and fetching the data again would not help.
    fn undecoded(&self, why: CodecError) -> StorageError {
        if why.is_later() { StorageError::Later { path: self.path.clone(), why } } else { self.bad(why) }
    }

    fn bad(&self, why: impl ToString) -> StorageError {
        StorageError::BadSnapshot { path: self.path.clone(), why: why.to_string() }
    }
}

/// A complete and durable new state, in a file next to the old state that it will replace.
pub struct Sealed {
    path: PathBuf,
    beside: Leftover,
}

impl Sealed {
    /// Replaces the old state, and opens the new one. A reader of the old state goes on seeing the old contents. After an
    /// error, the new state may already be in place, so that writes to the old one are lost.
    pub fn take_its_place(self, cache_bytes: usize) -> Result<State, StorageError> {
        let swap = || {
            fs::rename(&self.beside.0, &self.path)?;
            sync_folder(self.path.parent().unwrap_or(Path::new(".")))
        };
        swap().map_err(StorageError::io("put a snapshot in the place of", &self.path))?;
        State::open(&self.path, cache_bytes)
    }
}

impl State {
    /// Replaces the state at `path` with a whole snapshot, by an [`Import`] of all parts.
    pub fn import(
        path: &Path,
        cache_bytes: usize,
        over: u64,
        parts: impl IntoIterator<Item = Result<Part, StorageError>>,
    ) -> Result<State, StorageError> {
        let mut import = Import::begin(path)?;
        for part in parts {
            import.add(part?)?;
        }
        import.seal(Some(over))?.take_its_place(cache_bytes)
    }

    /// Copies the state to a new file without unused room. Fails as on a full disk as soon as `has_room` returns `false`.
    pub fn copied(&self, has_room: impl Fn() -> bool) -> Result<Sealed, StorageError> {
        let mut import = Import::begin(&self.path)?;
        for part in self.export() {
            if !has_room() {
                return Err(StorageError::io("copy", &self.path)(ErrorKind::StorageFull.into()));
            }
            import.add(part?)?;
        }
        import.seal(self.imported_over())
    }
}
