//! # The mount's copies: the answers that the mount gives without asking a node
//!
//! With each question, the mount asks for copies of the records on which the answer rests. Over these records the mount
//! answers the same question by itself, with the same code as a node. If a record is missing, the mount asks the node.
//!
//! ```text
//!   asked --keep--> node --facts--> records --> answers here, and times for the kernel (`kernel`)
//!                                     |
//!         Recall, end of the lease ---+--> gone
//! ```
//! The copies are bounded in bytes ([`Caching`]). Shortly before the bound, some go back ([`eviction`]).
//!
//! Invariants:
//! * a record is used only while its object's copy is held and the lease lasts;
//! * a fact about an object that was given back is not believed before the node has heard of that, because the node may
//!   count the copy as gone.

mod answer;
mod cache;
mod eviction;
mod held;
mod lease;
mod listed;
mod messages;
mod names;
mod page;

pub(super) use held::{Held, Origin};
pub(super) use lease::lease_end;

use super::io::{Caching, Output, Stats};
use super::records::Records;
use crate::limits::{COPIES_OF_MOUNT_MAX, LISTING_MAX};
use crate::meta::ops::ReadDir;
use crate::meta::{Answer, Fact, Inode, Query, Record};
use crate::session::{Reply, ToNode};
use crate::types::{Cred, Ino, Name, Object};
use cache::Cache;
use eviction::Eviction;
use held::{KERNEL_ROUNDS_US, Times};
use lease::Lease;
use messages::Messages;
use std::collections::BTreeMap;

/// The most objects that one message gives back.
const GIVE_BACK_MAX: usize = 4_096;
/// The most ordinary copies that only save questions. The others are kept for those that protect pages.
const SAVING_MAX: usize = COPIES_OF_MOUNT_MAX / 4 * 3;
/// The memory that the copies of a listed file take, roughly.
const FILE_BYTES: usize = 512;
/// The longest listing that is searched for a name. That takes a fraction of a question's time.
const SEARCHED_MAX: u64 = 4_096;

#[derive(Default)]
pub(super) struct Copies {
    pub(super) lease: Lease,
    pub(super) caching: Caching,
    pub(super) cache: Cache,
    messages: Messages,
    /// Copies of objects as this mount's own commands left them, by the commands' numbers. These copies count when the
    /// replies are here.
    left: BTreeMap<u64, Vec<Fact>>,
    stats: Stats,
    /// The last listing brought copies of its page and its entries, so the next one may be longer than its page.
    lists_whole: bool,
    eviction: Eviction,
}

/// The room for copies.
impl Copies {
    pub(super) fn has_room(&self) -> bool {
        self.cache.count_ordinary() < COPIES_OF_MOUNT_MAX
    }

    /// Whether there is room for copies that only save questions.
    fn has_room_to_save(&self) -> bool {
        self.cache.bytes() < self.caching.bytes && self.cache.count_ordinary() < SAVING_MAX
    }

    pub(super) fn have_room_for_guess(&self) -> bool {
        self.caching.guesses && self.has_room_to_save()
    }

    /// Returns the most files that may be listed ahead of a program.
    pub(super) fn room_ahead(&self) -> usize {
        self.caching.bytes / 4 / FILE_BYTES
    }

    /// Returns the number of listed files that still fit.
    pub(super) fn room_in_files(&self) -> usize {
        self.caching.bytes.saturating_sub(self.cache.bytes()) / FILE_BYTES
    }

    /// Whether a walk is being repeated through more files than fit.
    pub(super) fn are_in_cycle(&self) -> bool {
        self.eviction.has_cycle() && self.is_crowded()
    }

    /// Whether some copies should go back, so that the next answers can bring new ones.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.is_fuller_than(7)
    }

    /// Whether the cache is at least as full as a sweep leaves it.
    pub(super) fn is_crowded(&self) -> bool {
        self.is_fuller_than(5)
    }

    /// Whether the copies take more than this many eighths of their room.
    fn is_fuller_than(&self, eighths: usize) -> bool {
        self.cache.bytes() > self.caching.bytes / 8 * eighths || self.cache.count_ordinary() > SAVING_MAX / 8 * eighths
    }

    /// Returns the memory that the listing of one directory may take.
    fn room_of_listing(&self) -> usize {
        self.caching.bytes / 4
    }

    pub(super) fn stats(&self) -> Stats {
        Stats { copies: self.cache.count() as u64, ..self.stats }
    }
}

/// Answers, and the wish for copies.
impl Copies {
    /// Answers a question if the copies and the delegated records have everything that the answer rests on.
    pub(super) fn answer(&mut self, own: &Records, cred: &Cred, query: &Query, now: u64) -> Option<Reply> {
        let is_held =
            self.lease.is_valid(now) && query.about().is_some_and(|about| self.cache.use_copy(&about, now).is_some());
        let is_own = || query.subject().is_some_and(|ino| own.holds(ino));
        let reply = if is_held || is_own() { answer::answer(&self.cache, own, cred, query) } else { None };
        reply.inspect(|_| self.stats.answered_here += 1)
    }

