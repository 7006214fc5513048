use super::*;
use crate::limits::{MERGED_BYTES_MAX, SYMLINK_MAX};
use crate::meta::locks::LockKind;
use crate::meta::ops::*;
use crate::meta::testing::{self, name};
use crate::meta::{Inode, Memory, Txn, delegation};
use crate::node::load::Load;
use crate::protocol::{Batch, NEWEST, REFUSES_AFTER_RETURN, RESETS_CTIME, RETURNS_GATES, Speaks, encode_batch};
use crate::session::Command;
use crate::types::{ClusterId, Cred, Kind, Name, NodeId, Owner, Principal, SliceId, Stamp};
use raft::eraftpb::Entry;
use std::assert_matches;

const HOLDER: SessionId = SessionId(1);
const OTHER: SessionId = SessionId(2);
const FILE: Ino = Ino(2);

fn apply(state: &mut State, item: Item) {
    let data = encode_batch(state.in_force.unwrap_or(DELEGATES), &Batch { stamp: Stamp::new(1, 0), items: vec![item] })
        .unwrap();
    state.queue(vec![Entry { index: state.taken() + 1, term: 1, data: data.into(), ..Entry::default() }]);
    while state.has_more() {
        state.advance(&mut Load::default());
    }
}

/// Applies a command. Returns its reply, or `None` if it has ended its session.
fn act(state: &mut State, session: SessionId, op: impl Into<Op>) -> Option<Reply> {
    let acked = state.sessions[&session].last;
    let command = Command { session, number: acked + 1, acked, cred: Cred::ROOT, op: op.into() };
    apply(state, Item::Command { command, deny: None });
    state.sessions.get(&session)?.replies.back().cloned()
}

/// Returns a state with two sessions and a delegated file. One operation frees a single extent.
fn delegated() -> State {
    let mut state = State::new(Arc::new(Memory::default()), (0, 0), Speaks { oldest: DELEGATES, newest: NEWEST }, 1);
    apply(&mut state, Item::Form { cluster: ClusterId(1), owner: Owner::ROOT });
    (1..=2).for_each(|nonce| apply(&mut state, Item::OpenSession { client: String::new(), nonce }));
    act(&mut state, HOLDER, Mknod { dir: Ino::ROOT, name: Name::first(), kind: Kind::File, mode: 0o644, rdev: 0 });
    act(&mut state, HOLDER, Delegate { inos: vec![Ino::ROOT, FILE] });
    assert_eq!((state.holder(Ino::ROOT), state.holder(FILE)), (None, Some(HOLDER)));
    state
}

fn file(state: &State) -> Inode {
    inode(state, FILE)
}

fn inode(state: &State, ino: Ino) -> Inode {
    let Ok(Some(Value::Inode(inode))) = state.read().get(&Key::Inode(ino)) else { panic!("the file is gone") };
    inode
}

fn write(place: u64) -> Write {
    Write {
        ino: FILE,
        at: WriteAt::Offset(place * 8_192),
        data: WriteData::Inline(vec![1; 8_192].into()),
        kill_suid: false,
    }
}

/// Predicts a write as a mount does, which knows the inode and no covers.
fn predicted(state: &State, write: Write) -> Replay {
    let volume = state.read().get(&Key::Volume).unwrap().unwrap();
    let file = Value::Inode(Inode { covers: 0, ..inode(state, write.ino) });
    let known = Memory([(Key::Volume, volume), (Key::Inode(write.ino), file)].into());
    testing::predicted(&known, write, Stamp::new(2, 0))
}

#[test]
fn a_ctime_comes_back_from_the_future_only_in_newer_versions() {
    let mut state = delegated();
    let replay = predicted(&state, write(0));
    act(&mut state, HOLDER, replay);
    act(&mut state, HOLDER, Return { dirs: Vec::new(), others: vec![FILE] });
    for (version, ctime) in [(RESETS_CTIME - 1, 2), (RESETS_CTIME, 1)] {
        apply(&mut state, Item::Raise(version));
        act(&mut state, OTHER, write(0));
        assert_eq!((file(&state).mtime.secs, file(&state).ctime.secs), (1, ctime));
    }
}

#[test]
fn a_wrong_prediction_ends_the_session_and_others_wait_until_the_revocation() {
    let mut state = delegated();
    let replay = predicted(&state, write(0));
    assert_eq!(act(&mut state, HOLDER, Replay { op: Box::new(write(1).into()), ..replay }), None);
    assert_eq!(act(&mut state, OTHER, write(0)), Some(Reply::Done(Answer::Delegated(FILE))));
    assert_eq!(file(&state).size, 0);
    apply(&mut state, Item::Revoke(HOLDER));
    act(&mut state, OTHER, write(0));
    assert_eq!(file(&state).size, 8_192);
}

