//! Brings the effects of applied entries to the parts that they concern.

use super::Parts;
use crate::node::here::Here;
use crate::node::io::Output;
use crate::node::mounts::Greeted;
use crate::node::outbox::Outbox;
use crate::node::state::Effect;

impl Parts {
    /// Has the parts carry out an effect. Returns whether Raft has something ready now.
    pub(in crate::node) fn carry_out(&mut self, effect: Effect, here: &mut Here, out: &mut Outbox) -> bool {
        if let Some(leader) = &mut self.leader {
            leader.notice(&effect, here.mono());
        }
        match effect {
            Effect::Do(output) => out.push(output),
            Effect::Command { session, number, outcome } => self.command_applied(session, number, outcome, here, out),
            Effect::SessionOpened { session, nonce, .. } => {
                let mut greeted = Greeted::default();
                self.mounts.session_opened(session, nonce, here, &mut greeted, out);
                self.greeted(greeted, here);
            }
            Effect::SessionEnded(session) => {
                self.gate.nothing_more_of(session, here);
                self.mounts.session_gone(session, out);
            }
            Effect::DelegationsChanged => self.gate.delegations_changed(here),
            Effect::LocksCame(tickets) => self.mounts.locks_came(tickets),
            Effect::LocksBroken(session, ino) => self.mounts.tell_of_broken(session, ino, out),
            Effect::Spare(node, slice) if node == here.me() => out.push(Output::SpareReplica(slice)),
            Effect::Founders(founders) => here.consensus.check_founders(&founders, out),
            Effect::Listed(members) => here.members_are(members, out),
            Effect::Members(members) => return self.members_changed(members, here, out),
            _ => {}
        }
        false
    }

    /// Notes everything that has changed for mounts because this node's state was replaced by a newer one.
    pub(in crate::node) fn state_replaced(&mut self, here: &Here, out: &mut Outbox) {
        self.mounts.settle_after_snapshot(here, out);
        self.gate.settle_applied(here);
        for session in self.mounts.connected().keys() {
            self.mounts.tell_of_all_broken(*session, here, out);
        }
        self.all_again(out);
    }
}
