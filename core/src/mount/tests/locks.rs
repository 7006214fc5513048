//! Situations that could keep a lock for ever.

mod lost;

use super::*;
use crate::limits::FILE_SIZE_MAX;
use crate::meta::locks::{FileLock, InTheWay, LockOwner};
use std::assert_matches;

impl Script {
    fn open(&mut self) -> Handle {
        self.call(Call::Open { ino: Ino(5), read: true, write: true, exec: false });
        self.answer_question(Reply::Done(Answer::Attr(attr(5))));
        match self.outcomes().pop() {
            Some((_, Ok(Done::Opened { handle, .. }))) => handle,
            other => panic!("{other:?}"),
        }
    }

    /// Has the node reply that a request for a lock is in the queue.
    fn queued(&mut self, number: u64) {
        self.says(ToMount::Replies(vec![(number, Reply::Done(Answer::Queued))]));
    }

    /// Asks for a lock with the session's first command, and returns the call, which waits in the queue.
    fn queue_for_lock(&mut self) -> CallId {
        let call = self.call(lock(1, true));
        self.queued(1);
        self.out.clear();
        call
    }

    /// Returns a mount, and a call that still waits for a lock after another thread has closed the file.
    fn waiting_after_a_close() -> (Script, CallId) {
        let mut s = Script::connected();
        s.open();
        let waits = s.queue_for_lock();
        s.call(closes(1));
        s.done(2);
        s.out.clear();
        (s, waits)
    }

    fn commands(&mut self) -> Vec<Op> {
        let commands = |m| if let ToNode::Commands(commands) = m { commands } else { Vec::new() };
        self.told().into_iter().flat_map(commands).map(|c| c.op).collect()
    }
}

#[test]
fn a_call_that_times_out_before_its_place_in_the_queue_is_certain_takes_it_back() {
    let mut s = Script::connected();
    s.mount.hearing.patience = Patience::soft(3_000_000);
    let call = s.call(lock(1, true));
    s.out.clear();
    s.wait(3_100_000);
    let told = std::mem::take(&mut s.out);
    assert!(told.iter().any(|o| matches!(o, Output::Slow(Slow { gives_up: true, .. }))));
    s.out = told;
    let cancel = |op: &Op| matches!(op, Op::CancelLock(cancel) if cancel.ticket == call.0);
    let out = s.out.clone();
    assert!(s.commands().iter().any(cancel));
    s.out = out;
    assert_eq!(s.outcomes(), [(call, Err(Errno::ETIMEDOUT))]);
}

#[test]
fn a_lock_that_came_after_another_thread_closed_the_file_ends_with_the_next_close() {
    let (mut s, waits) = Script::waiting_after_a_close();
    s.says(ToMount::LockCame { ticket: waits.0 });
    s.answer_question(Reply::Done(Answer::Done));
    assert_eq!(s.outcomes(), [(waits, Ok(Done::Nothing))]);
    s.call(closes(1));
    assert_matches!(s.commands()[..], [Op::Unlock(_)]);
}

/// The call that the kernel's FLUSH becomes when a process closes the file.
fn closes(owner: u64) -> Call {
    Call::Unlock { ino: Ino(5), owner, kind: LockKind::Process, start: 0, end: u64::MAX }
}

fn lock_of(kind: LockKind, owner: u64, handle: Handle) -> Call {
    let (ino, pid, start, end) = (Ino(5), 1, 0, FILE_SIZE_MAX);
    Call::Lock { ino, handle, owner, kind, pid, start, end, exclusive: true, wait: false }
}

impl Script {
    /// Locks the file for an owner through an open file, and has the node grant that.
    fn lock(&mut self, kind: LockKind, owner: u64, handle: Handle) {
        self.call(lock_of(kind, owner, handle));
        let number = self.numbers()[0].0;
        self.done(number);
        self.out.clear();
    }

    /// The owners whose locks are given back.
    fn given_back(&mut self) -> Vec<(u64, LockKind)> {
        let unlock = |op| if let Op::Unlock(unlock) = op { (unlock.owner, unlock.kind) } else { panic!("{op:?}") };
        self.commands().into_iter().map(unlock).collect()
    }
}

#[test]
fn a_lock_ends_with_its_open_file_though_others_have_the_file_open() {
    let mut s = Script::connected();
    let (one, other) = (s.open(), s.open());
    for kind in [LockKind::Flock, LockKind::OpenFile, LockKind::Unknown] {
        s.lock(kind, 10, one);
    }
    s.lock(LockKind::OpenFile, 11, other);
    s.call(closes(1));
    assert_eq!(s.given_back(), [], "a process closed its descriptor, and had no locks of its own");
    s.call(Call::Release(one));
    let all = [LockKind::Flock, LockKind::OpenFile, LockKind::Unknown].map(|kind| (10, kind));
    assert_eq!(s.given_back(), all);
    s.call(Call::Release(other));
    assert_eq!(s.given_back(), [(11, LockKind::OpenFile)]);
}

