//! A node's configuration, and everything that it finds on its disk when it starts.

use super::tree::Topology;
use crate::protocol::{Speaks, Unspoken};
use crate::types::{ClusterId, Members, NodeId, Owner, Services};
use crate::upkeep::MergeRule;
use crate::view::Base;
use raft::eraftpb::{Entry, HardState};

/// A node's configuration, which is fixed when the node starts.
#[derive(Clone, Debug)]
pub struct Config {
    pub id: NodeId,
    /// The configured nodes of the cluster, this one included. Once the node has a state, the list in the state counts
    /// instead.
    pub members: Members,
    /// True if this node is starting a new cluster, false if it already belonged to one.
    pub is_founder: bool,
    /// A random number, drawn when the process starts: the machine's only source of randomness, and the name of this
    /// incarnation of the node.
    pub seed: u64,
    /// The id of the cluster, if this node forms one.
    pub cluster: ClusterId,
    /// The owner of the root directory, if this node forms a cluster.
    pub founder: Owner,
    /// The tree of the nodes when this node leads.
    pub topology: Topology,
    /// If a node is silent for this long, the leader marks it as away, and the others re-replicate its data.
    pub away_after_us: u64,
    /// The services that this node offers.
    pub serves: Services,
    /// The rule by which small writes are merged into slices when this node leads.
    pub merge: MergeRule,
    /// The format versions that this build can write and apply.
    pub speaks: Speaks,
    /// [`EXTENTS_AT_ONCE`](crate::limits::EXTENTS_AT_ONCE), the same on every node. The simulator uses a smaller
    /// number, so that small files count as large ones.
    pub extents_at_once: usize,
    /// [`TOKENS_KEPT`](crate::limits::TOKENS_KEPT). The simulator uses a smaller number too, so that a few files crowd a node.
    pub tokens_kept: usize,
}

/// Everything that a node finds on its disk when it starts.
pub struct Recovered {
    /// Whether this node votes.
    pub member: bool,
    pub hard_state: HardState,
    /// The entry up to which the log was compacted: index and term.
    pub start: (u64, u64),
    pub entries: Vec<Entry>,
    pub base: Base,
    /// Index and term up to which `base` holds everything.
    pub stored: (u64, u64),
    /// The index up to which the log was both durable and committed when `base` was fetched from another node. `None` if
    /// `base` was not fetched, or if something was stored since.
    pub imported_over: Option<u64>,
}

/// Whether the log and the state on a node's disk fit together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fit {
    Good,
    /// The state is newer than the log: the process ended after it had installed a snapshot and before it reset the
    /// log. The log must be reset to the state, durably.
    ///
    /// `votes_on`: whether the node may go on voting. It may if the log still reaches [`Recovered::imported_over`]:
    /// beyond that, writes that were under way may have added or replaced entries. Otherwise the end of the log was
    /// lost, perhaps with entries that this node had acknowledged, and the node may not vote until it has caught up.
    Reset {
        why: String,
        votes_on: bool,
    },
    /// The log or the state is damaged.
    Damaged(String),
}

impl Recovered {
    pub fn fit(&self) -> Fit {
        let (stored, start) = (self.stored, self.start);
        let last = start.0 + self.entries.len() as u64;
        if stored.0 < start.0 {
            return Fit::Damaged(format!("the log begins after entry {}, the state ends at {}", start.0, stored.0));
        }
        if self.member && stored.0 > 0 && self.hard_state.term == 0 {
            return Fit::Damaged(format!("the state is of entry {}, and the log is empty", stored.0));
        }
        let term = match stored.0.checked_sub(start.0 + 1) {
            None => Some(start.1),
            Some(at) => self.entries.get(at as usize).map(|e| e.term),
        };
        if term != Some(stored.1) {
            let why = format!("the state is of entry {} of term {}, the log ends at {last}", stored.0, stored.1);
            return Fit::Reset { why, votes_on: self.imported_over.is_some_and(|lasting| lasting <= last) };
        }
        Fit::Good
    }
}

/// The reason why a machine cannot start with its log and state, or cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error(transparent)]
    Unspoken(#[from] Unspoken),
    #[error("{0}")]
    Damaged(String),
}
