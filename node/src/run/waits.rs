//! Logs commands that have waited long for a mount to give back a copy. Each command is logged once, with the mount.
//!
//! A node waits for a silent mount only until the mount's lease expires. So the mounts in these messages are alive, but
//! their kernel does not release the object.

use baton_core::node::{CopiesStatus, Kept, NodeMachine};

/// The time after which a waiting command is logged.
const WORTH_TELLING_US: u64 = 2_000_000;
/// The shortest time between two searches. If many mounts change the same objects, some command is always waiting,
/// though none waits for long.
const LOOK_AGAIN_US: u64 = 5_000_000;
/// The most commands that are logged at once: if many wait, they most likely wait for the same thing.
const TOLD_MAX: usize = 20;

/// Returns the commands that have waited for long enough that a person notices it.
pub(super) fn noticeable(machine: &NodeMachine) -> Vec<Kept> {
    const NOTICEABLE_US: u64 = 100_000;
    machine.kept(NOTICEABLE_US..u64::MAX, TOLD_MAX)
}

/// Searches for commands that have waited long. The runner calls this once a second.
#[derive(Default)]
pub(crate) struct Watch {
    waited: bool,
    looked: u64,
}

impl Watch {
    pub(crate) fn look(&mut self, machine: &NodeMachine, copies: CopiesStatus, now: u64) {
        let waited = std::mem::replace(&mut self.waited, copies.waiting > 0);
        let since_last = now.saturating_sub(self.looked);
        if !waited || copies.waiting == 0 || since_last < LOOK_AGAIN_US {
            return;
        }
        self.looked = now;
        // Commands that have waited for longer were logged the last time.
        for kept in machine.kept(WORTH_TELLING_US..WORTH_TELLING_US + since_last, TOLD_MAX) {
            let Kept { command, object, mount, waits, keeper, asked_back } = kept;
            let (seconds, asked) = (waits / 1_000_000, asked_back / 1_000_000);
            tracing::warn!(
                command,
                ?object,
                mount,
                seconds,
                "waiting for {keeper} to give its copy back, which was recalled {asked} s ago"
            );
        }
    }
}
