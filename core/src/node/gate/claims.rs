//! # Claims: commands and listings that have found objects delegated get their turn
//!
//! A command is refused, and its mount repeats it after the return. That takes a round trip, in which a busy holder
//! near the leader could take the object again, and so on for ever. So the leader keeps the object for that session.
//! It does so for all objects of the command, because the holder could otherwise keep one while it returns the other:
//!
//! ```text
//!   B: write x --> Delegated: B claims x --> A returns x --> A: Delegate x, refused --> B: write x, applied: no claim
//! ```
//! A listing waits at the leader, and needs a whole page of objects free at once. It claims its directory meanwhile.
//! An operator's order to break locks is repeated too. It has no session, so its claim ends only with time.
//!
//! Claims are not in the state. After a new leader has begun, the next refusal makes them again.
//!
//! Invariant: a claim only refuses requests for delegations, so a wrong one costs time and nothing else.

use super::questions::Question;
use crate::meta::{Answer, Key, Memory, Op, Query, Store, Value};
use crate::node::here::Here;
use crate::node::state::Refusal;
use crate::session::{Command, Reply};
use crate::types::{Ino, Name, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The time after the return in which a mount repeats its command, unless it has given up.
const CLAIM_US: u64 = 3_000_000;
/// The most claims of one session, and the most objects in one claim.
const CLAIMS_MAX: usize = 64;
const CLAIMED_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Claims(BTreeMap<SessionId, BTreeMap<Subject, Claim>>);

/// The kind of a command, and the objects and names that it mentions. Its repetition has the same ones.
type Subject = (&'static str, Vec<Ino>, Vec<Name>);

fn subject_of(op: &Op) -> Subject {
    let op = op.plain();
    (op.name(), op.uses_or_locks(&Memory::default()), op.names().into_iter().map(|(_, name)| name.clone()).collect())
}

struct Claim {
    /// The objects that the command has needed, the latest first. A refusal need not show all of them.
    inos: Vec<Ino>,
    until: u64,
    /// The number of the session's next command with this subject.
    repeated_as: Option<u64>,
}

impl Claims {
    /// Whether any session but this one has claimed one of these objects.
    pub(super) fn have(&self, inos: &[Ino], but: SessionId) -> bool {
        let others = self.0.iter().filter(|(by, _)| **by != but).flat_map(|(_, claims)| claims.values());
        others.flat_map(|claim| &claim.inos).any(|claimed| inos.contains(claimed))
    }

    /// Notes a new command. A mount may ask for the delegation first, and that request is not the repetition yet.
    pub(super) fn taken(&mut self, Command { session, number, op, .. }: &Command) {
        if let Some(claims) = self.0.get_mut(session).filter(|_| op.delegates().is_none())
            && let Some(claim) = claims.get_mut(&subject_of(op))
        {
            claim.repeated_as.get_or_insert(*number);
        }
    }

    /// Notes that a command has found an object delegated to another session.
    pub(super) fn refused(&mut self, session: SessionId, Refusal { op, mut needs }: Refusal, now: u64) {
        let (claims, subject) = (self.0.entry(session).or_default(), subject_of(&op));
        needs.extend(claims.remove(&subject).into_iter().flat_map(|earlier| earlier.inos));
        needs.truncate(CLAIMED_MAX);
        if claims.len() < CLAIMS_MAX {
            claims.insert(subject, Claim { inos: needs, until: now + CLAIM_US, repeated_as: None });
        }
    }

    /// Notes any other reply. A claim ends with the first repetition that need not be repeated again.
    pub(super) fn applied(&mut self, session: SessionId, number: u64, reply: &Reply) {
        let Some(claims) = self.0.get_mut(&session) else { return };
        let is_repeated_again = matches!(reply, Reply::Done(Answer::Unfinished | Answer::Delegated(_)));
        claims.retain(|_, claim| {
            let was_repeated = claim.repeated_as.take_if(|repeated| *repeated <= number).is_some();
            !was_repeated || is_repeated_again
        });
    }

    /// Ends the claims of mounts that have not repeated their commands in time.
    pub(super) fn tick(&mut self, here: &Here) {
        self.0.retain(|session, claims| {
            claims.retain(|_, claim| {
                if claim.inos.iter().any(|ino| here.state.holder(*ino).is_some_and(|holder| holder != *session)) {
                    claim.until = here.mono() + CLAIM_US;
                }
                here.mono() < claim.until
            });
            !claims.is_empty()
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
