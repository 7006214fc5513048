//! A state store for tests, which counts its reads.

use super::{Base, Freeze};
use crate::meta::{Fault, Key, Memory, Store, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub(super) struct Watched {
    pub(super) state: Memory,
    /// The most locks that one search has found.
    pub(super) most: AtomicUsize,
    /// The reads of single keys, and those of sessions' records among them.
    pub(super) reads: AtomicUsize,
    pub(super) sessions: AtomicUsize,
    /// The keys that all searches have passed.
    pub(super) passed: AtomicUsize,
}

impl Store for Watched {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.sessions.fetch_add(usize::from(matches!(key, Key::Session(_))), Ordering::Relaxed);
        self.state.get(key)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        self.range_below(from, to, max, &mut |_| false)
    }
}

impl Freeze for Watched {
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
        let found = self.state.range_below(from, to, max, &mut |key| {
            self.passed.fetch_add(1, Ordering::Relaxed);
            is_hidden(key)
        })?;
        let locks = |(_, value): &(Key, Value)| if let Value::Locks(locks) = value { locks.held.len() } else { 0 };
        self.most.fetch_max(found.iter().map(locks).sum(), Ordering::Relaxed);
        Ok(found)
    }
}
