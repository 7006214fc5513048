//! # One commit for all threads that wait in `fsync`
//!
//! The kernel locks a file for each `fsync`, so the mount hears of only one call at a time. The others wait for that
//! lock, and new writes slip in between them. Each call would then wait for a commit of writes that are younger than
//! the call itself. So an observer looks in `/proc` for the waiting threads, and syncs on their behalf:
//!
//! ```text
//!   thread A:  fsync --FSYNC--------------- ok, write
//!   thread B:    fsync, waits for the lock ........... --FSYNC-- ok at once
//!   observer:              sees B -- Sync -- B gets a receipt
//! ```
//! This helps only with `parallel_writes`. Otherwise most threads wait in `write`.
//!
//! Invariants:
//! * a thread gets a receipt only for a successful sync that began after the thread was seen in its call;
//! * any call of the thread voids its receipt, and an observation under way;
//! * so does the end of a write of mapped pages, because the kernel writes these as a part of `fsync`;
//! * an observed call sends its FSYNC, unless its thread is killed. After a failed write of mapped pages the kernel may
//!   fail a call by itself, so the observations end for good;
//! * no request waits for the observer. Reading `/proc` may wait for a program that waits for this mount.

mod observer;
mod threads;

use super::{Caller, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::mount::Call;
use baton_core::types::Ino;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Instant;
use threads::Threads;

/// The most files that wait for the observer. It misses further ones.
const FILES_MAX: usize = 16;

#[derive(Default)]
pub(super) struct GroupCommit {
    threads: Mutex<Threads>,
    observer: OnceLock<SyncSender<(Who, Ino)>>,
}

impl GroupCommit {
    /// Starts the observer for the mount with this device, given as `major:minor`. It ends with the mount.
    pub(super) fn observe(self: &Arc<Self>, caller: Arc<impl Caller>, device: String) -> std::io::Result<()> {
        let (group, (tell, told)) = (Arc::downgrade(self), sync_channel(FILES_MAX));
        let _already = self.observer.set(tell);
        let observe = move || {
            while let (Ok((who, file)), Some(group)) = (told.recv(), group.upgrade()) {
                group.sync_for_others(&*caller, who, &device, file);
            }
        };
        std::thread::Builder::new().name("baton-fsync".into()).spawn(observe).map(drop)
    }

    fn sync_for_others(self: &Arc<Self>, caller: &impl Caller, who: Who, device: &str, file: Ino) {
        let mut waiting = Vec::from_iter(self.threads().others(who, file));
        waiting.retain(|other| observer::waits_to_sync(other.thread, device, file));
        if waiting.is_empty() {
            return;
        }
        let group = Arc::downgrade(self);
        let done = move |outcome, _kept| {
            if let (Ok(_), Some(group)) = (outcome, group.upgrade()) {
                group.threads().give_receipts(&waiting);
            }
        };
        // A sync of the file itself could use up the report of a loss, which is meant for a program.
        caller.call(Who { pid: 0, ..who }, Call::Sync { ino: Ino::NOWHERE }, Box::new(done));
    }

    /// Notes an FSYNC, and returns whether all changes before its call are durable, or lost with a session.
    pub(super) fn begin_sync(&self, who: Who, file: Ino) -> bool {
        let mut threads = self.threads();
        let has_receipt = threads.syncs(who, file, Instant::now());
        let has_company = !has_receipt && threads.others(who, file).next().is_some();
        drop(threads);
        if has_company && let Some(observer) = self.observer.get() {
            let _missed = observer.try_send((who, file));
        }
        has_receipt
    }

    /// Notes a call, and returns the function for its end.
    pub(super) fn watch(self: &Arc<Self>, who: Who, call: &Call, done: OnDone) -> OnDone {
        self.threads().asks(who);
        let &Call::Write { ino, mapped: true, .. } = call else { return done };
        let group = self.clone();
        Box::new(move |outcome, kept| {
            group.threads().wrote_pages(ino, outcome.is_ok());
            done(outcome, kept);
        })
    }

    fn threads(&self) -> MutexGuard<'_, Threads> {
        unpoisoned(self.threads.lock())
    }
}
