//! # Checks that locks exclude conflicting programs, and no others
//!
//! A program certainly holds a lock from the return of the call that took it until the beginning of a call that may
//! release it. Two conflicting locks must never be certainly held at the same time. The program possibly holds the lock
//! from the beginning of the first call until the return of the second one. A refused request must have met a lock that
//! was possibly held. `flock` and `fcntl` locks never conflict. The `fcntl` locks of a process and those of its open
//! file have different owners.
//!
//! If the session ended meanwhile or the lock was broken, the program cannot know until when it held the lock. Such a
//! lock counts as certainly held at no time.

use super::history::{Act, History, LockId, Record, Saw};
use baton_core::meta::locks::LockKind;
use baton_core::types::Errno;
use std::collections::BTreeMap;

/// A process, or its open file.
type Owner = (u64, LockKind);

struct Held {
    owner: Owner,
    exclusive: bool,
    /// The time of certain possession (`from`, `to`), and of possible possession (`began`, `ended`).
    from: u64,
    to: u64,
    began: u64,
    ended: u64,
    /// The end of the call that asked for the lock.
    returned: u64,
}

/// Locks with the same scope can conflict: all `flock`s, or all `fcntl` locks of one range.
type Scope = (bool, u8);

fn scope(lock: LockId) -> Scope {
    (lock.kind == LockKind::Flock, lock.range)
}

#[derive(Default)]
struct Locks {
    now: BTreeMap<(u64, LockId), Held>,
    /// Locks that end because their file was closed. The close returns before the locks are released. The client's next
    /// answered lock request shows that they are.
    released: Vec<(u64, LockId, Held)>,
    over: BTreeMap<Scope, Vec<Held>>,
}

impl Locks {
    /// Removes the locks that a client's call ends. If `surely` is set, they were certainly held until the call began.
    /// Otherwise they count as certainly held at no time.
    fn take(&mut self, record: &Record, surely: bool, ends: impl Fn(LockId) -> bool) -> Vec<(u64, LockId, Held)> {
        let is_over = |(client, lock): &(u64, LockId)| *client == record.client && ends(*lock);
        let over: Vec<(u64, LockId)> = self.now.keys().filter(|key| is_over(key)).copied().collect();
        let taken = over.into_iter().filter_map(|key| Some((key, self.now.remove(&key)?)));
        let ended = |held: Held| Held { to: if surely { held.to.min(record.began) } else { held.from }, ..held };
        taken.map(|((client, lock), held)| (client, lock, ended(held))).collect()
    }

    /// Ends locks. They were possibly held until the call returned.
    fn end(&mut self, record: &Record, surely: bool, ends: impl Fn(LockId) -> bool) {
        for (_, lock, held) in self.take(record, surely, ends) {
            self.over.entry(scope(lock)).or_default().push(Held { ended: record.ended, ..held });
        }
    }

    fn hold(&mut self, record: &Record, lock: LockId, exclusive: bool, from: u64) {
        let (owner, began) = ((record.client, lock.kind), record.began);
        let held = Held { owner, exclusive, from, to: u64::MAX, began, ended: u64::MAX, returned: record.ended };
        self.now.insert((record.client, lock), held);
    }

