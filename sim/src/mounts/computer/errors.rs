//! # Checks that each error has a cause, and that each loss has an error
//!
//! The checkers of the history learn nothing from a call that fails with EIO, EINTR or ETIMEDOUT. So a mount could hide
//! a mistake behind these errors, or keep silent about a loss. This module follows the promises of `docs/semantics.md`:
//!
//! * a call may fail at the end of its session only if its command may have been sent, or if changes or locks were lost;
//! * later calls may fail only on the objects of that loss, and most kinds of call only once;
//! * the first write and the first `fsync` of a file with lost bytes must fail.

use crate::check::{Act, LockId, NameId};
use crate::kernel::Outcome;
use baton_core::meta::Answer;
use baton_core::meta::locks::LockKind;
use baton_core::mount::{CallId, Done};
use baton_core::types::{Errno, Ino, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// A kind of call that tells of a loss, with its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Report {
    Write(Ino),
    Sync(Ino),
    Link(Ino),
    Name(Ino, NameId),
    Rename,
}

impl Report {
    fn of(act: &Act) -> Option<Report> {
        Some(match *act {
            Act::Write { ino, .. } | Act::Store { ino, .. } | Act::Copy { ino, .. } | Act::CopyWithin { ino, .. } => {
                Report::Write(ino)
            }
            Act::Sync { ino } => Report::Sync(ino),
            Act::Link { ino, .. } => Report::Link(ino),
            Act::Create { dir, name, .. } | Act::Mkdir { dir, name } => Report::Name(dir, name),
            Act::Rename { .. } => Report::Rename,
            _ => return None,
        })
    }

    fn object(self) -> Option<Ino> {
        match self {
            Report::Write(ino) | Report::Sync(ino) | Report::Link(ino) | Report::Name(ino, _) => Some(ino),
            Report::Rename => None,
        }
    }
}

/// The causes of errors outside the mount's computer.
pub(super) struct Causes {
    /// Whether an operator has broken locks of the mount's session. The mount may not know that yet.
    pub(super) were_locks_broken: bool,
    pub(super) may_time_out: bool,
}

#[derive(Default)]
pub(super) struct Errors {
    /// During the step in which a session ends: whether changes, pages or locks were lost with it.
    fence: Option<bool>,
    /// The last call that had begun when the mount last sent commands.
    sent: CallId,
    /// The calls that a signal has reached.
    interrupted: BTreeSet<CallId>,
    /// The objects that have lost changes, and the reports since each one's last loss.
    lost: BTreeSet<Ino>,
    made: BTreeSet<Report>,
    /// The files that have lost mapped pages.
    lost_pages: BTreeSet<Ino>,
    /// The directories that the mount has shown. Those above a lost change report it too.
    directories: BTreeSet<Ino>,
    /// The reports that calls after this one owe.
    owed: BTreeMap<Report, CallId>,
    /// The locks that each process was given, and has not begun to release.
    granted: BTreeSet<(usize, LockId)>,
    /// Whether locks were lost, and their directory has stayed open since.
    has_lost_locks: bool,
}

/// The causes.
impl Errors {
    pub(super) fn commands_sent(&mut self, last_call: CallId) {
        self.sent = last_call;
    }

    pub(super) fn interrupted(&mut self, call: CallId) {
        self.interrupted.insert(call);
    }

    /// Notes the end of the session. The mount says that `unsaved` may have lost changes, and the nodes lack `lost`.
    pub(super) fn fenced<'a>(&mut self, unsaved: &[Ino], lost: impl Iterator<Item = &'a Act>, last_call: CallId) {
        self.fence = Some(!unsaved.is_empty() || !self.granted.is_empty());
        self.has_lost_locks |= !std::mem::take(&mut self.granted).is_empty();
        self.lost.extend(unsaved);
        self.made.retain(|made| made.object().is_none_or(|ino| !unsaved.contains(&ino)));
        for act in lost {
            if let Some(Report::Write(ino)) = Report::of(act) {
                self.owed.extend([Report::Write(ino), Report::Sync(ino)].map(|report| (report, last_call)));
            }
        }
    }

    pub(super) fn step_ends(&mut self) {
        self.fence = None;
    }

    /// Notes that a mapped page could not be written. Of the simulator's acts, only links and renames tell of that.
    pub(super) fn lost_page(&mut self, ino: Ino) {
        self.lost_pages.insert(ino);
        self.made.remove(&Report::Link(ino));
        self.fence = self.fence.map(|_| true);
    }

    pub(super) fn locks_broken(&mut self) {
        self.has_lost_locks = true;
    }

    /// Notes that a process begins an act. `is_open` says whether any process still has the locked directory open.
    pub(super) fn begins(&mut self, at: usize, act: &Act, is_open: bool) {
        match act {
            Act::Unlock { lock } => _ = self.granted.remove(&(at, *lock)),
            Act::Flush => self.granted.retain(|(by, lock)| *by != at || lock.kind != LockKind::Process),
            Act::ReleaseLocked => {
                self.granted.retain(|(by, _)| *by != at);
                self.has_lost_locks &= is_open;
            }
            _ => {}
        }
    }
}

