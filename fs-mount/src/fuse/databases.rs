//! # Databases that only one mount may have open at a time
//!
//! The processes of SQLite in WAL mode, and those of LMDB, share their memory through a mapped file. Each kernel has its
//! own pages of that file, so processes on two mounts would overwrite each other's commits without any error.
//!
//! A mount hears nothing of a mapping. But each of these processes locks one byte of the file before it maps it. So the
//! mount takes a lock of its own first, the *guard*:
//!
//! ```text
//!   mount A:  guard, lock byte 128 of app.db-shm ....... the last process closes the file: the guard ends
//!   mount B:       guard refused: the byte seems locked, and SQLite tries again ............................ guard, lock
//! ```
//! Invariants:
//! * a mount's programs get that byte only under its guard, and only a request that can find the byte free takes the
//!   guard. So the first program after a change of mounts rebuilds the shared memory, as after a reboot;
//! * the guard lasts until the kernel has released the file, which comes after its last mapping and its last page;
//! * the mount also locks the files that get the commits, so that they take no writes after it has lost its session.

use super::moves::Moves;
use super::refresh::Refresher;
use super::{Kept, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::limits::FILE_SIZE_MAX;
use baton_core::meta::locks::{FileLock, LockKind, LockOwner};
use baton_core::meta::ops::{Create, Link, Lookup, LookupName, Mknod};
use baton_core::meta::{Answer, Op, Query};
use baton_core::mount::{Call, Done, Handle};
use baton_core::types::{Errno, Ino, Name, SessionId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The owner of the mount's own locks, and their byte. No program's lock reaches that far.
const OWNER: u64 = u64::MAX;
const OWN_BYTE: u64 = FILE_SIZE_MAX + 1;
/// The most files in each half of [`Files`]. A program's lock comes within about a second of the lookup.
const FILES_MAX: usize = 16_384;
const WARN_EVERY: Duration = Duration::from_secs(60);

/// A kind of database, as a mount sees it.
struct Engine {
    /// The byte of the mapped file that each process keeps locked.
    byte: u64,
    /// Whether a process waits for the guard. SQLite tries again by itself, and LMDB does not.
    waits: bool,
    advice: &'static str,
}

static SQLITE: Engine = Engine {
    byte: 128,
    waits: false,
    advice: "SQLite in WAL mode works on one mount at a time. Share the database with `PRAGMA journal_mode=DELETE`",
};
static LMDB: Engine = Engine {
    byte: 0,
    waits: true,
    advice: "LMDB works on one mount at a time, so a program waits. If nobody writes, open the database with MDB_NOLOCK",
};

/// The purpose of a file in its database.
enum Role {
    Memory(&'static Engine),
    Commits,
}

fn role_of(name: &Name) -> Option<Role> {
    let ends_with = |ends: &[&str]| ends.iter().any(|end| name.as_bytes().ends_with(end.as_bytes()));
    if ends_with(&["-shm"]) {
        Some(Role::Memory(&SQLITE))
    } else if ends_with(&["lock.mdb", "mdb-lock"]) {
        Some(Role::Memory(&LMDB))
    } else {
        ends_with(&["-wal", "mdb"]).then_some(Role::Commits)
    }
}

/// The mapped file of a database.
#[derive(Clone)]
struct Memory {
    ino: Ino,
    name: Name,
    engine: &'static Engine,
}

/// The files that the kernel has lately got under such names.
#[derive(Default)]
struct Files {
    newer: HashMap<Ino, Name>,
    older: HashMap<Ino, Name>,
    /// The file of commits that each thread has last opened for reading only.
    read_by: HashMap<u32, Ino>,
}

pub(super) struct Databases {
    moves: Arc<Moves>,
    refresher: Arc<Refresher>,
    is_read_only: bool,
    files: Mutex<Files>,
    warned: Mutex<Option<Instant>>,
}

impl Databases {
    pub(super) fn new(moves: Arc<Moves>, refresher: Arc<Refresher>, is_read_only: bool) -> Databases {
        Databases { moves, refresher, is_read_only, files: Mutex::default(), warned: Mutex::default() }
    }

    /// Passes a call on, with the mount's own locks if it needs any.
    pub(super) fn call(self: &Arc<Self>, who: Who, call: Call, mut done: OnDone) {
        if let Some(memory) = self.memory_locked_by(&call) {
            return self.clone().guard(who, memory, call, done);
        }
        if self.opens_commits(&call) {
            match call {
                Call::Open { ino, write: false, .. } => self.note_reader(who, ino),
                _ => done = self.clone().lock_opened(who, done),
            }
        }
        if let Some(name) = name_in(&call).filter(|name| role_of(name).is_some()) {
            done = self.clone().note_found(name.clone(), done);
        } else if matches!(call, Call::Ask(Query::ReadDir(_))) {
            done = self.clone().note_listed(done);
        }
        self.moves.call(who, call, done);
    }

    fn memory_locked_by(&self, call: &Call) -> Option<Memory> {
        let &(Call::Lock { ino, start, end, .. } | Call::GetLock { ino, start, end, .. }) = call else { return None };
        let name = self.name_of(ino)?;
        let Role::Memory(engine) = role_of(&name)? else { return None };
        (start == engine.byte && end == start).then_some(Memory { ino, name, engine })
    }

    fn opens_commits(&self, call: &Call) -> bool {
        let role = match call {
            Call::Open { ino, .. } => self.name_of(*ino).and_then(|name| role_of(&name)),
            Call::Create(Create { name, write: true, .. }) => role_of(name),
            _ => None,
        };
        matches!(role, Some(Role::Commits))
    }

    /// Runs a call if the mount has the guard or can get it. Otherwise the call finds its byte locked.
    fn guard(self: Arc<Self>, who: Who, memory: Memory, call: Call, done: OnDone) {
        let (ino, moves, exclusive) = (memory.ino, self.moves.clone(), !self.is_read_only);
        let is_shared = matches!(call, Call::Lock { exclusive: false, .. });
        let wait = memory.engine.waits && matches!(call, Call::Lock { exclusive: true, .. });
        if wait {
            let (this, memory) = (self.clone(), memory.clone());
            let warn = move |found, _kept| {
                if let Ok(Done::Answer(Answer::LockedBy(Some(_)))) = found {
                    this.warn(&memory);
                }
            };
            moves.call(who, look_for_guard(ino, Some(exclusive)), Box::new(warn));
        }
        let decide = move |guarded, kept: Kept| match guarded {
            Ok(Done::Answer(Answer::LockedBy(None))) | Err(Errno::EAGAIN) => {
                self.warn(&memory);
                done(as_if_locked(&call), kept);
            }
            Ok(_) => self.go_on(who, call, done),
            Err(errno) => done(Err(errno), kept),
        };
        if is_shared {
            return moves.call(who, look_for_guard(ino, None), Box::new(decide));
        }
        // Mounts that only read share the guard. A guest's rights may have become read-only at any time.
        let next = moves.clone();
        let or_shared = move |taken, kept| match taken {
            Err(Errno::EROFS) => next.call(who, own_lock(ino, false, wait), Box::new(decide)),
            taken => decide(taken, kept),
        };
        moves.call(who, own_lock(ino, exclusive, wait), Box::new(or_shared));
    }

    /// Passes a call on under the guard. A reader of LMDB has opened its data before, and maps them next without asking
    /// for their size, which the last mount may have raised.
    fn go_on(self: Arc<Self>, who: Who, call: Call, done: OnDone) {
        let data = unpoisoned(self.files.lock()).read_by.remove(&who.pid);
        match data {
            Some(ino) => self.refresher.clone().update_size(who, ino, move || self.moves.call(who, call, done)),
            None => self.moves.call(who, call, done),
        }
    }

    /// Returns the function for the end of an open, which first locks the file. The open stands even if that fails.
    fn lock_opened(self: Arc<Self>, who: Who, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| match &outcome {
            Ok(Done::Opened { attr, .. }) => {
                let lock = own_lock(attr.ino, false, false);
                self.moves.call(who, lock, Box::new(move |_locked, _| done(outcome, kept)));
            }
            _ => done(outcome, kept),
        })
    }

    fn warn(&self, Memory { name, engine, .. }: &Memory) {
        let mut warned = unpoisoned(self.warned.lock());
        if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned = Some(Instant::now());
            tracing::warn!("another mount has {name} open. {}", engine.advice);
        }
    }

    fn note_found(self: Arc<Self>, name: Name, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            if let Ok(Done::Answer(Answer::Attr(attr)) | Done::Opened { attr, .. }) = &outcome {
                self.note(attr.ino, name);
            }
            done(outcome, kept);
        })
    }

    fn note_listed(self: Arc<Self>, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            if let Ok(Done::Answer(Answer::Listing { entries, .. })) = &outcome {
                for entry in entries.iter().filter(|entry| role_of(&entry.name).is_some()) {
                    self.note(entry.ino, entry.name.clone());
                }
            }
            done(outcome, kept);
        })
    }

    fn note(&self, ino: Ino, name: Name) {
        let mut files = unpoisoned(self.files.lock());
        if files.newer.len() == FILES_MAX {
            files.older = std::mem::take(&mut files.newer);
        }
        files.newer.insert(ino, name);
    }

    fn note_reader(&self, who: Who, ino: Ino) {
        let read_by = &mut unpoisoned(self.files.lock()).read_by;
        if read_by.len() == FILES_MAX {
            read_by.clear();
        }
        read_by.insert(who.pid, ino);
    }

    fn name_of(&self, ino: Ino) -> Option<Name> {
        let files = unpoisoned(self.files.lock());
        files.newer.get(&ino).or_else(|| files.older.get(&ino)).cloned()
    }
}

