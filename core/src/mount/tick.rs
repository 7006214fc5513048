//! The machine's work on each tick: sending again, renewing, sweeping, and giving up.

use super::MountMachine;
use super::call::{Call, CallId, Running};
use super::io::Output;
use super::kernel::Kernel;
use crate::meta::ops::GetStatFs;
use crate::types::Errno;

/// A slice that no node took or had is tried again after this long.
const RETRY_SLICE_US: u64 = 200_000;

impl MountMachine {
    pub(super) fn tick(&mut self) {
        let now = self.now;
        self.session.tick(now, &mut self.out);
        self.retry_slices(RETRY_SLICE_US);
        if self.locks.is_time_to_ask(now) {
            self.calls.those(Running::waits_for_grant).into_iter().for_each(|id| self.ask_for_grant(id));
        }
        // The lease is renewed for the copies that are left.
        self.with_kernel(Kernel::tick);
        self.renew_lease();
        self.with_kernel(Kernel::sweep);
        self.copies.cache.free_ended();
        self.delegations.sweep(&self.handles, now);
        self.journal.sweep();
        self.return_delegations();
        self.wake();
        self.kernel.tick_held(now).into_iter().for_each(|call| self.go_on(call, Running::let_go));
        // Calls lose patience last, because everything above may have ended them.
        if self.hearing.has_to_ask(&self.calls, now) {
            // No copy can answer this question.
            self.begin_own(vec![Call::Ask(GetStatFs {}.into())]);
        }
        self.hearing.wait_for_transfers(&mut self.calls, now);
        self.hearing.due(&self.calls, now).into_iter().for_each(|id| self.lose_patience(id));
    }

    pub(super) fn retry_slices(&mut self, after: u64) {
        let now = self.now;
        for id in self.calls.those(|running| running.lacks_slice(after, now)) {
            self.go_on(id, |running| running.retry_slice(now));
        }
    }

    /// Logs that a call is slow. On a soft mount the call fails when its time is over.
    fn lose_patience(&mut self, id: CallId) {
        let is_over = self.calls.get(id).is_some_and(|running| self.hearing.is_over(running, self.now));
        if is_over && !self.with_kernel(|kernel, mount| kernel.doubt_names(id, mount)) {
            return;
        }
        let Some(running) = self.calls.get_mut(id) else { return };
        let slow = self.hearing.lose_patience(running, self.session.is_up(), self.now);
        let (gives_up, waits_for_grant) = (slow.gives_up, running.waits_for_grant());
        self.out.push(Output::Slow(slow));
        if gives_up && waits_for_grant {
            // The call takes back its place in the queue first.
            self.interrupt(id);
        } else if gives_up {
            self.give_up(id, Errno::ETIMEDOUT);
        }
    }
}
