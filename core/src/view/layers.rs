//! # Changes in layers
//!
//! There may be very many applied changes that are not in the state store yet. So these changes are never copied.
//! Instead, they become an immutable layer, which is shared.
//!
//! ```text
//!   [ fresh ]  <- apply            freeze: fresh becomes a layer, and the snapshot shares the layers
//!   [ c ] [ b ] [ a ]              store:  all of them go to the state store, in their order
//! ```

use crate::meta::{Key, Value};
use crate::types::HintedMap;
use std::sync::Arc;

pub(crate) type Layer = HintedMap<Key, Option<Value>>;

/// Changes of the state, the oldest layer first. If several layers change the same key, the last change counts.
#[derive(Clone, Debug, Default)]
pub struct Changes(Vec<Arc<Layer>>);

impl Changes {
    pub fn len(&self) -> usize {
        self.0.iter().map(|layer| layer.len()).sum()
    }

    /// Returns the number of changes, with a long value counted as several.
    pub fn weight(&self) -> usize {
        let changes = self.0.iter().flat_map(|layer| layer.unordered());
        changes.map(|(_, value)| 1 + value.as_ref().map_or(0, Value::extra_keys)).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the changes in the order in which they must be applied.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Option<Value>)> {
        self.0.iter().flat_map(|layer| layer.range(..))
    }

    pub(super) fn add(&mut self, layer: Layer) {
        if !layer.is_empty() {
            self.0.push(Arc::new(layer));
        }
    }

    /// Adds later changes.
    pub(super) fn append(&mut self, later: Changes) {
        self.0.extend(later.0);
    }

    pub(super) fn layers(&self) -> usize {
        self.0.len()
    }

    /// Returns the layers, the newest first.
    pub(super) fn last_first(&self) -> impl Iterator<Item = &Layer> {
        self.0.iter().rev().map(|layer| &**layer)
    }
}

/// Returns the changes between two keys, in order. If several layers change a key, the first of these layers counts.
pub(super) fn between<'l>(
    layers: impl Iterator<Item = &'l Layer>,
    from: &'l Key,
    to: &'l Key,
) -> impl Iterator<Item = (&'l Key, &'l Option<Value>)> {
    let range = |layer: &'l Layer| layer.range(from..to).peekable();
    let mut layers: Vec<_> = layers.map(range).collect();
    layers.retain_mut(|layer| layer.peek().is_some());
    std::iter::from_fn(move || {
        let mut least: Option<(usize, &Key)> = None;
        for (at, layer) in layers.iter_mut().enumerate() {
            if let Some((key, _)) = layer.peek()
                && least.is_none_or(|(_, before)| *key < before)
            {
                least = Some((at, key));
            }
        }
        let (above, key) = least?;
        for below in &mut layers[above + 1..] {
            below.next_if(|(older, _)| *older == key);
        }
        layers[above].next()
    })
}