#[test]
fn another_session_can_neither_take_nor_return_nor_replay() {
    let mut state = delegated();
    act(&mut state, OTHER, Delegate { inos: vec![FILE] });
    act(&mut state, OTHER, Return { dirs: Vec::new(), others: vec![FILE] });
    let replay = predicted(&state, write(0));
    assert_eq!(act(&mut state, OTHER, replay), None);
    assert_eq!((state.holder(FILE), file(&state).size), (Some(HOLDER), 0));
}

#[test]
fn a_replay_succeeds_on_a_file_with_too_many_covers() {
    let mut state = delegated();
    for place in (0..100).chain(0..100) {
        let replay = predicted(&state, write(place));
        assert_eq!(act(&mut state, HOLDER, replay), Some(Reply::Done(Answer::Done)));
    }
    assert!(is_crowded(&file(&state)));
}

#[test]
fn a_replay_carries_a_whole_slice_once_all_nodes_know_that() {
    let mut state = delegated();
    apply(&mut state, Item::Raise(JOINS_WRITES));
    let [usual, long] = [REPLAYED_WRITE_MAX, MERGED_BYTES_MAX]
        .map(|len| Op::from(predicted(&state, Write { data: WriteData::Inline(vec![1; len].into()), ..write(0) })));
    assert!(state.knows(&usual) && !state.knows(&long));
    apply(&mut state, Item::Raise(REPLAYS_LONG_WRITES));
    assert!(state.knows(&long));
    assert_eq!(act(&mut state, HOLDER, long), Some(Reply::Done(Answer::Done)));
    assert_eq!(file(&state).size, MERGED_BYTES_MAX as u64);
}

const SECOND: Ino = Ino(3);

/// Returns a state with two delegated files that knows joint writes.
fn two_delegated() -> State {
    let mut state = delegated();
    apply(&mut state, Item::Raise(JOINS_WRITES));
    act(&mut state, HOLDER, Mknod { dir: Ino::ROOT, name: name("second"), kind: Kind::File, mode: 0o644, rdev: 0 });
    act(&mut state, HOLDER, Delegate { inos: vec![SECOND] });
    state
}

fn joint(state: &State, offset: u64) -> ReplayWrites {
    let at = WriteAt::Offset(offset);
    ReplayWrites { writes: [SECOND, FILE].map(|ino| predicted(state, Write { ino, at, ..write(0) })).into() }
}

#[test]
fn joint_writes_succeed_and_share_the_bound_on_covers() {
    let mut state = two_delegated();
    // Each write of the second pass lies over two extents.
    for page in (0..400).step_by(2).chain((1..400).step_by(4)) {
        let writes = joint(&state, page * 4_096);
        assert!(state.knows(&writes.clone().into()) && !delegated().knows(&writes.clone().into()));
        assert_eq!(act(&mut state, HOLDER, writes), Some(Reply::Done(Answer::Done)));
    }
    for file in [FILE, SECOND].map(|ino| inode(&state, ino)) {
        assert_eq!((file.size, file.covers as usize), (400 * 4_096, COVERS_MAX / 2 + 1));
    }
    assert_eq!(state.written, 600 * 8_192);
}

#[test]
fn no_joint_write_takes_effect_if_the_last_file_was_revoked() {
    let mut state = two_delegated();
    let (writes, last) = (joint(&state, 0), state.sessions[&HOLDER].last);
    apply(&mut state, Item::RevokeSome { session: HOLDER, last, inos: vec![FILE] });
    assert_eq!(act(&mut state, HOLDER, writes), None);
    assert_eq!([FILE, SECOND].map(|ino| inode(&state, ino).size), [0, 0]);
    assert!(state.effects.iter().any(|effect| matches!(effect, Effect::Do(Output::CameTooLate { ino: FILE, .. }))));
}

#[test]
fn joint_writes_cannot_take_the_slice_of_another_session() {
    for (session, size) in [(HOLDER, 9), (OTHER, 0)] {
        let mut state = two_delegated();
        let data = WriteData::Slice(SliceRef { id: SliceId { session, number: 1 }, len: 9, nodes: vec![NodeId(1)] });
        let mut writes = joint(&state, 0);
        writes.writes[1] = predicted(&state, Write { data, ..write(0) });
        act(&mut state, HOLDER, writes);
        assert_eq!(file(&state).size, size);
    }
}

fn lock(start: u64) -> Lock {
    Lock { ino: FILE, owner: 1, kind: LockKind::Process, pid: 1, start, end: start, exclusive: true, ticket: None }
}

