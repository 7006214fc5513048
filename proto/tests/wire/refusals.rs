//! Tests each bound: the largest allowed value is accepted, and the next one is refused with the field's name.

use crate::common;
use baton_core::limits::*;
use baton_core::meta::ops::*;
use baton_core::meta::{Answer, Layout, Op, Piece, PieceSource, Query};
use baton_core::protocol::ToPeer;
use baton_core::session::{Command, Reply, ToMount, ToNode};
use baton_core::types::*;
use baton_proto::*;
use bytes::Bytes;
use proptest::prelude::*;

const DIR: Ino = Ino(1);

fn command(op: impl Into<Op>) -> Command {
    Command { session: SessionId(1), number: 1, acked: 0, cred: Cred::ROOT, op: op.into() }
}

fn wire_command(op: impl Into<Op>) -> v1::Command {
    command(op).into()
}

/// Returns the field for which a command with this operation is refused, if it is.
fn refused(op: impl Into<Op>) -> Option<String> {
    Command::try_from(wire_command(op)).err().map(|bad| bad.field)
}

fn asked(query: impl Into<Query>) -> Option<String> {
    let ask = ToNode::Ask { id: 1, cred: Cred::ROOT, query: query.into(), keep: false };
    ToNode::try_from(v1::ToNode::from(ask)).err().map(|bad| bad.field)
}

fn answered(answer: Answer) -> Option<String> {
    Reply::try_from(v1::Reply::from(Reply::Done(answer))).err().map(|bad| bad.field)
}

fn at(field: &str) -> Option<String> {
    Some(field.to_owned())
}

fn name() -> Name {
    Name::new(b"n").unwrap()
}

fn zeros(len: usize) -> Bytes {
    vec![0; len].into()
}

#[test]
fn inline_data() {
    let write = |len| Write { ino: DIR, at: WriteAt::End, data: WriteData::Inline(zeros(len)), kill_suid: false };
    assert_eq!(refused(write(INLINE_WRITE_MAX)), None);
    assert_eq!(refused(write(INLINE_WRITE_MAX + 1)), at("op.Write.data.inline"));
}

#[test]
fn ranges_of_a_file() {
    let ranges = |count| answered(Answer::Ranges { ranges: vec![(0, 1); count], end: true });
    assert_eq!([EXTENTS_AT_ONCE, EXTENTS_AT_ONCE + 1].map(ranges), [None, at("done.ranges")]);
}

#[test]
fn slices_of_a_write() {
    let write = |len: usize, nodes: usize| {
        let id = SliceId { session: SessionId(1), number: 0 };
        let slice = SliceRef { id, len: len as u32, nodes: vec![NodeId(1); nodes] };
        Write { ino: DIR, at: WriteAt::Offset(0), data: WriteData::Slice(slice), kill_suid: false }
    };
    assert_eq!(refused(write(1, 1)), None);
    assert_eq!(refused(write(SLICE_MAX, SLICE_NODES_MAX)), None);
    assert_eq!(refused(write(0, 1)), at("op.Write.data.slice.len"));
    assert_eq!(refused(write(SLICE_MAX + 1, 1)), at("op.Write.data.slice.len"));
    assert_eq!(refused(write(1, 0)), at("op.Write.data.slice.nodes"));
    assert_eq!(refused(write(1, SLICE_NODES_MAX + 1)), at("op.Write.data.slice.nodes"));
}

#[test]
fn symlink_targets() {
    let link = |target: &[u8]| Symlink { dir: DIR, name: name(), target: Bytes::copy_from_slice(target) };
    assert_eq!(refused(link(&[b'a'; SYMLINK_MAX])), None);
    assert_eq!(refused(link(&[b'a'; SYMLINK_MAX + 1])), at("op.Symlink.target"));
    assert_eq!(refused(link(b"")), at("op.Symlink.target"));
    assert_eq!(refused(link(b"a\0b")), at("op.Symlink.target"));
    assert_eq!(answered(Answer::Target(Bytes::new())), at("done.target"));
}

