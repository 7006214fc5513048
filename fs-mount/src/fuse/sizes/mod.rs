//! # The kernel's size of a file
//!
//! A cached `read` ends at the size that the kernel has, and shows zeros where its page ends earlier. No notice can set
//! that size, and the kernel keeps it loosely:
//! * it drops the size in a reply if a notice or a write overtakes that reply, and adds each append to its old size;
//! * a thread that has taken a new size clears the pages beyond it some time later, even if the file has grown by then.
//!
//! This module sees all replies about open files, and knows the [`bounds`] of the kernel's size from them. Nearly all
//! replies go out at once. The others wait on a thread of their own, which follows the [`progress`] of earlier replies
//! and looks at the [inode](super::inode) as a program would.
//!
//! Invariants, with the limits that docs/semantics names:
//! * a short page goes to the kernel only while the kernel's size is not beyond the page's bytes ([`readers`]);
//! * a reader goes on only when the kernel's size is at least the one in its reply ([`readers`]);
//! * a seek goes on only when the kernel has lost any larger size from before its reply ([`readers`]);
//! * the kernel's size of a cached file does not grow while a thread is about to clear pages below the new size, or is
//!   set back before the thread gets a held page ([`jam`]);
//! * the kernel gets no made-up size, and gets the sizes of a cached file in their order.

mod bounds;
mod jam;
mod progress;
mod readers;

pub(super) use readers::Use;

use super::answer::Refuse;
use super::hold::hold;
use super::inode::Inodes;
use super::kernel::HeldReplies;
use super::procfs::poll;
use super::refresh::Refresher;
use super::{Kept, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::meta::{Answer, Op, Query};
use baton_core::mount::{Call, Done, Pages};
use baton_core::types::{Attr, Errno, Ino, Kind};
use bounds::{Bounds, Effect, Unsent, Untaken};
use progress::{Observer, Progress};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Once};
use std::time::{Duration, Instant};

/// The longest wait for another thread.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct Sizes {
    refresher: Arc<Refresher>,
    inodes: Arc<Inodes>,
    files: Mutex<BTreeMap<Ino, File>>,
    /// Makes sure that hidden readers are logged only once.
    unseen: Once,
}

#[derive(Default)]
struct File {
    handles: usize,
    /// Whether any handle was opened for reading through the kernel's pages.
    is_cached: bool,
    /// The true size, as of the last reply that had it.
    size: u64,
    bounds: Bounds,
    /// Each reply with pages that waits here has a clone.
    held_pages: Arc<()>,
    /// The threads of this process that end a [`jam`], each with the number of the reply whose size it is to get.
    restoring: BTreeMap<u32, u64>,
}

/// A reply whose sizes were noted.
#[derive(Default)]
struct Noted {
    /// `None` unless the reply is about an open file.
    unsent: Option<Unsent>,
    /// The files for which the reply has to wait, each with its effect there.
    waits: Vec<(Ino, Untaken)>,
    /// Whether the reply has got an earlier size, to end a [`jam`].
    is_repeated: bool,
}

/// The reply to a write or a copy whose size was noted. It may still fail, if the file has to be synced.
pub(super) struct Written<R> {
    pub(super) reply: R,
    sizes: Arc<Sizes>,
    extends: Option<Ino>,
    _unsent: Option<Unsent>,
}

impl<R: Refuse> Refuse for Written<R> {
    /// Forgets the least size, because the kernel does not extend the file after an error.
    fn refuse(self, why: Errno) {
        if let Some(ino) = self.extends {
            self.sizes.with(ino, |file| file.bounds.may_shrink_to(0));
        }
        self.reply.refuse(why);
    }
}

/// Noting the sizes in replies.
impl Sizes {
    pub(super) fn new(refresher: Arc<Refresher>, inodes: Arc<Inodes>) -> Sizes {
        Sizes { refresher, inodes, files: Mutex::default(), unseen: Once::new() }
    }

    /// Returns the function for the end of a call, which notes the sizes in the reply. [`Sizes::wrote`] notes those of
    /// writes and copies.
    pub(super) fn watch(self: &Arc<Self>, who: Who, call: &Call, done: OnDone) -> OnDone {
        let extends = match call {
            Call::Read { pages: true, .. } => return self.guard(who, call, Use::Reads, done),
            Call::Do(Op::Fallocate(op)) if !op.keep_size => Some((op.ino, op.offset.saturating_add(op.len))),
            Call::Ask(Query::GetAttr(_) | Query::Lookup(_) | Query::ReadDir(_))
            | Call::Do(Op::SetAttr(_) | Op::Link(_))
            | Call::Open { .. }
            | Call::Create(_) => None,
            _ => return done,
        };
        let (sizes, has_only_handle) = (self.clone(), matches!(call, Call::Open { .. }));
        Box::new(move |mut outcome, kept| {
            if let Ok(Done::Opened { attr, .. }) = &outcome {
                sizes.opened(attr, kept.pages);
            }
            let (Ok(answer), false) = (&mut outcome, has_only_handle) else { return done(outcome, kept) };
            let noted = sizes.note(who, extends, answer);
            // The mount relies on a name's reply to arrive soon.
            let kept = if noted.waits.is_empty() && !noted.is_repeated { kept } else { Kept::default() };
            sizes.send(noted, move |_unsent| done(outcome, kept));
        })
    }

    /// Passes on the outcome of a write or a copy. The kernel believes that the bytes went to `at`, also after an
    /// append. A write of mapped pages has no such position, because it never changes the size.
    pub(super) fn wrote<R: Refuse>(
        self: Arc<Self>,
        who: Who,
        at: Option<(Ino, u64)>,
        reply: R,
        mut done: Done,
        send: impl FnOnce(Written<R>, Done) + Send + 'static,
    ) {
        let noted = self.note(who, at, &mut done);
        let (sizes, extends) = (self.clone(), at.map(|(ino, _)| ino));
        self.send(noted, move |_unsent| send(Written { reply, sizes, extends, _unsent }, done));
    }

