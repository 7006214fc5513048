//! The way from a session that the cluster has ended to the next one.
//!
//! The journal, the delegations and the locks end with the session. A command that was sent may have happened or not,
//! so its call fails with EIO. If changes or locks were lost, the waiting changes fail too, because their programs may
//! have relied on these. After a lost mapped page, renames do. All other calls go on.

use super::MountMachine;
use super::call::{Call, CallId, Running};
use super::io::Output;
use super::kernel::Keeps;
use super::layouts::Layouts;
use super::under_way::{JOURNAL, RENEWAL, is_a_programs};
use crate::types::{Errno, Ino};
use std::collections::BTreeSet;

impl MountMachine {
    /// Ends the session and begins a new one.
    pub(super) fn fenced(&mut self) {
        self.delegations.losses.add_names(self.session.commands().ops().chain(self.journal.unsent()));
        // No reply will correct the copies of the names that these commands change.
        for id in self.calls.those(|running| running.command().is_some()) {
            self.with_kernel(|kernel, mount| kernel.doubt_names(id, mount));
        }
        let mut sent = BTreeSet::from_iter(self.session.end());
        sent.remove(&JOURNAL);
        let unsaved = self.lose_journal();
        let unlocked = self.locks.lose_all(&self.handles.inos());
        // A request for a lock has no effect beyond its session, so a waiter just repeats it.
        let waits = |id: &CallId| self.calls.get(*id).is_some_and(|running| running.call.waits_for_others());
        let waiters = Vec::from_iter(sent.extract_if(.., waits));
        let failing = self.failing_calls(sent, &unsaved, &unlocked);
        self.calls.parked.extend(waiters);
        let lost = failing.iter().filter(|id| is_a_programs(**id) && self.calls.get(**id).is_some()).count();
        self.out.push(Output::Fenced { lost, unlocked, unsaved });
        for call in failing {
            self.finish(call, Err(Errno::EIO));
        }
        let now = self.now;
        self.calls.iter_mut().for_each(|running| running.store_anew(now));
        self.handles.end_session();
        // The places in the queues for locks have ended with the session, and its unused slices will be deleted.
        for id in self.calls.those(|running| running.waits_for_grant() || running.has_stored_slice()) {
            self.session.withdraw_question(id);
            self.go_on(id, |running| running.restart(now));
        }
        self.session.greet(now, &mut self.out);
        // An unsent release has to stay ahead of its owner's next lock.
        self.wake();
    }

    /// Returns the calls that cannot go on in the next session: those in `sent`, and those that rely on what was lost.
    fn failing_calls(&self, sent: BTreeSet<CallId>, unsaved: &[Ino], unlocked: &[Ino]) -> BTreeSet<CallId> {
        let mut failing = sent;
        failing.extend(self.calls.those(Running::needs_its_session));
        failing.extend(self.locks.relying_on_lost(&self.calls));
        // A lock may have guarded any file, and any change may build on a lost one.
        if !unsaved.is_empty() || !unlocked.is_empty() {
            failing.extend(self.calls.those(|running| running.call.is_explicit_change()));
        }
        // Syncs and mapped pages that wait behind the lost changes depend on them too.
        if !unsaved.is_empty() {
            let only_reads = |id: &CallId| self.calls.get(*id).is_none_or(Running::only_reads);
            failing.extend(self.calls.parked.iter().filter(|id| !only_reads(id)));
        }
        // The locks of closed files are gone too. A late unlock could end a new lock, because the kernel reuses owner
        // numbers.
        let unlocks = self.calls.those(|running| matches!(running.call, Call::Unlock { .. }));
        failing.extend(unlocks.into_iter().filter(|id| !is_a_programs(*id)));
        // A rename that has begun cannot tell whether it publishes a file without these pages.
        if failing.iter().filter_map(|id| self.calls.get(*id)).any(|running| running.call.writes_mapped().is_some()) {
            failing.extend(self.calls.those(Running::renames));
        }
        failing
    }

    /// Drops the delegations and the journal of a session that is over. Returns the objects whose changes may be lost.
    fn lose_journal(&mut self) -> Vec<Ino> {
        self.session.withdraw_question(RENEWAL);
        let (unsaved, waited) = self.journal.end();
        self.read_ahead.layouts = Layouts::default();
        self.kernel.forget_contents();
        self.calls.iter_mut().for_each(|running| running.overlay = None);
        let delegated = self.delegations.end(&unsaved).into_iter().map(|ino| (ino, Keeps::Nothing)).collect();
        self.with_kernel(|kernel, mount| kernel.let_go(delegated, usize::MAX, mount));
        self.calls.parked.extend(waited);
        unsaved
    }
}
