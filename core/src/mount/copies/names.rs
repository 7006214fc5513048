//! The names by which the kernel may know one file.
//!
//! A file may have thousands of hard links, or get a new name with each rename. So a name is added without a search,
//! and old and repeated ones are dropped whenever the list would have to grow.

use crate::types::Object;

/// Each name has the time until which the kernel may know it.
#[derive(Default)]
pub(crate) struct KnownNames(Vec<(Object, u64)>);

impl KnownNames {
    pub(crate) fn note(&mut self, name: &Object, until: u64, now: u64) {
        if let Some((_, known)) = self.0.last_mut().filter(|(last, _)| last == name) {
            *known = until.max(*known);
            return;
        }
        if self.0.len() == self.0.capacity() {
            self.0.retain(|(_, until)| *until > now);
            // The latest time of each name comes first, and stays.
            self.0.sort_unstable_by(|one, other| other.cmp(one));
            self.0.dedup_by(|later, first| later.0 == first.0);
            self.0.reserve_exact(self.0.len() + 1);
        }
        self.0.push((name.clone(), until));
    }

    pub(super) fn latest(&self) -> Option<&Object> {
        self.0.last().map(|(name, _)| name)
    }

    pub(crate) fn into_vec(self) -> Vec<Object> {
        self.0.into_iter().map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::testing::name;
    use crate::types::Ino;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn all_names_that_the_kernel_may_know_stay_and_few_others(steps in prop::collection::vec((0..50u8, 1..8u64), 0..300)) {
            let (mut names, mut model) = (KnownNames::default(), BTreeMap::new());
            for (now, (number, lasts)) in (0..).zip(steps) {
                let entry = Object::Entry(Ino::ROOT, name(&number.to_string()));
                names.note(&entry, now + lasts, now);
                model.entry(entry).and_modify(|until: &mut u64| *until = (now + lasts).max(*until)).or_insert(now + lasts);
                model.retain(|_, until| *until > now);
                prop_assert!(model.keys().all(|known| names.0.iter().any(|(name, _)| name == known)));
                prop_assert!(names.0.len() <= 16);
            }
        }
    }
}
