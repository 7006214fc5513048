use crate::meta::locks::{self, FileLock, InTheWay, LockKind, LockOwner, WaitingLock};
use crate::meta::{Answer, Key, Run, Step, Store, Txn, Value};
use crate::types::{Cred, Errno, Ino};
use serde::{Deserialize, Serialize};

/// Locks a range of an object for an owner in the sending session. If another lock is in the way, the answer is
/// `LockedBy`; with a ticket, the answer is `Queued`, and the request waits for its turn. If waiting would cause a
/// deadlock between processes, the answer is EDEADLK.
///
/// As documented in flock(2), a new `flock` first releases the old one of the same open file. So two programs that both
/// turn a shared lock into an exclusive one do not wait for each other, but a refused program has lost its old lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    pub ino: Ino,
    pub owner: u64,
    pub kind: LockKind,
    pub pid: u32,
    pub start: u64,
    /// The last byte, included.
    pub end: u64,
    pub exclusive: bool,
    /// A number chosen by the mount if the caller is willing to wait. With this number, the mount asks about the
    /// waiting request or cancels it.
    pub ticket: Option<u64>,
}

impl Step for Lock {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        txn.inode(self.ino)?;
        if txn.are_locks_elsewhere(self.ino) {
            return Ok(Answer::Delegated(self.ino));
        }
        let lock = FileLock {
            exclusive: self.exclusive,
            pid: self.pid,
            ..range(txn, self.owner, self.kind, self.start, self.end)?
        };
        locks::must_not_be_broken(txn, self.ino)?;
        let mut locks = locks::load(txn, self.ino)?;
        let before = locks.len();
        if let Some(ticket) = self.ticket {
            locks.withdraw(lock.by, ticket);
        }
        if self.kind == LockKind::Flock {
            locks.let_go(&lock);
        }
        let answer = match (locks.held_against(&lock).copied(), self.ticket) {
            (None, _) => {
                locks.hold(lock);
                Answer::Done
            }
            (held, None) => Answer::LockedBy(held),
            (_, Some(ticket)) => {
                if locks::would_deadlock(txn, &locks, &lock)? {
                    return Err(Errno::EDEADLK.into());
                }
                locks.waiting.push(WaitingLock { lock, ticket });
                Answer::Queued
            }
        };
        // The new lock may have replaced a stronger one, so others may succeed now.
        locks.grant();
        if locks.grew_too_long(before) {
            return Err(Errno::ENOLCK.into());
        }
        locks::store(txn, self.ino, locks)?;
        Ok(answer)
    }
}

/// Releases all locks of an owner in a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unlock {
    pub ino: Ino,
    pub owner: u64,
    pub kind: LockKind,
    pub start: u64,
    /// The last byte, included.
    pub end: u64,
}

impl Step for Unlock {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let range = range(txn, self.owner, self.kind, self.start, self.end)?;
        let mut locks = locks::load(txn, self.ino)?;
        let before = locks.len();
        locks.let_go(&range);
        // Releasing the middle of a lock leaves two locks.
        if locks.grew_too_long(before) {
            return Err(Errno::ENOLCK.into());
        }
        locks.grant();
        locks::store(txn, self.ino, locks)?;
        Ok(Answer::Done)
    }
}

/// Cancels a waiting request. The answer is `Queued` if the request was still waiting, `Done` if the lock had been
/// granted before, and EIO if the session's locks on the object were broken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelLock {
    pub ino: Ino,
    pub owner: u64,
    pub ticket: u64,
}

impl Step for CancelLock {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let by = owner(txn, self.owner)?;
        // After a break, the request is gone from the queue although it was not granted.
        locks::must_not_be_broken(txn, self.ino)?;
        let mut locks = locks::load(txn, self.ino)?;
        if !locks.withdraw(by, self.ticket) {
            return Ok(Answer::Done);
        }
        locks::store(txn, self.ino, locks)?;
        Ok(Answer::Queued)
    }
}

/// Returns the first lock that conflicts with an `fcntl` lock on this range, if any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLock {
    pub ino: Ino,
    pub by: LockOwner,
    pub start: u64,
    /// The last byte, included.
    pub end: u64,
    /// Whether the tested lock would be exclusive. `None` asks for the first lock that the owner itself holds in the
    /// range.
    pub exclusive: Option<bool>,
}