    fn opened(&self, &Attr { ino, kind, size, .. }: &Attr, pages: Pages) {
        if kind == Kind::File {
            let mut files = self.files();
            let file = files.entry(ino).or_insert_with(|| File { size, bounds: Bounds::new(size), ..File::default() });
            file.handles += 1;
            file.is_cached |= pages.are_shown();
        }
    }

    pub(super) fn released(&self, ino: Ino) {
        let mut files = self.files();
        match files.get_mut(&ino) {
            Some(file) if file.handles > 1 => file.handles -= 1,
            _ => drop(files.remove(&ino)),
        }
    }

    /// Notes the sizes in a reply, or repeats an earlier one in it to end a [`jam`]. `extends` has the position to which
    /// the kernel adds the reply's number of bytes.
    fn note(&self, who: Who, extends: Option<(Ino, u64)>, done: &mut Done) -> Noted {
        let (mut noted, mut files) = (Noted::default(), self.files());
        if let Done::Answer(Answer::Attr(attr)) = done
            && let unsent @ Some(_) = files.get_mut(&attr.ino).and_then(|file| file.repeat_size(who, attr))
        {
            return Noted { unsent, is_repeated: true, ..noted };
        }
        let mut reply = |ino, effect: Effect, size: Option<u64>| {
            let Some(file) = files.get_mut(&ino) else { return };
            let now = Instant::now();
            file.size = size.unwrap_or(file.size);
            let Some(reply) = file.bounds.reply(who.pid, effect, noted.unsent.get_or_insert_default(), now) else {
                return;
            };
            if !file.is_cached {
                file.bounds.supersede(&reply);
            } else if !file.bounds.untaken(|other| other.goes_before(&reply), now).is_empty() {
                noted.waits.push((ino, reply));
            }
        };
        let mut show = |attr: &Attr| reply(attr.ino, Effect::Sets(attr.size), Some(attr.size));
        match (extends, &*done) {
            (Some((ino, at)), Done::Written { len, attr, .. }) => {
                reply(ino, Effect::Extends(at + len), Some(attr.size))
            }
            (Some((ino, at)), Done::Answer(Answer::Copied(len))) => reply(ino, Effect::Extends(at + len), None),
            (Some((ino, end)), _) => reply(ino, Effect::Extends(end), None),
            (None, Done::Opened { attr, .. } | Done::Answer(Answer::Attr(attr))) => show(attr),
            (None, Done::Answer(Answer::Listing { entries, .. })) => {
                entries.iter().filter_map(|entry| entry.attr.as_ref()).for_each(show);
            }
            (None, _) => {}
        }
        noted
    }
}

/// The order of replies.
impl Sizes {
    /// Sends a reply as soon as it is its turn at all of its files.
    fn send(self: Arc<Self>, Noted { unsent, waits, .. }: Noted, send: impl FnOnce(Option<Unsent>) + Send + 'static) {
        if waits.is_empty() {
            return send(unsent);
        }
        hold(move |may_wait| {
            let patience = if may_wait { PATIENCE } else { Duration::ZERO };
            for (ino, reply) in waits {
                let mut observer = Observer::default();
                let mut wait = || poll(patience, || self.has_turn(ino, &reply, &mut observer).then_some(()));
                wait();
                self.with(ino, |file| file.bounds.supersede(&reply));
                // An earlier size may have been repeated just now.
                wait();
            }
            send(unsent);
        });
    }

    /// Whether the kernel has taken all earlier and larger sizes, and has cleared its pages for the smaller ones.
    fn has_turn(&self, ino: Ino, reply: &Untaken, observer: &mut Observer) -> bool {
        self.progress(ino, |other| other.goes_before(reply), observer).all(|(earlier, progress)| {
            let is_larger = earlier.effect.size() > reply.effect.size();
            match progress {
                Progress::Unsent => is_larger && self.jammed_by(ino).is_some(),
                Progress::Woken => false,
                Progress::WaitsToClear => is_larger,
                // This may be a reader, and the held page may wait for this reply.
                Progress::WaitsForPage => is_larger || self.holds_pages(ino),
                Progress::Done => true,
            }
        })
    }

    fn holds_pages(&self, ino: Ino) -> bool {
        self.with(ino, |file| Arc::strong_count(&file.held_pages) > 1) == Some(true)
    }

    /// Returns each such reply about a file with its progress, and forgets those that are done.
    fn progress(
        &self,
        ino: Ino,
        has: impl Fn(&Untaken) -> bool,
        observer: &mut Observer,
    ) -> impl Iterator<Item = (Untaken, Progress)> {
        let untaken = self.with(ino, |file| file.bounds.untaken(has, Instant::now()));
        let look = move |reply| {
            let progress = observer.progress(&reply);
            if progress == Progress::Done {
                self.with(ino, |file| file.bounds.taken(&reply));
            }
            (reply, progress)
        };
        untaken.into_iter().flatten().map(look)
    }

    fn with<T>(&self, ino: Ino, act: impl FnOnce(&mut File) -> T) -> Option<T> {
        self.files().get_mut(&ino).map(act)
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<Ino, File>> {
        unpoisoned(self.files.lock())
    }
}

impl HeldReplies for Sizes {
    fn wait_for_pages(&self, ino: Ino) {
        poll(PATIENCE, || (!self.holds_pages(ino)).then_some(()));
    }

    fn finish(&self) {
        poll(PATIENCE, || (!self.inodes.are_in_use()).then_some(()));
    }
}
