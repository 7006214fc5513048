use super::pace::{PAUSE_MIN_US, ROOM_FIRST};
use super::*;
use crate::limits::{
    JOINT_WRITES_MAX, JOURNAL_BYTES_MAX, JOURNAL_COMMANDS_MAX, MERGED_BYTES_MAX, REPLAYED_WRITE_MAX, XATTR_VALUE_MAX,
};
use crate::meta::ops::{CopyRange, Reserve, SetAttr, SetXattr, Write, WriteAt, XattrHow};
use crate::meta::testing::SET_NOTHING;
use crate::types::{SessionId, Stamp, XattrName};
use proptest::prelude::*;
use std::collections::BTreeMap;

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
    assert_eq!([false, true].map(|in_turn| room_for(in_turn, &photo).0), [84, 16]);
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
    (0..100).for_each(|_| journal.pace.applied(journal.pace.load(1 << 20, 0, 0), 0));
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

/// Returns a journal that joins writes, on a link that has proven fast.
fn joining() -> Journal {
    let mut journal = Journal { may_join: true, ..Journal::default() };
    journal.pace.applied(journal.pace.load(JOURNAL_BYTES_MAX, 0, 0), 0);
    journal
}

/// Stores all slices, and returns all commands. A write's data is back in its place, as if no node had taken it.
fn drain(journal: &mut Journal) -> Vec<Entry> {
    let (mut numbers, mut entries) = (1.., Vec::new());
    journal.flush();
    while !journal.unsent.is_empty() {
        let mut puts = Vec::new();
        journal.upload(false, || SliceId { number: numbers.next().unwrap(), ..SLICE }, 0, &mut puts);
        for put in puts {
            let Output::Put { id, .. } = put else { panic!("{put:?}") };
            journal.uploaded(id, Err(SliceFault::Full), 0);
        }
        entries.extend(std::iter::from_fn(|| journal.next(|_| true)));
    }
    entries
}

/// Writes pieces of this length to so many files in turns. Returns the lengths of the writes in each command.
fn in_turns(files: u64, rounds: u64, len: usize) -> Vec<Vec<usize>> {
    let mut journal = joining();
    (0..rounds).for_each(|round| (0..files).for_each(|file| write(&mut journal, 2 + file, round * len as u64, len)));
    let len = |part: &Op| if let Op::Write(write) = part { write.data.size() as usize } else { 0 };
    drain(&mut journal).iter().map(|entry| entry.op.parts().map(len).collect()).collect()
}

#[test]
fn writes_to_several_files_in_turns_become_one_command() {
    assert_eq!(in_turns(3, 10, 7), [[70; 3]]);
    assert_eq!(in_turns(3, 1, 7), [[7]; 3], "no write has overtaken another");
}

#[test]
fn joint_writes_keep_their_bounds() {
    const PIECE: usize = 128 << 10;
    assert_eq!(in_turns(2, 16, PIECE), [[REPLAYED_WRITE_MAX; 2]; 2]);
    assert_eq!(in_turns(8, 8, PIECE), [[MERGED_BYTES_MAX / 8; 8]; 2]);
    assert_eq!(in_turns(JOINT_WRITES_MAX as u64, 2, 1), [[2; JOINT_WRITES_MAX]]);
    assert_eq!(in_turns(JOINT_WRITES_MAX as u64 + 1, 2, 1), [[1]; 2 * JOINT_WRITES_MAX + 2]);
    assert_eq!(in_turns(4, 2, 32 << 10), [[64 << 10; 4]]);
    assert_eq!(in_turns(5, 2, 32 << 10), [[32 << 10]; 10], "the message would be too long for a slow link");
}

#[test]
fn joint_writes_are_no_longer_than_a_single_one_until_the_link_has_proven_fast() {
    let mut journal = Journal { may_join: true, ..Journal::default() };
    (0..16).for_each(|turn| write(&mut journal, 2 + turn % 2, turn / 2 * (128 << 10), 128 << 10));
    assert_eq!(Vec::from_iter(drain(&mut journal).iter().map(|entry| entry.load.bytes)), [REPLAYED_WRITE_MAX; 2]);
}

#[test]
fn merged_writes_fill_a_slice_if_the_nodes_know_that_and_the_link_has_proven_fast() {
    let lens = |mut journal: Journal| {
        (0..5).for_each(|mib| write(&mut journal, 2, mib << 20, 1 << 20));
        Vec::from_iter(drain(&mut journal).iter().map(|entry| entry.load.bytes >> 20))
    };
    assert_eq!(lens(Journal { may_fill_slices: true, ..joining() }), [4, 1]);
    assert_eq!(lens(Journal { may_fill_slices: true, ..Journal::default() }), [1; 5]);
    assert_eq!(lens(joining()), [1; 5]);
}

