//! # An ordered map that finds a recent key without a search
//!
//! One change asks a large map for the same few keys some twenty times, and a B-tree that holds large values moves
//! kilobytes with each insertion. So the pairs lie in slots of their own, and a hash of the key leads to the slot
//! where such a key was found last:
//!
//! ```text
//!   key --hash--> hint --> slot: has it this key? --no--> B-tree: key -> slot, which becomes the hint
//! ```
//! A hint is only a guess. So nothing is ever rehashed, and names that were chosen to collide cost one search each.
//!
//! Invariants:
//! * the slots have no gaps, and the B-tree names the slot of each key;
//! * no result depends on the hints.

use rustc_hash::FxBuildHasher;
use std::collections::{BTreeMap, btree_map};
use std::hash::{BuildHasher, Hash};
use std::ops::RangeBounds;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The slots in one allocation. Memory comes and goes in such chunks, so no pair moves when the map grows.
const CHUNK: usize = 64;
/// The number of hints. They take 4 KiB, and so stay in the processor's cache.
const HINTS: usize = 1_024;

#[derive(Debug)]
pub(crate) struct HintedMap<K, V> {
    order: BTreeMap<K, u32>,
    slots: Slots<(K, V)>,
    /// The hints come with the first key. Readers on several threads may share them.
    hints: Vec<AtomicU32>,
}

impl<K, V> Default for HintedMap<K, V> {
    fn default() -> Self {
        HintedMap { order: BTreeMap::new(), slots: Slots(Vec::new()), hints: Vec::new() }
    }
}

impl<K: Ord + Hash + Clone, V> HintedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_some()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        Some(&self.slots[self.find(key)?].1)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let slot = self.find(key)?;
        Some(&mut self.slots[slot].1)
    }

    /// Returns the pair in the slot after this key's. That pair was inserted next, unless a removal has moved one of them.
    pub(crate) fn next_to(&self, key: &K) -> Option<(&K, &V)> {
        let slot = Some(self.find(key)? + 1).filter(|slot| (*slot as usize) < self.len())?;
        let (key, value) = &self.slots[slot];
        self.hints[hint_of(key)].store(slot, Relaxed);
        Some((key, value))
    }

    /// Sets the value of a key, and returns the one before.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.claim(&key) {
            Ok(slot) => return Some(std::mem::replace(&mut self.slots[slot].1, value)),
            Err(_) => self.slots.push((key, value)),
        }
        None
    }

    /// Returns the value of a key, and whether `new` had to make it.
    pub(crate) fn get_or_insert(&mut self, key: &K, new: impl FnOnce() -> V) -> (&mut V, bool) {
        let claimed = self.claim(key).inspect_err(|_| self.slots.push((key.clone(), new())));
        let (Ok(slot) | Err(slot)) = claimed;
        (&mut self.slots[slot].1, claimed.is_err())
    }

    /// Removes a key. The last pair moves into its slot.
    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (slot, mut pair) = (self.order.remove(key)?, self.slots.pop()?);
        if pair.0 != *key {
            *self.order.get_mut(&pair.0).expect("each slot's key is in the B-tree") = slot;
            std::mem::swap(&mut self.slots[slot], &mut pair);
        }
        Some(pair.1)
    }

    /// Returns the pairs with these keys, in their order.
    pub(crate) fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.order.range(keys).map(|(key, slot)| (key, &self.slots[*slot].1))
    }

    /// Returns all pairs in the order of their slots, which is faster than that of their keys.
    pub(crate) fn unordered(&self) -> impl Iterator<Item = (&K, &V)> {
        self.slots.0.iter().flatten().map(|(key, value)| (key, value))
    }

    pub(crate) fn into_remains(self) -> Remains<K, V> {
        Remains { order: self.order.into_iter(), slots: self.slots }
    }

    fn find(&self, key: &K) -> Option<u32> {
        let hint = self.hints.get(hint_of(key))?;
        self.follow(hint, key).or_else(|| self.order.get(key).copied().inspect(|slot| hint.store(*slot, Relaxed)))
    }

    /// Returns the slot of a key. A new key gets the next slot as an `Err`, and the caller has to fill that slot.
    fn claim(&mut self, key: &K) -> Result<u32, u32> {
        self.hints.resize_with(HINTS, AtomicU32::default);
        let (hint, next) = (&self.hints[hint_of(key)], self.len() as u32);
        let slot = self.follow(hint, key).unwrap_or_else(|| *self.order.entry(key.clone()).or_insert(next));
        hint.store(slot, Relaxed);
        if slot == next { Err(slot) } else { Ok(slot) }
    }

    fn follow(&self, hint: &AtomicU32, key: &K) -> Option<u32> {
        Some(hint.load(Relaxed)).filter(|slot| (*slot as usize) < self.len() && self.slots[*slot].0 == *key)
    }
}

