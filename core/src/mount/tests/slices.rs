//! Slices that cannot be read or stored at the first attempt.

use super::*;
use std::assert_matches;

fn slice_id(number: u64) -> SliceId {
    SliceId { session: SessionId(1), number }
}

fn layout(slice: u64) -> Reply {
    let source = PieceSource::Slice { id: slice_id(slice), at: 0, nodes: vec![NodeId(1)] };
    Reply::Done(Answer::Layout(Layout { size: 3, content: Version(1), pieces: vec![Piece { len: 3, source }] }))
}

/// One answer ends before the range does, and the file does not end there.
#[test]
fn a_read_of_more_pieces_than_fit_an_answer_is_of_one_moment_and_not_short() {
    let mut s = Script::connected();
    let call = s.call(Call::Read { ino: Ino(5), offset: 10, len: 100, pages: false });
    let says = |s: &mut Script, id, content, bytes: &'static [u8], asked: (u64, u32)| {
        let query = Query::ReadLayout(ReadLayout { ino: Ino(5), offset: asked.0, len: asked.1 });
        let told = s.told();
        let [ToNode::Ask { id: is, query: of, .. }] = &told[..] else { panic!("{told:?}") };
        assert_eq!((*is, of), (id, &query));
        let source = PieceSource::Inline(Bytes::from_static(bytes));
        let pieces = vec![Piece { len: bytes.len() as u64, source }];
        let reply = Reply::Done(Answer::Layout(Layout { size: 22, content: Version(content), pieces }));
        s.out.clear();
        s.says(ToMount::Answer { id, reply, facts: Vec::new() });
    };
    says(&mut s, 1, 7, b"old ", (10, 100));
    says(&mut s, 2, 8, b"bytes", (14, 96));
    assert!(!s.out.iter().any(|o| matches!(o, Output::Respond { .. })), "the two layouts are from different moments");
    says(&mut s, 3, 8, b"all ", (10, 100));
    says(&mut s, 4, 8, b"byte", (14, 96));
    says(&mut s, 5, 8, b"s in", (18, 92));
    let data = [b"all ", b"byte", b"s in"].map(|bytes| Bytes::from_static(bytes));
    assert_eq!(s.outcomes(), [(call, Ok(Done::Data(data.to_vec())))]);

    // A program that writes all the time holds up nobody for ever.
    let call = s.call(Call::Read { ino: Ino(5), offset: 10, len: 100, pages: false });
    for id in (6..22).step_by(2) {
        says(&mut s, id, id, b"old ", (10, 100));
        says(&mut s, id + 1, id + 1, b"new ", (14, 96));
    }
    says(&mut s, 22, 100, b"one ", (10, 100));
    says(&mut s, 23, 101, b"two ", (14, 96));
    says(&mut s, 24, 102, b"last", (18, 92));
    let data = [b"one ", b"two ", b"last"].map(|bytes| Bytes::from_static(bytes));
    assert_eq!(s.outcomes(), [(call, Ok(Done::Data(data.to_vec())))]);
}

/// Seed 9005887: the slice was gone, and so was one of the nodes that were said to have it. So nobody could say that
/// the slice was gone.
#[test]
fn a_read_whose_slice_cannot_be_reached_asks_where_the_bytes_are_by_now() {
    let mut s = Script::connected();
    let call = s.call(Call::Read { ino: Ino(5), offset: 0, len: 3, pages: false });
    s.says(ToMount::Answer { id: 1, reply: layout(1), facts: Vec::new() });
    for id in 2..1_500 {
        s.give(Input::Got { call, outcome: Err(SliceFault::Unreachable) });
        s.out.clear();
        s.wait(300_000);
        assert!(s.told().iter().any(|m| matches!(m, ToNode::Ask { id: asked, .. } if *asked == id)), "{:?}", s.out);
        s.says(ToMount::Answer { id, reply: layout(2), facts: Vec::new() });
    }
    s.out.clear();
    s.give(Input::Got { call, outcome: Ok(vec![Bytes::from_static(b"abc")]) });
    assert_eq!(s.outcomes(), [(call, Ok(Done::Data(vec![Bytes::from_static(b"abc")])))]);
}