#[test]
fn a_lock_of_the_whole_mount_ends_with_the_last_open_file() {
    let mut s = Script::connected();
    let (one, other) = (s.open(), s.open());
    s.lock(LockKind::Process, 10, Handle::LAST);
    s.call(Call::Release(other));
    assert_eq!(s.given_back(), []);
    s.call(Call::Release(one));
    assert_eq!(s.given_back(), [(10, LockKind::Process)]);
}

#[test]
fn a_processs_locks_end_when_it_closes_any_descriptor_of_the_file() {
    let mut s = Script::connected();
    let (one, other) = (s.open(), s.open());
    s.lock(LockKind::Process, 1, one);
    s.lock(LockKind::Process, 2, other);
    s.call(closes(1));
    assert_eq!(s.given_back(), [(1, LockKind::Process)]);
    s.call(Call::Release(one));
    assert_eq!(s.given_back(), []);
    // A thread closed the descriptor through which another one was just locking, so nothing more is heard of the
    // process.
    s.call(Call::Release(other));
    assert_eq!(s.given_back(), [(2, LockKind::Process)]);
}

/// The kernel reports a release after `close` has returned. By then it may have given the owner's number to the next
/// open file.
#[test]
fn a_late_release_does_not_end_the_lock_of_the_next_open_file() {
    let mut s = Script::connected();
    let (old, new) = (s.open(), s.open());
    s.lock(LockKind::Flock, 10, old);
    s.lock(LockKind::Flock, 10, new);
    s.call(Call::Release(old));
    assert_eq!(s.given_back(), []);
    s.call(Call::Release(new));
    assert_eq!(s.given_back(), [(10, LockKind::Flock)]);
}

#[test]
fn the_next_open_file_does_not_inherit_the_ranges_of_a_closed_one() {
    let mut s = Script::connected();
    let (old, new) = (s.open(), s.open());
    s.lock(LockKind::OpenFile, 10, old);
    s.call(lock_of(LockKind::OpenFile, 10, new));
    assert_matches!(s.commands()[..], [Op::Unlock(_), Op::Lock(_)]);
    (2..=3).for_each(|number| s.done(number));
    s.call(lock_of(LockKind::OpenFile, 10, new));
    assert_matches!(s.commands()[..], [Op::Lock(_)], "a further range of the same file");
    s.call(Call::Release(old));
    assert_eq!(s.given_back(), []);
    s.call(Call::Release(new));
    assert_eq!(s.given_back(), [(10, LockKind::OpenFile)]);
}

#[test]
fn refused_and_returned_locks_cost_nothing_at_the_close() {
    let mut s = Script::connected();
    let handle = s.open();
    let refused = s.call(lock_of(LockKind::Flock, 10, handle));
    let by = LockOwner { session: SessionId(8), owner: 3 };
    let held = FileLock { by, kind: LockKind::Flock, pid: 7, start: 0, end: 9, exclusive: true };
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::LockedBy(Some(held))))]));
    assert_eq!(s.outcomes(), [(refused, Err(Errno::EAGAIN))]);
    s.lock(LockKind::OpenFile, 10, handle);
    let unlock = Call::Unlock { ino: Ino(5), owner: 10, kind: LockKind::OpenFile, start: 0, end: FILE_SIZE_MAX };
    s.call(unlock);
    assert_eq!(s.given_back(), [(10, LockKind::OpenFile)]);
    s.call(Call::Release(handle));
    assert_eq!(s.given_back(), []);
}

#[test]
fn a_lock_that_is_free_and_was_given_to_nobody_is_asked_for_again() {
    let mut s = Script::connected();
    let call = s.queue_for_lock();
    s.wait(1_000_000);
    s.answer_question(Reply::Done(Answer::Queued));
    assert_matches!(&s.commands()[..], [Op::Lock(lock)] if lock.ticket == Some(call.0));
    s.done(2);
    assert_eq!(s.outcomes(), [(call, Ok(Done::Nothing))]);
}

#[test]
fn a_process_is_named_only_where_it_is_on_this_mount_and_has_the_lock_itself() {
    let mut s = Script::connected();
    for (session, kind, pid) in
        [(1, LockKind::Process, 7), (1, LockKind::OpenFile, 0), (8, LockKind::Process, 0), (1, LockKind::Unknown, 7)]
    {
        let get = s.call(Call::GetLock { ino: Ino(5), owner: 1, start: 0, end: 9, exclusive: Some(true) });
        let by = LockOwner { session: SessionId(session), owner: 3 };
        let held = FileLock { by, kind, pid: 7, start: 0, end: 9, exclusive: true };
        s.answer_question(Reply::Done(Answer::LockedBy(Some(held))));
        let told = Answer::LockedBy(Some(FileLock { pid, ..held }));
        assert_eq!(s.outcomes(), [(get, Ok(Done::Answer(told)))]);
    }
}

