//! The leader's dealings with mounts that hold [delegations](crate::meta::delegation).
//!
//! ```text
//!   B: stat X --> X is delegated to A --Reclaim--> A: journal, Return --applied--> B is answered
//!                                          \--silent, its lease is over--> RevokeSome --^
//! ```
//! A holder answers its programs by itself only under a lease, which it gets from the leader with the [`Terms`]. A silent
//! holder loses only the objects that others wait for. Its session ends if a change of such an object comes later.
//! A guest's session ends too if it works ahead without the right to. So its leases end before it is restricted,
//! and before its time is over.
//!
//! Invariants:
//! * a lease is given only from the latest state, and only to a session that is alive there;
//! * delegations are revoked only when their lease is over. A new leader assumes that the last one has just renewed
//!   every lease. A holder whose lease was over returns everything, so nobody has to tell it what it has lost;
//! * a revocation first waits for the objects' tokens ([`Revocation`]).

use super::admission::Admission;
use super::filling::{Filling, has_room};
use super::questions::{Asker, Question, WAITING_MAX};
use super::revocation::Revocation;
use super::tokens::Tokens;
use crate::limits::{DELEGATED_AT_ONCE, DELEGATION_LEASE_US};
use crate::meta::{Key, Store, Terms, Value};
use crate::node::consensus::TICK_US;
use crate::node::here::Here;
use crate::node::outbox::Outbox;
use crate::protocol::{Item, ToPeer};
use crate::session::ToMount;
use crate::types::{AccessChange, Ino, Numbers, Principal, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A holder that keeps others waiting loses their objects after this much silence.
const SILENT_US: u64 = 2_600_000;
const _: () = assert!(SILENT_US > DELEGATION_LEASE_US);
/// The time after which a revocation counts as lost, and is proposed again.
const REVOKE_AGAIN_US: u64 = 1_000_000;
/// The time in which a guest's mounts send their last changes and return everything, before it loses its rights.
const WIND_DOWN_US: u64 = DELEGATION_LEASE_US + 1_000_000;

#[derive(Default)]
pub(super) struct Holders {
    holders: BTreeMap<SessionId, Holder>,
    /// Questions that wait, each with one of the objects that it waits for.
    blocked: Vec<(Question, Ino)>,
    /// The guests that get no lease because they are about to be restricted, each with the time of that.
    winding_down: BTreeMap<Principal, u64>,
    filling: Filling,
    ticked: u64,
}

struct Holder {
    /// The time of the last renewal, and the way by which it came.
    renewed: u64,
    way: Option<Asker>,
    /// The objects that others wait for, and for how long others have waited since the holder was last heard.
    wanted: BTreeSet<Ino>,
    silent: u64,
    /// Whether both the session and the lease are over.
    is_gone: bool,
    /// The time until which a revocation is not proposed again, unless the wanted objects change.
    revoking_until: u64,
    revocation: Option<Revocation>,
}

impl Holder {
    fn new(now: u64) -> Holder {
        Holder {
            renewed: now,
            way: None,
            wanted: BTreeSet::new(),
            silent: 0,
            is_gone: false,
            revoking_until: 0,
            revocation: None,
        }
    }

    fn some_wanted(&self) -> Vec<Ino> {
        self.wanted.iter().take(DELEGATED_AT_ONCE).copied().collect()
    }

    /// Returns the item that is due, and the objects that it revokes: all of a session that is over, or the wanted ones
    /// of a silent holder. Only the first object has to wait for the silence, so a walk through a holder's tree costs a
    /// commit for each directory, as with a holder that answers.
    fn due(&self, session: SessionId, here: &Here) -> Option<(Item, Arc<Numbers>)> {
        if self.is_gone {
            return Some((Item::Revoke(session), here.state.read().delegations.0.get(&session)?.clone()));
        }
        if self.silent < SILENT_US || self.wanted.is_empty() {
            return None;
        }
        let last = here.state.sessions().get(&session)?.last;
        if !here.state.revokes_some() {
            return Some((Item::EndSession(session), Arc::default()));
        }
        let inos = self.some_wanted();
        let revoked = inos.iter().copied().collect();
        Some((Item::RevokeSome { session, last, inos }, Arc::new(revoked)))
    }

    fn reclaim(&self, session: SessionId, inos: Vec<Ino>, out: &mut Outbox) {
        match self.way.filter(|_| !inos.is_empty()) {
            Some(Asker::Mount { conn, .. }) => out.tell(conn, ToMount::Reclaim(inos)),
            Some(Asker::Peer(node, _)) => out.send(node, ToPeer::Reclaim { session, inos }),
            None => {}
        }
    }

    /// Whether the holder could be heard now. If its node or the last leader was lost, the holder has the whole lease
    /// of its session to find another one.
    fn has_a_way(&self, here: &Here) -> bool {
        here.may_read()
            && self.way.is_some_and(|way| match way {
                Asker::Mount { .. } => true,
                Asker::Peer(node, _) => here.consensus.incarnation_of(node, here.mono()).is_some(),
            })
    }
}

impl Holders {
    fn of(&mut self, session: SessionId, now: u64) -> &mut Holder {
        self.holders.entry(session).or_insert_with(|| Holder::new(now))
    }

    /// Renews the lease of the session that asks.
    pub(super) fn renew(&mut self, question: &Question, here: &Here) -> Terms {
        let session = question.session.filter(|session| here.state.may_work_ahead(*session));
        let Some(session) = session else { return Terms::default() };
        let holder = self.of(session, here.mono());
        (holder.renewed, holder.way, holder.silent) = (here.mono(), Some(question.asker), 0);
        let (view, needed) = (here.state.read(), self.filling.needs(here.state.written()));
        let has_room = has_room(&view.spaces, needed, here.consensus.voters(), &here.consensus.members().staying());
        let ends_soon = |until| until <= here.now.real.secs + WIND_DOWN_US.div_ceil(1_000_000) as i64;
        let winds_down = self.winding_down.contains_key(&question.who)
            || view.access.rights(question.who).and_then(|rights| rights.until).is_some_and(ends_soon);
        Terms {
            lasts: if has_room && !winds_down { DELEGATION_LEASE_US } else { 0 },
            date: here.date.now(),
            has_rules: matches!(view.get(&Key::Rules), Ok(Some(Value::Rules(rules))) if !rules.0.is_empty()),
            has_locks: here.state.delegates_locks(),
            has_large: here.state.delegates_large(),
            has_handover: here.state.hands_over(),
            has_copy_range: here.state.replays_copy_range(),
            has_joint_writes: here.state.joins_writes(),
            has_long_writes: here.state.replays_long_writes(),
            has_ranges: here.state.lists_ranges(),
        }
    }

    /// Whether a change of the access list may be proposed now. The node that asks repeats its order until then.
    pub(super) fn allow(&mut self, change: &AccessChange, here: &Here) -> bool {
        let (AccessChange::Set { name, rights }, list) = (change, here.state.access()) else { return true };
        let guest = list.find(|guest| guest.invite.name == *name && guest.invite.rights.may_work_ahead());
        let Some(who) = guest.filter(|_| !rights.may_work_ahead()).map(|(id, _)| Principal::Guest(id)) else {
            return true;
        };
        // A new leader knows the holders only from the state, and that may still lack entries of the last term.
        let holds =
            |session| self.holders.contains_key(&session) || here.state.read().delegations.0.contains_key(&session);
        let wound_down = *self.winding_down.entry(who).or_insert(here.mono() + WIND_DOWN_US);
        here.is_settled() && !list.sessions_of(who).any(holds) || here.mono() >= wound_down
    }

    /// Notes a sign of life. Over a narrow link, a renewal may wait for seconds after the journal.
    pub(super) fn hears_from(&mut self, session: SessionId) {
        self.holders.entry(session).and_modify(|holder| holder.silent = 0);
    }

    /// Asks the holders of these objects to return them.
    pub(super) fn reclaim(&mut self, inos: &[Ino], here: &Here, out: &mut Outbox) {
        let mut new: BTreeMap<SessionId, Vec<Ino>> = BTreeMap::new();
        for &ino in inos {
            if let Some(session) = here.state.holder(ino)
                && self.of(session, here.mono()).wanted.insert(ino)
            {
                new.entry(session).or_default().push(ino);
            }
        }
        for (session, inos) in new {
            let holder = self.of(session, here.mono());
            holder.revoking_until = 0;
            holder.reclaim(session, inos, out);
        }
    }

    /// Returns the objects of a holder that others wait for.
    pub(super) fn wanted_of(&self, session: SessionId) -> Option<&BTreeSet<Ino>> {
        self.holders.get(&session).map(|holder| &holder.wanted)
    }

    pub(super) fn blocked(&self) -> impl Iterator<Item = &Question> {
        self.blocked.iter().map(|(question, _)| question)
    }

    /// Has a question wait until these objects were returned.
    pub(super) fn block(&mut self, question: Question, inos: &[Ino], here: &Here, out: &mut Outbox) {
        self.reclaim(inos, here, out);
        if let Some(ino) = inos.first().filter(|_| self.blocked.len() < WAITING_MAX) {
            self.blocked.push((question, *ino));
        }
    }

    /// Notes that objects may have been returned. Returns the questions that can be tried again.
    pub(super) fn unblock(&mut self, here: &Here) -> Vec<Question> {
        let delegations = &here.state.read().delegations;
        for (session, holder) in &mut self.holders {
            let before = holder.wanted.len();
            holder.wanted.retain(|ino| delegations.holder(*ino) == Some(*session));
            if holder.wanted.len() < before {
                holder.revoking_until = 0;
            }
        }
        let free = self.blocked.extract_if(.., |(_, ino)| delegations.holder(*ino).is_none());
        free.map(|(question, _)| question).collect()
    }

    /// Begins the revocations that are due. Returns the items of those that need not wait any longer.
    pub(super) fn revocations(&mut self, tokens: &mut Tokens, admission: &Admission, here: &Here) -> Vec<Item> {
        let (now, mut items) = (here.mono(), Vec::new());
        for (&session, holder) in &mut self.holders {
            if holder.revocation.is_none()
                && now >= holder.revoking_until
                && let Some((item, inos)) = holder.due(session, here)
            {
                holder.revoking_until = now + REVOKE_AGAIN_US;
                holder.revocation = Some(Revocation::begin(item, &inos, tokens, admission, here));
            }
            let ready = holder.revocation.take_if(|revocation| revocation.is_ready(tokens, admission));
            items.extend(ready.map(|revocation| revocation.item));
        }
        items
    }

    /// Repeats the requests to return objects. Returns the items that end the sessions of holders without the rights.
    pub(super) fn tick(&mut self, here: &Here, out: &mut Outbox) -> Vec<Item> {
        let (now, mut items) = (here.mono(), Vec::new());
        // A pause of this node is no silence of a mount.
        let passed = (now - std::mem::replace(&mut self.ticked, now)).min(2 * TICK_US);
        let (sessions, delegations) = (here.state.sessions(), here.state.read().delegations.clone());
        self.filling.tick(here.state.written(), now);
        self.winding_down.retain(|_, at| now < *at + WIND_DOWN_US);
        self.holders.retain(|session, _| sessions.contains_key(session) || delegations.0.contains_key(session));
        for &session in delegations.0.keys() {
            let holder = self.of(session, now);
            if !sessions.contains_key(&session) {
                holder.is_gone = now >= holder.renewed + DELEGATION_LEASE_US;
                continue;
            }
            holder.reclaim(session, holder.some_wanted(), out);
            let is_awaited = !holder.wanted.is_empty();
            if !holder.has_a_way(here) {
                holder.silent = 0;
            } else if is_awaited {
                holder.silent += passed;
            }
            if is_awaited && !here.state.may_work_ahead(session) {
                items.push(Item::EndSession(session));
            }
        }
        items
    }
}
