//! # The mount's machine
//!
//! `MountMachine` is one deterministic `step(now, input) -> outputs`. The machine turns the calls of programs into
//! questions and commands for a node.
//!
//! Each [`Call`] is carried out by straight-line code (`call/code`) over a flow (`call/flow`). If the code needs
//! something that is not there yet (an answer, a command's reply, a slice), it stops and names that thing. When the
//! thing has come, the code runs again from its first line, over everything that is known by then. So no call is a
//! hand-made state machine.
//!
//! ```text
//!   program -> Call -> code::run ----------------------> Done -> program
//!                        |  ^                                 (over what came so far)
//!                   Want |  | Got
//!                        v  |
//!     Ask, Command ---> node      Put, Get ---> slices      Groups ---> the caller's process
//! ```
//!
//! Fetched data outlives the call that asked for it only under a copy ([`copies`]). Every other answer comes from the
//! node. A change waits for the log, unless its objects are delegated to this mount ([`delegations`]): then everybody
//! else waits for the [`journal`]. So every call takes effect at one moment between its start and its end.
//! [`questions`], [`reads`], [`changes`], [`returns`] and [`fence`] have the ways through the machine.
//!
//! The machine owns the order of the steps, and no rules. Each part is given what it needs, and returns what should
//! happen next. A part may use those to its left:
//!
//! ```text
//!   call, told, io, date, records, layouts, overlay <- under_way, handles, session <- locks, patience, copies, journal
//!                                                   <- kernel, delegations, ahead, read_ahead <- MountMachine
//! ```
//! Invariants:
//! * commands are numbered without gaps, and each is sent until it is answered; a reply is taken once;
//! * a mount says that it does not hold an object only when no earlier open could still succeed.

mod ahead;
mod allocation;
mod arrivals;
mod call;
mod changes;
mod copies;
mod date;
mod delegations;
mod fence;
mod handles;
mod io;
mod journal;
mod kernel;
mod layouts;
mod locks;
mod overlay;
mod patience;
mod questions;
mod read_ahead;
mod reads;
mod records;
mod returns;
mod session;
mod tick;
mod told;
mod under_way;
mod xattrs;

pub use call::{Call, CallId, Done, Handle, Thread};
pub use io::{Caching, Config, Durable, Input, Output, Patience, SliceFault, SlicePart, Slow, Stats};
pub use told::{Forget, Pages, Part, Valid};

use delegations::{Delegations, Report};
use journal::Journal;

use crate::session::{Reply, ToMount};
use crate::types::{Cred, Errno, Ino, SessionId};
use ahead::Ahead;
use call::{End, Next, Running, Want};
use copies::Copies;
use handles::{Handles, Opened};
use kernel::{Context, Kernel, Programs};
use locks::Locks;
use patience::Hearing;
use read_ahead::ReadAhead;
use session::{Session, Welcome};
use under_way::{Calls, JOURNAL, is_a_programs};

pub struct MountMachine {
    now: u64,
    out: Vec<Output>,
    /// The mount's standing with the cluster, and everything that is sent until it is answered.
    session: Session,
    calls: Calls,
    handles: Handles,
    locks: Locks,
    copies: Copies,
    ahead: Ahead,
    read_ahead: ReadAhead,
    delegations: Delegations,
    journal: Journal,
    kernel: Kernel,
    hearing: Hearing,
}

/// The shell's side.
impl MountMachine {
    pub fn new(config: Config) -> MountMachine {
        let mut machine = MountMachine {
            now: 0,
            out: Vec::new(),
            session: Session::new(config.client, config.nonce),
            calls: Calls::default(),
            handles: Handles::default(),
            locks: Locks::default(),
            copies: Copies::default(),
            ahead: Ahead::default(),
            read_ahead: ReadAhead::default(),
            delegations: Delegations::default(),
            journal: Journal::default(),
            kernel: Kernel::default(),
            hearing: Hearing::new(config.patience),
        };
        machine.set_caching(Caching::default());
        machine
    }

