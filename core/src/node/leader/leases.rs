//! The leases of sessions: a silent session ends after [`SESSION_LEASE_MS`], even if the leaders change.
//!
//! Each beat names the sessions that are still *unheard* in this term, with the rest of their leases. The next leader
//! goes on from there, so elections do not keep a dead mount's locks and delegations alive. A node that has just
//! restarted knows no earlier beat, so the others repeat their last one in their reports.
//!
//! Invariants:
//! * the time without a leader counts against no session;
//! * only the newest known beat counts;
//! * a new leader gives each session the time to be heard once, because the last beat may be outdated.

use crate::limits::{SESSION_LEASE_MS, UNHEARD_MAX};
use crate::node::reports::REPORT_US;
use crate::protocol::Unheard;
use crate::types::SessionId;
use std::collections::{BTreeMap, BTreeSet};

const SESSION_LEASE_US: u64 = SESSION_LEASE_MS * 1000;
/// The time within which a new leader hears of a live mount. The mount shows a sign of life at once, because it is
/// told to send everything again, and its node's next report passes that on.
const HEARD_WITHIN_US: u64 = 2 * REPORT_US;
/// The time after which the end of a session counts as lost, and is proposed again.
const END_AGAIN_US: u64 = 2_000_000;

/// The last beat that this node got or sent, and its time on this node's clock.
#[derive(Default)]
pub(in crate::node) struct LastBeat {
    pub(in crate::node) unheard: Unheard,
    pub(in crate::node) at: u64,
}

impl LastBeat {
    /// Returns the unheard sessions, unless the beat is older than a lease.
    pub(in crate::node) fn if_recent(&self, now: u64) -> Unheard {
        if now < self.at + SESSION_LEASE_US { self.unheard.clone() } else { Unheard::default() }
    }
}

pub(super) struct Leases {
    term: u64,
    ends: BTreeMap<SessionId, u64>,
    /// The sessions that have shown no sign of life in this term, or since their leases ended.
    unheard: BTreeSet<SessionId>,
    /// The end of a whole lease from the beginning of this term.
    whole_until: u64,
    /// The term and the time of the earlier leader's beat from which this one goes on.
    taken_from: (u64, u64),
}

impl Leases {
    pub(super) fn new(term: u64, sessions: BTreeSet<SessionId>, now: u64) -> Leases {
        let whole_until = now + SESSION_LEASE_US;
        let ends = sessions.iter().map(|session| (*session, whole_until)).collect();
        Leases { term, ends, unheard: sessions, whole_until, taken_from: (0, 0) }
    }

    /// Goes on from an earlier leader's beat with the sessions that are still unheard, unless a newer beat is known.
    pub(super) fn take_over(&mut self, beat: &Unheard, now: u64) {
        if beat.term >= self.term || (beat.term, beat.sent) <= self.taken_from {
            return;
        }
        self.taken_from = (beat.term, beat.sent);
        for session in &self.unheard {
            let left = beat.left_us.get(session).map_or(SESSION_LEASE_US, |left| HEARD_WITHIN_US.max(*left));
            self.ends.insert(*session, now.saturating_add(left).min(self.whole_until));
        }
    }

    pub(super) fn renew(&mut self, session: SessionId, now: u64) {
        self.ends.insert(session, now + SESSION_LEASE_US);
        self.unheard.remove(&session);
    }

    pub(super) fn remove(&mut self, session: SessionId) {
        self.ends.remove(&session);
        self.unheard.remove(&session);
    }

    /// Extends all leases by the time for which this node was paused.
    pub(super) fn extend(&mut self, by_us: u64, now: u64) {
        for end in self.ends.values_mut().chain([&mut self.whole_until]) {
            *end = (*end + by_us).min(now + SESSION_LEASE_US);
        }
    }

    /// Returns the unheard sessions for a beat that is sent at this time.
    pub(super) fn unheard(&self, sent: u64) -> Unheard {
        let left = |session: &SessionId| Some((*session, self.ends.get(session)?.saturating_sub(sent)));
        Unheard { term: self.term, sent, left_us: self.unheard.iter().filter_map(left).take(UNHEARD_MAX).collect() }
    }

    /// Returns the sessions whose leases are over.
    pub(super) fn expire(&mut self, now: u64) -> Vec<SessionId> {
        let mut over = Vec::new();
        for (session, end) in self.ends.iter_mut().filter(|(_, end)| **end < now) {
            *end = now + END_AGAIN_US;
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

    fn first_term() -> Leases {
        Leases::new(1, [SESSION].into(), 0)
    }

    fn second_term(beats: &[&Unheard], now: u64) -> Leases {
        let mut leases = Leases::new(2, [SESSION].into(), now);
        beats.iter().for_each(|beat| leases.take_over(beat, now));
        leases
    }

    #[test]
    fn only_a_recent_beat_shortens_a_lease() {
        let last = LastBeat { unheard: first_term().unheard(6 * SECOND), at: 6 * SECOND };
        let end = |now| second_term(&[&last.if_recent(now)], now).ends[&SESSION];
        assert_eq!([9 * SECOND, 20 * SECOND].map(end), [13 * SECOND, 30 * SECOND]);
    }

    #[test]
    fn the_newest_beat_counts_in_whichever_order_the_reports_come() {
        let mut leases = first_term();
        let old = leases.unheard(8 * SECOND);
        leases.renew(SESSION, 9 * SECOND);
        let new = leases.unheard(10 * SECOND);
        for beats in [[&old, &new], [&new, &old]] {
            assert_eq!(second_term(&beats, 12 * SECOND).ends[&SESSION], 22 * SECOND);
        }
    }

    #[test]
    fn a_late_report_does_not_shorten_a_renewed_lease() {
        let mut leases = second_term(&[], 10 * SECOND);
        leases.renew(SESSION, 11 * SECOND);
        leases.take_over(&first_term().unheard(9 * SECOND), 12 * SECOND);
        assert_eq!(leases.ends[&SESSION], 21 * SECOND);
    }

    #[test]
    fn a_session_whose_end_was_lost_with_the_leader_gets_no_new_lease() {
        let mut leases = first_term();
        leases.renew(SESSION, 0);
        assert_eq!(leases.expire(11 * SECOND), [SESSION]);
        assert_eq!(second_term(&[&leases.unheard(11 * SECOND)], 12 * SECOND).expire(15 * SECOND), [SESSION]);
    }
}