#[test]
fn a_read_whose_slice_was_replaced_starts_again() {
    let mut s = Script::connected();
    let call = s.call(Call::Read { ino: Ino(5), offset: 0, len: 3, pages: false });
    s.says(ToMount::Answer { id: 1, reply: layout(1), facts: Vec::new() });
    s.out.clear();
    s.give(Input::Got { call, outcome: Err(SliceFault::Missing) });
    let query = Query::ReadLayout(ReadLayout { ino: Ino(5), offset: 0, len: 3 });
    assert_matches!(&s.told()[..], [ToNode::Ask { id: 2, query: asked, .. }] if *asked == query);
    s.says(ToMount::Answer { id: 2, reply: layout(2), facts: Vec::new() });
    s.out.clear();
    s.give(Input::Got { call, outcome: Ok(vec![Bytes::from_static(b"abc")]) });
    assert_eq!(s.outcomes(), [(call, Ok(Done::Data(vec![Bytes::from_static(b"abc")])))]);
}

/// Returns the number of attempts after which a read fails, if each takes this long and misses its slices.
fn misses_until_eio(attempt_us: u64, layout_of: impl Fn(u64) -> Reply) -> Option<u64> {
    let mut s = Script::connected();
    let call = s.call(Call::Read { ino: Ino(5), offset: 0, len: 3, pages: false });
    (1..2_000).find(|&id| {
        s.says(ToMount::Answer { id, reply: layout_of(id), facts: Vec::new() });
        s.wait(attempt_us);
        s.give(Input::Got { call, outcome: Err(SliceFault::Missing) });
        s.outcomes() == [(call, Err(Errno::EIO))]
    })
}

#[test]
fn a_read_of_lost_bytes_fails_after_two_seconds_and_ten_attempts() {
    assert_eq!([10_000, 500_000].map(|attempt_us| misses_until_eio(attempt_us, |_| layout(1))), [Some(201), Some(10)]);
}

#[test]
fn a_read_of_more_parts_gets_more_attempts() {
    let three = |_| {
        let source = |number| PieceSource::Slice { id: slice_id(number), at: 0, nodes: vec![NodeId(1)] };
        let pieces = (1..=3).map(|number| Piece { len: 1, source: source(number) }).collect();
        Reply::Done(Answer::Layout(Layout { size: 3, content: Version(1), pieces }))
    };
    assert_eq!(misses_until_eio(500_000, three), Some(30));
}

#[test]
fn a_read_goes_on_much_longer_while_its_slices_are_replaced() {
    assert_eq!(misses_until_eio(500_000, |attempt| layout(attempt / 9)), Some(1_001));
}

#[test]
fn a_read_fails_of_a_damaged_slice_if_the_file_still_refers_to_it() {
    let mut s = Script::connected();
    let call = s.call(Call::Read { ino: Ino(5), offset: 0, len: 3, pages: false });
    s.says(ToMount::Answer { id: 1, reply: layout(1), facts: Vec::new() });
    s.give(Input::Got { call, outcome: Err(SliceFault::Damaged) });
    s.says(ToMount::Answer { id: 2, reply: layout(2), facts: Vec::new() });
    s.give(Input::Got { call, outcome: Err(SliceFault::Damaged) });
    assert_eq!(s.outcomes(), [], "each read used a layout that may be outdated");
    s.says(ToMount::Answer { id: 3, reply: layout(2), facts: Vec::new() });
    s.give(Input::Got { call, outcome: Err(SliceFault::Damaged) });
    assert_eq!(s.outcomes(), [(call, Err(Errno::EIO))]);
}

#[test]
fn a_slice_that_nobody_took_is_tried_again_and_then_written() {
    let mut s = Script::connected();
    let data = Bytes::from(vec![1; 100_000]);
    let call = s.call(Call::Write { ino: Ino(5), at: WriteAt::End, data, kill_suid: false, mapped: false });
    let id = slice_id(1);
    assert_matches!(s.out[..], [Output::Put { id: put, .. }] if put == id);
    s.give(Input::Put { call, id, outcome: Err(SliceFault::Unreachable) });
    s.out.clear();
    s.wait(250_000);
    assert!(s.out.iter().any(|o| matches!(o, Output::Put { id: put, .. } if *put == id)));
    s.out.clear();
    s.give(Input::Put { call, id, outcome: Ok(vec![NodeId(1), NodeId(2)]) });
    let told = s.told();
    let [ToNode::Commands(commands)] = &told[..] else { panic!("{told:?}") };
    let slice = SliceRef { id, len: 100_000, nodes: vec![NodeId(1), NodeId(2)] };
    let write = Write { ino: Ino(5), at: WriteAt::End, data: WriteData::Slice(slice), kill_suid: false };
    assert_eq!(commands[0].op, Op::Write(write));
}

