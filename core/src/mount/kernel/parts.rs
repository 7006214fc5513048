//! Parts of a file, merged where they touch.

use crate::mount::told::Part;
use std::collections::BTreeMap;

/// The most parts that are recorded of one file. With more, the gaps between them count as given too.
const PARTS_MAX: usize = 1_000;

/// Parts of one file, merged where they touch.
#[derive(Clone, Default)]
pub(super) struct Parts(BTreeMap<u64, u64>);

impl Parts {
    pub(super) fn add(&mut self, (mut from, mut to): Part) {
        while let Some((start, end)) = self.0.range(..=to).next_back().map(|(start, end)| (*start, *end))
            && end >= from
        {
            self.0.remove(&start);
            (from, to) = (from.min(start), to.max(end));
        }
        self.0.insert(from, to);
        if self.0.len() > PARTS_MAX
            && let (Some((first, _)), Some((_, last))) = (self.0.first_key_value(), self.0.last_key_value())
        {
            self.0 = BTreeMap::from([(*first, *last)]);
        }
    }

    pub(super) fn remove(&mut self, (from, to): Part) {
        while let Some((start, end)) = self.0.range(..to).next_back().map(|(start, end)| (*start, *end))
            && end > from
        {
            self.0.remove(&start);
            if start < from {
                self.0.insert(start, from);
            }
            if end > to {
                self.0.insert(to, end);
            }
        }
    }
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn into_list(self) -> Vec<Part> {
        self.0.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(of: &[Part]) -> Parts {
        let mut parts = Parts::default();
        of.iter().for_each(|part| parts.add(*part));
        parts
    }

    fn list(parts: &Parts) -> Vec<Part> {
        parts.0.iter().map(|(from, to)| (*from, *to)).collect()
    }

    #[test]
    fn parts_that_touch_are_one() {
        assert_eq!(list(&parts(&[(0, 4), (8, 12), (20, 24)])), [(0, 4), (8, 12), (20, 24)]);
        assert_eq!(list(&parts(&[(0, 4), (8, 12), (4, 8)])), [(0, 12)]);
        assert_eq!(list(&parts(&[(0, 4), (8, 12), (20, 24), (2, 21)])), [(0, 24)]);
        assert_eq!(list(&parts(&[(0, u64::MAX), (3, 4)])), [(0, u64::MAX)]);
    }

    #[test]
    fn a_part_is_cut_out_of_what_it_touches() {
        let mut given = parts(&[(0, 10), (20, 30), (40, 50)]);
        given.remove((5, 45));
        assert_eq!(list(&given), [(0, 5), (45, 50)]);
        given.remove((46, 47));
        assert_eq!(list(&given), [(0, 5), (45, 46), (47, 50)]);
        given.remove((5, 45));
        assert_eq!(list(&given).len(), 3);
    }

    #[test]
    fn a_file_in_too_many_parts_is_one() {
        let many: Vec<Part> = (0..=PARTS_MAX as u64).map(|n| (n * 10, n * 10 + 1)).collect();
        assert_eq!(list(&parts(&many[1..])).len(), PARTS_MAX);
        assert_eq!(list(&parts(&many)), [(0, PARTS_MAX as u64 * 10 + 1)]);
    }
}
