//! The mount's side of file locks: their possible owners, the calls that wait, and what is lost with a session.
//!
//! The kernel says when a process closes a file (FLUSH), which ends the `fcntl` locks of that process on the file. The
//! kernel also says when the last copy of an open file is closed (a release). But for some kinds of locks the kernel
//! does not say that they ended with that. So the mount remembers through which open file each owner locked last, and
//! gives back what is left when that file is released.
//!
//! A lock that must be waited for is a ticket in the state. The node says when the lock may have been given out, and
//! the mount asks whether it was. The mount also asks now and then by itself, so a lost hint costs a moment, not a
//! hang.
//!
//! When the session ends, so do its locks, and others may hold them now. Nothing that a program writes under a lost
//! lock may reach the file any more: until every handle on the object is closed, changes of its bytes fail with EIO.
//! The same holds if an operator broke the locks on one object. The state refuses such changes too in that case, from
//! that moment on, because this mount hears of it later. When the last handle is closed, the mount says so, and may use
//! the object again.

use super::call::{Call, CallId, Done, Handle};
use super::under_way::Calls;
use crate::limits::FILE_SIZE_MAX;
use crate::meta::locks::LockKind;
use crate::meta::ops::ForgetBroken;
use crate::types::{Errno, Ino, Numbers};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A call that waits for a lock asks this often.
const ASK_US: u64 = 1_000_000;

/// An object, an owner of locks on it (by the kernel's number), and the kind of the locks.
type Holder = (Ino, u64, LockKind);

/// The mount's knowledge of a [`Holder`].
struct Held {
    /// The open file through which the owner locked last.
    through: Handle,
    /// Whether the owner was given a lock, or may still get one after a timeout. Otherwise it has only asked for one.
    is_granted: bool,
    /// The bytes that the program knows it has locked.
    bytes: Numbers,
}

impl Held {
    fn asked(through: Handle) -> Held {
        Held { through, is_granted: false, bytes: Numbers::default() }
    }
}

/// Returns the bytes of a lock, from its first and its last one.
fn bytes_of(start: u64, end: u64) -> Range<u64> {
    start.min(end).min(FILE_SIZE_MAX)..end.min(FILE_SIZE_MAX) + 1
}

#[derive(Default)]
pub(super) struct Locks {
    /// Owners that may hold something. If others close a file, no command is needed.
    holders: BTreeMap<Holder, Held>,
    /// Objects on which locks were lost, with the session or broken.
    lost: BTreeSet<Ino>,
    /// The objects in `lost` whose locks were broken. The state waits to hear that nobody here has them open.
    broken: BTreeSet<Ino>,
    /// Objects with broken locks that nobody here has open. The state is told so when no call is left that relied on
    /// the locks. If the state was told earlier, it would take a broken lock for one that was given out.
    to_forget: BTreeSet<Ino>,
    last_ask: u64,
    /// Calls that have to ask for their lock once more.
    ask_again: BTreeSet<CallId>,
    /// Calls that had a command on its way when the locks were broken on which they rely. Such a call may do nothing
    /// more after that command.
    in_vain: BTreeSet<CallId>,
}

/// Owners of locks, from a call's begin to the last close of the file.
impl Locks {
    /// Whether a program of this mount may hold a lock on this object.
    pub(super) fn may_hold(&self, ino: Ino) -> bool {
        self.on(ino).next().is_some()
    }

    fn on(&self, ino: Ino) -> impl Iterator<Item = (&Holder, &Held)> {
        self.holders.range((ino, 0, LockKind::Flock)..).take_while(move |((on, ..), _)| *on == ino)
    }