    /// Handles a call. The calls of each client come in the order in which they began.
    fn learn(&mut self, record: &Record) {
        let surely = record.saw != Saw::Nothing;
        match &record.act {
            // The signal may have come before or after the release of the old `flock`.
            Act::Lock { lock, .. } if lock.kind == LockKind::Flock && record.saw == Saw::Failed(Errno::EINTR) => {
                self.answered(record);
                if let Some(old) = self.now.get_mut(&(record.client, *lock)) {
                    old.to = old.to.min(record.began);
                }
            }
            Act::Lock { lock, exclusive, .. } => {
                self.answered(record);
                // A refused request changes nothing, except that an `flock` first releases the old one.
                if record.saw == Saw::Done || !surely || lock.kind == LockKind::Flock {
                    self.end(record, surely, |id| id == *lock);
                }
                match record.saw {
                    Saw::Done => self.hold(record, *lock, *exclusive, record.ended),
                    // The session had ended, perhaps long before; or the lock was granted, but the program does not
                    // know it.
                    Saw::Nothing => self.hold(record, *lock, *exclusive, u64::MAX),
                    _ => {}
                }
            }
            Act::Unlock { lock } => self.end(record, surely, |id| id == *lock),
            Act::Flush => self.end(record, surely, |id| id.kind == LockKind::Process),
            Act::ReleaseLocked => {
                let released = self.take(record, surely, |_| true);
                self.released.extend(released);
            }
            Act::LocksLost | Act::Fenced => {
                let waits = |held: &Held| record.act == Act::Fenced && held.returned > record.ended;
                let own = self.now.iter().filter(|((client, _), held)| *client == record.client && waits(held));
                let awaited = Vec::from_iter(own.map(|((_, lock), _)| *lock));
                self.end(record, false, |lock| !awaited.contains(&lock));
                // The session may have ended before the program released them.
                let released = self.released.iter_mut().filter(|(by, ..)| *by == record.client);
                released.for_each(|(.., held)| held.to = held.from);
                self.answered(record);
            }
            _ => {}
        }
    }

    fn answered(&mut self, record: &Record) {
        if record.is_open() {
            return;
        }
        let (theirs, others) =
            std::mem::take(&mut self.released).into_iter().partition(|(by, ..)| *by == record.client);
        self.released = others;
        let theirs: Vec<(u64, LockId, Held)> = theirs;
        for (_, lock, held) in theirs {
            self.over.entry(scope(lock)).or_default().push(Held { ended: record.ended, ..held });
        }
    }

    /// Returns all locks. The end of the last ones is unknown, because their mounts died.
    fn finish(mut self) -> BTreeMap<Scope, Vec<Held>> {
        let left = self.now.into_iter().map(|((_, lock), held)| (lock, Held { to: held.from, ..held }));
        for (lock, held) in left.chain(self.released.into_iter().map(|(_, lock, held)| (lock, held))) {
            self.over.entry(scope(lock)).or_default().push(held);
        }
        self.over
    }
}

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut locks = Locks::default();
    history.records.iter().for_each(|record| locks.learn(record));
    let mut held = locks.finish();
    for held in held.values_mut() {
        held.sort_by_key(|lock| lock.from);
        exclude(held)?;
    }
    history.records.iter().try_for_each(|record| is_refused_with_reason(record, &held))
}

fn exclude(held: &[Held]) -> Result<(), String> {
    for (at, lock) in held.iter().enumerate() {
        let later =
            held[at + 1..].iter().take_while(|other| other.from < lock.to).filter(|other| other.from < other.to);
        if let Some(other) = later.filter(|o| o.owner != lock.owner).find(|o| o.exclusive || lock.exclusive) {
            return Err(format!(
                "clients {:?} and {:?} both hold a lock from {} us on, one of them exclusively",
                lock.owner, other.owner, other.from
            ));
        }
    }
    Ok(())
}

