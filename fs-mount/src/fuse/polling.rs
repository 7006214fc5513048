//! # Polling for the next request
//!
//! Most of a short request's time goes into waking the thread that reads it. A program that has just got an answer
//! usually asks again within microseconds. So one thread polls the device for a moment before it goes to sleep. The
//! other threads rest meanwhile, because the kernel would wake any thread that waits at the device.
//!
//! Polling only helps while the program runs on another processor. So each poll that finds nothing doubles the number
//! of requests that go without one, and an idle mount or an overloaded computer hardly polls at all.
//!
//! Invariants:
//! * one thread never rests;
//! * if that thread is blocked, or has no time left to poll, the others are back after two [`REST`]s at most.

use crate::poison::unpoisoned;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

/// The longest poll. It includes the time in which the program wakes up.
const POLL: Duration = Duration::from_micros(50);
/// The interval at which a resting thread checks whether it is needed.
const REST: Duration = Duration::from_millis(2);
/// The most requests between two polls.
const SKIPPED_MAX: u32 = 255;

#[derive(Default)]
pub(super) struct Polling {
    device: OnceLock<OwnedFd>,
    turns: Mutex<Turns>,
}

impl Polling {
    /// Sets the device and the number of threads that read it. Called once, as soon as there is a mount.
    pub(super) fn watch(&self, device: OwnedFd, threads: usize) {
        self.turns().spare = threads.saturating_sub(1);
        let _already = self.device.set(device);
    }

    /// Returns when this thread should read the device again.
    pub(super) fn await_request(&self) {
        let Some(device) = self.device.get() else { return };
        let has_request = || poll(&mut [PollFd::new(device.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) != Ok(0);
        if self.turns().skips() || has_request() {
            return;
        }
        let rest = self.turns().begin_rest();
        if let Some(mut hits) = rest {
            loop {
                std::thread::sleep(REST);
                if self.turns().ends_rest(&mut hits) {
                    return;
                }
            }
        }
        let began = Instant::now();
        let came = std::iter::repeat_with(has_request).take_while(|_| began.elapsed() < POLL).any(|came| came);
        self.turns().polled(came);
    }

    fn turns(&self) -> MutexGuard<'_, Turns> {
        unpoisoned(self.turns.lock())
    }
}

/// Decides when threads poll and rest.
#[derive(Default)]
struct Turns {
    /// The number of threads that may still go to rest.
    spare: usize,
    /// The number of polls during which a request came.
    hits: u64,
    /// The number of requests that go without a poll now, and after the next miss.
    to_skip: u32,
    penalty: u32,
}

impl Turns {
    fn skips(&mut self) -> bool {
        let skips = self.to_skip > 0;
        self.to_skip -= u32::from(skips);
        skips
    }

    /// Lets a thread rest, unless it is the last one. Returns the hits so far.
    fn begin_rest(&mut self) -> Option<u64> {
        self.spare = self.spare.checked_sub(1)?;
        Some(self.hits)
    }

    /// Ends a thread's rest if there was no hit since it last checked.
    fn ends_rest(&mut self, hits: &mut u64) -> bool {
        let ends = std::mem::replace(hits, self.hits) == self.hits;
        self.spare += usize::from(ends);
        ends
    }

    fn polled(&mut self, came: bool) {
        if came {
            self.hits += 1;
            self.penalty /= 2;
        } else {
            self.to_skip = self.penalty;
            self.penalty = SKIPPED_MAX.min(2 * self.penalty + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_in_vain_become_rare_and_a_hit_brings_them_back() {
        let mut turns = Turns::default();
        let mut polls = |came| {
            let mut polls = 0;
            for _ in 0..10_000 {
                if !turns.skips() {
                    turns.polled(came);
                    polls += 1;
                }
            }
            polls
        };
        assert!(polls(false) < 50);
        assert!(polls(true) > 9_700);
    }

    #[test]
    fn a_thread_rests_only_while_another_one_polls_with_success() {
        let mut turns = Turns { spare: 1, ..Turns::default() };
        let mut hits = turns.begin_rest().unwrap();
        assert_eq!(turns.begin_rest(), None);
        turns.polled(true);
        assert!(!turns.ends_rest(&mut hits));
        assert!(turns.ends_rest(&mut hits));
        assert!(turns.begin_rest().is_some());
    }
}
