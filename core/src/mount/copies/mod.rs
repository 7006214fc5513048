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
//! The copies are bounded in bytes ([`Caching`]). Shortly before the bound, the least recently used ones go back.
//!
//! Invariants:
//! * a record is used only while its object's copy is held and the lease lasts;
//! * a fact about an object that was given back is not believed before the node has heard of that, because the node may
//!   count the copy as gone.

mod answer;
mod held;
mod lease;
mod messages;

pub(super) use held::Held;
pub(super) use lease::lease_end;

use super::io::{Caching, Output, Stats};
use super::records::Records;
use crate::limits::{COPIES_OF_MOUNT_MAX, FORGOTTEN_AT_ONCE, LISTING_MAX};
use crate::meta::ops::ReadDir;
use crate::meta::{Answer, Fact, Inode, Query, Record};
use crate::session::{Reply, ToNode};
use crate::types::{Cred, Ino, Kind, Object};
use lease::Lease;
use messages::Messages;
use std::collections::{BTreeMap, btree_map};
use std::ops::Range;

/// A copy that was not used for this long is given back.
const UNUSED_US: u64 = 30_000_000;
/// The most objects that one message gives back.
const GIVE_BACK_MAX: usize = 4_096;
/// The most copies that one sweep gives back. All programs wait meanwhile.
const SWEPT_MAX: usize = 4 * GIVE_BACK_MAX;
/// The most copies that only save questions. The others are kept for those that protect pages.
const SAVING_MAX: usize = COPIES_OF_MOUNT_MAX / 4 * 3;
/// The kernel may keep an answer for this much longer than it was told, because it counts in ticks and rounds up.
const KERNEL_ROUNDS_US: u64 = 20_000;

#[derive(Default)]
pub(super) struct Copies {
    pub(super) lease: Lease,
    pub(super) caching: Caching,
    held: BTreeMap<Object, Held>,
    /// The memory that `held` takes.
    bytes: usize,
    /// Copies that have ended. They are freed in steps, because the kernel's pages cannot wait for that.
    ended: btree_map::IntoIter<Object, Held>,
    messages: Messages,
    /// Copies of objects as this mount's own commands left them, by the commands' numbers. These copies count when the
    /// replies are here.
    left: BTreeMap<u64, Vec<Fact>>,
    stats: Stats,
    /// The last listing brought copies of its entries, so the next one may be longer than its page.
    lists_whole: bool,
}

/// The copies by their objects.
impl Copies {
    pub(super) fn holds(&self, object: &Object) -> bool {
        self.held.contains_key(object)
    }

    pub(super) fn get(&self, object: &Object) -> Option<&Held> {
        self.held.get(object)
    }

    pub(super) fn get_mut(&mut self, object: &Object) -> Option<&mut Held> {
        self.held.get_mut(object)
    }

    pub(super) fn remove(&mut self, object: &Object) -> Option<Held> {
        self.held.remove(object).inspect(|held| self.bytes -= held.weight(object))
    }

    pub(super) fn insert(&mut self, object: Object, held: Held) {
        self.remove(&object);
        self.bytes += held.weight(&object);
        self.held.insert(object, held);
    }

    /// Whether there is a copy of an object, which counts as used now.
    pub(super) fn use_copy(&mut self, object: &Object, now: u64) -> bool {
        let held = self.held.get_mut(object);
        held.map(|held| held.used = now).is_some()
    }

    pub(super) fn has_room(&self) -> bool {
        self.held.len() < COPIES_OF_MOUNT_MAX
    }