/// Returns the name whose object a call answers with.
fn name_in(call: &Call) -> Option<&Name> {
    match call {
        Call::Ask(Query::Lookup(Lookup { name: LookupName::Name(name), .. }))
        | Call::Create(Create { name, .. })
        | Call::Do(Op::Link(Link { name, .. }) | Op::Mknod(Mknod { name, .. })) => Some(name),
        _ => None,
    }
}

/// Returns the call for a lock of the whole mount. Its kind is one that the search for deadlocks ignores, because
/// unrelated programs share the owner.
fn own_lock(ino: Ino, exclusive: bool, wait: bool) -> Call {
    let (handle, kind) = (Handle::LAST, LockKind::OpenFile);
    Call::Lock { ino, handle, owner: OWNER, kind, pid: 0, start: OWN_BYTE, end: OWN_BYTE, exclusive, wait }
}

/// Returns the question for another mount's guard, or for this mount's own one if `exclusive` is `None`.
fn look_for_guard(ino: Ino, exclusive: Option<bool>) -> Call {
    Call::GetLock { ino, owner: OWNER, start: OWN_BYTE, end: OWN_BYTE, exclusive }
}

/// Returns the outcome that a call would have if a program on another mount held its range exclusively.
fn as_if_locked(call: &Call) -> Result<Done, Errno> {
    let &Call::GetLock { start, end, .. } = call else { return Err(Errno::EAGAIN) };
    let by = LockOwner { session: SessionId(0), owner: OWNER };
    let lock = FileLock { by, kind: LockKind::Process, pid: 0, start, end, exclusive: true };
    Ok(Done::Answer(Answer::LockedBy(Some(lock))))
}
