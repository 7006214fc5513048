//! Helpers for unit tests: a small world with one file system in memory.

use super::ops::{
    Create, GetAttr, Lookup, LookupName, Mkdir, Mknod, Replay, SetAttr, SetXattr, SliceRef, Write, WriteAt, WriteData,
    XattrHow,
};
use super::{Answer, Inode, Memory, Op, Query, Run, Step, Stop, Store, Txn, check};
use crate::limits::{EXTENTS_AT_ONCE, OPERATION_KEYS_MAX};
use crate::types::{Attr, Cred, Errno, Ino, Kind, Name, NodeId, Owner, SessionId, SliceId, Stamp, XattrName};
use bytes::Bytes;

pub(crate) struct World {
    pub(crate) store: Memory,
    /// Advances by a second with each operation.
    pub(super) now: Stamp,
    /// The session that sends the commands.
    pub(super) session: Option<SessionId>,
    pub(super) extents_at_once: usize,
}

/// A `SetAttr` that changes nothing. Tests override the fields that they need.
pub(crate) const SET_NOTHING: SetAttr =
    SetAttr { ino: Ino::ROOT, mode: None, uid: None, gid: None, size: None, atime: None, mtime: None, opened: false };

pub(super) fn user(id: u32) -> Cred {
    Cred { uid: id, gid: id, groups: Some(Vec::new()) }
}

pub(crate) fn name(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap()
}

pub(crate) fn slice(number: u64, len: u32) -> SliceRef {
    SliceRef { id: SliceId { session: SessionId(1), number }, len, nodes: vec![NodeId(1)] }
}

/// Returns an operation as a mount's journal has it, with the outcome that it has on these records.
pub(crate) fn predicted(records: &impl Store, op: impl Into<Op>, stamp: Stamp) -> Replay {
    let replay = Replay { op: Box::new(op.into()), stamp, made: None, merged: 0, outcome: 0 };
    Replay { outcome: replay.carry_out(&mut Txn::new(records, stamp), &Cred::ROOT).unwrap().1, ..replay }
}

impl World {
    /// Makes a root with so many files, which are named by their numbers. The usual checks would take minutes.
    pub(crate) fn with_files(count: usize) -> World {
        let mut world = World::new();
        world.fill(Ino::ROOT, count);
        world
    }

    /// Makes so many files in a directory, which are named by their numbers.
    pub(crate) fn fill(&mut self, dir: Ino, count: usize) {
        (0..count).for_each(|number| self.add_file(dir, number));
    }

    pub(crate) fn add_file(&mut self, dir: Ino, number: usize) {
        let file = Mknod { dir, name: name(&number.to_string()), kind: Kind::File, mode: 0o644, rdev: 0 };
        self.change(|txn| file.run(txn, &Cred::ROOT));
    }

    pub(super) const NOW: Stamp = Stamp { secs: 1000, nanos: 0 };

    /// Creates a file system with a root directory that everybody may write to.
    pub(crate) fn new() -> World {
        let (store, now, session) = (Memory::default(), World::NOW, None);
        let mut world = World { store, now, session, extents_at_once: EXTENTS_AT_ONCE };
        world.store.apply(super::format(world.now, Owner::ROOT));
        world.change(|txn| txn.update(Ino::ROOT, |root, _| root.mode = 0o777));
        world
    }

