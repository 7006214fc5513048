//! Everything that can happen in a run.

use baton_core::mount::{CallId, Done, Forget, SliceFault, SlicePart, Valid};
use baton_core::protocol::ToPeer;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{Errno, GuestId, Ino, NodeId, SessionId, SliceId};
use baton_core::upkeep::{MergeOrder, Merged, Replication};
use baton_core::view::Changes;
use bytes::Bytes;

/// The incarnation of a process. Later ones ignore events for earlier ones.
pub(crate) type Incarnation = u64;

/// Identifies the transfer of a slice to the nodes that should keep it.
pub(crate) type PutId = u64;

#[derive(Debug)]
pub(crate) enum Event {
    NodeTick(usize, Incarnation),
    NodeWake(usize, Incarnation),
    LogSynced(usize, Incarnation),
    StoreDone(usize, Incarnation, (u64, u64), Changes),
    Checkpoint(usize, Incarnation),
    MemberDone(usize, Incarnation),
    FetchDone(usize, Incarnation, NodeId),
    SlicesDropped(usize, Incarnation, Vec<SliceId>),
    /// A replica of a slice that a node began to make is complete.
    SliceReplicated(usize, Incarnation, Box<Replication>),
    /// A node looks for small writes to merge.
    MergeOrdered(usize, Incarnation, Box<MergeOrder>),
    MergeLooked(usize, Incarnation, Box<(MergeOrder, Merged)>),
    /// `erased` counts how often the disks of the sender and of the receiver had been wiped when the message was sent.
    Peer {
        from: usize,
        to: usize,
        message: Box<ToPeer>,
        erased: (u64, u64),
    },
    PeerLost(usize, usize),
    MountTick(usize, Incarnation),
    ToNode(u64, ToNode),
    ToMount(u64, ToMount),
    NodeHearsBreak(u64),
    MountHearsBreak(usize, Incarnation, u64),
    Connect(usize, Incarnation),
    PutArrives(usize, Incarnation, CallId, SliceId, Bytes, Option<Ino>),
    PutDone(usize, Incarnation, CallId, SliceId, Result<Vec<NodeId>, SliceFault>),
    /// A slice reaches one of the nodes that should keep it.
    ReplicaAsked {
        put: PutId,
        from: usize,
        to: usize,
        id: SliceId,
        data: Bytes,
    },
    SliceSynced {
        put: PutId,
        from: usize,
        node: usize,
        incarnation: Incarnation,
        write: u64,
    },
    ReplicaAnswered(PutId, NodeId, Result<(), SliceFault>),
    ReplicaLate(PutId, Late),
    GetArrives(usize, Incarnation, CallId, Vec<SlicePart>),
    GetDone(usize, Incarnation, CallId, Result<Vec<Bytes>, SliceFault>),
    Groups(usize, Incarnation, CallId),
    /// A signal reaches the process that has made this call.
    Signal(usize, Incarnation, CallId),
    /// A process makes its next call.
    Process(usize, Incarnation, usize),
    /// A mount's kernel forgets something, if it can.
    Forget(usize, Incarnation, Forget),
    /// A kernel handles its next notice about pages.
    ForgetPages(usize, Incarnation),
    /// A mount's reply reaches its kernel.
    Reply(usize, Incarnation, CallId, Result<Done, Errno>, Valid),
    Fault(Fault),
}

/// A deadline of a transfer that has passed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Late {
    Replica(NodeId),
    /// The deadline of the third replica. If no answer has come since this count, another node is asked too.
    Third(u64),
    /// The deadline of all remaining replicas, if no answer has come since this count.
    Last(u64),
}

#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The next random fault.
    Strike,
    Restart(usize),
    RestartMount(usize),
    /// Strikes a mount that has just made a change ahead.
    WhileAhead(usize),
    /// The next leader dies, while this session of a dead mount has to end.
    Depose(Option<SessionId>),
    /// All cuts are repaired.
    Mend,
    /// The network works normally again.
    Quiet,
    DiskRoom(usize),
    DiskFast(usize),
    /// A node is ended in good order and restarted at once, then the next one.
    Roll(usize),
    /// A node gets this build, then the next one.
    Upgrade(usize, u32),
    /// A node gets the previous build.
    PutBack(usize),
    /// A node gets the newest build.
    NewBuild(usize),
    /// The power fails during a sync, at this node or everywhere.
    PowerCut(usize, Incarnation, Blackout),
    /// A process ends by itself, because its node was removed from the cluster.
    Ends(usize),
    /// The operator's next change of the access list.
    Access,
    /// A removed guest stops trying.
    GivesUp(GuestId),
}

/// A power cut during the next sync of a slice or of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Blackout {
    pub(crate) of_slice: bool,
    pub(crate) everywhere: bool,
}