fn hint_of(key: &impl Hash) -> usize {
    FxBuildHasher.hash_one(key) as usize % HINTS
}

/// The memory of a map that is freed in steps.
pub(crate) struct Remains<K, V> {
    order: btree_map::IntoIter<K, u32>,
    slots: Slots<(K, V)>,
}

impl<K, V> Default for Remains<K, V> {
    fn default() -> Self {
        Remains { order: Default::default(), slots: Slots(Vec::new()) }
    }
}

impl<K, V> Remains<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn free(&mut self, pairs: usize) {
        self.order.by_ref().take(pairs).for_each(|_| drop(self.slots.pop()));
    }
}

/// A vector in chunks. All but the last one are full.
#[derive(Debug)]
struct Slots<T>(Vec<Vec<T>>);

impl<T> Slots<T> {
    fn push(&mut self, item: T) {
        if self.0.last().is_none_or(|chunk| chunk.len() == CHUNK) {
            self.0.push(Vec::with_capacity(CHUNK));
        }
        self.0.last_mut().expect("a chunk has room").push(item);
    }

    fn pop(&mut self) -> Option<T> {
        self.0.pop_if(|chunk| chunk.is_empty());
        self.0.last_mut()?.pop()
    }
}

impl<T> std::ops::Index<u32> for Slots<T> {
    type Output = T;

    fn index(&self, slot: u32) -> &T {
        &self.0[slot as usize / CHUNK][slot as usize % CHUNK]
    }
}

impl<T> std::ops::IndexMut<u32> for Slots<T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        &mut self.0[slot as usize / CHUNK][slot as usize % CHUNK]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::rc::Rc;

    /// A key that shares its hint with many others.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    struct Colliding(u8);

    impl Hash for Colliding {
        fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
            hasher.write_u8(self.0 % 16);
        }
    }

    proptest! {
        #[test]
        fn the_map_behaves_like_a_b_tree(steps in prop::collection::vec((0..5, any::<u8>()), 0..1_000)) {
            let (mut map, mut model) = (HintedMap::default(), BTreeMap::new());
            for (value, (what, key)) in steps.into_iter().enumerate() {
                let key = Colliding(key);
                match what {
                    0 => prop_assert_eq!(map.insert(key, value), model.insert(key, value)),
                    1 => {
                        let is_new = !model.contains_key(&key);
                        prop_assert_eq!(map.get_or_insert(&key, || value), (model.entry(key).or_insert(value), is_new));
                    }
                    2 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    3 => prop_assert_eq!(map.get_mut(&key), model.get_mut(&key)),
                    _ => prop_assert!(map.range(key..).eq(model.range(key..))),
                }
                prop_assert_eq!((map.get(&key), map.len()), (model.get(&key), model.len()));
            }
            prop_assert!(BTreeMap::from_iter(map.unordered()).into_iter().eq(&model));
        }
    }

    #[test]
    fn pairs_follow_each_other_as_they_were_inserted() {
        let mut map = HintedMap::default();
        [7, 2, 5].into_iter().for_each(|key| _ = map.insert(key, ()));
        assert_eq!([7, 2, 5, 9].map(|key| map.next_to(&key).map(|(next, _)| *next)), [Some(2), Some(5), None, None]);
    }

    #[test]
    fn memory_goes_back_with_removals_and_with_each_step_of_the_remains() {
        let (mut map, value) = (HintedMap::default(), Rc::new(()));
        (0..10 * CHUNK).for_each(|key| _ = map.insert(key, value.clone()));
        (0..=5 * CHUNK).for_each(|key| _ = map.remove(&key));
        assert_eq!(map.slots.0.len(), 5);
        let mut remains = map.into_remains();
        remains.free(CHUNK);
        assert_eq!((Rc::strong_count(&value) - 1, remains.slots.0.len()), (remains.len(), 4));
    }
}
