//! The view during one operation. An `unlink` reads its file's inode six times, and a search of the state store costs
//! more than all else that it does. So the first values from there are kept.

use super::View;
use crate::meta::{Fault, Key, Store, Value};
use std::cell::RefCell;

/// Enough for a rename: two directories, two names and two files.
const KEPT_MAX: usize = 6;

pub(crate) struct Memo<'v> {
    pub(crate) view: &'v View,
    stored: RefCell<Vec<(Key, Option<Value>)>>,
}

impl<'v> Memo<'v> {
    pub(crate) fn new(view: &'v View) -> Memo<'v> {
        Memo { view, stored: RefCell::default() }
    }
}

impl Store for Memo<'_> {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        let mut stored = self.stored.borrow_mut();
        let kept = stored.iter().find(|(kept, _)| kept == key).map(|(_, value)| value);
        if let Some(value) = kept.or_else(|| self.view.changed(key)) {
            return Ok(value.clone());
        }
        let value = self.view.base.get(key)?;
        if stored.len() < KEPT_MAX {
            stored.push((key.clone(), value.clone()));
        }
        Ok(value)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        self.view.range(from, to, max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::Unlink;
    use crate::meta::testing::{World, name};
    use crate::meta::{Step, Txn};
    use crate::types::{Cred, Ino, Stamp};
    use crate::view::testing::Watched;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    #[test]
    fn an_unlink_searches_the_store_once_for_each_key() {
        let base = Arc::new(Watched { state: World::with_files(2).store, ..Watched::default() });
        let mut view = View::new(base.clone());
        let unlink = |store: &dyn Store, file| {
            let mut txn = Txn::new(store, Stamp::default());
            Unlink { dir: Ino::ROOT, name: name(file) }.run(&mut txn, &Cred::ROOT).unwrap();
            (txn.into_changes(), base.reads.swap(0, Ordering::Relaxed))
        };
        // The second one finds the directory among the changes.
        for (file, searches) in [("0", 3), ("1", 2)] {
            let (changes, _) = unlink(&view, file);
            assert_eq!(unlink(&Memo::new(&view), file), (changes.clone(), searches));
            view.absorb(changes);
        }
    }
}
