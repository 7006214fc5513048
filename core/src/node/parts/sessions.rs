//! Brings the messages of mounts to the parts that they concern, and looks after the mounts' sessions.

use super::Parts;
use crate::node::gate::Wants;
use crate::node::here::Here;
use crate::node::io::{Conn, Output};
use crate::node::mounts::Greeted;
use crate::node::outbox::Outbox;
use crate::protocol::{Item, ToPeer};
use crate::session::ToNode;
use crate::types::{Cred, Ino, SessionId};

impl Parts {
    pub(super) fn mount_says(&mut self, conn: Conn, message: ToNode, here: &mut Here, out: &mut Outbox) {
        self.mounts.hears_from(conn);
        match message {
            ToNode::Hello { session, client, nonce, link } => {
                let before = self.mounts.leave_session(conn);
                self.session_left(before, here);
                self.mounts.greets(conn, session, (client, nonce, link));
                self.settle_claims(here, out);
                self.ask_for_sessions(here, out);
            }
            ToNode::Commands(commands) => self.commands_from_mount(conn, commands, here, out),
            ToNode::Ask { id, cred, query, keep } => {
                let wants = if keep { Wants::AnswerAndCopies } else { Wants::Answer };
                self.gate.asks_as(conn, self.mounts.session_of(conn));
                self.gate.ask((conn, id, wants), cred, query, here, out);
            }
            ToNode::Guess { id, query } => {
                self.gate.asks_as(conn, self.mounts.session_of(conn));
                self.gate.ask((conn, id, Wants::Copies), Cred::ROOT, query, here, out);
            }
            ToNode::Renew { sent } => {
                if let Some(until) = self.gate.renew(conn, sent, here, out) {
                    here.consensus.gave_lease(until);
                }
            }
            ToNode::GaveBack(objects) => self.gate.gave_back(conn, &objects, here),
            ToNode::Keep { id, objects } => {
                self.gate.offered((conn, self.mounts.session_of(conn), id), objects, here, out);
            }
            ToNode::Returned(objects) => self.gate.returned(conn, &objects, here),
            ToNode::Empty => self.gate.has_none(conn),
            message => {
                if let Some(session) = self.mounts.session_of(conn) {
                    self.session_says(session, message, here, out);
                }
            }
        }
    }

    fn session_says(&mut self, session: SessionId, message: ToNode, here: &Here, out: &mut Outbox) {
        match message {
            ToNode::Alive => self.hears_from(session, here),
            ToNode::Holds { round, inos } => self.session_holds(round, session, inos, here, out),
            ToNode::Uses { question, open, writes } => out.push(Output::Uses { question, session, open, writes }),
            ToNode::Goodbye => self.end_session(session, here, out),
            _ => {}
        }
    }

    /// Drops the waiting commands of a session that has left this node. A leader keeps them: it has recorded their
    /// numbers, and would take the same commands for repetitions.
    pub(super) fn session_left(&mut self, session: Option<SessionId>, here: &Here) {
        if let Some(session) = session.filter(|_| !here.leads()) {
            self.gate.nothing_waits_of(session, here);
        }
    }

    /// Welcomes the mounts whose sessions this node knows, and tells the others if their sessions are over.
    pub(super) fn settle_claims(&mut self, here: &Here, out: &mut Outbox) {
        let mut greeted = Greeted::default();
        self.mounts.settle_claims(here, &mut greeted, out);
        self.greeted(greeted, here);
    }

    /// Asks the leader about the mounts that have no session here yet.
    pub(super) fn ask_for_sessions(&mut self, here: &Here, out: &mut Outbox) {
        let mut greeted = Greeted::default();
        self.mounts.ask_for_sessions(here, &mut greeted, out);
        self.greeted(greeted, here);
    }

    /// Notes that the welcomed mounts are alive, and opens sessions for the mounts that have none.
    pub(super) fn greeted(&mut self, Greeted { sessions, without }: Greeted, here: &Here) {
        sessions.into_iter().for_each(|session| self.hears_from(session, here));
        if let Some(leader) = &mut self.leader {
            without.into_iter().for_each(|item| leader.push(item));
        }
    }

    fn hears_from(&mut self, session: SessionId, here: &Here) {
        if let Some(leader) = &mut self.leader {
            leader.hears_from(session, here.mono());
        }
    }

    pub(super) fn end_session(&mut self, session: SessionId, here: &Here, out: &mut Outbox) {
        if here.leads() {
            if let Some(leader) = &mut self.leader {
                leader.push(Item::EndSession(session));
            }
        } else if let Some(leader) = here.consensus.leader() {
            out.send(leader, ToPeer::EndSession(session));
        }
    }

    /// Takes a session's answer, which names the orphans that it has open.
    pub(super) fn session_holds(
        &mut self,
        round: u64,
        session: SessionId,
        inos: Vec<Ino>,
        here: &Here,
        out: &mut Outbox,
    ) {
        if here.leads() {
            if let Some(leader) = &mut self.leader {
                leader.session_holds(round, session, &inos, here.mono());
            }
        } else if let Some(leader) = here.consensus.leader() {
            out.send(leader, ToPeer::Holds { round, session, inos });
        }
    }
}
