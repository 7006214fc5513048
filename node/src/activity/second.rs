//! The counts of one second.

use baton_core::types::{Ino, SessionId};
use baton_proto::v1::Sample;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most files that are told apart in one second. A busy file is among the first that are used.
const FILES_MAX: usize = 1_024;
/// The most durations that are kept of one second.
const DURATIONS_MAX: usize = 16_384;

/// An amount of work: commands and queries, and bytes of file data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    pub operations: u64,
    pub read: u64,
    pub written: u64,
}

impl Work {
    pub(super) fn add(&mut self, more: Work) {
        self.operations += more.operations;
        self.read += more.read;
        self.written += more.written;
    }

    fn per_second(self, lasted: Duration) -> Work {
        let rate = |count| (count as f64 / lasted.as_secs_f64()).round() as u64;
        Work { operations: rate(self.operations), read: rate(self.read), written: rate(self.written) }
    }
}

#[derive(Default)]
pub(super) struct Second {
    all: Work,
    pub(super) mounts: BTreeMap<SessionId, Work>,
    pub(super) files: BTreeMap<Ino, Work>,
    durations: Vec<Duration>,
}

impl Second {
    pub(super) fn count(&mut self, mount: Option<SessionId>, file: Option<Ino>, work: Work) {
        self.all.add(work);
        if let Some(mount) = mount {
            self.mounts.entry(mount).or_default().add(work);
        }
        if let Some(file) = file.filter(|file| self.files.len() < FILES_MAX || self.files.contains_key(file)) {
            self.files.entry(file).or_default().add(work);
        }
    }

    pub(super) fn took(&mut self, duration: Duration) {
        if self.durations.len() < DURATIONS_MAX {
            self.durations.push(duration);
        }
    }

    /// Returns the rates. On a busy machine the second may have lasted longer.
    pub(super) fn sample(&mut self, lasted: Duration, allocated: u64) -> Sample {
        let Work { operations, read, written } = self.all.per_second(lasted);
        let p99_us = match self.durations.len() {
            0 => 0,
            count => self.durations.select_nth_unstable(count * 99 / 100).1.as_micros() as u64,
        };
        Sample { operations, read, written, p99_us, allocated }
    }
}

/// Returns the rates of mounts or files, the one with the most operations first.
pub(super) fn ranked<K>(counts: BTreeMap<K, Work>, lasted: Duration) -> Vec<(K, Work)> {
    let mut rates: Vec<_> = counts.into_iter().map(|(key, work)| (key, work.per_second(lasted))).collect();
    rates.sort_by_key(|(_, work)| Reverse(work.operations));
    rates
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_file_stands_out_among_very_many() {
        let (mut second, lasted) = (Second::default(), Duration::from_secs(2));
        for other in 0..5_000 {
            for file in [9_999, other] {
                second.count(None, Some(Ino(file)), Work { operations: 1, read: 0, written: 3 });
            }
            second.took(Duration::from_micros(other));
        }
        let sample = second.sample(lasted, 0);
        assert_eq!((sample.operations, sample.written, sample.p99_us), (5_000, 15_000, 4_950));
        let files = ranked(second.files, lasted);
        assert_eq!((files.len(), files[0].0, files[0].1.operations), (FILES_MAX, Ino(9_999), 2_500));
    }
}