    /// Returns the outcome of a call that needs no node: it gives back a lock where none was taken, or relies on lost
    /// locks.
    pub(super) fn settle(&mut self, call: &Call) -> Option<Result<Done, Errno>> {
        if self.has_lost(call) {
            return Some(Err(Errno::EIO));
        }
        match *call {
            Call::Lock { ino, owner, kind, handle, .. } => {
                self.holders.entry((ino, owner, kind)).or_insert(Held::asked(handle)).through = handle;
                None
            }
            Call::Unlock { ino, owner, kind, start, end } => {
                let kinds = (ino, owner, LockKind::Flock)..=(ino, owner, LockKind::Unknown);
                let holders = self.holders.range(kinds).map(|(holder, _)| *holder);
                let theirs: Vec<Holder> = holders.filter(|(.., of)| of.meets(kind)).collect();
                for holder in &theirs {
                    if start == 0 && end >= FILE_SIZE_MAX {
                        self.holders.remove(holder);
                    } else if let Some(held) = self.holders.get_mut(holder) {
                        held.bytes.cut(bytes_of(start, end));
                    }
                }
                theirs.is_empty().then_some(Ok(Done::Nothing))
            }
            _ => None,
        }
    }

    /// Notes that a call has ended. If a lock was given out, its owner is entered again, because another thread may
    /// have closed the file while the call waited. Returns the calls that the mount makes now.
    pub(super) fn ended(&mut self, id: CallId, call: &Call, failed: Option<&Errno>, calls: &Calls) -> Vec<Call> {
        if let Call::Lock { ino, owner, kind, handle, start, end, .. } = *call {
            let holder = (ino, owner, kind);
            match failed {
                None | Some(Errno::ETIMEDOUT) => {
                    let held = self.holders.entry(holder).or_insert(Held::asked(handle));
                    (held.through, held.is_granted) = (handle, true);
                    if failed.is_none() {
                        held.bytes.cut(bytes_of(start, end));
                        held.bytes.add(bytes_of(start, end));
                    }
                }
                Some(Errno::EAGAIN) if self.holders.get(&holder).is_some_and(|held| !held.is_granted) => {
                    self.holders.remove(&holder);
                }
                Some(_) => {}
            }
        }
        self.ask_again.remove(&id);
        self.in_vain.remove(&id);
        self.forget_broken(calls)
    }

    /// Returns the unlocks for a closed file whose owner number the kernel has reused for this call. The closed file's
    /// release may come later. A new `flock` replaces the old one anyway, and a lock of unknown kind may be a process's.
    pub(super) fn end_before(&mut self, call: &Call) -> Vec<Call> {
        let Call::Lock { ino, owner, kind: kind @ LockKind::OpenFile, handle, .. } = *call else { return Vec::new() };
        let closed = self.holders.get(&(ino, owner, kind)).map(|held| held.through).filter(|other| *other != handle);
        closed.map(|closed| self.end_those_of(closed, ino)).unwrap_or_default()
    }

    /// Notes that the last copy of an open file was closed. `is_open` says whether the object is open through another
    /// one. Returns the calls that the mount makes now.
    pub(super) fn released(&mut self, handle: Handle, ino: Ino, is_open: bool) -> Vec<Call> {
        let mut calls = self.end_those_of(handle, ino);
        if !is_open {
            calls.extend(self.end_those_of(Handle::LAST, ino));
        }
        if !is_open && self.lost.remove(&ino) && self.broken.remove(&ino) {
            calls.push(Call::Do(ForgetBroken { ino }.into()));
        }
        calls
    }

    /// Forgets the owners that locked last through this open file. Returns the calls that end their locks.
    fn end_those_of(&mut self, handle: Handle, ino: Ino) -> Vec<Call> {
        let through = self.on(ino).filter(|(_, held)| held.through == handle);
        let ended: Vec<Holder> = through.map(|(holder, _)| *holder).collect();
        for holder in &ended {
            self.holders.remove(holder);
        }
        let unlock = |(ino, owner, kind)| Call::Unlock { ino, owner, kind, start: 0, end: u64::MAX };
        ended.into_iter().map(unlock).collect()
    }
}

