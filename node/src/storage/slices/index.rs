//! The locations of all slices in the store.

use super::location::Location;
use baton_core::types::SliceId;
use std::collections::HashMap;
use std::ops::Deref;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub slices: usize,
    /// The bytes of the slices' data.
    pub bytes: u64,
}

/// A map of locations that also counts their bytes, because every mount asks for a node's status twice a second.
#[derive(Default)]
pub(super) struct Index {
    locations: HashMap<SliceId, Location>,
    bytes: u64,
}

impl Index {
    /// Returns the slice's location before, if it had one.
    pub(super) fn insert(&mut self, id: SliceId, location: Location) -> Option<Location> {
        let before = self.remove(id);
        self.locations.insert(id, location);
        self.bytes += u64::from(location.len);
        before
    }

    pub(super) fn remove(&mut self, id: SliceId) -> Option<Location> {
        self.locations.remove(&id).inspect(|location| self.bytes -= u64::from(location.len))
    }

    pub(super) fn stats(&self) -> Stats {
        Stats { slices: self.locations.len(), bytes: self.bytes }
    }
}

impl Deref for Index {
    type Target = HashMap<SliceId, Location>;

    fn deref(&self) -> &Self::Target {
        &self.locations
    }
}
