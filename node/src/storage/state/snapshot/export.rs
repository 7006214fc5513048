use super::{Pair, Part, Total};
use crate::storage::state::seal::unseal;
use crate::storage::state::tables::FORMAT;
use crate::storage::state::why::{Why, guard, told};
use crate::storage::state::{State, View};
use crate::storage::{Mark, StorageError};
use redb::ReadableTable;
use std::ops::Bound;
use std::sync::Arc;

/// The size at which a part ends. Each part is one message on the wire, and one transaction at the receiver.
const PART_BYTES: usize = 256 * 1024;

/// The parts of one view, in order. After an error, there are no more parts.
pub struct Export {
    view: Arc<View>,
    total: Total,
    next: Next,
}

enum Next {
    Start,
    /// The pairs after this key, or from the beginning if there is no key.
    Pairs(Option<Vec<u8>>),
    Nothing,
}

impl State {
    /// Returns the parts of the whole state as it is now.
    pub fn export(&self) -> Export {
        Export { view: self.view(), total: Total::default(), next: Next::Start }
    }
}

impl Export {
    pub fn applied(&self) -> Mark {
        self.view.applied()
    }

    fn pairs_after(&self, last: Option<&[u8]>) -> Result<Vec<Pair>, Why> {
        let from = last.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        for pair in self.view.table.range((from, Bound::Unbounded)).map_err(told)? {
            let (key, value) = pair.map_err(told)?;
            unseal(key.value(), value.value())?;
            bytes += key.value().len() + value.value().len();
            pairs.push((key.value().to_vec(), value.value().to_vec()));
            if bytes >= PART_BYTES {
                break;
            }
        }
        Ok(pairs)
    }
}

impl Iterator for Export {
    type Item = Result<Part, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let last = match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Nothing => return None,
            Next::Start => {
                self.next = Next::Pairs(None);
                return Some(Ok(Part::Start { format: FORMAT, applied: self.view.applied() }));
            }
            Next::Pairs(last) => last,
        };
        let pairs = match guard("read the state", &self.view.path, || self.pairs_after(last.as_deref())) {
            Ok(pairs) => pairs,
            Err(error) => return Some(Err(error)),
        };
        let Some((last, _)) = pairs.last() else {
            return Some(Ok(Part::End { pairs: self.total.pairs, sum: self.total.sum }));
        };
        self.next = Next::Pairs(Some(last.clone()));
        self.total.add(&pairs);
        Some(Ok(Part::Pairs(pairs)))
    }
}
