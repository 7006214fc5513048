//! The lists of all operations. An [`Op`] changes the state and travels in a command; a [`Query`] only reads.

use super::ops::*;
use super::{Answer, Run, Store, Txn};
use crate::limits::{COPY_MAX, INLINE_WRITE_MAX};
use crate::types::{Cred, Ino};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// An operation that runs over any store.
pub trait Step {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer>;
}

macro_rules! operations {
    ($(#[$doc:meta])* $all:ident { $($name:ident),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $all { $($name($name)),* }

        impl $all {
            /// The names of all operations in this list.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// Returns the operation's name for logs and metrics.
            pub fn name(&self) -> &'static str {
                match self { $($all::$name(_) => stringify!($name)),* }
            }
        }

        impl Step for $all {
            fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
                match self { $($all::$name(op) => op.run(txn, cred)),* }
            }
        }

        $(impl From<$name> for $all {
            fn from(op: $name) -> $all { $all::$name(op) }
        })*
    };
}

operations! {
    /// An operation that changes the state.
    Op {
        SetAttr, Create, Mknod, Mkdir, Symlink, Link, Unlink, Rmdir, Rename, Write, Fallocate, CopyRange, SetXattr,
        RemoveXattr, Reap, Settle, PlaceSlice, Merge, Lock, Unlock, CancelLock, ForgetBroken, BreakLocks, CreateWhole,
        PlaceFiles,
        Reserve, Delegate, Replay, Forward, Return, DelegateLarge, GiveWay, ReplayWrites,
    }
}

operations! {
    /// An operation that only reads.
    Query {
        Lookup, GetAttr, ReadLink, ReadDir, Open, ReadLayout, Seek, GetXattr, ListXattr, GetStatFs, GetLock,
        AwaitsLock, ListRules, GetTerms, ListRanges,
    }
}

impl Op {
    /// Returns the operation that a program asked for, without the wrapper of a delegation.
    pub fn plain(&self) -> &Op {
        match self {
            Op::Replay(Replay { op, .. }) | Op::Forward(Forward { op, .. }) => op,
            op => op,
        }
    }

    /// Turns a write within its file into an ordinary one, which older versions know.
    pub(crate) fn let_extend(&mut self) {
        match self {
            Op::Forward(forward) => forward.op.let_extend(),
            Op::Write(Write { at, .. }) if let WriteAt::Within(offset) = *at => *at = WriteAt::Offset(offset),
            _ => {}
        }
    }

    /// Returns the [plain](Self::plain) operation, or each of the joint writes.
    pub fn parts(&self) -> impl Iterator<Item = &Op> {
        let only = self.replays().is_empty().then(|| self.plain());
        self.replays().iter().map(|replay| &*replay.op).chain(only)
    }

    /// Returns the slices that the operation writes into files.
    pub fn slices(&self) -> impl Iterator<Item = &SliceRef> {
        self.parts().filter_map(|part| match part {
            Op::Write(Write { data: WriteData::Slice(slice), .. }) => Some(slice),
            _ => None,
        })
    }

    /// Returns the changes that a mount has made ahead, if the operation repeats any.
    pub fn replays(&self) -> &[Replay] {
        match self {
            Op::Replay(replay) => std::slice::from_ref(replay),
            Op::ReplayWrites(joint) => &joint.writes,
            _ => &[],
        }
    }

    pub(crate) fn replays_mut(&mut self) -> &mut [Replay] {
        match self {
            Op::Replay(replay) => std::slice::from_mut(replay),
            Op::ReplayWrites(joint) => &mut joint.writes,
            _ => &mut [],
        }
    }

    /// Whether the operation repeats changes that a mount has made ahead.
    pub fn is_replay(&self) -> bool {
        matches!(self, Op::Replay(_) | Op::ReplayWrites(_))
    }

    pub fn is_about_delegations(&self) -> bool {
        self.delegates().is_some()
            || self.is_replay()
            || matches!(self, Op::Reserve(_) | Op::Forward(_) | Op::Return(_) | Op::GiveWay(_))
    }

    /// Returns the existing objects whose delegation the operation asks for, if it is such a request.
    pub fn delegates(&self) -> Option<&[Ino]> {
        match self {
            Op::Delegate(take) => Some(&take.inos),
            Op::DelegateLarge(take) => Some(std::slice::from_ref(&take.dir)),
            _ => None,
        }
    }

