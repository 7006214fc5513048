//! # The objects that this mount holds exclusively
//!
//! The mount changes a [delegated](crate::meta::delegation) object by itself. This part keeps the objects, and decides
//! how a change is made: it is predicted, it asks for a delegation first, or it goes to the log and waits.
//!
//! ```text
//!   made here, or changed twice --> held --recalled, unused--> leaving --handed over, or forgotten--> Return
//!                                   |  ^
//!                           Forward v  | its reply
//!                                  pinned
//! ```
//! A leaving object is still used, but the kernel may keep nothing new of it. [`requests`] chooses the objects to ask for,
//! and [`loading`] gets the names of large directories and the ranges of files with holes. A [`handover`] lets the kernel
//! keep what it knows, and holds up the object's changes meanwhile.
//!
//! Invariants:
//! * records are used only while the lease lasts. If it ends, everything is returned;
//! * one command at a time pins an object, and nothing else uses or returns the object meanwhile.

mod budget;
mod habits;
mod handover;
mod lease;
mod leaving;
mod loading;
mod losses;
mod misses;
mod predict;
mod requests;
mod series;
mod tour;

pub(super) use losses::Report;
pub(super) use predict::{Change, Outcome};

use super::copies::Copies;
use super::handles::Handles;
use super::io::Durable;
use super::records::Records;
use crate::limits::{INLINE_WRITE_MAX, RESERVED_AT_ONCE};
use crate::meta::locks::FileLocks;
use crate::meta::ops::{Delegate, DelegateLarge, Forward, Lookup, LookupName, Replay, Reserve, Write};
use crate::meta::{Answer, Inode, Key, Memory, Op, Query, Step, Stop, Txn, Value, delegation};
use crate::session::Reply;
use crate::types::{Attr, Cred, Errno, Ino, Name, Object, SessionId, Stamp, Version};
use budget::Budget;
use habits::Habits;
use handover::Handover;
use lease::Lease;
use loading::Loading;
use losses::Losses;
use misses::Misses;
use predict::makes_an_object;
use series::Series;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// The lease is renewed for this long after the last change.
const ACTIVE_US: u64 = 10_000_000;
/// The pause after a reservation was refused.
const RESERVE_AGAIN_US: u64 = 1_000_000;
const HINTS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Delegations {
    pub(super) durable: Durable,
    /// Whether the cluster's version knows delegations.
    pub(super) are_offered: bool,
    pub(super) records: Records,
    pub(super) lease: Lease,
    pub(super) losses: Losses,
    pub(super) loading: Loading,
    pub(super) handover: Handover,
    habits: Habits,
    misses: Misses,
    series: Series,
    budget: Budget,
    /// The reserved inode numbers that were not used yet, and the time from which more may be asked for.
    numbers: VecDeque<Range<u64>>,
    reserves_from: u64,
    /// The latest names of delegated objects in shared directories.
    hints: VecDeque<(Ino, Name, Ino)>,
    leaving: BTreeSet<Ino>,
    /// The parent of each object whose return is not applied yet. The changes before a return can still be lost.
    parents: BTreeMap<Ino, Ino>,
    /// The files that got a newer hard link under their delegation, each with the directory of the name before.
    older_parents: BTreeSet<(Ino, Ino)>,
    /// Whether everything is being returned.
    is_ending: bool,
    /// The time until which the kernel may know things that the mount has lost track of.
    closed_until: u64,
    /// The time until which unused objects stay for longer, because a question is being repeated.
    keeps_until: u64,
    active_until: u64,
    swept: u64,
}

/// Changes.
impl Delegations {
    /// Whether changes can go to the log without a look at this part.
    pub(super) fn are_off(&self) -> bool {
        self.durable == Durable::Op && self.are_none()
    }

    pub(super) fn are_none(&self) -> bool {
        self.records.is_empty() && self.records.pinned.is_empty()
    }

    pub(super) fn holds_up_changes(&self, ino: Ino, now: u64) -> bool {
        // The return of a file may wait for the writes of its mapped pages.
        let is_loading = self.loading.object() == Some(ino) && !self.leaving.contains(&ino);
        self.records.is_busy(ino) || is_loading || self.handover.holds_up_changes(ino, now)
    }

    fn may_grow(&self, now: u64) -> bool {
        let is_full = self.records.objects_fill(8) || self.records.names_fill(8);
        self.durable != Durable::Op && now < self.lease.until && !self.records.are_closed && !is_full
    }

