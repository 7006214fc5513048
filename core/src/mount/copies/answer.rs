//! Answering a question over the records of copies, with the same code as a node.

use super::cache::Cache;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::meta::{Answer, DirEntry, Fault, Inode, Key, Memory, Query, Run, Step, Stop, Store, Txn, Value, object_of};
use crate::mount::records::Records;
use crate::session::Reply;
use crate::types::{Cred, Errno, Ino, Kind, Name, Object, Stamp};

/// A store that knows the delegated objects, and of others only what was read for the same question.
struct Known<'c> {
    cache: &'c Cache,
    own: &'c Records,
    query: &'c Query,
}

impl Known<'_> {
    fn is_own(&self, key: &Key) -> bool {
        !self.own.is_empty() && object_of(key).is_some_and(|object| self.own.holds(object.ino()))
    }
}

impl Store for Known<'_> {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        if self.is_own(key) {
            return self.own.get(key);
        }
        self.cache.value(key, || self.query.object_of(key)).ok_or_else(|| Fault::Key(key.clone()))
    }

    /// A longer page also answers for a part of it.
    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        if self.is_own(from) {
            return self.own.range(from, to, max);
        }
        let rest = self.cache.listing_from(from).find(|rest| rest.is_last || rest.len() >= max);
        rest.map(|rest| rest.pairs(max)).ok_or_else(|| Fault::Range(from.clone(), to.clone()))
    }
}

/// Returns the next page of a listing as far as a copy has it, if that is less than the program asked for.
fn shorter(cache: &Cache, query: &Query) -> Option<Query> {
    let Query::ReadDir(list) = query else { return None };
    let (from, _) = list.range();
    // One entry more than the page has shows that it is not the last page.
    let most = cache.listing_from(&from).filter(|rest| !rest.is_last).map(|rest| rest.len()).max()?.checked_sub(1)?;
    (0 < most && most < list.max as usize).then(|| ReadDir { max: most as u32, ..list.clone() }.into())
}

/// Answers a question if the copies have everything that the answer rests on.
pub(super) fn answer(cache: &Cache, own: &Records, cred: &Cred, query: &Query) -> Option<Reply> {
    let shorter = shorter(cache, query);
    let query = shorter.as_ref().unwrap_or(query);
    let Some(page) = copied_page(cache, own, query) else { return run(cache, own, cred, query) };
    debug_assert_eq!(Some(&page), run(cache, own, cred, query).as_ref());
    Some(page)
}

/// Returns a page of a listing that shows nothing delegated. This is a shortcut of [`run`], which would copy each key
/// and value several times.
fn copied_page(cache: &Cache, own: &Records, query: &Query) -> Option<Reply> {
    let Query::ReadDir(list @ ReadDir { attrs: true, .. }) = query else { return None };
    cache
        .inode(list.ino)
        .filter(|dir| !own.holds(list.ino) && dir.kind == Kind::Directory && dir.parent != Ino::NOWHERE)?;
    let (max, (from, _)) = (list.page_len(), list.range());
    let rest = cache.listing_from(&from).find(|rest| rest.is_last || rest.len() > max)?;
    let mut entries = Vec::with_capacity(rest.len().min(max));
    for (cookie, name) in rest.names().take(max) {
        let before = entries.last().map(|entry: &DirEntry| entry.ino);
        let (ino, file) = cache.named(list.ino, name, before).filter(|(ino, _)| !own.holds(*ino))?;
        entries.push(DirEntry { cookie, name: name.clone(), ino, kind: file.kind, attr: Some(file.attr(ino)) });
    }
    Some(Reply::Done(Answer::Listing { entries, end: rest.len() <= max }))
}

fn run(cache: &Cache, own: &Records, cred: &Cred, query: &Query) -> Option<Reply> {
    let records = Known { cache, own, query };
    let mut txn = Txn::new(&records, Stamp::default());
    match query.run(&mut txn, cred) {
        // The kernel may not keep the name yet. The node may give the copy that this takes.
        Ok(Answer::Attr(found))
            if matches!(query, Query::Lookup(_))
                && !own.holds(found.ino)
                && !cache.holds(&Object::Rights(found.ino)) =>
        {
            None
        }
        // Only the leader knows which files without a name may still be opened.
        Err(Stop::Errno(Errno::ESTALE)) if query.subject().is_some_and(|ino| own.holds(ino)) => None,
        outcome => reply_of(outcome),
    }
}

/// Returns the failure of a lookup in a directory that lacks the name. The caller may lack the permission too.
pub(super) fn look_up_in_vain(cred: &Cred, (dir, inode): (Ino, &Inode), name: &Name) -> Option<Reply> {
    let state = Memory([(Key::Inode(dir), Value::Inode(inode.clone()))].into());
    let lookup = Lookup { dir, name: LookupName::Name(name.clone()) };
    reply_of(lookup.run(&mut Txn::new(&state, Stamp::default()), cred))
}

fn reply_of(outcome: Run<Answer>) -> Option<Reply> {
    match outcome {
        Ok(answer) => Some(Reply::Done(answer)),
        Err(Stop::Errno(errno)) => Some(Reply::Failed(errno)),
        Err(Stop::NeedGroups) => Some(Reply::NeedGroups),
        Err(Stop::Fault(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Recording;
    use crate::meta::testing::World;
    use crate::mount::copies::held::Times;
    use crate::types::Cookie;

    fn page(after: Cookie, max: u32) -> Query {
        ReadDir { ino: Ino::ROOT, after, max, attrs: true }.into()
    }

    /// Returns the copies of everything that the answer to a question rests on.
    fn copies_for(world: &World, query: &Query) -> Cache {
        let recording = Recording::new(&world.store);
        query.run(&mut Txn::new(&recording, Stamp::default()), &Cred::ROOT).unwrap();
        let mut cache = Cache::default();
        recording.facts(query).into_iter().for_each(|fact| cache.take(fact, |_| true, usize::MAX, Times::default()));
        cache
    }

    #[test]
    fn the_pages_of_a_long_listing_are_answered_from_its_copies() {
        let mut world = World::new();
        (0..10).for_each(|number| _ = world.file(&format!("f{number}")));
        let held = copies_for(&world, &page(Cookie(0), 7));
        let (mut after, mut pages) = (Cookie(0), Vec::new());
        while let Some(Reply::Done(Answer::Listing { entries, end })) =
            answer(&held, &Records::default(), &Cred::ROOT, &page(after, 3))
        {
            assert!(!end, "three more entries are not known here");
            after = entries.last().unwrap().cookie;
            pages.push(entries.into_iter().map(|entry| entry.name.to_string()).collect::<Vec<_>>());
        }
        // The last entry that is known only shows that there are more.
        assert_eq!(pages, [vec!["f9", "f8", "f7"], vec!["f6", "f5", "f4"], vec!["f3"]]);
        let held = copies_for(&world, &page(after, 7));
        let Some(Reply::Done(Answer::Listing { entries, end })) =
            answer(&held, &Records::default(), &Cred::ROOT, &page(after, 5))
        else {
            panic!("the rest is known");
        };
        assert_eq!((entries.len(), end), (3, true));
    }
}
