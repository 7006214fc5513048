//! Notices a series: changes of many existing files, as `git checkout`, `rsync`, `sed -i` and `chown -R` make them.
//!
//! Such a program changes each file only once, so a delegation helps only if it comes before the change. Each file that
//! the series changes earns it a credit for some of the files beside it. Repeated changes, and files that were
//! delegated from their start, neither count nor end the series.
//!
//! Invariant: a series takes at most [`CREDIT_FOR_A_FILE`] other files for each one that it has changed.

use crate::limits::DELEGATED_AT_ONCE;
use crate::types::Ino;
use std::collections::BTreeSet;

/// The number of files that make a series, and the pause that ends it.
const FILES_MIN: usize = 8;
const PAUSE_US: u64 = 1_000_000;
const CREDIT_FOR_A_FILE: usize = 4;
/// The most files that are remembered.
const CHANGED_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Series {
    changed: BTreeSet<Ino>,
    credit: usize,
    /// The directory of the last request.
    dir: Option<Ino>,
    until: u64,
}

impl Series {
    /// Notes the change of an existing file. Returns whether it is the file's first one in this series.
    pub(super) fn count(&mut self, file: Ino, now: u64) -> bool {
        if now >= self.until {
            *self = Series::default();
        }
        if self.changed.contains(&file) {
            return false;
        }
        if self.changed.len() == CHANGED_MAX {
            self.changed.pop_first();
        }
        self.changed.insert(file);
        (self.credit, self.until) = (DELEGATED_AT_ONCE.min(self.credit + CREDIT_FOR_A_FILE), now + PAUSE_US);
        true
    }

    pub(super) fn is_under_way(&self, now: u64) -> bool {
        self.changed.len() >= FILES_MIN && now < self.until
    }

    /// Returns the first of these files that the series has not passed, as far as its credit goes.
    pub(super) fn take(&mut self, dir: Ino, mut files: Vec<Ino>) -> Vec<Ino> {
        if self.dir.replace(dir) != Some(dir) {
            // This change may be one of another program.
            self.credit = self.credit.min(FILES_MIN * CREDIT_FOR_A_FILE);
        }
        files.retain(|file| !self.changed.contains(file));
        files.truncate(self.credit);
        self.credit -= files.len();
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_needs_different_files_without_a_pause() {
        let mut series = Series::default();
        (0..100).for_each(|change| _ = series.count(Ino(change % 7), 0));
        assert!(!series.is_under_way(0));
        series.count(Ino(7), 0);
        series.count(Ino(0), PAUSE_US - 1);
        assert!(series.is_under_way(PAUSE_US - 1));
        series.count(Ino(8), PAUSE_US);
        assert!(!series.is_under_way(PAUSE_US));
    }

    #[test]
    fn a_series_takes_few_files_for_each_one_that_it_has_changed() {
        let (mut series, files) = (Series::default(), |numbers: std::ops::Range<u64>| Vec::from_iter(numbers.map(Ino)));
        files(0..8).into_iter().for_each(|file| _ = series.count(file, 0));
        assert_eq!(series.take(Ino::ROOT, files(0..1_000)), files(8..40));
        series.count(Ino(500), 0);
        assert_eq!(series.take(Ino::ROOT, files(500..1_000)), files(501..505));
        files(100..200).into_iter().for_each(|file| _ = series.count(file, 0));
        assert_eq!(series.take(Ino(2), files(600..1_000)).len(), 32, "another directory");
    }
}
