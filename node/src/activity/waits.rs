//! Pairs each waiting lock request with a lock that is in its way.

use baton_core::view::LockRow;
use std::time::Instant;

/// The most waiting requests that are followed.
const WAITS_MAX: usize = 100;

#[derive(Clone)]
pub(crate) struct LockWait {
    pub(crate) waiter: LockRow,
    pub(crate) holder: LockRow,
    /// The moment at which this node first saw the request. The table of locks has no times.
    pub(crate) since: Instant,
}

/// Returns the waits in a list of locks. Those that were there `before` keep their age.
pub(super) fn among(locks: &[LockRow], before: &[LockWait], now: Instant) -> Vec<LockWait> {
    let wait = |file: &[LockRow], waiter: &LockRow| {
        // The held locks of a file come first.
        let holder = file.iter().find(|row| row.lock.conflicts(&waiter.lock))?.clone();
        let since = before.iter().find(|wait| wait.waiter == *waiter).map_or(now, |wait| wait.since);
        Some(LockWait { waiter: waiter.clone(), holder, since })
    };
    let files = locks.chunk_by(|one, next| one.ino == next.ino);
    let waiters = files.flat_map(|file| file.iter().filter(|row| row.waits).map(move |row| (file, row)));
    waiters.take(WAITS_MAX).filter_map(|(file, waiter)| wait(file, waiter)).collect()
}
