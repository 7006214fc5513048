//! The inputs and outputs of the node's machine.

use super::consensus::NewLeader;
use crate::meta::changes::Applied;
use crate::meta::ops::BreakLocks;
use crate::protocol::ToPeer;
use crate::protocol::Unspoken;
use crate::session::{Reply, ToMount, ToNode};
use crate::types::{
    AccessError, AccessOrder, ClusterId, Fetching, Ino, MemberChange, Members, NoChange, NodeId, Principal, SessionId,
    SliceId, Space, Stamp,
};
use crate::upkeep::{MergeOrder, Merged, Replication, Walk};
use crate::view::Changes;
use crate::view::Frozen;
use raft::eraftpb::{ConfState, Entry, HardState};
use std::any::Any;
use std::sync::Arc;

/// The time on this node's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Microseconds of a clock that never goes back; only differences mean anything.
    pub mono: u64,
    /// The time of day; may jump.
    pub real: Stamp,
}

/// One connection of a mount to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

#[derive(Clone, Debug)]
pub enum Input {
    /// Time has passed. This comes at least every [`TICK_US`](super::TICK_US).
    Tick,
    Peer {
        from: NodeId,
        message: ToPeer,
    },
    /// The connection to a peer broke, or a new one has replaced it. Messages in flight may be lost.
    PeerLost(NodeId),
    Mount {
        conn: Conn,
        message: ToNode,
    },
    MountLost(Conn),
    /// The principal of a connection. This comes before the connection's first message, unless it is an operator's.
    MountIs(Conn, Principal),
    /// A change of the access list. The shell repeats it until [`Output::AccessChanged`] comes.
    Access(AccessOrder),
    /// The log write with this number and all before it are on disk.
    Persisted(u64),
    /// The changes up to this index are in the state store (readable, not yet durable).
    Stored(u64),
    /// Everything up to this index is durable in the state store.
    Checkpointed(u64),
    /// The state store now holds the snapshot of this index and term; `None`: the snapshot could not be fetched.
    SnapshotFetched(Option<(u64, u64)>),
    MemberRecorded,
    /// The space on this node's disk.
    Space(Space),
    /// This node now has a replica of this slice on its disk. `instead_of`: the node whose replica this one replaces,
    /// if any.
    Replicated {
        slice: SliceId,
        instead_of: Option<NodeId>,
    },
    /// Somebody asks for a snapshot of the state: after the entry `at`, or as the state is now. [`Output::Frozen`] is
    /// the answer, which comes once that entry was applied.
    Freeze {
        request: u64,
        at: Option<u64>,
    },
    /// The outcome of an [`Output::Merge`].
    Looked {
        slice: SliceId,
        merged: Merged,
    },
    /// An operator's order to break locks. [`Output::Broke`] is the answer, if this node leads until the order is
    /// committed.
    BreakLocks(BreakLocks),
    /// An operator's change of the list of nodes. [`Output::MembersChanged`] is the answer, if this node leads until
    /// the order is committed.
    ChangeMembers {
        request: u64,
        change: MemberChange,
    },
    /// An operator asks which programs have an object open. This node asks the mounts that are connected to it: see
    /// [`Output::AskedMounts`].
    WhoUses {
        question: u64,
        ino: Ino,
    },
    /// This node's process is about to end. If this node leads, another one should take over.
    StepDown,
    /// An operator's order to the leader: if the named node is leaving, remove it even if data is lost with it. The
    /// operator repeats the order until the node is gone.
    GiveUp(NodeId),
    /// The shell has finished a walk over all slices.
    Walked(Walk),
    /// The shell's progress in fetching the replicas that this node lacks.
    Fetching(Fetching),
}

impl Input {
    /// Returns the input that reports a replica which this node has made. There is none if the replica is listed
    /// already.
    pub fn replicated(order: &Replication) -> Option<Input> {
        (!order.listed).then_some(Input::Replicated { slice: order.id, instead_of: order.instead_of })
    }
}

/// A write to the Raft log. The shell carries out writes in order. The machine lets nobody rely on a write before its
/// [`Input::Persisted`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWrite {
    pub number: u64,
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
    pub conf_state: Option<ConfState>,
    /// If set, a snapshot of this index and term has replaced the whole log before this write.
    pub reset_to: Option<(u64, u64)>,
}

