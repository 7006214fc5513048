//! The database's two tables: the state, and its metadata.

use super::seal::{seal, unseal};
use super::why::{Why, damage, told};
use crate::storage::{Mark, StorageError};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use std::cmp::Ordering::{Equal, Greater, Less};
use std::path::Path;

pub(super) const STATE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("state");
pub(super) const ABOUT: TableDefinition<&str, &[u8]> = TableDefinition::new("about");
/// The format of the tables. Builds that recorded no version wrote format 1. Those builds cannot read this format, and
/// this build cannot read format 1.
pub(super) const FORMAT: u64 = 2;
pub(super) const FORMAT_KEY: &str = "format";
const APPLIED_KEY: &str = "applied";
/// The number of bytes in all keys and values.
pub(super) const BYTES_KEY: &str = "bytes";
/// The end of the log when this state was taken from another node, and the last entry in the state at that time.
pub(super) const IMPORTED_OVER_KEY: &str = "imported-over";

/// The table with the state's metadata, open for writing.
pub(super) type About<'txn> = redb::Table<'txn, &'static str, &'static [u8]>;

/// The moment at which a state was taken from another node: the log's lasting index, and the last entry in the state.
#[derive(Clone, Copy)]
pub(super) struct Imported {
    pub(super) lasting: u64,
    pub(super) applied: u64,
}

/// Creates the tables of a new database. In a database from an older build that kept no count of its bytes, counts the
/// bytes.
pub(super) fn prepare(db: &Database) -> Result<(), Why> {
    {
        let txn = db.begin_read().map_err(told)?;
        match txn.open_table(ABOUT) {
            Ok(about) if about.get(BYTES_KEY).map_err(told)?.is_some() => return Ok(()),
            Ok(_) => {
                let bytes = count_bytes(&txn.open_table(STATE).map_err(told)?)?;
                let txn = db.begin_write().map_err(told)?;
                put_bytes(&mut txn.open_table(ABOUT).map_err(told)?, bytes)?;
                return txn.commit().map_err(told);
            }
            Err(redb::TableError::TableDoesNotExist(_)) => {}
            Err(error) => return Err(told(error)),
        }
    }
    let txn = db.begin_write().map_err(told)?;
    txn.open_table(STATE).map_err(told)?;
    {
        let mut about = txn.open_table(ABOUT).map_err(told)?;
        put_about(&mut about, FORMAT_KEY, &FORMAT.to_le_bytes())?;
        put_applied(&mut about, Mark::default())?;
        put_bytes(&mut about, 0)?;
    }
    txn.commit().map_err(told)
}

pub(super) fn put_about(about: &mut About, key: &str, value: &[u8]) -> Result<(), Why> {
    let sealed = seal(key.as_bytes(), value);
    about.insert(key, sealed.as_slice()).map_err(told)?;
    Ok(())
}

pub(super) fn put_applied(about: &mut About, applied: Mark) -> Result<(), Why> {
    let mut value = applied.index.to_le_bytes().to_vec();
    value.extend(applied.term.to_le_bytes());
    put_about(about, APPLIED_KEY, &value)
}

pub(super) fn put_bytes(about: &mut About, bytes: u64) -> Result<(), Why> {
    put_about(about, BYTES_KEY, &bytes.to_le_bytes())
}

pub(super) fn read_bytes(table: &impl ReadableTable<&'static str, &'static [u8]>) -> Result<u64, Why> {
    read_about(table, BYTES_KEY).map(|[bytes]| bytes)
}

pub(super) fn of_this_format(path: &Path, found: u64) -> Result<(), StorageError> {
    let (path, known) = (path.to_owned(), FORMAT);
    match found.cmp(&FORMAT) {
        Less => Err(StorageError::Older { path, found, known }),
        Greater => Err(StorageError::Newer { path, found, known }),
        Equal => Ok(()),
    }
}

/// Counts the bytes of all keys and values, for a state that an older build wrote.
fn count_bytes(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<u64, Why> {
    let mut bytes = 0;
    for pair in table.iter().map_err(told)? {
        let (key, value) = pair.map_err(told)?;
        bytes += (key.value().len() + value.value().len()) as u64;
    }
    Ok(bytes)
}

/// Reads an item of the state's metadata, as numbers.
fn read_about<const N: usize>(
    table: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &str,
) -> Result<[u64; N], Why> {
    let found = table.get(key).map_err(told)?.ok_or_else(|| damage(format!("it has no '{key}'")))?;
    let bytes = unseal(key.as_bytes(), found.value())?;
    let mut words = [0; N];
    if bytes.len() != 8 * N {
        return Err(damage(format!("its '{key}' has the wrong length")));
    }
    for (word, bytes) in words.iter_mut().zip(bytes.as_chunks().0) {
        *word = u64::from_le_bytes(*bytes);
    }
    Ok(words)
}

pub(super) fn read_applied(table: &impl ReadableTable<&'static str, &'static [u8]>) -> Result<Mark, Why> {
    let [index, term] = read_about(table, APPLIED_KEY)?;
    Ok(Mark { index, term })
}

/// Reads the state's format and, if the state was taken from another node, the moment of that import.
pub(super) fn read_words(db: &Database) -> Result<(u64, Option<Imported>), Why> {
    let txn = db.begin_read().map_err(told)?;
    let table = txn.open_table(ABOUT).map_err(told)?;
    let [format] = read_about(&table, FORMAT_KEY)?;
    let was_imported = table.get(IMPORTED_OVER_KEY).map_err(told)?.is_some();
    let over = was_imported.then(|| read_about(&table, IMPORTED_OVER_KEY)).transpose()?;
    Ok((format, over.map(|[lasting, applied]| Imported { lasting, applied })))
}
