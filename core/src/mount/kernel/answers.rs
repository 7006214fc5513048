//! A call as the kernel sees it: whether the answer may go out yet, for how long the kernel may keep it, and what the
//! kernel has afterwards.

use super::owners::{let_kernel_keep_entry, let_kernel_keep_name};
use super::{Context, Kernel, QUIET_US};
use crate::meta::{Answer, Query};
use crate::mount::call::{Call, CallId, Done, End, Running};
use crate::mount::copies::Copies;
use crate::mount::io::Output;
use crate::mount::told::{Pages, Valid};
use crate::types::{Attr, Errno, Ino, Kind, Object};

/// The clocks of two nodes may differ by this much, without a change here counting as one by another mount.
const CLOCKS_DIFFER_US: u64 = 50_000;
/// The time for which the kernel may know a name at first.
const NAME_US: u64 = 100_000;
/// The time for which the kernel may know an existing name in a delegated directory, where no other mount works.
const OWN_NAME_US: u64 = 1_000_000;
/// The time for which a directory counts as new.
const NEW_US: u64 = 1_000_000;

impl Kernel {
    /// Notes a program's new call, and sends the notice that has waited for its thread.
    pub(crate) fn call_begins(&mut self, id: CallId, mount: &mut Context<'_>) {
        let Some(Running { thread, call, .. }) = mount.programs.calls.get(id) else { return };
        self.call_uses_pages(id, call, mount.now);
        if self.lookups.call_begins(*thread, call).is_some_and(|name| self.leaving.contains_key(&name)) {
            self.tell(mount);
        }
    }

    /// Returns the directory that the kernel means to remove or to replace with a call that is just beginning.
    pub(crate) fn victim_of(&self, call: &Call) -> Option<Ino> {
        self.locations.victim_of(call)
    }

    /// Notes that a call ends with ENOENT.
    pub(crate) fn misses(&mut self, call: &Call) {
        self.locations.misses(call);
    }

    /// Whether a call that is about to end has to wait until the kernel has forgotten the old place of a directory,
    /// or the old pages of a file.
    pub(crate) fn hold_back(&mut self, id: CallId, running: &mut Running, end: &End, now: u64) -> bool {
        if self.outdated.are_there(now)
            && let Call::Ask(Query::GetAttr(get)) = &running.call
            && let Some(notice) = self.pages.last_pending_of(get.ino)
        {
            // The answer will be old by then.
            running.begin_again(now);
            self.outdated.hold_back(id, notice);
            return true;
        }
        matches!(end, End::Done(done) if self.locations.hold_back(id, running, done, now))
    }

    /// Returns the outcome that the kernel gets in place of a failure, if the failure would mislead it.
    pub(crate) fn instead_of(&self, why: Errno, call: &Call) -> Result<End, Errno> {
        let known = self.locations.known(call, why);
        known.map(|attr| End::Done(Done::Answer(Answer::Attr(attr)))).ok_or(why)
    }

    /// Notes what the kernel learns from the outcome of a call. Returns for how long the kernel may keep it.
    pub(crate) fn learn(&mut self, running: &Running, outcome: &Result<End, Errno>, mount: &mut Context<'_>) -> Valid {
        let mut new_parent = None;
        if let Ok(End::Done(done)) = outcome {
            new_parent = self.locations.new_parent(running, done);
            self.locations.learn(&running.call, done);
            if let Some(new) = done.attr().filter(|found| is_new_shared_directory(found, mount)) {
                self.disputes.extend_to(new.ino);
            }
        } else if let Err(Errno::ENOENT) = outcome {
            self.misses(&running.call);
        }
        let has_other_owner = outcome.as_ref().is_ok_and(|end| self.show_owners(end, running, mount));
        if let Some(dir) = new_parent {
            // The thread has to ask again, before it takes that directory's lock a second time.
            mount.out.push(Output::ForgetAtOnce(dir));
            return Valid { has_moved: true, ..Valid::default() };
        }
        if has_other_owner && running.call.finds_names() {
            return Valid::default();
        }
        let valid = self.validity(running, outcome, mount);
        if let (Ok(End::Done(Done::Answer(answer))), 1..) = (outcome, valid.attr) {
            self.show_directories(answer, running);
        }
        Valid { removed: running.victim.filter(|_| outcome.is_ok()), ..valid }
    }

