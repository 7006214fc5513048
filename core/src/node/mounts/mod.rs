//! The mounts that are connected to this node, and their sessions.
//!
//! A mount greets without a session and gets one from the leader, or says that it has one. This node welcomes the mount
//! as soon as the session is known here. When something may have been lost on the way to the leader (a new leader, a
//! broken connection), the mounts are told to send *again* everything that is unanswered. The session table makes that
//! harmless.

mod greet;

pub(super) use greet::Greeted;

use super::here::{Connected, Here};
use super::io::{Conn, Output};
use super::outbox::Outbox;
use crate::limits::SESSION_WINDOW;
use crate::meta::{Key, Store};
use crate::session::{Command, Reply, ToMount};
use crate::types::{Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Mounts {
    conns: BTreeMap<Conn, Attached>,
    connected: Connected,
    /// The number of each connection among those of its mount. Messages of an older connection may come late.
    links: BTreeMap<Conn, u64>,
    /// Mounts that may have been given a lock, with the ticket under which they wait for it.
    locks_came: BTreeSet<(Conn, u64)>,
    /// For each session, the number of its last command that is on its way to be admitted by the leader.
    travelling: BTreeMap<SessionId, u64>,
    /// Sessions whose next commands may be repetitions, which the leader has got already.
    again: BTreeSet<SessionId>,
}

enum Attached {
    /// The mount has no session yet. The leader was asked for one.
    Opening { client: String, nonce: u64, asked: u64 },
    /// The mount says that it has this session, which this node does not know (yet). If the session is still unknown
    /// when this node has applied the entry `need`, the session is over. `need` is what the leader had applied when it
    /// was asked.
    Claiming { session: SessionId, nonce: u64, asked: u64, need: Option<u64> },
    /// `heard`: the mount has sent something since the last report to the leader. `answered`: the highest command
    /// number that was answered on this connection, or before it was made.
    Open { session: SessionId, heard: bool, answered: u64 },
}

impl Mounts {
    pub(super) fn connected(&self) -> &Connected {
        &self.connected
    }

    pub(super) fn session_of(&self, conn: Conn) -> Option<SessionId> {
        match self.conns.get(&conn) {
            Some(Attached::Open { session, .. }) => Some(*session),
            _ => None,
        }
    }

    /// Notes that a message has come from this mount.
    pub(super) fn hears_from(&mut self, conn: Conn) {
        if let Some(Attached::Open { heard, .. }) = self.conns.get_mut(&conn) {
            *heard = true;
        }
    }

    /// Returns the sessions that were heard from since the last call.
    pub(super) fn take_heard(&mut self) -> Vec<SessionId> {
        let mut sessions = Vec::new();
        for attached in self.conns.values_mut() {
            if let Attached::Open { session, heard: heard @ true, .. } = attached {
                sessions.push(*session);
                *heard = false;
            }
        }
        sessions
    }

    /// Removes a connection. Returns its session, if it had one.
    pub(super) fn lost(&mut self, conn: Conn) -> Option<SessionId> {
        let session = self.leave_session(conn);
        self.conns.remove(&conn);
        self.links.remove(&conn);
        session
    }

    /// Removes the session of this connection from this node, if it has one.
    pub(super) fn leave_session(&mut self, conn: Conn) -> Option<SessionId> {
        let session = self.session_of(conn).filter(|session| self.connected.get(session) == Some(&conn))?;
        self.detach(session);
        Some(session)
    }

    /// Removes the session from this node. Returns its connection, if it had one.
    fn detach(&mut self, session: SessionId) -> Option<Conn> {
        self.travelling.remove(&session);
        self.again.remove(&session);
        self.connected.remove(&session)
    }

    /// Removes a session that is over. If its mount is connected here, it is told to start a new one.
    pub(super) fn session_gone(&mut self, session: SessionId, out: &mut Outbox) {
        if let Some(conn) = self.detach(session) {
            self.conns.remove(&conn);
            out.tell(conn, ToMount::Gone { session });
        }
    }

    /// Returns the commands that a mount may send, and whether they may have been sent before. A mount may send
    /// commands only for its own session, and only a window ahead of the answers. Others are dropped without a reply.
    pub(super) fn accept(&mut self, conn: Conn, commands: Vec<Command>, here: &Here) -> Option<(Vec<Command>, bool)> {
        let session = self.session_of(conn)?;
        let answered = self.answered_up_to(conn, session, here);
        // Only nodes that do not lead believe a mount that says how much was answered, because they may lag.
        let acked = |command: &Command| if here.leads() { 0 } else { command.acked.min(command.number) };
        let in_window =
            |command: &Command| command.number <= answered.max(acked(command)).saturating_add(SESSION_WINDOW as u64);
        let commands = commands.into_iter().filter(|c| c.session == session && in_window(c)).collect();
        Some((commands, self.again.remove(&session)))
    }

    /// Returns the highest number that is known to be answered. The leader may have answered commands that this node
    /// has not applied yet.
    pub(super) fn answered_up_to(&self, conn: Conn, session: SessionId, here: &Here) -> u64 {
        let answered = match self.conns.get(&conn) {
            Some(Attached::Open { answered, .. }) => *answered,
            _ => 0,
        };
        here.state.sessions().get(&session).map_or(answered, |known| known.last.max(answered))
    }

    /// Whether a command of the session is on its way to be admitted by the leader.
    pub(super) fn travels(&self, session: SessionId) -> bool {
        self.travelling.contains_key(&session)
    }

    pub(super) fn begins_to_travel(&mut self, session: SessionId, number: u64) {
        let travelling = self.travelling.entry(session).or_default();
        *travelling = number.max(*travelling);
    }

    /// Sends a reply to the session's mount, if that is connected here.
    pub(super) fn reply(&mut self, session: SessionId, number: u64, reply: &Reply, out: &mut Outbox) {
        let Some(conn) = self.connected.get(&session).copied() else { return };
        if self.travelling.get(&session).is_some_and(|last| *last <= number) {
            self.travelling.remove(&session);
        }
        if let Some(Attached::Open { answered, .. }) = self.conns.get_mut(&conn) {
            *answered = number.max(*answered);
        }
        out.reply(conn, number, reply.clone());
    }

    /// Tells a session's mount to resend everything that is unanswered, if that mount is connected here.
    pub(super) fn again(&mut self, session: SessionId, out: &mut Outbox) {
        if let Some(conn) = self.connected.get(&session).copied() {
            self.again_at(conn, out);
        }
    }

    pub(super) fn again_at(&mut self, conn: Conn, out: &mut Outbox) {
        if let Some(session) = self.session_of(conn) {
            self.again.insert(session);
        }
        out.again(conn);
    }

    pub(super) fn all_again(&mut self, out: &mut Outbox) {
        let conns: Vec<Conn> = self.connected.values().copied().collect();
        for conn in conns {
            self.again_at(conn, out);
        }
        for attached in self.conns.values_mut() {
            if let Attached::Opening { asked, .. } | Attached::Claiming { asked, .. } = attached {
                *asked = 0;
            }
        }
    }

    /// Notes the mounts here that waited for these locks and do not wait any longer.
    pub(super) fn locks_came(&mut self, tickets: Vec<(SessionId, u64)>) {
        for (session, ticket) in tickets {
            self.locks_came.extend(self.connected.get(&session).map(|conn| (*conn, ticket)));
        }
    }

    /// Tells mounts to ask for their locks, because they may have them. This is only a hint: a mount that waits also
    /// asks by itself now and then. The hint comes after the change was applied, so that the answer includes the
    /// change.
    pub(super) fn tell_whose_locks_came(&mut self, out: &mut Outbox) {
        for (conn, ticket) in std::mem::take(&mut self.locks_came) {
            out.tell(conn, ToMount::LockCame { ticket });
        }
    }

    /// Tells a session's mount, if it is connected here, that its locks on an object were broken. Even if this message
    /// is late or lost, the state refuses the mount's writes.
    pub(super) fn tell_of_broken(&self, session: SessionId, ino: Ino, out: &mut Outbox) {
        if let Some(conn) = self.connected.get(&session) {
            out.tell(*conn, ToMount::LocksBroken { ino });
        }
    }

    /// Tells a mount of all its broken locks. The mount may not have heard of some, because it has just connected, or
    /// because this node's state was replaced.
    pub(super) fn tell_of_all_broken(&self, session: SessionId, here: &Here, out: &mut Outbox) {
        let (from, to) = (Key::LocksBroken(session, Ino(0)), Key::LocksBroken(session, Ino(u64::MAX)));
        let found = here.state.read().range(&from, &to, usize::MAX).unwrap_or_default();
        for (key, _) in found {
            if let Key::LocksBroken(_, ino) = key {
                self.tell_of_broken(session, ino, out);
            }
        }
    }

    /// Asks all mounts that are connected here which of these orphans their programs have open.
    pub(super) fn ask_who_holds(&self, round: u64, inos: &[Ino], out: &mut Outbox) {
        for conn in self.connected.values() {
            out.tell(*conn, ToMount::WhoHolds { round, inos: inos.to_vec() });
        }
    }

    /// Asks all mounts that are connected here whether their programs have an object open. Each mount answers once,
    /// unless it is silent.
    pub(super) fn ask_who_uses(&self, question: u64, ino: Ino, out: &mut Outbox) {
        out.push(Output::AskedMounts { question, mounts: self.connected.len() });
        for conn in self.connected.values() {
            out.tell(*conn, ToMount::WhoUses { question, ino });
        }
    }
}
