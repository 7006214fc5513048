//! # The kernel's pages
//!
//! The kernel keeps the bytes that it read of a file, and shows them to `read`, `splice`, `sendfile` and mappings,
//! until it is told to forget them. So the kernel gets them under a copy of the file, which comes with the answer that
//! says where the bytes lie. A change by another mount waits for that copy, and the copy goes back when the kernel has
//! forgotten the pages:
//!
//! ```text
//!   READ --ask, keep--> node --layout, copy--> slices --> kernel keeps the pages
//!     ^                  |                                  |
//!     +--no copy: again--+        Recall, end of the lease --+--> Forget::Pages --> kernel --> Returned
//! ```
//! A node gives no copy while somebody is changing the file. The mount asks again until there is one, but not for ever.
//! If others change a file all the time, or while no node gives copies at all, the kernel gets the page without a copy,
//! and is told at once to forget it.
//!
//! The kernel cannot forget a page while the page is being read or written: it waits until that request is answered,
//! and takes no other notice in the meantime. If this process is killed then, the kernel and the dying process wait for
//! each other for ever. Therefore:
//! * the kernel is told to forget the parts that it was given, and no others; parts that it is reading again are left
//!   out ([`Pages::begin_to_forget`]) and checked when they have arrived;
//! * a read may still lock a page just before the notice gets there. That read does not wait for a new copy, because
//!   the old one cannot go back before it ends;
//! * a file that a program has open for writing keeps its pages while the cluster is silent: the program may have
//!   changed them through a mapping, and the kernel would have to write them first.
//!
//! Invariants:
//! * every part of a file that the kernel may have is in `given` or in `told`;
//! * pages stay only if a copy that the mount still has covers their bytes.

use super::context::Programs;
use super::parts::Parts;
use crate::mount::call::Running;
use crate::mount::copies::Copies;
use crate::mount::io::Output;
use crate::mount::told::{Forget, Part};
use crate::types::{Ino, Object};
use std::collections::BTreeMap;

/// The time after a mapped page was written in which more may follow: the kernel writes a changed page within half a
/// minute.
const MAPPED_US: u64 = 40_000_000;

/// The pages of one file.
#[derive(Default)]
struct File {
    given: Parts,
    /// The parts in the notices that the kernel has not carried out yet.
    told: Parts,
    /// The number of the last notice about them.
    notice: u64,
    /// Whether some pages may be older than the mount's copy of the file.
    may_be_old: bool,
}

#[derive(Default)]
pub(super) struct Pages {
    files: BTreeMap<Ino, File>,
    /// The number of the last notice that was sent, and of the last one that the kernel carried out; it takes them in
    /// order.
    sent: u64,
    done: u64,
    /// The part that the kernel is forgetting at this moment.
    forgetting: Option<(Ino, Part)>,
    /// The files of which the kernel wrote mapped pages, and when it last did.
    mapped: BTreeMap<Ino, u64>,
}

impl Pages {
    pub(super) fn are_none(&self) -> bool {
        self.files.is_empty()
    }

    /// Whether the kernel may have pages of a file, including those that it has not forgotten yet.
    pub(super) fn has(&self, ino: Ino) -> bool {
        self.files.contains_key(&ino)
    }

    /// Whether the kernel may have pages of a file, or get some, that it has to forget before another mount changes the
    /// file.
    pub(super) fn may_have(&self, ino: Ino, programs: Programs<'_>) -> bool {
        !self.keeps_mapped(ino, programs) && (self.has(ino) || programs.calls.read_pages(ino, programs.calls.last()))
    }

    /// Returns the parts of a file that the kernel may have, in their order.
    pub(super) fn parts_of(&self, ino: Ino) -> Vec<Part> {
        let Some(file) = self.files.get(&ino) else { return Vec::new() };
        let mut parts = file.given.clone();
        file.told.clone().into_list().into_iter().for_each(|part| parts.add(part));
        parts.into_list()
    }

    pub(super) fn give(&mut self, ino: Ino, part: Part) {
        self.files.entry(ino).or_default().given.add(part);
    }
}

/// Forgetting.
impl Pages {
    /// Has the kernel forget a part. Returns the number of the notice.
    pub(super) fn forget_part(&mut self, ino: Ino, part: Part, out: &mut Vec<Output>) -> u64 {
        self.notify(ino, vec![part], out)
    }

    fn notify(&mut self, ino: Ino, parts: Vec<Part>, out: &mut Vec<Output>) -> u64 {
        self.sent += 1;
        let file = self.files.entry(ino).or_default();
        file.notice = self.sent;
        parts.iter().for_each(|part| file.told.add(*part));
        out.push(Output::Forget(Forget::Pages { ino, parts, notice: self.sent }));
        self.sent
    }