/// The reply to each change of a delegated link has its target.
#[test]
fn a_session_that_acknowledges_nothing_cannot_fill_its_record_with_links() {
    let mut state = delegated();
    let Some(Reply::Done(Answer::Reserved(ino))) = act(&mut state, HOLDER, Reserve {}) else { panic!("no numbers") };
    let symlink = Symlink { dir: Ino::ROOT, name: name("link"), target: vec![b'x'; SYMLINK_MAX].into() };
    act(&mut state, HOLDER, Forward { op: Box::new(symlink.into()), made: Some(ino), held: vec![], found: vec![] });
    let chown = SetAttr { ino, uid: Some(1), ..testing::SET_NOTHING };
    let chown = Op::from(Forward { op: Box::new(chown.into()), made: None, held: vec![ino], found: vec![] });
    let hoard = |state: &mut State| {
        let acked = state.sessions[&HOLDER].last;
        for number in (acked + 1..).take(1_500) {
            let command = Command { session: HOLDER, number, acked, cred: Cred::ROOT, op: chown.clone() };
            apply(state, Item::Command { command, deny: None });
        }
        postcard::to_vec(&state.sessions[&HOLDER]).unwrap().len()
    };
    apply(&mut state, Item::Raise(BOUNDS_FORWARDS - 1));
    assert!(hoard(&mut state) > SESSION_WINDOW_BYTES * 5 / 4);
    apply(&mut state, Item::Raise(BOUNDS_FORWARDS));
    assert_eq!(act(&mut state, HOLDER, chown.clone()), Some(Reply::Done(Answer::Unfinished)));
    assert_matches!(act(&mut state, HOLDER, chown.clone()), Some(Reply::Done(Answer::Records { .. })));
    assert!(hoard(&mut state) < SESSION_WINDOW_BYTES * 5 / 4);
}

/// Returns the file, and asks for it again. Returns whether its locks came with it.
fn delegate_again(state: &mut State) -> bool {
    act(state, HOLDER, Return { dirs: Vec::new(), others: vec![FILE] });
    let Some(Reply::Done(Answer::Records { records, .. })) = act(state, HOLDER, Delegate { inos: vec![FILE] }) else {
        panic!("the file is not delegated");
    };
    delegation::decode(&records).unwrap().iter().any(|(key, _)| *key == Key::Locks(FILE))
}

#[test]
fn a_delegation_covers_locks_from_their_version_on_unless_others_hold_some() {
    let (mut state, done) = (delegated(), Some(Reply::Done(Answer::Done)));
    assert!(!delegate_again(&mut state));
    assert_eq!(act(&mut state, OTHER, lock(0)), done);

    apply(&mut state, Item::Raise(DELEGATES_LOCKS));
    assert_eq!(act(&mut state, OTHER, lock(1)), Some(Reply::Done(Answer::Delegated(FILE))));
    assert_eq!(act(&mut state, HOLDER, lock(2)), done);
    assert!(!delegate_again(&mut state));
    assert_eq!(act(&mut state, OTHER, Unlock { ino: FILE, owner: 1, kind: LockKind::Process, start: 0, end: 0 }), done);
    assert!(delegate_again(&mut state));

    apply(&mut state, Item::Own(BreakLocks { ino: FILE, session: None, request: 1 }.into()));
    assert_eq!(act(&mut state, HOLDER, lock(3)), done, "the order has to wait for the return");
}

#[test]
fn a_replayed_lock_that_is_not_granted_ends_the_session() {
    let mut state = delegated();
    act(&mut state, OTHER, lock(0));
    apply(&mut state, Item::Raise(DELEGATES_LOCKS));
    let replay = Replay { op: Box::new(lock(0).into()), stamp: Stamp::new(2, 0), made: None, merged: 0, outcome: 0 };
    let known = Memory([(Key::Inode(FILE), Value::Inode(file(&state)))].into());
    let mut txn = Txn::new(&known, replay.stamp);
    (txn.session, txn.delegates_locks) = (Some(HOLDER), true);
    let (answer, outcome) = replay.carry_out(&mut txn, &Cred::ROOT).unwrap();
    assert_eq!(answer, Answer::Done);
    assert_eq!(act(&mut state, HOLDER, Replay { outcome, ..replay }), None);
}

/// Returns the item that revokes the file, as the leader proposes it now.
fn revocation(state: &mut State) -> Item {
    apply(state, Item::Raise(REVOKES_SOME));
    Item::RevokeSome { session: HOLDER, last: state.sessions[&HOLDER].last, inos: vec![FILE] }
}

#[test]
fn a_revocation_frees_the_object_and_leaves_the_holder_its_session_and_its_locks() {
    let (mut state, done) = (delegated(), Some(Reply::Done(Answer::Done)));
    assert_eq!(act(&mut state, HOLDER, lock(0)), done);
    let revocation = revocation(&mut state);
    apply(&mut state, revocation);
    act(&mut state, OTHER, write(0));
    assert_eq!(file(&state).size, 8_192);
    assert_matches!(act(&mut state, OTHER, lock(0)), Some(Reply::Done(Answer::LockedBy(Some(_)))));
    assert_eq!(act(&mut state, HOLDER, Return { dirs: Vec::new(), others: vec![FILE] }), done);
}

