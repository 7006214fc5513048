//! The leases of sessions: a session ends when no leader has heard from it for [`SESSION_LEASE_MS`].
//!
//! Each beat names the sessions that are still *unheard* in this term, with the rest of their leases. The next leader
//! goes on from there, so elections do not keep a dead mount's locks and delegations alive. A node that has just
//! restarted knows no earlier beat, so the others repeat their last one in their reports.
//!
//! Invariants:
//! * the time without a leader counts against no session;
//! * a new leader gives each session the time to be heard once, because the last beat may be outdated.

use crate::limits::{SESSION_LEASE_MS, UNHEARD_MAX};
use crate::node::reports::REPORT_US;
use crate::types::SessionId;
use std::collections::{BTreeMap, BTreeSet};

const LEASE_US: u64 = SESSION_LEASE_MS * 1000;
/// The time within which a new leader hears of a live mount. The mount shows a sign of life at once, because it is
/// told to send everything again, and its node's next report passes that on.
const HEARD_WITHIN_US: u64 = 2 * REPORT_US;

/// The unheard sessions of a beat, each with the rest of its lease, and the time of that beat on this node's clock.
#[derive(Default)]
pub(in crate::node) struct Unheard {
    pub(in crate::node) left: Vec<(SessionId, u64)>,
    pub(in crate::node) at: u64,
}

impl Unheard {
    /// Returns the sessions, unless the beat is older than a lease.
    pub(in crate::node) fn if_recent(&self, now: u64) -> &[(SessionId, u64)] {
        if now < self.at + LEASE_US { &self.left } else { &[] }
    }
}

pub(super) struct Leases {
    ends: BTreeMap<SessionId, u64>,
    /// The sessions that have shown no sign of life in this term, or since their leases ended.
    unheard: BTreeSet<SessionId>,
}

impl Leases {
    pub(super) fn new(sessions: BTreeSet<SessionId>, now: u64) -> Leases {
        Leases { ends: sessions.iter().map(|session| (*session, now + LEASE_US)).collect(), unheard: sessions }
    }

    /// Shortens the leases of the sessions that neither an earlier leader nor this one has heard from.
    pub(super) fn take_over(&mut self, earlier: &[(SessionId, u64)], now: u64) {
        for &(session, left) in earlier.iter().filter(|(session, _)| self.unheard.contains(session)) {
            let carried = now.saturating_add(left.max(HEARD_WITHIN_US));
            self.ends.entry(session).and_modify(|end| *end = carried.min(*end));
        }
    }

    pub(super) fn renew(&mut self, session: SessionId, now: u64) {
        self.ends.insert(session, now + LEASE_US);
        self.unheard.remove(&session);
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.ends.remove(&session);
        self.unheard.remove(&session);
    }

    /// Extends all leases by the time for which this node was paused.
    pub(super) fn extend(&mut self, by_us: u64, now: u64) {
        self.ends.values_mut().for_each(|end| *end = (*end + by_us).min(now + LEASE_US));
    }

    pub(super) fn unheard(&self, now: u64) -> Unheard {
        let left = |session: &SessionId| Some((*session, self.ends.get(session)?.saturating_sub(now)));
        Unheard { left: self.unheard.iter().filter_map(left).take(UNHEARD_MAX).collect(), at: now }
    }

    /// Returns the sessions whose leases are over. They come again soon, because their entries may get lost.
    pub(super) fn expire(&mut self, now: u64) -> Vec<SessionId> {
        let mut over = Vec::new();
        for (session, end) in self.ends.iter_mut().filter(|(_, end)| **end < now) {
            *end = now + HEARD_WITHIN_US;
            over.push(*session);
        }
        self.unheard.extend(&over);
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: SessionId = SessionId(1);
    const SECOND: u64 = 1_000_000;

    fn after(unheard: &Unheard, now: u64) -> Leases {
        let mut leases = Leases::new([SESSION].into(), now);
        leases.take_over(unheard.if_recent(now), now);
        leases
    }

    #[test]
    fn only_a_recent_beat_shortens_a_lease() {
        let unheard = after(&Unheard::default(), 0).unheard(6 * SECOND);
        assert_eq!(after(&unheard, 9 * SECOND).ends[&SESSION], 13 * SECOND);
        assert_eq!(after(&unheard, 20 * SECOND).ends[&SESSION], 30 * SECOND);
    }

    #[test]
    fn a_late_report_does_not_shorten_a_renewed_lease() {
        let mut leases = after(&Unheard::default(), 0);
        leases.renew(SESSION, SECOND);
        leases.take_over(&[(SESSION, 0)], 2 * SECOND);
        assert_eq!(leases.ends[&SESSION], 11 * SECOND);
    }

    #[test]
    fn a_session_whose_end_was_lost_with_the_leader_gets_no_new_lease() {
        let mut leases = after(&Unheard::default(), 0);
        leases.renew(SESSION, 0);
        assert_eq!(leases.expire(11 * SECOND), [SESSION]);
        assert_eq!(after(&leases.unheard(11 * SECOND), 12 * SECOND).expire(15 * SECOND), [SESSION]);
    }
}