    /// Whether some copies should go back, so that the next answers can bring new ones.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.bytes > self.caching.bytes / 8 * 7 || self.held.len() > SAVING_MAX / 8 * 7
    }

    /// Returns the object that a name stands for, if there is a copy of the name.
    pub(super) fn found_by(&self, entry: &Object) -> Option<Ino> {
        self.held.get(entry)?.found()
    }

    pub(super) fn inode(&self, ino: Ino) -> Option<&Inode> {
        self.held.get(&Object::Whole(ino))?.inode()
    }

    /// Returns the known inodes with these numbers.
    pub(super) fn inodes(&self, inos: Range<Ino>) -> impl Iterator<Item = (Ino, &Inode)> {
        let copies = self.held.range(Object::Whole(inos.start)..Object::Whole(inos.end));
        copies.filter_map(|(object, held)| Some((object.ino(), held.inode()?)))
    }

    /// Returns the objects of a file or directory of which there are copies.
    pub(super) fn objects_of(&self, ino: Ino) -> impl Iterator<Item = Object> {
        Object::all_of(ino).into_iter().flat_map(|all| self.held.range(all)).map(|(object, _)| object.clone())
    }

    /// Returns the known objects in a directory, without its subdirectories.
    pub(super) fn files_in(&self, dir: Ino) -> impl Iterator<Item = Ino> {
        let [.., names] = Object::all_of(dir);
        let entries = self.held.range(names).filter_map(|(_, held)| held.entry());
        entries.filter(|entry| entry.kind != Kind::Directory).map(|entry| entry.ino)
    }

    pub(super) fn stats(&self) -> Stats {
        Stats { copies: self.held.len() as u64, ..self.stats }
    }
}

/// Answers, and the wish for copies.
impl Copies {
    /// Answers a question if the copies and the delegated records have everything that the answer rests on.
    pub(super) fn answer(&mut self, own: &Records, cred: &Cred, query: &Query, now: u64) -> Option<Reply> {
        let is_held = self.lease.is_valid(now) && query.about().is_some_and(|about| self.use_copy(&about, now));
        let is_own = || query.subject().is_some_and(|ino| own.holds(ino));
        let reply = if is_held || is_own() { answer::answer(&self.held, own, cred, query) } else { None };
        reply.inspect(|_| self.stats.answered_here += 1)
    }

    /// Answers a question that rests on nothing but the copy of an inode.
    pub(super) fn answer_by_inode<T>(
        &mut self,
        ino: Ino,
        now: u64,
        answer: impl FnOnce(&Inode) -> Option<T>,
    ) -> Option<T> {
        let held = self.held.get_mut(&Object::Whole(ino)).filter(|_| self.lease.is_valid(now))?;
        held.used = now;
        answer(held.inode()?).inspect(|_| self.stats.answered_here += 1)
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
        if for_pages { self.has_room() } else { self.bytes < self.caching.bytes && self.held.len() < SAVING_MAX }
    }

    /// Lists as many entries at once as a node answers, if they come with copies. The program's next pages are then
    /// answered from these.
    pub(super) fn whole_page(&self, query: Query) -> Query {
        match query {
            Query::ReadDir(list) if list.attrs && self.lists_whole => {
                ReadDir { max: LISTING_MAX as u32, ..list }.into()
            }
            query => query,
        }
    }

    /// Notes whether a listing brought copies of its entries.
    pub(super) fn listed(&mut self, reply: &Reply, facts: &[Fact]) {
        if let Reply::Done(Answer::Listing { .. }) = reply {
            self.lists_whole = facts.iter().any(|fact| matches!(fact.object, Object::Entry(..)));
        }
    }

    /// Whether a call that began then and needs a copy waits for one.
    pub(super) fn are_worth_waiting_for(&self, began: u64, now: u64) -> bool {
        self.has_room() && self.lease.is_worth_waiting_for(began, now)
    }

    /// Renews the lease if that is due. The kernel may have pages that need the lease.
    pub(super) fn renew_if_due(&mut self, has_pages: bool, now: u64, out: &mut Vec<Output>) {
        if self.lease.renew(has_pages || !self.held.is_empty(), now) {
            out.push(Output::Tell(ToNode::Renew { sent: now }));
        }
    }

    /// Returns until when the kernel may keep what it is about to be told of an object; 0 if not at all.
    pub(super) fn let_kernel_keep(&mut self, object: &Object, longest: u64, now: u64) -> u64 {
        let until = self.lease.until().saturating_sub(KERNEL_ROUNDS_US).min(now + longest);
        let Some(held) = self.held.get_mut(object) else { return 0 };
        held.used = now;
        if until <= now {
            return 0;
        }
        held.kernel.until = held.kernel.until.max(until + KERNEL_ROUNDS_US);
        until
    }