    /// Sets whether the kernel carries out [`Forget::UsedName`], as Linux does since 6.2.
    pub fn set_expires_names(&mut self, expires: bool) {
        self.kernel.set_expires_names(expires);
    }

    /// Sets the folder at the mount point. Its `fsync` reports every loss.
    pub fn set_top(&mut self, folder: Ino) {
        self.delegations.losses.top = Some(folder);
    }

    pub fn set_caching(&mut self, caching: Caching) {
        self.copies.caching = caching;
        self.delegations.records.room = caching.bytes / 2;
    }

    /// Lowers the number of names above which a directory counts as large. The simulator has only small ones.
    pub fn set_names_at_once(&mut self, names: usize) {
        self.delegations.loading.page = names;
    }

    /// Lets the kernel keep names where mounts collide. The simulator would otherwise try few recalls of such names.
    pub fn ignore_disputes(&mut self) {
        self.kernel.ignore_disputes();
    }

    /// Sets which calls wait for the disks. After a change to [`Durable::Op`], all delegations are returned.
    pub fn set_durable(&mut self, durable: Durable) {
        self.delegations.durable = durable;
    }

    pub fn durable(&self) -> Durable {
        self.delegations.durable
    }

    /// Whether the end of the mount would lose changes that it has made ahead.
    pub fn has_unsaved_changes(&self) -> bool {
        self.journal.has_changes()
    }

    /// Whether the nodes have all changes, and nothing is delegated. Nobody then waits for the mount if it ends.
    pub fn is_settled(&self) -> bool {
        self.journal.is_applied() && self.delegations.are_none()
    }

    /// Takes an input at `now` (microseconds of a clock that never goes back), and returns what to do, in order.
    pub fn step(&mut self, now: u64, input: Input) -> Vec<Output> {
        self.now = now;
        self.with_kernel(|kernel, mount| kernel.before_step(&input, mount));
        // Nothing may be answered from copies whose lease is over, so this comes first.
        if self.copies.lease.is_over(now) {
            self.without_copies();
        }
        self.delegations.check_lease(self.copies.lease.until(), now);
        match input {
            Input::Tick => self.tick(),
            Input::Call { id, cred, thread, call } => self.begin(id, cred, thread, call),
            Input::Linked => self.session.linked(now, &mut self.out),
            Input::Unlinked => self.session.unlinked(),
            Input::Node(message) => self.node_says(message),
            Input::Put { call: JOURNAL, id, outcome } => self.uploaded(id, outcome),
            Input::Put { call, id, outcome } => self.go_on(call, |running| running.slice_stored(id, outcome, now)),
            Input::Got { call, outcome } => self.parts_came(call, outcome),
            Input::Groups { call, groups } => self.go_on(call, |running| running.groups_came(groups)),
            Input::Forgot { what, knew } => {
                let waited = self.with_kernel(|kernel, mount| kernel.forgot(what, knew, mount));
                waited.into_iter().for_each(|call| self.go_on(call, Running::let_go));
                self.wake();
            }
            Input::Interrupt { call } => self.interrupt(call),
        }
        self.send_journal();
        self.with_kernel(Kernel::after_step);
        std::mem::take(&mut self.out)
    }

    /// Whether the mount has a session, and so is ready.
    pub fn is_ready(&self) -> bool {
        self.session.is_up()
    }

    /// Whether the cluster has answered nothing for a while. A mount with a journal keeps asking.
    pub fn is_cluster_silent(&self) -> bool {
        self.hearing.is_silent(self.now)
    }

    pub fn stats(&self) -> Stats {
        let (running, open) = (self.calls.count() as u64, self.handles.count() as u64);
        let delegated = self.delegations.records.count() as u64;
        Stats { running, open, delegated, linked: self.session.is_up(), ..self.copies.stats() }
    }

    pub fn session(&self) -> Option<SessionId> {
        self.session.id()
    }

