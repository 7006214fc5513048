//! Greetings of mounts: each gets a session, or goes on with the one that it has.

use super::{Attached, Mounts};
use crate::node::here::Here;
use crate::node::io::{Conn, Output};
use crate::node::outbox::Outbox;
use crate::protocol::{Item, ToPeer};
use crate::session::ToMount;
use crate::types::SessionId;

/// A greeting is repeated to the leader after this long without an outcome.
const GREET_AGAIN_US: u64 = 500_000;

/// The outcome of greetings, for a node that leads.
#[derive(Default)]
pub(in crate::node) struct Greeted {
    /// The sessions whose mounts have just been welcomed.
    pub(in crate::node) sessions: Vec<SessionId>,
    /// The items that open sessions for the mounts that have none.
    pub(in crate::node) without: Vec<Item>,
}

impl Mounts {
    /// Handles a mount's greeting. `link`: the number of this connection among those of the mount.
    pub(in crate::node) fn greets(
        &mut self,
        conn: Conn,
        session: Option<SessionId>,
        (client, nonce, link): (String, u64, u64),
    ) {
        self.links.insert(conn, link);
        let attached = match (session, self.conns.remove(&conn)) {
            (None, _) => Attached::Opening { client, nonce, asked: 0 },
            // The mount repeats its greeting while it waits. This node also continues to wait, and does not ask the
            // leader anew.
            (Some(session), Some(Attached::Claiming { session: same, nonce, asked, need })) if same == session => {
                Attached::Claiming { session, nonce, asked, need }
            }
            (Some(session), _) => Attached::Claiming { session, nonce, asked: 0, need: None },
        };
        self.conns.insert(conn, attached);
    }

    /// Asks the leader about the mounts that have no session here yet.
    pub(in crate::node) fn ask_for_sessions(&mut self, here: &Here, greeted: &mut Greeted, out: &mut Outbox) {
        let now = here.mono();
        let mut due = Vec::new();
        for (conn, attached) in &mut self.conns {
            let (asked, message) = match attached {
                Attached::Opening { client, nonce, asked } => {
                    (asked, ToPeer::OpenSession { who: here.principal(*conn), client: client.clone(), nonce: *nonce })
                }
                Attached::Claiming { session, asked, need: None, .. } => (asked, ToPeer::Claim(*session)),
                _ => continue,
            };
            if *asked == 0 || now >= *asked + GREET_AGAIN_US {
                *asked = now;
                due.push(message);
            }
        }
        for message in due {
            match (message, here.consensus.other_leader()) {
                (ToPeer::OpenSession { who, client, nonce }, _) if here.leads() => {
                    greeted.without.push(Item::open_session(who, client, nonce))
                }
                (message, Some(leader)) => out.send(leader, message),
                _ => {}
            }
        }
    }

    /// Notes how much the leader had applied when it was asked about a session. Once this node has applied as much, it
    /// knows the session, or the session is over. This is certain because a session is opened before its mount can know
    /// of it, and a leader that may read has applied everything up to then.
    pub(in crate::node) fn claimed(&mut self, session: SessionId, applied: u64) {
        for attached in self.conns.values_mut() {
            if let Attached::Claiming { session: claimed, need: need @ None, .. } = attached
                && *claimed == session
            {
                *need = Some(applied);
            }
        }
    }

    /// Welcomes the mount with this nonce, for which a session was opened.
    pub(in crate::node) fn session_opened(
        &mut self,
        session: SessionId,
        nonce: u64,
        here: &Here,
        greeted: &mut Greeted,
        out: &mut Outbox,
    ) {
        let waiting = |a: &Attached| matches!(a, Attached::Opening { nonce: n, .. } if *n == nonce);
        let conns: Vec<Conn> =
            self.conns.iter().filter(|(c, a)| waiting(a) && here.owns(**c, session)).map(|(c, _)| *c).collect();
        for conn in conns {
            self.welcome(conn, session, here, greeted, out);
        }
    }

    fn welcome(&mut self, conn: Conn, session: SessionId, here: &Here, greeted: &mut Greeted, out: &mut Outbox) {
        let Some((nonce, last)) = here.state.sessions().get(&session).map(|s| (s.nonce, s.last)) else { return };
        let link = |conn: &Conn| self.links.get(conn);
        if self.connected.get(&session).is_some_and(|other| link(other) > link(&conn)) {
            // The mount has a newer connection by now.
            self.conns.remove(&conn);
            return;
        }
        self.conns.insert(conn, Attached::Open { session, heard: true, answered: last });
        self.connected.insert(session, conn);
        self.again.insert(session);
        greeted.sessions.push(session);
        out.tell(conn, ToMount::Welcome { session, nonce, last, node: here.me() });
        self.tell_of_all_broken(session, here, out);
    }

    /// Welcomes the mounts whose sessions this node knows, and tells the others if their sessions are over.
    pub(in crate::node) fn settle_claims(&mut self, here: &Here, greeted: &mut Greeted, out: &mut Outbox) {
        let is_sure = |need: &Option<u64>| here.may_read() || need.is_some_and(|need| here.applied() >= need);
        let claims = self.conns.iter().filter_map(|(conn, attached)| match attached {
            Attached::Claiming { session, nonce, need, .. } => Some((*conn, *session, *nonce, is_sure(need))),
            _ => None,
        });
        let claims: Vec<(Conn, SessionId, u64, bool)> = claims.collect();
        for (conn, session, nonce, is_sure) in claims {
            let known = here.state.sessions().get(&session).map(|known| known.nonce);
            let is_own = here.owns(conn, session);
            if known.is_some() && !is_own {
                out.push(Output::Refused { who: here.principal(conn), what: "a foreign session" });
            }
            // A different nonce means a different session: one with the same number in another cluster.
            if known == Some(nonce) && is_own {
                self.welcome(conn, session, here, greeted, out);
            } else if is_sure || known.is_some() {
                self.conns.remove(&conn);
                out.tell(conn, ToMount::Gone { session });
            }
        }
    }

    /// Removes the sessions that have ended according to a state that was fetched as a whole.
    pub(in crate::node) fn settle_after_snapshot(&mut self, here: &Here, out: &mut Outbox) {
        let is_over = |session: &&SessionId| !here.state.sessions().contains_key(session);
        let ended: Vec<SessionId> = self.connected.keys().filter(is_over).copied().collect();
        for session in ended {
            self.session_gone(session, out);
        }
    }
}