    /// Returns until when the kernel may keep the attributes that come with a name. If the kernel does not know the object
    /// yet, it cannot be told to forget them while they are on their way. The kernel says so, and a recall of the object
    /// then waits until their time is over.
    pub(super) fn let_kernel_keep_found(&mut self, ino: Ino, longest: u64, now: u64) -> u64 {
        let object = &Object::Whole(ino);
        let until = self.let_kernel_keep(object, longest, now);
        if let Some(held) = self.get_mut(object).filter(|_| until > 0) {
            held.kernel.sure_until = held.kernel.sure_until.max(until + KERNEL_ROUNDS_US);
        }
        until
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

    /// Takes the facts that came with the answer to a message of this mount, but none about objects that are leaving.
    /// Returns whether they can be believed.
    pub(super) fn take(&mut self, said: u64, facts: Vec<Fact>, is_leaving: impl Fn(&Object) -> bool, now: u64) -> bool {
        if !self.messages.is_answered(said) || !self.lease.is_valid(now) {
            return false;
        }
        for fact in facts {
            let is_of_use = !fact.shrinks() && !fact.is_rights_of_file();
            let Fact { object, record } = fact;
            if is_leaving(&object) || self.messages.are_giving_back(&object) {
                continue;
            }
            self.keep(object, Some(record).filter(|_| is_of_use), Held::new, now);
            self.ended.next();
        }
        true
    }

    /// Gives the mount a copy of a delegated object, under which its kernel may keep it. A name needs its record.
    pub(super) fn take_own(&mut self, object: Object, record: Option<Record>, now: u64) {
        if self.lease.is_valid(now) && self.has_room() {
            self.keep(object, record, Held::own, now);
        }
    }

    /// Adds a record to the copy of an object. `new` makes the copy if there is none yet.
    fn keep(&mut self, object: Object, record: Option<Record>, new: fn(u64) -> Held, now: u64) {
        let held = self.held.entry(object.clone()).and_modify(|held| self.bytes -= held.weight(&object));
        let held = held.or_insert_with(|| new(now));
        held.used = now;
        record.into_iter().for_each(|record| held.keep(record));
        self.bytes += held.weight(&object);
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

    /// Returns copies that the kernel knows nothing of, and that nobody used for a while. If the cache is nearly full,
    /// returns its least recently used eighth.
    pub(super) fn unused(&self, is_in_use: impl Fn(&Object) -> bool, now: u64) -> Vec<Object> {
        let (patience, most) = match self.is_nearly_full() {
            true => (1, SWEPT_MAX.min(self.held.len().div_ceil(8))),
            false => (UNUSED_US, SWEPT_MAX),
        };
        let is_unused = |held: &Held| held.kernel.is_over(now) && held.used + patience <= now;
        let unused = self.held.iter().filter(|(object, held)| is_unused(held) && !is_in_use(object));
        let mut unused: Vec<(u64, &Object)> = unused.map(|(object, held)| (held.used, object)).collect();
        if unused.len() > most {
            unused.select_nth_unstable_by_key(most, |(used, _)| *used);
        }
        unused.into_iter().take(most).map(|(_, object)| object.clone()).collect()
    }

    /// Frees some of the copies that have ended.
    pub(super) fn free_ended(&mut self) {
        self.ended.nth(FORGOTTEN_AT_ONCE);
    }

    /// Gives copies back of the mount's own accord.
    pub(super) fn give_back(&mut self, objects: Vec<Object>, out: &mut Vec<Output>) {
        for some in objects.chunks(GIVE_BACK_MAX) {
            some.iter().for_each(|object| drop(self.remove(object)));
            self.messages.gives_back(some);
            out.push(Output::Tell(ToNode::GaveBack(some.to_vec())));
        }
    }

    /// Drops all copies.
    pub(super) fn clear(&mut self) {
        let held = std::mem::take(&mut self.held);
        if held.len() > self.ended.len() {
            self.ended = held.into_iter();
        }
        self.bytes = 0;
        self.left.clear();
        self.lease.end();
        self.messages.say_empty();
    }
}
