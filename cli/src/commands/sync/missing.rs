//! Hidden things that a search has not found.
//!
//! Such a thing is probably gone. But a search also misses a folder that moves meanwhile, and the thing may be
//! somebody's change. Each move is reported, so the thing stays in the journal, and each reported path is searched too.
//!
//! Invariant: a thing is given up only after the whole side was searched, and each path that was reported since.

use super::hidden::Hidden;
use super::journal::Journal;
use super::location::Names;
use super::plan::{Below, Side, topmost};
use baton_fs_mount::tree::Why;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

/// The time for which a missing thing may turn up, which is much longer than the delay of a report.
pub(super) const AWAITED: Duration = Duration::from_secs(600);
/// The most things that are awaited. Each failed removal leaves one, and each one costs a search for each report.
pub(super) const AWAITED_MAX: usize = 64;

/// The searches, by the side and the hidden path of their things.
#[derive(Default)]
pub(super) struct Missing(BTreeMap<(Side, Below), Search>);

struct Search {
    since: Instant,
    /// The paths that are still to be searched.
    paths: BTreeSet<Below>,
}

impl Missing {
    /// Notes that a folder may have moved to a path.
    pub(super) fn reported(&mut self, side: Side, path: &[u8]) {
        for (_, search) in self.0.iter_mut().filter(|((on, _), _)| *on == side) {
            search.paths.insert(path.to_vec());
        }
    }

    /// Searches for a hidden thing, and settles it if it is found. The first search covers the whole side, and so does
    /// the one after a failure.
    pub(super) fn settle(&mut self, names: &Names<'_>, hidden: &Hidden, now: Instant) -> Result<(), Why> {
        let key = (hidden.on, hidden.at.clone());
        let Search { since, paths } =
            self.0.remove(&key).unwrap_or(Search { since: now, paths: [Below::new()].into() });
        for path in topmost(paths.into_iter()) {
            if names.settle(hidden, &path)? {
                return Ok(());
            }
        }
        if now >= since + AWAITED || self.0.len() >= AWAITED_MAX {
            return Ok(names.journal.hides_no_more(hidden)?);
        }
        self.0.insert(key, Search { since, paths: BTreeSet::new() });
        Ok(())
    }

    /// Gives all missing things up. A single run ends with this, so that later ones do not search for them for ever.
    pub(super) fn give_up(&mut self, journal: &Journal) -> io::Result<()> {
        let mut missing = journal.hidden().into_iter().filter(|one| self.0.remove(&(one.on, one.at.clone())).is_some());
        missing.try_for_each(|one| journal.hides_no_more(&one))
    }
}