    /// Notes the directories whose attributes are on their way to the calling thread.
    fn show_directories(&mut self, answer: &Answer, running: &Running) {
        match answer {
            Answer::Attr(attr) if attr.kind == Kind::Directory => self.parents.shown(attr.ino, running.thread),
            Answer::Listing { entries, .. } => {
                let dirs = entries.iter().filter(|entry| entry.kind == Kind::Directory);
                dirs.for_each(|dir| self.parents.shown(dir.ino, running.thread));
            }
            _ => {}
        }
    }

    /// Returns for how long the kernel may keep an outcome, and notes that time with the copies.
    fn validity(&mut self, running: &Running, outcome: &Result<End, Errno>, mount: &mut Context<'_>) -> Valid {
        let is_under_copies = running.under_copies && mount.copies.lease.is_valid(mount.now);
        let readers_have_to_ask = self.outdated.are_there(mount.now) && !matches!(running.call, Call::Open { .. });
        if !is_under_copies || readers_have_to_ask {
            return Valid::default();
        }
        let found = outcome.as_ref().ok().and_then(End::shows);
        match &running.call {
            Call::Ask(Query::ReadDir(list)) if list.attrs && !self.disputes.have(list.ino) => match outcome {
                Ok(End::Done(Done::Answer(Answer::Listing { entries, .. }))) => {
                    self.listings.let_kernel_keep(list.ino, entries, self.is_old, mount)
                }
                _ => Valid::default(),
            },
            Call::Ask(Query::GetAttr(get)) => {
                let attr = mount.copies.let_kernel_keep(&Object::Whole(get.ino), u64::MAX / 2, mount.now);
                Valid { attr, ..Valid::default() }
            }
            Call::Ask(lookup @ Query::Lookup(_)) => {
                let Some(name) = lookup.about() else { return Valid::default() };
                let valid = self.validity_of_name(&name, found, mount.copies, mount.now);
                if valid.entry > 0 {
                    self.lookups.answered(name, running.thread, mount.now);
                }
                valid
            }
            Call::Open { write: false, .. } => match outcome {
                // The kernel asks for each listing, because only a new one renews the times of its entries.
                Ok(End::Opened(attr)) if attr.kind == Kind::File => {
                    Valid { pages: self.pages_of(attr, mount), ..Valid::default() }
                }
                _ => Valid::default(),
            },
            // No notice can overtake the reply unnoticed: the kernel has the directory locked, and knows no such object.
            call => match call.makes().filter(|_| found.is_some()) {
                Some(name) => self.validity_of_name(&name, found, mount.copies, mount.now),
                None => Valid::default(),
            },
        }
    }

    /// Returns for how long the kernel may keep a name, and the attributes of the object that it stands for.
    fn validity_of_name(&mut self, name: &Object, found: Option<Ino>, copies: &mut Copies, now: u64) -> Valid {
        let longest = match self.disputes.have(name.ino()) {
            false => longest(name, copies, now),
            true if self.disputes.count_lookup(name) => NAME_US,
            // A recall would have to wait for attributes too, if the kernel drops them with their name.
            true => return Valid::default(),
        };
        match found {
            // The attributes get no more time, because a recall may have to wait for its end.
            Some(ino) if self.may_keep_longer(name, copies) => Valid {
                entry: let_kernel_keep_name(copies, name, ino, longest.max(OWN_NAME_US), now),
                attr: copies.let_kernel_keep_found(ino, (longest, 0), now),
                ..Valid::default()
            },
            Some(ino) => let_kernel_keep_entry(copies, name, ino, (longest, 0), now),
            None => Valid { entry: copies.let_kernel_keep(name, longest, now), ..Valid::default() },
        }
    }

