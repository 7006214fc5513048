//! The [`Store`] that operations read from, and the reasons for which they stop.

use super::{Entry, Key, Value};
use crate::types::{Errno, Ino, Name};
use std::collections::BTreeMap;

/// A part of the state that the store lacks. The caller must fetch this part before the operation can run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    Key(Key),
    Range(Key, Key),
}

/// The reason why an operation stopped early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The operation failed with a POSIX error.
    Errno(Errno),
    /// The store lacks a part of the state. The caller fetches this part and starts the operation again.
    Fault(Fault),
    /// The answer depends on the caller's supplementary groups, which were not looked up.
    NeedGroups,
}

impl From<Errno> for Stop {
    fn from(errno: Errno) -> Stop {
        Stop::Errno(errno)
    }
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Stop {
        Stop::Fault(fault)
    }
}

pub type Run<T> = Result<T, Stop>;

/// A sorted map that may be incomplete.
pub trait Store {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault>;

    /// Returns at most `max` pairs with `from <= key < to`, in order.
    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault>;

    /// Returns the entry of a name, if the directory has one.
    fn find_entry(&self, dir: Ino, name: &Name) -> Result<Option<Entry>, Fault> {
        Ok(match self.get(&Key::Entry(dir, name.clone()))? {
            Some(Value::Entry(entry)) => Some(entry),
            _ => None,
        })
    }
}

/// A complete store in memory: the reference for the others, and the store of the tests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory(pub BTreeMap<Key, Value>);

impl Memory {
    pub fn apply(&mut self, changes: impl IntoIterator<Item = (Key, Option<Value>)>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
    }
}

impl Store for Memory {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        Ok(self.0.get(key).cloned())
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        if from >= to {
            return Ok(Vec::new());
        }
        Ok(self.0.range(from.clone()..to.clone()).take(max).map(|(k, v)| (k.clone(), v.clone())).collect())
    }
}
