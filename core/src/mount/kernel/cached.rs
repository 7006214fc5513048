//! Pages go to the kernel under a copy of their file: the rules that join [`pages`](super::pages) and copies.

use super::{Context, Kernel, Programs};
use crate::mount::call::{Call, CallId};
use crate::mount::copies::Copies;
use crate::mount::told::Part;
use crate::types::{Ino, Object};

impl Kernel {
    pub(crate) fn has_pages(&self) -> bool {
        !self.pages.are_none()
    }

    /// Whether the notice before a write may have been left out. After a silence of the cluster it comes late.
    pub(crate) fn keeps_pages(&self, ino: Ino, programs: Programs<'_>) -> bool {
        self.pages.is_mapped(ino) || !self.pages.may_forget(ino, programs) || self.pages.last_pending_of(ino).is_some()
    }

    /// Whether another mount may have changed the bytes that a read for pages found, or may before the kernel could be
    /// told to forget them. In that case the bytes have to be read again.
    pub(crate) fn may_get_old_pages(&self, id: CallId, mount: &mut Context<'_>) -> bool {
        let Some(running) = mount.programs.calls.get(id) else { return false };
        let Some((ino, _)) = running.call.reads_pages() else { return false };
        let whole = Object::Whole(ino);
        let is_worth_it = mount.copies.are_worth_waiting_for(running.began, mount.now);
        let is_patient = is_worth_it && self.pages.may_forget(ino, mount.programs);
        // Pages that come in while there is a copy stay, so they have to be covered by it however long that takes.
        let would_stay = mount.copies.cache.use_copy(&whole, mount.now).is_some();
        !self.covers(ino, id, running.known_since, mount.copies) && (would_stay || is_patient)
    }

    /// Whether no other mount can have changed a file since this time, nor can before the pages that this read brings
    /// are forgotten.
    pub(crate) fn covers(&self, ino: Ino, read: CallId, since: u64, copies: &Copies) -> bool {
        let file = Object::Whole(ino);
        let leaving = self.leaving.get(&file).filter(|leaving| read <= leaving.reads).and_then(|leaving| leaving.since);
        let held = copies.cache.times(&file).map(|times| times.since);
        leaving.into_iter().chain(held).any(|copied| copied <= since)
    }

    /// Notes that pages went to the kernel, however the file was opened. The pages stay if the mount has a copy of the
    /// file. If not, the kernel is told to forget them, and a copy that was asked back after the read began waits for
    /// that.
    pub(super) fn pages_read(&mut self, id: CallId, ino: Ino, part: Part, mount: &mut Context<'_>) {
        let whole = Object::Whole(ino);
        if mount.copies.cache.holds(&whole) || !self.pages.may_forget(ino, mount.programs) {
            return self.pages.give(ino, part);
        }
        let notice = self.pages.forget_part(ino, part, mount.out);
        if let Some(leaving) = self.leaving.get_mut(&whole).filter(|leaving| id <= leaving.reads) {
            leaving.pages = notice;
        }
    }

    /// Notes a new call if the kernel has pages locked for it.
    ///
    /// A read of pages that are being forgotten still belongs to the leaving copy. A mapped write may have to wait for
    /// this mount's own copy, so the file's pages stay for a while without one (docs/semantics).
    pub(super) fn call_uses_pages(&mut self, id: CallId, call: &Call, now: u64) {
        if let Some((ino, part)) = call.reads_pages()
            && self.pages.is_forgetting(ino, part)
            && let Some(leaving) = self.leaving.get_mut(&Object::Whole(ino))
        {
            leaving.cover_later_read(id);
        }
        if let Some(ino) = call.writes_mapped() {
            self.pages.writes_mapped(ino, now);
        }
    }

    /// Notes that a program closed a file that it had open for writing. Recalls may have passed over mapped pages, so these
    /// go with the last writer even if the mount has a copy again.
    pub(crate) fn writer_closed(&mut self, ino: Ino, mount: &mut Context<'_>) {
        let is_last = !mount.programs.handles.write(ino);
        if is_last {
            self.writes.have_returned(ino);
            self.contents.remove(&ino);
        }
        if is_last && self.pages.is_mapped(ino) || !mount.copies.cache.holds(&Object::Whole(ino)) {
            self.pages.forget(ino, mount.programs, mount.out);
        }
    }

    /// Has the kernel forget the pages of all files that the mount has no copy of. Their readers wait for that.
    pub(crate) fn forget_unprotected_pages(&mut self, mount: &mut Context<'_>) {
        self.pages.forget_unprotected(mount.copies, mount.programs, mount.out);
        self.wait_for_notices(mount.now);
    }

    pub(super) fn wait_for_notices(&mut self, now: u64) {
        if let Some(notice) = self.pages.last_pending() {
            self.outdated.wait_for(notice, now);
        }
    }

    pub(crate) fn begin_to_forget(&mut self, ino: Ino, part: Part, programs: Programs<'_>) -> Option<Vec<Part>> {
        self.pages.begin_to_forget(ino, part, programs)
    }
}