    /// Returns the session, and the nonce with which it was opened. A mount that knows both can claim the session.
    pub fn claim(&self) -> Option<(SessionId, u64)> {
        self.session.id().map(|session| (session, self.session.nonce()))
    }

    /// Whether something is to be done soon, so that the shell should tick faster.
    pub fn needs_tick_soon(&self) -> bool {
        let is_busy =
            self.journal.is_gathering() || self.delegations.count_leaving() > 0 || !self.calls.parked.is_empty();
        is_busy || self.kernel.is_waiting(self.copies.lease.ends_soon(self.now))
    }

    /// Begins the next step of a notice about pages. Returns the pieces of this part that the kernel can forget right
    /// now without waiting for an answer of this mount; `None` if the pages of this file are to stay for now.
    pub fn begin_to_forget(&mut self, ino: Ino, part: Part) -> Option<Vec<Part>> {
        let is_silent = self.hearing.is_silent(self.now);
        self.kernel.begin_to_forget(ino, part, Programs { calls: &self.calls, handles: &self.handles, is_silent })
    }

    /// Whether closing a descriptor of this open file neither releases a lock, nor waits, nor reports a lost write.
    pub fn is_trivial_close(&self, ino: Ino, handle: Handle) -> bool {
        let is_idle = |written| !self.makes_close_wait() && !self.delegations.losses.has(written, Report::Close);
        !self.locks.may_hold(ino) && self.handles.written_by(handle).is_none_or(is_idle)
    }

    /// Returns the files that programs have open for writing, or have mapped with that right.
    pub fn open_for_writing(&self) -> Vec<Ino> {
        self.handles.written()
    }

    pub fn is_open_for_writing(&self, ino: Ino) -> bool {
        self.handles.write(ino)
    }

    /// Whether the kernel may have kept its pages of a file through a write, because a mapping may have changed them.
    pub fn keeps_pages(&self, ino: Ino) -> bool {
        let is_silent = self.hearing.is_silent(self.now);
        self.kernel.keeps_pages(ino, Programs { calls: &self.calls, handles: &self.handles, is_silent })
    }

    /// Whether an `fsync` of this file has to fail, because changes of it were lost.
    pub fn has_lost(&self, ino: Ino) -> bool {
        self.delegations.losses.has(ino, Report::Sync)
    }

    /// Whether no other mount can change a file before the kernel has forgotten its pages.
    pub fn protects_pages(&self, ino: Ino) -> bool {
        self.kernel.covers(ino, CallId(0), self.now, &self.copies)
    }
}

/// The way of a call: begin, run, fetch, run again, and finish.
impl MountMachine {
    fn begin(&mut self, id: CallId, cred: Cred, thread: Option<Thread>, call: Call) {
        self.calls.made(id);
        if let Call::Release(handle) = call {
            self.release(handle);
            return self.respond(id, Ok(Done::Nothing), Valid::default());
        }
        let unlocks = self.locks.end_before(&call);
        self.begin_own(unlocks);
        if let Some(outcome) = self.locks.settle(&call).or_else(|| self.settle_sync(&call)) {
            self.note_lost_pages(&call, &outcome);
            return self.respond(id, outcome, Valid::default());
        }
        if let Some(written) = self.append_ahead(id, &cred, thread, &call) {
            return self.respond(id, Ok(written), Valid::default());
        }
        if self.misses_new_name(&cred, &call) {
            self.kernel.misses(&call);
            return self.respond(id, Err(Errno::ENOENT), Valid::default());
        }
        self.run(id, Box::new(Running::new(cred, thread, call, self.now)));
    }

    /// Takes a program's call the general way.
    fn run(&mut self, id: CallId, mut running: Box<Running>) {
        running.follows_loss = !self.delegations.losses.is_empty();
        running.victim = self.kernel.victim_of(&running.call);
        running.dirty = self.kernel.dirty_parts_for(&running.call, &self.handles);
        self.calls.begin(id, running);
        self.with_kernel(|kernel, mount| kernel.call_begins(id, mount));
        self.go_on(id, |_| Next::Run);
    }

