//! A process: the call that it makes now, and its memory of earlier ones.

use crate::check::{Act, LockId, Saw};
use crate::kernel::{PageRead, Since};
use crate::names::LOG;
use baton_core::meta::Answer;
use baton_core::meta::locks::LockKind;
use baton_core::mount::{Done, Handle, Valid};
use baton_core::types::{Errno, Ino, Kind};
use std::collections::VecDeque;

const KNOWN_MAX: usize = 8;

/// A file that a process has open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    pub(super) handle: Handle,
    pub(super) ino: Ino,
    pub(super) write: bool,
    /// Whether its `read` uses the kernel's pages.
    pub(super) cached: bool,
    /// How often the mount had been fenced when the file was opened.
    fenced: u64,
}

impl Held {
    /// Whether the mount has kept its session since the file was opened.
    pub(crate) fn is_sure(&self, fenced: u64) -> bool {
        self.fenced == fenced
    }
}

/// The state of a write through a mapping. The act lasts from the store until `msync` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    Dirty,
    WritingBack,
}

/// A call that the process waits for.
#[derive(Debug)]
pub(crate) struct Pending {
    /// Its record in the history.
    pub(crate) entry: usize,
    pub(crate) act: Act,
    /// The file that must stay alive during the call.
    pub(crate) held: Option<Held>,
}

#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) client: u64,
    pub(crate) pending: Option<Pending>,
    /// The kernel's knowledge when the call began.
    pub(crate) since: Since,
    /// How often the mount had been fenced when it sent its last reply, which may arrive after the next fence.
    pub(crate) fenced: u64,
    /// The current read through the kernel's pages.
    pub(crate) reads: Option<PageRead>,
    /// The state of the current write through a mapping.
    pub(crate) stores: Option<Store>,
    pub(super) open: Vec<Held>,
    pub(super) known: Vec<Ino>,
    /// The object that the last lookup or creation has found.
    pub(super) found: Option<Ino>,
    pub(super) dirs: Vec<Ino>,
    /// The home directory of the process's mount, and the newest directories in it.
    pub(super) home: Vec<Ino>,
    /// The file that the process has just made, and the one that it will copy.
    pub(super) created: Option<Ino>,
    pub(super) original: Option<Ino>,
    pub(super) log: Option<Ino>,
    /// The directory that all programs lock, this process's handle of it, and the locks held there.
    pub(crate) lockable: Option<Ino>,
    pub(super) lock_file: Option<Handle>,
    pub(super) locked: Vec<LockId>,
    /// Acts to do before anything else.
    pub(super) script: VecDeque<Act>,
    /// Whether the process walks the whole tree and reads everything it finds.
    audits: bool,
    idle: bool,
}

impl Process {
    pub(crate) fn new(client: u64) -> Process {
        Process {
            client,
            pending: None,
            since: Since::default(),
            fenced: 0,
            reads: None,
            stores: None,
            open: Vec::new(),
            known: Vec::new(),
            found: None,
            dirs: vec![Ino::ROOT],
            home: Vec::new(),
            created: None,
            original: None,
            log: None,
            lockable: None,
            lock_file: None,
            locked: Vec::new(),
            script: VecDeque::from([Act::Create { dir: Ino::ROOT, name: LOG, exclusive: false }]),
            audits: false,
            idle: false,
        }
    }

    pub(crate) fn act_under_way(&self) -> Option<&Act> {
        self.pending.as_ref().map(|pending| &pending.act)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.idle
    }

    pub(crate) fn audits(&self) -> bool {
        self.audits
    }

    /// Makes the process read everything there is.
    pub(crate) fn start_audit(&mut self) {
        self.audits = true;
        self.idle = false;
        self.script = VecDeque::from([Act::List { dir: Ino::ROOT }]);
    }

    /// Whether the process has a file open for writing, or is opening it.
    pub(crate) fn writes(&self, ino: Ino) -> bool {
        let opens = |act: &Act| match act {
            Act::Open { ino: of, write } => *write && *of == ino,
            Act::Create { .. } => true,
            _ => false,
        };
        self.open.iter().any(|held| held.write && held.ino == ino) || self.act_under_way().is_some_and(opens)
    }

    /// Whether the process has the directory open that all programs lock, or is opening it.
    pub(crate) fn may_have_lockable_open(&self) -> bool {
        self.lock_file.is_some()
            || matches!(self.act_under_way(), Some(Act::Open { ino, .. }) if Some(*ino) == self.lockable)
    }

    pub(crate) fn has_dirty_page_of(&self, file: Ino) -> bool {
        self.stores == Some(Store::Dirty)
            && matches!(self.act_under_way(), Some(Act::Store { ino, .. }) if *ino == file)
    }

    /// Returns the next act in the calm: processes close their files, and the auditor continues to read.
    pub(crate) fn last_act(&mut self) -> Option<(Act, Option<Held>)> {
        let act = if let Some(lock) = self.locked.first() {
            Some((Act::Unlock { lock: *lock }, None))
        } else if self.lock_file.is_some() {
            Some((Act::ReleaseLocked, None))
        } else if let Some(held) = self.open.pop() {
            Some((Act::Release, Some(held)))
        } else if self.audits {
            self.script.pop_front().map(|act| (act, None))
        } else {
            None
        };
        self.idle |= act.is_none();
        act
    }