#[test]
fn a_command_waits_for_a_slow_transfer_and_not_for_one_that_fails() {
    const LASTS: u64 = 1_000_000;
    for outcome in [Ok(vec![NodeId(1)]), Err(SliceFault::Unreachable)] {
        let mut s = Script::connected();
        s.mount.hearing.patience = Patience { waits_for_transfers: true, ..Patience::soft(LASTS) };
        let data = Bytes::from(vec![1; 100_000]);
        let call = s.call(Call::Write { ino: Ino(5), at: WriteAt::End, data, kill_suid: false, mapped: false });
        (0..3).for_each(|_| s.wait(LASTS));
        s.give(Input::Put { call, id: slice_id(1), outcome });
        s.wait(LASTS / 2);
        assert_eq!(s.outcomes(), []);
        s.wait(LASTS / 2);
        assert_eq!(s.outcomes(), [(call, Err(Errno::ETIMEDOUT))]);
    }
}

#[test]
fn a_stored_slice_of_a_session_that_ended_is_not_used() {
    let mut s = Script::connected();
    let data = Bytes::from(vec![1; 100_000]);
    let call = s.call(Call::Write { ino: Ino(5), at: WriteAt::End, data, kill_suid: false, mapped: false });
    let id = slice_id(1);
    s.give(Input::Put { call, id, outcome: Ok(vec![NodeId(1)]) });
    s.out.clear();
    s.gone(1);
    assert_eq!(s.outcomes(), [(call, Err(Errno::EIO))]);
}

#[test]
fn a_write_that_was_not_sent_stores_its_slice_again_in_the_next_session() {
    let mut s = Script::connected();
    s.give(Input::Unlinked);
    let data = Bytes::from(vec![1; 100_000]);
    let call = s.call(Call::Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false, mapped: true });
    let [old, new] = [1, 2].map(|number| SliceId { session: SessionId(number), number });
    s.give(Input::Put { call, id: old, outcome: Ok(vec![NodeId(1)]) });
    s.give(Input::Linked);
    s.gone(1);
    assert_eq!(s.outcomes(), []);
    s.welcome(2);
    assert_matches!(std::mem::take(&mut s.out)[..], [.., Output::Put { id, .. }] if id == new);
    s.give(Input::Put { call, id: new, outcome: Ok(vec![NodeId(1)]) });
    let told = s.told();
    let [ToNode::Commands(commands)] = &told[..] else { panic!("{told:?}") };
    assert_matches!(&commands[0].op, Op::Write(Write { data: WriteData::Slice(slice), .. }) if slice.id == new);
}

/// Found by reading: the outcome of the first put was taken for that of the second one.
#[test]
fn the_outcome_of_a_slice_that_was_given_up_is_not_taken_for_anothers() {
    let mut s = Script::connected();
    let data = Bytes::from(vec![1; 100_000]);
    let call = s.call(Call::Write { ino: Ino(5), at: WriteAt::End, data, kill_suid: false, mapped: false });
    let old = slice_id(1);
    s.gone(1);
    s.welcome(2);
    let new = SliceId { session: SessionId(2), number: 2 };
    assert!(s.out.iter().any(|o| matches!(o, Output::Put { id, .. } if *id == new)), "{:?}", s.out);
    s.out.clear();
    s.give(Input::Put { call, id: old, outcome: Ok(vec![NodeId(1)]) });
    assert!(s.told().is_empty(), "a slice that nobody stored would be written");
    s.give(Input::Put { call, id: new, outcome: Ok(vec![NodeId(2)]) });
    let told = s.told();
    let [ToNode::Commands(commands)] = &told[..] else { panic!("{told:?}") };
    s.give(Input::Put { call, id: old, outcome: Err(SliceFault::Unreachable) });
    s.wait(250_000);
    assert!(
        commands.len() == 1 && !s.out.iter().any(|o| matches!(o, Output::Tell(ToNode::Commands(_)))),
        "written twice"
    );
}
