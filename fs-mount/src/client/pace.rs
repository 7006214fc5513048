//! Tells another thread whether the programs of some mounts work ahead, or wait for the cluster.

use crate::poison::unpoisoned;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// The counters of one observer. Any number of [`Client`](super::Client)s may report to them.
pub struct Pace {
    changes: AtomicU64,
    waits: Mutex<Waits>,
    observer: Thread,
}

struct Waits {
    under_way: usize,
    /// The time during which any call has waited, up to `counted`.
    total: Duration,
    counted: Instant,
}

/// The wait of one call, which ends when this is dropped.
pub(super) struct Wait(Arc<Pace>);

impl Pace {
    /// Creates the counters. The first change after each [`take`](Self::take) unparks the observer.
    pub fn new(observer: Thread) -> Pace {
        let waits = Mutex::new(Waits { under_way: 0, total: Duration::ZERO, counted: Instant::now() });
        Pace { changes: 0.into(), waits, observer }
    }

    /// Returns the number of changes that were made ahead, and the time during which any call has waited. Both counts
    /// begin anew.
    pub fn take(&self) -> (u64, Duration) {
        (self.changes.swap(0, Ordering::Relaxed), std::mem::take(&mut self.waits_until_now().total))
    }

    pub(super) fn made_ahead(&self) {
        if self.changes.fetch_add(1, Ordering::Relaxed) == 0 {
            self.observer.unpark();
        }
    }

    pub(super) fn begin_wait(self: &Arc<Self>) -> Wait {
        self.waits_until_now().under_way += 1;
        Wait(self.clone())
    }

    fn waits_until_now(&self) -> MutexGuard<'_, Waits> {
        let (mut waits, now) = (unpoisoned(self.waits.lock()), Instant::now());
        let since = std::mem::replace(&mut waits.counted, now);
        if waits.under_way > 0 {
            waits.total += now - since;
        }
        waits
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.0.waits_until_now().under_way -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_count_before_they_end_and_once_if_they_overlap() {
        const LASTS: Duration = Duration::from_millis(20);
        let (pace, began) = (Arc::new(Pace::new(std::thread::current())), Instant::now());
        let waits = [pace.begin_wait(), pace.begin_wait()];
        std::thread::sleep(LASTS);
        let (_, waited) = pace.take();
        assert!((LASTS..=began.elapsed()).contains(&waited), "{waited:?}");
        drop(waits);
        pace.take();
        pace.made_ahead();
        assert_eq!(pace.take(), (1, Duration::ZERO));
    }
}