#[test]
fn attribute_values() {
    let set = |len| {
        let name = XattrName::new(b"user.a").unwrap();
        SetXattr { ino: DIR, name, value: zeros(len), how: XattrHow::Either }
    };
    assert_eq!(refused(set(XATTR_VALUE_MAX)), None);
    assert_eq!(refused(set(XATTR_VALUE_MAX + 1)), at("op.SetXattr.value"));
    assert_eq!(answered(Answer::Xattr(zeros(XATTR_VALUE_MAX + 1))), at("done.xattr"));
    assert_eq!(answered(Answer::XattrNames(zeros(XATTR_LIST_MAX + 1))), at("done.xattr_names"));
}

#[test]
fn modes_and_times() {
    let mkdir = |mode| Mkdir { dir: DIR, name: name(), mode };
    assert_eq!(refused(mkdir(0o7777)), None);
    assert_eq!(refused(mkdir(0o10000)), at("op.Mkdir.mode"));

    let touch = |nanos| SetAttr {
        ino: DIR,
        mode: None,
        uid: None,
        gid: None,
        size: None,
        atime: Some(SetTime::At(Stamp { secs: -1, nanos })),
        mtime: None,
        opened: false,
    };
    assert_eq!(refused(touch(999_999_999)), None);
    assert_eq!(refused(touch(1_000_000_000)), at("op.SetAttr.atime.at.nanos"));
}

#[test]
fn reads_and_listings() {
    let read = |len| ReadLayout { ino: DIR, offset: 0, len };
    assert_eq!(asked(read(READ_MAX)), None);
    assert_eq!(asked(read(READ_MAX + 1)), at("ask.query.ReadLayout.len"));
    let list = |max: usize| ReadDir { ino: DIR, after: Cookie(0), max: max as u32, attrs: true };
    assert_eq!(asked(list(LISTING_MAX)), None);
    assert_eq!(asked(list(LISTING_MAX + 1)), at("ask.query.ReadDir.max"));
}

#[test]
fn layouts_hold_what_they_say() {
    let layout = |pieces| Answer::Layout(Layout { size: 9, content: Version(1), pieces });
    let piece = |len, source| Piece { len, source };
    let slice = |at| PieceSource::Slice { id: SliceId { session: SessionId(1), number: 1 }, at, nodes: vec![] };
    let pieces = |n| layout(vec![piece(1, PieceSource::Zeros); n]);
    assert_eq!(answered(pieces(LAYOUT_EXTENTS_MAX)), None);
    assert_eq!(answered(pieces(LAYOUT_EXTENTS_MAX + 1)), at("done.layout.pieces"));
    assert_eq!(answered(layout(vec![piece(3, PieceSource::Inline(zeros(3)))])), None);
    assert_eq!(answered(layout(vec![piece(4, PieceSource::Inline(zeros(3)))])), at("done.layout.pieces[0].inline"));
    assert_eq!(answered(layout(vec![piece(SLICE_MAX as u64 - 5, slice(5))])), None);
    assert_eq!(answered(layout(vec![piece(SLICE_MAX as u64 - 4, slice(5))])), at("done.layout.pieces[0].len"));
    assert_eq!(answered(layout(vec![piece(1, slice(u32::MAX))])), at("done.layout.pieces[0].len"));
}

#[test]
fn callers_and_clients() {
    let mut wire = wire_command(Unlink { dir: DIR, name: name() });
    let mut with_groups = |n| {
        wire.cred = Some(Cred { uid: 1, gid: 1, groups: Some(vec![7; n]) }.into());
        Command::try_from(wire.clone()).err().map(|bad| bad.field)
    };
    assert_eq!(with_groups(GROUPS_MAX), None);
    assert_eq!(with_groups(GROUPS_MAX + 1), at("cred.groups"));

    let hello = |len| ToNode::Hello { session: None, client: "c".repeat(len), nonce: 1, link: 1 };
    assert!(ToNode::try_from(v1::ToNode::from(hello(CLIENT_MAX))).is_ok());
    assert_eq!(ToNode::try_from(v1::ToNode::from(hello(CLIENT_MAX + 1))).unwrap_err().field, "client");
}

