//! # Timeouts: slow calls are logged, and soft mounts give up
//!
//! A call that takes long is logged, with the object that it is about and what it waits for. If the mount is *soft*,
//! the call fails with ETIMEDOUT when its time is over; a change that was sent by then may still happen. If the mount
//! is *hard*, as is usual, the call goes on waiting and is logged again and again.
//!
//! One operation of a program can be several calls. If the cluster was silent during the whole time that a call waited,
//! a soft mount fails all later calls at once, until the cluster answers. The mount finds out by a question of its own
//! whether the cluster is silent.

use super::call::{Call, CallId, Running, Want};
use super::io::{Patience, Slow};
use super::under_way::{Calls, is_a_programs};
use crate::meta::locks::InTheWay;

/// A call that takes longer is logged.
const WORTH_TELLING_US: u64 = 2_000_000;
/// The cluster is silent if it answers nothing for this long. A mount that has copies asks three times as often.
const SILENT_US: u64 = 500_000;

/// The mount's knowledge of whether the cluster answers, and its patience.
pub(super) struct Hearing {
    pub(super) patience: Patience,
    /// The time of the last answer.
    last: u64,
    /// Whether the mount has asked its own question since.
    asks: bool,
    /// The time at which a call gave up after nothing but silence, if the silence lasts.
    gave_up: Option<u64>,
}

/// Says who has a lock, as far as that is known, and for how long the mount has known. The lock may have been held for
/// longer.
fn a_lock(in_the_way: Option<(&InTheWay, u64)>) -> String {
    let Some((InTheWay { lock, client }, micros)) = in_the_way else { return "a lock that others hold".into() };
    format!("a lock that process {} on {client} has held for {} s at least", lock.pid, micros / 1_000_000)
}

impl Hearing {
    pub(super) fn new(patience: Patience) -> Hearing {
        Hearing { patience, last: 0, asks: false, gave_up: None }
    }

    /// Notes an answer of the cluster. Returns whether the cluster was silent before.
    pub(super) fn hear(&mut self, now: u64) -> bool {
        let was_silent = self.is_silent(now);
        *self = Hearing { last: now, ..Hearing::new(self.patience) };
        was_silent
    }

    pub(super) fn is_silent(&self, now: u64) -> bool {
        now >= self.last + SILENT_US
    }

    /// Whether the mount had given up on a silent cluster by this time.
    pub(super) fn had_given_up(&self, by: u64) -> bool {
        self.gave_up.is_some_and(|at| at <= by)
    }

    /// Whether a call is to fail at once because the cluster is silent. Unlocking is not: a lock that is not given back
    /// stays.
    pub(super) fn is_hopeless(&self, id: CallId, running: &Running) -> bool {
        self.had_given_up(running.began) && is_a_programs(id) && !matches!(running.call, Call::Unlock { .. })
    }

    /// Whether the mount is to ask a question of its own, because a call has waited for half its time in silence. At
    /// the end of that time the mount then knows whether the cluster is silent or only this call is slow.
    pub(super) fn has_to_ask(&mut self, calls: &Calls, now: u64) -> bool {
        let is_unheard = |r: &Running| self.last < r.began && now >= r.began + self.patience.lasts / 2;
        let asks = self.patience.soft && !self.asks && calls.iter().any(|(_, running)| is_unheard(running));
        self.asks |= asks;
        asks
    }

    /// Whether the mount is soft, and the time of this call is over.
    pub(super) fn is_over(&self, running: &Running, now: u64) -> bool {
        self.patience.soft && now.saturating_sub(running.timed_from) >= self.patience.lasts
    }

    /// Has the time of calls begin anew while their slices are on the way. A transfer that cannot go on fails by itself.
    pub(super) fn wait_for_transfers(&self, calls: &mut Calls, now: u64) {
        if self.patience.waits_for_transfers {
            for id in calls.those(Running::is_transferring) {
                calls.get_mut(id).into_iter().for_each(|running| running.timed_from = now);
            }
        }
    }

    /// Returns the programs' calls that are to be logged now, or to fail.
    pub(super) fn due(&self, calls: &Calls, now: u64) -> Vec<CallId> {
        let patience = self.patience;
        let is_due = |running: &Running| {
            let waited = now.saturating_sub(running.began);
            let over = self.is_over(running, now) && !running.gave_up;
            over || waited >= WORTH_TELLING_US && running.told_at.is_none_or(|told| now >= told + patience.lasts)
        };
        calls.iter().filter(|(id, running)| is_a_programs(*id) && is_due(running)).map(|(id, _)| id).collect()
    }

    /// Returns the words for the log about a slow call, and decides whether the call gives up.
    pub(super) fn lose_patience(&mut self, running: &mut Running, is_up: bool, now: u64) -> Slow {
        let since = now.saturating_sub(running.began);
        let gives_up = self.is_over(running, now);
        let waits_for = match &running.want {
            _ if !is_up => "a node that can be reached".into(),
            Some(Want::Grant { .. }) => a_lock(running.in_the_way.as_ref().map(|(what, at)| (what, now - at))),
            Some(Want::Ask(_)) => "an answer".into(),
            Some(Want::Do(_) | Want::Commit) => "a change to be committed".into(),
            Some(Want::Put(_)) => "data to be stored".into(),
            Some(Want::Get(_)) => "data".into(),
            None => "the groups of its caller".into(),
        };
        running.told_at = Some(now);
        running.gave_up = gives_up;
        if gives_up && !running.waits_for_grant() && self.last < running.began {
            self.gave_up.get_or_insert(now);
        }
        Slow { what: running.call.name(), about: running.call.about(), waits_for, since, gives_up }
    }
}
