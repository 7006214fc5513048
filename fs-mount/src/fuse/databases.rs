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
//! * a program learns nothing about the locks on that byte before its mount has the guard. So the first program after a
//!   change of mounts finds none, and rebuilds the shared memory, as after a reboot;
//! * the guard lasts until the kernel has released the file, which comes after its last mapping and its last page.

use super::moves::Moves;
use super::{Kept, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::limits::FILE_SIZE_MAX;
use baton_core::meta::locks::{FileLock, LockKind, LockOwner};
use baton_core::meta::ops::{Create, Lookup, LookupName};
use baton_core::meta::{Answer, Query};
use baton_core::mount::{Call, Done, Handle};
use baton_core::types::{Errno, Ino, Name, SessionId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The owner of all guards of a mount, and the byte that they lock.
const OWNER: u64 = u64::MAX;
const GUARDED_BYTE: u64 = FILE_SIZE_MAX;
/// The most files in each half of [`Files`]. A program's lock comes within about a second of the lookup.
const FILES_MAX: usize = 16_384;
const WARN_EVERY: Duration = Duration::from_secs(60);

/// A kind of database, as a mount sees it.
struct Engine {
    /// The ends of the names of its mapped files.
    names: &'static [&'static [u8]],
    /// The byte that each process keeps locked.
    byte: u64,
    /// Whether its processes wait for the guard. LMDB takes a refusal for a sign that the memory is in order.
    waits: bool,
    advice: &'static str,
}

static ENGINES: [Engine; 2] = [
    Engine {
        names: &[b"-shm"],
        byte: 128,
        waits: false,
        advice: "SQLite in WAL mode works on one mount at a time. Share the database with `PRAGMA journal_mode=DELETE`",
    },
    Engine {
        names: &[b"lock.mdb", b"mdb-lock"],
        byte: 0,
        waits: true,
        advice: "LMDB works on one mount at a time, so a program waits. If nobody writes, open the database with MDB_NOLOCK",
    },
];

fn engine_of(name: &Name) -> Option<&'static Engine> {
    ENGINES.iter().find(|engine| engine.names.iter().any(|end| name.as_bytes().ends_with(end)))
}

/// The files that the kernel has lately got under such names.
#[derive(Default)]
struct Files {
    newer: HashMap<Ino, Name>,
    older: HashMap<Ino, Name>,
}

pub(super) struct Databases {
    moves: Arc<Moves>,
    files: Mutex<Files>,
    warned: Mutex<Option<Instant>>,
}

impl Databases {
    pub(super) fn new(moves: Arc<Moves>) -> Databases {
        Databases { moves, files: Mutex::default(), warned: Mutex::default() }
    }

    /// Passes a call on, after the guard if it needs one.
    pub(super) fn call(self: &Arc<Self>, who: Who, call: Call, done: OnDone) {
        let done = match &call {
            &(Call::Lock { ino, start, end, .. } | Call::GetLock { ino, start, end, .. }) if start == end => {
                match self.name_of(ino).and_then(|name| Some((engine_of(&name)?, name))) {
                    Some((engine, name)) if engine.byte == start => {
                        return self.clone().guard(who, (ino, name, engine), call, done);
                    }
                    _ => done,
                }
            }
            Call::Ask(Query::Lookup(Lookup { name: LookupName::Name(name), .. }))
            | Call::Create(Create { name, .. })
                if engine_of(name).is_some() =>
            {
                self.clone().note_found(name.clone(), done)
            }
            Call::Ask(Query::ReadDir(_)) => self.clone().note_listed(done),
            _ => done,
        };
        self.moves.call(who, call, done);
    }

    fn guard(self: Arc<Self>, who: Who, (ino, name, engine): (Ino, Name, &'static Engine), call: Call, done: OnDone) {
        let (owner, start, end) = (OWNER, GUARDED_BYTE, GUARDED_BYTE);
        if engine.waits {
            let (this, name) = (self.clone(), name.clone());
            let warn = move |found, _kept| {
                if let Ok(Done::Answer(Answer::LockedBy(Some(_)))) = found {
                    this.warn(&name, engine);
                }
            };
            self.moves.call(who, Call::GetLock { ino, owner, start, end, exclusive: Some(true) }, Box::new(warn));
        }
        let (handle, kind, pid, wait) = (Handle::LAST, LockKind::Process, who.pid, engine.waits);
        let (guard, moves) =
            (Call::Lock { ino, handle, owner, kind, pid, start, end, exclusive: true, wait }, self.moves.clone());
        let go_on = move |taken, kept: Kept| match taken {
            // A mount that may only read gets no guard, and can do no harm.
            Ok(_) | Err(Errno::EROFS) => self.moves.call(who, call, done),
            Err(Errno::EAGAIN) => {
                self.warn(&name, engine);
                done(as_if_locked(&call), kept);
            }
            Err(errno) => done(Err(errno), kept),
        };
        moves.call(who, guard, Box::new(go_on));
    }

    fn warn(&self, name: &Name, engine: &Engine) {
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
                for entry in entries.iter().filter(|entry| engine_of(&entry.name).is_some()) {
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

    fn name_of(&self, ino: Ino) -> Option<Name> {
        let files = unpoisoned(self.files.lock());
        files.newer.get(&ino).or_else(|| files.older.get(&ino)).cloned()
    }
}

/// Returns the outcome that a call would have if a program on another mount held its range exclusively.
fn as_if_locked(call: &Call) -> Result<Done, Errno> {
    let &Call::GetLock { start, end, .. } = call else { return Err(Errno::EAGAIN) };
    let by = LockOwner { session: SessionId(0), owner: OWNER };
    Ok(Done::Answer(Answer::LockedBy(Some(FileLock {
        by,
        kind: LockKind::Process,
        pid: 0,
        start,
        end,
        exclusive: true,
    }))))
}