#[test]
fn long_slices_are_stored_fewer_at_once() {
    for (may_fill_slices, at_once) in [(false, 16), (true, 8)] {
        let (mut journal, mut numbers, mut puts) = (Journal { may_fill_slices, ..joining() }, 1.., Vec::new());
        (0..48).for_each(|mib| write(&mut journal, 2, mib << 20, 1 << 20));
        journal.flush();
        journal.upload(false, || SliceId { number: numbers.next().unwrap(), ..SLICE }, 0, &mut puts);
        assert_eq!(puts.len(), at_once);
    }
}

#[test]
fn joint_writes_wait_for_all_their_slices_which_are_stored_at_once() {
    let (mut journal, mut numbers, mut puts) = (joining(), 1.., Vec::new());
    for (ino, offset) in [(2, 0), (3, 0), (2, 50_000), (3, 50_000)] {
        write(&mut journal, ino, offset, 50_000);
    }
    journal.flush();
    journal.upload(true, || SliceId { number: numbers.next().unwrap(), ..SLICE }, 0, &mut puts);
    for number in [2, 1] {
        assert!(journal.next(|_| true).is_none());
        journal.uploaded(SliceId { number, ..SLICE }, Ok(vec![NodeId(1)]), 0);
    }
    let slice = |part: &Op| match part {
        Op::Write(Write { ino, data: WriteData::Slice(slice), .. }) => (ino.0, slice.id.number),
        other => panic!("{other:?}"),
    };
    assert_eq!(Vec::from_iter(journal.next(|_| true).unwrap().op.parts().map(slice)), [(2, 1), (3, 2)]);
}

#[test]
fn the_writes_of_two_users_are_not_joined() {
    let mut journal = joining();
    for (uid, offset) in [(2, 0), (3, 0), (2, 1), (3, 1)] {
        let (ino, data) = (Ino(uid.into()), WriteData::Inline("x".into()));
        let op = Box::new(Write { ino, at: WriteAt::Offset(offset), data, kill_suid: false }.into());
        let replay = Replay { op, stamp: Stamp::default(), made: None, merged: 0, outcome: 0 };
        journal.record(Cred { uid, ..Cred::ROOT }, replay, [ino].into_iter(), 0);
    }
    assert_eq!(Vec::from_iter(drain(&mut journal).iter().map(|entry| entry.cred.uid)), [2, 3, 2, 3]);
}

/// Each file's bytes, and the outcome of its last change.
type Files = BTreeMap<Ino, (Vec<u8>, u64)>;

fn lay(bytes: &mut Vec<u8>, offset: u64, data: &[u8]) {
    bytes.resize(bytes.len().max(offset as usize + data.len()), 0);
    bytes[offset as usize..][..data.len()].copy_from_slice(data);
}

fn apply(files: &mut Files, replay: &Replay) {
    let (bytes, outcome) = files.entry(replay.op.changes_bytes_of().unwrap()).or_default();
    *outcome = replay.outcome;
    match &*replay.op {
        Op::Write(Write { at: WriteAt::Offset(offset), data: WriteData::Inline(data), .. }) => {
            lay(bytes, *offset, data)
        }
        _ => bytes.clear(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn every_command_leaves_a_state_that_the_programs_have_had(
        steps in prop::collection::vec((2..8u64, 0..20u8, prop_oneof![1..9usize, 20_000..40_000usize]), 1..60),
    ) {
        let (mut journal, mut states) = (joining(), vec![Files::new()]);
        for (outcome, (ino, what, len)) in (1..).zip(steps) {
            let (ino, mut files) = (Ino(ino), states.last().unwrap().clone());
            let at = WriteAt::Offset(if what == 1 { 0 } else { files.get(&ino).map_or(0, |file| file.0.len() as u64) });
            let write = Write { ino, at, data: WriteData::Inline(vec![outcome as u8; len].into()), kill_suid: false };
            let op = if what == 0 { SetAttr { ino, size: Some(0), ..SET_NOTHING }.into() } else { write.into() };
            let replay = Replay { op: Box::new(op), stamp: Stamp::default(), made: None, merged: 0, outcome };
            apply(&mut files, &replay);
            journal.record(Cred::ROOT, replay, [ino].into_iter(), 0);
            if what == 2 {
                journal.flush();
            }
            let mut read = Vec::new();
            for (offset, data) in Vec::from_iter(journal.writes_to(ino)).into_iter().rev() {
                lay(&mut read, offset, data);
            }
            prop_assert!(read == files[&ino].0);
            states.push(files);
        }
        let (mut files, mut changes) = (Files::new(), 0);
        for entry in drain(&mut journal) {
            for replay in entry.op.replays() {
                apply(&mut files, replay);
                changes += 1 + replay.merged as usize;
            }
            prop_assert!(files == states[changes]);
            journal.sends(&entry, entry.position);
            journal.replied(entry.position, 0);
            let last = states.last().unwrap();
            prop_assert!(last.iter().all(|(ino, file)| journal.has_changes_of(*ino) == (files.get(ino) != Some(file))));
        }
        prop_assert_eq!((changes + 1, journal.bytes, journal.is_applied()), (states.len(), 0, true));
    }
}
