//! Answers the questions of mounts and of other nodes, now or later.

use super::claims::are_being_listed;
use super::questions::{Asker, Draft, Drafted, Question, Wants};
use super::quota::Charged;
use super::{Gate, Here, Outbox};
use crate::meta::ops::BreakLocks;
use crate::meta::{Answer, Fact, Query};
use crate::node::io::{Conn, Output};
use crate::node::state::{Denied, Refusal};
use crate::protocol::{Item, ToPeer};
use crate::session::{Command, Reply, ToMount};
use crate::types::{AccessChange, Cred, Errno, NodeId, Principal, SessionId};
use crate::view::{Asking, Blocked};

/// A question waits for tokens for at most this long.
const TOKENS_WITHIN_US: u64 = 100_000;
/// The reply to a guess that would bring no copies, or take a delegation from its holder.
const IN_VAIN: Reply = Reply::Failed(Errno::EAGAIN);

impl Gate {
    /// Answers a mount, or passes its question to the leader.
    pub(in crate::node) fn ask(
        &mut self,
        (conn, id, wants): (Conn, u64, Wants),
        cred: Cred,
        query: Query,
        here: &Here,
        out: &mut Outbox,
    ) {
        let who = here.principal(conn);
        let Some(charge) = self.quota.charge(who, &cred) else { return };
        if here.leads() {
            let (asker, session) = (Asker::Mount { conn, id, wants }, self.session_of(conn));
            self.ask_leader(Question { asker, who, session, cred, query, _charge: charge }, here, out);
        } else {
            let until = here.mono() + TOKENS_WITHIN_US;
            self.answer_or_pass_on((conn, id, wants), Charged { cred, query, charge }, None, until, here, out);
        }
    }

    /// Answers on a node that does not lead, or asks the leader.
    fn answer_or_pass_on(
        &mut self,
        (conn, id, wants): (Conn, u64, Wants),
        question: Charged,
        draft: Option<Box<Draft>>,
        until: u64,
        here: &Here,
        out: &mut Outbox,
    ) {
        let Charged { cred, query, .. } = &question;
        // Only the leader refuses, because the state here may lag.
        let caller = here.state.asker(here.principal(conn), cred, query, &mut out.load).map_err(|_| None);
        match caller.and_then(|caller| self.answer_what_is_held(conn, (&caller, query, wants), draft, here, out)) {
            Ok((reply, facts)) => out.tell(conn, ToMount::Answer { id, reply, facts }),
            Err(Some(draft)) if self.waits(query, &draft, until, here) => {
                self.questions.drafted.push(Drafted { conn, id, wants, question, draft, until });
            }
            Err(_) if wants == Wants::Copies => {
                out.tell(conn, ToMount::Answer { id, reply: IN_VAIN, facts: Vec::new() })
            }
            Err(_) => {
                if here.consensus.leader().is_some() {
                    self.questions.pass_on(conn, id, question);
                    self.ask_leader_for(conn, here, out);
                }
            }
        }
    }

    /// Whether a question waits for the tokens that its draft lacks. Programs ask about the entries of a listing next, and
    /// about the neighbours of a lookup. The mount answers or guesses that only with copies, which the leader's answer lacks.
    fn waits(&self, query: &Query, draft: &Draft, until: u64, here: &Here) -> bool {
        let (tokens, has_lease) = (&self.tokens, here.mono() < self.copies_last_until(here));
        let is_ahead = |ino| tokens.holds(ino) && !tokens.is_current(ino, here.applied());
        let mut lacks = draft.lacks.iter().copied();
        here.mono() < until
            && match query {
                Query::ReadDir(list) if list.attrs => {
                    !has_lease || lacks.any(|ino| tokens.is_coming(ino) || is_ahead(ino))
                }
                // A lookup does not wait for the log or a lease, and a recall in its directory would wait for the lookup.
                Query::Lookup(lookup) => {
                    let is_recalled = !tokens.holds(lookup.dir) && !tokens.is_coming(lookup.dir);
                    has_lease && !is_recalled && lacks.any(|ino| tokens.is_coming(ino))
                }
                _ => false,
            }
    }

    /// Sends the leader as many of this mount's questions as it may have at once.
    fn ask_leader_for(&mut self, conn: Conn, here: &Here, out: &mut Outbox) {
        let Some(leader) = here.consensus.leader() else { return };
        while let Some((id, cred, query)) = self.questions.next_of(conn, here.mono()) {
            out.send(
                leader,
                ToPeer::Ask { who: here.principal(conn), session: self.session_of(conn), id, cred, query },
            );
        }
    }

