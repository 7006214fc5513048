//! The content of Raft entries.

use crate::meta::Op;
use crate::session::Command;
use crate::types::{
    AccessOrder, ClusterId, Errno, Ino, MemberChange, Members, NodeId, Owner, Principal, SessionId, SliceId, Stamp,
};
use serde::{Deserialize, Serialize};

/// The content of a Raft entry: items with one timestamp. In the log, the entry begins with the version of the format
/// in which it was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The time on the leader's clock. If the clock went back, this is the moment just after the previous entry's
    /// timestamp.
    pub stamp: Stamp,
    pub items: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    /// Forms the cluster with this id, and gives its root directory to this owner. This is in the first entry of a log.
    Form {
        cluster: ClusterId,
        owner: Owner,
    },
    OpenSession {
        client: String,
        nonce: u64,
    },
    EndSession(SessionId),
    /// A mount's command. With `deny`, the leader refuses it (for example because the disks are full): its number is
    /// used up, and nothing else happens.
    Command {
        command: Command,
        deny: Option<Errno>,
    },
    /// The cluster's own housekeeping.
    Own(Op),
    /// A change of the list of nodes. By the request number, the node that was asked for the change recognizes the
    /// answer.
    Members {
        request: Option<u64>,
        change: MemberChange,
    },
    /// The first list of nodes of a new cluster.
    Founders(Members),
    /// Removes one replica of this slice, which has more replicas than it should have.
    DropSpare(SliceId),
    /// Records that a node has a replica of a slice on its disk. If another node is named, this replica takes the place
    /// of that node's.
    Replicated {
        slice: SliceId,
        node: NodeId,
        instead_of: Option<NodeId>,
    },
    /// Puts this version in force, for all entries after this one.
    Raise(u32),
    /// Opens a session that belongs to a principal other than an operator.
    OpenSessionOf {
        who: Principal,
        client: String,
        nonce: u64,
    },
    /// A change of the access list. `now` is the leader's date in seconds. An entry's timestamp would not do: it stays in
    /// the future once a leader's clock has been there.
    Access {
        order: AccessOrder,
        now: i64,
    },
    /// Ends the delegations of a session that is over, and whose lease on them is over too.
    Revoke(SessionId),
    /// Ends these delegations of a session that is alive, and whose lease on them is over. Nothing happens if a later
    /// command than `last` was applied, because the holder is back then.
    RevokeSome {
        session: SessionId,
        last: u64,
        inos: Vec<Ino>,
    },
}

impl Item {
    pub(crate) fn open_session(who: Principal, client: String, nonce: u64) -> Item {
        match who {
            Principal::Operator => Item::OpenSession { client, nonce },
            who => Item::OpenSessionOf { who, client, nonce },
        }
    }
}