    /// Returns the files and directories that an operation uses, as far as the mount knows what its names refer to.
    pub(super) fn used_by(&self, op: &Op, copies: &Copies) -> Vec<Ino> {
        let mut used = op.uses(&Memory::default()).unwrap_or_default();
        op.names().into_iter().for_each(|(dir, name)| used.extend(self.found_by(dir, name, copies)));
        used.sort_unstable();
        used.dedup();
        used
    }

    fn found_by(&self, dir: Ino, name: &Name, copies: &Copies) -> Vec<Ino> {
        if self.records.holds(dir) {
            return Vec::from_iter(self.records.found_by(dir, name).map(|entry| entry.ino));
        }
        let hinted = self.hints.iter().filter(|hint| (hint.0, &hint.1) == (dir, name)).map(|hint| hint.2);
        hinted.chain(copies.cache.found_by(&Object::Entry(dir, name.clone()))).collect()
    }

    pub(super) fn known_inode<'a>(&'a self, ino: Ino, copies: &'a Copies) -> Option<&'a Inode> {
        self.records.inode(ino).or_else(|| copies.cache.inode(ino))
    }

    /// Notes that a name may refer to this object. Without the hint, a change of the name is refused at first.
    pub(super) fn hint(&mut self, dir: Ino, name: &Name, ino: Ino) {
        if !self.records.holds(dir) && self.records.holds(ino) {
            self.hints.retain(|hint| (hint.0, &hint.1, hint.2) != (dir, name, ino));
            self.hints.truncate(HINTS_MAX - 1);
            self.hints.push_front((dir, name.clone(), ino));
        }
    }

    /// Whether an operation fails, because it builds on changes that were lost. A rename has found the objects in `moved`.
    pub(super) fn reports_loss(&mut self, op: &Op, mut moved: Vec<Ino>, copies: &Copies, now: u64) -> bool {
        if self.losses.report_name(op) {
            return true;
        }
        let (inos, report) = match op {
            Op::Rename(rename) => {
                moved.extend(rename.sources().flat_map(|(dir, name)| self.found_by(dir, name, copies)));
                (moved, Report::Rename)
            }
            Op::Link(link) => (vec![link.ino], Report::Link),
            Op::Write(write) => (vec![write.ino], Report::Write),
            Op::CopyRange(copy) => (vec![copy.to], Report::Write),
            _ => return false,
        };
        inos.into_iter().any(|ino| self.losses.report(ino, report, now))
    }

    /// Whether an operation copies a short file into a new one. Such files share no slices, and if the copy is refused,
    /// the kernel reads and writes by itself, which needs no commit.
    pub(super) fn is_short_copy(&self, op: &Op, copies: &Copies) -> bool {
        let Op::CopyRange(copy) = op else { return false };
        let source = self.known_inode(copy.from, copies);
        self.records.inode(copy.to).is_some_and(|target| target.size == 0)
            && source.is_some_and(|source| source.is_dense() && source.size <= INLINE_WRITE_MAX as u64)
    }

    pub(super) fn predict(&mut self, by: (Option<SessionId>, &Cred), op: &Op, handles: &Handles, now: u64) -> Outcome {
        self.active_until = now + ACTIVE_US;
        if op.source().is_some() && (self.lease.terms.has_rules || !self.lease.terms.has_copy_range) {
            return Outcome::Unknown;
        }
        let made = self.number_for(op, now);
        predict::predict(&self.records, by, op, self.lease.next_stamp(now), made, |ino| handles.have(ino))
    }

    /// Returns the replay of a plain append and the file after it, if nothing keeps the mount from making it now.
    pub(super) fn predict_append(&mut self, write: Write, now: u64) -> Option<(Replay, Inode)> {
        if self.holds_up_changes(write.ino, now) || self.losses.has(write.ino, Report::Write) {
            return None;
        }
        predict::predict_append(self.records.inode(write.ino)?, write, || self.lease.next_stamp(now))
    }

    fn number_for(&self, op: &Op, now: u64) -> Option<Ino> {
        self.numbers.front().map(|free| Ino(free.start)).filter(|_| makes_an_object(op) && self.may_grow(now))
    }

    /// Keeps the records of a change that the mount has made ahead.
    pub(super) fn changed(&mut self, replay: &Replay, records: BTreeMap<Key, Option<Value>>, used: &[Ino], now: u64) {
        self.count_ahead(&replay.op, used, now);
        self.note_older_names(&replay.op, used);
        self.use_number(replay.made);
        self.records.keep_predicted(&replay.op, records, now);
        self.has_made(replay.made, now);
    }

    /// Keeps the record of a file to which the mount has appended by the shortcut.
    pub(super) fn appended(&mut self, replay: &Replay, (ino, after): (Ino, Inode), now: u64) {
        self.active_until = now + ACTIVE_US;
        self.count_ahead(&replay.op, &[ino], now);
        self.records.keep_appended(ino, after, now);
    }

