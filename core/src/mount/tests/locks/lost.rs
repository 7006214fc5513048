//! Locks that end with their session or that an operator breaks. No program may go on as if it still had them.

use super::*;
use crate::meta::ops::{ForgetBroken, Link};

/// A standby waits for the lock of the active program, perhaps with a timeout.
#[test]
fn a_program_that_has_only_waited_for_a_lock_loses_nothing_with_the_session() {
    for end in [None, Some(Errno::EINTR), Some(Errno::ETIMEDOUT)] {
        let mut s = Script::connected();
        s.mount.hearing.patience = Patience::soft(3_000_000);
        s.open();
        let call = s.queue_for_lock();
        if let Some(errno) = end {
            if errno == Errno::EINTR {
                s.give(Input::Interrupt { call })
            } else {
                s.wait(3_100_000)
            }
            s.queued(2);
            assert_eq!(s.outcomes(), [(call, Err(errno))]);
        }
        s.out.clear();
        s.gone(1);
        s.welcome(2);
        if end.is_some() {
            s.call(lock(1, true));
        }
        assert!(!s.out.iter().any(|output| matches!(output, Output::Respond { .. })), "{:?}", s.out);
        assert_matches!(s.commands()[..], [Op::Lock(_)]);
    }
}

#[test]
fn only_a_range_that_is_still_locked_is_lost_with_the_session() {
    for (unlocked, is_lost) in [([(0, 9), (20, 29)], false), ([(0, 9), (20, 28)], true)] {
        let mut s = Script::connected();
        let (handle, ino, owner, kind) = (s.open(), Ino(5), 1, LockKind::Process);
        let locks = [(0, 9), (20, 29)].map(|(start, end)| Call::Lock {
            ino,
            handle,
            owner,
            kind,
            pid: 1,
            start,
            end,
            exclusive: true,
            wait: false,
        });
        let unlocks = unlocked.map(|(start, end)| Call::Unlock { ino, owner, kind, start, end });
        for (number, call) in (1..).zip(locks.into_iter().chain(unlocks)) {
            s.call(call);
            s.done(number);
        }
        s.gone(1);
        s.welcome(2);
        s.out.clear();
        let call = s.call(lock(1, false));
        assert_eq!(s.outcomes() == [(call, Err(Errno::EIO))], is_lost);
    }
}

/// A node that lacks the end of the session has the mount repeat its request in vain.
#[test]
fn a_waiter_repeats_an_unanswered_request_in_the_next_session() {
    let mut s = Script::connected();
    s.open();
    s.queue_for_lock();
    s.wait(1_000_000);
    s.answer_question(Reply::Done(Answer::Queued));
    s.gone(1);
    assert_eq!(s.outcomes(), []);
    s.welcome(2);
    assert_matches!(s.commands()[..], [Op::Lock(_)]);
}

#[test]
fn bytes_on_their_way_to_a_slice_are_not_written_under_a_lost_lock() {
    let mut s = Script::connected();
    s.open();
    s.call(lock(1, false));
    s.done(1);
    s.out.clear();
    let data = Bytes::from(vec![7; 1 << 20]);
    let write = s.call(Call::Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false, mapped: false });
    assert!(s.out.iter().any(|o| matches!(o, Output::Put { .. })));
    s.out.clear();
    s.gone(1);
    assert_eq!(s.outcomes(), [(write, Err(Errno::EIO))]);
    s.welcome(2);
    s.wait(1_000_000);
    assert!(!s.out.iter().any(|o| matches!(o, Output::Put { .. })));
    assert_eq!(s.commands(), []);
}

#[test]
fn an_unsent_release_stays_ahead_of_the_next_lock_in_a_new_session() {
    let (mut s, _) = Script::with_unsent_release();
    s.gone(1);
    s.call(lock_of(LockKind::Process, 1, Handle(0)));
    s.welcome(2);
    assert_matches!(s.commands()[..], [Op::Unlock(_), Op::Lock(_)]);
}

