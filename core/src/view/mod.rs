//! # The state as a node knows it
//!
//! The state store on the disk lags behind the log. The changes that the store lacks lie above it, in memory:
//!
//! ```text
//!   fresh     applied, not yet handed to the state store
//!   kept      the same, from before a snapshot of the state was taken
//!   storing   handed to the state store, not yet readable there
//!   base      the state store
//! ```
//! The uppermost layer that has a key decides. So the reply to a command never waits for a database.
//!
//! The node's machine alone changes the view. Any thread may read it, through a [`Reader`].

mod answers;
mod base;
mod layers;
mod locks;
mod memo;
mod scan;
mod shared;
#[cfg(test)]
mod testing;

pub(crate) use answers::{Asking, Blocked, disks_together};
pub use base::{Base, Freeze};
pub use layers::Changes;
pub use locks::{BrokenRow, Clients, LockList, LockRow};
pub(crate) use memo::Memo;
pub use shared::Reader;
pub(crate) use shared::Shared;

use crate::limits::LAYERS_MAX;
use crate::meta::{Fault, Key, Store, Value};
use crate::types::{AccessList, Delegations, Ino, Members, NodeId, Space};
use layers::{Layer, between};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the list of nodes in a state.
pub fn listed<S: Store + ?Sized>(state: &S) -> Result<Option<Members>, Fault> {
    match state.get(&Key::Members)? {
        Some(Value::Members(members)) => Ok(Some(members)),
        _ => Ok(None),
    }
}

/// A consistent snapshot of the whole state after one log entry. A reader can walk over it for minutes and blocks
/// nobody.
#[derive(Clone)]
pub struct Frozen {
    pub at: u64,
    view: Arc<View>,
}

impl std::fmt::Debug for Frozen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the state at {}", self.at)
    }
}

impl Store for Frozen {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        self.view.get(key)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        self.view.range(from, to, max)
    }
}

/// The state as of the last applied entry.
pub(crate) struct View {
    fresh: Layer,
    kept: Changes,
    storing: Changes,
    /// The [extra keys](Value::extra_keys) of the values in `fresh` and `kept`, and of those in `storing`.
    extra_to_store: usize,
    extra_storing: usize,
    base: Base,
    /// The space on the disks of nodes that reported it lately, as far as this node knows.
    pub(crate) spaces: BTreeMap<NodeId, Space>,
    /// The value of [`Key::Access`], which every request of a guest needs.
    pub(crate) access: Arc<AccessList>,
    /// The values of all [`Key::Delegated`], which every request needs.
    pub(crate) delegations: Delegations,
    /// On the leader: objects that lost their last name a moment ago and may still be opened, because no mount was
    /// asked about them yet.
    just_unlinked: Option<BTreeSet<Ino>>,
}

impl View {
    pub(crate) fn new(base: Base) -> View {
        View::over(base, Changes::default(), Changes::default())
    }

    fn over(base: Base, storing: Changes, kept: Changes) -> View {
        View {
            fresh: Layer::default(),
            kept,
            storing,
            extra_to_store: 0,
            extra_storing: 0,
            base,
            spaces: BTreeMap::new(),
            access: Arc::default(),
            delegations: Delegations::default(),
            just_unlinked: None,
        }
    }

    pub(crate) fn absorb(&mut self, changes: impl IntoIterator<Item = (Key, Option<Value>)>) {
        for (key, value) in changes {
            if let (Key::Orphan(ino), Some(_), Some(unlinked)) = (&key, &value, &mut self.just_unlinked) {
                unlinked.insert(*ino);
            }
            self.extra_to_store += value.as_ref().map_or(0, Value::extra_keys);
            self.fresh.insert(key, value);
        }
    }

    /// Starts or stops remembering the objects that have just lost their last name.
    pub(crate) fn remember_unlinked(&mut self, remembers: bool) {
        self.just_unlinked = remembers.then(BTreeSet::new);
    }