    fn count_ahead(&mut self, op: &Op, used: &[Ino], now: u64) {
        if self.count_in_series(op, used, now) || matches!(op, Op::Rmdir(_)) {
            self.budget.repay();
        }
        self.habits.count_ahead(op, now);
    }

    /// Notes that this mount has made an object, which has no locks yet.
    fn has_made(&mut self, made: Option<Ino>, now: u64) {
        let Some(made) = made else { return };
        self.records.was_made(made);
        if self.lease.terms.has_locks {
            self.records.keep_locks(made, FileLocks::default(), now);
        }
    }

    fn use_number(&mut self, made: Option<Ino>) {
        if let (Some(made), Some(free)) = (made, self.numbers.front_mut()) {
            free.start = made.0 + 1;
            self.numbers.retain(|free| !free.is_empty());
        }
    }

    /// Returns the command for an operation that waits for the log, and pins the objects that it uses.
    pub(super) fn forward(&mut self, op: Op, used: Vec<Ino>, now: u64) -> Op {
        self.habits.count(&op, now);
        self.count_in_series(&op, &used, now);
        self.note_older_names(&op, &used);
        used.iter().for_each(|ino| self.habits.raises_version(*ino, &op));
        let (held, others): (Vec<Ino>, _) = used.into_iter().partition(|ino| self.records.holds(*ino));
        let found = if op.names().is_empty() { Vec::new() } else { others };
        let is_watched = op.names().iter().any(|(dir, _)| self.is_watched(*dir, now));
        let made = self.number_for(&op, now).filter(|_| !is_watched);
        if held.is_empty() && made.is_none() {
            return op;
        }
        self.use_number(made);
        self.records.pinned.extend(held.iter().chain(&made));
        Forward { op: Box::new(op), made, held, found }.into()
    }
}

/// Replies and answers.
impl Delegations {
    /// Takes the records from the reply to a command. Returns the reply for the program, or `None` if the records
    /// cannot be read: the mount then no longer knows the state of its objects.
    pub(super) fn replied(&mut self, op: &Op, mut reply: Reply, now: u64) -> Option<Reply> {
        if let Reply::Done(Answer::Records { answer, records }) = reply {
            let records = delegation::decode(&records)?;
            let has_written = matches!(*answer, Answer::Written { .. }) && !records.is_empty();
            self.records.follow_forwarded(op.plain(), &answer);
            self.records.keep(records, now);
            if has_written && let Op::Write(write) = op.plain() {
                self.records.was_written(write.ino);
            }
            reply = Reply::Done(*answer);
        }
        if let Op::Forward(forward) = op {
            self.has_made(forward.made, now);
        }
        self.unpin(op, now);
        match (op, &reply) {
            (Op::Reserve(_), Reply::Done(Answer::Reserved(first))) => {
                self.numbers.push_back(first.0..first.0 + RESERVED_AT_ONCE);
                self.reserves_from = now;
            }
            (Op::Reserve(_), _) => self.reserves_from = now + RESERVE_AGAIN_US,
            // The mount has no copy of a file that a program keeps open and writes.
            (Op::Write(_), Reply::Done(Answer::Written { attr, .. })) => {
                self.habits.has_reached(attr.ino, attr.version)
            }
            (_, Reply::Done(Answer::Delegated(ino))) => {
                for (dir, name) in op.names() {
                    self.hint(dir, name, *ino);
                    if !self.records.holds(*ino) {
                        self.habits.was_refused_in(dir, now);
                    }
                }
            }
            (_, Reply::Done(Answer::Unfinished)) => {}
            _ => op.names().into_iter().for_each(|changed| self.hints.retain(|hint| (hint.0, &hint.1) != changed)),
        }
        Some(reply)
    }

    /// Frees the objects of a command that was answered, or will never be sent.
    pub(super) fn unpin(&mut self, op: &Op, now: u64) {
        match op {
            Op::Delegate(Delegate { inos }) => {
                for ino in inos {
                    self.records.unpin(*ino);
                    if let Some(inode) = self.records.inode(*ino) {
                        self.habits.was_granted(*ino);
                        self.habits.was_granted(inode.parent);
                    }
                }
            }
            &Op::DelegateLarge(DelegateLarge { dir }) => {
                self.records.unpin(dir);
                self.loading.begin_names(dir, &mut self.records);
            }
            Op::Forward(Forward { op, held, made, .. }) => {
                held.iter().chain(made).for_each(|ino| self.records.unpin(*ino));
                self.leaving.extend(made.filter(|unused| !self.records.holds(*unused)));
                held.iter().for_each(|ino| self.follow_ranges(*ino, op, now));
            }
            Op::Return(back) => back.dirs.iter().chain(&back.others).for_each(|ino| self.was_returned(*ino)),
            _ => {}
        }
    }

