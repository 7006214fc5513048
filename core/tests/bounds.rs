//! Runs every operation on objects as large as users make them, and checks that none touches more keys than the bound
//! allows. A node handles one thing after the other, so a longer operation would delay everybody.

use baton_core::limits::{
    COPY_MAX, DELEGATED_AT_ONCE, INLINE_WRITE_MAX, JOINT_WRITES_MAX, LISTING_MAX, MERGED_BYTES_MAX, OPERATION_KEYS_MAX,
    READ_MAX, SLICE_MAX,
};
use baton_core::meta::locks::{LockKind, LockOwner};
use baton_core::meta::ops::*;
use baton_core::meta::{
    Answer, Content, Extent, Inode, Key, Memory, Op, Query, SliceInfo, Step, Stop, Txn, Value, check, format,
};
use baton_core::session::Session;
use baton_core::types::{
    Cookie, Cred, Delegations, Files, Ino, Kind, Member, Members, Name, NodeId, Numbers, Owner, Rule, SessionId,
    SliceId, Stamp, XattrName,
};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt::Debug;

/// One-byte extents, each followed by a hole of one byte, and slices after them.
const BYTES: u64 = 40_000;
const SLICES: u64 = 5_000;
const SLICE_LEN: u64 = 4_096;
const SLICES_FROM: u64 = 1 << 20;
const NAMES: usize = 10_000;
const XATTRS: usize = 8_000;
const DEPTH: usize = 5_000;
const ROOT: Ino = Ino::ROOT;

struct World {
    store: Memory,
    file: Ino,
    other: Ino,
    dir: Ino,
    /// The deepest of very many nested directories.
    deep: Ino,
}

fn name(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap()
}

/// A short name, so that this many fit into the list.
fn xattr(number: usize) -> XattrName {
    XattrName::new(&[b"user.", &[b'!' + (number / 90) as u8, b'!' + (number % 90) as u8][..]].concat()).unwrap()
}

/// Runs an operation once and checks its number of keys. The first file is delegated to the session.
fn once(store: &mut Memory, step: &(impl Step + Debug)) -> Result<Answer, Stop> {
    let mut held = Numbers::default();
    held.add(2..3);
    let delegations = Delegations([(SessionId(1), held.into())].into());
    let mut txn = Txn::new(store, Stamp::new(2, 0));
    txn.delegations = Some(&delegations);
    txn.session = Some(SessionId(1));
    let answer = step.run(&mut txn, &Cred::ROOT);
    assert!(txn.keys() <= OPERATION_KEYS_MAX, "{step:?} touched {} keys", txn.keys());
    let changes = txn.into_changes();
    if answer.is_ok() {
        store.apply(changes);
    }
    answer
}

/// Repeats an operation until it is finished, and returns the number of steps.
fn whole(store: &mut Memory, op: &Op) -> usize {
    for step in 1..1_000_000 {
        match once(store, op) {
            Ok(Answer::Unfinished) => {}
            Ok(_) => return step,
            Err(stop) => panic!("{op:?}: {stop:?}"),
        }
    }
    panic!("{op:?} is never finished")
}

fn made(store: &mut Memory, op: impl Into<Op>) -> Ino {
    match once(store, &op.into()) {
        Ok(Answer::Attr(attr)) => attr.ino,
        other => panic!("{other:?}"),
    }
}

fn slice_id(number: u64) -> SliceId {
    SliceId { session: SessionId(1), number }
}

fn slice(number: u64, len: usize) -> SliceRef {
    SliceRef { id: slice_id(number), len: len as u32, nodes: vec![NodeId(1)] }
}

fn rule(files: &str) -> PlaceFiles {
    let rule = Some(Rule { nodes: vec![NodeId(1)], region: None, replicas: None });
    PlaceFiles { files: Files::new(files.as_bytes()).unwrap(), rule }
}