#[test]
fn hints_that_come_faster_than_answers_do_not_keep_the_answer_away() {
    let mut s = Script::connected();
    let call = s.queue_for_lock();
    for _ in 0..5 {
        s.says(ToMount::LockCame { ticket: call.0 });
    }
    let ids = s.asked();
    assert_eq!(ids.len(), 1, "one question at a time");
    // The answer may be older than the last hint, so the mount asks again.
    let by = LockOwner { session: SessionId(8), owner: 3 };
    let lock = FileLock { by, kind: LockKind::Process, pid: 7, start: 0, end: 9, exclusive: true };
    let waits = Answer::WaitsFor(InTheWay { lock, client: "other:/mnt".into() });
    s.says(ToMount::Answer { id: ids[0], reply: Reply::Done(waits), facts: Vec::new() });
    let again = s.asked();
    s.says(ToMount::LockCame { ticket: call.0 });
    s.out.clear();
    s.says(ToMount::Answer { id: again[0], reply: Reply::Done(Answer::Done), facts: Vec::new() });
    assert_eq!(s.outcomes(), [(call, Ok(Done::Nothing))]);
}

#[test]
fn a_long_wait_for_a_lock_says_who_has_it() {
    let mut s = Script::connected();
    s.queue_for_lock();
    let by = LockOwner { session: SessionId(8), owner: 3 };
    let held = FileLock { by, kind: LockKind::Process, pid: 77, start: 0, end: 9, exclusive: true };
    let slow = |s: &mut Script| {
        let slow = |o| if let Output::Slow(slow) = o { Some(slow.waits_for) } else { None };
        let out = std::mem::take(&mut s.out);
        s.out = out.clone();
        out.into_iter().find_map(slow)
    };
    let mut said = Vec::new();
    for seconds in [1, 30, 1] {
        s.wait(seconds * 1_000_000);
        said.extend(slow(&mut s));
        let Some(&id) = s.asked().first() else { continue };
        let waits = Answer::WaitsFor(InTheWay { lock: held, client: "other:/mnt".into() });
        s.says(ToMount::Answer { id, reply: Reply::Done(waits), facts: Vec::new() });
    }
    assert_eq!(said, ["a lock that process 77 on other:/mnt has held for 30 s at least"]);
    s.give(Input::Unlinked);
    s.wait(30_000_000);
    assert_eq!(slow(&mut s).as_deref(), Some("a node that can be reached"), "the last report on the lock is outdated");
}

#[test]
fn a_signal_ends_the_wait_for_a_file_that_is_delegated_to_another_mount() {
    let mut s = Script::connected();
    let call = s.call(lock(1, true));
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Delegated(Ino(5))))]));
    s.give(Input::Interrupt { call });
    assert_eq!(s.outcomes(), [(call, Err(Errno::EINTR))]);
}

#[test]
fn a_lock_that_timed_out_after_another_thread_closed_the_file_ends_with_the_next_close() {
    let mut s = Script::connected();
    s.mount.hearing.patience = Patience::soft(3_000_000);
    s.call(lock(1, false));
    s.call(closes(1));
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Delegated(Ino(5)))), (2, Reply::Done(Answer::Done))]));
    s.wait(3_100_000);
    s.out.clear();
    s.call(closes(1));
    assert_matches!(s.commands()[..], [Op::Unlock(_)]);
}

impl Script {
    /// Returns a mount whose window is full, and the call of a release that waits behind it.
    fn with_unsent_release() -> (Script, CallId) {
        let mut s = Script::connected();
        s.lock(LockKind::Process, 1, Handle(0));
        (0..SESSION_WINDOW).for_each(|_| _ = s.unlink());
        let release = s.call(closes(1));
        assert!(s.commands().iter().all(|op| matches!(op, Op::Unlink(_))));
        (s, release)
    }
}

#[test]
fn a_release_that_timed_out_is_sent_all_the_same() {
    let (mut s, release) = Script::with_unsent_release();
    s.mount.hearing.patience = Patience::soft(3_000_000);
    s.wait(3_100_000);
    assert!(s.outcomes().contains(&(release, Err(Errno::ETIMEDOUT))));
    s.done(2);
    assert_matches!(s.commands()[..], [Op::Unlock(_)]);
}

#[test]
fn a_lock_that_timed_out_is_released_even_if_a_later_one_was_refused() {
    let mut s = Script::connected();
    s.mount.hearing.patience = Patience::soft(3_000_000);
    s.call(lock(1, false));
    s.wait(3_100_000);
    s.done(1);
    s.call(lock(1, false));
    s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::LockedBy(None)))]));
    s.out.clear();
    s.call(closes(1));
    assert_matches!(s.commands()[..], [Op::Unlock(_)]);
}