/// Memory of any type, which only has to be freed.
pub type Unneeded = Arc<dyn Any + Send + Sync>;

#[derive(Clone, Debug)]
pub enum Output {
    Peer {
        to: NodeId,
        message: ToPeer,
    },
    Mount {
        conn: Conn,
        message: ToMount,
    },
    Persist(LogWrite),
    /// Changes up to this index, for the state store; answer with [`Input::Stored`]. If the store has got past this
    /// index already, with a newer snapshot, ignore the changes but answer all the same. `soon`: make a checkpoint at
    /// once, because the log takes much memory.
    Store {
        index: u64,
        term: u64,
        changes: Changes,
        soon: bool,
    },
    /// Changes of files and folders by applied entries, for programs that watch them.
    Changed(Applied),
    /// Memory that nobody needs any more. Freeing a large amount takes long, so the shell does it on another thread.
    Free(Unneeded),
    /// Log entries up to this one are no longer needed.
    Compact {
        index: u64,
        term: u64,
    },
    /// Fetch the whole state from this node, replace the state store by it durably if it is newer, and answer with
    /// [`Input::SnapshotFetched`].
    FetchSnapshot {
        from: NodeId,
    },
    /// Record durably that this node votes from now on; answer with [`Input::MemberRecorded`].
    BecomeMember,
    /// The cluster's id is known.
    Cluster(ClusterId),
    /// Delete these slices, which no file refers to any more.
    DropSlices(Vec<SliceId>),
    /// This node need not keep its replica of this slice any more, as of now. The next walk checks that again before
    /// the replica is deleted.
    SpareReplica(SliceId),
    /// Look for small writes to merge, and store them as a slice; answer with [`Input::Looked`].
    Merge(MergeOrder),
    /// The snapshot that was asked for. `None`: a later entry was applied already, the state is being fetched from
    /// another node, or too many snapshots are kept.
    Frozen {
        request: u64,
        state: Option<Frozen>,
    },
    /// The outcome of an order to break locks. Every node puts this out when it has applied the entry, but only the
    /// node that got the order knows the request.
    Broke {
        request: u64,
        reply: Reply,
    },
    /// The number of mounts that were asked whether their programs have an object open. Each answer becomes an
    /// [`Output::Uses`].
    AskedMounts {
        question: u64,
        mounts: usize,
    },
    Uses {
        question: u64,
        session: SessionId,
        open: bool,
        writes: bool,
    },
    /// The outcome of a change of the access list, in this entry. Every node puts this out.
    AccessChanged {
        request: u64,
        entry: u64,
        outcome: Result<(), AccessError>,
    },
    /// A principal asked for something beyond its rights; for the log.
    Refused {
        who: Principal,
        what: &'static str,
    },
    /// A session has ended, after its command with this number.
    SessionEnded {
        session: SessionId,
        last: u64,
    },
    /// These delegations were revoked, because their holder was silent; for the log.
    Revoked {
        session: SessionId,
        inos: Vec<Ino>,
    },
    /// A change that a mount made ahead has come after the revocation of this object, so its session ends; for the log.
    CameTooLate {
        session: SessionId,
        ino: Ino,
    },
    /// A change that a mount made ahead had another outcome here, so its session ends. This is a bug; for the log.
    Mispredicted {
        session: SessionId,
        what: &'static str,
        reply: Reply,
    },
    /// The nodes of the cluster, as of now.
    Members(Members),
    MembersChanged {
        request: u64,
        outcome: Result<NodeId, NoChange>,
    },
    /// The newest format version of anything that later outputs write to the disk. The shell must record this version
    /// durably before it writes them.
    Keeps(u32),
    /// The cluster has a new leader.
    NewLeader(NewLeader),
    /// This version is in force in the cluster. A node that does not speak it cannot take part.
    InForce(u32),
    /// The state cannot be read or the log cannot be understood. Stop this node; it must be rebuilt from the others.
    Stop(String),
    /// This node needs another build to continue. Stop it and leave all its data as it is. No later output is carried
    /// out.
    StopUnspoken(Unspoken),
}
