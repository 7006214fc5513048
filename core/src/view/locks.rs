//! Lists of all locks, to be shown to people. While the state is read, the node's machine cannot change it. A long list
//! is therefore read in parts, and each part shows the state at another moment.

use super::Reader;
use crate::limits::LOCKED_AT_ONCE;
use crate::meta::locks::{FileLock, FileLocks};
use crate::meta::{Fault, Key, Value};
use crate::types::{Ino, SessionId};
use std::collections::BTreeMap;

/// The number of marks of broken locks that are read at once. Marks are short keys without values.
const MARKS_AT_ONCE: usize = 1_024;

/// A lock on a file, and the mount whose program holds it or waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRow {
    pub ino: Ino,
    pub lock: FileLock,
    pub client: String,
    pub waits: bool,
}

/// A session that may not write to a file because its locks there were broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenRow {
    pub ino: Ino,
    pub session: SessionId,
    pub client: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockList {
    pub locks: Vec<LockRow>,
    pub broken: Vec<BrokenRow>,
    /// There are more locks than the caller asked for.
    pub more: bool,
}

/// A cache of the mounts' names. Each session's record is read only once, because it may be large.
pub struct Clients<'r> {
    reader: &'r Reader,
    known: BTreeMap<SessionId, String>,
}

impl Clients<'_> {
    pub fn of(&mut self, session: SessionId) -> Result<String, Fault> {
        if let Some(name) = self.known.get(&session) {
            return Ok(name.clone());
        }
        let name = match self.reader.with_state(|state| state.get(&Key::Session(session)))? {
            Some(Value::Session(session)) => session.client,
            _ => String::new(),
        };
        self.known.insert(session, name.clone());
        Ok(name)
    }

    /// Returns the held locks of an object, and then its waiting requests.
    fn rows(&mut self, ino: Ino, locks: &FileLocks) -> impl Iterator<Item = Result<LockRow, Fault>> {
        let waiting = locks.waiting.iter().map(|waiting| (waiting.lock, true));
        let all = locks.held.iter().map(|lock| (*lock, false)).chain(waiting);
        all.map(move |(lock, waits)| Ok(LockRow { ino, lock, client: self.of(lock.by.session)?, waits }))
    }
}

impl Reader {
    pub fn clients(&self) -> Clients<'_> {
        Clients { reader: self, known: BTreeMap::new() }
    }

    /// Returns at most `max` locks, and at most `max` marks of broken ones.
    pub fn locks(&self, max: usize) -> Result<LockList, Fault> {
        let (mut clients, mut list) = (self.clients(), LockList::default());
        let (from, to) = (Key::LocksBroken(SessionId(0), Ino(0)), Key::LocksBroken(SessionId(u64::MAX), Ino(0)));
        self.walk(from, &to, MARKS_AT_ONCE, |key, _| {
            if let Key::LocksBroken(session, ino) = key {
                list.broken.push(BrokenRow { ino, session, client: clients.of(session)? });
            }
            Ok(list.broken.len() < max)
        })?;
        self.walk(Key::Locks(Ino(0)), &Key::Locks(Ino(u64::MAX)), LOCKED_AT_ONCE, |key, value| {
            let (Key::Locks(ino), Value::Locks(locks)) = (key, value) else { return Ok(true) };
            for row in clients.rows(ino, &locks) {
                list.more = list.locks.len() == max;
                if list.more {
                    return Ok(false);
                }
                list.locks.push(row?);
            }
            Ok(true)
        })?;
        Ok(list)
    }

    /// Returns all locks on one object.
    pub fn locks_on(&self, ino: Ino) -> Result<Vec<LockRow>, Fault> {
        match self.with_state(|state| state.get(&Key::Locks(ino)))? {
            Some(Value::Locks(locks)) => self.clients().rows(ino, &locks).collect(),
            _ => Ok(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::locks::{LockKind, LockOwner, WaitingLock};
    use crate::session::Session;
    use crate::types::Stamp;
    use crate::view::Shared;
    use crate::view::testing::Watched;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    #[test]
    fn a_long_list_of_locks_is_read_in_parts_and_each_session_once() {
        const FILES: u64 = 1_000;
        const EACH: u64 = 5;
        let lock = |owner: u64| FileLock {
            by: LockOwner { session: SessionId(owner % 3), owner },
            kind: LockKind::Flock,
            pid: 7,
            start: 0,
            end: u64::MAX,
            exclusive: false,
        };
        let mut watched = Watched::default();
        for ino in (2..2 + FILES).map(Ino) {
            let (held, waits) = ((0..EACH).map(lock).collect(), lock(ino.0 * 3 + 1));
            let waiting = vec![WaitingLock { lock: waits, ticket: 1 }];
            watched.state.0.insert(Key::Locks(ino), Value::Locks(FileLocks { held, waiting }));
        }
        watched.state.0.insert(Key::LocksBroken(SessionId(2), Ino(5)), Value::LocksBroken);
        for id in 0..3 {
            let session = Session::new(format!("host{id}:/mnt"), id, Stamp::default());
            watched.state.0.insert(Key::Session(SessionId(id)), Value::Session(session));
        }
        let watched = Arc::new(watched);
        let reader = Reader(Shared::new(watched.clone(), (1, 1)));
        let list = reader.locks(usize::MAX).unwrap();
        assert_eq!((list.locks.len() as u64, list.more), (FILES * (EACH + 1), false));
        assert!(list.locks.is_sorted_by_key(|row| (row.ino, row.waits)));
        assert_eq!(list.locks.iter().filter(|row| row.waits && row.client == "host1:/mnt").count() as u64, FILES);
        let broken = BrokenRow { ino: Ino(5), session: SessionId(2), client: "host2:/mnt".into() };
        assert_eq!(list.broken, [broken]);
        let most = (LOCKED_AT_ONCE + 1) * EACH as usize;
        assert!(watched.most.load(Ordering::Relaxed) <= most, "{:?} locks were read at once", watched.most);
        assert_eq!(watched.sessions.load(Ordering::Relaxed), 3);
        let few = reader.locks(7).unwrap();
        assert_eq!((few.locks.len(), few.more), (7, true));
        assert_eq!(reader.locks_on(Ino(2)).unwrap(), list.locks[..=EACH as usize]);
        assert_eq!(reader.locks_on(Ino(1)).unwrap(), []);
    }
}