    /// Has a file's ranges listed if a write was forwarded for lack of them. The file goes back if the mount cannot
    /// follow them.
    fn follow_ranges(&mut self, ino: Ino, op: &Op, now: u64) {
        let Some(file) = self.records.inode(ino) else { return };
        // The nodes free the extents under a cover later, and do not tell the holder.
        if file.covers > 0 {
            return self.give_up(ino, now);
        }
        if op.changes_bytes_of() != Some(ino) || self.records.allocation(ino).is_some() {
            return;
        }
        let can_list = self.lease.terms.has_ranges && self.loading.is_idle() && !self.leaving.contains(&ino);
        match self.habits.pages_for(ino, now).filter(|_| can_list && matches!(op, Op::Write(_))) {
            Some(pages) => self.loading.begin_ranges(ino, file, pages, now),
            None => self.give_up(ino, now),
        }
    }

    /// Takes a page of the object that is being loaded. A leaving file may have changed meanwhile.
    pub(super) fn page_came(&mut self, reply: Reply, now: u64) {
        if self.loading.file().is_some_and(|ino| self.leaving.contains(&ino)) {
            return;
        }
        if let Err(loading::Unloadable { ino, is_too_large }) = self.loading.page_came(reply, &mut self.records, now) {
            if is_too_large {
                self.habits.has_too_many_ranges(ino, now);
            }
            self.give_up(ino, now);
        }
    }

    /// Answers a question for a conflicting lock, if the mount decides about the locks of that file.
    pub(super) fn known_lock(&self, query: &Query) -> Option<Reply> {
        let Query::GetLock(get) = query else { return None };
        get.run(&mut Txn::new(&self.records, Stamp::default()), &Cred::ROOT).ok().map(Reply::Done)
    }

    /// Whether a lookup fails because a delegated directory lacks the name, and no program has missed that name lately.
    pub(super) fn is_first_miss(&mut self, cred: &Cred, lookup: &Lookup, now: u64) -> bool {
        let (dir, LookupName::Name(name)) = (lookup.dir, &lookup.name) else { return false };
        let is_first = self.covers(dir)
            && self.records.found_by(dir, name).is_none()
            && self.misses.note(dir, name)
            && matches!(
                lookup.run(&mut Txn::new(&self.records, Stamp::default()), cred),
                Err(Stop::Errno(Errno::ENOENT))
            );
        if is_first {
            self.records.is_read(dir, now);
        }
        is_first
    }

    /// Puts the mount's own attributes of delegated objects into a node's answer. Returns `false` if the mount does
    /// not have them at the moment.
    pub(super) fn complete(&self, reply: &mut Reply) -> bool {
        let complete = |attr: &mut Attr| {
            let own = || self.records.inode(attr.ino).filter(|_| !self.records.are_closed);
            if attr.version == Version::DELEGATED
                && let Some(own) = own()
            {
                *attr = own.attr(attr.ino);
            }
            attr.version != Version::DELEGATED
        };
        match reply {
            Reply::Done(Answer::Attr(attr)) => complete(attr),
            Reply::Done(Answer::Listing { entries, .. }) => {
                entries.iter_mut().filter_map(|entry| entry.attr.as_mut()).all(complete)
            }
            _ => true,
        }
    }

    /// Whether the kernel may keep what it is told of this object.
    pub(super) fn covers(&self, ino: Ino) -> bool {
        self.records.holds(ino) && !self.records.is_busy(ino) && !self.leaving.contains(&ino)
    }

    pub(super) fn is_leaving(&self, ino: Ino) -> bool {
        self.leaving.contains(&ino)
    }

    /// Whether the lease is to be renewed now. The renewal also shows that a mount with a journal is alive.
    pub(super) fn renews(&mut self, has_journal: bool, now: u64) -> bool {
        self.are_offered && (now < self.active_until || has_journal || !self.are_none()) && self.lease.renew(now)
    }

    /// Returns the command that reserves more numbers, if they are running out.
    pub(super) fn reserve(&mut self, now: u64) -> Option<Op> {
        let left: u64 = self.numbers.iter().map(|free| free.end - free.start).sum();
        let reserves = now >= self.reserves_from && left < RESERVED_AT_ONCE / 2 && self.may_grow(now);
        if reserves {
            self.reserves_from = u64::MAX;
        }
        reserves.then(|| Reserve {}.into())
    }
}
