//! The copies that this node's mounts have, and those that must come back before an object changes.
//!
//! **The command's own mount** gives back copies of attributes and content like every other mount. But the mount keeps
//! its copies of the names that the command changes. Its kernel is changing these names at this moment, with the
//! directory locked, and could not drop them before the reply. After a rename, a mount that had a copy of the old name
//! has one of the new name. The mount also keeps its copies of owner and mode, because the kernel learns the new ones
//! with the reply.
//!
//! **Peace.** After a recall, no copies of the object are given out for a while. If many mounts change one file, all of
//! them ask for copies of it, and each change would have to wait for these. Only a read for a kernel's page cache gets
//! a copy even then, because the pages need one ([`CopyUse`]).
//!
//! **Listings.** The copies of listed files are noted in ranges ([`listed`]). Such a copy gets an ordinary note when it
//! is about to be recalled, so all rules about recalls know only ordinary notes.
//!
//! Invariants:
//! * every copy that a mount uses is listed in [`Copies`], or the mount's lease is over; a copy may stay listed for a
//!   while after that;
//! * a copy that was asked back is not given to the same mount again before the mount has sent `Returned`.

mod listed;

use crate::limits::COPIES_OF_MOUNT_MAX;
use crate::meta::{Fact, Fault, Query, Record, Store};
use crate::node::io::Conn;
use crate::types::{Ino, Name, Object};
use listed::Listed;
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::ops::RangeInclusive;

/// For this long after a recall, no copies of the object are given out.
const PEACE_US: u64 = 1_000_000;
/// For a directory's attributes, the peace lasts at most this many times as long as the recall took. Every kernel that
/// passes through the directory needs the attributes to check permissions, and gives them back at once. So a program
/// that changes the directory spends at most about a tenth of its time waiting for recalls.
const PEACE_TIMES: u64 = 10;
const PEACE_MIN_US: u64 = 1_000;
/// The most copies given out in all: some hundred megabytes of memory.
const COPIES_MAX: usize = 2_000_000;
/// The most copies of listed files, of one mount and in all. They take 30 bytes each if no two numbers follow each other.
const LISTED_OF_MOUNT_MAX: usize = 3_000_000;
const LISTED_MAX: usize = 4 * LISTED_OF_MOUNT_MAX;
/// The most copies in one recall. The next ones of a directory follow when these have come back.
pub(super) const RECALLED_AT_ONCE: usize = 4_096;

/// The number of listed names that are checked in each tick.
const PRUNED_AT_ONCE: usize = 4_096;

/// The reason for a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum CopyUse {
    /// The copy saves further questions.
    Saves,
    /// The kernel caches the data that comes with the copy, and shows it until the copy is asked back.
    Protects,
}

impl CopyUse {
    pub(super) fn of(query: &Query) -> CopyUse {
        match query {
            Query::ReadLayout(_) => CopyUse::Protects,
            _ => CopyUse::Saves,
        }
    }

    /// Returns how much of a bound such copies may fill. The rest is kept for those that protect pages.
    fn share_of(self, bound: usize) -> usize {
        if self == CopyUse::Saves { bound - bound / 8 } else { bound }
    }
}

/// The copies that mounts have. Each node knows those of its own mounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopiesStatus {
    pub given_out: u64,
    /// The copies that were given out in this term so far.
    pub given: u64,
    pub recalled: u64,
    /// Commands that wait for copies to come back.
    pub waiting: u64,
}

#[derive(Default)]
pub(super) struct Copies {
    /// The mounts that have a copy of each object.
    of: BTreeMap<(Object, Conn), Given>,
    holders: BTreeMap<Conn, Holder>,
    /// Mounts that have no copies any more, and the objects for which `of` may still list them. These mounts get no
    /// copies until the old ones are removed from `of`.
    gone: BTreeMap<Conn, btree_set::IntoIter<Object>>,
    /// The number of copies given out of each file's or directory's objects.
    given_of: BTreeMap<Ino, u32>,
    /// The time until which no copies of an object are given out. All names of a directory share one.
    peace: BTreeMap<Object, u64>,
    /// The number of copies that were given out and asked back in this term so far.
    pub(super) given: u64,
    pub(super) recalled: u64,
}

/// A copy that a mount has.
#[derive(Clone, Copy)]
pub(super) struct Given {
    pub(super) since: u64,
    /// The time at which the copy was recalled, if it was.
    pub(super) asked_back: Option<u64>,
}

