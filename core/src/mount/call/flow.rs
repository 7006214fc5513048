//! A way for straight-line code to wait: the code stops, names what it needs, and runs again from its first line.

use super::CallId;
use crate::meta::locks::LockOwner;
use crate::meta::ops::GetAttr;
use crate::meta::{Answer, Op, Query};
use crate::mount::io::SlicePart;
use crate::mount::told::Part;
use crate::session::Reply;
use crate::types::{Errno, Ino, NodeId, SessionId, SliceId};
use bytes::Bytes;

/// The thing that a call needs before it can go on.
#[derive(Clone, Debug)]
pub(crate) enum Want {
    Ask(Query),
    Do(Op),
    Put(Bytes),
    Get(Vec<SlicePart>),
    /// The commit of all changes that the mount has made ahead.
    Commit,
    /// A lock for which the call waits in the queue.
    Grant {
        ino: Ino,
        by: LockOwner,
        ticket: u64,
    },
}

/// Something that a call needed and that has come.
#[derive(Clone, Debug)]
pub(crate) enum Got {
    Reply(Reply),
    Stored {
        id: SliceId,
        nodes: Vec<NodeId>,
    },
    Parts(Vec<Bytes>),
    /// The program does not want to wait any longer for the lock.
    Interrupted,
}

/// Why the code stopped.
#[derive(Debug)]
pub(crate) enum Halt {
    Errno(Errno),
    Want(Want),
    Restart,
}

impl From<Errno> for Halt {
    fn from(errno: Errno) -> Halt {
        Halt::Errno(errno)
    }
}

/// One run of a call's code. The code gets everything that is known, in order, and stops where that ends.
pub(crate) struct Flow<'k> {
    pub(super) known: std::slice::Iter<'k, Got>,
    /// The session and the call, by which a lock in the queue is known.
    pub(super) session: SessionId,
    pub(super) call: CallId,
    /// The number of times that the call began anew.
    pub(super) restarts: u32,
    /// Whether the mount had lost changes when the call began.
    pub(super) follows_loss: bool,
    /// The parts that a seek counts as data, in their order.
    pub(super) dirty: &'k [Part],
    /// Whether the caller has an object open at this moment.
    pub(super) is_open: &'k dyn Fn(Ino) -> bool,
}

pub(super) type Step<T> = Result<T, Halt>;

impl<'k> Flow<'k> {
    fn next(&mut self, want: impl FnOnce() -> Want) -> Step<&'k Got> {
        self.known.next().ok_or_else(|| Halt::Want(want()))
    }

    fn reply(&mut self, want: impl FnOnce() -> Want) -> Step<Answer> {
        match self.next(want)? {
            Got::Reply(Reply::Done(answer)) => Ok(answer.clone()),
            Got::Reply(Reply::Failed(errno)) => Err(Halt::Errno(*errno)),
            _ => Err(Halt::Errno(Errno::EIO)),
        }
    }

    /// Asks the node a question.
    pub(super) fn ask(&mut self, query: impl Into<Query>) -> Step<Answer> {
        self.reply(|| Want::Ask(query.into()))
    }

    /// Has a command applied, once. If something else has to be done first that takes several steps, the command is
    /// sent until that is done.
    pub(super) fn act(&mut self, op: impl Into<Op>) -> Step<Answer> {
        let op = op.into();
        loop {
            match self.reply(|| Want::Do(op.clone()))? {
                Answer::Unfinished => {}
                // The answer comes when the object was returned.
                Answer::Delegated(ino) => _ = self.next(|| Want::Ask(GetAttr { ino }.into()))?,
                answer => return Ok(answer),
            }
        }
    }

    /// Waits until all earlier changes are durable.
    pub(super) fn commit(&mut self) -> Step<()> {
        self.reply(|| Want::Commit).map(drop)
    }

    /// Stores bytes as a slice.
    pub(super) fn put(&mut self, data: &Bytes) -> Step<(SliceId, Vec<NodeId>)> {
        match self.next(|| Want::Put(data.clone()))? {
            Got::Stored { id, nodes } => Ok((*id, nodes.clone())),
            _ => Err(Halt::Errno(Errno::EIO)),
        }
    }

    /// Waits for a lock. Returns `false` if the program stopped waiting before the lock came.
    pub(super) fn grant(&mut self, ino: Ino, by: LockOwner, ticket: u64) -> Step<bool> {
        match self.next(|| Want::Grant { ino, by, ticket })? {
            Got::Interrupted => Ok(false),
            // The lock was broken while the call waited for it.
            Got::Reply(Reply::Failed(errno)) => Err(Halt::Errno(*errno)),
            _ => Ok(true),
        }
    }

    /// Reads parts of slices, all at once.
    pub(super) fn get(&mut self, parts: Vec<SlicePart>) -> Step<&'k [Bytes]> {
        if parts.is_empty() {
            return Ok(&[]);
        }
        match self.next(|| Want::Get(parts))? {
            Got::Parts(parts) => Ok(parts),
            _ => Err(Halt::Errno(Errno::EIO)),
        }
    }
}
