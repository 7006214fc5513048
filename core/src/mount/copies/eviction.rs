//! # The order in which copies leave the cache
//!
//! The least recently used copies go first. A search looks at all copies, so it chooses enough victims for several sweeps.
//!
//! A program that walks through more files than the cache holds, again and again, always needs the least recently used
//! copy next. If that one went first, each walk would fetch the whole tree. So the cache remembers when evicted files
//! were last used. If such a file comes back and is visited once, it [ranks](super::held::Times::rank) by that earlier use:
//!
//! ```text
//!   first walk:   a b c d e f     the cache ends with d e f
//!   second walk:  a b c           these were last used before d e f, so they push each other out
//!                       d e f     and these are still here
//! ```
//! Copies that nobody uses any more do not stay: after one more walk, the visited files rank above them.
//!
//! Invariant: a copy goes only if the kernel knew nothing of it at the search, and nobody has used it since.

use super::cache::Cache;
use crate::limits::LISTING_MAX;
use crate::meta::{Entry, Fact, Record};
use crate::types::{Ino, Object};
use std::collections::{BTreeMap, VecDeque};

/// A copy that was not used for this long is given back.
const UNUSED_US: u64 = 30_000_000;
/// The most copies and listed files that one sweep gives back. All programs wait meanwhile.
const SWEPT_MAX: usize = 8_192;

#[derive(Default)]
pub(super) struct Eviction {
    /// The copies that go next, and the time of the search that chose them.
    victims: VecDeque<Object>,
    searched: u64,
    /// The time of the next search for unused copies: when the oldest one that the last search saw is old enough. A copy
    /// that was in use then may go back later than it could, by [`UNUSED_US`] at most.
    unused_from: u64,
    /// The last use of evicted files, by their directory and their page in it. There are no more pages than copies.
    evicted: BTreeMap<(Ino, u64), u64>,
}

fn page_of(dir: Ino, entry: &Entry) -> (Ino, u64) {
    (dir, entry.cookie.0 / LISTING_MAX as u64)
}

impl Eviction {
    /// Returns when a listed file that comes back was last used; 0 for all other facts.
    pub(super) fn last_use(&self, fact: &Fact) -> u64 {
        let Record::File(entry, _) = &fact.record else { return 0 };
        self.evicted.get(&page_of(fact.object.ino(), entry)).copied().unwrap_or(0)
    }

    /// Chooses copies that nobody has used for a while, or up to an eighth of a full cache. Returns their objects.
    pub(super) fn sweep(
        &mut self,
        cache: &mut Cache,
        is_full: bool,
        is_in_use: impl Fn(&Object) -> bool,
        now: u64,
    ) -> Vec<Object> {
        match is_full {
            true if self.victims.is_empty() => {
                self.search(cache, cache.count_records().div_ceil(8), 1, &is_in_use, now)
            }
            true => {}
            false if now < self.unused_from => return Vec::new(),
            false => self.search(cache, SWEPT_MAX, UNUSED_US, &is_in_use, now),
        }
        let (mut objects, mut pages) = (Vec::new(), BTreeMap::new());
        for victim in self.victims.drain(..SWEPT_MAX.min(self.victims.len())) {
            let used = cache.last_use(&victim).filter(|used| *used < self.searched && !is_in_use(&victim));
            if let Some(used) = used
                && let Some((dir, entry)) = cache.evict(victim, &mut objects)
            {
                pages.insert(page_of(dir, &entry), (entry.cookie, used));
            }
        }
        for (page @ (dir, _), (place, used)) in pages {
            // A page answers no listing without its files.
            cache.forget_page(dir, place);
            self.evicted.extend((self.evicted.len() < cache.count_records()).then_some((page, used)));
        }
        objects
    }

    /// Chooses the `most` victims among the copies that were not used for `patience`.
    fn search(&mut self, cache: &Cache, most: usize, patience: u64, is_in_use: impl Fn(&Object) -> bool, now: u64) {
        let (mut unused, mut oldest) = (Vec::new(), now);
        for (object, times) in cache.unknown_to_kernel(now).filter(|(object, _)| !is_in_use(object)) {
            oldest = oldest.min(times.used);
            unused.extend((times.used + patience <= now).then(|| (times.rank(), object)));
            if unused.len() > 2 * most {
                unused.select_nth_unstable(most);
                unused.truncate(most);
            }
        }
        // Neighbours go together, which costs less here and at the node.
        unused.sort_unstable();
        self.victims = unused.into_iter().take(most).map(|(_, object)| object).collect();
        (self.searched, self.unused_from) = (now, oldest + UNUSED_US);
        self.evicted.retain(|_, used| *used + UNUSED_US > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mount::copies::Held;
    use std::cell::Cell;

    fn whole(ino: usize) -> Object {
        Object::Whole(Ino(ino as u64))
    }

    #[test]
    fn copies_are_searched_only_when_one_can_have_gone_unused() {
        let (mut cache, mut eviction) = (Cache::default(), Eviction::default());
        cache.insert(whole(2), Held::new(10));
        assert_eq!(eviction.sweep(&mut cache, false, |_| false, 20), []);
        cache.insert(whole(3), Held::new(30));

        let looked_at = Cell::new(false);
        assert_eq!(eviction.sweep(&mut cache, false, |_| looked_at.replace(true), UNUSED_US + 9), []);
        assert!(!looked_at.get());
        for (ino, used) in [(2, 10), (3, 30)] {
            assert_eq!(eviction.sweep(&mut cache, false, |_| false, UNUSED_US + used), [whole(ino)]);
            cache.remove(&whole(ino));
        }
    }

    #[test]
    fn one_search_serves_several_sweeps_and_a_victim_that_is_used_meanwhile_stays() {
        let (mut cache, mut eviction, count) = (Cache::default(), Eviction::default(), 16 * SWEPT_MAX);
        (0..count).for_each(|ino| cache.insert(whole(ino), Held::new((count - ino) as u64)));
        let oldest = Vec::from_iter((0..count).rev().take(2 * SWEPT_MAX).map(whole));
        assert_eq!(eviction.sweep(&mut cache, true, |_| false, UNUSED_US), oldest[..SWEPT_MAX]);

        cache.use_copy(&oldest[SWEPT_MAX], UNUSED_US);
        let looked_at = Cell::new(0);
        let is_open = |object: &Object| {
            looked_at.update(|count| count + 1);
            *object == oldest[SWEPT_MAX + 1]
        };
        assert_eq!(eviction.sweep(&mut cache, true, is_open, UNUSED_US + 1), oldest[SWEPT_MAX + 2..]);
        assert!(looked_at.get() <= SWEPT_MAX);
    }
}
