//! # Copies that take several commands
//!
//! One command copies a limited number of bytes and extents. A short count is a valid answer to `copy_file_range`, but a
//! local disk gives none, and many Java programs call `transferTo` only once. So the mount goes on with the rest.
//! Each command is a call of its own: the machine replays a call from its first step, and a copy may have thousands.
//!
//! Invariants:
//! * as on a local disk, a copy is short only at the source's end, after a signal, or beyond 2 GiB;
//! * the error of any command is the copy's. A lost session is reported only once, and after EXDEV the kernel copies
//!   the bytes by itself.

use super::calls::change;
use super::refresh::Refresher;
use super::{Kept, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::limits::COPY_MAX;
use baton_core::meta::Answer;
use baton_core::meta::ops::CopyRange;
use baton_core::mount::Done;
use baton_core::types::Errno;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The most bytes that one request copies. Linux reads and writes no more at once either.
const REQUEST_MAX: u64 = 2 << 30;

pub(super) struct LongCopies {
    refresher: Arc<Refresher>,
    /// The requests of the copies that are to go on.
    going_on: Mutex<BTreeSet<u64>>,
}

impl LongCopies {
    pub(super) fn new(refresher: Arc<Refresher>) -> LongCopies {
        LongCopies { refresher, going_on: Mutex::default() }
    }

    pub(super) fn copy(self: &Arc<Self>, who: Who, whole: CopyRange, done: OnDone) {
        unpoisoned(self.going_on.lock()).insert(who.request);
        self.clone().go_on(who, CopyRange { len: whole.len.min(REQUEST_MAX), ..whole }, 0, done);
    }

    /// Ends the copy of a request after its present command.
    pub(super) fn interrupt(&self, request: u64) {
        unpoisoned(self.going_on.lock()).remove(&request);
    }

    fn go_on(self: Arc<Self>, who: Who, whole: CopyRange, before: u64, done: OnDone) {
        let (from_offset, to_offset) = (whole.from_offset + before, whole.to_offset + before);
        let next = CopyRange { from_offset, to_offset, len: COPY_MAX.min(whole.len - before), ..whole };
        let refresher = self.refresher.clone();
        let ended = move |outcome, _kept| {
            let Ok(Done::Answer(Answer::Copied(more))) = outcome else { return self.end(who, done, outcome) };
            let copied = before + more;
            if more > 0 && copied < whole.len && unpoisoned(self.going_on.lock()).contains(&who.request) {
                return self.go_on(who, whole, copied, done);
            }
            self.end(who, done, Ok(Done::Answer(Answer::Copied(copied))));
        };
        refresher.call(who, change(next), Box::new(ended));
    }

    fn end(&self, who: Who, done: OnDone, outcome: Result<Done, Errno>) {
        unpoisoned(self.going_on.lock()).remove(&who.request);
        done(outcome, Kept::default());
    }
}
