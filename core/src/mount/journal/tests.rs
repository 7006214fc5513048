use super::pace::{PAUSE_MIN_US, ROOM_FIRST};
use super::*;
use crate::limits::{JOURNAL_COMMANDS_MAX, XATTR_VALUE_MAX};
use crate::meta::ops::{CopyRange, Reserve, SetAttr, SetXattr, XattrHow};
use crate::meta::testing::SET_NOTHING;
use crate::types::{SessionId, Stamp, XattrName};

const SLICE: SliceId = SliceId { session: SessionId(1), number: 1 };

fn write(journal: &mut Journal, ino: u64, offset: u64, len: usize) {
    let (ino, at, data) = (Ino(ino), WriteAt::Offset(offset), WriteData::Inline(vec![1; len].into()));
    record(journal, ino, Write { ino, at, data, kill_suid: false });
}

fn record(journal: &mut Journal, ino: Ino, op: impl Into<Op>) {
    let replay = Replay { op: Box::new(op.into()), stamp: Stamp::default(), made: None, merged: 0, outcome: 0 };
    journal.record(Cred::ROOT, replay, [ino].into_iter(), 0);
}

/// Sends everything that is ready. Returns the number of inline bytes in each command.
fn send(journal: &mut Journal, now: u64) -> Vec<usize> {
    journal.flush_if_due(now);
    journal.upload(false, || SLICE, now, &mut Vec::new());
    let next = || journal.next(|_| true).inspect(|entry| journal.sends(entry, entry.position));
    let inline = |entry: Entry| match entry.op.plain() {
        Op::Write(Write { data: WriteData::Inline(bytes), .. }) => bytes.len(),
        _ => 0,
    };
    std::iter::from_fn(next).map(inline).collect()
}

#[test]
fn the_first_change_goes_at_once_and_later_ones_gather_and_merge_in_their_order() {
    let mut journal = Journal::default();
    write(&mut journal, 2, 0, 1);
    assert_eq!(send(&mut journal, 0), [1]);
    for (ino, offset, len) in [(2, 1, 2), (2, 3, 3), (3, 6, 4), (2, 6, 6), (2, 0, 7)] {
        write(&mut journal, ino, offset, len);
    }
    assert!(send(&mut journal, PAUSE_MIN_US - 1).is_empty());
    assert_eq!(send(&mut journal, PAUSE_MIN_US), [5, 4, 6, 7]);
}

#[test]
fn a_write_does_not_merge_with_one_of_a_later_date() {
    let (mut journal, ino) = (Journal::default(), Ino(2));
    for (offset, stamp) in (0..).zip([5, 6, 4].map(|secs| Stamp::new(secs, 0))) {
        let write = Write { ino, at: WriteAt::Offset(offset), data: WriteData::Inline("x".into()), kill_suid: false };
        let replay = Replay { op: Box::new(write.into()), stamp, made: None, merged: 0, outcome: 0 };
        journal.record(Cred::ROOT, replay, [ino].into_iter(), 0);
    }
    assert_eq!(send(&mut journal, 0), [2, 1]);
}

#[test]
fn nothing_overtakes_a_long_write_and_its_bytes_go_inline_if_no_node_takes_a_slice() {
    for (outcome, inline) in
        [(Ok(vec![NodeId(1)]), 0), (Err(SliceFault::Full), 100_000), (Err(SliceFault::Unreachable), 100_000)]
    {
        let mut journal = Journal::default();
        write(&mut journal, 2, 0, 100_000);
        journal.push(CallId(1), Cred::ROOT, Reserve {}.into());
        assert!(send(&mut journal, 0).is_empty());
        journal.uploaded(SLICE, Err(SliceFault::Unreachable), 0);
        assert!(send(&mut journal, 1_000_000).is_empty());
        journal.uploaded(SLICE, outcome, 4_000_000);
        assert_eq!(send(&mut journal, 4_000_000), [inline, 0]);
    }
}