/// The checks.
impl Errors {
    /// Checks the outcome of a process's call, and returns what is wrong with it.
    pub(super) fn check(
        &mut self,
        (at, call, act): (usize, CallId, &Act),
        outcome: &Outcome,
        causes: Causes,
    ) -> Result<(), &'static str> {
        let was_interrupted = self.interrupted.remove(&call);
        let report = Report::of(act);
        match outcome {
            Ok(_) if report.and_then(|report| self.owed.get(&report)).is_some_and(|after| call > *after) => {
                return Err("the file has lost bytes, and no call has said so");
            }
            Ok(done) => self.succeeded(at, act, done),
            Err(Errno::EINTR) if !was_interrupted => return Err("no signal has come"),
            Err(Errno::ETIMEDOUT) if !causes.may_time_out => return Err("its time is not over"),
            Err(Errno::EIO) => {
                self.owed.retain(|owed, _| Some(*owed) != report);
                let has_lost_locks =
                    matches!(act, Act::Lock { .. }) && (self.has_lost_locks || causes.were_locks_broken);
                let has_stopped_waiting = was_interrupted || causes.may_time_out;
                if !has_lost_locks && !self.fails_with_session(call, act, has_stopped_waiting) && !self.reports(report)
                {
                    return Err("nothing was lost that it depends on");
                }
            }
            Err(_) => {}
        }
        Ok(())
    }

    fn succeeded(&mut self, at: usize, act: &Act, done: &Done) {
        match (act, done) {
            (Act::Lock { lock, .. }, _) => _ = self.granted.insert((at, *lock)),
            (_, Done::Answer(Answer::Attr(attr))) if attr.kind == Kind::Directory => {
                _ = self.directories.insert(attr.ino)
            }
            (_, Done::Answer(Answer::Listing { entries, .. })) => {
                self.directories.extend(entries.iter().filter(|entry| entry.kind == Kind::Directory).map(|dir| dir.ino))
            }
            _ => {}
        }
    }

    /// Whether a call may fail because its session ends in this step.
    fn fails_with_session(&self, call: CallId, act: &Act, has_stopped_waiting: bool) -> bool {
        let goes_on_waiting = matches!(act, Act::Lock { wait: true, .. }) && !has_stopped_waiting;
        let may_have_happened = call <= self.sent && !goes_on_waiting && !matches!(act, Act::Sync { .. });
        let only_reads = act.only_reads() || matches!(act, Act::Open { .. });
        self.fence.is_some_and(|has_lost| !only_reads && (has_lost || may_have_happened))
    }

    /// Whether a call may fail to tell of an earlier loss.
    fn reports(&mut self, report: Option<Report>) -> bool {
        match report {
            Some(Report::Write(ino) | Report::Sync(ino) | Report::Link(ino)) if self.directories.contains(&ino) => {
                !self.lost.is_empty()
            }
            Some(once @ Report::Link(ino)) if self.lost_pages.contains(&ino) => self.made.insert(once),
            Some(once @ (Report::Write(ino) | Report::Link(ino) | Report::Name(ino, _))) => {
                self.lost.contains(&ino) && self.made.insert(once)
            }
            Some(Report::Sync(ino)) => self.lost.contains(&ino),
            // The moved object may be any directory above a file.
            Some(Report::Rename) => !self.lost.is_empty() || !self.lost_pages.is_empty(),
            None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Ino = Ino(5);
    const LOCK: LockId = LockId { kind: LockKind::Flock, range: 0 };

    fn write(ino: Ino) -> Act {
        Act::Write { ino, at: None, len: 1, id: 1 }
    }

    fn accepts(errors: &mut Errors, call: u64, act: &Act, outcome: Result<(), Errno>) -> bool {
        let causes = Causes { were_locks_broken: false, may_time_out: false };
        errors.check((0, CallId(call), act), &outcome.map(|()| Done::Nothing), causes).is_ok()
    }

    #[test]
    fn only_a_change_that_may_have_been_sent_fails_with_its_session() {
        let mut errors = Errors::default();
        errors.commands_sent(CallId(3));
        errors.fenced(&[], [].into_iter(), CallId(4));
        let waiter = Act::Lock { lock: LOCK, exclusive: true, wait: true };
        let calls = [(1, Act::Stat { ino: FILE }), (2, waiter), (3, write(FILE)), (4, write(FILE))];
        assert_eq!(
            calls.map(|(call, act)| accepts(&mut errors, call, &act, Err(Errno::EIO))),
            [false, false, true, false]
        );
    }

    #[test]
    fn exactly_one_write_to_a_file_with_lost_bytes_fails() {
        let mut errors = Errors::default();
        errors.fenced(&[FILE], [write(FILE)].iter(), CallId(1));
        errors.step_ends();
        assert!(!accepts(&mut errors, 2, &write(Ino(6)), Err(Errno::EIO)));
        let outcomes = [Ok(()), Err(Errno::EIO), Err(Errno::EIO), Ok(())];
        assert_eq!(outcomes.map(|outcome| accepts(&mut errors, 3, &write(FILE), outcome)), [false, true, false, true]);
        assert!(!accepts(&mut errors, 4, &Act::Sync { ino: FILE }, Ok(())), "fsync has its own report");
    }

    #[test]
    fn a_lost_page_excuses_one_link_and_no_write_or_sync() {
        let mut errors = Errors::default();
        errors.lost_page(FILE);
        let link = || Act::Link { ino: FILE, dir: Ino::ROOT, name: 0 };
        let acts = [write(FILE), Act::Sync { ino: FILE }, link(), link()];
        assert_eq!(acts.map(|act| accepts(&mut errors, 1, &act, Err(Errno::EIO))), [false, false, true, false]);
    }

    #[test]
    fn lost_locks_cause_errors_until_the_last_close() {
        let (mut errors, lock) = (Errors::default(), Act::Lock { lock: LOCK, exclusive: true, wait: false });
        assert!(accepts(&mut errors, 1, &lock, Ok(())));
        errors.fenced(&[], [].into_iter(), CallId(1));
        errors.step_ends();
        for is_open in [true, false] {
            errors.begins(0, &Act::ReleaseLocked, is_open);
            assert_eq!(accepts(&mut errors, 2, &lock, Err(Errno::EIO)), is_open);
        }
    }
}
