//! The events that reach the node's own task: inputs for the machine, queries about its state, and reasons to stop.

mod inlet;
mod refused;

use crate::storage::{State, StorageError};
use baton_core::meta::ops::BreakLocks;
use baton_core::node::{Conn, CopyRow, Input, Kept, Status};
use baton_core::session::{Reply, ToMount};
use baton_core::token::Row;
use baton_core::types::{AccessError, Ino, MemberChange, NodeId, SessionId};
use baton_core::view::Frozen;
pub(crate) use inlet::{Inlet, kib};
pub use refused::{NotBroken, NotChanged, NotFrozen};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// Takes the messages for one mount. The node's thread calls this function, so blocking is not allowed.
pub(crate) type Sink = Box<dyn Fn(ToMount) + Send>;

pub(crate) type Events = mpsc::UnboundedSender<Event>;

/// An event for the runner.
pub(crate) enum Event {
    Input(Input),
    /// An input from a stream, and the room that it occupies until the runner takes it.
    Streamed {
        input: Input,
        room: OwnedSemaphorePermit,
    },
    Attach {
        conn: Conn,
        sink: Sink,
    },
    /// Another node was found at a new address.
    PeerMoved,
    Status(oneshot::Sender<Status>),
    /// Asks for the commands that wait for a copy.
    Kept(oneshot::Sender<Vec<Kept>>),
    Copies {
        of: Option<Ino>,
        max: usize,
        tell: oneshot::Sender<Vec<CopyRow>>,
    },
    Tokens {
        from: Ino,
        max: usize,
        tell: oneshot::Sender<Vec<Row<NodeId>>>,
    },
    Freeze {
        request: u64,
        at: Option<u64>,
        tell: oneshot::Sender<Option<Frozen>>,
    },
    WhoUses {
        question: u64,
        ino: Ino,
        tell: mpsc::UnboundedSender<Used>,
    },
    BreakLocks {
        order: BreakLocks,
        tell: oneshot::Sender<Result<Reply, NotBroken>>,
    },
    ChangeMembers {
        request: u64,
        change: MemberChange,
        tell: oneshot::Sender<Result<NodeId, NotChanged>>,
    },
    /// A caller waits for the outcome of an order that changes the access list.
    AwaitAccess {
        request: u64,
        tell: oneshot::Sender<Result<(), AccessError>>,
    },
    /// A snapshot from another node has replaced this state.
    Overtaken(Arc<State>),
    /// Another node has sent a state that only another build can use.
    AnotherBuild(StorageError),
    /// The other nodes say that this node was removed from the cluster.
    Removed,
    /// The reason why this process cannot be the node that it was started as.
    Misplaced(String),
    Stop,
}

/// A part of the answer to [`Event::WhoUses`]: first the number of mounts that were asked, then each mount's answer.
pub(crate) enum Used {
    Asked(usize),
    By(User),
}

/// One mount's answer about its programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct User {
    pub session: SessionId,
    /// Whether the mount's programs have the object open.
    pub open: bool,
    /// Whether the mount's programs have the object open for writing.
    pub writes: bool,
}