#[test]
fn the_unlock_of_a_closed_file_does_not_end_the_next_lock_in_a_new_session() {
    let mut s = Script::connected();
    let (old, new) = (s.open(), s.open());
    s.lock(LockKind::Flock, 10, old);
    (0..SESSION_WINDOW).for_each(|_| _ = s.unlink());
    s.call(Call::Release(old));
    s.call(lock_of(LockKind::Flock, 10, new));
    s.gone(1);
    s.out.clear();
    s.welcome(2);
    assert_matches!(s.commands()[..], [.., Op::Lock(_)]);
}

/// In a new session, the cancellation would find no request. That means "granted" in the session of the request.
#[test]
fn an_interrupted_wait_does_not_succeed_in_a_new_session() {
    let (mut s, waits) = Script::waiting_after_a_close();
    (0..SESSION_WINDOW).for_each(|_| _ = s.unlink());
    s.give(Input::Interrupt { call: waits });
    s.gone(1);
    s.welcome(2);
    s.done(1);
    assert_eq!(s.outcomes().into_iter().find(|(call, _)| *call == waits), Some((waits, Err(Errno::EIO))));
}

/// The lock may have guarded other files than its own. A mapped page goes on, because nobody would write it again.
#[test]
fn changes_that_wait_when_a_lock_is_lost_fail_even_if_they_were_not_sent() {
    let mut s = Script::connected();
    let handle = s.open();
    s.lock(LockKind::Flock, 1, handle);
    s.give(Input::Unlinked);
    let (at, data) = (WriteAt::Offset(0), Bytes::from(vec![1; 100_000]));
    let [write, _] = [false, true]
        .map(|mapped| s.call(Call::Write { ino: Ino(6), at, data: data.clone(), kill_suid: false, mapped }));
    let unlink = s.unlink();
    s.call(Call::Ask(GetAttr { ino: Ino(6) }.into()));
    s.give(Input::Linked);
    s.out.clear();
    s.gone(1);
    assert_eq!(s.outcomes(), [(write, Err(Errno::EIO)), (unlink, Err(Errno::EIO))]);
}

/// The kernel would take EINTR for a signal, and give the program its internal error 512.
#[test]
fn old_news_of_a_break_end_a_wait_with_eio() {
    let mut s = Script::connected();
    s.open();
    let waits = s.queue_for_lock();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    s.queued(2);
    assert_eq!(s.outcomes(), [(waits, Err(Errno::EIO))]);
}

fn write(len: usize) -> Call {
    Call::Write {
        ino: Ino(5),
        at: WriteAt::Offset(0),
        data: Bytes::from(vec![7; len]),
        kill_suid: false,
        mapped: false,
    }
}

#[test]
fn after_a_break_of_its_locks_a_program_writes_nothing_until_it_closes_the_file() {
    let mut s = Script::connected();
    let handle = s.open();
    s.call(lock(1, false));
    s.done(1);
    s.out.clear();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    assert_matches!(s.out[..], [Output::LocksBroken { ino: Ino(5) }]);
    s.out.clear();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    assert!(s.out.is_empty(), "once is enough: {:?}", s.out);
    let refused = [s.call(write(9)), s.call(lock(1, false))];
    assert_eq!(s.outcomes(), refused.map(|call| (call, Err(Errno::EIO))));
    s.call(Call::Release(handle));
    // The state is told only after every command that may have relied on the lock.
    assert_matches!(s.commands()[..], [Op::Unlock(_), Op::ForgetBroken(ForgetBroken { ino: Ino(5) })]);
    s.open();
    s.call(write(9));
    assert_matches!(s.commands()[..], [Op::Write(_)], "it is a file like any other again");
}