    /// Answers the questions whose tokens have come, and asks the leader for those that have waited long enough.
    pub(in crate::node) fn answer_drafted(&mut self, here: &Here, out: &mut Outbox) {
        if self.questions.drafted.is_empty() {
            return;
        }
        let drafted = std::mem::take(&mut self.questions.drafted).into_iter();
        let (waiting, ready) = drafted.partition(|one| self.waits(&one.question.query, &one.draft, one.until, here));
        self.questions.drafted = waiting;
        for Drafted { conn, id, wants, question, draft, until } in ready {
            self.answer_or_pass_on((conn, id, wants), question, Some(draft), until, here, out);
        }
    }

    pub(in crate::node) fn ask_from_peer(
        &mut self,
        (from, id, who, session): (NodeId, u64, Principal, Option<SessionId>),
        cred: Cred,
        query: Query,
        here: &Here,
        out: &mut Outbox,
    ) {
        if here.leads() {
            let Some(_charge) = self.quota.charge(who, &cred) else { return };
            self.ask_leader(Question { asker: Asker::Peer(from, id), who, session, cred, query, _charge }, here, out);
        } else {
            out.send(from, ToPeer::Answer { id, reply: None });
        }
    }

    fn ask_leader(&mut self, question: Question, here: &Here, out: &mut Outbox) {
        if here.may_read() && self.questions.waiting.is_empty() && out.load.has_room() {
            self.answer(question, here, out);
        } else {
            self.questions.wait(question);
        }
    }

    /// Whether there are questions that can be answered.
    pub(in crate::node) fn has_questions(&self, here: &Here) -> bool {
        !self.questions.waiting.is_empty() && (here.may_read() || !here.leads())
    }

    /// Answers the questions that had to wait, because this node had no lease or there were too many for one step.
    /// Returns the mounts that have to ask again, because this node does not lead any more.
    pub(in crate::node) fn answer_waiting(&mut self, here: &Here, out: &mut Outbox) -> Vec<Conn> {
        if self.questions.waiting.is_empty() {
            return Vec::new();
        }
        here.publish_lease();
        if here.may_read() {
            while out.load.has_room()
                && let Some(question) = self.questions.waiting.pop_front()
            {
                self.answer(question, here, out);
            }
        }
        if here.leads() {
            return Vec::new();
        }
        let mut again = Vec::new();
        for question in std::mem::take(&mut self.questions.waiting) {
            match question.asker {
                Asker::Mount { conn, .. } => {
                    out.again(conn);
                    again.push(conn);
                }
                Asker::Peer(node, id) => out.send(node, ToPeer::Answer { id, reply: None }),
            }
        }
        again
    }

    fn answer(&mut self, question: Question, here: &Here, out: &mut Outbox) {
        let Question { asker, who, session, cred, query, .. } = &question;
        let answer = match (here.state.asker(*who, cred, query, &mut out.load), *asker) {
            (Ok(_), _) if matches!(query, Query::GetTerms(_)) => {
                Ok((Reply::Done(Answer::Terms(self.holders.renew(&question, here))), Vec::new()))
            }
            (Ok(cred), Asker::Mount { conn, wants: Wants::AnswerAndCopies | Wants::Copies, .. }) => {
                self.answer_with_copies((conn, *session), (&cred, query), here, out)
            }
            (Ok(cred), _) => {
                let reply = Asking::new(&here.state.read(), *session).answer(&cred, query, &mut out.load.keys);
                reply.map(|reply| (reply, Vec::new()))
            }
            (Err(Denied::Removed), _) => return,
            (Err(Denied::With(_)), Asker::Mount { wants: Wants::Copies, .. }) => Ok((IN_VAIN, Vec::new())),
            (Err(Denied::With(errno)), _) => {
                if errno == Errno::EACCES
                    && let Some(ino) = here.state.refusal_waits_for(*who, query.subject().as_slice(), &mut out.load)
                {
                    return self.holders.block(question, &[ino], here, out);
                }
                if errno != Errno::ESTALE {
                    out.push(Output::Refused { who: *who, what: query.name() });
                }
                Ok((Reply::Failed(errno), Vec::new()))
            }
        };
        let (reply, facts) = match answer {
            Ok(answer) => answer,
            Err(_) if matches!(asker, Asker::Mount { wants: Wants::Copies, .. }) => (IN_VAIN, Vec::new()),
            Err(Blocked::Reserved) => return self.reserved.wait(question, here.mono()),
            Err(Blocked::Delegated(inos)) => return self.holders.block(question, &inos, here, out),
        };
        send_answer(*asker, reply, facts, out);
    }