/// Gives a file its extents as if each had been written.
fn fill(store: &mut Memory, ino: Ino, first_slice: u64) {
    let mut put = |key, value| drop(store.0.insert(key, value));
    for at in 0..BYTES {
        let content = Content::Inline(Bytes::from_static(b"x"));
        put(Key::Extent(ino, 2 * at + 1), Value::Extent(Extent { start: 2 * at, content }));
    }
    for at in 0..SLICES {
        let (id, start) = (slice_id(first_slice + at), SLICES_FROM + 2 * at * SLICE_LEN);
        let info = SliceInfo { len: SLICE_LEN as u32, nodes: vec![NodeId(1)], refs: 1, file: ino, shared: None };
        put(Key::Slice(id), Value::Slice(info));
        let content = Content::Slice { id, at: 0 };
        put(Key::Extent(ino, start + SLICE_LEN), Value::Extent(Extent { start, content }));
    }
    let allocated = BYTES + SLICES * SLICE_LEN;
    if let Some(Value::Inode(inode)) = store.0.get_mut(&Key::Inode(ino)) {
        (inode.size, inode.allocated) = (SLICES_FROM + 2 * SLICES * SLICE_LEN, allocated);
    }
    if let Some(Value::Volume(volume)) = store.0.get_mut(&Key::Volume) {
        volume.allocated += allocated;
    }
}

impl World {
    fn new() -> World {
        let mut store = Memory::default();
        store.apply(format(Stamp::new(1, 0), Owner::ROOT));
        let session = Session::new("here:/mnt".into(), 1, Stamp::new(1, 0));
        store.0.insert(Key::Session(SessionId(1)), Value::Session(session));
        let members = Members { nodes: [(NodeId(1), Member::default())].into(), next: NodeId(2) };
        store.0.insert(Key::Members, Value::Members(members));
        once(&mut store, &rule("/")).unwrap();
        let file = |text: &str| Mknod { dir: ROOT, name: name(text), kind: Kind::File, mode: 0o644, rdev: 0 };
        let (one, other) = (made(&mut store, file("file")), made(&mut store, file("other")));
        fill(&mut store, one, 0);
        fill(&mut store, other, SLICES);
        let dir = made(&mut store, Mkdir { dir: ROOT, name: name("dir"), mode: 0o755 });
        for number in 0..NAMES {
            made(&mut store, Link { ino: other, dir, name: name(&number.to_string()) });
        }
        for number in 0..XATTRS {
            let set = SetXattr { ino: one, name: xattr(number), value: Bytes::new(), how: XattrHow::Create };
            once(&mut store, &set).unwrap();
        }
        let deeper = |deep, _| made(&mut store, Mkdir { dir: deep, name: name("d"), mode: 0o755 });
        let deep = (0..DEPTH).fold(ROOT, deeper);
        World { store, file: one, other, dir, deep }
    }

