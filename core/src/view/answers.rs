//! Answers questions from the view, and names the facts that an answer rests on.

use super::scan::Scan;
use super::{View, listed};
use crate::meta::ops::{Lookup, LookupName};
use crate::meta::{Answer, Fact, Fault, Key, Query, Recording, Run, Step, Stop, Store, Txn, Value};
use crate::replicas::room_for_all;
use crate::session::Reply;
use crate::types::{Cred, Errno, Ino, SessionId, Space, Stamp, Version};
use std::cell::RefCell;

/// The view as one session sees it during one question. The state may be out of date for delegated objects. So an
/// answer counts only if it met none of another session, and the session's own ones have [`Version::DELEGATED`].
pub(crate) struct Asking<'v> {
    view: &'v View,
    session: Option<SessionId>,
    foreign: RefCell<Vec<Ino>>,
    /// Only a listing with attributes has a scan. Without inodes to read, a scan would cost more than it saves.
    scan: RefCell<Option<Scan>>,
}

/// The reason why a question has no answer yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Blocked {
    /// Other sessions must return these objects first.
    Delegated(Vec<Ino>),
    /// A file handle names a number that another session has reserved. The object may be in that session's journal.
    Reserved,
}

impl<'v> Asking<'v> {
    pub(crate) fn new(view: &'v View, session: Option<SessionId>) -> Asking<'v> {
        Asking { view, session, foreign: RefCell::default(), scan: RefCell::default() }
    }

    /// Returns the answer. `keys` counts the keys that were read.
    pub(crate) fn answer(self, cred: &Cred, query: &Query, keys: &mut usize) -> Result<Reply, Blocked> {
        self.answer_from(&self, cred, query, keys)
    }

    /// Returns the answer and the facts that it rests on.
    pub(crate) fn with_facts(
        self,
        cred: &Cred,
        query: &Query,
        keys: &mut usize,
    ) -> Result<(Reply, Vec<Fact>), Blocked> {
        let recording = Recording::new(&self);
        Ok((self.answer_from(&recording, cred, query, keys)?, recording.facts(query)))
    }

    /// Returns the answer and its facts, or `None` if the answer also rests on something that tokens and copies do not
    /// protect.
    pub(crate) fn with_all_facts(self, cred: &Cred, query: &Query, keys: &mut usize) -> Option<(Reply, Vec<Fact>)> {
        let recording = Recording::new(&self);
        let reply = self.answer_from(&recording, cred, query, keys).ok()?;
        recording.is_all_of_objects().then(|| (reply, recording.facts(query)))
    }

    fn answer_from(&self, store: &impl Store, cred: &Cred, query: &Query, keys: &mut usize) -> Result<Reply, Blocked> {
        self.scan.replace(matches!(query, Query::ReadDir(list) if list.attrs).then(Scan::default));
        let mut txn = Txn::new(store, Stamp::default());
        let outcome = run(self.view, &mut txn, cred, query);
        *keys += txn.keys();
        let foreign = self.foreign.take();
        if !foreign.is_empty() {
            return Err(Blocked::Delegated(foreign));
        }
        // An object of another session would have been noted above, if the state had it.
        if let Query::Lookup(Lookup { dir: ino, name: LookupName::Dot }) = query
            && self.view.delegations.holder(*ino).is_some_and(|holder| Some(holder) != self.session)
        {
            return Err(Blocked::Reserved);
        }
        Ok(reply_of(outcome, self.view))
    }
}

/// Only inodes are watched, because every question reads an object's inode before anything else of it.
impl Store for Asking<'_> {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        let mut value = self.scan.borrow_mut().as_mut().and_then(|scan| scan.take(key));
        if value.is_none() {
            value = self.view.get(key)?;
        }
        if let (Key::Inode(ino), Some(Value::Inode(inode))) = (key, &mut value) {
            match self.view.delegations.holder(*ino) {
                None => {}
                holder if holder == self.session => inode.version = Version::DELEGATED,
                Some(_) => self.foreign.borrow_mut().push(*ino),
            }
        }
        Ok(value)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        let found = self.view.range(from, to, max)?;
        if let (Key::Listing(..), Some(scan)) = (from, &mut *self.scan.borrow_mut()) {
            *scan = Scan::of(&found, self.view)?;
        }
        Ok(found)
    }
}

fn run<S: Store + ?Sized>(view: &View, txn: &mut Txn<'_, S>, cred: &Cred, query: &Query) -> Run<Answer> {
    match query {
        Query::Open(open) if view.can_be_opened(open.ino) => open.run_though_unlinked(txn, cred),
        query => query.run(txn, cred),
    }
}

/// Returns the amount of file data that the disks of all nodes can keep, without the nodes that are being removed.
pub(crate) fn disks_together(view: &View) -> Space {
    room_for_all(&disks_that_stay(view))
}

fn disks_that_stay(view: &View) -> Vec<Space> {
    let staying = listed(view).ok().flatten().map(|members| members.staying()).unwrap_or_default();
    staying.iter().filter_map(|node| view.spaces.get(node).copied()).collect()
}

fn reply_of(outcome: Run<Answer>, view: &View) -> Reply {
    match outcome {
        Ok(Answer::StatFs(mut stat)) => {
            let room = disks_together(view);
            stat.total = room.total;
            stat.free = room.free;
            Reply::Done(Answer::StatFs(stat))
        }
        Ok(answer) => Reply::Done(answer),
        Err(Stop::Errno(errno)) => Reply::Failed(errno),
        Err(Stop::NeedGroups) => Reply::NeedGroups,
        // The state store could not be read. The store itself has reported the error, and stops the node.
        Err(Stop::Fault(_)) => Reply::Failed(Errno::EIO),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::ReadDir;
    use crate::meta::testing::World;
    use crate::types::Cookie;
    use crate::view::testing::Watched;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    #[test]
    fn a_listing_of_neighbours_takes_few_searches_and_has_the_same_facts() {
        let mut world = World::new();
        (0..1_000).for_each(|number| _ = world.file(&format!("f{number}")));
        let query = Query::from(ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 1_000, attrs: true });
        let plain = Recording::new(&world.store);
        let answer = query.run(&mut Txn::new(&plain, Stamp::default()), &Cred::ROOT).unwrap();

        let base = Arc::new(Watched { state: world.store.clone(), ..Watched::default() });
        let scanned = Asking::new(&View::new(base.clone()), None).with_facts(&Cred::ROOT, &query, &mut 0);
        assert_eq!(scanned, Ok((Reply::Done(answer), plain.facts(&query))));
        assert!(base.reads.load(Ordering::Relaxed) < 50, "{:?} searches", base.reads);
    }
}
