//! # Answers to lookups that are on their way to programs
//!
//! The kernel starts a name's time when the asking thread runs again. If the kernel keeps the name, an earlier notice to
//! forget it has no effect. So the notice waits until the thread has taken its answer:
//!
//! ```text
//!   Lookup by thread 7 --answer--> on its way --+-- thread 7 makes its next call --+--> the notice may go
//!                                               +-- 50 ms have passed -------------+
//! ```

use crate::mount::call::{Call, Thread};
use crate::types::Object;
use std::collections::BTreeMap;

/// The time in which any thread takes its answer.
pub(super) const ANSWER_US: u64 = 50_000;

#[derive(Default)]
pub(super) struct Lookups {
    /// The time until which the answer about a name may be on its way to a thread, or to unknown ones.
    on_their_way: BTreeMap<(Object, Option<Thread>), u64>,
    /// The name of each thread's last answer.
    of_thread: BTreeMap<Thread, Object>,
}

impl Lookups {
    pub(super) fn answered(&mut self, name: Object, thread: Option<Thread>, now: u64) {
        self.of_thread.extend(thread.map(|thread| (thread, name.clone())));
        self.on_their_way.insert((name, thread), now + ANSWER_US);
    }

    /// Notes a call of a thread. Returns the name whose answer the thread has taken, if the call shows that.
    pub(super) fn call_begins(&mut self, thread: Option<Thread>, call: &Call) -> Option<Object> {
        let taken = (self.of_thread.remove(&thread.filter(|_| call.follows_last_reply())?)?, thread);
        self.on_their_way.remove(&taken).map(|_| taken.0)
    }

    /// Notes a rename. An answer about the old name would start the time of the new one.
    pub(super) fn moved(&mut self, from: &Object, to: &Object, now: u64) {
        if self.have(from, now) {
            self.answered(to.clone(), None, now);
        }
    }

    /// Whether an answer about this name may be on its way.
    pub(super) fn have(&self, name: &Object, now: u64) -> bool {
        let answers = self.on_their_way.range((name.clone(), None)..);
        answers.take_while(|((of, _), _)| of == name).any(|(_, until)| now < *until)
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.on_their_way.retain(|_, until| now < *until);
        self.of_thread.retain(|thread, name| self.on_their_way.contains_key(&(name.clone(), Some(*thread))));
    }
}
