//! The way of a change through the machine: the mount makes it by itself, or waits for the log.
//!
//! ```text
//!   change --+-- all its objects are delegated --> records, answer --> journal --> Replay
//!            +-- they are worth asking for --------------------------> journal --> Delegate --reply--> again
//!            +-- else -----------------------------------------------> journal --> command ---reply--> answer
//! ```
//! Appends are the most frequent changes, and usually the simplest. So they have a shortcut through the first way, and a
//! new reason to hold a write back belongs into both.

use super::MountMachine;
use super::call::{Call, CallId, Done, Thread};
use super::delegations::{Change, Outcome, Report};
use super::io::{Durable, Output, SliceFault};
use super::kernel::FEW_LEAVING;
use super::read_ahead::room;
use super::under_way::{JOURNAL, LOADING, RENEWAL};
use crate::meta::Op;
use crate::meta::ops::{GetTerms, Write, WriteData};
use crate::session::Reply;
use crate::types::{Cred, Errno, Ino, NodeId, Object, SliceId};

impl MountMachine {
    /// Goes on with a call that needs a command or a slice.
    pub(super) fn change(&mut self, id: CallId) {
        let (now, Some(running)) = (self.now, self.calls.get(id)) else { return };
        let (cred, has_command) = (running.cred.clone(), running.command().is_some());
        let Some(op) = running.change() else { return self.put(id) };
        if self.delegations.reports_loss(&op, running.moved(), &self.copies, now) {
            return self.finish(id, Err(Errno::EIO));
        }
        if self.delegations.are_off() {
            return if has_command { self.journal.push(id, cred, op) } else { self.put(id) };
        }
        if let Some(ino) = op.changes_locks_of() {
            return self.change_locks(id, cred, op, ino);
        }
        let used = self.delegations.used_by(&op, &self.copies);
        if self.delegations.give_up_published(&op, &used, now) {
            self.return_delegations();
        }
        if used.iter().any(|ino| self.delegations.holds_up_changes(*ino, now)) {
            return self.park(id);
        }
        let outcome = self.delegations.predict((self.session.id(), &cred), &op, &self.handles, now);
        if !self.may_change(id, &op, &used, &outcome) {
            return self.park(id);
        }
        match outcome {
            Outcome::Change(_) if self.journal.is_full() => self.park(id),
            Outcome::Change(change) => {
                if let Some(request) = self.delegations.ask_ahead_of(&op, &self.copies, now) {
                    self.journal.push(JOURNAL, Cred::ROOT, request);
                }
                self.keep_written(&change);
                self.change_ahead(id, cred, change, used);
            }
            Outcome::Fails(errno) => self.finish(id, Err(errno)),
            Outcome::NeedsGroups => self.out.push(Output::Groups { call: id }),
            Outcome::Unknown if self.delegations.is_short_copy(&op, &self.copies) => self.finish(id, Err(Errno::EXDEV)),
            Outcome::Unknown => match self.request_for(id, &op, &used) {
                Some(request) => {
                    self.journal.push(JOURNAL, Cred::ROOT, request);
                    self.park(id);
                }
                None if has_command => self.journal.push(id, cred, self.delegations.forward(op, used, now)),
                None => self.put(id),
            },
        }
        self.keep_lease();
    }

    /// Returns the command that asks for the objects of a change. A call asks only once, because the nodes may never
    /// grant them.
    fn request_for(&mut self, id: CallId, op: &Op, used: &[Ino]) -> Option<Op> {
        let running = self.calls.get_mut(id).filter(|running| !running.sought_delegation)?;
        let request = self.delegations.ask_for(op, used, &self.copies, self.now)?;
        running.sought_delegation = true;
        Some(request)
    }