fn is_refused_with_reason(record: &Record, held: &BTreeMap<Scope, Vec<Held>>) -> Result<(), String> {
    let (Act::Lock { lock, exclusive, .. }, Saw::Failed(Errno::EAGAIN)) = (&record.act, &record.saw) else {
        return Ok(());
    };
    let in_the_way = |other: &Held| {
        let others = other.owner != (record.client, lock.kind) && (other.exclusive || *exclusive);
        others && other.began <= record.ended && record.began <= other.ended
    };
    match held.get(&scope(*lock)).is_some_and(|held| held.iter().any(in_the_way)) {
        true => Ok(()),
        false => Err(format!("client {} was refused {lock:?} at {} us, which nobody had", record.client, record.began)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANGE: LockId = LockId { kind: LockKind::Process, range: 1 };

    fn lock(lock: LockId, exclusive: bool) -> Act {
        Act::Lock { lock, exclusive, wait: true }
    }

    fn call(history: &mut History, client: u64, began: u64, ended: u64, act: Act, saw: Saw) {
        let entry = history.begin(client, began, act);
        history.end(entry, ended, saw);
    }

    #[test]
    fn two_holders_are_seen() {
        let mut history = History::default();
        let unlock = || Act::Unlock { lock: RANGE };
        for (client, began, ended, act) in [
            (1, 0, 10, lock(RANGE, false)),
            (2, 0, 20, lock(RANGE, false)),
            (1, 30, 40, unlock()),
            (2, 50, 60, unlock()),
            (1, 35, 55, lock(RANGE, true)),
            (4, 40, 60, lock(LockId { kind: LockKind::Flock, range: 0 }, true)),
            (1, 90, 95, Act::Flush),
        ] {
            call(&mut history, client, began, ended, act, Saw::Done);
        }
        assert_eq!(check(&history), Ok(()));
        call(&mut history, 3, 60, 70, lock(LockId { kind: LockKind::OpenFile, ..RANGE }, false), Saw::Done);
        call(&mut history, 3, 80, 85, Act::ReleaseLocked, Saw::Done);
        assert!(check(&history).is_err());
    }

    #[test]
    fn a_lost_lock_is_not_held_even_if_its_file_was_closed_since() {
        let mut history = History::default();
        call(&mut history, 1, 0, 10, lock(RANGE, true), Saw::Done);
        call(&mut history, 2, 15, 20, lock(RANGE, true), Saw::Done);
        call(&mut history, 2, 25, 26, Act::Unlock { lock: RANGE }, Saw::Done);
        call(&mut history, 1, 30, 31, Act::ReleaseLocked, Saw::Done);
        assert!(check(&history).is_err());
        call(&mut history, 1, 40, 40, Act::LocksLost, Saw::Done);
        assert_eq!(check(&history), Ok(()));
    }

    /// Seed 11139 with `--ahead --copies`.
    #[test]
    fn an_interrupted_conversion_may_keep_the_old_flock_until_it_is_unlocked() {
        let flock = LockId { kind: LockKind::Flock, range: 0 };
        let mut history = History::default();
        call(&mut history, 1, 0, 10, lock(flock, true), Saw::Done);
        call(&mut history, 1, 20, 30, lock(flock, false), Saw::Failed(Errno::EINTR));
        call(&mut history, 2, 40, 45, lock(flock, false), Saw::Failed(Errno::EAGAIN));
        call(&mut history, 1, 50, 55, Act::Unlock { lock: flock }, Saw::Done);
        assert_eq!(check(&history), Ok(()));
        call(&mut history, 2, 60, 65, lock(flock, false), Saw::Failed(Errno::EAGAIN));
        assert!(check(&history).is_err());
    }

    /// Seeds 21498 and 23851 with `--ahead --copies`.
    #[test]
    fn a_lock_that_is_granted_in_the_next_session_is_held() {
        for (granted, is_held) in [(10, false), (30, true)] {
            let mut history = History::default();
            call(&mut history, 1, 0, granted, lock(RANGE, true), Saw::Done);
            call(&mut history, 1, 20, 20, Act::Fenced, Saw::Done);
            call(&mut history, 2, 40, 50, lock(RANGE, true), Saw::Failed(Errno::EAGAIN));
            assert_eq!(check(&history).is_ok(), is_held);
        }
    }

    #[test]
    fn a_refusal_for_nothing_is_seen() {
        let mut history = History::default();
        let refused = Saw::Failed(Errno::EAGAIN);
        call(&mut history, 1, 10, 20, lock(RANGE, true), Saw::Done);
        call(&mut history, 1, 30, 40, Act::Unlock { lock: RANGE }, Saw::Done);
        call(&mut history, 2, 40, 50, lock(RANGE, false), refused.clone());
        assert_eq!(check(&history), Ok(()), "it may have come before the other one gave it back");
        let flock = LockId { kind: LockKind::Flock, range: 0 };
        call(&mut history, 2, 15, 25, lock(flock, true), refused);
        assert!(check(&history).is_err(), "an fcntl lock is not in the way of an flock");
    }
}