impl Step for GetLock {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        // A question that reads the inode of a delegated object waits for the return, and so for the holder's locks.
        txn.find_inode(self.ino)?;
        let (by, kind, start, end) = (self.by, LockKind::Process, self.start, self.end);
        let lock = FileLock { by, kind, pid: 0, start, end, exclusive: self.exclusive.unwrap_or(false) };
        let locks = locks::load(txn, self.ino)?;
        let found = if self.exclusive.is_some() { locks.held_against(&lock) } else { locks.own_within(&lock) };
        Ok(Answer::LockedBy(found.copied()))
    }
}

/// Returns whether a lock request still waits. The answer is `WaitsFor` with the lock in its way, `Done` if the request
/// no longer waits, and EIO if the session's locks on the object were broken. The answer is `Queued` if no lock is in
/// the way, but the request has not been granted yet. The mount then requests the lock again.
///
/// The requests of an ended session have left the queue without their locks. Its mount may not know of the end yet, so
/// it gets `Queued` too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitsLock {
    pub ino: Ino,
    pub by: LockOwner,
    pub ticket: u64,
}

impl Step for AwaitsLock {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        if locks::is_broken(txn, self.by.session, self.ino)? {
            return Err(Errno::EIO.into());
        }
        let locks = locks::load(txn, self.ino)?;
        let Some(awaited) = locks.awaited(self.by, self.ticket) else {
            let is_alive = txn.get(&Key::Session(self.by.session))?.is_some();
            return Ok(if is_alive { Answer::Done } else { Answer::Queued });
        };
        let Some(lock) = locks.held_against(awaited).copied() else { return Ok(Answer::Queued) };
        let client = match txn.get(&Key::Session(lock.by.session))? {
            Some(Value::Session(session)) => session.client,
            _ => String::new(),
        };
        Ok(Answer::WaitsFor(InTheWay { lock, client }))
    }
}

/// Returns the owner with this number in the session that sent the command.
fn owner<S: Store + ?Sized>(txn: &Txn<'_, S>, owner: u64) -> Run<LockOwner> {
    Ok(LockOwner { session: txn.session.ok_or(Errno::EPERM)?, owner })
}

