//! # The kernel's caches
//!
//! With an answer the mount tells the kernel for how long it may give the same answer by itself: never longer than the
//! lease, and only of objects that the mount has copies of. When a copy is asked back, the kernel has to forget first:
//!
//! ```text
//!   answer under copies --> times for the kernel
//!                              |
//!     Recall, or not used -----+--> leaving --Forget--> kernel --Forgot--> Returned, or GaveBack
//! ```
//! The kernel forgets attributes at once. Before it forgets a name, it waits for everything that happens in the name's
//! directory, which may itself wait for another mount that waits for this one. So the kernel is told to forget a name
//! only when no call of this mount is in the directory. The recall of a name is over when the kernel has forgotten it
//! *or when the time that the kernel was given is over*, whichever comes first. That time grows only with the time for
//! which nobody recalled the name, and [`disputes`] keep such waits from coming again and again.
//!
//! The kernel checks permissions by itself (`default_permissions`). [`owners`] says what follows from that for names,
//! and [`own`] what becomes of copies when this mount itself changes something. [`answers`] says what the kernel learns
//! with each answer, and [`listings`] with a listing. [`lookups`] has the answers that are on their way, [`pages`] the
//! bytes that the kernel has, [`outdated`] those without a copy, [`dirty`] those that mappings may have changed,
//! [`locations`] the directories, [`parents`] those whose names change, and [`writes`] the files that grow.
//!
//! Invariant: the kernel's times end before the lease, and an object is returned only when they are over, or the kernel
//! let go of it.

mod answers;
mod cached;
mod context;
mod delegated;
mod dirty;
mod disputes;
mod leaving;
mod listings;
mod locations;
mod lookups;
mod outdated;
mod own;
mod owners;
mod pages;
mod parents;
mod parts;
mod writes;

pub(super) use context::{Context, Programs};
pub(super) use delegated::Keeps;

use super::call::CallId;
use super::copies::Copies;
use super::io::Output;
use super::told::Forget;
use crate::meta::Fact;
use crate::session::ToNode;
use crate::types::{Ino, Name, Object, Version};
use disputes::Disputes;
use leaving::Leaving;
use listings::Listings;
use locations::Locations;
use lookups::Lookups;
use outdated::Outdated;
use owners::{Owners, Unrecorded};
use pages::Pages as KernelPages;
use parents::Parents;
use std::collections::BTreeMap;
use writes::Writes;

/// The time between two sweeps, as a rule and while the cache is nearly full.
const SWEEP_US: u64 = 1_000_000;
const SWEEP_FULL_US: u64 = 50_000;
/// If more objects than this are leaving, the mount looks through all of them only with each tick.
pub(super) const FEW_LEAVING: usize = 64;
/// A file counts as quiet when its last change is this long ago.
const QUIET_US: u64 = 5_000_000;

#[derive(Default)]
pub(super) struct Kernel {
    /// Whether the kernel is older than Linux 6.2. It then gets no [`Forget::UsedName`], so a recall waits until the
    /// name's time is over.
    is_old: bool,
    /// Objects that were asked back, and that the kernel may still know.
    leaving: BTreeMap<Object, Leaving>,
    pages: KernelPages,
    /// For each file with a writer: the version of its bytes that the kernel's pages do not lag behind.
    contents: BTreeMap<Ino, Version>,
    outdated: Outdated,
    locations: Locations,
    listings: Listings,
    disputes: Disputes,
    lookups: Lookups,
    owners: Owners,
    unrecorded: Unrecorded,
    parents: Parents,
    writes: Writes,
    /// The objects that this mount itself changed a moment ago, and when the last reply came.
    changed: BTreeMap<Ino, u64>,
    /// The objects that a command under way changes although its call has timed out, each with the last such call.
    in_doubt: BTreeMap<Object, CallId>,
    swept: u64,
    swept_pages: u64,
}

impl Kernel {
    /// Takes the facts that came with the answer to a message of this mount. Returns whether they can be believed.
    pub(super) fn take_facts(&self, said: u64, facts: Vec<Fact>, mount: &mut Context<'_>) -> bool {
        let is_refused = |object: &Object| self.leaving.contains_key(object) || self.in_doubt.contains_key(object);
        mount.copies.take(said, facts, is_refused, mount.now)
    }

    pub(super) fn set_expires_names(&mut self, expires: bool) {
        self.is_old = !expires;
    }

    pub(super) fn ignore_disputes(&mut self) {
        self.disputes.are_ignored = true;
    }

