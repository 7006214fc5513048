//! The objects whose last changes may have been lost with a session, until programs were told so.

use crate::limits::DELEGATED_MAX;
use crate::types::Ino;
use std::collections::BTreeMap;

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

/// The reports that are due, and whether each was made.
#[derive(Default)]
pub(crate) struct Losses(BTreeMap<(Ino, Report), bool>);

impl Losses {
    pub(super) fn add(&mut self, ino: Ino) {
        let reports = [Report::Sync, Report::Close, Report::Write, Report::Link, Report::Rename];
        self.0.extend(reports.map(|report| ((ino, report), false)));
        while self.0.len() > 4 * reports.len() * DELEGATED_MAX {
            self.0.pop_first();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, ino: Ino, report: Report) -> bool {
        self.0.contains_key(&(ino, report))
    }

    /// Whether this call fails.
    pub(crate) fn report(&mut self, ino: Ino, report: Report) -> bool {
        match report {
            Report::Sync | Report::Close => self.0.get_mut(&(ino, report)).map(|was_made| *was_made = true).is_some(),
            Report::Write | Report::Link | Report::Rename => self.0.remove(&(ino, report)).is_some(),
        }
    }

    /// Notes that no program has the object open any more.
    pub(crate) fn closed(&mut self, ino: Ino) {
        for report in [Report::Sync, Report::Close] {
            if self.0.get(&(ino, report)) == Some(&true) {
                self.0.remove(&(ino, report));
            }
        }
    }
}
