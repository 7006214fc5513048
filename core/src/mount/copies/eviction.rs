//! # The order in which copies leave the cache
//!
//! The least recently used copies go first. A search looks at all copies, so it chooses enough victims for several sweeps.
//!
//! A program that walks through more files than the cache holds, again and again, always needs the least recently used
//! copy next. If that one went first, each walk would fetch the whole tree. So the cache remembers when evicted files
//! were last used. While such files come back, it knows the [`Cycle`] of the walks. Then the listed files that the walk has
//! just passed go first, because it needs them last:
//!
//! ```text
//!   walk:      a b c d e f   a b c d e f   a b c d e f      the cache holds five
//!   fetched:   a b c d e f   a         f           e
//!   evicted:             a   f         e           d
//! ```
//! Copies that the walk has left out go even before these. A file that came back much sooner than the cycle has another
//! user, and keeps its ordinary place.
//!
//! Invariant: a copy goes only if the kernel knew nothing of it at the search, and nobody has used it since.

use super::cache::Cache;
use super::held::Times;
use crate::limits::LISTING_MAX;
use crate::meta::{Entry, Fact, Record};
use crate::types::{Ino, Object};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// A copy that was not used for this long is given back.
const UNUSED_US: u64 = 30_000_000;
/// The most copies and listed files that one sweep gives back. All programs wait meanwhile.
const SWEPT_MAX: usize = 8_192;
/// The time for which a listing and its files wait for their program.
const AWAITED_US: u64 = 1_000_000;
/// `find` and `du` read so many names of a directory before they look at the first file.
const BATCH_MAX: u64 = 100_000;
/// The time that `find` takes for a file which the mount fetches and the kernel looks up.
const FETCHED_FILE_US: u64 = 30;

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
    /// `None` unless the last new file was an evicted one.
    cycle: Option<Cycle>,
}

/// The times of a walk that is being repeated.
#[derive(Clone, Copy)]
struct Cycle {
    /// The time from one visit of a file to the next.
    period: u64,
    /// The time from a file's listing until the program is done with it.
    visit: u64,
    /// The time at which the last file came back.
    seen: u64,
}

impl Cycle {
    /// Whether the walk should have come by again since this time.
    fn is_overdue(&self, since: u64, now: u64) -> bool {
        now - since > self.period + self.period / 2
    }
}

/// A copy's place in the order, with the time of its last use. The lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    LeftOut(u64),
    Passed(Reverse<u64>),
    Ordinary(u64),
}

impl Rank {
    fn of(times: &Times, is_listed: bool, cycle: Option<Cycle>, now: u64) -> Rank {
        let Some(cycle) = cycle else { return Rank::Ordinary(times.used) };
        let has_other_user = (1..cycle.period / 2).contains(&times.unused_for);
        if cycle.is_overdue(times.used, now) {
            Rank::LeftOut(times.used)
        } else if is_listed && times.was_shown() && times.used + cycle.visit <= now && !has_other_user {
            Rank::Passed(Reverse(times.used))
        } else {
            Rank::Ordinary(times.used)
        }
    }
}

fn page_of(dir: Ino, entry: &Entry) -> (Ino, u64) {
    (dir, entry.cookie.0 / LISTING_MAX as u64)
}

/// Returns the copies that may go, each with its times and whether it came as a listed file.
fn candidates(cache: &Cache, now: u64) -> impl Iterator<Item = (Object, &Times, bool)> {
    let is_old = move |times: &Times| times.used + AWAITED_US <= now;
    let copies = cache.idle_copies(now).filter(move |(_, held)| held.pages().is_empty() || is_old(&held.times));
    let files = cache.idle_files(now).filter(move |(_, times)| times.was_shown() || is_old(times));
    let copies = copies.map(|(object, held)| (object.clone(), &held.times, held.was_listed));
    copies.chain(files.map(|(object, times)| (object, times, true)))
}

/// Returns how many records of a full cache one search chooses. More would leave room unused, and fewer would not keep up
/// with a walk.
fn victims_of(records: usize) -> usize {
    records.div_ceil(16).next_multiple_of(SWEPT_MAX).min(records.div_ceil(8))
}

