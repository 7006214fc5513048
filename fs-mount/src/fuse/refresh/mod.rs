//! # Attributes that the kernel has dropped
//!
//! The kernel drops the attributes in an answer if a write, a notice or another answer overtakes it. It then checks the
//! program's permissions by the rights that it had before, and ends a `sendfile` at its old size. So the mount remembers
//! the attributes that it has [`shown`], and a reply waits for a refresh if the kernel may have missed a change:
//!
//! ```text
//!   LOOKUP, GETATTR with new rights --+                                           +--> call again --> kernel
//!                                     +--> hold writes, stat until one is taken --+
//!   OPEN with a new size -------------+                                           +-----------------> kernel
//! ```
//! Once a file is open, [`sizes`](super::sizes) looks after its size.
//!
//! Invariants, with the limits that docs/semantics names:
//! * a program goes on only when the kernel's rights are no older than the program's request;
//! * a reader gets its descriptor only when the kernel's size is no older than its request;
//! * the kernel may keep a name only if it has the rights of the name's object;
//! * no attributes are sent late, because a query that has waited is made again;
//! * every wait has a limit, and the mount's own `stat` waits for no refresh.

mod shown;

use super::calls::ask;
use super::helper::is_root;
use super::hold::hold;
use super::inode::{Attributes, Inodes};
use super::procfs::poll;
use super::{Caller, Kept, OnDone, Who};
use crate::clock;
use crate::poison::unpoisoned;
use baton_core::meta::ops::{GetAttr, Lookup, LookupName, WriteAt};
use baton_core::meta::{Answer, Op, Query};
use baton_core::mount::{Call, Done};
use baton_core::types::{Errno, Ino, Kind};
use rustix::io::Errno as OsError;
use shown::Shown;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Once};
use std::time::Duration;

/// The longest wait for a refresh, which outlasts an election. There has to be a limit, because held writes can fill the
/// mount's [room](super::room), and then nobody reads the kernel's requests.
const REFRESH_MAX: Duration = Duration::from_secs(5);
/// The most times that one refresh has the kernel ask. Notices and copies go on meanwhile, and overtake some answers.
const STATS_MAX: usize = 32;

pub(super) struct Refresher {
    caller: Arc<dyn Caller>,
    inodes: Arc<Inodes>,
    /// Allocated only if it is used.
    shown: LazyLock<Mutex<Shown>>,
    /// The objects that are being refreshed, each with the writes that wait for that.
    held_writes: Mutex<BTreeMap<Ino, Vec<Write>>>,
}

type Write = (Who, Call, OnDone);

impl Refresher {
    pub(super) fn new(caller: Arc<dyn Caller>, inodes: Arc<Inodes>) -> Refresher {
        if !inodes.can_open() && is_root() {
            tracing::info!(
                "without CAP_DAC_READ_SEARCH, the kernel may go by the old mode, owner or size of a busy file"
            );
        }
        Refresher { caller, inodes, shown: LazyLock::default(), held_writes: Mutex::default() }
    }