#[test]
fn reads_find_the_writes_since_the_last_other_change_until_these_are_applied() {
    let (mut journal, ino) = (Journal::default(), Ino(2));
    let found = |journal: &Journal| {
        (
            Vec::from_iter(journal.writes_to(ino).map(|(offset, data)| (offset, data.len()))),
            journal.has_only_writes_to(ino),
        )
    };
    write(&mut journal, 2, 0, 9);
    record(&mut journal, ino, SetAttr { ino, size: Some(0), ..SET_NOTHING });
    for (ino, offset, len) in [(2, 1, 2), (2, 3, 3), (3, 6, 4), (2, 0, 7), (2, 7, 1)] {
        write(&mut journal, ino, offset, len);
    }
    assert_eq!(found(&journal), (vec![(7, 1), (0, 7), (1, 5)], false));
    send(&mut journal, 0);
    journal.replied(3, 0);
    assert_eq!(found(&journal), (vec![(0, 8)], true));
    journal.replied(5, 0);
    assert_eq!(found(&journal), (vec![], false));
}

#[test]
fn extended_attributes_count_towards_the_bytes() {
    let (mut journal, ino, name) = (Journal::default(), Ino(2), XattrName::new(b"user.a").unwrap());
    let set = SetXattr { ino, name, value: vec![1; XATTR_VALUE_MAX].into(), how: XattrHow::Either };
    (0..ROOM_FIRST / XATTR_VALUE_MAX).for_each(|_| record(&mut journal, ino, set.clone()));
    assert!(journal.is_full());
    send(&mut journal, 0);
    journal.replied(1, 0);
    assert!(!journal.is_full());
}

#[test]
fn the_journal_takes_few_changes_of_the_slow_kinds() {
    let room_for = |in_turn, change: &dyn Fn(&mut Journal, u64)| {
        let mut journal = Journal::default();
        journal.upload(in_turn, || SLICE, 0, &mut Vec::new());
        ((2..).take_while(|file| (!journal.is_full()).then(|| change(&mut journal, *file)).is_some()).count(), journal)
    };
    let photo = |journal: &mut Journal, file| write(journal, file, 0, 100_000);
    assert_eq!([false, true].map(|in_turn| room_for(in_turn, &photo).0), [84, 17]);
    let (truncations, mut journal) = room_for(false, &|journal, file| {
        record(journal, Ino(file), SetAttr { ino: Ino(file), size: Some(0), ..SET_NOTHING })
    });
    assert_eq!([truncations, send(&mut journal, 0).len()], [241; 2]);
    journal.replied(1, 0);
    assert!(!journal.is_full());
}

#[test]
fn only_replies_make_room_and_end_a_wait() {
    let mut journal = Journal::default();
    (0..JOURNAL_COMMANDS_MAX as u64).for_each(|file| write(&mut journal, 1 + file, 0, 1));
    assert!(journal.wait(CallId(1), None) && journal.wait(CallId(2), Some(Ino(5))));
    send(&mut journal, 0);
    assert!(journal.is_full() && journal.next_waiting().is_none());
    journal.replied(5, 0);
    assert_eq!((journal.is_full(), journal.next_waiting(), journal.next_waiting()), (false, Some(CallId(2)), None));
    let (unsaved, waited) = journal.end();
    assert_eq!((unsaved[0], waited), (Ino(6), vec![CallId(1)]));
}

#[test]
fn a_fast_link_makes_no_more_room_for_copies() {
    let (mut journal, to) = (Journal::default(), Ino(3));
    (0..100).for_each(|_| journal.pace.applied(1 << 20, 0));
    let copy = CopyRange { from: Ino(2), from_offset: 0, to, to_offset: 0, len: SESSION_WINDOW_BYTES as u64 / 4 };
    while !journal.is_full() {
        record(&mut journal, to, copy.clone());
    }
    assert_eq!(send(&mut journal, 0).len(), 4 * JOURNAL_COMMANDS_MAX / SESSION_WINDOW);
    journal.replied(1, 0);
    assert!(!journal.is_full());
}

#[test]
fn copies_make_no_more_room_for_bytes() {
    let (mut journal, to) = (Journal::default(), Ino(3));
    record(&mut journal, to, CopyRange { from: Ino(2), from_offset: 0, to, to_offset: 0, len: 1 << 20 });
    send(&mut journal, 0);
    journal.replied(1, 0);
    assert_eq!([ROOM_FIRST - 1, ROOM_FIRST].map(|bytes| journal.pace.is_full(0, bytes)), [false, true]);
}
