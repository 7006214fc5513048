//! The objects that are delegated to mounts.

use super::{Ino, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// A set of inode numbers, as ranges that do not touch. A mount uses its numbers in order, so there are few ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inos(BTreeMap<u64, u64>);

impl Inos {
    fn range_of(&self, Ino(ino): Ino) -> Option<Range<u64>> {
        self.0.range(..=ino).next_back().map(|(start, end)| *start..*end).filter(|range| range.contains(&ino))
    }

    pub fn contains(&self, ino: Ino) -> bool {
        self.range_of(ino).is_some()
    }

    /// Adds numbers that the set does not have yet.
    pub fn add(&mut self, new: Range<u64>) {
        let start = self.range_of(Ino(new.start - 1)).map_or(new.start, |before| before.start);
        let end = self.0.remove(&new.end).unwrap_or(new.end);
        self.0.insert(start, end);
    }

    pub fn remove(&mut self, ino: Ino) {
        let Some(Range { start, end }) = self.range_of(ino) else { return };
        self.0.remove(&start);
        self.0.extend([(start, ino.0), (ino.0 + 1, end)].into_iter().filter(|(start, end)| start < end));
    }

    pub fn ranges(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }
}

/// The delegated objects of each session, and its reserved numbers. No number belongs to two sessions.
#[derive(Clone, Debug, Default)]
pub struct Delegations(pub BTreeMap<SessionId, Arc<Inos>>);

impl Delegations {
    pub fn holder(&self, ino: Ino) -> Option<SessionId> {
        self.0.iter().find(|(_, inos)| inos.contains(ino)).map(|(session, _)| *session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn ranges_behave_like_a_set_and_never_touch(flips in prop::collection::vec(1..20u64, 0..100)) {
            let (mut inos, mut model) = (Inos::default(), BTreeSet::new());
            for ino in flips {
                prop_assert_eq!(inos.contains(Ino(ino)), model.contains(&ino));
                if model.remove(&ino) {
                    inos.remove(Ino(ino));
                } else {
                    model.insert(ino);
                    inos.add(ino..ino + 1);
                }
            }
            prop_assert!(inos.ranges().all(|range| !model.contains(&range.end)));
            prop_assert!(inos.ranges().flatten().eq(model));
        }
    }
}