#[test]
fn a_mapped_page_that_is_refused_for_a_lost_lock_counts_as_lost() {
    let mut s = Script::connected();
    let handle = s.open();
    s.call(lock(1, false));
    s.done(1);
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    let is_logged = |s: &mut Script| {
        s.out.clear();
        s.writes_back();
        s.out.iter().any(|output| matches!(output, Output::PagesLost { ino: Ino(5), why: Errno::EIO }))
    };
    assert_eq!([is_logged(&mut s), is_logged(&mut s)], [true, false]);
    s.wait(10_000_000);
    assert!(is_logged(&mut s), "a later loss is logged too");
    s.call(Call::Release(handle));
    s.out.clear();
    let link = s.call(Call::Do(Link { ino: Ino(5), dir: Ino::ROOT, name: Name::first() }.into()));
    assert_eq!(s.outcomes(), [(link, Err(Errno::EIO))]);
}

#[test]
fn a_mount_that_has_closed_the_file_answers_a_break_of_locks_at_once() {
    let mut s = Script::connected();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    assert_matches!(s.commands()[..], [Op::ForgetBroken(_)]);
}

#[test]
fn waiting_beside_broken_locks_ends() {
    let mut s = Script::connected();
    s.open();
    let waits = s.queue_for_lock();
    let late = s.call(lock(2, true));
    s.out.clear();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    // Only the state knows whether the place in the queue is broken too.
    assert_matches!(s.commands()[..], [Op::CancelLock(_)]);
    s.out.clear();
    s.says(ToMount::Replies(vec![(3, Reply::Failed(Errno::EIO))]));
    assert_eq!(s.outcomes(), [(waits, Err(Errno::EIO))]);
    // The second call was on its way, and was queued before the break.
    s.queued(2);
    assert_matches!(s.commands()[..], [Op::CancelLock(_)]);
    s.out.clear();
    // The news was old: the lock was given out after the break, and is the program's.
    s.says(ToMount::Replies(vec![(4, Reply::Done(Answer::Done))]));
    assert_eq!(s.outcomes(), [(late, Ok(Done::Nothing))]);
}

/// Found by the simulator (seed 500794): the state was told first that nobody has the file open, forgot that the lock
/// was broken, and said that the place in the queue had been served.
#[test]
fn the_state_is_told_that_nobody_has_the_file_open_after_the_last_call_that_waited() {
    let mut s = Script::connected();
    let waits = s.call(lock(1, true));
    s.out.clear();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    assert!(s.commands().is_empty(), "{:?}", s.commands());
    s.queued(1);
    assert_matches!(s.commands()[..], [Op::CancelLock(_)]);
    s.out.clear();
    s.says(ToMount::Replies(vec![(2, Reply::Failed(Errno::EIO))]));
    let out = s.out.clone();
    assert_eq!(s.outcomes(), [(waits, Err(Errno::EIO))]);
    s.out = out;
    assert_matches!(s.commands()[..], [Op::ForgetBroken(_)]);
}

#[test]
fn a_grant_that_is_refused_is_not_taken_for_one_that_came() {
    let mut s = Script::connected();
    s.open();
    let waits = s.queue_for_lock();
    s.wait(1_000_000);
    s.answer_question(Reply::Failed(Errno::EIO));
    assert_eq!(s.outcomes(), [(waits, Err(Errno::EIO))]);
}

#[test]
fn after_a_break_of_locks_the_state_decides_on_sent_writes_and_no_more_are_sent() {
    let mut s = Script::connected();
    s.open();
    let short = s.call(write(9));
    let long = s.call(write(1 << 20));
    s.out.clear();
    s.says(ToMount::LocksBroken { ino: Ino(5) });
    assert_eq!(s.outcomes(), [(long, Err(Errno::EIO))], "its bytes were on their way to a slice");
    s.says(ToMount::Replies(vec![(1, Reply::Failed(Errno::EIO))]));
    assert_eq!(s.outcomes(), [(short, Err(Errno::EIO))]);
}