    /// Ends the time in which these objects can be opened although they have no name.
    pub(crate) fn close<'a>(&mut self, inos: impl IntoIterator<Item = &'a Ino>) {
        if let Some(unlinked) = &mut self.just_unlinked {
            inos.into_iter().for_each(|ino| _ = unlinked.remove(ino));
        }
    }

    /// Whether an object without a name can still be opened.
    pub(super) fn can_be_opened(&self, ino: Ino) -> bool {
        self.just_unlinked.as_ref().is_some_and(|unlinked| unlinked.contains(&ino))
    }

    pub(crate) fn put(&mut self, key: Key, value: Value) {
        self.fresh.insert(key, Some(value));
    }

    /// Returns a snapshot of the state as it is now, after entry `at`. Returns `None` if too many snapshots were taken
    /// since the state store last got changes.
    pub(crate) fn freeze(&mut self, at: u64) -> Option<Frozen> {
        if self.kept.layers() >= LAYERS_MAX && !self.fresh.is_empty() {
            return None;
        }
        self.kept.add(std::mem::take(&mut self.fresh));
        let view = View::over(self.base.clone().freeze(), self.storing.clone(), self.kept.clone());
        Some(Frozen { at, view: Arc::new(view) })
    }

    /// Returns the number of changes that the state store has not got yet. A long value counts as several.
    pub(crate) fn to_store(&self) -> usize {
        self.fresh.len() + self.kept.len() + self.extra_to_store
    }

    pub(crate) fn waiting(&self) -> usize {
        self.to_store() + self.storing.len() + self.extra_storing
    }

    /// Moves all changes that the state store lacks to those that are being stored.
    pub(crate) fn store(&mut self) {
        self.kept.add(std::mem::take(&mut self.fresh));
        self.storing.append(std::mem::take(&mut self.kept));
        self.extra_storing += std::mem::take(&mut self.extra_to_store);
    }

    pub(crate) fn storing(&self) -> &Changes {
        &self.storing
    }

    /// Removes the changes that the state store has stored, and returns them. Freeing them may take long.
    pub(crate) fn stored(&mut self) -> Changes {
        self.extra_storing = 0;
        std::mem::take(&mut self.storing)
    }

    /// Removes all changes, and returns them, after the state store was replaced by one that includes them.
    pub(crate) fn overtaken(&mut self) -> [Changes; 2] {
        self.kept.add(std::mem::take(&mut self.fresh));
        self.extra_to_store = 0;
        [std::mem::take(&mut self.kept), self.stored()]
    }

    /// Returns the last change of a key, unless the state store has it already.
    fn changed(&self, key: &Key) -> Option<&Option<Value>> {
        self.layers().find_map(|layer| layer.get(key))
    }

    /// Returns the layers above the state store, the uppermost first.
    fn layers(&self) -> impl Iterator<Item = &Layer> {
        std::iter::once(&self.fresh).chain(self.kept.last_first()).chain(self.storing.last_first())
    }
}

