//! The locks of one object, with their holders and the waiting requests.

use super::lock::{FileLock, LockOwner, WaitingLock};
use crate::limits::{GRANT_PASSES_MAX, LOCK_CHAIN_MAX, LOCKS_MAX};
use crate::types::SessionId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// All locks of one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileLocks {
    /// The held locks, grouped by owner in the order of the owners' arrival; within a group, in the order of their
    /// ranges.
    pub held: Vec<FileLock>,
    /// The waiting requests in the order of their arrival.
    pub waiting: Vec<WaitingLock>,
}

impl FileLocks {
    /// Returns the first held lock that conflicts with this one.
    pub(in crate::meta) fn held_against(&self, lock: &FileLock) -> Option<&FileLock> {
        self.held.iter().find(|held| held.conflicts(lock))
    }

    pub(super) fn all_against<'a>(&'a self, lock: &'a FileLock) -> impl Iterator<Item = &'a FileLock> {
        self.held.iter().filter(|held| held.conflicts(lock))
    }

    /// Returns the processes that hold locks for which this owner waits.
    pub(super) fn processes_before(&self, owner: LockOwner) -> impl Iterator<Item = LockOwner> {
        let awaited = self.waiting.iter().map(|w| &w.lock).filter(move |lock| lock.by == owner).take(LOCK_CHAIN_MAX);
        awaited.flat_map(|lock| self.all_against(lock)).filter(|held| held.kind.may_deadlock()).map(|held| held.by)
    }

    /// Returns the first lock within these bounds that the same owner holds.
    pub(in crate::meta) fn own_within(&self, bounds: &FileLock) -> Option<&FileLock> {
        self.held.iter().find(|held| held.has_owner_of(bounds) && held.overlaps(bounds))
    }

    /// Whether a change added locks beyond the limit. `before` is the earlier number.
    pub(in crate::meta) fn grew_too_long(&self, before: usize) -> bool {
        self.len() > before && self.len() > LOCKS_MAX
    }

    pub(in crate::meta) fn len(&self) -> usize {
        self.held.len() + self.waiting.len()
    }

    /// Returns how many keys a change of this table counts as. It copies every lock a few times, and compares each
    /// waiting request with the held locks.
    pub(super) fn extra_keys(&self) -> usize {
        self.len() / 8 + self.waiting.len() * self.held.len() / 2_048
    }

    /// Grants a lock that conflicts with no held one. The owner's overlapping locks are cut or removed. Returns whether
    /// one of the old locks blocked more than the new one does, so that waiting requests may now succeed.
    pub(in crate::meta) fn hold(&mut self, mut lock: FileLock) -> bool {
        let owners = self.held.iter().position(|held| held.has_owner_of(&lock)).unwrap_or(self.held.len());
        let keeps_more_out = |held: &FileLock| held.kind != lock.kind || held.exclusive && !lock.exclusive;
        let replaced = |held: &FileLock| held.has_owner_of(&lock) && held.overlaps(&lock);
        let weaker = self.held.iter().any(|held| replaced(held) && keeps_more_out(held));
        self.let_go(&lock);
        self.held.retain(|held| {
            let same = held.has_owner_of(&lock) && (held.kind, held.exclusive) == (lock.kind, lock.exclusive);
            let joins = same && held.touches(&lock);
            if joins {
                (lock.start, lock.end) = (lock.start.min(held.start), lock.end.max(held.end));
            }
            !joins
        });
        let before = |held: &&FileLock| held.has_owner_of(&lock) && held.start < lock.start;
        let at = owners + self.held[owners..].iter().take_while(before).count();
        self.held.insert(at, lock);
        weaker
    }

    /// Removes a range from the locks that its owner holds.
    pub(in crate::meta) fn let_go(&mut self, range: &FileLock) {
        let mut kept = Vec::with_capacity(self.held.len());
        for lock in std::mem::take(&mut self.held) {
            if !lock.has_owner_of(range) || !lock.overlaps(range) {
                kept.push(lock);
                continue;
            }
            if lock.start < range.start {
                kept.push(FileLock { end: range.start - 1, ..lock });
            }
            if lock.end > range.end {
                kept.push(FileLock { start: range.end + 1, ..lock });
            }
        }
        self.held = kept;
    }

