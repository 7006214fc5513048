//! Carries out an operation over the mount's own records, with the same code as a node.

use crate::limits::REPLAYED_WRITE_MAX;
use crate::meta::ops::{Create, Rename, RenameHow, Replay, SliceRef, Write, WriteAt, WriteData};
use crate::meta::{Answer, Content, Extent, Fault, Inode, Key, Op, Stop, Store, Txn, Value, Volume};
use crate::mount::records::Records;

use crate::types::{ClusterId, Cred, Errno, Ino, Kind, NodeId, SessionId, SliceId, Stamp};
use std::collections::BTreeMap;

pub(crate) enum Outcome {
    /// The operation succeeds.
    Change(Change),
    Fails(Errno),
    /// The outcome depends on the groups of the caller.
    NeedsGroups,
    /// Only a node can tell.
    Unknown,
}

pub(crate) struct Change {
    pub(crate) answer: Answer,
    pub(crate) replay: Replay,
    pub(crate) records: BTreeMap<Key, Option<Value>>,
}

pub(super) fn makes_an_object(op: &Op) -> bool {
    matches!(op, Op::Create(_) | Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_))
}

/// Whether an object has no holes. Only then is the allocated size after a write known without the extents.
pub(super) fn is_dense(inode: &Inode) -> bool {
    inode.kind != Kind::File || inode.allocated == inode.size && inode.covers == 0
}

/// Runs an operation. `made` is the number for the object that it makes.
pub(super) fn predict(
    records: &Records,
    (session, cred): (Option<SessionId>, &Cred),
    op: &Op,
    stamp: Stamp,
    made: Option<Ino>,
) -> Outcome {
    let Some(stand_in) = stand_in(records, op).filter(|op| makes_an_object(op) == made.is_some()) else {
        return Outcome::Unknown;
    };
    let mut replay = Replay { op: Box::new(stand_in), stamp, made, merged: 0, outcome: 0 };
    let state = State { records, made };
    let mut txn = Txn::new(&state, stamp);
    (txn.session, txn.delegates_locks) = (session, true);
    let answer;
    (answer, replay.outcome) = match replay.carry_out(&mut txn, cred) {
        // Only the nodes keep a queue for locks.
        Ok((Answer::Queued, _)) => return Outcome::Unknown,
        Ok(done) => done,
        Err(Stop::Errno(errno)) => return Outcome::Fails(errno),
        Err(Stop::NeedGroups) => return Outcome::NeedsGroups,
        Err(Stop::Fault(_)) => return Outcome::Unknown,
    };
    if let (Op::Write(write), Answer::Written { offset, .. }) = (op, &answer) {
        *replay.op = Write { at: WriteAt::Offset(*offset), ..write.clone() }.into();
    }
    let records = txn.into_changes();
    match op.changes_bytes_of().and_then(|file| records.get(&Key::Inode(file))) {
        Some(Some(Value::Inode(file))) if !is_dense(file) => Outcome::Unknown,
        _ => Outcome::Change(Change { answer, replay, records }),
    }
}

/// Returns an operation with the same effect on the records, if the mount may decide this one.
fn stand_in(records: &Records, op: &Op) -> Option<Op> {
    match op {
        // A slice of the same length costs no copy of the bytes.
        Op::Write(write @ Write { data: WriteData::Inline(bytes), at: WriteAt::Offset(_) | WriteAt::End, .. }) => {
            let id = SliceId { session: SessionId::CLUSTER, number: 0 };
            let data = WriteData::Slice(SliceRef { id, len: bytes.len() as u32, nodes: vec![NodeId(0)] });
            (1..=REPLAYED_WRITE_MAX).contains(&bytes.len()).then(|| Write { data, ..*write }.into())
        }
        Op::Create(create) if records.found_by(create.dir, &create.name).is_none() => {
            Some(Create { truncate: false, ..create.clone() }.into())
        }
        // The nodes must always know the parents of directories, so that no rename makes a loop. They must also know those
        // of a file that a restricted mount may have open, because its rights depend on them.
        Op::Rename(Rename {
            dir,
            new_dir,
            how: how @ (RenameHow::Replace | RenameHow::NoReplace | RenameHow::Exchange),
            ..
        }) => {
            let names = op.names().into_iter().take(if *how == RenameHow::Exchange { 2 } else { 1 });
            let mut moved = names.filter_map(|(dir, name)| records.found_by(dir, name));
            (dir == new_dir || moved.all(|entry| entry.kind != Kind::Directory && records.is_new(entry.ino)))
                .then(|| op.clone())
        }
        Op::Link(link) => records.is_new(link.ino).then(|| op.clone()),
        Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_) | Op::Unlink(_) | Op::Rmdir(_) => Some(op.clone()),
        Op::SetAttr(_) | Op::SetXattr(_) | Op::RemoveXattr(_) | Op::Lock(_) | Op::Unlock(_) => Some(op.clone()),
        _ => None,
    }
}

/// The records, and placeholders for those parts of the state on which no inode and no answer depends.
struct State<'r> {
    records: &'r Records,
    made: Option<Ino>,
}

