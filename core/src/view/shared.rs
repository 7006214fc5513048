//! The state, shared between the machine, which changes it, and other threads, which answer questions from it.

use super::answers::Asking;
use super::{Base, View};
use crate::meta::{Fault, Key, Query, Store, Value};
use crate::session::Reply;
use crate::types::{AccessList, Cred, NodeId, Space};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// The view, and how new it is.
pub(crate) struct Shared {
    view: RwLock<View>,
    /// The time, on the monotonic clock, until which this node certainly has the latest state; 0 if that is not
    /// certain.
    reads_until: AtomicU64,
    /// The state is as of this entry and this term, or newer.
    applied: AtomicU64,
    applied_term: AtomicU64,
    /// The last merge that was applied since the start.
    merged: AtomicU64,
    followed_us: AtomicU64,
}

impl Shared {
    pub(crate) fn new(base: Base, applied: (u64, u64)) -> Arc<Shared> {
        Arc::new(Shared {
            view: RwLock::new(View::new(base)),
            reads_until: AtomicU64::new(0),
            applied: AtomicU64::new(applied.0),
            applied_term: AtomicU64::new(applied.1),
            merged: AtomicU64::new(0),
            followed_us: AtomicU64::new(0),
        })
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, View> {
        self.view.read().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.view.write().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    pub(crate) fn has_applied(&self, (index, term): (u64, u64)) {
        self.applied.store(index, Ordering::SeqCst);
        self.applied_term.store(term, Ordering::SeqCst);
    }

    pub(crate) fn has_merged(&self, number: u64) {
        self.merged.fetch_max(number, Ordering::SeqCst);
    }

    pub(crate) fn has_followed_for(&self, micros: u64) {
        self.followed_us.fetch_add(micros, Ordering::SeqCst);
    }

    pub(crate) fn allow_reads_until(&self, until: u64) {
        self.reads_until.store(until, Ordering::SeqCst);
    }

    pub(crate) fn may_read(&self, now: u64) -> bool {
        now < self.reads_until.load(Ordering::SeqCst)
    }
}

/// A handle with which any thread reads the state, without the machine. While this node's leadership lasts, a reader
/// also answers programs' questions.
#[derive(Clone)]
pub struct Reader(pub(crate) Arc<Shared>);

impl Reader {
    /// Returns the answer, or `None` if this node may not have the latest state. Then the machine must be asked.
    /// `clock` is read again after the state: the answer counts only if the lease was still valid then.
    pub fn ask(&self, clock: impl Fn() -> u64, cred: &Cred, query: &Query) -> Option<Reply> {
        if !self.0.may_read(clock()) || matches!(query, Query::GetTerms(_)) {
            return None;
        }
        let reply = Asking::new(&self.0.read(), None).answer(cred, query, &mut 0).ok()?;
        self.0.may_read(clock()).then_some(reply)
    }

    /// Returns the last applied entry. The state that is read afterwards is as of this entry, or newer.
    pub fn applied(&self) -> u64 {
        self.0.applied.load(Ordering::SeqCst)
    }

    /// Returns the term in which the last applied entry, or a newer one, was proposed.
    pub(crate) fn applied_term(&self) -> u64 {
        self.0.applied_term.load(Ordering::SeqCst)
    }

    pub(crate) fn merged(&self) -> u64 {
        self.0.merged.load(Ordering::SeqCst)
    }

    /// Returns the time for which the state has followed the cluster's log. This clock stands still while the node is
    /// frozen, cut off, or fetching a snapshot.
    pub(crate) fn followed_us(&self) -> u64 {
        self.0.followed_us.load(Ordering::SeqCst)
    }

    /// Returns the access list, as far as this node has applied it.
    pub fn access(&self) -> Arc<AccessList> {
        self.0.read().access.clone()
    }

    /// Returns the space on the disks of nodes that reported it lately, as far as this node knows.
    pub fn spaces(&self) -> BTreeMap<NodeId, Space> {
        self.0.read().spaces.clone()
    }

    /// Reads the state as far as this node has applied it. This is for checks and repairs, not for answers to programs.
    /// Meanwhile, the machine has to wait if it wants to change the state.
    pub fn with_state<T>(&self, look: impl FnOnce(&dyn Store) -> T) -> T {
        look(&*self.0.read())
    }

    /// Calls `look` for each record between two keys, until `look` returns false. Only `at_once` records are read at a
    /// time, each part as it is at that moment, so the machine never waits for long.
    pub(crate) fn walk(
        &self,
        mut from: Key,
        to: &Key,
        at_once: usize,
        mut look: impl FnMut(Key, Value) -> Result<bool, Fault>,
    ) -> Result<(), Fault> {
        loop {
            let mut part = self.with_state(|state| state.range(&from, to, at_once + 1))?;
            let next = if part.len() > at_once { part.pop() } else { None };
            for (key, value) in part {
                if !look(key, value)? {
                    return Ok(());
                }
            }
            match next {
                Some((key, _)) => from = key,
                None => return Ok(()),
            }
        }
    }
}