    /// Returns the file whose bytes the operation changes, if it names the file by its number.
    pub fn changes_bytes_of(&self) -> Option<Ino> {
        match self {
            Op::Write(Write { ino, .. }) | Op::Fallocate(Fallocate { ino, .. }) => Some(*ino),
            Op::CopyRange(copy) => Some(copy.to),
            Op::SetAttr(set) => set.size.and(Some(set.ino)),
            _ => None,
        }
    }

    /// Returns the file whose bytes the operation copies.
    pub fn source(&self) -> Option<Ino> {
        if let Op::CopyRange(copy) = self { Some(copy.from) } else { None }
    }

    /// Returns the object on which the operation takes or releases a lock.
    pub fn changes_locks_of(&self) -> Option<Ino> {
        match self {
            Op::Lock(Lock { ino, .. }) | Op::Unlock(Unlock { ino, .. }) => Some(*ino),
            _ => None,
        }
    }

    /// Returns the approximate cost of applying the operation, in bytes: the data that it carries or copies. An
    /// operation that may free very many extents counts as much as the largest inline write.
    pub fn weight(&self) -> usize {
        let bytes = match self.plain() {
            Op::Delegate(take) => 64 * take.inos.len(),
            Op::Return(back) => 16 * (back.dirs.len() + back.others.len()),
            Op::Write(write) => match &write.data {
                WriteData::Inline(bytes) => bytes.len(),
                WriteData::Slice(_) => INLINE_WRITE_MAX,
            },
            Op::ReplayWrites(_) => self.parts().map(Op::weight).sum(),
            Op::SetAttr(SetAttr { size: Some(_), .. })
            | Op::Create(Create { truncate: true, .. })
            | Op::Fallocate(_) => INLINE_WRITE_MAX,
            Op::CreateWhole(create) => create.data.len(),
            Op::SetXattr(set) => set.value.len(),
            Op::Symlink(symlink) => symlink.target.len(),
            Op::CopyRange(copy) => copy.len.min(COPY_MAX) as usize,
            _ => 0,
        };
        bytes + 128
    }

    /// Gives the operation its own copy of the bytes that it carries. Otherwise a single byte that waits could keep a
    /// message of megabytes in memory, which no weight counts.
    pub fn copy_payload(&mut self) {
        match self {
            Op::Replay(Replay { op, .. }) | Op::Forward(Forward { op, .. }) => op.copy_payload(),
            Op::ReplayWrites(joint) => joint.writes.iter_mut().for_each(|write| write.op.copy_payload()),
            Op::Write(Write { data: WriteData::Inline(bytes), .. })
            | Op::CreateWhole(CreateWhole { data: bytes, .. })
            | Op::SetXattr(SetXattr { value: bytes, .. })
            | Op::Symlink(Symlink { target: bytes, .. }) => *bytes = Bytes::copy_from_slice(bytes),
            _ => {}
        }
    }

    /// Whether the operation makes the file system larger. Such operations are refused first when a disk is full;
    /// renaming, deleting, punching holes and changing attributes stay possible.
    pub fn grows(&self) -> bool {
        matches!(
            self.plain(),
            Op::Create(_)
                | Op::CreateWhole(_)
                | Op::Mknod(_)
                | Op::Mkdir(_)
                | Op::Symlink(_)
                | Op::Link(_)
                | Op::Write(_)
                | Op::ReplayWrites(_)
                | Op::Fallocate(Fallocate { how: FallocateHow::Allocate | FallocateHow::ZeroRange, .. })
                | Op::CopyRange(_)
                | Op::SetXattr(_)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_short_write_does_not_keep_its_message_in_memory() {
        let message = Bytes::from(vec![7; 1 << 20]);
        let data = WriteData::Inline(message.slice(..1));
        let write = Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false };
        let mut op = Op::from(Forward { op: Box::new(write.into()), made: None, held: Vec::new(), found: Vec::new() });
        assert!(!message.is_unique());
        op.copy_payload();
        assert!(message.is_unique());
        assert_matches!(op.plain(), Op::Write(Write { data: WriteData::Inline(bytes), .. }) if bytes[..] == [7]);
    }
}
