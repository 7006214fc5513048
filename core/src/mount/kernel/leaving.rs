//! An object that was asked back, and that the kernel has not let go of.

use crate::mount::call::CallId;
use crate::mount::told::Forget;
use crate::mount::under_way::Calls;
use crate::types::Object;

/// The delay before a notice about an object that the kernel did not know is repeated.
const AGAIN_US: u64 = 5_000;
/// The most later reads that one leaving copy covers. Each causes another notice, which the next read may hold up.
const LATER_READS_MAX: u32 = 16;

pub(super) struct Leaving {
    /// The beginning of the copy, if the mount had one. A recall may come late, when the node no longer waits for it.
    pub(super) since: Option<u64>,
    /// The recall is over at `until`, whatever the kernel does, and never before `not_before`.
    pub(super) until: u64,
    pub(super) not_before: u64,
    pub(super) forgot: bool,
    /// The notice that the kernel is still to get, and the earliest time for it.
    pub(super) tell: Option<Forget>,
    pub(super) tell_at: u64,
    /// For rights: the names that the kernel is to ask for again first.
    pub(super) names: Vec<Object>,
    /// The last call that may still bring pages which have to be forgotten too.
    pub(super) reads: CallId,
    /// The number of times that `reads` was raised.
    pub(super) later_reads: u32,
    /// The number of the last notice about its pages that has to be carried out.
    pub(super) pages: u64,
    /// Whether the mount gives the object back of its own accord.
    pub(super) own_will: bool,
}

impl Leaving {
    /// Has the copy cover a read that began after the recall, if it can.
    pub(super) fn cover_later_read(&mut self, read: CallId) {
        if self.since.is_some() && self.later_reads < LATER_READS_MAX {
            (self.reads, self.later_reads) = (self.reads.max(read), self.later_reads + 1);
        }
    }

    /// Takes the notice that the kernel is to get now, if there is one.
    pub(super) fn notice(&mut self, calls: &Calls, now: u64) -> Option<Forget> {
        let is_busy = match &self.tell {
            _ if self.tell_at > now => true,
            Some(Forget::Name(dir, _) | Forget::UsedName(dir, _)) => calls.are_in(*dir),
            _ => false,
        };
        if is_busy { None } else { self.tell.take() }
    }

    /// Notes that the kernel carried out a notice, and whether it knew the object. If it did not, an answer about the
    /// object may still be on its way. Then the kernel gets the notice once more.
    pub(super) fn forgotten(&mut self, what: Forget, knew: bool, now: u64) {
        self.forgot |= self.tell.is_none();
        if knew {
            self.not_before = 0;
        } else if now < self.not_before && self.tell.is_none() {
            (self.tell, self.tell_at) = (Some(what), now + AGAIN_US);
        }
    }
}
