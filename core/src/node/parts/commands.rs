//! The way of a mount's command to the log, and of its reply back.
//!
//! ```text
//!   mount --Commands--> commands_from_mount --+-- this node leads: take_command --> gate --> leader
//!                                             +-- else: gate --> the leader's commands_from_peer --> take_command
//!   applied --Effect--> command_applied --> reply --> mount, or the node that the command came through
//! ```

use super::Parts;
use crate::meta::Op;
use crate::node::here::Here;
use crate::node::io::{Conn, Output};
use crate::node::leader::{Refused, Taken};
use crate::node::outbox::Outbox;
use crate::node::state::Outcome;
use crate::protocol::{ToPeer, TreeId};
use crate::session::{Command, Order, Reply};
use crate::types::{NodeId, SessionId};

impl Parts {
    pub(super) fn commands_from_mount(&mut self, conn: Conn, commands: Vec<Command>, here: &Here, out: &mut Outbox) {
        let Some((commands, again)) = self.mounts.accept(conn, commands, here) else { return };
        let is_refused = |command: &&Command| match &command.op {
            // Only nodes use this operation, and an older leader could not read it.
            Op::GiveWay(_) => true,
            // A restricted mount must not even take tokens with such commands.
            op => op.is_about_delegations() && !here.state.may_work_ahead(command.session),
        };
        if let Some(command) = commands.iter().find(is_refused) {
            out.push(Output::Refused { who: here.principal(conn), what: command.op.name() });
            return self.end_session(command.session, here, out);
        }
        if here.is_settled() {
            if let (Some(leader), Some(command)) = (&mut self.leader, commands.first()) {
                leader.comes_directly(command.session);
            }
            commands.into_iter().for_each(|command| self.take_command(command, false, here, out));
        } else if here.leads() {
            self.mounts.again_at(conn, out);
        } else if here.consensus.leader().is_some() {
            // While there is no leader, commands are dropped. As soon as there is one, every mount is told to resend
            // them.
            for command in commands {
                let (session, number) = (command.session, command.number);
                let before = (again, self.mounts.travels(session), self.mounts.answered_up_to(conn, session, here));
                if self.gate.admit_or_pass_on(command, before, here, self.mounts.connected(), out) {
                    self.mounts.begins_to_travel(session, number);
                }
            }
        }
    }

    /// Takes commands that came from another node. `admitted_in`: the node admitted them under the tokens that it
    /// held in this tree. If another tree has begun since, the commands are not taken and must be sent again.
    pub(super) fn commands_from_peer(
        &mut self,
        from: NodeId,
        admitted_in: Option<TreeId>,
        commands: Vec<Command>,
        here: &Here,
        out: &mut Outbox,
    ) {
        if !here.is_settled() || admitted_in.is_some_and(|tree| tree != self.gate.tree().id) {
            let mut sessions: Vec<SessionId> = commands.iter().map(|c| c.session).collect();
            sessions.dedup();
            return out.send(from, ToPeer::Again(sessions));
        }
        for command in commands {
            if let Some(leader) = &mut self.leader {
                leader.comes_through(command.session, from);
            }
            self.take_command(command, admitted_in.is_some(), here, out);
        }
    }

    /// Takes a command on the leader. `admitted`: the node that sent the command has admitted it.
    fn take_command(&mut self, mut command: Command, admitted: bool, here: &Here, out: &mut Outbox) {
        let (id, number) = (command.session, command.number);
        let Some(leader) = &mut self.leader else { return };
        let Some(session) = here.state.sessions().get(&id) else {
            return self.mounts.session_gone(id, out);
        };
        if !here.state.writes_within() {
            command.op.let_extend();
        }
        // An older node could not read the entry.
        if !here.state.knows(&command.op) {
            return;
        }
        match leader.take(&command, session.last, here) {
            Taken::Next(deny) => {
                let refusal = self.gate.check_claims(&command, here);
                let connected = self.mounts.connected();
                if let Some(item) = self.gate.admit((command, deny.or(refusal)), admitted, here, connected, out) {
                    leader.push(item);
                }
            }
            Taken::Early => self.again(id, out),
            Taken::Again if admitted && self.gate.is_admitted_elsewhere(&command, here) => {}
            // The command is in the log already, and its reply will come; or it was applied, and its reply is here.
            Taken::Again => {
                if let Order::Again(reply) = session.order(number)
                    && out.load.may_repeat(id, number)
                {
                    self.reply(id, number, reply.clone(), here, out);
                }
            }
        }
    }

    /// Queues the commands that need not wait at the gate any longer, and the revocations that are due, if this node
    /// leads.
    pub(in crate::node) fn admit_waiting(&mut self, here: &Here, out: &mut Outbox) {
        let admitted = self.gate.admit_waiting(here, self.mounts.connected(), out);
        if let Some(leader) = &mut self.leader {
            admitted.into_iter().chain(self.gate.revocations(here)).for_each(|item| leader.push(item));
        }
    }

    /// Puts the queued commands into the log, if this node leads.
    pub(in crate::node) fn propose(&mut self, here: &mut Here, out: &mut Outbox) {
        if let Some(leader) = &mut self.leader
            && let Err(refused) = leader.propose(here, out)
        {
            self.refused(refused, here, out);
        }
    }

    /// Handles commands that Raft has refused. Their senders have to resend them.
    pub(super) fn refused(&mut self, Refused(commands): Refused, here: &Here, out: &mut Outbox) {
        for (session, number) in commands {
            self.gate.settled(session, number, here);
        }
        self.gate.nothing_waits(here);
        self.all_again(out);
    }

    pub(super) fn command_applied(
        &mut self,
        session: SessionId,
        number: u64,
        outcome: Outcome,
        here: &Here,
        out: &mut Outbox,
    ) {
        let touched = self.gate.settled(session, number, here);
        match outcome {
            Outcome::Applied { reply, is_asked_about, refusal } => {
                self.gate.holder_acted((session, number), (&reply, refusal), here, out);
                if let Some(conn) = self.mounts.connected().get(&session).filter(|_| is_asked_about) {
                    self.gate.will_reply(*conn, number, touched);
                }
                self.reply(session, number, reply, here, out);
            }
            Outcome::Known(reply) => self.reply(session, number, reply, here, out),
            Outcome::Settled => {}
            Outcome::Early => self.again(session, out),
            Outcome::Gone => self.mounts.session_gone(session, out),
        }
    }

    /// Sends the reply to a command on every path that its session is known to use. A connection here may be dead, while
    /// the mount goes on at another node.
    fn reply(&mut self, session: SessionId, number: u64, reply: Reply, here: &Here, out: &mut Outbox) {
        self.mounts.reply(session, number, &reply, out);
        if here.leads()
            && let Some(leader) = &mut self.leader
        {
            leader.reply(session, number, reply, here.mono(), out);
        }
    }

    /// Has a session's mount resend everything that is unanswered.
    pub(super) fn again(&mut self, session: SessionId, out: &mut Outbox) {
        self.mounts.again(session, out);
        if let Some(to) = self.leader.as_ref().and_then(|leader| leader.route(session)) {
            out.send(to, ToPeer::Again(vec![session]));
        }
    }
}
