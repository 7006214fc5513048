//! # Replies after which a program goes by the kernel's size
//!
//! ```text
//!   short READ, or a program's GETATTR --fits the bounds------------------------------> kernel
//!        ^          |                                                                     ^
//!        |          +--> wait for earlier replies --> look at the kernel's size --fits----+
//!        |                       ^                              |
//!        +--the file has changed-+------------ stat <-----------+
//! ```
//! The `stat` comes back to this mount, and is answered like any other.

use super::bounds::{Span, Untaken};
use super::progress::{Observer, Progress};
use super::{File, Sizes};
use crate::fuse::hold::hold;
use crate::fuse::inode::Inode;
use crate::fuse::procfs::{first_argument, is_hidden, poll};
use crate::fuse::{Kept, OnDone, Who};
use baton_core::meta::Answer;
use baton_core::mount::{Call, Done};
use baton_core::types::{Errno, Ino};
use nix::libc::AT_FDCWD;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The time after which a reply that waits is too old, and its call is made again.
const FRESH: Duration = Duration::from_millis(100);
/// The most times that a call is made again. Then its reply goes out unchecked.
const REPEATS_MAX: u32 = 50;

type Outcome = Result<Done, Errno>;

/// The way in which a program uses the kernel's size after a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::fuse) enum Use {
    /// It reads up to there. A size that is too large does no harm before a short page arrives.
    Reads,
    /// It may also seek there.
    Seeks,
}

struct Reader {
    who: Who,
    call: Call,
    uses: Use,
    done: OnDone,
    repeats: u32,
}

impl Reader {
    fn has_pages(&self) -> bool {
        matches!(self.call, Call::Read { .. })
    }

    /// Returns the sizes with which the kernel makes the right use of an outcome, unless all sizes will do.
    fn needs(&self, outcome: &Outcome, sizes: &Sizes) -> Option<(Ino, Span)> {
        match (&self.call, outcome.as_ref().ok()?) {
            (&Call::Read { ino, offset, len, .. }, Done::Data(pieces)) => {
                let found: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
                (found < len.into()).then_some((ino, 0..=offset + found))
            }
            (_, Done::Answer(Answer::Attr(attr))) => {
                let was_cut = sizes.with(attr.ino, |file| !file.bounds.are_within(&(0..=attr.size)))?;
                Some((attr.ino, attr.size..=if was_cut && self.uses == Use::Seeks { attr.size } else { u64::MAX }))
            }
            _ => None,
        }
    }

    fn is_sure_of(&self, file: &mut File, span: &Span) -> bool {
        match self.has_pages() {
            true => file.bounds.may_shrink_to(*span.end()),
            false => file.bounds.asks(self.who.pid),
        }
        file.bounds.are_within(span)
    }
}

impl Sizes {
    /// Returns the function for the end of a reader's call, which calls `done` when the kernel's size fits the reply.
    pub(in crate::fuse) fn guard(self: &Arc<Self>, who: Who, call: &Call, uses: Use, done: OnDone) -> OnDone {
        self.clone().end_of(Reader { who, call: call.clone(), uses, done, repeats: 0 })
    }

    fn end_of(self: Arc<Self>, reader: Reader) -> OnDone {
        Box::new(move |outcome, kept| match reader.needs(&outcome, &self) {
            Some((ino, span)) if self.with(ino, |file| reader.is_sure_of(file, &span)) == Some(false) => {
                let pages = self.with(ino, |file| file.held_pages.clone()).filter(|_| reader.has_pages());
                hold(move |may_wait| {
                    match may_wait {
                        true => self.check(reader, (ino, span), outcome, kept),
                        false => self.pass(reader, outcome, kept),
                    }
                    drop(pages);
                });
            }
            _ => self.pass(reader, outcome, kept),
        })
    }

    fn pass(self: Arc<Self>, reader: Reader, outcome: Outcome, kept: Kept) {
        let done = if reader.has_pages() { reader.done } else { self.watch(reader.who, &reader.call, reader.done) };
        done(outcome, kept);
    }

