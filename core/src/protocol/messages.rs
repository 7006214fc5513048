//! Messages between nodes.

use crate::meta::Query;
use crate::session::{Command, Reply};
use crate::token::Message;
use crate::types::{AccessOrder, Cred, Fetching, Ino, Members, NodeId, Principal, Services, SessionId, SliceId, Space};
use std::collections::BTreeMap;

/// Identifies a tree of the nodes: the leader's term, and the tree's number among that leader's trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TreeId {
    pub term: u64,
    pub number: u64,
}

/// A node's place in a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    /// The next node towards the root.
    pub parent: NodeId,
    /// The node's incarnation. A later one does not know what the node held.
    pub incarnation: u64,
}

/// Token messages for a neighbour in the tree. Parcels with messages are numbered from 1 on; a parcel with the number 0
/// has none and only confirms. `heard` is the number of the last parcel that the sender accepted from the neighbour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parcel {
    pub number: u64,
    pub heard: u64,
    pub messages: Vec<Message>,
}

/// The reason why a node stopped leading, as the node itself reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhyOver {
    /// An operator stopped it.
    Stopped,
    DiskHangs,
    /// The node is being removed, and was the last one to lose its vote.
    Leaves,
    /// The node could not reach a majority any more.
    Cut,
}

/// The report about a node's last walk, as the leader gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Walked {
    /// The node's incarnation at that time.
    pub incarnation: u64,
    pub began: u64,
    pub lacks: u64,
    /// The node's progress in fetching the replicas that it lacks. This is newer than the walk, and only shown to
    /// people.
    pub fetching: Fetching,
}

/// The sessions that a leader had not heard from at one of its beats, each with the rest of its lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unheard {
    pub term: u64,
    pub sent: u64,
    pub left_us: BTreeMap<SessionId, u64>,
}

/// The numbers in a committed list of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    pub next: NodeId,
}

impl Roster {
    pub(crate) fn of(members: &Members) -> Roster {
        Roster { voters: members.voters(), learners: members.learners(), next: members.next }
    }

    pub(crate) fn was_removed(&self, node: NodeId) -> bool {
        node < self.next && !self.voters.contains(&node) && !self.learners.contains(&node)
    }
}

