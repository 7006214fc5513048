//! The work of one step of the machine, which is bounded: all mounts and nodes wait while a step lasts.

use crate::limits::{LOOKED_AT_ONCE, STEP_KEYS_MAX};
use crate::types::SessionId;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Load {
    /// The number of keys of the state that this step has read and written, and the largest number for a single
    /// command.
    pub(super) keys: usize,
    pub(super) heaviest: usize,
    /// The number of commands for which this step has looked up what they touch, and whether more are left for the next
    /// step.
    looked: usize,
    looks_on: bool,
    /// The commands whose stored replies this step has sent again.
    repeated: BTreeSet<(SessionId, u64)>,
}

impl Load {
    /// Whether this step may start more work that reads the state.
    pub(super) fn has_room(&self) -> bool {
        self.keys < STEP_KEYS_MAX
    }

    /// Whether this step may look up what another command touches. Many mounts' commands may come at once, and each
    /// costs some reads of the state.
    pub(super) fn may_look(&mut self) -> bool {
        self.looks_on |= self.looked >= LOOKED_AT_ONCE;
        !self.looks_on
    }

    /// Counts a command whose objects are looked up.
    pub(super) fn looks(&mut self) {
        self.looked += 1;
    }

    /// Whether this step may send a command's stored reply again. It does so once, because a short command may have a
    /// long reply, and one message may repeat the command a thousand times.
    pub(super) fn may_repeat(&mut self, session: SessionId, number: u64) -> bool {
        self.repeated.insert((session, number))
    }

    /// Whether commands are left whose objects the next step has to look up.
    pub(super) fn looks_on(&self) -> bool {
        self.looks_on
    }
}