    /// Takes back an act that cannot begin yet.
    pub(crate) fn put_off(&mut self, act: Act, held: Option<Held>) {
        match held {
            Some(held) if matches!(act, Act::Release) => self.open.push(held),
            Some(_) => {}
            None => self.script.push_front(act),
        }
    }

    /// Returns the handle for an act: that of the open file, or that of the directory that is locked.
    pub(crate) fn handle_for(&mut self, act: &Act, held: Option<Held>) -> Option<Handle> {
        let handle = held.map(|held| held.handle).or(self.lock_file);
        if *act == Act::ReleaseLocked {
            self.lock_file = None;
        }
        handle
    }

    /// Forgets all locks, which ended with their session.
    pub(crate) fn lose_locks(&mut self) {
        self.locked.clear();
    }

    /// Updates what the process remembers after an act.
    pub(crate) fn learn(&mut self, act: &Act, saw: &Saw, done: Option<Done>) {
        if matches!(act, Act::Lookup { .. } | Act::Create { .. }) {
            self.found = object(saw);
        }
        match (act, saw) {
            (Act::Create { name: LOG, .. }, Saw::Object(ino)) => self.log = Some(*ino),
            (Act::Create { name: LOG, .. }, _) => self.script.push_front(act.clone()),
            (Act::Create { exclusive: true, .. }, Saw::Object(ino)) => self.created = Some(*ino),
            (Act::Lookup { name, .. }, Saw::Object(ino)) if *name > LOG => self.home = vec![*ino],
            (Act::Mkdir { dir, .. }, Saw::Object(ino)) => {
                remember(&mut self.dirs, *ino);
                if self.home.contains(dir) {
                    self.home.insert(1, *ino);
                    self.home.truncate(3);
                }
            }
            (Act::Lookup { .. }, Saw::Object(ino)) => remember(&mut self.known, *ino),
            (Act::List { .. }, Saw::Listing(_)) if self.audits => {}
            (Act::Lock { lock, .. }, Saw::Done) if !self.locked.contains(lock) => self.locked.push(*lock),
            // The process has lost its locks, so it must close the directory before it can lock it again.
            (Act::Lock { .. }, Saw::Nothing) => self.script.extend([Act::Flush]),
            // A refused `flock` releases the old one. An interrupted one may not have come that far.
            (Act::Lock { lock, .. }, Saw::Failed(why)) if lock.kind == LockKind::Flock && *why != Errno::EINTR => {
                self.locked.retain(|locked| locked != lock);
            }
            // If the outcome is unknown, the lock stays in the list and is released again in the calm.
            (Act::Unlock { lock }, Saw::Done) => self.locked.retain(|locked| locked != lock),
            (Act::Flush, _) => {
                self.locked.retain(|lock| lock.kind != LockKind::Process);
                self.script.push_front(Act::ReleaseLocked);
            }
            (Act::ReleaseLocked, _) => self.locked.clear(),
            _ => {}
        }
        match done {
            Some(done) => self.learn_from(saw, done),
            None if self.audits && matches!(saw, Saw::Nothing) => self.script.push_front(act.clone()),
            None => {}
        }
    }

    fn learn_from(&mut self, saw: &Saw, done: Done) {
        match done {
            // The log is only appended to, so it is not added to the files for other acts.
            Done::Opened { .. } if self.log.is_some() && self.log == object(saw) => {}
            Done::Opened { handle, attr } if Some(attr.ino) == self.lockable => self.lock_file = Some(handle),
            Done::Opened { handle, attr } => {
                self.open.push(Held { handle, ino: attr.ino, write: true, cached: false, fenced: self.fenced });
            }
            Done::Answer(Answer::Listing { entries, .. }) => {
                for entry in entries {
                    if self.audits {
                        audit(&mut self.script, entry.ino, entry.kind);
                    } else if entry.kind == Kind::Directory {
                        remember(&mut self.dirs, entry.ino);
                    } else if entry.name.as_bytes() != b"log" {
                        remember(&mut self.known, entry.ino);
                    }
                }
            }
            _ => {}
        }
    }

    /// Notes how the process has opened its last file.
    pub(crate) fn opened(&mut self, act: &Act, saw: &Saw, valid: Valid) {
        if let (Act::Open { write, .. }, Some(held)) = (act, self.open.last_mut())
            && matches!(saw, Saw::Object(ino) if *ino == held.ino)
        {
            (held.write, held.cached) = (*write, valid.pages.are_shown());
        }
    }
}

fn object(saw: &Saw) -> Option<Ino> {
    if let Saw::Object(ino) = saw { Some(*ino) } else { None }
}

fn audit(script: &mut VecDeque<Act>, ino: Ino, kind: Kind) {
    match kind {
        Kind::Directory => script.push_back(Act::List { dir: ino }),
        Kind::File => {
            script.push_back(Act::Stat { ino });
            script.push_back(Act::Read { ino, offset: 0, len: 4 << 20 });
            script.push_back(Act::GetXattr { ino });
        }
        _ => {}
    }
}

fn remember(list: &mut Vec<Ino>, ino: Ino) {
    if !list.contains(&ino) {
        list.push(ino);
        if list.len() > KNOWN_MAX {
            list.remove(1);
        }
    }
}