    /// Passes a call on, and notes the attributes in its reply.
    pub(super) fn call(self: &Arc<Self>, who: Who, call: Call, done: OnDone) {
        let done = match &call {
            // A copy or an allocation must not wait, because the kernel drops all answers while they extend the file.
            &Call::Write { ino, mapped: false, .. } => match unpoisoned(self.held_writes.lock()).get_mut(&ino) {
                Some(held) => return held.push((who, call, done)),
                None => done,
            },
            _ if !self.inodes.can_open() => done,
            // A refresh has named an object that is no longer in the kernel's tree. Putting it there could need a lock
            // that the waiting program holds.
            Call::Ask(Query::Lookup(Lookup { name: LookupName::Dot | LookupName::DotDot, .. }))
                if self.inodes.is_own(who.pid) =>
            {
                return done(Err(Errno::ESTALE), Kept::default());
            }
            Call::Ask(Query::Lookup(_) | Query::GetAttr(_)) => self.clone().check_rights(who, call.clone(), done),
            Call::Ask(Query::ReadDir(_)) => self.clone().note_answer(done),
            Call::Create(_) | Call::Do(Op::SetAttr(_) | Op::Link(_) | Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_)) => {
                self.clone().note_change(done)
            }
            _ => done,
        };
        self.pass_on(who, call, done);
    }

    fn pass_on(&self, who: Who, call: Call, done: OnDone) {
        if let Some((ino, at, len)) = written_by(&call).filter(|_| self.inodes.can_open()) {
            self.shown().write(ino, at, len, clock::now());
        }
        self.caller.call(who, call, done);
    }

    /// Returns the function for the end of a call. If the call opens a file for reading, the function calls `done` when
    /// the kernel has the file's size.
    pub(super) fn check_size(self: Arc<Self>, call: &Call, done: OnDone) -> OnDone {
        if !self.inodes.can_open() || !matches!(call, Call::Open { read: true, .. } | Call::Open { exec: true, .. }) {
            return done;
        }
        self.await_size(done)
    }

    /// Calls `then` when the kernel has the present size of an open file, as far as the mount can see to that.
    pub(super) fn update_size(self: Arc<Self>, who: Who, ino: Ino, then: impl FnOnce() + Send + 'static) {
        if !self.inodes.can_open() {
            return then();
        }
        let done = self.clone().await_size(Box::new(move |_outcome, _kept| then()));
        self.caller.call(who, ask(GetAttr { ino }), done);
    }

    fn await_size(self: Arc<Self>, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            let Ok(Done::Opened { attr, .. } | Done::Answer(Answer::Attr(attr))) = &outcome else {
                return done(outcome, kept);
            };
            if attr.kind != Kind::File || self.shown().has_size(attr) {
                return done(outcome, kept);
            }
            let (ino, offered) = (attr.ino, attr.into());
            hold(move |may_wait| {
                if may_wait {
                    self.refresh(ino, offered);
                }
                done(outcome, kept);
            });
        })
    }

    /// Returns the function for the end of a query, which calls `done` when the kernel has the answer's rights.
    fn check_rights(self: Arc<Self>, who: Who, call: Call, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            let Ok(Done::Answer(answer @ Answer::Attr(attr))) = &outcome else { return done(outcome, kept) };
            let is_taken = self.offer(answer);
            if is_taken || self.inodes.is_own(who.pid) {
                return done(outcome, kept);
            }
            let (ino, offered) = (attr.ino, attr.into());
            hold(move |may_wait| {
                if !may_wait {
                    return done(outcome, Kept { entry: None, ..kept });
                }
                self.refresh(ino, offered);
                let done = move |outcome, again: Kept| {
                    done(outcome, Kept { has_moved: kept.has_moved || again.has_moved, ..again })
                };
                self.caller.call(who, call, self.clone().note_answer(Box::new(done)));
            });
        })
    }

    /// Returns the function for the end of a query that does not wait. If the kernel may miss any rights in the answer,
    /// it has to look the names up again.
    fn note_answer(self: Arc<Self>, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            let Ok(Done::Answer(answer)) = &outcome else { return done(outcome, kept) };
            let is_taken = self.offer(answer);
            done(outcome, Kept { entry: kept.entry.filter(|_| is_taken), ..kept });
        })
    }

    fn note_change(self: Arc<Self>, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            if let Ok(Done::Answer(Answer::Attr(attr)) | Done::Opened { attr, .. }) = &outcome {
                self.shown().set(attr, clock::now());
            }
            done(outcome, kept);
        })
    }

    /// Notes all attributes in an answer. Returns whether the kernel will have their rights.
    fn offer(&self, answer: &Answer) -> bool {
        let (mut shown, now) = (self.shown(), clock::now());
        match answer {
            Answer::Attr(attr) => shown.offer(attr, now),
            Answer::Listing { entries, .. } => {
                entries.iter().flat_map(|entry| &entry.attr).filter(|attr| !shown.offer(attr, now)).count() == 0
            }
            _ => true,
        }
    }

    /// Brings the kernel's attributes of an object up to date, and holds its writes meanwhile.
    fn refresh(self: &Arc<Self>, ino: Ino, offered: Attributes) {
        let this = self.clone();
        let asking = self.inodes.on_thread(move || {
            if let Some(taken) = this.ask_until_taken(ino).unwrap_or_else(|why| is_final(&why).then_some(offered)) {
                this.shown().confirm(ino, taken);
            }
        });
        let Ok(asking) = asking else { return };
        poll(REFRESH_MAX, || {
            self.hold_writes(ino);
            asking.is_finished().then_some(())
        });
        self.release_writes(ino);
    }

    /// Has new writes to a file wait, so that they overtake no answer. Any waiting thread releases them when it is
    /// done, so that they cannot starve. The others have to repeat this call.
    pub(super) fn hold_writes(&self, ino: Ino) {
        unpoisoned(self.held_writes.lock()).entry(ino).or_default();
    }

    pub(super) fn release_writes(&self, ino: Ino) {
        let writes = unpoisoned(self.held_writes.lock()).remove(&ino);
        for (who, write, done) in writes.into_iter().flatten() {
            self.pass_on(who, write, done);
        }
    }

    /// Has the kernel ask until it has taken an answer, and returns that answer.
    fn ask_until_taken(&self, ino: Ino) -> io::Result<Option<Attributes>> {
        let inode = self.inodes.open(ino)?;
        for _ in 0..STATS_MAX {
            let answer = inode.refresh()?;
            if inode.cached()? == answer {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        unpoisoned(self.shown.lock())
    }
}

/// Returns the file, the position and the length of a call after which the kernel extends the file by itself.
fn written_by(call: &Call) -> Option<(Ino, WriteAt, u64)> {
    match call {
        Call::Write { ino, at, data, mapped: false, .. } => Some((*ino, *at, data.len() as u64)),
        Call::Do(Op::CopyRange(op)) => Some((op.to, WriteAt::Offset(op.to_offset), op.len)),
        Call::Do(Op::Fallocate(op)) if !op.keep_size => Some((op.ino, WriteAt::Offset(op.offset), op.len)),
        _ => None,
    }
}

/// Whether another refresh would fail in the same way. Logs the first unexpected failure.
fn is_final(error: &io::Error) -> bool {
    static LOGGED: Once = Once::new();
    match error.kind() {
        ErrorKind::TimedOut => return false,
        ErrorKind::StaleNetworkFileHandle | ErrorKind::NotFound => {}
        _ => LOGGED.call_once(|| {
            tracing::warn!(%error, "the kernel may go by the old mode, owner or size of a busy file. This is logged only once");
        }),
    }
    !matches!(OsError::from_io_error(error), Some(OsError::MFILE | OsError::NFILE | OsError::NOMEM))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refresh_that_lacks_descriptors_or_memory_is_tried_again() {
        let errors = [OsError::MFILE, OsError::NFILE, OsError::NOMEM, OsError::PERM];
        assert_eq!(errors.map(|error| is_final(&error.into())), [false, false, false, true]);
    }
}