impl Store for View {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        match self.changed(key) {
            Some(changed) => Ok(changed.clone()),
            None => self.base.get(key),
        }
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        if from >= to {
            return Ok(Vec::new());
        }
        let mut above = between(self.layers(), from, to).peekable();
        // Once the layers have `max` values before a key, the store need not search on for one that is unchanged.
        let mut values = 0;
        let mut is_hidden = |key: &Key| {
            let mut is_changed = false;
            while let Some((changed, value)) = above.next_if(|(changed, _)| values < max && *changed <= key) {
                values += usize::from(value.is_some());
                is_changed = changed == key;
            }
            is_changed
        };
        let below = self.base.range_below(from, to, max, &mut is_hidden)?;
        Ok(crate::meta::overlay(below, between(self.layers(), from, to), max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{Content, Extent, Memory};
    use proptest::prelude::*;
    use std::sync::atomic::Ordering;

    #[derive(Clone, Debug)]
    enum Event {
        Apply(Vec<(u64, Option<u32>)>),
        Freeze,
        /// The state store gets the changes that it lacks, or has stored them.
        Store,
    }

    fn event() -> impl Strategy<Value = Event> {
        let change = (0..12u64, prop::option::weighted(0.7, any::<u32>()));
        prop_oneof![
            4 => prop::collection::vec(change, 1..6).prop_map(Event::Apply),
            2 => Just(Event::Freeze),
            1 => Just(Event::Store),
        ]
    }

    fn key(number: u64) -> Key {
        Key::Inode(Ino(number))
    }

    fn empty() -> View {
        View::new(Arc::new(Memory::default()))
    }

    fn assert_same(store: &impl Store, expected: &Memory) {
        for (from, to, max) in [(0, 12, usize::MAX), (0, 12, 3), (4, 9, usize::MAX), (5, 12, 1)] {
            let (from, to) = (key(from), key(to));
            assert_eq!(store.range(&from, &to, max), expected.range(&from, &to, max));
        }
        (0..12).for_each(|number| assert_eq!(store.get(&key(number)), expected.get(&key(number))));
    }

    #[test]
    fn a_long_extent_counts_as_several_changes_until_it_is_stored() {
        let mut view = empty();
        let extent = Extent { start: 0, content: Content::Inline(vec![1; 3 * 4096].into()) };
        view.absorb([(Key::Extent(Ino(2), 3 * 4096), Some(Value::Extent(extent)))]);
        assert_eq!((view.to_store(), view.waiting()), (3, 3));
        view.store();
        assert_eq!((view.to_store(), view.waiting(), view.storing().weight()), (0, 3, 3));
        view.stored();
        assert_eq!(view.waiting(), 0);
    }

    proptest! {
        #[test]
        fn a_frozen_state_stays_as_it_is_whatever_is_applied_and_stored(events in prop::collection::vec(event(), 0..60)) {
            let (mut view, mut now, mut given) = (empty(), Memory::default(), None::<Memory>);
            let mut frozen = Vec::new();
            for event in events {
                match event {
                    Event::Apply(changes) => {
                        let changes: BTreeMap<_, _> = changes.into_iter().map(|(k, v)| (key(k), v.map(Value::Version))).collect();
                        now.apply(changes.clone());
                        view.absorb(changes);
                    }
                    Event::Freeze => frozen.extend(view.freeze(0).map(|state| (state, now.clone()))),
                    Event::Store => match given.take() {
                        Some(all) => {
                            view.base = Arc::new(all);
                            view.stored();
                        }
                        None => {
                            view.store();
                            let mut all = Memory(view.base.range(&key(0), &key(12), usize::MAX).unwrap().into_iter().collect());
                            all.apply(view.storing.iter().map(|(key, value)| (key.clone(), value.clone())));
                            given = Some(all);
                        }
                    },
                }
                assert_same(&view, &now);
                frozen.iter().for_each(|(state, then)| assert_same(state, then));
            }
        }
    }

    /// Each write searches for the next extent, and a database overwrites thousands of them in a second.
    #[test]
    fn a_short_search_does_not_pass_all_overwritten_keys() {
        let stored = Memory((0..1_000).map(|number| (key(number), Value::Version(1))).collect());
        let base = Arc::new(testing::Watched { state: stored, ..Default::default() });
        let mut view = View::new(base.clone());
        (0..1_000).for_each(|number| view.put(key(number), Value::Version(2)));
        assert_eq!(view.range(&key(5), &key(1_000), 1), Ok(vec![(key(5), Value::Version(2))]));
        assert_eq!(base.passed.load(Ordering::Relaxed), 2);
    }

    /// There may be very many changes, and the node's machine would do nothing else while they were copied.
    #[test]
    fn nothing_is_copied_to_freeze_a_state() {
        let mut view = empty();
        let mut layers = Vec::new();
        for number in 0..3 {
            view.put(key(number), Value::Version(1));
            let at: *const Value = view.fresh.get(&key(number)).unwrap().as_ref().unwrap();
            layers.push(at);
            let frozen = view.freeze(number).unwrap();
            let kept = frozen.view.kept.iter().map(|(_, value)| std::ptr::from_ref(value.as_ref().unwrap()));
            assert_eq!(kept.collect::<Vec<_>>(), layers);
        }
        view.freeze(3).unwrap();
        assert_eq!(view.kept.layers(), 3, "nothing has changed since");
    }

    #[test]
    fn readings_look_through_a_few_layers_only() {
        let mut view = empty();
        let freezes = |view: &mut View, number| {
            view.put(key(number), Value::Version(1));
            view.freeze(number).is_some()
        };
        assert_eq!((0..20).filter(|number| freezes(&mut view, *number)).count(), LAYERS_MAX);
        view.store();
        assert!(freezes(&mut view, 20), "the state store has got all changes");
        assert!(view.layers().count() <= 2 * LAYERS_MAX + 2);
    }
}