    /// Whether the copy of a directory's listing shows that a name does not exist.
    pub(super) fn listing_lacks(&self, dir: Ino, name: &Name) -> bool {
        self.cache.inode(dir).is_some_and(|dir| dir.size <= SEARCHED_MAX)
            && self.cache.entry(dir, name).is_none()
            && self.cache.listing_lacks(dir, name)
    }

    /// Answers the lookup of a name that the copy of its directory's listing lacks.
    pub(super) fn deny(&mut self, cred: &Cred, dir: Ino, name: &Name, now: u64) -> Option<Reply> {
        if !self.listing_lacks(dir, name) {
            return None;
        }
        self.answer_by_inode(dir, now, |inode| answer::look_up_in_vain(cred, (dir, inode), name))
    }

    /// Answers a question that rests on nothing but the copy of an inode.
    pub(super) fn answer_by_inode<T>(
        &mut self,
        ino: Ino,
        now: u64,
        answer: impl FnOnce(&Inode) -> Option<T>,
    ) -> Option<T> {
        self.cache.use_copy(&Object::Whole(ino), now).filter(|_| self.lease.is_valid(now))?;
        answer(self.cache.inode(ino)?).inspect(|_| self.stats.answered_here += 1)
    }

    pub(super) fn count_answered(&mut self) {
        self.stats.answered_here += 1;
    }

    pub(super) fn count_asked(&mut self) {
        self.stats.asked += 1;
    }

    /// Whether the answer to a question should bring copies. Copies that protect the kernel's pages have room that no
    /// others may take.
    pub(super) fn want(&mut self, query: &Query, for_pages: bool, now: u64) -> bool {
        if !for_pages && query.about().is_none() || !self.caching.guesses && matches!(query, Query::ReadDir(_)) {
            return false;
        }
        self.lease.will_be_used(now);
        if for_pages { self.has_room() } else { self.has_room_to_save() }
    }

    /// Lists as many entries at once as a node answers, if they come with copies. The program's next pages are then
    /// answered from these. The attributes come in any case, because copies of listed files are cheaper than those of
    /// names alone.
    pub(super) fn whole_page(&self, query: Query) -> Query {
        match query {
            Query::ReadDir(list) if self.lists_whole => ReadDir { max: LISTING_MAX as u32, attrs: true, ..list }.into(),
            query => query,
        }
    }

    /// Whether the copies have the beginning of a listing. That does not count as a use.
    pub(super) fn have_beginning(&self, listing: &ReadDir) -> bool {
        self.have_answer(&ReadDir { max: 1, ..listing.clone() }.into())
    }

    pub(super) fn have_answer(&self, guess: &Query) -> bool {
        answer::answer(&self.cache, &Records::default(), &Cred::ROOT, guess).is_some()
    }

    /// Notes whether a listing brought copies of its page and its entries. One of a delegated directory never does.
    pub(super) fn listed(&mut self, reply: &Reply, facts: &[Fact], is_delegated: bool) {
        let Reply::Done(Answer::Listing { entries, .. }) = reply else { return };
        self.stats.listed += entries.len() as u64;
        if !is_delegated {
            self.lists_whole =
                facts.iter().any(Fact::is_page) && facts.iter().any(|fact| matches!(fact.object, Object::Entry(..)));
        }
    }

    /// Whether a call that began then and needs a copy waits for one.
    pub(super) fn are_worth_waiting_for(&self, began: u64, now: u64) -> bool {
        self.has_room() && self.lease.is_worth_waiting_for(began, now)
    }

    /// Renews the lease if that is due. The kernel may have pages that need the lease.
    pub(super) fn renew_if_due(&mut self, has_pages: bool, now: u64, out: &mut Vec<Output>) {
        if self.lease.renew(has_pages || self.cache.count() > 0, now) {
            out.push(Output::Tell(ToNode::Renew { sent: now }));
        }
    }

    /// Returns until when the kernel may keep what it is about to be told of an object; 0 if not at all.
    pub(super) fn let_kernel_keep(&mut self, object: &Object, longest: u64, now: u64) -> u64 {
        let until = self.within_lease(now + longest);
        let Some(times) = self.cache.use_copy(object, now).filter(|_| until > now) else { return 0 };
        times.notify_until(until);
        until
    }

    /// Returns until when the kernel may keep the attributes that come with a name. If the kernel does not know the object
    /// yet, it cannot be told to forget them while they are on their way. The kernel says so, and a recall of the object
    /// then waits until their time is over.
    pub(super) fn let_kernel_keep_found(&mut self, ino: Ino, (longest, late): (u64, u64), now: u64) -> u64 {
        let [until, notified] = [longest, longest + late].map(|time| self.within_lease(now + time));
        let Some(times) = self.cache.use_copy(&Object::Whole(ino), now).filter(|_| until > now) else { return 0 };
        times.show_with_name(until, notified);
        until
    }

