//! # Claims: commands and listings that have found objects delegated get their turn
//!
//! A command is refused, and its mount repeats it after the return. That takes a round trip, in which a busy holder
//! near the leader could take the object again, and so on for ever. So the leader keeps the object for that session:
//!
//! ```text
//!   B: write x --> Delegated: B claims x --> A returns x --> A: Delegate x, refused --> B: write x, applied: no claim
//! ```
//! A listing waits at the leader, and needs a whole page of objects free at once. It claims its directory meanwhile.
//!
//! Claims are not in the state. After a new leader has begun, the next refusal makes them again.
//!
//! Invariant: a claim only refuses requests for delegations, so a wrong one costs time and nothing else.

use super::questions::Question;
use crate::meta::{Answer, Key, Query, Store, Value};
use crate::node::here::Here;
use crate::session::{Command, Reply};
use crate::types::{Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The time after the return in which a mount repeats its command, unless it has given up.
const CLAIM_US: u64 = 3_000_000;
/// The most objects that one session claims.
const CLAIMED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Claims(BTreeMap<SessionId, Claim>);

#[derive(Default)]
struct Claim {
    /// A command may find several of its objects delegated, one after the other.
    inos: BTreeSet<Ino>,
    until: u64,
    /// The number of the session's next command that uses one of them.
    repeated_as: Option<u64>,
}

impl Claims {
    /// Whether any session but this one has claimed one of these objects.
    pub(super) fn have(&self, inos: &[Ino], but: SessionId) -> bool {
        let mut others = self.0.iter().filter(|(by, _)| **by != but);
        others.any(|(_, claim)| inos.iter().any(|ino| claim.inos.contains(ino)))
    }

    /// Notes a new command. A mount may ask for the delegation first, and that request is not the repetition yet.
    pub(super) fn taken(&mut self, Command { session, number, op, .. }: &Command, here: &Here) {
        if let Some(claim) = self.0.get_mut(session).filter(|claim| claim.repeated_as.is_none())
            && op.delegates().is_none()
            && op.plain().uses_or_locks(&*here.state.read()).iter().any(|ino| claim.inos.contains(ino))
        {
            claim.repeated_as = Some(*number);
        }
    }

    /// Notes that a command has found an object delegated to another session.
    pub(super) fn refused(&mut self, session: SessionId, ino: Ino, now: u64) {
        let claim = self.0.entry(session).or_default();
        claim.inos.extend((claim.inos.len() < CLAIMED_MAX).then_some(ino));
        (claim.until, claim.repeated_as) = (now + CLAIM_US, None);
    }

    /// Notes any other reply. A claim ends with the first repetition that need not be repeated again.
    pub(super) fn applied(&mut self, session: SessionId, number: u64, reply: &Reply) {
        if let Some(claim) = self.0.get_mut(&session)
            && claim.repeated_as.take_if(|repeated| *repeated <= number).is_some()
            && !matches!(reply, Reply::Done(Answer::Unfinished | Answer::Delegated(_)))
        {
            self.0.remove(&session);
        }
    }

    /// Ends the claims of mounts that have not repeated their commands in time.
    pub(super) fn tick(&mut self, here: &Here) {
        self.0.retain(|session, claim| {
            if claim.inos.iter().any(|ino| here.state.holder(*ino).is_some_and(|holder| holder != *session)) {
                claim.until = here.mono() + CLAIM_US;
            }
            here.mono() < claim.until
        });
    }
}

/// Whether one of these objects is, or is in, a directory for whose listing another session waits.
pub(super) fn are_being_listed<'q>(
    inos: &[Ino],
    but: SessionId,
    waiting: impl Iterator<Item = &'q Question>,
    here: &Here,
) -> bool {
    let listed_by = |question: &Question| match &question.query {
        Query::ReadDir(list) if question.session != Some(but) => Some(list.ino),
        _ => None,
    };
    let dirs = BTreeSet::from_iter(waiting.filter_map(listed_by));
    let is_inside = |ino: &Ino| match here.state.read().get(&Key::Inode(*ino)) {
        Ok(Some(Value::Inode(inode))) => dirs.contains(&inode.parent),
        _ => false,
    };
    !dirs.is_empty() && inos.iter().any(|ino| dirs.contains(ino) || is_inside(ino))
}