#[test]
fn a_change_that_comes_before_the_revocation_cancels_it() {
    let mut state = delegated();
    let (replay, revocation) = (predicted(&state, write(0)), revocation(&mut state));
    act(&mut state, HOLDER, replay);
    apply(&mut state, revocation);
    assert_eq!((state.holder(FILE), file(&state).size), (Some(HOLDER), 8_192));
}

#[test]
fn after_a_revocation_a_forwarded_change_is_refused_and_a_replay_ends_the_session() {
    let mut state = delegated();
    let (replay, revocation) = (predicted(&state, write(0)), revocation(&mut state));
    apply(&mut state, revocation);
    let forward = Forward { op: Box::new(write(0).into()), made: None, held: vec![FILE], found: Vec::new() };
    assert_eq!(act(&mut state, HOLDER, forward), Some(Reply::Done(Answer::Delegated(FILE))));
    assert_eq!(act(&mut state, HOLDER, replay), None);
    assert_eq!(file(&state).size, 0);
    assert!(state.effects.iter().any(|effect| matches!(effect, Effect::Do(Output::CameTooLate { ino: FILE, .. }))));
}

#[test]
fn a_restricted_session_is_refused_only_after_the_return() {
    let (mut state, user) = (delegated(), SessionId(3));
    let who = Principal::User { uid: 1_000, gid: 1_000 };
    apply(&mut state, Item::OpenSessionOf { who, client: String::new(), nonce: 3 });
    assert_eq!(act(&mut state, user, write(0)), Some(Reply::Failed(Errno::EACCES)), "the rule of older versions");
    apply(&mut state, Item::Raise(REFUSES_AFTER_RETURN));
    assert_eq!(act(&mut state, user, write(0)), Some(Reply::Done(Answer::Delegated(FILE))));
    act(&mut state, HOLDER, Return { dirs: Vec::new(), others: vec![FILE] });
    assert_eq!(act(&mut state, user, write(0)), Some(Reply::Failed(Errno::EACCES)));
}

#[test]
fn a_closed_directory_above_refuses_only_after_its_return() {
    let (mut state, user) = (delegated(), SessionId(3));
    let (closed, file) = (Ino(3), Ino(4));
    act(&mut state, HOLDER, Mkdir { dir: Ino::ROOT, name: name("closed"), mode: 0o700 });
    act(&mut state, HOLDER, Mknod { dir: closed, name: name("file"), kind: Kind::File, mode: 0o666, rdev: 0 });
    act(&mut state, HOLDER, Delegate { inos: vec![closed] });
    let who = Principal::User { uid: 1_000, gid: 1_000 };
    apply(&mut state, Item::OpenSessionOf { who, client: String::new(), nonce: 3 });
    let writes = |state: &mut State| act(state, user, Write { ino: file, ..write(0) });
    apply(&mut state, Item::Raise(REFUSES_AFTER_RETURN));
    assert_eq!(writes(&mut state), Some(Reply::Failed(Errno::EACCES)), "the rule of older versions");
    apply(&mut state, Item::Raise(RETURNS_GATES));
    assert_eq!(writes(&mut state), Some(Reply::Done(Answer::Delegated(closed))));
    act(&mut state, HOLDER, Return { dirs: vec![closed], others: Vec::new() });
    assert_eq!(writes(&mut state), Some(Reply::Failed(Errno::EACCES)));
}

#[test]
fn a_replayed_copy_ends_the_session_only_if_its_revoked_source_has_other_bytes() {
    let survives = |by_other: Op| {
        let (mut state, to) = (delegated(), Ino(3));
        act(&mut state, HOLDER, Mknod { dir: Ino::ROOT, name: name("copy"), kind: Kind::File, mode: 0o644, rdev: 0 });
        act(&mut state, HOLDER, Delegate { inos: vec![to] });
        let written = predicted(&state, write(0));
        act(&mut state, HOLDER, written);
        let copy = CopyRange { from: FILE, from_offset: 0, to, to_offset: 0, len: 100 };
        let replay = testing::predicted(&*state.read(), copy, Stamp::new(3, 0));
        let revocation = revocation(&mut state);
        apply(&mut state, Item::Raise(REPLAYS_COPY_RANGE));
        apply(&mut state, revocation);
        act(&mut state, OTHER, by_other);
        act(&mut state, HOLDER, replay).is_some()
    };
    let punch = Fallocate { ino: FILE, offset: 200, len: 1, how: FallocateHow::PunchHole, keep_size: true };
    assert!(survives(Link { ino: FILE, dir: Ino::ROOT, name: name("link") }.into()));
    assert!(!survives(write(1).into()) && !survives(punch.into()));
}
