//! Locks in the replicated state: an object's locks with their index, the end of a session, and broken locks.

use super::lock::LockKind;
use super::table::FileLocks;
use crate::limits::ENDED_LOCKS_MAX;
use crate::meta::{Key, Run, Store, Txn, Value};
use crate::types::{Errno, Ino, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Returns the index keys that lead from sessions and owners to these locks.
pub(in crate::meta) fn index(locks: &FileLocks, ino: Ino) -> BTreeMap<Key, Value> {
    let waiting = || locks.waiting.iter().map(|w| &w.lock);
    let sessions = locks.held.iter().chain(waiting()).map(|lock| lock.by.session);
    let uses = sessions.map(|session| (Key::LockUse(session, ino), Value::LockUse));
    let ranges = waiting().filter(|lock| lock.kind != LockKind::Flock);
    let waits = ranges.map(|lock| (Key::LockWait(lock.by.session, lock.by.owner, ino), Value::LockWait));
    uses.chain(waits).collect()
}

pub(in crate::meta) fn load<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino) -> Run<FileLocks> {
    match txn.get(&Key::Locks(ino))? {
        Some(Value::Locks(locks)) => Ok(locks),
        Some(_) => Err(Errno::EIO.into()),
        None => Ok(FileLocks::default()),
    }
}

/// Stores an object's locks, and updates their index.
pub(in crate::meta) fn store<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, locks: FileLocks) -> Run<()> {
    txn.count(locks.extra_keys());
    let old = load(txn, ino)?;
    if old == locks {
        return Ok(());
    }
    let (before, after) = (index(&old, ino), index(&locks, ino));
    for key in before.keys().filter(|key| !after.contains_key(key)) {
        txn.delete(key.clone());
    }
    for (key, value) in after.into_iter().filter(|(key, _)| !before.contains_key(key)) {
        txn.put(key, value);
    }
    match locks.len() {
        0 => txn.delete(Key::Locks(ino)),
        _ => txn.put(Key::Locks(ino), Value::Locks(locks)),
    }
    Ok(())
}

/// Returns the index keys of a session's remaining locks, and its marks for broken locks.
fn left_of<S: Store + ?Sized>(txn: &Txn<'_, S>, session: SessionId, max: usize) -> Run<Vec<(Key, Value)>> {
    let (used, broken) = (|ino| Key::LockUse(session, ino), |ino| Key::LocksBroken(session, ino));
    let mut left = txn.range(&used(Ino(0)), &used(Ino(u64::MAX)), max)?;
    left.extend(txn.range(&broken(Ino(0)), &broken(Ino(u64::MAX)), max)?);
    Ok(left)
}

/// Releases the locks of a session that ended, and its waiting requests. Waiting requests of other sessions then get
/// the locks. One step handles a limited number of locks; if more remain, a mark keeps the session for the next step.
pub(crate) fn end_session<S: Store + ?Sized>(txn: &mut Txn<'_, S>, session: SessionId) -> Run<()> {
    let mut looked_at = 0;
    for (key, _) in left_of(txn, session, ENDED_LOCKS_MAX)? {
        if looked_at >= ENDED_LOCKS_MAX {
            break;
        }
        looked_at += 1;
        let Key::LockUse(_, ino) = key else {
            txn.delete(key);
            continue;
        };
        let mut locks = load(txn, ino)?;
        looked_at += locks.len();
        locks.forget(&BTreeSet::from([session]));
        store(txn, ino, locks)?;
    }
    match left_of(txn, session, 1)?.is_empty() {
        true => txn.delete(Key::EndedSession(session)),
        false => txn.put(Key::EndedSession(session), Value::EndedSession),
    }
    Ok(())
}

/// Whether a session's locks on an object were broken, and its mount has not reported since that nobody there has the
/// object open.
pub(in crate::meta) fn is_broken<S: Store + ?Sized>(txn: &Txn<'_, S>, session: SessionId, ino: Ino) -> Run<bool> {
    Ok(txn.get(&Key::LocksBroken(session, ino))?.is_some())
}

/// Whether any object with these numbers has locks, or had the session's locks broken.
pub(in crate::meta) fn are_any_within<S: Store + ?Sized>(
    txn: &Txn<'_, S>,
    session: SessionId,
    inos: Range<Ino>,
) -> Run<bool> {
    let has_any = |from, to| txn.range(&from, &to, 1).map(|found| !found.is_empty());
    Ok(has_any(Key::Locks(inos.start), Key::Locks(inos.end))?
        || has_any(Key::LocksBroken(session, inos.start), Key::LocksBroken(session, inos.end))?)
}

/// Fails with EIO if the session that sent the command had its locks on this object broken.
pub(in crate::meta) fn must_not_be_broken<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino) -> Run<()> {
    match txn.session {
        Some(session) if is_broken(txn, session, ino)? => Err(Errno::EIO.into()),
        _ => Ok(()),
    }
}
