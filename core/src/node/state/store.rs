//! Hands the applied changes to the state store on the disk.

use super::{Effect, State};
use crate::meta::changes::Applied;
use crate::node::config::Unfit;
use crate::node::io::Output;
use crate::node::state::watching::Watching;
use std::sync::Arc;

/// If this many changes are waiting, they are stored without waiting for their time.
pub(in crate::node) const STORE_AT: usize = 4_096;

impl State {
    /// Starts to store the changes that the state store lacks, unless it is busy. `is_needed`: store even if nothing
    /// has changed, so that the state store does not lag too far behind the log.
    pub(in crate::node) fn store(&mut self, is_needed: bool) {
        if self.storing.is_some() || self.applying.is_some() {
            return;
        }
        let mut view = self.shared.write();
        if view.to_store() == 0 && !is_needed {
            return;
        }
        view.store();
        drop(view);
        self.storing = Some(self.applied);
        self.handed_over = false;
    }

    /// Returns all changes that the state store lacks when the node stops, even if the store is busy. They stay in the log
    /// alone if an entry is applied only in part, or is not on this node's disk yet.
    pub(in crate::node) fn last_to_store(&mut self, persisted: u64) -> Option<Output> {
        if self.applying.is_none() && self.shared.read().to_store() > 0 {
            self.storing = None;
            self.store(true);
        }
        self.next_to_store(persisted, true)
    }

    pub(in crate::node) fn has_changes_to_store(&self) -> bool {
        self.storing.is_none() && self.shared.read().to_store() > 0
    }

    /// Whether the changes should be stored without waiting for their time.
    pub(in crate::node) fn is_store_due(&self, log_is_large: bool) -> bool {
        let changes = self.shared.read().to_store();
        self.storing.is_none() && (changes >= STORE_AT || (changes > 0 && log_is_large))
    }

    /// Returns the changes for the state store once the log here has them durably. A leader may have applied entries
    /// that are only on other nodes' disks yet, and the state on a disk must never be newer than the log beside it.
    pub(in crate::node) fn next_to_store(&mut self, persisted: u64, soon: bool) -> Option<Output> {
        let (index, term) = self.storing.filter(|(index, _)| !self.handed_over && *index <= persisted)?;
        self.handed_over = true;
        let changes = self.shared.read().storing().clone();
        Some(Output::Store { index, term, changes, soon })
    }

    /// Notes that the state store has the changes up to this index. Returns the index and term up to which it holds
    /// everything.
    pub(in crate::node) fn stored(&mut self, index: u64) -> Option<(u64, u64)> {
        let storing = self.storing.take_if(|storing| storing.0 == index)?;
        let stored = self.shared.write().stored();
        self.does(Output::Free(Arc::new(stored)));
        Some(storing)
    }

    /// Continues with the state that was fetched from another node. It has replaced the state store, and holds
    /// everything up to this entry.
    pub(in crate::node) fn replaced(&mut self, at: (u64, u64)) -> Result<(), Unfit> {
        (self.applying, self.applied, self.storing) = (None, at, None);
        let overtaken = self.shared.write().overtaken();
        self.does(Output::Free(Arc::new(overtaken)));
        self.shared.has_applied(at);
        self.load()?;
        // This node does not know the changes that led to this state.
        self.watching = Watching::starting_after(at.0);
        self.does(Output::Changed(Applied { from: at.0, up_to: at.0, changes: Vec::new() }));
        self.freeze_what_was_asked();
        Ok(())
    }

    /// Reports the changes of files and folders that were not reported yet, for programs that watch them.
    pub(in crate::node) fn tell_changes(&mut self) {
        let untold = self.watching.untold(self.applied.0);
        self.effects.extend(untold.map(|applied| Effect::Do(Output::Changed(applied))));
    }
}