#[test]
fn joint_writes_are_few_short_and_nothing_but_writes() {
    let replay = |op: Op| Replay { op: Box::new(op), stamp: Stamp::new(1, 0), made: None, merged: 0, outcome: 0 };
    let write = |len| {
        replay(
            Write { ino: Ino(2), at: WriteAt::Offset(0), data: WriteData::Inline(zeros(len)), kill_suid: false }.into(),
        )
    };
    let longest = vec![write(MERGED_BYTES_MAX / 8); 8];
    for writes in [vec![write(1); JOINT_WRITES_MAX], longest] {
        assert_eq!(refused(ReplayWrites { writes: writes.clone() }), None);
        assert_eq!(refused(ReplayWrites { writes: [writes, vec![write(1)]].concat() }), at("op.ReplayWrites.writes"));
    }
    let unlink = replay(Unlink { dir: DIR, name: name() }.into());
    for writes in [vec![], vec![write(1), unlink], vec![Replay { made: Some(DIR), ..write(1) }]] {
        assert_eq!(refused(ReplayWrites { writes }), at("op.ReplayWrites.writes"));
    }
    assert_eq!(refused(replay(ReplayWrites { writes: vec![write(1)] }.into())), at("op.Replay.op.op"));
}

#[test]
fn a_list_of_commands_is_as_long_as_the_window() {
    let list = |n| vec![command(Unlink { dir: DIR, name: name() }); n];
    for (n, good) in [(SESSION_WINDOW, true), (SESSION_WINDOW + 1, false)] {
        assert_eq!(ToNode::try_from(v1::ToNode::from(ToNode::Commands(list(n)))).is_ok(), good);
        assert_eq!(ToPeer::try_from(v1::ToPeer::from(ToPeer::Commands(list(n)))).is_ok(), good);
    }
}

#[test]
fn a_mount_holds_no_more_removed_files_than_a_round_asks_about() {
    for (n, good) in [(ORPHANS_AT_ONCE, true), (ORPHANS_AT_ONCE + 1, false)] {
        let (round, session, inos) = (1, SessionId(1), vec![DIR; n]);
        assert_eq!(ToNode::try_from(v1::ToNode::from(ToNode::Holds { round, inos: inos.clone() })).is_ok(), good);
        assert_eq!(ToPeer::try_from(v1::ToPeer::from(ToPeer::Holds { round, session, inos })).is_ok(), good);
    }
}

#[test]
fn missing_and_invalid_names() {
    assert_eq!(refused(Unlink { dir: Ino(0), name: name() }), at("op.Unlink.dir"));
    let mut wire = wire_command(Unlink { dir: DIR, name: name() });
    wire.number = 0;
    assert_eq!(Command::try_from(wire.clone()).unwrap_err(), bad("number", Why::Zero));
    wire.op = Some(v1::command::Op::Unlink(v1::Unlink { dir: 1, name: Bytes::from_static(b"..") }));
    assert_eq!(Command::try_from(wire.clone()).unwrap_err(), bad("op.Unlink.name", Why::Name(BadName::Dots)));
    wire.op = None;
    assert_eq!(Command::try_from(wire).unwrap_err(), bad("op", Why::Missing));
    let welcome = ToMount::Welcome { session: SessionId(0), nonce: 7, last: 0, node: NodeId(1) };
    assert_eq!(ToMount::try_from(v1::ToMount::from(welcome)).unwrap_err(), bad("welcome.session", Why::Zero));
}

fn bad(field: &str, why: Why) -> BadMessage {
    BadMessage { field: field.to_owned(), why }
}

#[test]
fn missing_and_unknown_enum_values_are_refused() {
    for number in [0, 99, -1] {
        let mut wire = wire_command(Mkdir { dir: DIR, name: name(), mode: 0 });
        let name = Bytes::from_static(b"n");
        wire.op = Some(v1::command::Op::Mknod(v1::Mknod { dir: 1, name, kind: number, mode: 0, rdev: 0 }));
        assert_eq!(Command::try_from(wire).unwrap_err(), bad("op.Mknod.kind", Why::Unknown(number)));
        let failed = v1::Reply { is: Some(v1::reply::Is::Failed(number)) };
        assert_eq!(Reply::try_from(failed).unwrap_err(), bad("failed", Why::Unknown(number)));
    }
}

