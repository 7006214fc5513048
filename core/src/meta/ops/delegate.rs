//! The beginning and the end of [delegations](crate::meta::delegation).

use crate::limits::{DELEGATED_AT_ONCE, NAME_MAX, RESERVED_AT_ONCE};
use crate::meta::delegation::{Records, encode};
use crate::meta::locks::FileLocks;
use crate::meta::{Answer, Inode, Key, Run, Step, Store, Txn, Value, locks};
use crate::types::{Cred, Errno, Ino, Kind, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::Range;

/// Reserves [`RESERVED_AT_ONCE`] inode numbers. Objects with these numbers are delegated from their beginning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reserve {}

impl Step for Reserve {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let mut volume = txn.volume()?;
        let first = volume.next_ino;
        volume.next_ino = Ino(first.0 + RESERVED_AT_ONCE);
        txn.change_held(|held| held.add(first.0..volume.next_ino.0))?;
        txn.put(Key::Volume, Value::Volume(volume));
        Ok(Answer::Reserved(first))
    }
}

/// Delegates existing objects to the session, as far as they are free and small. The answer has their records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegate {
    pub inos: Vec<Ino>,
}

impl Step for Delegate {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let (mut records, mut granted, mut room) = (Records::new(), Vec::new(), DELEGATED_AT_ONCE);
        let session = txn.session.ok_or(Errno::EPERM)?;
        // As a rule, two searches show that none of the objects has locks.
        let may_have_locks = locks::are_any_within(txn, session, self.span())?;
        for &ino in BTreeSet::from_iter(&self.inos) {
            let Some(inode) = free(txn, ino)? else { continue };
            if may_have_locks && locks::is_broken(txn, session, ino)? {
                continue;
            }
            let names = if inode.kind == Kind::Directory { inode.size as usize } else { 0 };
            let Some(left) = room.checked_sub(names) else { continue };
            room = left;
            granted.push(ino.0);
            records.push((Key::Inode(ino), Some(Value::Inode(inode))));
            if names > 0 {
                let (from, to) = (Key::Entry(ino, Name::first()), Key::Entry(Ino(ino.0 + 1), Name::first()));
                records.extend(txn.range(&from, &to, names)?.into_iter().map(|(key, entry)| (key, Some(entry))));
            }
            let locks = if may_have_locks { locks::load(txn, ino)? } else { FileLocks::default() };
            if txn.delegates_locks && locks.are_all_of(session) && locks.len() <= room {
                room -= locks.len();
                records.push((Key::Locks(ino), Some(Value::Locks(locks))));
            }
        }
        txn.change_held(|held| granted.into_iter().for_each(|ino| held.add(ino..ino + 1)))?;
        Ok(Answer::Records { answer: Box::new(Answer::Done), records: encode(&records)? })
    }
}

impl Delegate {
    /// Returns the numbers from the first object to the last one.
    fn span(&self) -> Range<Ino> {
        let numbers = || self.inos.iter().map(|ino| ino.0);
        Ino(numbers().min().unwrap_or(0))..Ino(numbers().max().map_or(0, |last| last.saturating_add(1)))
    }
}

/// Delegates a directory of any size to the session, if it is free. The answer has its inode and none of its names. The
/// holder lists them before it changes anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegateLarge {
    pub dir: Ino,
}

impl Step for DelegateLarge {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let Some(inode) = free(txn, self.dir)?.filter(|inode| inode.kind == Kind::Directory) else {
            return Ok(Answer::Done);
        };
        if locks::is_broken(txn, txn.session.ok_or(Errno::EPERM)?, self.dir)? {
            return Ok(Answer::Done);
        }
        txn.change_held(|held| _ = held.insert(self.dir))?;
        let records = encode(&vec![(Key::Inode(self.dir), Some(Value::Inode(inode)))])?;
        Ok(Answer::Records { answer: Box::new(Answer::Done), records })
    }
}

/// Returns an object if it can be delegated, apart from broken locks. The root cannot, because every path of every mount
/// leads through it.
fn free<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino) -> Run<Option<Inode>> {
    if ino == Ino::ROOT || txn.holder(ino).is_some() {
        return Ok(None);
    }
    Ok(txn.find_inode(ino)?.filter(|inode| inode.nlink > 0 && inode.covers == 0 && inode.target.len() <= NAME_MAX))
}

/// Ends the session's delegations of these objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Return {
    pub dirs: Vec<Ino>,
    pub others: Vec<Ino>,
}

impl Step for Return {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        txn.change_held(|held| self.dirs.iter().chain(&self.others).for_each(|ino| _ = held.remove(*ino)))?;
        Ok(Answer::Done)
    }
}

/// Does nothing, and has the mount repeat its command. A node puts this in place of a command that holds up a return.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiveWay {}

impl Step for GiveWay {
    fn run<S: Store + ?Sized>(&self, _txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        Ok(Answer::Unfinished)
    }
}

/// Asks for the [`Terms`](crate::meta::Terms) of the session's delegations, which renews its lease on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetTerms {}

impl Step for GetTerms {
    /// Fails, because the terms do not follow from the state. The leader answers this question itself.
    fn run<S: Store + ?Sized>(&self, _txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        Err(Errno::EAGAIN.into())
    }
}