    /// Whether something is to be done soon, so that the shell should tick faster.
    pub(super) fn is_waiting(&self, lease_ends: bool) -> bool {
        !self.leaving.is_empty() || self.locations.is_waiting() || lease_ends && !self.pages.are_none()
    }

    /// Returns the calls whose answers have waited for long enough for a place or for pages to be forgotten.
    pub(super) fn tick_held(&mut self, now: u64) -> Vec<CallId> {
        [self.locations.tick(now), self.outdated.let_go(&self.pages, now)].concat()
    }
}

/// Recalls: taking back from the kernel what the node asks for.
impl Kernel {
    /// Takes from the kernel what the node asks back.
    pub(super) fn recalled(&mut self, objects: Vec<Object>, mount: &mut Context<'_>) {
        let mut gone = Vec::new();
        mount.copies.count_recalled(objects.len());
        self.listings.recalled(&objects, mount.now);
        for object in objects {
            match object {
                Object::Rights(ino) => self.owners.may_differ(ino, mount.now),
                Object::Entry(dir, _) => self.disputes.recalled(&object, mount.programs.calls.change(dir), mount.now),
                Object::Whole(_) => {}
            }
            let comes = self.comes_with_a_reply(&object, mount);
            if !self.leaving.contains_key(&object) {
                self.take_file_of(&object, mount);
                self.take(&object, comes, mount);
            }
            match self.leaving.get_mut(&object) {
                Some(leaving) => leaving.own_will = false,
                None => gone.push(object),
            }
        }
        self.tell(mount);
        say_returned(gone, mount.out);
        self.give_back_rights(mount);
    }

    /// Returns until when the kernel may come to know a name by a rename under way: it does if it knows the name that is
    /// moved there.
    fn comes_with_a_reply(&self, object: &Object, mount: &Context<'_>) -> u64 {
        let Object::Entry(dir, name) = object else { return 0 };
        let its = mount.commands.ops().filter(|op| op.names().contains(&(*dir, name)));
        its.filter_map(|op| self.known_until(&own::moves_to(op, object)?, mount.copies)).max().unwrap_or(0)
    }

    /// Returns until when the kernel may know a name that is held or leaving.
    fn known_until(&self, entry: &Object, copies: &Copies) -> Option<u64> {
        let leaving = self.leaving.get(entry).map(|leaving| leaving.until);
        copies.cache.times(entry).map(|times| times.until).or(leaving)
    }

    /// Drops a copy. Returns `true` if the kernel may still know something of the object, or may come to know something
    /// until `comes`. The kernel is to be told to forget it then ([`Self::tell`]), and the object goes back afterwards.
    fn take(&mut self, object: &Object, comes: u64, mount: &mut Context<'_>) -> bool {
        let held = mount.copies.cache.remove(object);
        let (since, held) = (held.as_ref().map(|held| held.times.since), held.unwrap_or_default());
        let mut until = held.times.until.max(held.times.sure_until).max(comes);
        let mut pages = 0;
        let tell = match object {
            Object::Rights(_) => None,
            Object::Entry(dir, name) => Some(self.forget_name(*dir, name, held.found(), mount)),
            Object::Whole(ino) => {
                if self.pages.may_have(*ino, mount.programs) {
                    // Pages have no time of their own, but the node waits no longer than the lease.
                    until = until.max(mount.copies.lease.until());
                }
                pages = self.pages.forget(*ino, mount.programs, mount.out);
                Some(Forget::Attr(*ino))
            }
        };
        if until <= mount.now {
            return false;
        }
        if let (Object::Entry(..), Some(found)) = (object, held.found()) {
            self.unrecorded.note(object, (found, until));
        }
        let (not_before, names) = (held.times.sure_until, held.names.into_vec());
        let leaving = Leaving {
            since,
            until,
            not_before,
            forgot: false,
            tell,
            tell_at: 0,
            names: names.clone(),
            reads: mount.programs.calls.last(),
            later_reads: 0,
            pages,
            own_will: true,
        };
        self.leaving.insert(object.clone(), leaving);
        self.have_asked_again(&names, mount);
        true
    }