/// A message between two nodes. Messages may be lost, repeated and reordered.
#[derive(Clone, Debug, PartialEq)]
pub enum ToPeer {
    Raft(Box<raft::eraftpb::Message>),
    /// A greeting. A node sends it after its start until the leader has answered, and for as long as the node does not
    /// vote. The message says whether the sender's log is empty (`fresh`), whether the sender votes (`member`), its
    /// last entry, and its incarnation, a number that differs from start to start.
    Hello {
        fresh: bool,
        member: bool,
        reply: bool,
        last: u64,
        incarnation: u64,
        /// The newest term that the sender knows.
        term: u64,
        /// In a reply, the incarnation of the node that sent the greeting.
        asked: u64,
        /// In a reply, the nodes in the sender's state.
        roster: Option<Roster>,
    },
    /// To the followers, with every heartbeat: the leader's clock when it was sent, and the silent sessions.
    Beat(Unheard),
    /// To the leader: the sender follows it in this term, and elects nobody else for the length of a promise, counted
    /// from the arrival of the beat that was sent at `sent`.
    Promise {
        term: u64,
        sent: u64,
        /// The sender's incarnation.
        incarnation: u64,
        /// The sender's disk hangs, so it can apply nothing.
        hangs: bool,
        /// The newest version that the sender speaks.
        speaks: u32,
        /// The sender does not vote yet, whatever the list of nodes says.
        catches_up: bool,
    },
    /// From a node that led in this term and has stopped. All leases that the node gave out end within `lasts`
    /// microseconds. From then on, no promise to the node counts.
    LeadOver {
        term: u64,
        lasts: u64,
        why: WhyOver,
    },
    /// To the leader: commands of the mounts that are connected here.
    Commands(Vec<Command>),
    /// To the leader: commands of the mounts that are connected here. The sender has admitted them under the tokens
    /// that it holds in this tree.
    Admitted {
        tree: TreeId,
        commands: Vec<Command>,
    },
    /// From the leader, with every heartbeat: the tree, given by the seats of all its nodes except the root.
    Tree {
        id: TreeId,
        seats: BTreeMap<NodeId, Seat>,
    },
    /// Token messages between neighbours in the tree.
    Tokens {
        tree: TreeId,
        parcel: Parcel,
    },
    /// To the leader: this neighbour does not confirm the sender's messages.
    Parted {
        tree: TreeId,
        neighbour: NodeId,
    },
    /// To the leader: the sender asks for a lease on its tokens. `sent` is the time on the sender's clock, which the
    /// answer repeats.
    RenewNode {
        tree: TreeId,
        sent: u64,
    },
    /// From the leader: a lease on tokens, for `lasts` microseconds from the moment when the receiver's clock showed
    /// `sent`.
    NodeLease {
        tree: TreeId,
        sent: u64,
        lasts: u64,
    },
    /// To the leader: a mount has connected and has no session yet.
    OpenSession {
        who: Principal,
        client: String,
        nonce: u64,
    },
    /// To the leader: a mount has connected with this session, which the sender does not know.
    Claim(SessionId),
    /// From the leader: a node that has applied this entry knows the session, unless the session has ended.
    Claimed {
        session: SessionId,
        applied: u64,
    },
    EndSession(SessionId),
    /// To the leader: a change of the access list.
    Access(AccessOrder),
    /// To the leader: the sender now has a replica of this slice on its disk. If another node is named, this replica
    /// takes the place of that node's.
    Replicated {
        slice: SliceId,
        instead_of: Option<NodeId>,
        /// The sender's incarnation.
        incarnation: u64,
    },
    /// To the leader: a query, with an id chosen by the sender.
    Ask {
        who: Principal,
        session: Option<SessionId>,
        id: u64,
        cred: Cred,
        query: Query,
    },
    /// The leader's answer to a query, or `None` from a node that does not lead (any more). Then the query must be sent
    /// again.
    Answer {
        id: u64,
        reply: Option<Reply>,
    },
    /// From the leader: replies to commands that came through the receiver.
    Replies(Vec<(SessionId, u64, Reply)>),
    /// From a node that received commands, but does not lead or lacks the commands before them: these sessions must
    /// send their commands again.
    Again(Vec<SessionId>),
    /// To the leader, every second: the live sessions that are connected here, the space on the disk, the result of the
    /// last walk over all slices, and the services that the sender offers.
    Report {
        sessions: Vec<SessionId>,
        /// The unheard sessions of the last beat, which may be that of an earlier leader.
        unheard: Unheard,
        space: Space,
        applied: u64,
        walked: Walked,
        serves: Services,
    },
    /// From the leader, every second: the space on the disks of all nodes that reported it lately.
    Spaces(BTreeMap<NodeId, Space>),
    /// From the leader: asks which of the sessions that are connected to the receiver have these orphans open.
    WhoHolds {
        round: u64,
        inos: Vec<Ino>,
    },
    /// From the leader: the mount with this session is to return these delegated objects.
    Reclaim {
        session: SessionId,
        inos: Vec<Ino>,
    },
    /// To the leader: the orphans that one session has open.
    Holds {
        round: u64,
        session: SessionId,
        inos: Vec<Ino>,
    },
}

impl ToPeer {
    /// Whether a node accepts this message even from a node that is not on its list. This holds only for Raft's
    /// messages and those that belong to them.
    pub(crate) fn is_for_anybody(&self) -> bool {
        matches!(self, ToPeer::Raft(_) | ToPeer::Hello { .. } | ToPeer::Beat(_) | ToPeer::LeadOver { .. })
    }

    /// Returns the approximate size of the message in bytes.
    pub fn weight(&self) -> usize {
        let of = |commands: &[Command]| commands.iter().map(Command::weight).sum();
        let bytes: usize = match self {
            ToPeer::Raft(message) => message.entries.iter().map(|entry| entry.data.len() + 64).sum(),
            ToPeer::Commands(commands) | ToPeer::Admitted { commands, .. } => of(commands),
            _ => 0,
        };
        bytes + 256
    }
}