    /// Begins calls that no program made and nobody waits for.
    fn begin_own(&mut self, calls: Vec<Call>) {
        for call in calls {
            let id = self.calls.begin_own(call, self.now);
            self.go_on(id, |_| Next::Run);
        }
    }

    /// Has a call take a step, and goes on from there until the call waits or ends.
    fn go_on(&mut self, id: CallId, step: impl FnOnce(&mut Running) -> Next) {
        let Some(running) = self.calls.get_mut(id) else { return };
        let (uid, mut next) = (running.cred.uid, step(running));
        while let Next::Run = next {
            next = running.run(id, self.session.id(), |ino| self.handles.is_open_to(uid, ino), self.now);
        }
        match next {
            Next::AskGroups => self.out.push(Output::Groups { call: id }),
            Next::WaitForLock if self.locks.asks_again(id) => self.ask_for_grant(id),
            Next::Fetch => self.fetch(id),
            Next::End(outcome) => self.finish(id, outcome),
            Next::Run | Next::Wait | Next::WaitForLock => {}
        }
    }

    /// Sets out to get what a call needs.
    fn fetch(&mut self, id: CallId) {
        let (now, Some(running)) = (self.now, self.calls.get(id)) else { return };
        if self.locks.is_in_vain(id) {
            return self.stop_relying(id);
        }
        if self.hearing.is_hopeless(id, running) {
            return self.finish(id, Err(Errno::ETIMEDOUT));
        }
        match &running.want {
            Some(Want::Ask(query)) => {
                let (cred, query) = (running.cred.clone(), query.clone());
                self.ask(id, cred, query);
            }
            Some(Want::Do(_) | Want::Put(_)) => self.change(id),
            Some(Want::Commit) => {
                if !self.journal.wait(id, None) {
                    self.journal_applied(id);
                }
            }
            Some(Want::Get(parts)) => {
                let parts = parts.clone();
                match self.with_kernel(|kernel, mount| kernel.may_get_old_pages(id, mount)) {
                    true => self.go_on(id, |running| running.begin_again(now)),
                    false => self.out.push(Output::Get { call: id, parts }),
                }
            }
            // The node tells the mount, or the mount asks when it is time.
            Some(Want::Grant { .. }) | None => {}
        }
    }

    /// Ends a call, unless its answer has to wait or to be found again.
    fn finish(&mut self, id: CallId, outcome: Result<End, Errno>) {
        let (now, Some(running)) = (self.now, self.calls.get_mut(id)) else { return };
        if let Ok(end) = &outcome {
            if self.kernel.hold_back(id, running, end, now) {
                return self.with_kernel(Kernel::tell);
            }
            if self.with_kernel(|kernel, mount| kernel.may_get_old_pages(id, mount)) {
                return self.go_on(id, |running| running.begin_again(now));
            }
        }
        let Some(running) = self.calls.end(id) else { return };
        let reason = |why| self.locks.reason(running.reason(why), &running.call);
        let mut outcome = outcome.or_else(|why| self.kernel.instead_of(reason(why), &running.call));
        self.note_lost_pages(&running.call, &outcome);
        let mut valid = self.with_kernel(|kernel, mount| kernel.learn(&running, &outcome, mount));
        if outcome.is_ok() && valid.pages != Pages::Known {
            self.guess_after(&running);
        }
        if let Ok(end) = &mut outcome {
            self.with_kernel(|kernel, mount| {
                valid.pages = kernel.spare_pages(&running.call, end, valid.pages, mount.programs);
                kernel.count_dirty_pages(end, mount);
            });
        }
        // The mount's own calls rest on what has ended, and the program may make its next call once it has the answer.
        let own = self.locks.ended(id, &running.call, outcome.as_ref().err(), &self.calls);
        self.begin_own(own);
        let outcome = outcome
            .map(|end| self.handles.enter(end, running.cred.uid, running.call.writes(), valid.pages.are_shown()));
        if is_a_programs(id) {
            self.respond(id, outcome, valid);
        }
        // Notices to the kernel come after the answer that they may take back.
        self.with_kernel(|kernel, mount| kernel.answered(id, &running.call, mount));
        self.answer_who_holds();
    }