    /// Does both for a file of a listing and its name, if one record stands for them. Recalls send notices for `late`
    /// longer than the kernel may keep them.
    pub(super) fn let_kernel_keep_listed(
        &mut self,
        name: &Object,
        ino: Ino,
        (longest, late): (u64, u64),
        now: u64,
    ) -> Option<u64> {
        let [until, notified] = [longest, longest + late].map(|time| self.within_lease(now + time));
        let [name, whole] = self.cache.use_listed(name, ino, now).filter(|_| until > now)?;
        name.notify_until(notified);
        whole.show_with_name(until, notified);
        Some(until)
    }

    fn within_lease(&self, until: u64) -> u64 {
        self.lease.until().saturating_sub(KERNEL_ROUNDS_US).min(until)
    }
}

/// Getting copies and giving them back.
impl Copies {
    /// Counts a message to the node, and returns its number.
    pub(super) fn says(&mut self) -> u64 {
        self.messages.says()
    }

    /// Notes that the node has heard this message, and all earlier ones.
    pub(super) fn is_heard(&mut self, said: u64) {
        self.messages.is_answered(said);
    }

    /// Takes the facts that came with the answer to a message of this mount, but none about refused objects.
    /// Returns whether they can be believed.
    pub(super) fn take(&mut self, said: u64, facts: Vec<Fact>, is_refused: impl Fn(&Object) -> bool, now: u64) -> bool {
        if !self.messages.is_answered(said) || !self.lease.is_valid(now) {
            return false;
        }
        let room = self.room_of_listing();
        let is_wanted = |object: &Object| !is_refused(object) && !self.messages.are_giving_back(object);
        for fact in facts {
            let times = Times { unused_for: self.eviction.comes(&fact, &self.cache, now), ..Times::new(now) };
            self.cache.take(fact, is_wanted, room, times);
        }
        true
    }

    /// Gives the mount a copy of a delegated object, under which its kernel may keep it. A name needs its record.
    pub(super) fn take_own(&mut self, object: Object, record: Option<Record>, now: u64) {
        let is_new_name = || matches!(object, Object::Entry(..)) && !self.cache.holds(&object);
        if self.lease.is_valid(now) && self.has_room() && (self.has_room_to_save() || !is_new_name()) {
            self.cache.keep(object, record, Held::own, self.room_of_listing(), now);
        }
    }

    /// Counts a message that asks the node to list these copies, and returns its number.
    pub(super) fn offers(&mut self, objects: &[Object]) -> u64 {
        for object in objects {
            self.cache.get_mut(object).into_iter().for_each(|held| held.origin = Origin::Node);
        }
        self.says()
    }

    /// Notes that the node lists these copies of delegated objects, as it says in its answer to a message.
    pub(super) fn handed_over(&mut self, said: u64, objects: &[Object]) {
        if !self.messages.is_answered(said) {
            return;
        }
        for object in objects.iter().filter(|object| !self.messages.are_giving_back(object)) {
            self.cache.get_mut(object).into_iter().for_each(|held| held.origin = Origin::HandedOver);
        }
    }

    /// Notes the copies that come ahead of the replies to this mount's commands.
    pub(super) fn come_ahead(&mut self, left: Vec<(u64, Vec<Fact>)>) {
        self.left.extend(left);
    }

    /// Takes the copies that came with the reply to this command.
    pub(super) fn left_by(&mut self, number: u64) -> Vec<Fact> {
        self.left.remove(&number).unwrap_or_default()
    }

    /// Drops the copies whose replies did not come.
    pub(super) fn drop_left(&mut self) {
        self.left.clear();
    }

    pub(super) fn count_recalled(&mut self, objects: usize) {
        self.stats.recalled += objects as u64;
    }

    /// Returns copies that the kernel knows nothing of, and that have to go back now.
    pub(super) fn unused(&mut self, is_in_use: impl Fn(&Object) -> bool, now: u64) -> Vec<Object> {
        let is_full = self.is_nearly_full();
        let unused = self.eviction.sweep(&mut self.cache, is_full, is_in_use, now);
        self.stats.evicted += if is_full { unused.len() as u64 } else { 0 };
        unused
    }

    /// Gives copies back of the mount's own accord.
    pub(super) fn give_back(&mut self, objects: Vec<Object>, out: &mut Vec<Output>) {
        for some in objects.chunks(GIVE_BACK_MAX) {
            some.iter().for_each(|object| drop(self.cache.remove(object)));
            self.messages.gives_back(some);
            out.push(Output::Tell(ToNode::GaveBack(some.to_vec())));
        }
    }

    /// Drops all copies.
    pub(super) fn clear(&mut self) {
        self.cache.clear();
        self.left.clear();
        self.lease.end();
        self.messages.say_empty();
    }
}
