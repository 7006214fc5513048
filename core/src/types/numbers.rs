//! A set of numbers that mostly follow each other.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// A set of inode numbers, cookies or locked bytes, as ranges that do not touch. Such numbers mostly follow each other,
/// so there are few ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbers(BTreeMap<u64, u64>);

impl Numbers {
    fn range_of(&self, number: u64) -> Option<Range<u64>> {
        self.0.range(..=number).next_back().map(|(start, end)| *start..*end).filter(|range| range.contains(&number))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, number: impl Into<u64>) -> bool {
        self.range_of(number.into()).is_some()
    }

    /// Adds numbers that the set does not have yet.
    pub fn add(&mut self, new: Range<u64>) {
        let before = new.start.checked_sub(1).and_then(|before| self.range_of(before));
        let end = self.0.remove(&new.end).unwrap_or(new.end);
        self.0.insert(before.map_or(new.start, |before| before.start), end);
    }

    /// Adds a number, and returns whether it is new.
    pub fn insert(&mut self, number: impl Into<u64>) -> bool {
        let number = number.into();
        let is_new = !self.contains(number);
        if is_new {
            self.add(number..number + 1);
        }
        is_new
    }

    /// Removes a number, and returns whether the set had it.
    pub fn remove(&mut self, number: impl Into<u64>) -> bool {
        let number = number.into();
        let Some(Range { start, end }) = self.range_of(number) else { return false };
        self.0.remove(&start);
        self.0.extend([(start, number), (number + 1, end)].into_iter().filter(|(start, end)| start < end));
        true
    }

    /// Removes those numbers of a range that the set has.
    pub fn cut(&mut self, Range { start, end }: Range<u64>) {
        let first = self.range_of(start).map_or(start, |cut| cut.start);
        let last = self.0.extract_if(first..end, |_, _| true).last().map_or(end, |(_, last)| last);
        self.0.extend([(first, start), (end, last)].into_iter().filter(|(start, end)| start < end));
    }

    pub fn ranges(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }
}

impl<N: Into<u64>> FromIterator<N> for Numbers {
    fn from_iter<I: IntoIterator<Item = N>>(numbers: I) -> Numbers {
        let mut set = Numbers::default();
        for number in numbers {
            set.insert(number);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn ranges_behave_like_a_set_and_never_touch(steps in prop::collection::vec((0..20u64, any::<bool>()), 0..100)) {
            let (mut numbers, mut model) = (Numbers::default(), BTreeSet::new());
            for (number, adds) in steps {
                prop_assert_eq!(numbers.contains(number), model.contains(&number));
                if adds {
                    prop_assert_eq!(numbers.insert(number), model.insert(number));
                } else {
                    prop_assert_eq!(numbers.remove(number), model.remove(&number));
                }
            }
            prop_assert!(numbers.ranges().all(|range| !model.contains(&range.end)));
            prop_assert!(numbers.ranges().flatten().eq(model));
        }

        #[test]
        fn a_cut_leaves_the_other_numbers(all in prop::collection::vec(0..20u64, 0..30), start in 0..20u64, len in 1..20u64) {
            let (mut numbers, cut) = (Numbers::from_iter(all.clone()), start..start + len);
            numbers.cut(cut.clone());
            prop_assert_eq!(numbers, all.into_iter().filter(|number| !cut.contains(number)).collect());
        }
    }
}