/// Returns a command's range as a shared lock of this owner.
fn range<S: Store + ?Sized>(txn: &Txn<'_, S>, number: u64, kind: LockKind, start: u64, end: u64) -> Run<FileLock> {
    match start <= end {
        true => Ok(FileLock { by: owner(txn, number)?, kind, pid: 0, start, end, exclusive: false }),
        false => Err(Errno::EINVAL.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{ENDED_LOCKS_MAX, LOCKS_MAX};
    use crate::meta::locks::{FileLocks, end_session};
    use crate::meta::testing::{World, fails};
    use crate::types::SessionId;
    use LockKind::{Flock, OpenFile, Process, Unknown};

    fn lock(ino: Ino, owner: u64, ticket: Option<u64>) -> Lock {
        Lock { ino, owner, kind: Process, pid: 7, start: 0, end: u64::MAX, exclusive: true, ticket }
    }

    fn open_session(world: &mut World, session: u64) -> SessionId {
        let opened = crate::meta::Session::new("here:/mnt".into(), session, world.now);
        world.store.0.insert(Key::Session(SessionId(session)), Value::Session(opened));
        SessionId(session)
    }

    fn as_session(world: &mut World, session: u64, op: impl Into<crate::meta::Op>) -> Run<Answer> {
        world.session = Some(open_session(world, session));
        world.run(&Cred::ROOT, op)
    }

    fn by(session: u64, owner: u64) -> LockOwner {
        LockOwner { session: SessionId(session), owner }
    }

    fn is_refused(answer: Run<Answer>) -> bool {
        matches!(answer, Ok(Answer::LockedBy(Some(_))))
    }

    #[test]
    fn a_lock_passes_to_the_next_waiter_when_its_session_ends() {
        let mut world = World::new();
        let ino = world.file("f");
        assert_eq!(as_session(&mut world, 1, lock(ino, 1, None)), Ok(Answer::Done));
        assert!(is_refused(as_session(&mut world, 2, lock(ino, 1, None))));
        assert_eq!(as_session(&mut world, 2, lock(ino, 1, Some(5))), Ok(Answer::Queued));
        let by = by(2, 1);
        let ask = AwaitsLock { ino, by, ticket: 5 };
        match world.ask(&Cred::ROOT, ask.clone()) {
            Ok(Answer::WaitsFor(InTheWay { lock, client })) => {
                assert_eq!((lock.by.session, lock.pid, client.as_str()), (SessionId(1), 7, "here:/mnt"));
            }
            other => panic!("{other:?}"),
        }
        world.change(|txn| end_session(txn, SessionId(1)));
        assert_eq!(world.ask(&Cred::ROOT, ask), Ok(Answer::Done));
        let free = GetLock { ino, by: LockOwner { owner: 9, ..by }, start: 3, end: 3, exclusive: Some(false) };
        match world.ask(&Cred::ROOT, free) {
            Ok(Answer::LockedBy(Some(lock))) => assert_eq!(lock.by, by),
            other => panic!("{other:?}"),
        }
        let unlock = Unlock { ino, owner: 1, kind: Process, start: 0, end: u64::MAX };
        assert_eq!(as_session(&mut world, 2, unlock), Ok(Answer::Done));
        let is_of_locks = |key: &&Key| matches!(key, Key::Locks(_) | Key::LockUse(..) | Key::LockWait(..));
        assert_eq!(world.store.0.keys().filter(is_of_locks).count(), 0, "nothing is left");
    }

    #[test]
    fn processes_that_wait_in_a_circle_are_refused_over_several_files() {
        let mut world = World::new();
        let (f, g, h) = (world.file("f"), world.file("g"), world.file("h"));
        for (session, ino) in [(1, f), (2, g), (3, h)] {
            assert_eq!(as_session(&mut world, session, lock(ino, 1, None)), Ok(Answer::Done));
        }
        assert_eq!(as_session(&mut world, 1, lock(g, 1, Some(1))), Ok(Answer::Queued));
        assert_eq!(as_session(&mut world, 2, lock(h, 1, Some(1))), Ok(Answer::Queued));
        assert_eq!(as_session(&mut world, 3, lock(f, 1, Some(1))), fails(Errno::EDEADLK));
        // Another owner in the same session may wait, because nobody waits for its locks.
        assert_eq!(as_session(&mut world, 3, lock(f, 2, Some(1))), Ok(Answer::Queued));
    }

    #[test]
    fn open_files_may_wait_in_a_circle() {
        let mut world = World::new();
        let (f, g) = (world.file("f"), world.file("g"));
        for (kind, owner) in [(OpenFile, 1), (Flock, 3)] {
            for (ino, owner) in [(f, owner), (g, owner + 1)] {
                assert_eq!(as_session(&mut world, 1, Lock { kind, ..lock(ino, owner, None) }), Ok(Answer::Done));
            }
            for (ino, owner) in [(g, owner), (f, owner + 1)] {
                let waits = Lock { kind, ..lock(ino, owner, Some(owner)) };
                assert_eq!(as_session(&mut world, 1, waits), Ok(Answer::Queued));
            }
        }
        // A lock of unknown kind may belong to a process, so it is checked for deadlocks: no other program could end
        // such a wait.
        let unknown = |ino, owner, ticket| Lock { kind: Unknown, ..lock(ino, owner, ticket) };
        let (h, i) = (world.file("h"), world.file("i"));
        for (ino, owner) in [(h, 5), (i, 6)] {
            assert_eq!(as_session(&mut world, 1, unknown(ino, owner, None)), Ok(Answer::Done));
        }
        assert_eq!(as_session(&mut world, 1, unknown(i, 5, Some(5))), Ok(Answer::Queued));
        assert_eq!(as_session(&mut world, 1, unknown(h, 6, Some(6))), fails(Errno::EDEADLK));
    }

    #[test]
    fn changing_an_flock_releases_the_old_one_first() {
        let mut world = World::new();
        let ino = world.file("f");
        let flock = |exclusive, owner, ticket| Lock { kind: Flock, exclusive, ..lock(ino, owner, ticket) };
        for owner in [1, 2] {
            assert_eq!(as_session(&mut world, 1, flock(false, owner, None)), Ok(Answer::Done));
        }
        assert!(is_refused(as_session(&mut world, 1, flock(true, 1, None))), "the other one has it");
        assert_eq!(as_session(&mut world, 1, flock(true, 2, None)), Ok(Answer::Done), "and is alone now");
        assert_eq!(as_session(&mut world, 1, flock(true, 1, Some(5))), Ok(Answer::Queued));
        assert_eq!(
            as_session(&mut world, 1, flock(false, 2, None)),
            Ok(Answer::Done),
            "a lock can always be downgraded"
        );
        assert_eq!(as_session(&mut world, 1, flock(false, 3, None)), Ok(Answer::Done));
        assert_eq!(as_session(&mut world, 1, flock(true, 2, Some(6))), Ok(Answer::Queued));
        let end = Unlock { ino, owner: 3, kind: Flock, start: 0, end: u64::MAX };
        assert_eq!(as_session(&mut world, 1, end), Ok(Answer::Done));
        assert_eq!(world.ask(&Cred::ROOT, AwaitsLock { ino, by: by(1, 1), ticket: 5 }), Ok(Answer::Done));
    }

    #[test]
    fn a_repeated_request_waits_only_once() {
        let mut world = World::new();
        let ino = world.file("f");
        assert_eq!(as_session(&mut world, 1, lock(ino, 1, None)), Ok(Answer::Done));
        for _ in 0..2 {
            assert_eq!(as_session(&mut world, 1, lock(ino, 2, Some(1))), Ok(Answer::Queued));
        }
        let cancel = CancelLock { ino, owner: 2, ticket: 1 };
        assert_eq!(as_session(&mut world, 1, cancel.clone()), Ok(Answer::Queued));
        assert_eq!(as_session(&mut world, 1, cancel), Ok(Answer::Done));
    }

    #[test]
    fn an_owner_can_ask_for_its_own_lock() {
        let mut world = World::new();
        let ino = world.file("f");
        let held = Lock { kind: OpenFile, start: 3, end: 6, ..lock(ino, 1, None) };
        assert_eq!(as_session(&mut world, 1, held), Ok(Answer::Done));
        for (owner, found) in [(1, true), (2, false)] {
            let get = GetLock { ino, by: by(1, owner), start: 0, end: 9, exclusive: None };
            let answer = world.ask(&Cred::ROOT, get).unwrap();
            assert_eq!(matches!(answer, Answer::LockedBy(Some(FileLock { start: 3, end: 6, .. }))), found);
        }
    }

    /// A file on which owner 1 of session 1 holds `many` locks, one on every second byte.
    fn full_of_locks(world: &mut World, name: &str, many: usize) -> Ino {
        let ino = world.file(name);
        open_session(world, 1);
        let held = |at| FileLock { by: by(1, 1), kind: Process, pid: 7, start: 2 * at, end: 2 * at, exclusive: true };
        let locks = FileLocks { held: (0..many as u64).map(held).collect(), waiting: Vec::new() };
        world.change(|txn| locks::store(txn, ino, locks));
        ino
    }

    #[test]
    fn a_file_takes_a_limited_number_of_locks() {
        let mut world = World::new();
        let ino = full_of_locks(&mut world, "f", LOCKS_MAX);
        let byte = |at| Lock { start: at, end: at, ..lock(ino, 1, None) };
        let one_more = 2 * LOCKS_MAX as u64;
        assert_eq!(as_session(&mut world, 1, byte(one_more)), fails(Errno::ENOLCK));
        assert_eq!(as_session(&mut world, 1, byte(4)), Ok(Answer::Done), "it has that one");
        let all = Unlock { ino, owner: 1, kind: Process, start: 0, end: u64::MAX };
        assert_eq!(as_session(&mut world, 1, all), Ok(Answer::Done));
        assert_eq!(as_session(&mut world, 1, byte(one_more)), Ok(Answer::Done));
    }

    #[test]
    fn the_locks_of_a_session_that_has_very_many_end_in_steps() {
        let mut world = World::new();
        for name in ["f", "g", "h", "i", "j"] {
            full_of_locks(&mut world, name, ENDED_LOCKS_MAX / 2);
        }
        let mut left = Vec::new();
        for _ in 0..3 {
            let files = world.store.0.keys().filter(|key| matches!(key, Key::Locks(_))).count();
            left.push((files, world.store.0.contains_key(&Key::EndedSession(SessionId(1)))));
            world.change(|txn| end_session(txn, SessionId(1)));
        }
        assert_eq!(left, [(5, false), (3, true), (1, true)]);
        assert!(world.store.0.keys().all(|key| !matches!(key, Key::Locks(_) | Key::EndedSession(_))));
    }

    #[test]
    fn a_step_applies_only_a_few_changes_of_a_long_table() {
        let mut world = World::new();
        let ino = full_of_locks(&mut world, "f", LOCKS_MAX);
        world.session = Some(SessionId(1));
        let unlock = Unlock { ino, owner: 1, kind: Process, start: 0, end: 0 };
        let keys = world.change(|txn| unlock.run(txn, &Cred::ROOT).map(|_| txn.keys()));
        assert!(crate::limits::STEP_KEYS_MAX / keys < 50, "{keys} keys");
    }
}
