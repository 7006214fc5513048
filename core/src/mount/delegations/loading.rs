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

use crate::limits::DELEGATED_AT_ONCE;
use crate::meta::ops::ReadDir;
use crate::meta::{Answer, Entry, Query};
use crate::mount::records::Records;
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

    /// Begins to load a directory, if the mount has got it.
    pub(super) fn begin(&mut self, dir: Ino, records: &mut Records) {
        if records.holds(dir) {
            records.incomplete = Some(dir);
            self.stage = Stage::Due(dir, Cookie(0));
        } else {
            self.stop();
        }
    }

    /// Returns the question for the next page, if it is due. No answer to an earlier one may be taken after that.
    pub(crate) fn next_page(&mut self) -> Option<Query> {
        let Stage::Due(ino, after) = self.stage else { return None };
        self.stage = Stage::Asked(ino);
        Some(ReadDir { ino, after, max: self.page as u32, attrs: false }.into())
    }

    /// Takes the answer for a page. Fails with the directory if that cannot be loaded, and has to be returned.
    pub(super) fn page_came(&mut self, reply: Reply, records: &mut Records, now: u64) -> Result<(), Ino> {
        let Stage::Asked(dir) = self.stage else { return Ok(()) };
        let Reply::Done(Answer::Listing { entries, end }) = reply else { return Err(dir) };
        let last = entries.last().map(|last| last.cookie);
        for entry in entries {
            let (name, entry) = (entry.name, Entry { ino: entry.ino, kind: entry.kind, cookie: entry.cookie });
            records.keep_name(dir, name, Some(entry));
        }
        records.is_used(dir, now);
        match last {
            Some(last) if !end => self.stage = Stage::Due(dir, last),
            _ if records.has_all_names_of(dir) => {
                records.incomplete = None;
                self.stop();
            }
            _ => return Err(dir),
        }
        Ok(())
    }
}