    /// Notes the loss if a call has failed to write mapped pages. The kernel does not try again.
    fn note_lost_pages<T>(&mut self, call: &Call, outcome: &Result<T, Errno>) {
        if let (Some(ino), &Err(why)) = (call.writes_mapped(), outcome)
            && self.delegations.losses.add_mapped(ino, self.now)
        {
            self.out.push(Output::PagesLost { ino, why });
        }
    }

    fn respond(&mut self, call: CallId, outcome: Result<Done, Errno>, valid: Valid) {
        if let Some(attr) = outcome.as_ref().ok().and_then(Done::attr) {
            self.delegations.lease.saw(attr.ctime, self.now);
        }
        self.out.push(Output::Respond { call, outcome, valid });
    }

    /// Ends the wait for a lock. A command that was sent is applied all the same.
    fn interrupt(&mut self, id: CallId) {
        let Some(running) = self.calls.get(id) else { return };
        if running.waits_for_grant() {
            self.session.withdraw_question(id);
            self.go_on(id, Running::interrupted);
        } else if matches!((&running.call, &running.want), (Call::Lock { .. }, Some(Want::Ask(_)))) {
            // The call waits until another mount has returned the object.
            self.session.withdraw_question(id);
            self.give_up(id, Errno::EINTR);
        }
    }

    /// Fails a call that is still under way.
    fn give_up(&mut self, id: CallId, why: Errno) {
        // If the call still comes into a queue, it must not stay there, nor be given a lock that nobody wants.
        let withdrawn = self.calls.get(id).and_then(|running| running.call.position_in_queue(id));
        self.finish(id, Err(why));
        self.begin_own(withdrawn.into_iter().map(|cancel| Call::Do(cancel.into())).collect());
    }

    /// Ends a call that relies on broken locks. The call fails, or stops waiting if it waits for a lock: only the state
    /// knows whether that lock was broken too, or given out meanwhile.
    fn stop_relying(&mut self, id: CallId) {
        self.locks.stops(id);
        if self.calls.get(id).is_some_and(Running::waits_for_grant) {
            return self.interrupt(id);
        }
        self.session.withdraw_question(id);
        self.finish(id, Err(Errno::EIO));
    }

    /// Asks whether the lock that a call waits for was given out.
    fn ask_for_grant(&mut self, id: CallId) {
        let Some(question) = self.calls.grant(id) else { return };
        if self.session.is_asking(id) {
            self.locks.ask_again(id);
        } else {
            self.ask_node(id, Cred::ROOT, question, false);
        }
    }

    /// Notes that the last copy of an open file was closed.
    fn release(&mut self, handle: Handle) {
        let Some(Opened { ino, write, .. }) = self.handles.close(handle) else { return };
        if write {
            self.with_kernel(|kernel, mount| kernel.writer_closed(ino, mount));
        }
        let is_open = self.handles.have(ino);
        if !is_open {
            self.delegations.losses.closed(ino, write, self.now);
        }
        let own = self.locks.released(handle, ino, is_open);
        self.begin_own(own);
    }
}

