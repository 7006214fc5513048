//! The observations of nodes and programs, which must be consistent with each other.

use super::dates::Dates;
use super::journals::Journals;
use crate::check::{Act, History, Saw, Turns};
use baton_core::meta::Answer;
use baton_core::meta::changes::{Applied, Change};
use baton_core::session::Reply;
use baton_core::types::{GuestId, Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Evidence {
    pub(crate) history: History,
    pub(crate) journals: Journals,
    pub(crate) dates: Dates,
    pub(crate) turns: Turns,
    /// A look at something that this mount has just changed ahead. The next idle program of another mount takes it.
    pub(crate) news: Option<(usize, Act)>,
    /// The time before which no program begins a call.
    pub(crate) rest_until: u64,
    /// A file whose owner changes while the answer to its lookup is late, and the act that checks the owner afterwards.
    pub(crate) given_away: Option<(Ino, Act)>,
    /// The objects that a mount has asked for last, and the first reserved number; for planted mistakes.
    pub(crate) delegating: Vec<Ino>,
    pub(crate) reserved: Option<Ino>,
    pub(crate) first_home: Option<Ino>,
    /// For each order to break locks, whether it was applied.
    orders: Vec<bool>,
    /// The sessions whose locks an order has broken.
    broken: BTreeSet<SessionId>,
    /// The entries that removed guests.
    removed: BTreeMap<GuestId, u64>,
    /// The changes of each entry, as the first node reported them.
    changes: BTreeMap<u64, Vec<Change>>,
    /// Failed calls that are correct only if this session had ended. The mount may not know that yet, but the nodes do.
    pub(crate) doubts: Vec<(Option<SessionId>, String)>,
}

impl Evidence {
    /// Adds an order to break locks, and returns its number.
    pub(crate) fn add_order(&mut self) -> u64 {
        self.orders.push(false);
        self.orders.len() as u64 - 1
    }

    /// Records the removal of a guest. Returns whether this is the first report of it.
    pub(crate) fn guest_removed(&mut self, guest: GuestId, entry: u64) -> bool {
        self.removed.insert(guest, entry).is_none()
    }

    pub(crate) fn was_removed(&self, guest: GuestId) -> bool {
        self.removed.contains_key(&guest)
    }

    pub(crate) fn were_locks_broken(&self, session: SessionId) -> bool {
        self.broken.contains(&session)
    }

    /// Records that the locks that an order broke end now, although their programs do not know it. Only the first
    /// node's report counts, because no node shows the change earlier. Returns whether the report counts and there were
    /// any locks.
    pub(crate) fn locks_broken(&mut self, now: u64, request: u64, reply: &Reply) -> Result<bool, String> {
        let locks = match reply {
            Reply::Done(Answer::Broken(locks)) => locks,
            Reply::Done(Answer::Delegated(_)) => return Ok(false),
            _ => return Err(format!("an order to break locks was answered {reply:?}")),
        };
        if std::mem::replace(&mut self.orders[request as usize], true) {
            return Ok(false);
        }
        for lock in locks {
            self.broken.insert(lock.by.session);
            self.locks_lost(now, lock.by.owner / 2, Act::LocksLost);
        }
        Ok(!locks.is_empty())
    }

    /// Records that the locks of a program ended.
    pub(crate) fn locks_lost(&mut self, now: u64, client: u64, how: Act) {
        let entry = self.history.begin(client, now, how);
        self.history.end(entry, now, Saw::Done);
    }

    /// Checks that all nodes report the same changes for each entry, because a watcher may continue at any node.
    /// No change may be by a guest that was removed before.
    pub(crate) fn changes_told(&mut self, node: usize, applied: Applied) -> Result<(), String> {
        let mut told: BTreeMap<u64, Vec<Change>> =
            (applied.from + 1..=applied.up_to).map(|at| (at, Vec::new())).collect();
        for change in applied.changes {
            let guest = change.by.strip_prefix("guest ").and_then(|id| id.parse().ok()).map(GuestId);
            if let Some(removed) = guest.and_then(|guest| self.removed.get(&guest))
                && *removed <= change.at.entry
            {
                return Err(format!("a guest that entry {removed} removed has made a change: {change:?}"));
            }
            told.entry(change.at.entry).or_default().push(change);
        }
        for (entry, changes) in told {
            let first = self.changes.entry(entry).or_insert_with(|| changes.clone());
            if *first != changes {
                return Err(format!(
                    "node {} tells of entry {entry}: {changes:?}\nand another one: {first:?}",
                    node + 1
                ));
            }
        }
        Ok(())
    }
}