    /// Drops the copy of a file whose attributes have just come with a name that is recalled. The file leaves the kernel
    /// with its name. A later notice would find no file, and the mount could not tell that from an answer on its way.
    fn take_file_of(&mut self, recalled: &Object, mount: &mut Context<'_>) {
        let (Object::Entry(dir, name), Some(file)) = (recalled, mount.copies.cache.found_by(recalled)) else { return };
        let whole = Object::Whole(file);
        let is_fresh = mount.copies.cache.times(&whole).is_some_and(|times| times.sure_until > mount.now);
        if is_fresh && matches!(self.forget_name(*dir, name, Some(file), mount), Forget::Name(..)) {
            self.take(&whole, 0, mount);
        }
    }

    /// Returns the notice for a name that stands for this object. A name may be in use without the mount's knowledge, as
    /// by a bind mount. So the kernel keeps the names of a directory that changes hands. The mount then holds its
    /// delegation, or lacks its rights, which a node recalls first.
    fn forget_name(&self, dir: Ino, name: &Name, found: Option<Ino>, mount: &Context<'_>) -> Forget {
        let changes_hands = mount.delegated.holds(dir) || !mount.copies.cache.holds(&Object::Rights(dir));
        match self.locations.has(dir, name)
            || found.is_some_and(|ino| changes_hands || mount.programs.handles.have(ino))
        {
            true => Forget::UsedName(dir, name.clone()),
            false => Forget::Name(dir, name.clone()),
        }
    }

    /// Has the kernel ask again for names whose objects are about to get other rights. The kernel keeps the names, with
    /// all that is mounted there.
    fn have_asked_again(&mut self, names: &[Object], mount: &mut Context<'_>) {
        for entry in names {
            if mount.copies.cache.times(entry).is_some_and(|times| times.until > mount.now)
                && self.take(entry, 0, mount)
                && let (Some(leaving), Object::Entry(dir, name)) = (self.leaving.get_mut(entry), entry)
            {
                leaving.tell = Some(Forget::UsedName(*dir, name.clone()));
            }
        }
    }

    /// Sends the notices for what was asked back. A name's notice waits until no call of this mount is under way in its
    /// directory: the kernel would wait for that call and take no other notice, and if this process was killed then,
    /// both would wait for ever.
    pub(super) fn tell(&mut self, mount: &mut Context<'_>) {
        self.locations.tell_kernel(mount.programs.calls, mount.out);
        for (object, leaving) in &mut self.leaving {
            let is_early = matches!(leaving.tell, Some(Forget::UsedName(..))) && self.lookups.have(object, mount.now);
            if !is_early {
                mount.out.extend(leaving.notice(mount.programs.calls, mount.now).map(Output::Forget));
            }
        }
    }
}

/// Returning to the node what the kernel has forgotten.
impl Kernel {
    /// Notes that the kernel carried out a notice. If it did not know the object, an answer about it may still be on
    /// its way. Returns the calls whose answers waited for that.
    pub(super) fn forgot(&mut self, what: Forget, knew: bool, mount: &mut Context<'_>) -> Vec<CallId> {
        if knew && let Forget::Attr(ino) | Forget::Pages { ino, .. } = what {
            self.owners.may_differ(ino, mount.now);
        }
        let object = match &what {
            Forget::Location(dir, name) => return self.locations.forgotten(*dir, name.clone()),
            Forget::Name(dir, name) | Forget::UsedName(dir, name) => Object::Entry(*dir, name.clone()),
            Forget::Attr(ino) => Object::Whole(*ino),
            &Forget::Pages { ino, ref parts, notice } => {
                self.pages.forgotten(ino, parts.clone(), notice);
                // The kernel has kept these parts while the cluster was silent, and the silence may have ended since.
                if !parts.is_empty() && self.outdated.are_there(mount.now) {
                    self.pages.forget(ino, mount.programs, mount.out);
                    self.wait_for_notices(mount.now);
                }
                self.give_back_if_over(Object::Whole(ino), mount);
                self.outdated.notice_is_done(notice, mount.now);
                return self.outdated.let_go(&self.pages, mount.now);
            }
        };
        if let Some(leaving) = self.leaving.get_mut(&object) {
            leaving.forgotten(what, knew, mount.now);
            self.give_back_if_over(object, mount);
        }
        Vec::new()
    }

    fn give_back_if_over(&mut self, object: Object, mount: &mut Context<'_>) {
        if self.leaving.get(&object).is_some_and(|leaving| self.is_over(&object, leaving, mount)) {
            self.left(object, mount);
            if self.leaving.len() <= FEW_LEAVING || !self.has_leaving_names() {
                self.give_back_rights(mount);
            }
        }
    }

    /// Whether rights may still have to wait. Names are the last objects in their order.
    fn has_leaving_names(&self) -> bool {
        matches!(self.leaving.last_key_value(), Some((Object::Entry(..), _)))
    }

