//! Does many small things at the same time. Each waits for the cluster, which carries out commands together that arrive
//! together.

use crate::failure::Failure;
use crate::interrupt;
use crate::poison::unpoisoned;
use std::sync::Mutex;
use std::sync::mpsc::sync_channel;

/// The number of threads: far more than a machine has processors, because they wait nearly all the time.
const THREADS: usize = 32;

/// Gives a piece of work to [`all`].
pub(super) type Give<'a, T> = &'a dyn Fn(T);

/// The outcome so far.
#[derive(Default)]
struct Outcome {
    /// The exit code of the first failure that was reported.
    failed: Option<u8>,
    /// The failure after which nothing else can succeed, or is wanted.
    over: Option<Failure>,
}

/// Carries out the work that `find` gives, on many threads. Each failure is reported, and the rest goes on. If nothing
/// else can succeed, or after Ctrl-C, nothing more is begun.
pub(super) fn all<T: Send>(
    find: impl FnOnce(Give<'_, T>) -> Result<(), Failure>,
    work: impl Fn(T) -> Result<(), Failure> + Sync,
    tell: impl Fn(&Failure) + Sync,
) -> Result<(), Failure> {
    on_threads(THREADS, find, work, tell)
}

/// Does `work` for each of these things, on many threads.
pub(crate) fn each<T: Send>(things: Vec<T>, work: impl Fn(T) -> Result<(), Failure> + Sync) -> Result<(), Failure> {
    let threads = things.len().min(THREADS);
    let find = |give: Give<'_, T>| {
        things.into_iter().for_each(give);
        Ok(())
    };
    on_threads(threads, find, work, Failure::tell)
}

fn on_threads<T: Send>(
    threads: usize,
    find: impl FnOnce(Give<'_, T>) -> Result<(), Failure>,
    work: impl Fn(T) -> Result<(), Failure> + Sync,
    tell: impl Fn(&Failure) + Sync,
) -> Result<(), Failure> {
    let (give, taken) = sync_channel::<T>(4 * THREADS);
    let taken = Mutex::new(taken);
    let outcome = Mutex::new(Outcome::default());
    let outcome_now = || unpoisoned(outcome.lock());
    let next = || unpoisoned(taken.lock()).recv();
    let works = || {
        while let Ok(one) = next() {
            // Take the rest all the same, because `find` waits for that.
            if interrupt::came() || outcome_now().over.is_some() {
                continue;
            }
            match work(one) {
                Ok(()) => {}
                Err(_) if interrupt::came() => {}
                Err(failure) if failure.is_final() => _ = outcome_now().over.get_or_insert(failure),
                Err(failure) => {
                    tell(&failure);
                    outcome_now().failed.get_or_insert(failure.code());
                }
            }
        }
    };
    let found = std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(works);
        }
        let found = find(&|one| drop(give.send(one)));
        drop(give);
        found
    });
    let outcome = unpoisoned(outcome.into_inner());
    match (interrupt::came(), outcome.over, found, outcome.failed) {
        (true, ..) => Err(Failure::Interrupted),
        (_, Some(over), ..) => Err(over),
        (_, _, Err(failure), _) => Err(failure),
        (.., Some(code)) => Err(Failure::Told(code)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::Errno;
    use std::assert_matches;
    use std::sync::atomic::{AtomicU32, Ordering};

    fn refused(errno: Errno) -> Failure {
        Failure::Tree { what: "write", path: "/f".into(), why: errno.into() }
    }

    #[test]
    fn one_failure_stops_nobody_and_a_full_disk_everybody() {
        let done = AtomicU32::new(0);
        let work = |errno: Option<Errno>| match errno {
            Some(errno) => Err(refused(errno)),
            None => Ok(_ = done.fetch_add(1, Ordering::SeqCst)),
        };
        let mut things = vec![None; 100];
        assert!(each(things.clone(), work).is_ok());
        things[3] = Some(Errno::EACCES);
        let (find, told) = (
            |give: Give<'_, _>| {
                things.into_iter().for_each(give);
                Ok(())
            },
            AtomicU32::new(0),
        );
        assert_matches!(all(find, work, |_| _ = told.fetch_add(1, Ordering::SeqCst)), Err(Failure::Told(1)));
        assert_eq!(told.into_inner(), 1);
        assert_eq!(done.swap(0, Ordering::SeqCst), 199);
        let find = |give: Give<'_, Option<Errno>>| {
            give(Some(Errno::ENOSPC));
            (0..1000).for_each(|_| give(None));
            Ok(())
        };
        assert_matches!(on_threads(1, find, work, Failure::tell), Err(Failure::Tree { .. }));
        assert_eq!(done.into_inner(), 0);
    }
}