/// A mount that may have copies. The mount reported that it had none, when it connected or after its last lease had
/// ended. `has` and `listed` have the copies that it was given since, and a copy may be in both.
#[derive(Default)]
struct Holder {
    has: BTreeSet<Object>,
    listed: Listed,
    /// The end of its lease on this node's clock, or 0 if it has none yet.
    until: u64,
}

impl Holder {
    /// Whether the mount's lease is over, so that it uses none of its copies any more.
    fn is_over(&self, now: u64) -> bool {
        self.until > 0 && self.until <= now
    }
}

impl Copies {
    /// Returns an empty record that continues the counts of this one.
    pub(super) fn none_after(&self) -> Copies {
        Copies { given: self.given, recalled: self.recalled, ..Copies::default() }
    }

    /// Returns the number of copies that mounts have now.
    pub(super) fn given_out(&self) -> u64 {
        self.holders.values().map(|holder| (holder.has.len() + holder.listed.count) as u64).sum()
    }

    pub(super) fn gave_back(&mut self, conn: Conn, objects: &[Object], state: &impl Store) {
        for object in objects {
            if self.asked_back(conn, object) == Some(false) {
                self.remove(conn, object);
            }
            if let Some(holder) = self.holders.get_mut(&conn) {
                // A note that stays costs only a needless recall.
                let _unreadable = holder.listed.remove(object, state);
            }
        }
    }

    /// Notes that an object was delegated or returned. Its peace ends, because a holder's changes need no recalls.
    pub(super) fn changed_hands(&mut self, ino: Ino) {
        Object::all_of(ino).iter().for_each(|all| _ = self.peace.remove(&quiet(&all.start)));
    }

    /// Notes that a directory was returned. Its holder may have deleted names of which it had copies.
    pub(super) fn prune_later(&mut self, dir: Ino) {
        self.holders.values_mut().for_each(|holder| holder.listed.prune_later(dir));
    }

    /// Removes some of the notes about deleted names.
    pub(super) fn prune(&mut self, state: &impl Store) {
        let most = PRUNED_AT_ONCE.div_ceil(self.holders.len().max(1));
        self.holders.values_mut().for_each(|holder| _ = holder.listed.prune(most, state));
    }

    /// Removes copies that were asked back and have come back. Returns the objects of which no copies are left, and how
    /// long each recall took.
    pub(super) fn returned(&mut self, conn: Conn, objects: &[Object], now: u64) -> Vec<(Object, u64)> {
        let mut back = Vec::new();
        for object in objects {
            let Some(asked_back) = self.get(conn, object).and_then(|given| given.asked_back) else { continue };
            self.remove(conn, object);
            if !self.is_given(object) {
                back.push((object.clone(), now - asked_back));
            }
        }
        back
    }

    /// Whether this mount's copy was asked back, if it has one.
    fn asked_back(&self, conn: Conn, object: &Object) -> Option<bool> {
        Some(self.get(conn, object)?.asked_back.is_some())
    }

    fn get(&self, conn: Conn, object: &Object) -> Option<&Given> {
        self.of.get(&(object.clone(), conn))
    }

    fn is_given(&self, object: &Object) -> bool {
        self.holders(object).next().is_some()
    }

    pub(super) fn empty(&mut self, conn: Conn) {
        self.forget(conn);
        self.holders.insert(conn, Holder::default());
    }

    fn remove(&mut self, conn: Conn, object: &Object) {
        if self.of.remove(&(object.clone(), conn)).is_some()
            && let Some(given) = self.given_of.get_mut(&object.ino())
        {
            *given -= 1;
            if *given == 0 {
                self.given_of.remove(&object.ino());
            }
        }
        if let Some(holder) = self.holders.get_mut(&conn) {
            holder.has.remove(object);
        }
    }

    fn forget(&mut self, conn: Conn) {
        if let Some(holder) = self.holders.remove(&conn).filter(|holder| !holder.has.is_empty()) {
            self.gone.insert(conn, holder.has.into_iter());
        }
    }

    /// Removes up to `most` of the copies that mounts in `gone` had. The mount with the fewest comes first, because
    /// a mount gets no new copies until all its old ones are removed.
    fn forget_some(&mut self, mut most: usize) {
        while most > 0
            && let Some((&conn, left)) = self.gone.iter_mut().min_by_key(|(_, left)| left.len())
        {
            let objects = Vec::from_iter(left.take(most));
            if left.len() == 0 {
                self.gone.remove(&conn);
            }
            objects.iter().for_each(|object| self.remove(conn, object));
            most -= objects.len();
        }
    }