    /// Passes the leader's answer on to the mount. Returns the mount if it has to ask again, because the node that was
    /// asked does not lead.
    pub(in crate::node) fn leader_answered(
        &mut self,
        id: u64,
        reply: Option<Reply>,
        here: &Here,
        out: &mut Outbox,
    ) -> Option<Conn> {
        let (conn, id) = self.questions.answered(id)?;
        self.ask_leader_for(conn, here, out);
        let Some(reply) = reply else { return Some(conn) };
        out.tell(conn, ToMount::Answer { id, reply, facts: Vec::new() });
        None
    }

    /// Forgets the questions that were passed to the leader, because the mounts ask them again.
    pub(in crate::node) fn ask_again(&mut self) {
        self.questions.ask_again();
    }

    pub(in crate::node) fn forget_lost_questions(&mut self, here: &Here, out: &mut Outbox) {
        for conn in self.questions.forget_lost(here.mono()) {
            self.ask_leader_for(conn, here, out);
        }
    }
}

/// Delegated objects.
impl Gate {
    /// Notes the session as which a mount asks. The mount does not wait for objects that are delegated to this session.
    pub(in crate::node) fn asks_as(&mut self, conn: Conn, session: Option<SessionId>) {
        match session {
            Some(session) => self.questions.sessions.insert(conn, session),
            None => self.questions.sessions.remove(&conn),
        };
    }

    pub(super) fn session_of(&self, conn: Conn) -> Option<SessionId> {
        self.questions.sessions.get(&conn).copied()
    }

    /// Notes a new command on the leader. Returns an error if the command asks for an object that others have claimed.
    pub(in crate::node) fn check_claims(&mut self, command: &Command, here: &Here) -> Option<Errno> {
        self.claims.taken(command);
        let (inos, questions) = (command.op.delegates()?, self.holders.blocked().chain(&self.questions.waiting));
        let is_claimed =
            self.claims.have(inos, command.session) || are_being_listed(inos, command.session, questions, here);
        is_claimed.then_some(Errno::EAGAIN)
    }

    /// Notes an applied command, and reclaims its objects if it could not use them.
    pub(in crate::node) fn holder_acted(
        &mut self,
        (session, number): (SessionId, u64),
        (reply, refusal): (&Reply, Option<Box<Refusal>>),
        here: &Here,
        out: &mut Outbox,
    ) {
        self.holders.hears_from(session);
        match refusal {
            _ if !here.leads() => {}
            Some(refusal) => self.make_way(session, *refusal, here, out),
            None => self.claims.applied(session, number, reply),
        }
    }

    /// Notes an order to break locks, which is refused and repeated if its object is delegated.
    pub(in crate::node) fn will_break(&mut self, order: &BreakLocks, here: &Here, out: &mut Outbox) {
        if here.leads() && here.state.holder(order.ino).is_some() {
            self.make_way(SessionId::CLUSTER, Refusal { op: order.clone().into(), needs: vec![order.ino] }, here, out);
        }
    }

    /// Has the objects of a refused command returned, and keeps them free for its repetition.
    fn make_way(&mut self, session: SessionId, refusal: Refusal, here: &Here, out: &mut Outbox) {
        self.holders.reclaim(&refusal.needs, here, out);
        self.claims.refused(session, refusal, here.mono());
    }

    /// Whether a change of the access list may be proposed now, without the loss of changes that a guest has made ahead.
    pub(in crate::node) fn holders_allow(&mut self, change: &AccessChange, here: &Here) -> bool {
        self.holders.allow(change, here)
    }

    pub(in crate::node) fn delegations_changed(&mut self, here: &Here) {
        self.holders.unblock(here).into_iter().for_each(|question| self.questions.wait(question));
    }

    /// Goes on with the lookups of reserved numbers whose wait is over.
    pub(super) fn tick_reserved(&mut self, here: &Here, out: &mut Outbox) {
        let (again, missing) = self.reserved.tick(here);
        again.into_iter().for_each(|question| self.questions.wait(question));
        missing.iter().for_each(|question| send_answer(question.asker, Reply::Failed(Errno::ESTALE), Vec::new(), out));
    }

    /// Returns the items that revoke delegations of silent holders, and of sessions that are over.
    pub(in crate::node) fn revocations(&mut self, here: &Here) -> Vec<Item> {
        self.holders.revocations(&mut self.tokens, &self.admission, here)
    }

    /// Looks after the holders while this node leads. Returns the items to propose.
    pub(in crate::node) fn tick_holders(&mut self, here: &Here, out: &mut Outbox) -> Vec<Item> {
        self.claims.tick(here);
        self.holders.tick(here, out)
    }
}

fn send_answer(asker: Asker, reply: Reply, facts: Vec<Fact>, out: &mut Outbox) {
    match asker {
        Asker::Mount { conn, id, .. } => out.tell(conn, ToMount::Answer { id, reply, facts }),
        Asker::Peer(node, id) => out.send(node, ToPeer::Answer { id, reply: Some(reply) }),
    }
}
