//! The changes that mounts made ahead, and which of them were lost.
//!
//! A session that ends loses a suffix of its journal. The nodes say which command was its last one, so this suffix is
//! known exactly. The history must be linearizable without the lost changes, and without the calls by which programs
//! of the same mount may have seen them. No other mount may have seen them, and no `fsync` may have covered them.
//!
//! Changes of locks are not counted. Another mount can notice a lost release only after a revocation, and until the
//! session ends.

use crate::check::{Act, History, Record, Saw};
use baton_core::limits::DELEGATION_LEASE_US;
use baton_core::session::Command;
use baton_core::types::{Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Journals(BTreeMap<SessionId, Journal>);

#[derive(Default)]
pub(crate) struct Journal {
    /// The programs of the mount.
    pub(crate) clients: BTreeSet<u64>,
    /// The records of the changes in the history, in the order in which they were made.
    pub(crate) changes: Vec<usize>,
    /// The number of changes before the last successful `fsync` began.
    synced: usize,
    /// The number of changes in each command.
    commands: BTreeMap<u64, usize>,
    /// The objects that the session has lost while it was alive, and the time of each one's first loss.
    pub(crate) revoked: BTreeMap<Ino, u64>,
    /// The time at which the session ended, and its last command.
    pub(crate) end: Option<(u64, u64)>,
}

impl Journal {
    /// Notes that an `fsync` has returned that began after this many changes. Returns whether these were sent at all.
    pub(crate) fn is_synced(&mut self, changes: usize) -> bool {
        self.synced = self.synced.max(changes);
        self.commands.values().sum::<usize>() >= changes
    }

    /// Returns the records of the changes that were lost.
    pub(crate) fn lost(&self) -> &[usize] {
        self.loss().map_or(&[], |(applied, _)| &self.changes[applied..])
    }

    /// If the session has lost changes, returns the number of the applied ones, and the end of its last lease.
    fn loss(&self) -> Option<(usize, u64)> {
        let (ended, last) = self.end?;
        let applied = self.commands.range(..=last).map(|(_, changes)| changes).sum();
        (applied < self.changes.len()).then_some((applied, ended + DELEGATION_LEASE_US))
    }
}

impl Journals {
    pub(crate) fn of(&mut self, session: SessionId) -> &mut Journal {
        self.0.entry(session).or_default()
    }

    pub(crate) fn sent(&mut self, command: &Command) {
        if command.op.is_replay() {
            let changes = command.op.replays().iter().map(|replay| 1 + replay.merged as usize).sum();
            self.of(command.session).commands.insert(command.number, changes);
        }
    }

    /// Returns the time until which this program may see changes that were lost.
    pub(crate) fn losses_are_seen_until(&self, client: u64) -> u64 {
        let of_its_mount = self.0.values().filter(|journal| journal.clients.contains(&client));
        of_its_mount.filter_map(Journal::loss).map(|(_, over)| over).max().unwrap_or(0)
    }

    /// Adds the locks whose release may have been lost to the history, as locks of further programs.
    pub(crate) fn add_left_locks(&self, lockable: Ino, history: &mut History) {
        for (session, journal) in &self.0 {
            let (Some(&revoked), Some((ended, _))) = (journal.revoked.get(&lockable), journal.end) else { continue };
            let mut left = BTreeMap::new();
            for record in history.records.iter().filter(|record| journal.clients.contains(&record.client)) {
                if let (Act::Lock { lock, exclusive, .. }, true) = (&record.act, record.began < revoked) {
                    *left.entry(*lock).or_default() |= *exclusive;
                }
            }
            let client = u64::MAX - session.0;
            for (lock, exclusive) in left {
                history.begin(client, revoked, Act::Lock { lock, exclusive, wait: false });
            }
            let entry = history.begin(client, ended, Act::LocksLost);
            history.end(entry, ended, Saw::Done);
        }
    }

    /// Takes the lost changes out of the history, and returns their number.
    pub(crate) fn take_out_losses(&self, history: &mut History) -> Result<u64, String> {
        let (mut void, mut count) = (BTreeSet::new(), 0);
        for (session, journal) in &self.0 {
            let Some((applied, over)) = journal.loss() else { continue };
            let lost = &journal.changes[applied..];
            let first = &history.records[lost[0]];
            if applied < journal.synced {
                return Err(format!("session {session} has lost a change that was synced: {first}"));
            }
            if let Some(late) = lost.iter().map(|at| &history.records[*at]).find(|change| change.began > over) {
                return Err(format!("session {session} has worked ahead after its lease: {late}"));
            }
            let may_have_seen = |record: &Record| {
                journal.clients.contains(&record.client)
                    && record.ended >= first.began
                    && record.began <= over
                    && only_looks(record)
            };
            void.extend((0..history.records.len()).filter(|at| may_have_seen(&history.records[*at])));
            void.extend(lost);
            count += lost.len() as u64;
        }
        let all = std::mem::take(&mut history.records).into_iter().enumerate();
        history.records = all.filter(|(at, _)| !void.contains(at)).map(|(_, record)| record).collect();
        Ok(count)
    }
}

fn only_looks(record: &Record) -> bool {
    match record.act {
        Act::Lock { .. } => false,
        _ => record.act.only_reads() || matches!(record.saw, Saw::Failed(_)),
    }
}