    fn check(self: Arc<Self>, mut reader: Reader, (ino, span): (Ino, Span), outcome: Outcome, kept: Kept) {
        let pid = reader.who.pid;
        let descriptor = first_argument(pid);
        // A `stat` of a path is not worth a search through the descriptors. Pages may be read ahead during any call.
        if !reader.has_pages() && descriptor == Some(AT_FDCWD.cast_unsigned()) {
            return self.pass(reader, outcome, kept);
        }
        let Some(inode) = self.inodes.find(pid, descriptor, ino) else {
            if !self.unseen.is_completed() && is_hidden(pid) {
                self.unseen.call_once(|| {
                    tracing::warn!(
                        "a program that this mount cannot see uses a file whose size changes, and may find a wrong end. \
                         Run the mount as root with CAP_SYS_PTRACE, in the host's pid namespace. This is logged only once"
                    );
                });
            }
            return self.pass(reader, outcome, kept);
        };
        let fits = self.bring_within(inode, ino, &span, reader.has_pages());
        if !fits && reader.repeats < REPEATS_MAX {
            reader.repeats += 1;
            return self.refresher.call(reader.who, reader.call.clone(), self.clone().end_of(reader));
        }
        if !fits {
            tracing::warn!(inode = ino.0, "the kernel does not take a file's size, so a read may end at an old one");
        }
        self.pass(reader, outcome, kept);
    }

    /// Has the kernel ask until its size is within this span. Returns `false` if the span may be out of date.
    fn bring_within(self: &Arc<Self>, inode: Inode, ino: Ino, span: &Span, has_pages: bool) -> bool {
        let (mut observer, mut first) = (Observer::default(), None);
        let (mut asking, mut restoring, mut holds_writes) = (None, None, false);
        let look = || {
            // A file that was closed has no reader left.
            let Some((size, replies)) = self.with(ino, |file| (file.size, file.bounds.replies)) else {
                return Some(true);
            };
            let has_changed = *first.get_or_insert(replies) != replies && !span.contains(&size);
            if has_changed || has_failed(&mut asking) || has_failed(&mut restoring) {
                return Some(false);
            }
            let jam = if has_pages { self.jammed_by(ino) } else { None };
            let may_come = |(_, progress)| match progress {
                Progress::Woken => true,
                // In a jam, these wait until the page has been dropped.
                Progress::Unsent => jam.is_none(),
                // That thread's size may be repeated.
                Progress::WaitsToClear => !has_pages,
                Progress::WaitsForPage | Progress::Done => false,
            };
            if self.progress(ino, |reply| reply.effect.may_leave(span), &mut observer).any(may_come) {
                return None;
            }
            let cached = inode.cached().ok().map(|attributes| attributes.size);
            let is_outgrown = |reply: &Untaken| reply.can_be_repeated() && cached > Some(reply.effect.size());
            if let Some(reply) = jam.filter(is_outgrown) {
                restoring = restoring.take().or_else(|| self.restore(&inode, ino, &reply).ok());
            } else if cached.is_some_and(|size| span.contains(&size)) {
                return self.with(ino, |file| file.bounds.confirm(span, replies)).filter(|is_sure| *is_sure);
            } else {
                // The kernel may never have the reply's size of a growing file. This ends the repeats of such a seek.
                let seen = 0..=cached.unwrap_or(u64::MAX).max(*span.end());
                self.with(ino, |file| file.bounds.confirm(&seen, replies));
                self.refresher.hold_writes(ino);
                holds_writes = true;
                let inode = inode.clone();
                asking = asking.take().or_else(|| self.inodes.on_thread(move || inode.refresh().is_ok()).ok());
            }
            None
        };
        let fits = poll(FRESH, look) == Some(true);
        if holds_writes {
            self.refresher.release_writes(ino);
        }
        fits
    }
}

/// Removes a `stat` if it has ended. Returns whether it has failed.
fn has_failed(stat: &mut Option<JoinHandle<bool>>) -> bool {
    stat.take_if(|stat| stat.is_finished()).is_some_and(|stat| !stat.join().unwrap_or(false))
}
