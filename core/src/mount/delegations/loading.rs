//! Lists the parts of a delegated object that no reply brings: the names of a large directory, or the allocated ranges of
//! a file with holes.
//!
//! ```text
//!   DelegateLarge --reply: the inode--> incomplete --ReadDir, page by page--> held like any other directory
//!   a forwarded write --its reply--> the file's changes wait --ListRanges, page by page--> written ahead
//!                                            \--recalled, or too many pages--> returned at once
//! ```
//! Nobody can change the object meanwhile: the state refuses other mounts, and this mount's changes wait. So the pages
//! fit together, whenever each of them is answered.
//!
//! Invariants:
//! * one object is loaded at a time;
//! * a directory is used only if it has as many names as its inode says, and ranges only if they have as many bytes.

use crate::limits::DELEGATED_AT_ONCE;
use crate::meta::ops::{ListRanges, ReadDir};
use crate::meta::{Answer, DirEntry, Entry, Inode, Query};
use crate::mount::allocation::Allocation;
use crate::mount::records::Records;
use crate::session::Reply;
use crate::types::{Cookie, Ino};

/// The most pages of ranges, and the longest time for them. The writes of the file wait meanwhile, and may have a time limit.
const RANGE_PAGES_MAX: usize = 256;
const RANGES_US: u64 = 500_000;

pub(crate) struct Loading {
    /// The most names or extents in a page. A directory with more names is large.
    pub(crate) page: usize,
    stage: Stage,
}

enum Stage {
    Idle,
    /// The command that delegates a directory is under way.
    Expected,
    Listing {
        ino: Ino,
        progress: Progress,
        /// Whether the question for the next page is under way.
        is_asked: bool,
    },
}

enum Progress {
    /// The place after which the next page begins.
    Names(Cookie),
    Ranges(Ranges),
}

struct Ranges {
    known: Allocation,
    /// The pages so far, and the number that the file is worth.
    pages: usize,
    worth: usize,
    until: u64,
}

/// An object that cannot be loaded, and has to be returned.
pub(super) struct Unloadable {
    pub(super) ino: Ino,
    /// Whether it has more ranges than any attempt could list.
    pub(super) is_too_large: bool,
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

    /// Returns the object that is being listed.
    pub(super) fn object(&self) -> Option<Ino> {
        if let Stage::Listing { ino, .. } = self.stage { Some(ino) } else { None }
    }

    /// Returns the file whose ranges are being listed.
    pub(super) fn file(&self) -> Option<Ino> {
        if let Stage::Listing { ino, progress: Progress::Ranges(_), .. } = self.stage { Some(ino) } else { None }
    }

    pub(super) fn expect(&mut self) {
        self.stage = Stage::Expected;
    }

    /// Notes that an object was returned.
    pub(super) fn left(&mut self, gone: Ino) {
        if self.object() == Some(gone) {
            self.stop();
        }
    }

    pub(super) fn stop(&mut self) {
        self.stage = Stage::Idle;
    }

    /// Begins to load a directory, if the mount has got it.
    pub(super) fn begin_names(&mut self, dir: Ino, records: &mut Records) {
        if records.holds(dir) {
            records.incomplete = Some(dir);
            self.stage = Stage::Listing { ino: dir, progress: Progress::Names(Cookie(0)), is_asked: false };
        } else {
            self.stop();
        }
    }

    /// Begins to load the ranges of a file, in this many pages at most.
    pub(super) fn begin_ranges(&mut self, ino: Ino, file: &Inode, worth: usize, now: u64) {
        let ranges = Ranges { known: Allocation::none_of(file), pages: 0, worth, until: now + RANGES_US };
        self.stage = Stage::Listing { ino, progress: Progress::Ranges(ranges), is_asked: false };
    }

    /// Returns the question for the next page, if it is due. No answer to an earlier one may be taken after that.
    pub(crate) fn next_page(&mut self) -> Option<Query> {
        let Stage::Listing { ino, progress, is_asked: is_asked @ false } = &mut self.stage else { return None };
        *is_asked = true;
        Some(match progress {
            Progress::Names(after) => ReadDir { ino: *ino, after: *after, max: self.page as u32, attrs: false }.into(),
            Progress::Ranges(Ranges { known, .. }) => {
                ListRanges { ino: *ino, offset: known.end(), max: self.page as u32 }.into()
            }
        })
    }

    /// Takes the answer for a page.
    pub(super) fn page_came(&mut self, reply: Reply, records: &mut Records, now: u64) -> Result<(), Unloadable> {
        let Stage::Listing { ino, ref mut progress, is_asked: ref mut is_asked @ true } = self.stage else {
            return Ok(());
        };
        records.is_used(ino, now);
        let mut is_too_large = false;
        let (may_go_on, is_complete) = match (progress, reply) {
            (Progress::Names(after), Reply::Done(Answer::Listing { entries, end })) => {
                let last = entries.last().filter(|_| !end).map(|last| last.cookie);
                for DirEntry { name, ino: found, kind, cookie, .. } in entries {
                    records.keep_name(ino, name, Some(Entry { ino: found, kind, cookie }));
                }
                *after = last.unwrap_or(*after);
                (last.is_some(), last.is_none() && records.has_all_names_of(ino))
            }
            (Progress::Ranges(so_far), Reply::Done(Answer::Ranges { ranges, end })) => {
                let fits = ranges.into_iter().all(|range| so_far.known.push(range));
                so_far.pages += 1;
                is_too_large = so_far.pages >= RANGE_PAGES_MAX || now >= so_far.until;
                let has_budget = so_far.pages < so_far.worth && !is_too_large;
                (fits && !end && has_budget, fits && end && records.keep_listed(ino, std::mem::take(&mut so_far.known)))
            }
            _ => (false, false),
        };
        if is_complete {
            records.incomplete = None;
            self.stop();
        } else if may_go_on {
            *is_asked = false;
        } else {
            return Err(Unloadable { ino, is_too_large });
        }
        Ok(())
    }
}
