use super::write::{Write, WriteAt, WriteData};
use crate::limits::{MERGED_BYTES_MAX, REPLAYED_WRITE_MAX};
use crate::meta::delegation::kept_with;
use crate::meta::digest::WeakDigest;
use crate::meta::value::{S_ISGID, S_ISUID, When};
use crate::meta::{Answer, Inode, Key, Op, Run, Step, Store, Txn, Value, content};
use crate::types::{Cred, Errno, Ino, Kind, Stamp};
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
        (txn.now, txn.reserved, txn.inline_max) = (self.stamp, self.made, MERGED_BYTES_MAX);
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
                digest.add_numbers([txn.file(copy.from)?.content.0]);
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
        Ok((answer, self.outcome_in(txn, digest)))
    }

    /// Returns the replay of a write at the end of a file, and the file after it. This is a shortcut of
    /// [`carry_out`](Self::carry_out) for files with a name, and without holes, privileges or extended attributes.
    /// `stamp` is called only for such a write.
    pub(crate) fn of_append(write: Write, file: &Inode, stamp: impl FnOnce() -> Stamp) -> Option<(Replay, Inode)> {
        let WriteData::Inline(data) = &write.data else { return None };
        let at = WriteAt::Offset(file.size);
        let is_append = (write.at == at || write.at == WriteAt::End) && (1..=REPLAYED_WRITE_MAX).contains(&data.len());
        let has_extras = file.xattr_names > 0 || file.mode & (S_ISUID | S_ISGID) != 0;
        let is_plain = file.kind == Kind::File && file.is_dense() && file.nlink > 0 && !has_extras;
        let size = content::end_of(file.size, data.len() as u64).ok().filter(|_| is_append && is_plain)?;

        let (stamp, mut digest) = (stamp(), WeakDigest::default());
        let mut after = Inode { size, allocated: size, version: file.version.next(), ..file.clone() };
        after.modified(When { stamp, resets_ctime: false });
        add_inode(&mut digest, write.ino, &after);
        let op = Box::new(Write { at, ..write }.into());
        Some((Replay { op, stamp, made: None, merged: 0, outcome: digest.end() }, after))
    }

    /// Completes a digest with the changed inodes and locks.
    fn outcome_in<S: Store + ?Sized>(&self, txn: &Txn<'_, S>, mut digest: WeakDigest) -> u64 {
        // A write may share its transaction with writes to other files.
        let is_own = |ino: Ino| !matches!(&*self.op, Op::Write(write) if write.ino != ino);
        for change in txn.changes() {
            match change {
                (Key::Inode(ino), Some(Value::Inode(inode))) if is_own(*ino) => add_inode(&mut digest, *ino, inode),
                (Key::Locks(_), Some(Value::Locks(locks))) => {
                    for lock in &locks.held {
                        digest.add_numbers([lock.by.owner, lock.start, lock.end, lock.exclusive.into()]);
                    }
                }
                (Key::Locks(ino), None) => digest.add_numbers([ino.0]),
                _ => {}
            }
        }
        digest.end()
    }
}

/// Adds an inode to a digest, without the fields that freeing extents changes in the background.
fn add_inode(digest: &mut WeakDigest, ino: Ino, inode: &Inode) {
    digest.add_numbers([ino.0, inode.size, inode.content.0, inode.next_cookie.0]);
    digest.add_numbers([inode.mode.into(), inode.uid, inode.gid, inode.nlink].map(u64::from));
    digest.add_numbers([inode.atime, inode.mtime, inode.ctime].map(|time| time.as_nanos() as u64));
}
