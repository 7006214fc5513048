//! The end of a mount: its last changes reach the cluster, or the mount knows that they may be lost.
//!
//! ```text
//!   still in use: write_back_and_give_up --> drain --> settle --> say_goodbye
//! ```

use super::{Client, SHORT_TICK};
use crate::fuse::{Kept, OnDone};
use baton_core::mount::{Durable, MountMachine};
use baton_core::session::ToNode;
use baton_core::types::Errno;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The time for which a mount that ends waits for the return of its delegations.
const RETURN_WITHIN: Duration = Duration::from_secs(1);

impl Client {
    /// Has the kernel write the pages that programs have changed through mappings, and then [gives up](Self::give_up).
    /// The wait for these pages ends as soon as `is_hurried` returns `true`.
    pub fn write_back_and_give_up(&self, is_hurried: impl Fn() -> bool) {
        self.writes_back.store(true, Ordering::SeqCst);
        std::thread::scope(|scope| {
            let writing = scope.spawn(|| self.write_back());
            while !writing.is_finished() && !is_hurried() {
                std::thread::sleep(SHORT_TICK);
            }
            self.give_up();
        });
        // Programs may have changed pages again. These writes fail, and so the loss is noted.
        self.write_back();
    }

    fn write_back(&self) {
        let (Some(kernel), files) = (self.kernel.get(), self.lock().open_for_writing()) else { return };
        files.into_iter().for_each(|file| kernel.write_back(file, (0, u64::MAX)));
    }

    /// Makes a failed write of mapped pages count as a loss if the mount is ending, because no program can repeat it then.
    pub(super) fn noting_loss(self: &Arc<Self>, done: OnDone) -> OnDone {
        let client = self.clone();
        Box::new(move |outcome, kept| {
            let is_ending = client.writes_back.load(Ordering::SeqCst) || client.gave_up.load(Ordering::SeqCst);
            client.has_lost.fetch_or(outcome.is_err() && is_ending, Ordering::SeqCst);
            done(outcome, kept);
        })
    }

    /// Stops working ahead, and waits until no change is left to send. Returns `false` if that takes too long.
    pub fn drain(&self, patience: Duration) -> bool {
        self.set_durable(Durable::Op);
        self.wait_until(|machine| !machine.has_unsaved_changes(), patience)
    }

    /// Gives a drained mount a moment to return its delegations, which spares other mounts a wait. Returns whether the
    /// cluster has every change that was ever made here.
    pub fn settle(&self) -> bool {
        self.wait_until(MountMachine::is_settled, RETURN_WITHIN);
        !self.lock().has_unsaved_changes() && !self.has_lost.load(Ordering::SeqCst)
    }

    fn wait_until(&self, is_done: impl Fn(&MountMachine) -> bool, patience: Duration) -> bool {
        let began = Instant::now();
        while !is_done(&self.lock()) {
            if began.elapsed() >= patience {
                return false;
            }
            self.hurry();
            std::thread::sleep(SHORT_TICK);
        }
        true
    }

    /// Ends the session. The cluster then frees the session's resources at once, instead of when the session expires.
    pub fn say_goodbye(&self) {
        self.leaving.store(true, Ordering::SeqCst);
        if let Some(link) = self.link.get() {
            // A kernel may go on using cached records for a moment. Without a kernel, the copies end now, and no node
            // has to wait until their lease expires.
            if self.kernel.get().is_none() {
                link.tell(ToNode::Empty);
            }
            link.tell(ToNode::Goodbye);
        }
    }

    /// Fails all calls, present and future, and returns when the kernel waits for nothing from this process. The
    /// process can then end, even if no node can be reached and programs have files open.
    pub fn give_up(&self) {
        let calls = {
            let mut calls = self.calls();
            self.gave_up.store(true, Ordering::SeqCst);
            std::mem::take(&mut *calls)
        };
        calls.into_values().for_each(|waiting| (waiting.done)(Err(Errno::EIO), Kept::default()));
        if let Some(kernel) = self.kernel.get() {
            kernel.finish();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::fuse::{Caller, Who};
    use crate::{Calls, Client, ClientOptions};
    use baton_core::meta::locks::LockKind;
    use baton_core::meta::ops::WriteAt;
    use baton_core::mount::{Call, Handle, Patience};
    use baton_core::types::{Errno, Ino};
    use std::sync::Arc;
    use std::time::Duration;

    const WHO: Who = Who { uid: 0, gid: 0, pid: 1, request: 7 };
    const FILE: Ino = Ino(2);

    fn without_cluster() -> Arc<Client> {
        Client::new(ClientOptions { client: String::new(), patience: Patience::default() })
    }

    #[test]
    fn a_mapped_page_is_lost_if_it_comes_after_the_mount_gave_up() {
        let client = without_cluster();
        client.give_up();
        assert!(client.settle());
        let write = Call::Write { ino: FILE, at: WriteAt::Offset(0), data: "x".into(), kill_suid: false, mapped: true };
        assert_eq!(client.call(WHO, write).err(), Some(Errno::EIO));
        assert!(!client.settle());
    }

    /// A shutdown frees the programs of a mount only if one of them waits for the cluster.
    #[test]
    fn an_interrupted_request_for_a_lock_waits_for_the_cluster() {
        let (client, handle, kind) = (without_cluster(), Handle(1), LockKind::Process);
        let lock =
            Call::Lock { ino: FILE, handle, owner: 1, kind, pid: 1, start: 0, end: 0, exclusive: true, wait: true };
        client.begin(WHO, lock, Box::new(|_, _| {}));
        assert_eq!(client.longest_wait(), Duration::ZERO);
        assert!(Calls(client.clone()).interrupt(WHO.request));
        assert!(client.longest_wait() > Duration::ZERO);
    }
}