    /// Whether the kernel has forgotten what was asked back, or its time with it is over.
    fn is_over(&self, object: &Object, leaving: &Leaving, mount: &Context<'_>) -> bool {
        let calls = mount.programs.calls;
        let is_read = || matches!(object, Object::Whole(ino) if calls.read_pages(*ino, leaving.reads));
        // The notice about pages waits for a page that is being written back, and that write waits for this copy.
        let is_written = || matches!(object, Object::Whole(ino) if calls.is_writing_back(*ino));
        let forgot =
            leaving.forgot && leaving.not_before <= mount.now && (self.pages.is_done(leaving.pages) || is_written());
        leaving.until <= mount.now || forgot && !is_read()
    }

    /// Gives back an object that the kernel is done with.
    fn left(&mut self, object: Object, mount: &mut Context<'_>) {
        match self.leaving.remove(&object) {
            Some(Leaving { own_will: true, .. }) => own::say_given_back(vec![object], mount),
            Some(_) => say_returned(vec![object], mount.out),
            None => {}
        }
    }

    /// Gives back rights as soon as the kernel no longer uses any name of their object.
    fn give_back_rights(&mut self, mount: &mut Context<'_>) {
        let leaving = &self.leaving;
        let of_rights = leaving.range(Object::Rights(Ino(0))..=Object::Rights(Ino(u64::MAX)));
        let free = of_rights.filter(|(_, rights)| !rights.names.iter().any(|name| leaving.contains_key(name)));
        for rights in free.map(|(object, _)| object.clone()).collect::<Vec<_>>() {
            self.left(rights, mount);
        }
    }

    pub(super) fn tick(&mut self, mount: &mut Context<'_>) {
        self.lookups.sweep(mount.now);
        self.owners.forget_before(mount.programs.calls.finding_names_since().unwrap_or(mount.now));
        self.tell(mount);
        let over = self.leaving.iter().filter(|(object, leaving)| self.is_over(object, leaving, mount));
        let over: Vec<Object> = over.map(|(object, _)| object.clone()).collect();
        for object in over {
            self.left(object, mount);
        }
        self.give_back_rights(mount);
    }

    /// Now and then, gives back copies that nobody used for a while.
    pub(super) fn sweep(&mut self, mount: &mut Context<'_>) {
        if mount.now < self.swept + if mount.copies.is_nearly_full() { SWEEP_FULL_US } else { SWEEP_US } {
            return;
        }
        self.swept = mount.now;
        self.changed.retain(|_, at| *at + QUIET_US > mount.now);
        self.in_doubt.retain(|_, call| mount.commands.of(*call).is_some());
        self.listings.sweep(mount.now);
        self.disputes.sweep(mount.now);
        self.unrecorded.sweep(mount.now);
        self.pages.tick_mapped(mount.now, mount.programs);
        // This looks at every file with pages, and frees no room.
        if mount.now >= self.swept_pages + SWEEP_US {
            self.swept_pages = mount.now;
            self.pages.forget_unprotected(mount.copies, mount.programs, mount.out);
        }
        let mut files = mount.programs.handles.showing_pages();
        files.retain(|ino| self.pages.has(*ino));
        files.extend(mount.programs.calls.files_being_read());
        let in_use = |object: &Object| matches!(object, Object::Whole(ino) if files.contains(ino));
        let unused = mount.copies.unused(in_use, mount.now);
        self.give_back(unused, mount);
    }

    /// Gives back copies: at once if the kernel knows nothing of them, else when it has forgotten them.
    fn give_back(&mut self, mut objects: Vec<Object>, mount: &mut Context<'_>) {
        objects.retain(|object| !self.take(object, 0, mount));
        self.tell(mount);
        own::say_given_back(objects, mount);
    }

    /// Drops all copies: the lease is over, or the stream to the node is new and nothing was given out on it yet.
    pub(super) fn without_copies(&mut self, mount: &mut Context<'_>) {
        mount.copies.clear();
        self.leaving.clear();
        // The times that the kernel was given are over, or those who gave the copies out watch over them. Pages have no
        // such time.
        self.forget_unprotected_pages(mount);
        mount.out.push(Output::Tell(ToNode::Empty));
    }
}

fn say_returned(objects: Vec<Object>, out: &mut Vec<Output>) {
    if !objects.is_empty() {
        out.push(Output::Tell(ToNode::Returned(objects)));
    }
}
