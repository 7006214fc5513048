//! Begins and ends this node's leadership, and does the leader's work with every tick.

use super::Parts;
use crate::node::here::Here;
use crate::node::leader::Leader;
use crate::node::outbox::Outbox;
use crate::protocol::{ToPeer, WhyOver};
use crate::types::Members;

impl Parts {
    /// Whether Raft has elected this node, and its leadership has not begun yet.
    pub(in crate::node) fn has_to_lead(&self, here: &Here) -> bool {
        here.leads() && self.leader.as_ref().is_none_or(|leader| leader.term() != here.consensus.term())
    }

    pub(in crate::node) fn start_leading(&mut self, here: &mut Here, out: &mut Outbox) {
        let mut leader = Leader::new(here);
        leader.take_over(&self.last_beat.if_recent(here.mono()), here.mono());
        here.consensus.begin_to_lead();
        self.gate.close_until(here.consensus.copies_until(), out);
        self.gate.lay_tree(leader.lay_tree(0, here), here, out);
        self.gate.begin_copies();
        here.reports.begin_to_lead();
        here.state.write().remember_unlinked(true);
        if leader.begin(here).is_err() {
            out.stop("the list of ended sessions cannot be read");
        }
        leader.send_beats(self.gate.tree(), here, out);
        self.leader = Some(leader);
    }

    /// Ends this node's leadership, if there is one.
    pub(in crate::node) fn stop_leading(&mut self, here: &mut Here, out: &mut Outbox) {
        let Some(leader) = self.leader.take() else { return };
        here.consensus.end_to_lead(leader.term(), here.mono(), out);
        self.last_beat = leader.last_beat();
        out.free(leader);
        self.gate.leave_tree(out);
        here.state.write().remember_unlinked(false);
        here.publish_lease();
        self.all_again(out);
    }

    /// Turns to the leader that Raft follows now, if it is a new one.
    pub(in crate::node) fn notice_leader(&mut self, here: &mut Here, out: &mut Outbox) {
        if here.consensus.notice_leader(here.mono(), out) {
            // A new leader does not know the space on the other nodes' disks yet.
            self.report(here, out);
            self.all_again(out);
        }
    }

    /// Reports this node and its mounts to the leader, which may be this node.
    pub(super) fn report(&mut self, here: &Here, out: &mut Outbox) {
        if let Some(leader) = here.consensus.other_leader() {
            here.report(leader, self.mounts.take_heard(), self.last_beat.if_recent(here.mono()), out);
        } else if let Some(leader) = &mut self.leader {
            self.mounts.take_heard().into_iter().for_each(|session| leader.hears_from(session, here.mono()));
        }
    }

    /// Queues the next change of the cluster that an operator asked for, if this node leads and no change is under way.
    pub(in crate::node) fn queue_order(&mut self, here: &Here) {
        if let Some(leader) = &mut self.leader {
            leader.queue_order(here);
        }
    }

    /// Looks after the leader's duties. `pause`: the time for which this node was paused. Returns whether this node has
    /// stepped down, so that Raft has something ready.
    pub(in crate::node) fn tick_leader(&mut self, pause: Option<u64>, here: &mut Here, out: &mut Outbox) -> bool {
        if let (Some(pause), Some(leader)) = (pause, &mut self.leader) {
            leader.slept(pause, here.mono());
        }
        if here.leads() && here.consensus.should_resign(here.mono()) {
            return here.consensus.step_down(WhyOver::DiskHangs);
        }
        let Some(leader) = self.leader.as_mut().filter(|_| here.leads()) else { return false };
        if leader.tick_first(self.gate.tree(), here, out) {
            match leader.propose_all(here, out) {
                // All admitted commands are in the log, so nobody relies on the old tree any more.
                Ok(true) => {
                    let tree = leader.lay_tree(self.gate.tree().id.number + 1, here);
                    self.gate.lay_tree(tree, here, out);
                    leader.send_beats(self.gate.tree(), here, out);
                }
                Ok(false) => {}
                Err(refused) => {
                    self.refused(refused, here, out);
                    return false;
                }
            }
        }
        if let Some((round, inos)) = leader.tick_orphans(here) {
            here.consensus.send_to_others(&ToPeer::WhoHolds { round, inos: inos.clone() }, out);
            self.mounts.ask_who_holds(round, &inos, out);
        }
        self.gate.tick_holders(here, out).into_iter().for_each(|item| leader.push(item));
        leader.tick_duties(here, out);
        false
    }

    /// Handles a change of the list of nodes by the entry that is being applied. Returns whether this node has stepped
    /// down, so that Raft has something ready.
    pub(super) fn members_changed(&mut self, members: Members, here: &mut Here, out: &mut Outbox) -> bool {
        let entry = here.applied() + 1;
        if here.leads() {
            here.consensus.tell_removed(&members);
        }
        let (before, voters) = (here.consensus.members().clone(), here.consensus.voters().to_vec());
        here.members_are(members, out);
        if let Some(leader) = &mut self.leader {
            leader.members_changed(entry, &before, &voters, here);
        }
        if here.leads() && !here.consensus.voters().contains(&here.me()) {
            here.consensus.send_appends();
            return here.consensus.step_down(WhyOver::Leaves);
        }
        false
    }
}