/// Lost and broken locks.
impl Locks {
    /// Gives up all locks, because the session is over. Returns the open objects on which some may have been held.
    /// An owner without a locked byte loses nothing, and may go on waiting in the next session.
    pub(super) fn lose_all(&mut self, open: &BTreeSet<Ino>) -> Vec<Ino> {
        let granted = std::mem::take(&mut self.holders).into_iter().filter(|(_, held)| !held.bytes.is_empty());
        let lost: BTreeSet<Ino> = granted.map(|((ino, ..), _)| ino).filter(|ino| open.contains(ino)).collect();
        self.lost.extend(&lost);
        self.broken.clear();
        self.to_forget.clear();
        lost.into_iter().collect()
    }

    /// Returns the calls that rely on lost locks.
    pub(super) fn relying_on_lost(&self, calls: &Calls) -> Vec<CallId> {
        calls.those(|running| self.has_lost(&running.call))
    }

    fn has_lost(&self, call: &Call) -> bool {
        call.relies_on_locks().is_some_and(|ino| self.lost.contains(&ino))
    }

    /// Returns the error for the kernel. A wait that a break has ended must not look like one that a signal has ended.
    pub(super) fn reason(&self, why: Errno, call: &Call) -> Errno {
        if why == Errno::EINTR && self.has_lost(call) { Errno::EIO } else { why }
    }

    /// Notes that an operator broke the locks on this object. Returns the calls that rely on them and sent nothing yet.
    /// The others end after the command that is on its way, which the state refuses.
    pub(super) fn break_calls(&mut self, ino: Ino, calls: &Calls) -> Vec<CallId> {
        let relying = calls.iter().filter(|(_, running)| running.call.relies_on_locks() == Some(ino));
        let (sent, not_sent): (Vec<_>, Vec<_>) = relying.partition(|(_, running)| running.command().is_some());
        self.in_vain.extend(sent.into_iter().map(|(id, _)| id));
        not_sent.into_iter().map(|(id, _)| id).collect()
    }

    /// Notes that the locks on an open object are broken. Returns `false` if that was known.
    pub(super) fn break_open(&mut self, ino: Ino) -> bool {
        let is_new = self.broken.insert(ino);
        if is_new {
            self.lost.insert(ino);
        }
        is_new
    }

    /// Notes that the locks on an object are broken that nobody here has open. Returns the calls that the mount makes
    /// now.
    pub(super) fn break_closed(&mut self, ino: Ino, calls: &Calls) -> Vec<Call> {
        self.to_forget.insert(ino);
        self.forget_broken(calls)
    }

    fn forget_broken(&mut self, calls: &Calls) -> Vec<Call> {
        let relies = |ino: &Ino| calls.iter().any(|(_, running)| running.call.relies_on_locks() == Some(*ino));
        let idle: Vec<Ino> = self.to_forget.iter().filter(|ino| !relies(ino)).copied().collect();
        self.to_forget.retain(|ino| !idle.contains(ino));
        idle.into_iter().map(|ino| Call::Do(ForgetBroken { ino }.into())).collect()
    }

    pub(super) fn is_in_vain(&self, id: CallId) -> bool {
        self.in_vain.contains(&id)
    }

    /// Notes that a call is ended that relies on broken locks.
    pub(super) fn stops(&mut self, id: CallId) {
        self.in_vain.remove(&id);
    }
}

/// Waiting for locks.
impl Locks {
    /// Whether all waiting calls are to ask for their locks.
    pub(super) fn is_time_to_ask(&mut self, now: u64) -> bool {
        let is_time = now >= self.last_ask + ASK_US;
        if is_time {
            self.last_ask = now;
        }
        is_time
    }

    /// Has a call ask once more after the question that is under way. A yes to that question stays true. A no may be
    /// out of date by now.
    pub(super) fn ask_again(&mut self, id: CallId) {
        self.ask_again.insert(id);
    }

    /// Whether a call whose question was answered has to ask once more.
    pub(super) fn asks_again(&mut self, id: CallId) -> bool {
        self.ask_again.remove(&id)
    }
}