    /// Has the kernel forget all that it was given of a file. Returns the number of the notice to wait for, or 0.
    pub(super) fn forget(&mut self, ino: Ino, programs: Programs<'_>, out: &mut Vec<Output>) -> u64 {
        if !self.may_forget(ino, programs) {
            return 0;
        }
        let Some(file) = self.files.get_mut(&ino) else { return 0 };
        let given = std::mem::take(&mut file.given);
        file.may_be_old = false;
        if given.is_empty() {
            return file.notice;
        }
        self.notify(ino, given.into_list(), out)
    }

    /// Has the kernel forget the pages of all files that no copy protects.
    pub(super) fn forget_unprotected(&mut self, copies: &Copies, programs: Programs<'_>, out: &mut Vec<Output>) {
        let files =
            self.files.iter().filter(|(ino, file)| file.may_be_old || !copies.cache.holds(&Object::Whole(**ino)));
        for ino in Vec::from_iter(files.map(|(ino, _)| *ino)) {
            self.forget(ino, programs, out);
        }
    }

    /// Notes that the kernel carried out this notice and all before it, and kept these parts.
    pub(super) fn forgotten(&mut self, ino: Ino, left: Vec<Part>, notice: u64) {
        (self.done, self.forgetting) = (self.done.max(notice), None);
        for part in left {
            let file = self.files.entry(ino).or_default();
            file.given.add(part);
            file.may_be_old = true;
        }
        if let Some(file) = self.files.get_mut(&ino).filter(|file| file.notice <= self.done) {
            file.told = Parts::default();
            if file.given.is_empty() {
                self.files.remove(&ino);
            }
        }
    }

    /// Returns the number of the last notice, unless the kernel has carried it out.
    pub(super) fn last_pending(&self) -> Option<u64> {
        (!self.is_done(self.sent)).then_some(self.sent)
    }

    /// Returns the same for the notices about one file.
    pub(super) fn last_pending_of(&self, ino: Ino) -> Option<u64> {
        self.files.get(&ino).map(|file| file.notice).filter(|notice| !self.is_done(*notice))
    }

    /// Whether the kernel has carried out this notice.
    pub(super) fn is_done(&self, notice: u64) -> bool {
        notice <= self.done
    }

    /// Whether the kernel may be told to forget a file's pages now. The kernel first writes the pages that a program
    /// changed through a mapping, and such a write would not end while the cluster is silent.
    pub(super) fn may_forget(&self, ino: Ino, programs: Programs<'_>) -> bool {
        !(self.keeps_mapped(ino, programs) || programs.is_silent && programs.handles.write(ino))
    }

    /// See [`MountMachine::begin_to_forget`](crate::mount::MountMachine::begin_to_forget).
    pub(super) fn begin_to_forget(&mut self, ino: Ino, part: Part, programs: Programs<'_>) -> Option<Vec<Part>> {
        if !self.may_forget(ino, programs) {
            return None;
        }
        self.forgetting = Some((ino, part));
        let mut left = Parts::default();
        left.add(part);
        let being_read = |running: &Running| running.call.reads_pages().filter(|(of, _)| *of == ino);
        for (_, part) in programs.calls.iter().filter_map(|(_, running)| being_read(running)) {
            left.remove(part);
        }
        Some(left.into_list())
    }

    /// Whether a notice may wait for the read of this part.
    pub(super) fn is_forgetting(&self, ino: Ino, (from, to): Part) -> bool {
        self.forgetting.is_some_and(|(of, (start, end))| of == ino && start < to && from < end)
    }
}

/// Mapped pages.
impl Pages {
    pub(super) fn is_mapped(&self, ino: Ino) -> bool {
        self.mapped.contains_key(&ino)
    }

    pub(super) fn writes_mapped(&mut self, ino: Ino, now: u64) {
        self.mapped.insert(ino, now);
    }

    /// Treats files like all others again when their mapped pages were last written long ago. Recalls may have
    /// passed over the pages of a file that still has a writer.
    pub(super) fn tick_mapped(&mut self, now: u64, programs: Programs<'_>) {
        self.mapped.retain(|ino, written| {
            let is_over = *written + MAPPED_US <= now;
            if let Some(file) = self.files.get_mut(ino) {
                file.may_be_old |= is_over && programs.handles.write(*ino);
            }
            !is_over
        });
    }

    /// Whether a file's pages stay in the kernel though other mounts change the file: the kernel is writing mapped
    /// ones, and no program's `read` shows the others. The kernel writes them all before it releases the last writer.
    pub(super) fn keeps_mapped(&self, ino: Ino, programs: Programs<'_>) -> bool {
        self.is_mapped(ino) && programs.handles.write(ino) && !programs.handles.show_pages(ino)
    }
}