    fn txn(&self) -> Txn<'_, Memory> {
        let mut txn = Txn::new(&self.store, self.now);
        (txn.session, txn.extents_at_once) = (self.session, self.extents_at_once);
        txn
    }

    pub(super) fn change<T>(&mut self, change: impl FnOnce(&mut Txn<'_, Memory>) -> Run<T>) -> T {
        let mut txn = self.txn();
        let answer = change(&mut txn).unwrap();
        let changes = txn.into_changes();
        self.store.apply(changes);
        answer
    }

    pub(crate) fn run(&mut self, cred: &Cred, op: impl Into<Op>) -> Result<Answer, Stop> {
        self.now.secs += 1;
        let mut txn = self.txn();
        let op = op.into();
        let answer = op.run(&mut txn, cred)?;
        assert!(txn.keys() <= OPERATION_KEYS_MAX, "{op:?} read and wrote {} keys", txn.keys());
        let mut changes = txn.into_changes();
        super::index_older_names(&self.store, &op, &mut changes).unwrap();
        let said = op.touches(&self.store).unwrap();
        for object in super::changed(&self.store, &changes).unwrap() {
            assert!(said.contains(&object), "{op:?} changed {object:?} and had not said so");
        }
        self.store.apply(changes);
        self.check();
        Ok(answer)
    }

    pub(crate) fn ask(&self, cred: &Cred, query: impl Into<Query>) -> Result<Answer, Stop> {
        let mut txn = self.txn();
        let query = query.into();
        let answer = query.run(&mut txn, cred);
        assert!(txn.keys() <= OPERATION_KEYS_MAX, "{query:?} read {} keys", txn.keys());
        assert!(txn.into_changes().is_empty(), "a question changed something");
        answer
    }

    #[track_caller]
    pub(super) fn check(&self) {
        let report = check::check(&self.store).unwrap();
        assert!(report.problems.is_empty(), "{:#?}", report.problems);
    }

    #[track_caller]
    pub(super) fn made(&mut self, cred: &Cred, op: impl Into<Op>) -> Ino {
        attr(self.run(cred, op)).ino
    }

    pub(crate) fn file(&mut self, text: &str) -> Ino {
        self.file_of(&Cred::ROOT, text, 0o644)
    }

    pub(crate) fn file_of(&mut self, cred: &Cred, text: &str, mode: u16) -> Ino {
        self.made(cred, Mknod { dir: Ino::ROOT, name: name(text), kind: Kind::File, mode, rdev: 0 })
    }

    pub(crate) fn dir_of(&mut self, cred: &Cred, dir: Ino, text: &str, mode: u16) -> Ino {
        self.made(cred, Mkdir { dir, name: name(text), mode })
    }

    pub(crate) fn write(&mut self, ino: Ino, offset: u64, data: &[u8]) {
        let data = WriteData::Inline(Bytes::copy_from_slice(data));
        let write = Write { ino, at: WriteAt::Offset(offset), data, kill_suid: false };
        self.change(|txn| write.run(txn, &Cred::ROOT));
    }

    pub(crate) fn set_xattr(&mut self, ino: Ino, name: &str) {
        let (name, value) = (XattrName::new(name.as_bytes()).unwrap(), Bytes::from_static(b"value"));
        self.run(&Cred::ROOT, SetXattr { ino, name, value, how: XattrHow::Either }).unwrap();
    }

    pub(crate) fn inode(&self, ino: Ino) -> Inode {
        Txn::new(&self.store, self.now).find_inode(ino).unwrap().unwrap()
    }

    pub(super) fn attr(&self, ino: Ino) -> Attr {
        attr(self.ask(&Cred::ROOT, GetAttr { ino }))
    }

    pub(super) fn find(&self, dir: Ino, text: &str) -> Result<Attr, Stop> {
        match self.ask(&Cred::ROOT, Lookup { dir, name: LookupName::Name(name(text)) })? {
            Answer::Attr(attr) => Ok(attr),
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn create(text: &str) -> Create {
    Create { dir: Ino::ROOT, name: name(text), mode: 0o644, exclusive: false, truncate: false, read: true, write: true }
}

#[track_caller]
pub(super) fn attr(answer: Result<Answer, Stop>) -> Attr {
    match answer {
        Ok(Answer::Attr(attr) | Answer::Written { attr, .. }) => attr,
        other => panic!("no attributes: {other:?}"),
    }
}

pub(super) fn fails(errno: Errno) -> Result<Answer, Stop> {
    Err(Stop::Errno(errno))
}
