use crate::limits::REPLAYED_WRITE_MAX;
use crate::meta::delegation::kept_with;
use crate::meta::digest::Digest;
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
    /// A digest of the inodes as the operation left them.
    pub outcome: u64,
}

impl Step for Replay {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        txn.must_be_unused(self.made)?;
        let (_, outcome) = self.carry_out(txn, cred)?;
        let are_held = txn.changes().keys().filter_map(kept_with).all(|ino| txn.holds(ino));
        if are_held && outcome == self.outcome { Ok(Answer::Done) } else { Err(Errno::EIO.into()) }
    }
}

impl Replay {
    /// Runs the operation, at the mount or at a node. Returns its answer and the digest of its outcome.
    pub fn carry_out<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<(Answer, u64)> {
        (txn.now, txn.reserved, txn.inline_max) = (self.stamp, self.made, REPLAYED_WRITE_MAX);
        // Broken locks refuse nothing here. The next holder of the lock cannot have used the file yet.
        let session = txn.session.take();
        let answer = self.op.run(txn, cred)?;
        txn.session = session;
        if let (Op::Write(write), 1..) = (&*self.op, self.merged) {
            txn.update(write.ino, |inode, _| {
                inode.content.0 += u64::from(self.merged);
                inode.version.0 += u64::from(self.merged - 1);
            })?;
        }
        Ok((answer, outcome(txn)))
    }
}

/// Returns a digest of the changed inodes, without the fields that freeing extents changes in the background.
fn outcome<S: Store + ?Sized>(txn: &Txn<'_, S>) -> u64 {
    let mut digest = Digest::default();
    for change in txn.changes() {
        let (Key::Inode(ino), Some(Value::Inode(inode))) = change else { continue };
        let rights = [inode.mode.into(), inode.uid, inode.gid, inode.nlink].map(u64::from);
        let times = [inode.atime, inode.mtime, inode.ctime].map(|time| time.as_nanos() as u64);
        let numbers = [ino.0, inode.size, inode.content.0, inode.next_cookie.0];
        numbers.iter().chain(&rights).chain(&times).for_each(|number| digest.add(&number.to_le_bytes()));
    }
    digest.end()
}
