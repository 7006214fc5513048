//! The objects and names whose last changes may have been lost, with a session or by a failed write of mapped pages.
//! They stay here until programs were told so.

use crate::limits::DELEGATED_MAX;
use crate::meta::Op;
use crate::meta::ops::RenameHow;
use crate::mount::handles::Handles;
use crate::types::{Ino, Name};
use std::collections::{BTreeMap, BTreeSet};

/// The least time for which `fsync` goes on to fail after the first failure. Several programs may have lost changes in one
/// directory, and each of them opens it only for its `fsync`. A writer's last close ends this time, because the writer may try again.
const REPEATED_US: u64 = 2_000_000;
/// Further lost pages of a file are logged only if no others were for this long.
const LOG_PAUSE_US: u64 = 10_000_000;
/// The most objects, and the most names. Beyond these, only the newer half stays.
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

const ALL_REPORTS: [Report; 5] = [Report::Sync, Report::Close, Report::Write, Report::Link, Report::Rename];

struct Due {
    /// The count of objects and names when this one was noted.
    noted: usize,
    /// The time of the first report.
    first: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Losses {
    due: BTreeMap<(Ino, Report), Due>,
    /// The number of objects and names that were ever noted.
    noted: usize,
    /// The objects that were closed before [`REPEATED_US`] was over.
    closed_early: BTreeSet<Ino>,
    /// The names that may be missing, each with the count when it was noted. A program that opens one again would begin
    /// a new file without its first part.
    names: BTreeMap<(Ino, Name), usize>,
    /// The time at which lost pages were last logged.
    logged: u64,
    /// The mounted sub-folder, which takes the place of the root.
    pub(crate) top: Option<Ino>,
}

impl Losses {
    pub(super) fn add(&mut self, ino: Ino) {
        let ino = self.top.filter(|_| ino == Ino::ROOT).unwrap_or(ino);
        self.make_due(ino, &ALL_REPORTS);
    }

    /// Notes that a mapped page could not be written. Returns whether to log that. The kernel makes `fsync` fail
    /// by itself. It fails only one close, which may be another program's. A linker calls neither before it renames its
    /// output.
    pub(crate) fn add_mapped(&mut self, ino: Ino, now: u64) -> bool {
        let is_news = !self.has(ino, Report::Rename) || now >= self.logged + LOG_PAUSE_US;
        if is_news {
            self.logged = now;
        }
        self.make_due(ino, &[Report::Link, Report::Rename]);
        // This report counts as made, so it ends with the file's last close and spares the next writer.
        self.due.entry((ino, Report::Close)).or_insert(Due { noted: self.noted, first: Some(now) });
        is_news
    }

    fn make_due(&mut self, ino: Ino, reports: &[Report]) {
        self.noted += 1;
        self.due.extend(reports.iter().map(|report| ((ino, *report), Due { noted: self.noted, first: None })));
        if self.due.len() > ALL_REPORTS.len() * LOST_MAX {
            self.due.retain(|_, due| self.noted - due.noted < LOST_MAX / 2);
        }
    }

    /// Notes the names that these lost commands have made ahead, and have not removed again.
    pub(crate) fn add_names<'a>(&mut self, commands: impl Iterator<Item = &'a Op>) {
        for op in commands.filter(|op| matches!(op, Op::Replay(_))).map(Op::plain) {
            for (at, (dir, name)) in op.names().into_iter().enumerate() {
                let is_removed = match op {
                    Op::Rename(rename) => at == 0 && rename.how != RenameHow::Exchange,
                    op => matches!(op, Op::Unlink(_) | Op::Rmdir(_)),
                };
                let key = (dir, name.clone());
                self.noted += 1;
                _ = if is_removed { self.names.remove(&key) } else { self.names.insert(key, self.noted) };
            }
        }
        if self.names.len() > LOST_MAX {
            self.names.retain(|_, noted| self.noted - *noted < LOST_MAX / 2);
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
            Report::Sync | Report::Close => self.due.get_mut(&key).map(|due| due.first.get_or_insert(now)).is_some(),
            Report::Write | Report::Link | Report::Rename => self.due.remove(&key).is_some(),
        }
    }

    /// Whether an operation fails, because it would have gone on with the content of a lost name. Any change of that
    /// name ends the report.
    pub(super) fn report_name(&mut self, op: &Op) -> bool {
        if self.names.is_empty() {
            return false;
        }
        let mut was_lost = false;
        for (dir, name) in op.names() {
            was_lost |= self.names.remove(&(dir, name.clone())).is_some();
        }
        match op {
            // A build that makes its files anew must not stop once for each of them.
            Op::Create(create) => was_lost && !create.truncate && !create.exclusive,
            op => was_lost && matches!(op, Op::Mkdir(_)),
        }
    }

    /// Notes that the last program has closed the object.
    pub(crate) fn closed(&mut self, ino: Ino, by_writer: bool, now: u64) {
        for key in [(ino, Report::Sync), (ino, Report::Close)] {
            match self.due.get(&key).and_then(|due| due.first) {
                Some(first) if !by_writer && now < first + REPEATED_US => _ = self.closed_early.insert(ino),
                Some(_) => _ = self.due.remove(&key),
                None => {}
            }
        }
    }

    pub(super) fn tick(&mut self, handles: &Handles, now: u64) {
        let closed = std::mem::take(&mut self.closed_early).into_iter().filter(|ino| !handles.have(*ino));
        closed.for_each(|ino| self.closed(ino, false, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{Mkdir, Replay};
    use crate::types::Stamp;

    const OLD: Ino = Ino(5);

    /// Returns as many objects as there is room for. Files whose creation was lost are never reported, and add up.
    fn newer() -> impl Iterator<Item = Ino> {
        (1_000..).take(LOST_MAX).map(Ino)
    }

    #[test]
    fn the_loss_of_an_old_file_is_reported_after_very_many_others() {
        let mut losses = Losses::default();
        newer().chain([Ino::ROOT, OLD]).for_each(|ino| losses.add(ino));
        assert_eq!([Ino::ROOT, OLD, Ino(1_000)].map(|ino| losses.report(ino, Report::Sync, 0)), [true, true, false]);
    }

    #[test]
    fn a_lost_name_in_an_old_directory_is_reported_after_very_many_others() {
        let mkdir = |dir| Op::from(Mkdir { dir, name: Name::first(), mode: 0o755 });
        let replay = |dir| Replay { op: mkdir(dir).into(), stamp: Stamp::default(), made: None, merged: 0, outcome: 0 };
        let mut losses = Losses::default();
        newer().chain([OLD]).for_each(|dir| losses.add_names([&replay(dir).into()].into_iter()));
        assert_eq!([OLD, Ino(1_000)].map(|dir| losses.report_name(&mkdir(dir))), [true, false]);
    }
}