#[test]
fn a_newer_mount_is_told_so() {
    let hello = |wire_oldest, wire_version| v1::ToNode {
        is: Some(v1::to_node::Is::Hello(v1::to_node::Hello {
            session: None,
            client: "c".into(),
            nonce: 1,
            wire_version,
            wire_oldest,
            link: 1,
            reads_packed: false,
        })),
    };
    assert!(ToNode::try_from(hello(FORMAT_OLDEST, FORMAT_VERSION)).is_ok());
    assert!(ToNode::try_from(hello(FORMAT_VERSION, FORMAT_VERSION + 1)).is_ok());
    let newer = Why::Newer { theirs: FORMAT_VERSION + 1, ours: FORMAT_VERSION };
    assert_eq!(ToNode::try_from(hello(0, FORMAT_VERSION + 1)).unwrap_err(), bad("wire_version", newer));
    let older = Why::Older { theirs: FORMAT_OLDEST - 1, ours: FORMAT_OLDEST };
    assert_eq!(ToNode::try_from(hello(0, FORMAT_OLDEST - 1)).unwrap_err(), bad("wire_version", older));
    assert!(ToNode::try_from(hello(0, 0)).is_err());
}

#[test]
fn ranges_of_slices() {
    let id = Some(v1::SliceId { session: 1, number: 1 });
    let get = |at, len| GetSlice::try_from(v1::GetSlice { id, at, len, nodes: vec![] }).is_ok();
    assert!(get(0, SLICE_MAX as u32));
    assert!(!get(1, SLICE_MAX as u32));
    assert!(!get(0, 0));
    assert!(!get(u32::MAX, 1));
    let sent = |session, len, replica_only| {
        let id = SliceId { session: SessionId(session), number: 1 };
        v1::PutSlice::from(PutSlice { id, data: Summed::new(zeros(len)), replica_only, file: None })
    };
    let put = |len| PutSlice::try_from(sent(1, len, false)).is_ok();
    assert!(put(1) && put(SLICE_MAX));
    assert!(!put(0) && !put(SLICE_MAX + 1));
    // Only nodes may send slices that belong to no session.
    let id = Some(v1::SliceId { session: 0, number: 1 });
    let put = |replica_only| PutSlice::try_from(sent(0, 1, replica_only)).is_ok();
    assert!(put(true) && !put(false));
    let under_another_name = v1::PutSlice { id: Some(v1::SliceId { session: 1, number: 2 }), ..sent(1, 9, false) };
    assert_eq!(PutSlice::try_from(under_another_name).unwrap_err(), bad("id", Why::Changed));
    let without_sums = v1::PutSlice { sums: vec![], ..sent(1, 9, false) };
    assert!(PutSlice::try_from(without_sums).is_err());
    assert!(GetSlice::try_from(v1::GetSlice { id, at: 0, len: 1, nodes: vec![] }).is_ok());
    let slice = v1::SliceRef { id, len: 1, nodes: vec![1] };
    let write = |slice| v1::Write {
        ino: 2,
        at: Some(v1::write::At::Offset(0)),
        data: Some(v1::write::Data::Slice(slice)),
        kill_suid: false,
        within: false,
    };
    let of_a_session = v1::SliceRef { id: Some(v1::SliceId { session: 1, number: 1 }), ..slice.clone() };
    assert!(Write::try_from(write(of_a_session)).is_ok() && Write::try_from(write(slice)).is_err());
}

mod raft_messages {
    use super::*;
    use ::raft::eraftpb::{Entry, Message, MessageType};

