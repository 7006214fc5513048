//! The objects and names whose last changes may have been lost with a session, until programs were told so.

use crate::limits::DELEGATED_MAX;
use crate::meta::Op;
use crate::mount::handles::Handles;
use crate::types::{Ino, Name};
use std::collections::{BTreeMap, BTreeSet};

/// The least time for which calls of one kind go on to fail after the first one. Several programs may have lost
/// changes in one directory, and each of them opens it only for its `fsync`.
const REPEATED_US: u64 = 2_000_000;
/// The most objects, and the most names.
const LOST_MAX: usize = 4 * DELEGATED_MAX;

/// A kind of call that fails after a loss. Each kind fails on its own, because a database relies on its `fsync` even
/// if another process has had the error of a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Report {
    /// These two fail until all programs have closed the file, because each of them may have written to it.
    Sync,
    Close,
    /// The next write fails.
    Write,
    /// The next link fails, because it would publish an incomplete file.
    Link,
    /// The next rename fails too, because git tries one after a failed link.
    Rename,
}

#[derive(Default)]
pub(crate) struct Losses {
    /// The reports that are due, and the time at which each was first made.
    due: BTreeMap<(Ino, Report), Option<u64>>,
    /// The objects that were closed before [`REPEATED_US`] was over.
    closed_early: BTreeSet<Ino>,
    /// The names that may be missing. A program that opens one again would begin a new file without its first part.
    names: BTreeSet<(Ino, Name)>,
    /// The mounted sub-folder, which takes the place of the root.
    pub(crate) top: Option<Ino>,
}

impl Losses {
    pub(super) fn add(&mut self, ino: Ino) {
        let ino = self.top.filter(|_| ino == Ino::ROOT).unwrap_or(ino);
        let reports = [Report::Sync, Report::Close, Report::Write, Report::Link, Report::Rename];
        self.due.extend(reports.map(|report| ((ino, report), None)));
        while self.due.len() > reports.len() * LOST_MAX {
            self.due.pop_first();
        }
    }

    /// Notes the names that these lost commands have made ahead, and have not removed again.
    pub(crate) fn add_names<'a>(&mut self, commands: impl Iterator<Item = &'a Op>) {
        for op in commands.filter(|op| matches!(op, Op::Replay(_))).map(Op::plain) {
            for (at, (dir, name)) in op.names().into_iter().enumerate() {
                match (op, at) {
                    (Op::Unlink(_) | Op::Rmdir(_), _) | (Op::Rename(_), 0) => self.names.remove(&(dir, name.clone())),
                    _ => self.names.insert((dir, name.clone())),
                };
            }
        }
        while self.names.len() > LOST_MAX {
            self.names.pop_first();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.due.is_empty()
    }

    pub(crate) fn has(&self, ino: Ino, report: Report) -> bool {
        self.due.contains_key(&(ino, report))
    }

    /// Whether this call fails.
    pub(crate) fn report(&mut self, ino: Ino, report: Report, now: u64) -> bool {
        let key = (ino, report);
        match report {
            Report::Sync | Report::Close => self.due.get_mut(&key).map(|first| first.get_or_insert(now)).is_some(),
            Report::Write | Report::Link | Report::Rename => self.due.remove(&key).is_some(),
        }
    }

    /// Whether the creation of this name fails. Only the first one does.
    pub(super) fn report_name(&mut self, dir: Ino, name: &Name) -> bool {
        !self.names.is_empty() && self.names.remove(&(dir, name.clone()))
    }

    /// Notes that no program has the object open any more.
    pub(crate) fn closed(&mut self, ino: Ino, now: u64) {
        for key in [(ino, Report::Sync), (ino, Report::Close)] {
            match self.due.get(&key) {
                Some(Some(first)) if now < first + REPEATED_US => _ = self.closed_early.insert(ino),
                Some(Some(_)) => _ = self.due.remove(&key),
                _ => {}
            }
        }
    }

    pub(super) fn tick(&mut self, handles: &Handles, now: u64) {
        let closed = std::mem::take(&mut self.closed_early).into_iter().filter(|ino| !handles.have(*ino));
        closed.for_each(|ino| self.closed(ino, now));
    }
}
