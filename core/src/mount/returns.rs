//! The way of a leaving object through the machine: its copies go to the node or out of the kernel, and then the object
//! is returned.

use super::MountMachine;
use super::io::Output;
use super::kernel::Keeps;
use super::under_way::JOURNAL;
use crate::limits::{DELEGATED_MAX, OFFERS_MAX};
use crate::session::ToNode;
use crate::types::{Cred, Ino, Object};

/// The most copies of leaving objects that one step drops. All programs wait meanwhile.
const DROPPED_AT_ONCE: usize = 32_768;
/// The most copies that one step searches for those that the kernel knows. The newest objects come last, so this has
/// room for one name, the rights and the whole of each object.
const SEARCHED_AT_ONCE: usize = 3 * DELEGATED_MAX;
/// The most copies that one message offers.
const OFFERED_AT_ONCE: usize = 4_096;

impl MountMachine {
    /// Returns the leaving objects whose copies were all handed over or dropped.
    pub(super) fn return_delegations(&mut self) {
        let mut leaving = self.delegations.ready_to_leave(self.now);
        if leaving.is_empty() {
            return;
        }
        self.offer_copies(&leaving);
        let (delegations, journal) = (&self.delegations, &self.journal);
        let waits = |ino| delegations.handover.holds_up_return(ino, journal.has_changes_of(ino), self.now);
        leaving.retain(|ino| !(waits(*ino) && delegations.may_hand_over(*ino)));
        let keeps = |ino| match delegations.may_hand_over(ino) {
            true if journal.has_changes_of(ino) => Keeps::Rights,
            true => Keeps::All,
            false => Keeps::Nothing,
        };
        let leaving = Vec::from_iter(leaving.into_iter().map(|ino| (ino, keeps(ino))));
        leaving.iter().for_each(|(ino, _)| self.delegations.handover.ends(*ino));
        let free = self.with_kernel(|kernel, mount| kernel.let_go(leaving, DROPPED_AT_ONCE, mount));
        for command in self.delegations.leave(&free) {
            self.journal.push(JOURNAL, Cred::ROOT, command.into());
        }
    }

    /// Asks the node to list the copies under which the kernel knows objects that have just begun to leave.
    fn offer_copies(&mut self, leaving: &[Ino]) {
        let (delegations, is_up) = (&mut self.delegations, self.session.is_up());
        let new = leaving
            .iter()
            .filter(|ino| delegations.handover.begins(**ino) && is_up && delegations.may_hand_over(**ino));
        let mut copies = Vec::from_iter(new.flat_map(|ino| self.copies.cache.objects_of(*ino)).take(SEARCHED_AT_ONCE));
        self.with_kernel(|kernel, mount| copies.retain(|object| kernel.knows(object, mount)));
        for objects in copies.chunks(OFFERED_AT_ONCE).take(OFFERS_MAX) {
            let id = self.copies.offers(objects);
            for ino in objects.iter().map(Object::ino) {
                self.delegations.handover.offered(ino, id, self.now);
            }
            self.out.push(Output::Tell(ToNode::Keep { id, objects: objects.to_vec() }));
            self.journal.flush();
        }
    }

    pub(super) fn copies_kept(&mut self, id: u64, objects: &[Object]) {
        self.copies.handed_over(id, objects);
        self.delegations.handover.answered(id, &objects.iter().map(Object::ino).collect());
        self.return_delegations();
        self.retry_parked();
    }
}