    /// Makes a plain append ahead, with the same effects as [`change`](Self::change) but a later notice to the kernel.
    /// Returns `None` if the call has to take that way.
    pub(super) fn append_ahead(
        &mut self,
        id: CallId,
        cred: &Cred,
        thread: Option<Thread>,
        call: &Call,
    ) -> Option<Done> {
        let &Call::Write { ino, at, ref data, kill_suid, mapped: false } = call else { return None };
        if self.journal.is_full() || self.hearing.had_given_up(self.now) {
            return None;
        }
        let (now, write) = (self.now, Write { ino, at, data: WriteData::Inline(data.clone()), kill_suid });
        let (replay, after) = self.delegations.predict_append(write, now)?;
        let is_decided = true;
        let is_allowed = self.with_kernel(|kernel, mount| {
            kernel.put_off_notice(ino, thread, mount)
                || kernel.lets_change((call, thread), &replay.op, is_decided, ino, mount)
        });
        if !is_allowed {
            return None;
        }
        let before = self.delegations.records.inode(ino)?;
        let done = Done::Written { offset: before.size, len: data.len() as u64, attr: after.attr(ino) };
        self.read_ahead.layouts.written((ino, before.size, data), [before, &after], room(&self.copies));
        self.delegations.appended(&replay, (ino, after), now);
        self.with_kernel(|kernel, mount| kernel.changed_ahead(&replay, &[ino], mount));
        self.journal.record(cred.clone(), replay, std::iter::once(ino), now);
        self.out.push(Output::Ahead(id));
        self.keep_lease();
        Some(done)
    }

    fn keep_lease(&mut self) {
        self.copies.lease.will_be_used(self.now);
        self.renew_lease();
    }

    /// Takes or releases a lock. Such a call is never parked, because the release of a closed file's locks has to stay
    /// ahead of the program's next call.
    fn change_locks(&mut self, id: CallId, cred: Cred, op: Op, ino: Ino) {
        match self.delegations.predict((self.session.id(), &cred), &op, &self.handles, self.now) {
            Outcome::Change(Change { answer, replay, records }) if !self.journal.is_full() => {
                if !records.is_empty() {
                    self.delegations.records.keep(records, self.now);
                    // Reads need not wait for this entry, and no data is lost with it.
                    self.journal.record(cred, replay, std::iter::empty(), self.now);
                }
                self.go_on(id, |running| running.changed(answer));
            }
            _ => {
                self.delegations.records.forget_locks(ino);
                self.journal.push(id, cred, op);
            }
        }
    }

    fn put(&mut self, id: CallId) {
        self.out.extend(self.calls.put(id, self.session.id(), self.now));
    }

    pub(super) fn park(&mut self, id: CallId) {
        self.calls.parked.insert(id);
    }

    /// Whether the kernel lets the operation of a call change the delegated ones among these objects now.
    fn may_change(&mut self, id: CallId, op: &Op, used: &[Ino], outcome: &Outcome) -> bool {
        let held: Vec<Ino> = used.iter().copied().filter(|ino| self.delegations.records.holds(*ino)).collect();
        if let [one, other] = op.names()[..]
            && held.contains(&one.0) != held.contains(&other.0)
        {
            let [(own, _), (dir, name)] = if held.contains(&one.0) { [one, other] } else { [other, one] };
            if !self.with_kernel(|kernel, mount| kernel.lets_move(op, &Object::Entry(dir, name.clone()), mount)) {
                if !self.fetch_denied(id, &(dir, name.clone())) {
                    self.delegations.give_up(own, self.now);
                }
                return false;
            }
        }
        let is_decided = !matches!(outcome, Outcome::Unknown);
        self.with_kernel(|kernel, mount| {
            let Some(running) = mount.programs.calls.get(id) else { return false };
            held.iter().all(|ino| kernel.lets_change((&running.call, running.thread), op, is_decided, *ino, mount))
        })
    }

    fn change_ahead(&mut self, id: CallId, cred: Cred, Change { answer, replay, records }: Change, mut used: Vec<Ino>) {
        // Readers of a copied file need not wait for the journal.
        used.retain(|ino| replay.op.source() != Some(*ino));
        used.extend(replay.made);
        // The kernel takes a name's time along, and the lookup of the new name may have left no copy.
        if let Op::Rename(rename) = &*replay.op {
            self.cover_name(rename.new_dir, &rename.new_name);
        }
        self.delegations.changed(&replay, records, &used, self.now);
        self.with_kernel(|kernel, mount| kernel.changed_ahead(&replay, &used, mount));
        replay.op.names().into_iter().for_each(|(dir, name)| self.cover_name(dir, name));
        replay.made.into_iter().for_each(|made| self.cover_object(made));
        self.journal.record(cred, replay, used.into_iter(), self.now);
        self.out.push(Output::Ahead(id));
        self.go_on(id, |running| running.changed(answer));
    }

    /// Whether a writer's close waits for the journal. A mount that ends stops working ahead, but may still have changes.
    pub(super) fn makes_close_wait(&self) -> bool {
        match self.delegations.durable {
            Durable::Fsync => false,
            Durable::Close => true,
            Durable::Op => self.journal.has_changes(),
        }
    }