impl Store for State<'_> {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        match key {
            Key::Volume => {
                let (cluster, next_ino, next_session) = (ClusterId(0), Ino(0), SessionId(0));
                Ok(Some(Value::Volume(Volume { cluster, next_ino, next_session, inodes: 0, allocated: u64::MAX / 2 })))
            }
            Key::Slice(_) => Ok(None),
            // An object with broken locks is not delegated, and the locks of a delegated one cannot be broken.
            Key::LocksBroken(..) => Ok(None),
            // The locks of an orphan are freed with it.
            Key::Locks(ino) => self.get(&Key::Inode(*ino)).and_then(|_| self.records.get(key)),
            Key::Inode(ino) if self.made == Some(*ino) => Ok(None),
            key => match self.records.get(key)? {
                // An orphan may be freed before the change arrives.
                Some(Value::Inode(Inode { nlink: 0, .. })) => Err(Fault::Key(key.clone())),
                value => Ok(value),
            },
        }
    }

    /// Shows a file without holes as a single extent.
    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        if let Key::Extent(ino, _) = *from
            && let Some(file) = self.records.inode(ino).filter(|file| is_dense(file))
        {
            let whole = (Key::Extent(ino, file.size), Value::Extent(Extent { start: 0, content: Content::Zero }));
            return Ok([whole].into_iter().filter(|(key, _)| (from..to).contains(&key)).take(max).collect());
        }
        self.records.range(from, to, max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::locks::{FileLocks, LockKind};
    use crate::meta::ops::{Link, Lock, Unlock};
    use crate::meta::testing::{World, name};

    const FILE: Ino = Ino(2);
    const UNLOCK: Unlock = Unlock { ino: FILE, owner: 1, kind: LockKind::Flock, start: 0, end: u64::MAX };

    fn lock(owner: u64, ticket: Option<u64>) -> Lock {
        Lock { ino: FILE, owner, kind: LockKind::Flock, pid: 1, start: 0, end: u64::MAX, exclusive: true, ticket }
    }

    /// Returns the answer if the mount decides the operation, and keeps its changes.
    fn decide(records: &mut Records, op: impl Into<Op>) -> Option<Answer> {
        let by = (Some(SessionId(1)), &Cred::ROOT);
        let Outcome::Change(change) = predict(records, by, &op.into(), Stamp::default(), None) else { return None };
        records.keep(change.records, 0);
        Some(change.answer)
    }

    /// Returns the records of a file that the first owner has locked.
    fn locked() -> Records {
        let (mut world, mut records) = (World::new(), Records::default());
        assert_eq!(world.file("file"), FILE);
        records.keep([(Key::Inode(FILE), world.store.get(&Key::Inode(FILE)).unwrap())], 0);
        assert_eq!(decide(&mut records, lock(1, None)), None, "the locks are not known");
        records.keep_locks(FILE, FileLocks::default(), 0);
        assert_eq!(decide(&mut records, lock(1, None)), Some(Answer::Done));
        records
    }

    #[test]
    fn the_mount_grants_and_refuses_locks_but_queues_none() {
        let mut records = locked();
        assert!(matches!(decide(&mut records, lock(2, None)), Some(Answer::LockedBy(Some(_)))));
        assert_eq!(decide(&mut records, lock(2, Some(7))), None);
        assert_eq!(decide(&mut records, UNLOCK), Some(Answer::Done));
        assert_eq!(decide(&mut records, lock(2, Some(7))), Some(Answer::Done));
    }

    #[test]
    fn only_a_new_file_gets_a_name_in_another_directory_ahead() {
        let (mut world, mut records) = (World::new(), Records::default());
        let (file, other) = (world.file("file"), world.dir_of(&Cred::ROOT, Ino::ROOT, "other", 0o755));
        records.keep(world.store.0.into_iter().map(|(key, value)| (key, Some(value))), 0);
        let rename = |new_dir| Rename {
            dir: Ino::ROOT,
            name: name("file"),
            new_dir,
            new_name: name("new"),
            how: RenameHow::Replace,
        };
        let ops: [Op; 3] =
            [rename(Ino::ROOT).into(), rename(other).into(), Link { ino: file, dir: other, name: name("new") }.into()];
        assert_eq!(ops.each_ref().map(|op| stand_in(&records, op).is_some()), [true, false, false]);
        records.was_made(file);
        assert_eq!(ops.each_ref().map(|op| stand_in(&records, op).is_some()), [true; 3]);
    }

    #[test]
    fn the_nodes_decide_about_the_locks_of_an_orphan() {
        let mut records = locked();
        let orphan = Inode { nlink: 0, ..records.inode(FILE).unwrap().clone() };
        records.keep([(Key::Inode(FILE), Some(Value::Inode(orphan)))], 0);
        assert_eq!(decide(&mut records, UNLOCK), None);
    }

    #[test]
    fn the_locks_in_a_reply_do_not_count_if_a_later_command_changes_them() {
        let mut records = locked();
        records.pinned.insert(FILE);
        records.forget_locks(FILE);
        records.keep_locks(FILE, FileLocks::default(), 0);
        records.unpin(FILE);
        assert_eq!(decide(&mut records, lock(2, None)), None);
    }
}
