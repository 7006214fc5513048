//! # Directories that the kernel cannot move
//!
//! Another mount may move a directory that is in use here. The kernel cannot forget such a directory, so it has to
//! move it when a lookup shows the new place. That needs the lock of all renames, so the lookup of a `rename` fails with
//! ESTALE. The kernel then releases its locks and begins the system call once more, with a check of the permissions.
//! The mount uses that moment:
//!
//! ```text
//!   program:  lock, LOOKUP y/a, ESTALE, unlock | GETATTR y ................... | lock, LOOKUP y/a, RENAME
//!   mount:                                     | stat y/a: the kernel moves it |
//! ```
//! Invariants:
//! * the kernel may not keep the new parent's attributes until the thread that has found the directory asks for them;
//! * only that query waits, before it begins, and for a limited time;
//! * the mount takes no lock if the program's lookup has succeeded, because the program may still have its own.

use super::hold::hold;
use super::inode::Inodes;
use super::procfs::poll;
use super::refresh::Refresher;
use super::{Caller, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::meta::ops::{Lookup, LookupName};
use baton_core::meta::{Answer, Query};
use baton_core::mount::{Call, Done};
use baton_core::types::{Ino, Name};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The longest wait for the program's query, and then for the mount's lookup.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct Moves {
    caller: Arc<dyn Caller>,
    refresher: Arc<Refresher>,
    inodes: Arc<Inodes>,
    /// The last move that each thread has found.
    found: Mutex<BTreeMap<u32, Move>>,
}

struct Move {
    directory: Ino,
    parent: Ino,
    name: Name,
    found_at: Instant,
}

impl Moves {
    pub(super) fn new(caller: Arc<dyn Caller>, refresher: Arc<Refresher>, inodes: Arc<Inodes>) -> Moves {
        Moves { caller, refresher, inodes, found: Mutex::default() }
    }

    /// Notes that a lookup is about to show a directory in a new place.
    pub(super) fn note(&self, who: Who, lookup: Lookup, directory: Ino) {
        let Lookup { dir: parent, name: LookupName::Name(name) } = lookup else { return };
        if self.inodes.can_open() && who.thread().is_some() && !self.inodes.is_own(who.pid) {
            self.found().insert(who.pid, Move { directory, parent, name, found_at: Instant::now() });
            // Other queries may have passed since the machine's own notice. The kernel now drops their answers.
            self.caller.forget_at_once(parent);
        }
    }

    /// Passes a call on. A query for a new parent's attributes waits until the kernel has moved the directory.
    pub(super) fn call(self: &Arc<Self>, who: Who, call: Call, done: OnDone) {
        let shows_attrs = matches!(call, Call::Ask(Query::Lookup(_) | Query::GetAttr(_) | Query::ReadDir(_)));
        if !shows_attrs || self.found().is_empty() {
            return self.refresher.call(who, call, done);
        }
        let (this, done) = (self.clone(), self.clone().keep_no_new_parent(done));
        let Some(found) = self.take(who, &call) else { return self.refresher.call(who, call, done) };
        hold(move |may_wait| {
            let inodes = this.inodes.clone();
            if may_wait && let Ok(moving) = this.inodes.on_thread(move || found.carry_out(&inodes)) {
                poll(PATIENCE, || moving.is_finished().then_some(()));
            }
            this.refresher.call(who, call, done);
        });
    }

    fn keep_no_new_parent(self: Arc<Self>, done: OnDone) -> OnDone {
        Box::new(move |outcome, mut kept| {
            let parents = Vec::from_iter(self.found().values().map(|found| found.parent));
            match &outcome {
                Ok(Done::Answer(Answer::Attr(attr))) if parents.contains(&attr.ino) => kept.attr = None,
                Ok(Done::Answer(Answer::Listing { entries, .. })) => {
                    kept.subdirectories &= !entries.iter().any(|entry| parents.contains(&entry.ino));
                }
                _ => {}
            }
            done(outcome, kept);
        })
    }

    /// Removes the move for which a call has to wait.
    fn take(&self, who: Who, call: &Call) -> Option<Move> {
        let Call::Ask(Query::GetAttr(get)) = call else { return None };
        let mut found = self.found();
        if found.get(&who.pid)?.parent == get.ino { found.remove(&who.pid) } else { None }
    }

    fn found(&self) -> MutexGuard<'_, BTreeMap<u32, Move>> {
        let mut found = unpoisoned(self.found.lock());
        found.retain(|_, found| found.found_at.elapsed() < PATIENCE);
        found
    }
}

impl Move {
    /// Makes the kernel move the directory, if it still has it under another parent.
    fn carry_out(&self, inodes: &Inodes) -> io::Result<()> {
        let (directory, parent) = (inodes.open(self.directory)?, inodes.open(self.parent)?);
        if directory.look_up(b"..")? != parent.look_up(b".")? {
            // The kernel also gives up while other programs rename something, or change the old parent.
            poll(PATIENCE, || (parent.look_up(self.name.as_bytes()) != Err(Errno::STALE)).then_some(()));
        }
        Ok(())
    }
}
