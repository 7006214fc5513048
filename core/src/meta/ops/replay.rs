use crate::limits::REPLAYED_WRITE_MAX;
use crate::meta::delegation::kept_with;
use crate::meta::digest::WeakDigest;
use crate::meta::{Answer, Key, Op, Run, Step, Store, Txn, Value};
use crate::types::{Cred, Errno, Ino, Stamp};
use serde::{Deserialize, Serialize};

/// Repeats an operation that a mount has carried out on its [delegated](crate::meta::delegation) objects. A program
/// has had the answer already, so any other outcome is a failure, which ends the session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    pub op: Box<Op>,
    pub stamp: Stamp,
    /// The number of the object that the operation made.
    pub made: Option<Ino>,
    /// The number of further writes that were merged into this one.
    pub merged: u32,
    /// A digest of the inodes and locks as the operation left them, and of the version that it has copied.
    pub outcome: u64,
}

impl Step for Replay {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        txn.must_be_unused(self.made)?;
        let (_, outcome) = self.carry_out(txn, cred)?;
        let mut changed = txn.changes().keys().filter_map(kept_with).chain(self.op.changes_locks_of());
        let are_held = changed.all(|ino| txn.holds(ino));
        if are_held && outcome == self.outcome { Ok(Answer::Done) } else { Err(Errno::EIO.into()) }
    }
}

impl Replay {
    /// Runs the operation, at the mount or at a node. Returns its answer and the digest of its outcome.
    pub fn carry_out<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<(Answer, u64)> {
        (txn.now, txn.reserved, txn.inline_max) = (self.stamp, self.made, REPLAYED_WRITE_MAX);
        // A mount's date may lag behind the one by which the object was changed last.
        txn.resets_ctime = false;
        let session = txn.session;
        // Only a lock needs its session. Without one, broken locks refuse no write: the next holder of the lock cannot
        // have used the file yet.
        txn.session = session.filter(|_| txn.delegates_locks && self.op.changes_locks_of().is_some());
        let mut digest = WeakDigest::default();
        let answer = match &*self.op {
            Op::CopyRange(copy) if txn.replays_copy_range => {
                // The source may have been revoked, and another mount may have changed its bytes.
                digest.add(&txn.file(copy.from)?.content.0.to_le_bytes());
                copy.replay(txn, cred)?
            }
            op => op.run(txn, cred)?,
        };
        txn.session = session;
        if let (Op::Write(write), 1..) = (&*self.op, self.merged) {
            txn.update(write.ino, |inode, _| {
                inode.content.0 += u64::from(self.merged);
                inode.version.0 += u64::from(self.merged - 1);
            })?;
        }
        Ok((answer, outcome(txn, digest)))
    }
}

/// Completes a digest with the changed inodes and locks, without the fields that freeing extents changes in the background.
fn outcome<S: Store + ?Sized>(txn: &Txn<'_, S>, mut digest: WeakDigest) -> u64 {
    let mut add = |numbers: &[u64]| numbers.iter().for_each(|number| digest.add(&number.to_le_bytes()));
    for change in txn.changes() {
        match change {
            (Key::Inode(ino), Some(Value::Inode(inode))) => {
                add(&[ino.0, inode.size, inode.content.0, inode.next_cookie.0]);
                add(&[inode.mode.into(), inode.uid, inode.gid, inode.nlink].map(u64::from));
                add(&[inode.atime, inode.mtime, inode.ctime].map(|time| time.as_nanos() as u64));
            }
            (Key::Locks(_), Some(Value::Locks(locks))) => {
                locks.held.iter().for_each(|lock| add(&[lock.by.owner, lock.start, lock.end, lock.exclusive.into()]));
            }
            (Key::Locks(ino), None) => add(&[ino.0]),
            _ => {}
        }
    }
    digest.end()
}