    /// Whether the mount uses none of the copies that `of` lists for it.
    pub(super) fn has_nothing(&self, conn: Conn, now: u64) -> bool {
        self.gone.contains_key(&conn) || self.holders.get(&conn).is_none_or(|holder| holder.is_over(now))
    }

    /// Handles the loss of the connection to a mount. The mount may use its copies until its lease is over. If it had
    /// no lease yet, the copies are removed.
    pub(super) fn lost(&mut self, conn: Conn) {
        if self.holders.get(&conn).is_some_and(|h| h.until == 0) {
            self.forget(conn);
        }
    }

    /// Ends the leases that were not renewed. Their copies hold up no command any more, and are removed in steps.
    pub(super) fn expire(&mut self, now: u64, most: usize) {
        let over = self.holders.iter().filter(|(_, holder)| holder.is_over(now)).map(|(conn, _)| *conn);
        over.collect::<Vec<Conn>>().into_iter().for_each(|conn| self.forget(conn));
        self.forget_some(most);
        self.peace.retain(|_, until| *until > now);
    }

    /// Lets the mount use its copies until this time. Returns whether it may have copies at all.
    pub(super) fn renew(&mut self, conn: Conn, until: u64) -> bool {
        let Some(holder) = self.holders.get_mut(&conn) else { return false };
        holder.until = holder.until.max(until);
        true
    }

    /// Gives the mount a copy, if possible. Returns whether it has one.
    pub(super) fn give(&mut self, conn: Conn, object: &Object, use_of_it: CopyUse, now: u64) -> bool {
        let gives = self.may_give(conn, object, use_of_it, now);
        if gives && self.insert(conn, object, now) {
            self.given += 1;
        }
        gives
    }

    /// Gives the mount all three copies of a listed file, if possible. Returns whether it has them.
    pub(super) fn give_file(&mut self, conn: Conn, file: &Fact, now: u64) -> bool {
        let Record::File(entry, _) = &file.record else { return false };
        let gives = file.objects().all(|object| self.may_give(conn, &object, CopyUse::Saves, now))
            && self.holders.values().map(|holder| holder.listed.count).sum::<usize>() < LISTED_MAX;
        let holder = self.holders.get_mut(&conn).filter(|holder| gives && holder.listed.count < LISTED_OF_MOUNT_MAX);
        let Some(holder) = holder else { return false };
        self.given += holder.listed.add(file.object.ino(), entry, now) as u64;
        true
    }

    fn may_give(&self, conn: Conn, object: &Object, use_of_it: CopyUse, now: u64) -> bool {
        let Some(holder) = self.holders.get(&conn) else { return false };
        let peace = use_of_it == CopyUse::Saves && self.peace.get(&quiet(object)).is_some_and(|until| *until > now);
        let is_gone = self.gone.contains_key(&conn);
        let is_full = self.of.len() >= use_of_it.share_of(COPIES_MAX)
            || holder.has.len() >= use_of_it.share_of(COPIES_OF_MOUNT_MAX);
        now < holder.until && !peace && !is_full && !is_gone && self.asked_back(conn, object) != Some(true)
    }

    /// Makes an ordinary note of a copy. Returns whether it is new.
    fn insert(&mut self, conn: Conn, object: &Object, now: u64) -> bool {
        let is_new = self.holders.get_mut(&conn).is_some_and(|holder| holder.has.insert(object.clone()));
        if is_new {
            let given = Given { since: now, asked_back: None };
            self.of.insert((object.clone(), conn), given);
            *self.given_of.entry(object.ino()).or_default() += 1;
        }
        is_new
    }

    /// Gives ordinary notes to the listed copies of these objects. This has to precede [`Self::ask_back`].
    pub(super) fn single_out(&mut self, objects: &[Object], state: &impl Store) -> Result<(), Fault> {
        self.note_singly(|_, holder| {
            let mut listed = Vec::new();
            for object in objects {
                if holder.listed.remove(object, state)? {
                    listed.push(object.clone());
                }
            }
            Ok(listed)
        })
    }