    /// Whether the kernel may keep a name for [`OWN_NAME_US`]. A rename may take that time into a shared directory, so no
    /// other mount must have asked names back lately. A full cache and an old kernel would have to wait for its end.
    fn may_keep_longer(&self, name: &Object, copies: &Copies) -> bool {
        let may_collide = self.listings.are_any_contested() && !self.disputes.are_ignored;
        copies.cache.is_own(name) && !may_collide && !self.is_old && !copies.is_nearly_full()
    }

    /// Notes the owners in an answer. Returns whether the kernel may go by another owner for any of its objects.
    fn show_owners(&mut self, end: &End, running: &Running, mount: &Context<'_>) -> bool {
        let asked = running.began;
        let mut show = |attr| self.owners.shown(attr, asked, mount.now);
        match end {
            End::Done(Done::Answer(Answer::Attr(attr))) => show(attr),
            // Only a listing that has waited, or that overtakes a lookup, is worth the time for each entry.
            End::Done(Done::Answer(Answer::Listing { entries, .. }))
                if asked < mount.now || mount.programs.calls.finding_names_since().is_some() =>
            {
                entries.iter().filter_map(|entry| entry.attr.as_ref()).fold(false, |differs, attr| show(attr) | differs)
            }
            // The reply to an OPEN has only the handle.
            End::Opened(attr) if !matches!(running.call, Call::Open { .. }) => show(attr),
            _ => false,
        }
    }

    /// Returns whether the kernel may keep what is read of a file that is being opened.
    ///
    /// It may not if another mount changed the file a moment ago, because the file may go on to grow, like a log. If a
    /// program reads the last page of such a file from the kernel's cache, and another one finds the new size before the
    /// first gets the processor again, the first reads zeros in place of what was appended.
    fn pages_of(&self, attr: &Attr, mount: &mut Context<'_>) -> Pages {
        let age = |at| mount.copies.lease.date.age(attr.ctime, at);
        let is_recent = age(mount.now).abs() < i128::from(QUIET_US);
        let changed_here = self.changed.get(&attr.ino).is_some_and(|at| age(at + CLOCKS_DIFFER_US) >= 0);
        if is_recent && !changed_here {
            return Pages::No;
        }
        let held = mount.copies.cache.get_mut(&Object::Whole(attr.ino)).filter(|_| !self.pages.is_mapped(attr.ino));
        match held.map(|held| std::mem::replace(&mut held.fresh, true)) {
            None => Pages::No,
            Some(false) => Pages::Fresh,
            Some(true) => Pages::Known,
        }
    }

    /// Notes that the kernel has the answer to a call, and tells it what waited for the end of the call.
    pub(crate) fn answered(&mut self, id: CallId, call: &Call, mount: &mut Context<'_>) {
        if let Some((ino, part)) = call.reads_pages() {
            self.pages_read(id, ino, part, mount);
        }
        if let Some(ino) = call.writes_mapped() {
            self.pages.writes_mapped(ino, mount.now);
        }
        self.tell(mount);
    }
}

/// Returns for how long the kernel may know a name: the longer, the longer nobody has asked the name back.
fn longest(name: &Object, copies: &mut Copies, now: u64) -> u64 {
    copies.cache.use_copy(name, now).map_or(NAME_US, |times| NAME_US.max((now - times.since) / 2))
}

fn is_new_shared_directory(attr: &Attr, mount: &Context<'_>) -> bool {
    attr.kind == Kind::Directory
        && mount.copies.lease.date.age(attr.btime, mount.now) < i128::from(NEW_US)
        && !mount.copies.cache.is_own(&Object::Rights(attr.ino))
}