    /// Grants waiting requests that no longer conflict, in their order.
    pub(in crate::meta) fn grant(&mut self) {
        for _ in 0..GRANT_PASSES_MAX {
            let mut more = false;
            for waiting in std::mem::take(&mut self.waiting) {
                match self.held_against(&waiting.lock) {
                    Some(_) => self.waiting.push(waiting),
                    None => more |= self.hold(waiting.lock),
                }
            }
            if !more {
                return;
            }
        }
    }

    pub(in crate::meta) fn withdraw(&mut self, by: LockOwner, ticket: u64) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|w| w.lock.by != by || w.ticket != ticket);
        self.waiting.len() < before
    }

    pub(in crate::meta) fn awaited(&self, by: LockOwner, ticket: u64) -> Option<&FileLock> {
        self.waiting.iter().find(|w| w.lock.by == by && w.ticket == ticket).map(|w| &w.lock)
    }

    /// Removes everything that these sessions hold and await, and returns what they held.
    pub(in crate::meta) fn forget(&mut self, sessions: &BTreeSet<SessionId>) -> Vec<FileLock> {
        let theirs = |lock: &FileLock| sessions.contains(&lock.by.session);
        let (ended, kept) = std::mem::take(&mut self.held).into_iter().partition(theirs);
        self.held = kept;
        self.waiting.retain(|w| !theirs(&w.lock));
        self.grant();
        ended
    }

    /// Whether this session holds all locks, and nobody waits.
    pub(in crate::meta) fn are_all_of(&self, session: SessionId) -> bool {
        self.waiting.is_empty() && self.held.iter().all(|lock| lock.by.session == session)
    }

    /// Returns the sessions that hold locks.
    pub fn holders(&self) -> BTreeSet<SessionId> {
        self.held.iter().map(|lock| lock.by.session).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::locks::LockKind;
    use proptest::prelude::*;

    fn lock(owner: u64, start: u64, end: u64, exclusive: bool) -> FileLock {
        let by = LockOwner { session: SessionId(owner % 3), owner };
        FileLock { by, kind: LockKind::Process, pid: owner as u32, start, end, exclusive }
    }

    fn ranges(locks: &FileLocks) -> Vec<(u64, u64, bool)> {
        locks.held.iter().map(|l| (l.start, l.end, l.exclusive)).collect()
    }

    #[test]
    fn an_owners_locks_are_cut_and_joined() {
        let mut locks = FileLocks::default();
        locks.hold(lock(1, 0, 99, true));
        assert!(locks.hold(lock(1, 40, 59, false)), "a reader may go on");
        assert_eq!(ranges(&locks), [(0, 39, true), (40, 59, false), (60, 99, true)]);
        assert!(!locks.hold(lock(1, 30, 69, true)));
        assert_eq!(ranges(&locks), [(0, 99, true)]);
        locks.let_go(&lock(1, 10, u64::MAX, true));
        assert_eq!(ranges(&locks), [(0, 9, true)]);
    }

    #[test]
    fn the_first_lock_in_the_way_is_the_first_of_the_owner_who_came_first() {
        let mut locks = FileLocks::default();
        for held in [lock(1, 10, 14, true), lock(2, 0, 0, false), lock(1, 1, 5, false), lock(1, 10, 12, false)] {
            locks.hold(held);
        }
        assert_eq!(ranges(&locks), [(1, 5, false), (10, 12, false), (13, 14, true), (0, 0, false)]);
        assert_eq!(locks.held_against(&lock(3, 0, u64::MAX, true)), Some(&lock(1, 1, 5, false)));
    }

    #[test]
    fn a_reader_joins_readers_though_a_writer_waits() {
        let mut locks = FileLocks::default();
        locks.hold(lock(1, 0, 9, false));
        for (ticket, waits) in [(1, lock(2, 0, 9, true)), (2, lock(3, 5, 5, true))] {
            locks.waiting.push(WaitingLock { lock: waits, ticket });
        }
        assert_eq!(locks.held_against(&lock(4, 0, 9, false)), None);
        locks.let_go(&lock(1, 0, u64::MAX, true));
        locks.grant();
        assert_eq!(
            (&locks.held[..], locks.waiting.len()),
            (&[lock(2, 0, 9, true)][..], 1),
            "the first waiter gets the lock"
        );
    }

    #[test]
    fn flock_and_fcntl_locks_do_not_see_each_other_and_an_unknown_one_sees_both() {
        let of = |owner, kind| FileLock { kind, ..lock(owner, 0, 9, true) };
        let kinds = [LockKind::Flock, LockKind::Process, LockKind::OpenFile, LockKind::Unknown];
        for (held, others) in kinds.map(|kind| (kind, kinds.map(|other| of(1, kind).conflicts(&of(2, other))))) {
            let expected = match held {
                LockKind::Flock => [true, false, false, true],
                LockKind::Process | LockKind::OpenFile => [false, true, true, true],
                LockKind::Unknown => [true; 4],
            };
            assert_eq!(others, expected, "{held:?}");
        }
        // One open file can hold both kinds, and releases one without the other.
        let mut locks = FileLocks::default();
        locks.hold(of(1, LockKind::Flock));
        locks.hold(of(1, LockKind::OpenFile));
        locks.let_go(&of(1, LockKind::Flock));
        assert_eq!(locks.held, [of(1, LockKind::OpenFile)]);
    }

    /// Each grant turns an exclusive lock into a shared one, which allows the previous request to be granted.
    #[test]
    fn a_long_chain_of_grants_ends_and_leaves_the_rest_for_another_time() {
        let mut locks = FileLocks::default();
        let chain = 4 * GRANT_PASSES_MAX as u64;
        for at in 0..chain {
            locks.hold(lock(10 + at, at, at, true));
            // The first owner needs the byte of the second one, and so on; the byte that the last one needs is free.
            let waits = lock(10 + at, at, at + 1, false);
            locks.waiting.push(WaitingLock { lock: waits, ticket: at });
        }
        locks.grant();
        assert_eq!(locks.waiting.len() as u64, chain - GRANT_PASSES_MAX as u64);
        locks.grant();
        assert_eq!(locks.waiting.len() as u64, chain - 2 * GRANT_PASSES_MAX as u64);
    }

    proptest! {
        /// Checks random requests against the invariants.
        #[test]
        fn two_owners_never_hold_conflicting_locks(
            steps in proptest::collection::vec((0..4u64, 0..12u64, 0..12u64, 0..5u8, 0..4u8), 1..80),
        ) {
            let mut locks = FileLocks::default();
            for (ticket, (owner, a, b, what, kind)) in (1..).zip(steps) {
                let kind = [LockKind::Flock, LockKind::Process, LockKind::OpenFile, LockKind::Unknown][kind as usize];
                let wanted = FileLock { kind, ..lock(owner, a.min(b), a.max(b), what % 2 == 0) };
                match what {
                    0 | 1 if locks.held_against(&wanted).is_some() => {
                        locks.waiting.push(WaitingLock { lock: wanted, ticket });
                    }
                    0 | 1 => drop(locks.hold(wanted)),
                    2 | 3 => locks.let_go(&wanted),
                    _ => {
                        if let Some(first) = locks.waiting.first().copied() {
                            prop_assert!(locks.withdraw(first.lock.by, first.ticket));
                        }
                    }
                }
                locks.grant();
                for (at, one) in locks.held.iter().enumerate() {
                    for other in &locks.held[at + 1..] {
                        prop_assert!(!one.conflicts(other), "{one:?} {other:?}");
                        prop_assert!(!one.has_owner_of(other) || !one.overlaps(other), "{one:?} {other:?}");
                    }
                }
                for waiting in &locks.waiting {
                    prop_assert!(locks.held_against(&waiting.lock).is_some(), "it waits for nobody");
                }
            }
        }
    }
}
