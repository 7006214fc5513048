//! Brings the messages of other nodes to the parts that they concern.

use super::{Next, Parts};
use crate::node::consensus::{Hello, Promised};
use crate::node::here::Here;
use crate::node::leader::LastBeat;
use crate::node::outbox::Outbox;
use crate::protocol::{ToPeer, TreeId};
use crate::session::ToMount;
use crate::types::{AccessOrder, NodeId};

impl Parts {
    pub(super) fn peer_says(&mut self, from: NodeId, message: ToPeer, here: &mut Here, out: &mut Outbox) -> Next {
        let (now, applied) = (here.mono(), here.applied());
        // The leader may be a node that is not on this node's list yet.
        let is_known = here.consensus.members().nodes.contains_key(&from);
        if from == here.me() || !(is_known || message.is_for_anybody()) {
            return Next::Nothing;
        }
        match message {
            ToPeer::Raft(message) => {
                if here.consensus.step(from, message, now, applied, out) {
                    return Next::Drive;
                }
            }
            ToPeer::Hello { fresh, member, reply, last, incarnation, term, asked, roster } => {
                return Next::Greeted(from, Hello { fresh, member, reply, last, incarnation, term, asked, roster });
            }
            ToPeer::Beat(unheard) => {
                if here.consensus.beat(from, unheard.term, unheard.sent, now, out) {
                    self.last_beat = LastBeat { unheard, at: now };
                    here.consensus.settle_join(applied, out);
                }
            }
            // A promise answers a beat that this node sent earlier.
            ToPeer::Promise { term, sent, incarnation, hangs, speaks, catches_up } if sent <= now => {
                here.consensus.promised(from, term, Promised { sent, incarnation, hangs, speaks, catches_up }, now);
            }
            ToPeer::LeadOver { term, lasts, why } => here.consensus.lead_over(from, term, lasts, why, now),
            ToPeer::Commands(commands) => self.commands_from_peer(from, None, commands, here, out),
            ToPeer::Admitted { tree, commands } => self.commands_from_peer(from, Some(tree), commands, here, out),
            ToPeer::Tree { id, seats } => {
                if self.gate.tree_came(from, id, seats, here, out) {
                    self.all_again(out);
                }
            }
            ToPeer::Tokens { tree, parcel } => self.gate.tokens_came(from, tree, parcel, here),
            ToPeer::NodeLease { tree, sent, lasts } => {
                if let Some(until) = self.gate.node_lease_came((from, tree), (sent, lasts), here, out) {
                    here.consensus.gave_lease(until);
                }
            }
            ToPeer::RenewNode { tree, sent } => {
                self.renew_node(from, tree, sent, here, out);
                return Next::Drive;
            }
            ToPeer::Claim(session) if here.may_read() => out.send(from, ToPeer::Claimed { session, applied }),
            ToPeer::Claimed { session, applied } => {
                self.mounts.claimed(session, applied);
                self.settle_claims(here, out);
            }
            ToPeer::EndSession(session) => self.end_session(session, here, out),
            ToPeer::Access(order) => self.change_access(order, here),
            ToPeer::Spaces(spaces) => here.spaces_came(from, spaces),
            ToPeer::Ask { who, session, id, cred, query } => {
                self.gate.ask_from_peer((from, id, who, session), cred, query, here, out)
            }
            ToPeer::Answer { id, reply } => {
                if let Some(conn) = self.gate.leader_answered(id, reply, here, out) {
                    self.mounts.again_at(conn, out);
                }
            }
            ToPeer::Replies(replies) => {
                for (session, number, reply) in replies {
                    self.mounts.reply(session, number, &reply, out);
                }
            }
            ToPeer::Again(sessions) => sessions.into_iter().for_each(|session| self.again(session, out)),
            ToPeer::Reclaim { session, inos } => {
                self.gate.reclaimed(session, &inos);
                if let Some(conn) = self.mounts.connected().get(&session) {
                    out.tell(*conn, ToMount::Reclaim(inos));
                }
            }
            ToPeer::WhoHolds { round, inos } => self.mounts.ask_who_holds(round, &inos, out),
            ToPeer::Holds { round, session, inos } => self.session_holds(round, session, inos, here, out),
            ToPeer::Report { sessions, unheard, space, applied, walked, serves } => {
                if let Some(leader) = &mut self.leader {
                    leader.take_over(&unheard, now);
                    leader.reported(from, &sessions, walked, here);
                }
                here.has_space(from, space, out);
                here.reports.has_applied(from, applied);
                here.reports.has_served(from, serves);
            }
            message => {
                if let Some(leader) = &mut self.leader {
                    leader.hears(from, message, self.gate.tree(), here);
                }
            }
        }
        Next::Nothing
    }

    /// Proposes a change of the access list, if this node leads.
    pub(super) fn change_access(&mut self, order: AccessOrder, here: &Here) {
        if let Some(leader) = &mut self.leader
            && self.gate.holders_allow(&order.change, here)
        {
            leader.change_access(order, here);
        }
    }

    /// Renews a node's lease on its tokens, up to the time until which this node is sure to lead. The node also gets the
    /// commit index, for which its tokens may wait.
    fn renew_node(&mut self, node: NodeId, id: TreeId, sent: u64, here: &mut Here, out: &mut Outbox) {
        let Some(until) = self.gate.lease_for_node(here) else { return };
        let tree = self.gate.tree();
        if self.leader.as_mut().is_some_and(|leader| leader.renew_node(node, id, until, tree)) {
            here.consensus.gave_lease(until);
            here.consensus.send_append(node);
            out.send(node, ToPeer::NodeLease { tree: id, sent, lasts: until - here.mono() });
        }
    }
}