    /// Returns the outcome of an `fsync` or a close that need not wait.
    pub(super) fn settle_sync(&mut self, call: &Call) -> Option<Result<Done, Errno>> {
        let (ino, report) = match *call {
            Call::Sync { ino } => (Some(ino), Report::Sync),
            Call::Close(handle) => (self.handles.written_by(handle), Report::Close),
            _ => return None,
        };
        if ino.is_some_and(|ino| self.delegations.losses.report(ino, report, self.now)) {
            return Some(Err(Errno::EIO));
        }
        let waits = report == Report::Sync || ino.is_some() && self.makes_close_wait();
        (!waits || self.journal.is_applied()).then_some(Ok(Done::Nothing))
    }

    /// Sends the commands that are due, and has their slices stored.
    pub(super) fn send_journal(&mut self) {
        let (now, Some(session)) = (self.now, self.session.id()) else { return };
        if self.session.is_up() && self.delegations.renews(!self.journal.is_applied(), now) {
            self.session.withdraw_question(RENEWAL);
            self.ask_node(RENEWAL, Cred::ROOT, GetTerms {}.into(), false);
        }
        if let Some(page) = self.delegations.loading.next_page() {
            self.session.withdraw_question(LOADING);
            self.ask_node(LOADING, Cred::ROOT, page, false);
        }
        if let Some(request) = self.delegations.reserve(now) {
            self.journal.push(JOURNAL, Cred::ROOT, request);
        }
        self.journal.merges_by(&self.delegations.lease.terms);
        self.journal.flush_if_due(now);
        if self.session.is_up() {
            self.send_commands();
        }
        self.journal.upload(
            self.delegations.lease.terms.has_rules,
            || self.calls.next_slice(session),
            now,
            &mut self.out,
        );
    }

    /// Numbers and sends commands, each after the copies that the node would recall for it. A command without a number
    /// has surely not happened, so its call can time out cleanly, or go on in the next session.
    fn send_commands(&mut self) {
        while let Some(entry) = self.journal.next(|weight| self.session.commands().has_room(weight)) {
            let has_given_up = entry.call != JOURNAL && self.calls.get(entry.call).is_none();
            // Nobody would repeat the release of a lock.
            if has_given_up && !matches!(entry.op, Op::Unlock(_) | Op::CancelLock(_)) {
                self.delegations.unpin(&entry.op, self.now);
                continue;
            }
            self.with_kernel(|kernel, mount| kernel.give_back_before(&entry.op, mount));
            self.journal.sends(&entry, self.session.commands().next_number());
            self.session.send(entry.call, self.copies.says(), entry.cred, entry.op, self.now, &mut self.out);
        }
    }

    /// Takes the outcome of storing a slice of the journal. On full disks the bytes go through the log and use up its
    /// reserve, so the mount accepts no more of them.
    pub(super) fn uploaded(&mut self, id: SliceId, outcome: Result<Vec<NodeId>, SliceFault>) {
        if outcome == Err(SliceFault::Full) {
            self.delegations.lease.end_for_lack_of_room(self.now);
        }
        self.journal.uploaded(id, outcome, self.now);
    }

    pub(super) fn replied(&mut self, replies: Vec<(u64, Reply)>) {
        let now = self.now;
        for (number, reply) in replies {
            let Some(sent) = self.session.replied(number, now) else { continue };
            self.journal.replied(number, now);
            let Some(reply) = self.delegations.replied(&sent.command.op, reply, now) else {
                self.fenced();
                return self.finish(sent.call, Err(Errno::EIO));
            };
            self.delegations.check_lease(self.copies.lease.until(), now);
            if sent.call != JOURNAL {
                self.with_kernel(|kernel, mount| kernel.changed(&sent, mount));
                sent.command.op.names().into_iter().for_each(|(dir, name)| self.cover_name(dir, name));
                self.go_on(sent.call, |running| running.replied(reply, now));
            }
        }
        self.copies.drop_left();
        while let Some(id) = self.journal.next_waiting() {
            self.journal_applied(id);
        }
        self.wake();
    }

    /// Goes on with everything that may have waited for a reply or for the kernel.
    pub(super) fn wake(&mut self) {
        if self.delegations.count_leaving().max(self.kernel.count_leaving()) <= FEW_LEAVING {
            self.return_delegations();
        }
        self.retry_parked();
    }

    pub(super) fn retry_parked(&mut self) {
        std::mem::take(&mut self.calls.parked).into_iter().for_each(|id| self.fetch(id));
    }
}
