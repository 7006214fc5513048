//! The messages between a mount and its node: one ordered stream in each direction. Bulk data has its own connections.

use super::{Command, Reply};
use crate::meta::{Fact, Query};
use crate::types::{Cred, Ino, NodeId, Object, SessionId, Stamp};
use serde::{Deserialize, Serialize};

/// A message from a mount to the node that it is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToNode {
    /// The first message on a connection: the mount's name, and its session if it already has one. The nonce is a
    /// random number, by which the mount recognizes the answer to this greeting. `link` numbers the mount's
    /// connections; only the newest one counts.
    Hello { session: Option<SessionId>, client: String, nonce: u64, link: u64 },
    /// Commands in the order of their numbers.
    Commands(Vec<Command>),
    /// A query. The answer carries the same id. With `keep`, the mount also asks for copies of the records from which
    /// the answer follows.
    Ask { id: u64, cred: Cred, query: Query, keep: bool },
    /// A query for which no program waits, in root's name. Only its copies count. It takes no delegation from another
    /// mount, and fails with EAGAIN instead.
    Guess { id: u64, query: Query },
    /// Asks for a new lease on the mount's copies. `sent` is the time on the mount's clock, which the answer repeats.
    Renew { sent: u64 },
    /// The mount gives up these copies without a recall. Its kernel has dropped everything that came from them.
    GaveBack(Vec<Object>),
    /// The mount wants to keep copies of these delegated objects after their return. The answer is [`ToMount::Kept`].
    Keep { id: u64, objects: Vec<Object> },
    /// The answer to a recall: the mount and its kernel have dropped these copies.
    Returned(Vec<Object>),
    /// The mount has no copies: its lease expired, or it is new.
    Empty,
    /// A keepalive.
    Alive,
    /// The orphans of this round that the mount has open.
    Holds { round: u64, inos: Vec<Ino> },
    /// Whether programs of the mount have the object open, and whether for writing. Answers [`ToMount::WhoUses`].
    Uses { question: u64, open: bool, writes: bool },
    /// The session ends. The mount has nothing open and no unanswered commands.
    Goodbye,
}

impl ToNode {
    /// Returns the message's name for metrics.
    pub fn name(&self) -> &'static str {
        match self {
            ToNode::Hello { .. } => "hello",
            ToNode::Commands(_) => "commands",
            ToNode::Ask { .. } | ToNode::Guess { .. } => "ask",
            ToNode::Renew { .. } => "renew",
            ToNode::GaveBack(_) => "gave_back",
            ToNode::Keep { .. } => "keep",
            ToNode::Returned(_) => "returned",
            ToNode::Empty => "empty",
            ToNode::Alive => "alive",
            ToNode::Holds { .. } => "holds",
            ToNode::Uses { .. } => "uses",
            ToNode::Goodbye => "goodbye",
        }
    }
}

impl ToMount {
    /// Returns the message's name for metrics.
    pub fn name(&self) -> &'static str {
        match self {
            ToMount::Welcome { .. } => "welcome",
            ToMount::Gone { .. } => "gone",
            ToMount::Replies(_) => "replies",
            ToMount::Copies(_) => "copies",
            ToMount::Answer { .. } => "answer",
            ToMount::Lease { .. } => "lease",
            ToMount::Recall(_) => "recall",
            ToMount::Reclaim(_) => "reclaim",
            ToMount::Kept { .. } => "kept",
            ToMount::Again => "again",
            ToMount::WhoHolds { .. } => "who_holds",
            ToMount::WhoUses { .. } => "who_uses",
            ToMount::LockCame { .. } => "lock_came",
            ToMount::LocksBroken { .. } => "locks_broken",
        }
    }
}

/// A message from a node to a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToMount {
    /// The session exists, or was opened for the greeting with this nonce. `last` is the number of the last applied
    /// command.
    Welcome {
        session: SessionId,
        nonce: u64,
        last: u64,
        node: NodeId,
    },
    /// The session has ended and its commands are refused. The mount starts a new one.
    Gone {
        session: SessionId,
    },
    Replies(Vec<(u64, Reply)>),
    /// Copies of the objects that commands changed, by the commands' numbers. The replies to these commands follow at
    /// once. From then on, the mount has the copies while its lease lasts.
    Copies(Vec<(u64, Vec<Fact>)>),
    /// The answer to a query. From now on, the mount has copies of all objects in `facts` while its lease lasts.
    Answer {
        id: u64,
        reply: Reply,
        facts: Vec<Fact>,
    },
    /// Copies may be used for `lasts` microseconds after the moment at which the mount's clock showed `sent`. `date` is
    /// the node's. `delegates` says whether the version in force knows delegations.
    Lease {
        sent: u64,
        lasts: u64,
        date: Stamp,
        delegates: bool,
    },
    /// Somebody is about to change these objects. The mount and its kernel drop their copies, and the mount answers
    /// with [`ToNode::Returned`].
    Recall(Vec<Object>),
    /// Somebody waits for these delegated objects. The mount sends its journal, and returns them.
    Reclaim(Vec<Ino>),
    /// The objects of a [`ToNode::Keep`] of which the mount has copies from now on, while its lease lasts.
    Kept {
        id: u64,
        objects: Vec<Object>,
    },
    /// A message to the leader was lost. The mount sends all unanswered commands and queries again.
    Again,
    /// Asks which of these orphans the mount has open.
    WhoHolds {
        round: u64,
        inos: Vec<Ino>,
    },
    /// Asks, on behalf of a person, whether programs of this mount have this object open.
    WhoUses {
        question: u64,
        ino: Ino,
    },
    /// The lock request with this ticket may have been granted. The mount asks for its state.
    LockCame {
        ticket: u64,
    },
    /// The session's locks on this object were broken. Its changes of the object's bytes are refused until the mount
    /// sends [`ForgetBroken`](crate::meta::ops::ForgetBroken). Every new stream gets this message once, so the mount
    /// may see it several times.
    LocksBroken {
        ino: Ino,
    },
}
