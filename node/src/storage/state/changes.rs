//! # Writing changes into the table
//!
//! Changes come sorted by key, and new objects have rising numbers. So most new keys come in long runs that fall into
//! one gap between two stored keys, and the removal of a tree deletes long runs of neighbours. The pages of such a run
//! are built once, where single changes would rebuild a leaf and its branch for each key. All other changes are written
//! one by one.
//!
//! ```text
//!   stored    [inode 7]                                   [entry 1/a]     [entry 1/m]
//!   changes             inode 8, inode 9, ... inode 900               1/f             1/x
//!                       `------------ a run -----------'              `--- singly ----'
//! ```

use super::seal::seal_in_place;
use super::why::{Why, told};
use baton_core::meta::{Key, Value, encode_key, encode_value_into};
use redb::ReadableTable;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Bound;

/// The shortest run that is worth writing at once. After a shorter one, this many changes are written one by one.
const RUN_MIN: usize = 8;

pub(super) type Table<'txn> = redb::Table<'txn, &'static [u8], &'static [u8]>;

/// An encoded key, and its new value. `None` deletes the key.
type Change<V> = (Vec<u8>, V);

/// Writes the changes in their order. `bytes` counts the bytes of all keys and values in the table.
pub(super) fn write<V: Borrow<Option<Value>>>(
    table: &mut Table<'_>,
    changes: impl IntoIterator<Item = (impl Borrow<Key>, V)>,
    bytes: &mut u64,
) -> Result<(), Why> {
    let changes = Vec::from_iter(changes.into_iter().map(|(key, value)| (encode_key(key.borrow()), value)));
    let (mut left, mut buffer) = (&changes[..], Vec::new());
    while !left.is_empty() {
        let (new, removed) = (count_new(table, left)?, count_removed(table, left)?);
        let longest = new.max(removed);
        let next;
        (next, left) = left.split_at(longest.max(RUN_MIN).min(left.len()));
        let (added, freed) = match longest {
            ..RUN_MIN => write_singly(table, next, &mut buffer)?,
            _ if longest == new => (insert_run(table, next, &mut buffer)?, 0),
            _ => (0, remove_run(table, next)?),
        };
        *bytes = (*bytes + added as u64).saturating_sub(freed as u64);
    }
    Ok(())
}

/// Returns how many of the first changes have rising keys that all fall into one gap of the table.
fn count_new<V>(table: &Table<'_>, changes: &[Change<V>]) -> Result<usize, Why> {
    let mut gap = table.lower_bound(Bound::Included(changes[0].0.as_slice())).map_err(told)?;
    let end = gap.peek_next().map_err(told)?;
    Ok(rising(changes).take_while(|(key, _)| end.as_ref().is_none_or(|(end, _)| &key[..] < end.value())).count())
}

/// Returns how many of the first changes delete rising keys, and leave no stored key between them.
fn count_removed<V: Borrow<Option<Value>>>(table: &Table<'_>, changes: &[Change<V>]) -> Result<usize, Why> {
    let deletions = || rising(changes).take_while(|(_, value)| value.borrow().is_none());
    if deletions().nth(RUN_MIN - 1).is_none() {
        return Ok(0);
    }
    let mut stored = table.lower_bound(Bound::Included(changes[0].0.as_slice())).map_err(told)?;
    let mut count = 0;
    for (key, _) in deletions() {
        match stored.peek_next().map_err(told)?.map(|(next, _)| next.value().cmp(key)) {
            Some(Ordering::Less) => break,
            Some(Ordering::Equal) => drop(stored.next().map_err(told)?),
            Some(Ordering::Greater) | None => {}
        }
        count += 1;
    }
    Ok(count)
}

/// Returns the first changes, as long as their keys rise.
fn rising<V>(changes: &[Change<V>]) -> impl Iterator<Item = &Change<V>> {
    let later = changes.array_windows().take_while(|[one, next]| one.0 < next.0).map(|[_, next]| next);
    changes.first().into_iter().chain(later)
}

/// Writes a run of keys that the table lacks, and returns the bytes added. Deletions among them have nothing to do.
fn insert_run<V: Borrow<Option<Value>>>(
    table: &mut Table<'_>,
    run: &[Change<V>],
    buffer: &mut Vec<u8>,
) -> Result<usize, Why> {
    let mut gap = table.lower_bound_mut(Bound::Included(run[0].0.as_slice())).map_err(told)?;
    let mut added = 0;
    for (key, value) in run {
        if let Some(value) = value.borrow() {
            let sealed = sealed(key, value, buffer)?;
            added += key.len() + sealed.len();
            gap.insert_before(key.as_slice(), sealed).map_err(told)?;
        }
    }
    gap.close().map_err(told)?;
    Ok(added)
}

/// Removes all keys from the first to the last one of a run, and returns the bytes freed.
fn remove_run<V>(table: &mut Table<'_>, run: &[Change<V>]) -> Result<usize, Why> {
    let mut freed = 0;
    let keeps = |key: &[u8], value: &[u8]| {
        freed += key.len() + value.len();
        false
    };
    table.retain_in(run[0].0.as_slice()..=run[run.len() - 1].0.as_slice(), keeps).map_err(told)?;
    Ok(freed)
}

/// Writes changes one by one, and returns the bytes added and the bytes freed.
fn write_singly<V: Borrow<Option<Value>>>(
    table: &mut Table<'_>,
    changes: &[Change<V>],
    buffer: &mut Vec<u8>,
) -> Result<(usize, usize), Why> {
    let (mut added, mut freed) = (0, 0);
    for (key, value) in changes {
        let old = match value.borrow() {
            Some(value) => {
                let sealed = sealed(key, value, buffer)?;
                added += key.len() + sealed.len();
                table.insert(key.as_slice(), sealed)
            }
            None => table.remove(key.as_slice()),
        };
        freed += old.map_err(told)?.map_or(0, |old| key.len() + old.value().len());
    }
    Ok((added, freed))
}

/// Returns a value as the disk has it.
fn sealed<'b>(key: &[u8], value: &Value, buffer: &'b mut Vec<u8>) -> Result<&'b [u8], Why> {
    buffer.clear();
    encode_value_into(value, buffer).map_err(|error| Why::Io(std::io::Error::other(error)))?;
    seal_in_place(key, buffer);
    Ok(buffer)
}