    /// The most expensive case of each operation.
    fn ops(&self) -> Vec<Op> {
        let World { file: ino, other, dir, deep, .. } = *self;
        let nothing =
            SetAttr { ino, mode: None, uid: None, gid: None, size: None, atime: None, mtime: None, opened: false };
        let Some(Value::Inode(Inode { content, .. })) = self.store.0.get(&Key::Inode(ino)).cloned() else { panic!() };
        let inline = WriteData::Inline(Bytes::from(vec![1; INLINE_WRITE_MAX]));
        let write = |offset, data| Write { ino, at: WriteAt::Offset(offset), data, kill_suid: true };
        let reserve = |how| Fallocate { ino, offset: 0, len: 1 << 30, how, keep_size: true };
        let copy = CopyRange { from: other, from_offset: 0, to: ino, to_offset: 1, len: COPY_MAX };
        let lock =
            Lock { ino, owner: 1, kind: LockKind::Process, pid: 1, start: 0, end: 9, exclusive: true, ticket: None };
        let rename = |text, new_dir, how| Rename { dir: ROOT, name: name(text), new_dir, new_name: name("0"), how };
        // Returns so many writes of this length, each over the extents of another range.
        let replays = |count: usize, len: usize, from: u64| {
            let mut txn = Txn::new(&self.store, Stamp::new(3, 0));
            Vec::from_iter((from..).step_by(len).take(count).map(|offset| {
                let op = Box::new(write(offset, WriteData::Inline(vec![1; len].into())).into());
                let replay = Replay { op, stamp: txn.now, made: None, merged: 9, outcome: 0 };
                Replay { outcome: replay.carry_out(&mut txn, &Cred::ROOT).unwrap().1, ..replay }
            }))
        };
        let many: Vec<Ino> = (dir.0..).take(DELEGATED_AT_ONCE).map(Ino).collect();
        vec![
            replays(1, MERGED_BYTES_MAX, 0).remove(0).into(),
            ReplayWrites { writes: replays(JOINT_WRITES_MAX, 1_000, 0) }.into(),
            ReplayWrites { writes: replays(JOINT_WRITES_MAX, MERGED_BYTES_MAX / JOINT_WRITES_MAX, SLICES_FROM) }.into(),
            Reserve {}.into(),
            Delegate { inos: many.clone() }.into(),
            DelegateLarge { dir }.into(),
            Return { dirs: many, others: Vec::new() }.into(),
            Forward { op: Box::new(copy.clone().into()), made: None, held: vec![ino], found: Vec::new() }.into(),
            SetAttr { size: Some(0), ..nothing.clone() }.into(),
            SetAttr { size: Some(SLICES_FROM / 100), ..nothing.clone() }.into(),
            SetAttr { uid: Some(5), ..nothing }.into(),
            Create {
                dir: ROOT,
                name: name("file"),
                mode: 0o644,
                exclusive: false,
                truncate: true,
                read: true,
                write: true,
            }
            .into(),
            CreateWhole {
                dir,
                name: name("new"),
                mode: 0o644,
                mtime: Stamp::default(),
                data: Bytes::from(vec![1; INLINE_WRITE_MAX]),
            }
            .into(),
            Mknod { dir, name: name("new"), kind: Kind::Fifo, mode: 0o644, rdev: 0 }.into(),
            Mkdir { dir, name: name("new"), mode: 0o755 }.into(),
            Symlink { dir, name: name("new"), target: Bytes::from_static(b"there") }.into(),
            Link { ino, dir, name: name("new") }.into(),
            Unlink { dir: ROOT, name: name("file") }.into(),
            Rename { dir, name: name("1"), new_dir: ROOT, new_name: name("file"), how: RenameHow::Replace }.into(),
            rename("file", dir, RenameHow::Exchange).into(),
            rename("file", deep, RenameHow::NoReplace).into(),
            write(0, inline.clone()).into(),
            write(0, WriteData::Slice(slice(1 << 30, SLICE_MAX))).into(),
            write(SLICES_FROM, WriteData::Slice(slice(1 << 30, SLICE_MAX))).into(),
            Write { at: WriteAt::End, ..write(0, inline.clone()) }.into(),
            Write { at: WriteAt::Whole { was: content }, ..write(0, inline) }.into(),
            reserve(FallocateHow::Allocate).into(),
            reserve(FallocateHow::PunchHole).into(),
            reserve(FallocateHow::ZeroRange).into(),
            copy.clone().into(),
            CopyRange { from_offset: SLICES_FROM, to_offset: SLICES_FROM, ..copy }.into(),
            SetXattr { ino, name: xattr(XATTRS), value: Bytes::new(), how: XattrHow::Create }.into(),
            RemoveXattr { ino, name: xattr(0) }.into(),
            Settle { ino }.into(),
            PlaceSlice { id: slice_id(1), nodes: vec![NodeId(2)] }.into(),
            rule("*.mp3").into(),
            lock.clone().into(),
            Unlock { ino, owner: 1, kind: LockKind::Process, start: 0, end: 9 }.into(),
            CancelLock { ino, owner: 1, ticket: 1 }.into(),
            ForgetBroken { ino }.into(),
            BreakLocks { ino, session: None, request: 1 }.into(),
        ]
    }

