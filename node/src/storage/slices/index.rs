//! The locations of all slices in the store.

use super::location::Location;
use baton_core::types::SliceId;
use std::collections::{BTreeMap, HashMap};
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
    /// The slices of each segment that has any. A search through all locations would hold up readers and writers.
    segments: BTreeMap<u32, Vec<SliceId>>,
    bytes: u64,
}

impl Index {
    /// Returns the slice's location before, if it had one.
    pub(super) fn insert(&mut self, id: SliceId, location: Location) -> Option<Location> {
        let before = self.remove(id);
        self.locations.insert(id, location);
        self.segments.entry(location.segment).or_default().push(id);
        self.bytes += u64::from(location.len);
        before
    }

    pub(super) fn remove(&mut self, id: SliceId) -> Option<Location> {
        let location = self.locations.remove(&id)?;
        let others = self.segments.entry(location.segment).or_default();
        others.retain(|other| *other != id);
        if others.is_empty() {
            self.segments.remove(&location.segment);
        }
        self.bytes -= u64::from(location.len);
        Some(location)
    }

    pub(super) fn last_segment(&self) -> Option<u32> {
        self.segments.keys().next_back().copied()
    }

    /// Returns the first segment that has slices at this position or after it, and these slices in order.
    pub(super) fn segment_from(&self, first: u32, offset: u64) -> Option<(u32, Vec<(SliceId, Location)>)> {
        self.segments.range(first..).find_map(|(&segment, ids)| {
            let mut slices = Vec::from_iter(ids.iter().map(|id| (*id, self.locations[id])));
            slices.retain(|(_, location)| (segment, location.offset()) >= (first, offset));
            slices.sort_by_key(|(_, location)| location.page);
            (!slices.is_empty()).then_some((segment, slices))
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::SessionId;

    #[test]
    fn segments_follow_their_replaced_and_removed_slices() {
        let (mut index, id) = (Index::default(), |number| SliceId { session: SessionId(1), number });
        let at = |segment, page| Location { segment, page, len: 1 };
        for (number, location) in [(1, at(1, 0)), (2, at(1, 1)), (3, at(3, 1)), (4, at(4, 0)), (2, at(3, 0))] {
            index.insert(id(number), location);
        }
        index.remove(id(4));
        assert_eq!(index.segment_from(0, 9), Some((1, vec![(id(1), at(1, 0))])));
        assert_eq!(index.segment_from(1, 9), Some((3, vec![(id(2), at(3, 0)), (id(3), at(3, 1))])));
        assert_eq!((index.last_segment(), index.segment_from(4, 0)), (Some(3), None));
    }
}
