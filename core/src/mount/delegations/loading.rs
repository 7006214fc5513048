//! Lists the names of a large directory that was just delegated.
//!
//! ```text
//!   DelegateLarge --reply: the inode--> incomplete --ReadDir, page by page--> held like any other directory
//!                                            \--recalled--> returned at once
//! ```
//! Nobody can change the directory meanwhile: the state refuses other mounts, and this mount's changes wait. So the pages
//! fit together, whenever each of them is answered.
//!
//! Invariants:
//! * one directory is loaded at a time;
//! * a directory is used only if it has as many names as its inode says.

use super::Delegations;
use crate::limits::DELEGATED_AT_ONCE;
use crate::meta::ops::ReadDir;
use crate::meta::{Answer, Entry, Query};
use crate::session::Reply;
use crate::types::{Cookie, Ino};

pub(crate) struct Loading {
    /// The number of names in a page. A directory with more names is large.
    pub(crate) page: usize,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Idle,
    /// The command that delegates a directory is under way.
    Expected,
    /// The page after this place is to be asked for.
    Due(Ino, Cookie),
    Asked(Ino),
}

impl Default for Loading {
    fn default() -> Loading {
        Loading { page: DELEGATED_AT_ONCE, stage: Stage::Idle }
    }
}

impl Loading {
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    pub(super) fn expect(&mut self) {
        self.stage = Stage::Expected;
    }

    /// Notes that a directory was returned.
    pub(super) fn left(&mut self, gone: Ino) {
        if matches!(self.stage, Stage::Due(dir, _) | Stage::Asked(dir) if dir == gone) {
            self.stop();
        }
    }

    pub(super) fn stop(&mut self) {
        self.stage = Stage::Idle;
    }
}

impl Delegations {
    /// Begins to load a directory, if the mount has got it.
    pub(super) fn begin_loading(&mut self, dir: Ino) {
        if self.records.holds(dir) {
            self.records.incomplete = Some(dir);
            self.loading.stage = Stage::Due(dir, Cookie(0));
        } else {
            self.loading.stop();
        }
    }

    /// Returns the question for the next page, if it is due. No answer to an earlier one may be taken after that.
    pub(crate) fn next_page(&mut self) -> Option<Query> {
        let Stage::Due(ino, after) = self.loading.stage else { return None };
        self.loading.stage = Stage::Asked(ino);
        Some(ReadDir { ino, after, max: self.loading.page as u32, attrs: false }.into())
    }

    pub(crate) fn page_came(&mut self, reply: Reply, now: u64) {
        let Stage::Asked(dir) = self.loading.stage else { return };
        let Reply::Done(Answer::Listing { entries, end }) = reply else { return self.give_up(dir, now) };
        let last = entries.last().map(|last| last.cookie);
        for entry in entries {
            let (name, entry) = (entry.name, Entry { ino: entry.ino, kind: entry.kind, cookie: entry.cookie });
            self.records.keep_name(dir, name, Some(entry));
        }
        self.records.is_used(dir, now);
        match last {
            Some(last) if !end => self.loading.stage = Stage::Due(dir, last),
            _ if self.records.has_all_names_of(dir) => {
                self.records.incomplete = None;
                self.loading.stop();
            }
            _ => self.give_up(dir, now),
        }
    }
}