    fn queries(&self) -> Vec<Query> {
        let World { file: ino, dir, deep, .. } = *self;
        let by = LockOwner { session: SessionId(1), owner: 1 };
        let list = ReadDir { ino: dir, after: Cookie(0), max: LISTING_MAX as u32, attrs: true };
        vec![
            Lookup { dir, name: LookupName::Name(name("7")) }.into(),
            Lookup { dir: deep, name: LookupName::DotDot }.into(),
            GetAttr { ino }.into(),
            list.into(),
            Open { ino, read: true, write: true, exec: false }.into(),
            ReadLayout { ino, offset: 0, len: READ_MAX }.into(),
            ReadLayout { ino, offset: SLICES_FROM, len: READ_MAX }.into(),
            Seek { ino, offset: 0, what: SeekFor::Data }.into(),
            Seek { ino, offset: 0, what: SeekFor::Hole }.into(),
            ListRanges { ino, offset: 0, max: u32::MAX }.into(),
            GetXattr { ino, name: xattr(1) }.into(),
            ListXattr { ino }.into(),
            GetStatFs {}.into(),
            ListRules { only: Some(deep) }.into(),
            GetLock { ino, by, start: 0, end: 9, exclusive: Some(true) }.into(),
            AwaitsLock { ino, by, ticket: 1 }.into(),
        ]
    }
}

#[track_caller]
fn assert_whole(store: &Memory) {
    let problems = check::check(store).unwrap().problems;
    assert!(problems.is_empty(), "{:?}", &problems[..problems.len().min(9)]);
}

#[test]
fn no_operation_touches_more_keys_than_it_may() {
    let world = World::new();
    assert_whole(&world.store);
    let ops = world.ops();
    for op in &ops {
        let mut store = world.store.clone();
        let steps = whole(&mut store, op);
        assert_eq!(steps, 1, "{op:?} takes effect with its first step, or nobody could tell when it does");
        assert_whole(&store);
        // The extents that it hid are freed in steps of their own.
        whole(&mut store, &Settle { ino: world.file }.into());
        assert_whole(&store);
    }
    let queries = world.queries();
    for query in &queries {
        once(&mut world.store.clone(), query).unwrap_or_else(|stop| panic!("{query:?}: {stop:?}"));
    }
    // These need some preparation, and are tested next to their code. GetTerms and GiveWay touch no key.
    let elsewhere = ["GetTerms", "GiveWay", "Rmdir", "Reap", "Merge", "ReadLink"];
    let here = ops.iter().map(Op::name).chain(queries.iter().map(Query::name));
    let covered: BTreeSet<&str> = here.chain(elsewhere).collect();
    let all: BTreeSet<&str> = Op::NAMES.iter().chain(Query::NAMES).copied().collect();
    assert_eq!(covered, all, "each operation has its heaviest case here");
}

#[test]
fn a_removed_file_is_freed_in_short_steps() {
    let mut world = World::new();
    whole(&mut world.store, &Unlink { dir: ROOT, name: name("file") }.into());
    let steps = whole(&mut world.store, &Reap { ino: world.file }.into());
    assert!(steps > 50, "{steps} steps");
    assert_whole(&world.store);
}

/// A mount continues from the end of each answer, and so reaches the end.
#[test]
fn a_search_through_very_many_extents_comes_to_its_end() {
    let mut world = World::new();
    whole(
        &mut world.store,
        &Fallocate { ino: world.file, offset: 0, len: 2 * BYTES, how: FallocateHow::ZeroRange, keep_size: true }.into(),
    );
    let mut seek = Seek { ino: world.file, offset: 0, what: SeekFor::Data };
    assert_eq!(once(&mut world.store, &seek), Ok(Answer::Offset(SLICES_FROM)));
    (seek.ino, seek.what) = (world.other, SeekFor::Hole);
    let found = loop {
        match once(&mut world.store, &seek) {
            Ok(Answer::UpTo(next)) if next > seek.offset => seek.offset = next,
            found => break found,
        }
    };
    assert_eq!(found, Ok(Answer::Offset((2 * BYTES).next_multiple_of(4_096))));
}