    /// Does the same for all objects of a file or directory, but for no more names than are recalled at once.
    /// The mount `but` keeps its copies.
    pub(super) fn single_out_all_of(&mut self, ino: Ino, but: Option<Conn>, state: &impl Store) -> Result<(), Fault> {
        self.note_singly(|conn, holder| {
            if Some(conn) == but || !holder.listed.has_any_of(ino) {
                return Ok(Vec::new());
            }
            let [.., names] = Object::all_of(ino);
            let noted = holder.has.range(names).take(RECALLED_AT_ONCE).count();
            holder.listed.remove_all_of(ino, RECALLED_AT_ONCE - noted, state)
        })
    }

    fn note_singly(
        &mut self,
        mut take: impl FnMut(Conn, &mut Holder) -> Result<Vec<Object>, Fault>,
    ) -> Result<(), Fault> {
        let mut taken = Vec::new();
        for (conn, holder) in self.holders.iter_mut().filter(|(_, holder)| holder.listed.count > 0) {
            taken.extend(take(*conn, holder)?.into_iter().map(|object| (*conn, object, holder.listed.since)));
        }
        taken.into_iter().for_each(|(conn, object, since)| _ = self.insert(conn, &object, since));
        Ok(())
    }

    /// Whether any mount has a copy of one of this file's or directory's objects.
    pub(super) fn are_given(&self, ino: Ino) -> bool {
        self.given_of.contains_key(&ino) || self.holders.values().any(|holder| holder.listed.has_any_of(ino))
    }

    /// Returns the number of mounts that have a copy of this file's attributes or rights.
    pub(super) fn count_mounts_with(&self, ino: Ino) -> usize {
        let objects = [Object::Whole(ino), Object::Rights(ino)];
        let has =
            |holder: &&Holder| holder.listed.has_any_of(ino) || objects.iter().any(|one| holder.has.contains(one));
        self.holders.values().filter(has).count()
    }

    /// Whether any mount has a copy of a name in this directory.
    pub(super) fn are_names_given(&self, dir: Ino) -> bool {
        let [.., names] = Object::all_of(dir);
        self.holders.values().any(|holder| holder.listed.has_names_in(dir))
            || self.of.range((names.start, Conn(0))..(names.end, Conn(0))).next().is_some()
    }

    /// Returns this file's or directory's objects of which mounts have copies, but no more than are recalled at once.
    pub(super) fn given_objects(&self, ino: Ino) -> Vec<Object> {
        let listed = self.noted(Some(ino)).take(RECALLED_AT_ONCE);
        let mut given: Vec<Object> = listed.map(|((object, _), _)| object.clone()).collect();
        given.dedup();
        given
    }

    /// Returns the objects of these files and directories of which other mounts have copies, but no more than are
    /// recalled at once.
    pub(super) fn given_to_others(&self, inos: &[Ino], than: Option<Conn>) -> Vec<Object> {
        let given = inos.iter().filter(|ino| self.given_of.contains_key(ino));
        let listed = given.flat_map(|ino| self.noted(Some(*ino))).filter(|((_, conn), _)| Some(*conn) != than);
        listed.take(RECALLED_AT_ONCE).map(|((object, _), _)| object.clone()).collect()
    }

    /// Whether other mounts have copies of these files and directories.
    pub(super) fn are_shared(&self, inos: &[Ino], than: Option<Conn>) -> bool {
        let mut others = self.holders.iter().filter(|(conn, holder)| Some(**conn) != than && holder.listed.count > 0);
        others.any(|(_, holder)| inos.iter().any(|ino| holder.listed.has_any_of(*ino)))
            || !self.given_to_others(inos, than).is_empty()
    }

    /// Whether another mount still uses a copy of this object that was asked back.
    pub(super) fn is_coming_back(&self, object: &Object, than: Option<Conn>, now: u64) -> bool {
        let mut others = self.holders(object).filter(|(conn, _)| Some(*conn) != than);
        others.any(|(conn, given)| given.asked_back.is_some() && !self.has_nothing(conn, now))
    }

    /// Removes from the object's list the mounts whose copies are no longer valid.
    fn forget_who_has_nothing(&mut self, object: &Object, now: u64) {
        let holders = self.holders(object).map(|(conn, _)| conn);
        let over: Vec<Conn> = holders.filter(|conn| self.has_nothing(*conn, now)).collect();
        over.into_iter().for_each(|conn| self.remove(conn, object));
    }

    /// Recalls the copies that must come back before these objects change. Returns the mounts that have such copies,
    /// each with those that were not recalled before.
    pub(super) fn ask_back(&mut self, objects: &[Object], by: Option<Conn>, now: u64) -> BTreeMap<Conn, Vec<Object>> {
        self.ask_back_unless(objects, |object, conn| keeps(object, conn, by), now)
    }

