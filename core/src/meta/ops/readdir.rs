use crate::limits::LISTING_MAX;
use crate::meta::txn::damaged;
use crate::meta::{Answer, DirEntry, Key, Run, Step, Store, Txn, Value};
use crate::types::{Cookie, Cred, Ino};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// Lists a directory from its newest entry to its oldest, starting after the entry with a given cookie. Cookie 0 stands
/// for the start.
///
/// A name that is created or renamed during a listing is placed before all entries that the listing has yet to return.
/// So every listing ends, whatever happens meanwhile. The cookie alone is the listing's position: nobody has to
/// remember when the listing began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadDir {
    pub ino: Ino,
    pub after: Cookie,
    pub max: u32,
    pub attrs: bool,
}

impl Step for ReadDir {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        txn.dir(self.ino)?;
        let max = self.page_len();
        let (from, to) = self.range();
        let mut places = txn.range(&from, &to, max + 1)?;
        let end = places.len() <= max;
        places.truncate(max);
        let mut entries = Vec::with_capacity(places.len());
        for place in places {
            entries.push(self.entry(txn, place)?);
        }
        Ok(Answer::Listing { entries, end })
    }
}

impl ReadDir {
    /// Returns the most entries in the answer.
    pub(crate) fn page_len(&self) -> usize {
        (self.max as usize).clamp(1, LISTING_MAX)
    }

    /// Returns the range of keys under which the entries after the cookie are stored.
    pub(crate) fn range(&self) -> (Key, Key) {
        // Cookies are stored in descending order. For cookie 0 the subtraction wraps around to the highest one.
        let from = Key::Listing(self.ino, Reverse(Cookie(self.after.0.wrapping_sub(1))));
        (from, Key::Listing(Ino(self.ino.0 + 1), Reverse(Cookie(u64::MAX))))
    }

    fn entry<S: Store + ?Sized>(&self, txn: &Txn<'_, S>, place: (Key, Value)) -> Run<DirEntry> {
        let (Key::Listing(_, Reverse(cookie)), Value::Listing(name)) = place else { return Err(damaged()) };
        let entry = txn.entry(self.ino, &name)?.ok_or_else(damaged)?;
        let attr = if self.attrs { Some(txn.named(&entry)?.attr(entry.ino)) } else { None };
        Ok(DirEntry { cookie, name, ino: entry.ino, kind: entry.kind, attr })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{Rename, RenameHow, Rmdir, Unlink};
    use crate::meta::testing::{World, name};

    fn list(world: &World, ino: Ino, after: Cookie, max: u32) -> (Vec<String>, Cookie, bool) {
        match world.ask(&Cred::ROOT, ReadDir { ino, after, max, attrs: true }) {
            Ok(Answer::Listing { entries, end }) => {
                let last = entries.last().map_or(after, |entry| entry.cookie);
                (entries.iter().map(|entry| entry.name.to_string()).collect(), last, end)
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_listing_goes_on_where_it_was_whatever_happened() {
        let mut world = World::new();
        for text in ["d", "c", "b", "a"] {
            world.file(text);
        }
        let (names, at, end) = list(&world, Ino::ROOT, Cookie(0), 2);
        assert_eq!((names, end), (vec!["a".to_string(), "b".to_string()], false));
        world.run(&Cred::ROOT, Unlink { dir: Ino::ROOT, name: name("a") }).unwrap();
        let replace = Rename {
            dir: Ino::ROOT,
            name: name("b"),
            new_dir: Ino::ROOT,
            new_name: name("c"),
            how: RenameHow::Replace,
        };
        world.run(&Cred::ROOT, replace).unwrap();
        let (names, at, end) = list(&world, Ino::ROOT, at, 10);
        assert_eq!((names, end), (vec!["c".to_string(), "d".to_string()], true));
        assert_eq!(list(&world, Ino::ROOT, at, 10), (vec![], at, true));
    }

    #[test]
    fn a_listing_ends_though_every_name_that_it_meets_is_renamed_and_another_one_made() {
        let mut world = World::new();
        (0..10).for_each(|number| _ = world.file(&format!("f{number}")));
        let (mut at, mut met, mut end) = (Cookie(0), Vec::new(), false);
        while !end {
            let names;
            (names, at, end) = list(&world, Ino::ROOT, at, 3);
            for old in &names {
                world.file(&format!("{old}.new"));
                let (name, new_name) = (name(old), name(&format!("{old}.bak")));
                let (dir, how) = (Ino::ROOT, RenameHow::Replace);
                world.run(&Cred::ROOT, Rename { dir, name, new_dir: dir, new_name, how }).unwrap();
            }
            met.extend(names);
            assert!(met.len() <= 10, "{met:?}");
        }
        met.sort();
        assert_eq!(met, (0..10).map(|number| format!("f{number}")).collect::<Vec<_>>());
        assert_eq!(list(&world, Ino::ROOT, Cookie(0), 100).0.len(), 20, "the next listing meets them all");
    }

    #[test]
    fn a_removed_directory_is_empty() {
        let mut world = World::new();
        let dir = world.dir_of(&Cred::ROOT, Ino::ROOT, "d", 0o755);
        world.run(&Cred::ROOT, Rmdir { dir: Ino::ROOT, name: name("d") }).unwrap();
        assert_eq!(list(&world, dir, Cookie(0), 10), (vec![], Cookie(0), true));
    }
}
