//! The threads that have synced a file lately, and their receipts.

use crate::fuse::Who;
use baton_core::mount::Thread;
use baton_core::types::Ino;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The most threads that are remembered, and the time for that after each `fsync`.
const THREADS_MAX: usize = 256;
const REMEMBERED: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Threads {
    known: BTreeMap<Thread, Known>,
    /// The number of calls so far.
    calls: u64,
    has_lost_pages: bool,
}

struct Known {
    file: Ino,
    synced: Instant,
    last_call: u64,
    has_receipt: bool,
}

/// A thread to observe. The observation counts only until its next call.
pub(super) struct Candidate {
    pub(super) thread: Thread,
    last_call: u64,
}

impl Threads {
    /// Notes an FSYNC, and returns whether its thread had a receipt.
    pub(super) fn syncs(&mut self, who: Who, file: Ino, now: Instant) -> bool {
        self.known.retain(|_, known| now < known.synced + REMEMBERED);
        let Some(thread) = who.thread() else { return false };
        let before = self.known.remove(&thread);
        self.calls += 1;
        if self.known.len() < THREADS_MAX && !self.has_lost_pages {
            self.known.insert(thread, Known { file, synced: now, last_call: self.calls, has_receipt: false });
        }
        before.is_some_and(|before| before.file == file && before.has_receipt)
    }

    pub(super) fn asks(&mut self, who: Who) {
        self.calls += 1;
        if let Some(known) = who.thread().and_then(|thread| self.known.get_mut(&thread)) {
            (known.last_call, known.has_receipt) = (self.calls, false);
        }
    }

    pub(super) fn wrote_pages(&mut self, file: Ino, has_succeeded: bool) {
        self.has_lost_pages |= !has_succeeded;
        self.known.retain(|_, known| known.file != file);
    }

    /// Returns the other threads that may be waiting to sync this file, and have no receipt.
    pub(super) fn others(&self, who: Who, file: Ino) -> impl Iterator<Item = Candidate> {
        let theirs = self.known.iter().filter(move |(_, known)| known.file == file && !known.has_receipt);
        let all = theirs.map(|(thread, known)| Candidate { thread: *thread, last_call: known.last_call });
        all.filter(move |other| Some(other.thread) != who.thread())
    }

    pub(super) fn give_receipts(&mut self, seen: &[Candidate]) {
        for Candidate { thread, last_call } in seen {
            self.known.entry(*thread).and_modify(|known| known.has_receipt |= known.last_call == *last_call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Ino = Ino(7);
    const WAITER: Who = Who { uid: 0, gid: 0, pid: 1, request: 0 };
    const OTHER: Who = Who { pid: 2, ..WAITER };

    type Event = fn(&mut Threads);

    /// Gives the waiter a receipt, with an event during the observer's sync.
    fn with_receipt(during: Event) -> Threads {
        let mut threads = Threads::default();
        assert!(!threads.syncs(WAITER, FILE, Instant::now()));
        let seen = Vec::from_iter(threads.others(OTHER, FILE));
        during(&mut threads);
        threads.give_receipts(&seen);
        threads
    }

    #[test]
    fn a_receipt_is_for_one_thread_one_file_and_a_short_time() {
        let (threads, now) = (|| with_receipt(|threads| threads.asks(OTHER)), Instant::now());
        assert!(threads().syncs(WAITER, FILE, now));
        assert!(!threads().syncs(OTHER, FILE, now));
        assert!(!threads().syncs(WAITER, Ino(8), now));
        assert!(!threads().syncs(WAITER, FILE, Instant::now() + REMEMBERED));
    }

    #[test]
    fn a_request_or_a_write_of_pages_voids_an_observation_and_a_receipt() {
        let events: [Event; 3] = [
            |threads| threads.asks(WAITER),
            |threads| _ = threads.syncs(WAITER, FILE, Instant::now()),
            |threads| threads.wrote_pages(FILE, true),
        ];
        for event in events {
            let mut afterwards = with_receipt(|_| {});
            event(&mut afterwards);
            assert!(!afterwards.syncs(WAITER, FILE, Instant::now()));
            assert!(!with_receipt(event).syncs(WAITER, FILE, Instant::now()));
        }
    }

    #[test]
    fn nobody_is_observed_after_a_failed_write_of_pages() {
        let mut threads = with_receipt(|threads| threads.wrote_pages(FILE, false));
        assert!(!threads.syncs(WAITER, FILE, Instant::now()));
        assert_eq!(threads.others(OTHER, FILE).count(), 0);
    }

    #[test]
    fn unnamed_threads_and_too_many_are_not_remembered() {
        let (mut threads, now) = (Threads::default(), Instant::now());
        (0..1_000).for_each(|pid| _ = threads.syncs(Who { pid, ..WAITER }, FILE, now));
        assert!(threads.known.keys().map(|thread| thread.0).eq(1..=THREADS_MAX as u32));
    }
}