    /// Does the same for all copies but those that `stays` names.
    pub(super) fn ask_back_unless(
        &mut self,
        objects: &[Object],
        stays: impl Fn(&Object, Conn) -> bool,
        now: u64,
    ) -> BTreeMap<Conn, Vec<Object>> {
        let mut asked: BTreeMap<Conn, Vec<Object>> = BTreeMap::new();
        let has_departed = !self.gone.is_empty() || self.holders.values().any(|holder| holder.is_over(now));
        for object in objects {
            if has_departed {
                self.forget_who_has_nothing(object, now);
            }
            for ((_, conn), given) in self.of.range_mut(all_of(object)) {
                if !stays(object, *conn) {
                    let new = given.asked_back.is_none();
                    given.asked_back.get_or_insert(now);
                    let list = asked.entry(*conn).or_default();
                    if new {
                        list.push(object.clone());
                        self.recalled += 1;
                        self.peace.insert(quiet(object), now + PEACE_US);
                    }
                }
            }
        }
        asked
    }

    /// Gives the mount copies of all these names, if it had a copy of one of them. After a rename, its kernel still has
    /// the entry, under the new name.
    pub(super) fn share_names(&mut self, objects: &[Object], by: Option<Conn>, now: u64) {
        let Some(conn) = by.filter(|conn| !self.gone.contains_key(conn)) else { return };
        let names = objects.iter().filter(|object| matches!(object, Object::Entry(..)));
        if names.clone().any(|name| self.get(conn, name).is_some()) {
            for name in names {
                self.given += u64::from(self.insert(conn, name, now));
            }
        }
    }

    /// Ends the peace of a directory's attributes early, after [`PEACE_TIMES`] times as long as the recall took.
    pub(super) fn shorten_peace(&mut self, object: &Object, took: u64, now: u64) {
        if let Some(peace) = self.peace.get_mut(&quiet(object)) {
            *peace = (*peace).min(now + PEACE_MIN_US.max(took * PEACE_TIMES));
        }
    }

    /// Returns the mounts that have a copy of this object.
    pub(super) fn holders(&self, object: &Object) -> impl Iterator<Item = (Conn, &Given)> {
        self.of.range(all_of(object)).map(|((_, conn), given)| (*conn, given))
    }

    /// Returns the copies that mounts may use: of one file's or directory's objects, or all of them.
    pub(super) fn in_use(
        &self,
        of: Option<Ino>,
        state: &impl Store,
        now: u64,
    ) -> impl Iterator<Item = (Object, Conn, Given)> {
        let noted = self.noted(of).map(|((object, conn), given)| (object.clone(), *conn, *given));
        let listed = self.holders.iter().flat_map(move |(conn, Holder { has, listed, .. })| {
            let given = Given { since: listed.since, asked_back: None };
            listed.objects(of, state).filter(|object| !has.contains(object)).map(move |object| (object, *conn, given))
        });
        noted.chain(listed).filter(move |(_, conn, _)| !self.has_nothing(*conn, now))
    }

    /// Returns the ordinary notes of one file's or directory's objects, or all of them.
    fn noted(&self, of: Option<Ino>) -> impl Iterator<Item = (&(Object, Conn), &Given)> {
        let parts = match of {
            Some(ino) => Object::all_of(ino).to_vec(),
            None => vec![Object::Whole(Ino(0))..Object::all_names(Ino(u64::MAX))],
        };
        parts.into_iter().flat_map(|part| self.of.range((part.start, Conn(0))..(part.end, Conn(0))))
    }
}

/// Returns the keys of all copies of an object.
fn all_of(object: &Object) -> RangeInclusive<(Object, Conn)> {
    (object.clone(), Conn(0))..=(object.clone(), Conn(u64::MAX))
}

/// Whether a mount keeps its copy of an object that changes by a command of the mount `by`.
fn keeps(object: &Object, conn: Conn, by: Option<Conn>) -> bool {
    !matches!(object, Object::Whole(_)) && by == Some(conn)
}

/// Returns the key under which `peace` has an object. All names of a directory share one.
fn quiet(object: &Object) -> Object {
    match object {
        Object::Entry(dir, _) => Object::Entry(*dir, Name::first()),
        object => object.clone(),
    }
}

#[cfg(test)]
mod tests;