/// The cluster's side.
impl MountMachine {
    fn node_says(&mut self, message: ToMount) {
        let now = self.now;
        // Other messages do not show that the cluster answers: a node that is cut off sends them too.
        let is_heard = match &message {
            ToMount::Answer { reply, .. } => *reply != Reply::Failed(Errno::EAGAIN),
            message => matches!(message, ToMount::Replies(_) | ToMount::Lease { .. }),
        };
        if is_heard && self.hearing.hear(now) {
            self.with_kernel(Kernel::forget_unprotected_pages);
        }
        match message {
            ToMount::Welcome { session, nonce, .. } => self.welcomed(session, nonce),
            ToMount::Gone { session } if self.session.id() == Some(session) => self.fenced(),
            ToMount::Gone { .. } => {}
            ToMount::Replies(replies) => self.replied(replies),
            ToMount::Copies(left) => self.copies.come_ahead(left),
            ToMount::Answer { id, reply, facts } => self.answered(id, reply, facts),
            ToMount::Lease { sent, lasts, date, delegates } => {
                // The kernel keeps delegated objects under this lease too.
                let latest = if self.delegations.records.is_empty() { u64::MAX } else { self.delegations.lease.until };
                self.copies.lease.came(sent, lasts, latest, now);
                self.delegations.are_offered |= delegates;
                self.copies.lease.date.came(date, sent, now);
            }
            ToMount::Recall(objects) => self.with_kernel(|kernel, mount| kernel.recalled(objects, mount)),
            ToMount::Again => self.session.asked_again(now, &mut self.out),
            ToMount::Reclaim(inos) => {
                self.delegations.recalled(inos, now);
                self.journal.flush();
                self.return_delegations();
            }
            ToMount::Kept { id, objects } => self.copies_kept(id, &objects),
            ToMount::LockCame { ticket } => self.ask_for_grant(CallId(ticket)),
            ToMount::LocksBroken { ino } => self.locks_broken(ino),
            ToMount::WhoHolds { round, inos } => {
                self.handles.who_holds(round, inos, self.calls.last());
                self.answer_who_holds();
            }
            ToMount::WhoUses { question, ino } => self.out.push(Output::Tell(self.handles.who_uses(question, ino))),
        }
    }

    fn welcomed(&mut self, session: SessionId, nonce: u64) {
        match self.session.welcomed(session, nonce) {
            Welcome::Late => return,
            Welcome::Other => return self.fenced(),
            Welcome::OnNewStream => self.without_copies(),
            Welcome::Again => {}
        }
        self.session.send_again(self.now, &mut self.out);
        self.retry_slices(0);
        self.wake();
    }

    /// Notes that an operator broke the locks on this object. The state refuses what was sent already; nothing more is
    /// begun, and no call waits any longer. The news may be old, from a node that lags. Then changes through files that
    /// were opened since are refused without need until these are closed, and the locks that they really hold are given
    /// back.
    fn locks_broken(&mut self, ino: Ino) {
        for id in self.locks.break_calls(ino, &self.calls) {
            self.stop_relying(id);
        }
        if !self.handles.have(ino) {
            let own = self.locks.break_closed(ino, &self.calls);
            self.begin_own(own);
        } else if self.locks.break_open(ino) {
            self.out.push(Output::LocksBroken { ino });
        }
    }

    fn without_copies(&mut self) {
        self.delegations.close_until(self.copies.lease.kernel_until(), self.now);
        self.with_kernel(Kernel::without_copies);
    }

    fn renew_lease(&mut self) {
        if self.session.is_up() {
            self.copies.renew_if_due(self.kernel.has_pages(), self.now, &mut self.out);
        }
    }

    fn answer_who_holds(&mut self) {
        let answers = self.handles.answers(self.calls.oldest_open(), |ino| self.journal.has_changes_of(ino));
        self.out.extend(answers.into_iter().map(Output::Tell));
    }

    /// Lets the kernel's part see the parts on which its knowledge depends.
    fn with_kernel<T>(&mut self, act: impl FnOnce(&mut Kernel, &mut Context<'_>) -> T) -> T {
        let (now, commands, delegated) = (self.now, self.session.commands(), &self.delegations.records);
        let programs = Programs { calls: &self.calls, handles: &self.handles, is_silent: self.hearing.is_silent(now) };
        let mut mount = Context { now, programs, commands, delegated, copies: &mut self.copies, out: &mut self.out };
        act(&mut self.kernel, &mut mount)
    }
}

#[cfg(test)]
mod tests;