    fn message(kind: MessageType, entries: &[(u64, u64)]) -> Message {
        let mut message = Message::default();
        message.set_msg_type(kind);
        (message.to, message.from, message.term) = (1, 2, 5);
        (message.index, message.log_term) = (10, 3);
        let entry = |&(index, term): &(u64, u64)| Entry { index, term, ..Entry::default() };
        message.set_entries(entries.iter().map(entry).collect::<Vec<_>>().into());
        message
    }

    fn accepted(message: Message) -> bool {
        Message::try_from(v1::RaftMessage::from(message)).is_ok()
    }

    #[test]
    fn local_messages_are_refused() {
        use MessageType::*;
        for kind in [MsgHup, MsgBeat, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum] {
            assert!(!accepted(message(kind, &[])));
        }
        assert!(accepted(message(MsgHeartbeat, &[])));
    }

    #[test]
    fn appended_entries_follow_each_other() {
        let append = |entries: &[(u64, u64)]| accepted(message(MessageType::MsgAppend, entries));
        assert!(append(&[]));
        assert!(append(&[(11, 3), (12, 5)]));
        assert!(!append(&[(12, 3)]), "a gap in front");
        assert!(!append(&[(11, 3), (13, 3)]), "a gap");
        assert!(!append(&[(11, 4), (12, 3)]), "a term that falls");
        assert!(!append(&[(11, 6)]), "a term above the message's");
        let mut last = message(MessageType::MsgAppend, &[(0, 5)]);
        last.index = u64::MAX;
        assert!(!accepted(last), "no index after the last");
    }

    #[test]
    fn both_ends_are_named_and_a_snapshot_says_what_it_is() {
        let mut nobody = message(MessageType::MsgHeartbeat, &[]);
        nobody.from = 0;
        assert!(!accepted(nobody));
        assert!(!accepted(message(MessageType::MsgSnapshot, &[])));
    }
}

proptest! {
    #[test]
    fn the_clusters_own_operations_are_refused_from_everyone(op in common::own_op()) {
        let list = vec![command(op.clone())];
        let refusal = |bad: BadMessage| (bad.why, bad.field);
        let expected = (Why::ClusterOnly, format!("commands[0].{}", op.name()));
        let mount = ToNode::try_from(v1::ToNode::from(ToNode::Commands(list.clone())));
        prop_assert_eq!(mount.map_err(refusal), Err(expected.clone()));
        let peer = ToPeer::try_from(v1::ToPeer::from(ToPeer::Commands(list)));
        prop_assert_eq!(peer.map_err(refusal), Err(expected));
    }

    #[test]
    fn commands_are_cut_to_fit(commands in proptest::collection::vec(common::command(), 0..20)) {
        let lists = in_messages(commands.clone());
        prop_assert_eq!(lists.concat(), commands);
    }
}

#[test]
fn a_window_full_of_data_is_cut_into_messages_that_fit() {
    use prost::Message;
    let groups = Some(vec![u32::MAX; 1_000]);
    let data = WriteData::Inline(zeros(INLINE_WRITE_MAX));
    let mut write = command(Write { ino: DIR, at: WriteAt::End, data, kill_suid: false });
    write.cred.groups = groups;
    let commands: Vec<Command> =
        (1..=SESSION_WINDOW as u64).map(|number| Command { number, ..write.clone() }).collect();
    let lists = in_messages(commands.clone());
    assert!(lists.len() > 1);
    for list in &lists {
        let bytes = v1::ToNode::from(ToNode::Commands(list.clone())).encoded_len();
        assert!(bytes <= COMMANDS_MESSAGE_BYTES, "{bytes}");
        assert!(bytes > COMMANDS_MESSAGE_BYTES / 2 || list == lists.last().unwrap(), "messages are filled: {bytes}");
    }
    assert_eq!(lists.concat(), commands);

    write.cred.groups = Some(vec![u32::MAX; GROUPS_MAX]);
    assert_eq!(in_messages(vec![write.clone(); 2]), [[write.clone()], [write.clone()]], "the longest travel alone");
    assert!(v1::ToNode::from(ToNode::Commands(vec![write])).encoded_len() <= MESSAGE_MAX);
}