impl Eviction {
    pub(super) fn has_cycle(&self) -> bool {
        self.cycle.is_some()
    }

    /// Notes a fact that comes into the cache. Returns the time since its last use if it is an evicted file, and else 0.
    pub(super) fn comes(&mut self, fact: &Fact, cache: &Cache, now: u64) -> u64 {
        let (dir, Record::File(entry, _)) = (fact.object.ino(), &fact.record) else { return 0 };
        let period = self.evicted.get(&page_of(dir, entry)).map(|used| now - used);
        let is_noted = self.cycle.map(|cycle| (cycle.period, cycle.seen)) == period.zip(Some(now));
        if !is_noted && cache.inode(entry.ino).is_none() {
            let batch = cache.inode(dir).map_or(0, |dir| dir.size.min(BATCH_MAX));
            self.cycle =
                period.map(|period| Cycle { period, visit: (batch * FETCHED_FILE_US).min(period / 2), seen: now });
        }
        period.unwrap_or(0)
    }

    /// Chooses copies that nobody has used for a while, or some of a full cache. Returns their objects.
    pub(super) fn sweep(
        &mut self,
        cache: &mut Cache,
        is_full: bool,
        is_in_use: impl Fn(&Object) -> bool,
        now: u64,
    ) -> Vec<Object> {
        self.cycle.take_if(|cycle| cycle.is_overdue(cycle.seen, now));
        match is_full {
            true if self.victims.is_empty() => {
                self.search(cache, victims_of(cache.count_records()), 1, &is_in_use, now)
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
        for (object, times, is_listed) in candidates(cache, now).filter(|(object, ..)| !is_in_use(object)) {
            oldest = oldest.min(times.used);
            if times.used + patience <= now {
                unused.push((Rank::of(times, is_listed, self.cycle, now), object));
            }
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
    use crate::meta::testing::World;
    use crate::meta::{Key, Value};
    use crate::mount::copies::Held;
    use crate::types::{Cookie, Name};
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
    fn a_cycle_puts_the_passed_files_first_until_the_walks_have_ended() {
        let (mut cache, cycle) = (Cache::default(), Cycle { period: 100, visit: 10, seen: 200 });
        let shown = |used| Times { until: used + 1, ..Times::new(used) };
        let in_order = [
            Held::new(40),
            Held::of_listed(shown(180)),
            Held::of_listed(shown(120)),
            Held::known_until(111, Default::default(), 110),
            Held::of_listed(Times { unused_for: 20, ..shown(170) }),
            Held::of_listed(Times::new(185)),
            Held::of_listed(shown(195)),
        ];
        in_order.into_iter().enumerate().for_each(|(ino, held)| cache.insert(whole(ino), held));
        let mut eviction = Eviction { cycle: Some(cycle), ..Eviction::default() };
        eviction.search(&cache, 7, 1, |_| false, 200);
        assert_eq!(eviction.victims, Vec::from_iter((0..7).map(whole)));
        eviction.sweep(&mut cache, false, |_| false, 351);
        assert!(!eviction.has_cycle());
    }

    #[test]
    fn the_cycle_of_an_exactly_regular_walk_lasts() {
        let (mut cache, mut eviction) = (Cache::default(), Eviction::default());
        let Some(Value::Inode(inode)) = World::new().store.0.remove(&Key::Inode(Ino::ROOT)) else { panic!() };
        let entry = Entry { ino: Ino(2), kind: inode.kind, cookie: Cookie::FIRST };
        let fact = Fact { object: Object::Entry(Ino::ROOT, Name::first()), record: Record::File(entry, inode) };
        for used in [0, 100, 200] {
            eviction.evicted.insert(page_of(Ino::ROOT, &entry), used);
            assert_eq!(eviction.comes(&fact, &cache, used + 100), 100);
            eviction.sweep(&mut cache, false, |_| false, used + 100);
            assert!(eviction.has_cycle(), "after {used}");
        }
    }

    #[test]
    fn one_search_serves_several_sweeps_and_a_victim_that_is_used_meanwhile_stays() {
        let (mut cache, mut eviction, count) = (Cache::default(), Eviction::default(), 32 * SWEPT_MAX);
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
