use super::*;
use crate::meta::ops::*;
use crate::meta::{Inode, Memory, Txn};
use crate::node::load::Load;
use crate::protocol::{Batch, Speaks, encode_batch};
use crate::session::Command;
use crate::types::{ClusterId, Cred, Kind, Name, Owner, Stamp};
use raft::eraftpb::Entry;
use std::sync::Arc;

const HOLDER: SessionId = SessionId(1);
const OTHER: SessionId = SessionId(2);
const FILE: Ino = Ino(2);

fn apply(state: &mut State, item: Item) {
    let data = encode_batch(DELEGATES, &Batch { stamp: Stamp::new(1, 0), items: vec![item] }).unwrap();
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
    let mut state = State::new(Arc::new(Memory::default()), (0, 0), Speaks { oldest: DELEGATES, newest: DELEGATES }, 1);
    apply(&mut state, Item::Form { cluster: ClusterId(1), owner: Owner::ROOT });
    (1..=2).for_each(|nonce| apply(&mut state, Item::OpenSession { client: String::new(), nonce }));
    act(&mut state, HOLDER, Mknod { dir: Ino::ROOT, name: Name::first(), kind: Kind::File, mode: 0o644, rdev: 0 });
    act(&mut state, HOLDER, Delegate { inos: vec![Ino::ROOT, FILE] });
    assert_eq!((state.holder(Ino::ROOT), state.holder(FILE)), (None, Some(HOLDER)));
    state
}

fn file(state: &State) -> Inode {
    let Ok(Some(Value::Inode(inode))) = state.read().get(&Key::Inode(FILE)) else { panic!("the file is gone") };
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
    let known =
        Memory([(Key::Volume, volume), (Key::Inode(FILE), Value::Inode(Inode { covers: 0, ..file(state) }))].into());
    let replay = Replay { op: Box::new(write.into()), stamp: Stamp::new(2, 0), made: None, merged: 0, outcome: 0 };
    Replay { outcome: replay.carry_out(&mut Txn::new(&known, replay.stamp), &Cred::ROOT).unwrap().1, ..replay }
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
