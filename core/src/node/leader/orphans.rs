//! Finds the unlinked files that no program has open any more.
//!
//! An object without links can still be opened for a moment ([`GRACE_US`]) by a program that found its name before.
//! After that, nobody can open it. So once a mount has said that it does not have the object open, this stays true. The
//! leader asks in rounds: every session that is alive when a round begins must answer (or end). Objects that none of
//! them has open are reaped ([`super::reaping`]). Sessions that begin later cannot have them open. So no open and no
//! close ever costs a commit.

use crate::limits::ORPHANS_AT_ONCE;
use crate::types::{Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// If answers to a round are missing after this long, the question is repeated. An orphan that a program has open is
/// also asked about again after this long.
const AGAIN_US: u64 = 1_000_000;
/// For this long, an object that lost its last name can still be opened.
const GRACE_US: u64 = 1_000_000;

/// Everything that a leader knows of orphans.
#[derive(Default)]
pub(super) struct Orphans {
    /// Every orphan, and when to ask about it; `None` while its round is under way, and once nobody has it open.
    known: BTreeMap<Ino, Option<u64>>,
    /// The same orphans, ordered by that time.
    due: BTreeSet<(u64, Ino)>,
    round: Option<Round>,
    rounds: u64,
}

struct Round {
    number: u64,
    asked: BTreeSet<Ino>,
    unanswered: BTreeSet<SessionId>,
    last_asked: u64,
}

impl Orphans {
    /// Begins a new leader's record. Round numbers grow from term to term, so that an answer to an earlier leader's
    /// round does not count for one of this leader's.
    pub(super) fn new(term: u64) -> Orphans {
        Orphans { rounds: term << 32, ..Orphans::default() }
    }

    /// Adds an object that has just lost its last name, and can still be opened for a moment.
    pub(super) fn comes(&mut self, ino: Ino, now: u64) {
        self.ask_at(ino, now + GRACE_US);
    }

    /// Adds an orphan that a new leader has found in the state.
    pub(super) fn is_there(&mut self, ino: Ino, now: u64) {
        if !self.known.contains_key(&ino) {
            self.ask_at(ino, now);
        }
    }

    pub(super) fn goes(&mut self, ino: Ino) {
        if let Some(Some(at)) = self.known.remove(&ino) {
            self.due.remove(&(at, ino));
        }
    }

    fn ask_at(&mut self, ino: Ino, at: u64) {
        self.known.insert(ino, Some(at));
        self.due.insert((at, ino));
    }

    /// Takes the orphans that are due, the oldest first.
    fn take_due(&mut self, now: u64) -> BTreeSet<Ino> {
        let mut taken = BTreeSet::new();
        while taken.len() < ORPHANS_AT_ONCE
            && let Some((_, ino)) = self.due.first().filter(|(at, _)| *at <= now)
        {
            taken.insert(*ino);
            self.known.insert(*ino, None);
            self.due.pop_first();
        }
        taken
    }

    pub(super) fn session_ended(&mut self, session: SessionId) {
        if let Some(round) = &mut self.round {
            round.unanswered.remove(&session);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.known.len()
    }

    /// Begins the next round, if none is under way. `close` makes sure that nobody can open these objects any more. The
    /// mounts are asked about them only after that.
    pub(super) fn begin_round(
        &mut self,
        now: u64,
        sessions: impl Iterator<Item = SessionId>,
        close: impl FnOnce(&BTreeSet<Ino>),
    ) {
        if self.round.is_some() {
            return;
        }
        let asked = self.take_due(now);
        if !asked.is_empty() {
            close(&asked);
            self.rounds += 1;
            self.round = Some(Round { number: self.rounds, asked, unanswered: sessions.collect(), last_asked: 0 });
        }
    }

    /// Returns the round and the orphans that the mounts must be asked about now.
    pub(super) fn next_to_ask(&mut self, now: u64) -> Option<(u64, Vec<Ino>)> {
        let round = self.round.as_mut().filter(|round| !round.unanswered.is_empty())?;
        if round.last_asked != 0 && now < round.last_asked + AGAIN_US {
            return None;
        }
        round.last_asked = now;
        Some((round.number, round.asked.iter().copied().collect()))
    }

    /// Records a session's answer, which names the orphans of the round that it has open.
    pub(super) fn answered(&mut self, number: u64, session: SessionId, inos: &[Ino], now: u64) {
        let Some(round) = self.round.as_mut().filter(|round| round.number == number) else { return };
        if round.unanswered.remove(&session) {
            let held: Vec<Ino> = inos.iter().copied().filter(|ino| round.asked.remove(ino)).collect();
            held.into_iter().for_each(|ino| self.ask_at(ino, now + AGAIN_US));
        }
    }

    /// Ends the round if all have answered. Returns the orphans that nobody has open.
    pub(super) fn unused(&mut self) -> Vec<Ino> {
        let round = self.round.take_if(|round| round.unanswered.is_empty());
        let asked = round.into_iter().flat_map(|round| round.asked);
        asked.filter(|ino| self.known.contains_key(ino)).collect()
    }
}
