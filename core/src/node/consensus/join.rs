//! Decides whether this node votes.
//!
//! A voter that lost its disk has forgotten whom it elected and which entries it acknowledged. If it continued to vote
//! as if nothing had happened, entries that were committed with its help could be lost. So a node with an empty folder,
//! or with a log that has lost its end, does not vote until one of two things is certain. Then the node records
//! durably that it is a *member*:
//!
//! * **In a new cluster**, every node of the configuration, itself included, has said that its log is empty and
//!   that it has not heard of a cluster (*fresh*).
//! * **In an existing one**, a leader has brought this node's log up to the leader's commit index, and all of it is on
//!   the disk. At first, the leader may still count entries that this node acknowledged before it lost its disk. The
//!   leader forgets these acknowledgements when it hears that the node is empty. So a commit index counts only if it
//!   came with an append that fitted this node's log: before the leader has forgotten, it sends no append that fits such
//!   a log. The entry at that index has to be of the leader's own term, because a new leader does not know yet how much
//!   was committed before.
//!
//! The node has also forgotten *for whom* it voted. A candidate may have its vote on the way and become the leader,
//! while an older leader counts this node's acknowledgements towards a majority (seed 1086197). So a node that is
//! listed as a voter and does not vote accepts nothing from any leader until every other voter has told this node,
//! since the restart, the newest term that the voter knows. The candidate that got the vote is one of these voters. If
//! one of them is gone for good, that voter must be removed first; or this node is removed and joins again under a new
//! number, which has never voted.
//!
//! The node's own list of voters may be years old, and no leader can correct it meanwhile. So each answer names the nodes
//! in its sender's state. The node waits for the voters of all these lists, except for those that one of them shows as
//! removed. A removed candidate cannot win: the entry that removed it is committed, and is not in its log.
//!
//! A member whose log is empty says *fresh* until it has heard of a cluster: nothing can have been committed with its
//! help, and nodes that have not heard from all others yet must be able to continue.

use crate::node::config::Config;
use crate::protocol::Roster;
use crate::types::NodeId;
use std::collections::BTreeMap;

/// A node's report about itself; see [`ToPeer::Hello`](crate::protocol::ToPeer::Hello).
pub(in crate::node) struct Hello {
    pub(in crate::node) fresh: bool,
    pub(in crate::node) member: bool,
    pub(in crate::node) reply: bool,
    pub(in crate::node) last: u64,
    pub(in crate::node) incarnation: u64,
    pub(in crate::node) term: u64,
    pub(in crate::node) asked: u64,
    pub(in crate::node) roster: Option<Roster>,
}

#[derive(Debug)]
pub(super) struct Join {
    pub(super) member: bool,
    pub(super) recording: bool,
    /// For each other node, whether it said that it was fresh, and that it was a member.
    pub(super) peers: BTreeMap<NodeId, (bool, bool)>,
    /// The commit index of the newest append that fitted this node's log.
    pub(super) target: Option<u64>,
    /// The last log write at the time when the target was applied. This node votes when that write is on the disk.
    /// Entries may be applied before they are on this node's disk, and the term in which they came may not be on the
    /// disk yet either.
    pub(super) behind: Option<u64>,
    /// The newest term that each voter has told this node since the restart.
    pub(super) terms: BTreeMap<NodeId, u64>,
    /// The lists of nodes that came with these terms.
    pub(super) rosters: BTreeMap<NodeId, Roster>,
    /// The leader knows that this node was restarted.
    pub(super) greeted: bool,
    /// The time at which this node greets the others again, if it does not vote and hears from no leader.
    pub(super) ask_at: u64,
    /// On the leader: the last incarnation of each node that it knows of.
    pub(super) incarnations: BTreeMap<NodeId, u64>,
    /// True for the node with the lowest number of a new cluster. This node stands for election as soon as all voters
    /// are members, without waiting for an election timeout.
    pub(super) may_start: bool,
}

impl Join {
    pub(super) fn new(member: bool, config: &Config) -> Join {
        let may_start = !member && config.members.nodes.keys().next() == Some(&config.id);
        Join {
            member,
            recording: false,
            peers: BTreeMap::new(),
            target: None,
            behind: None,
            terms: BTreeMap::new(),
            rosters: BTreeMap::new(),
            greeted: false,
            ask_at: 0,
            incarnations: BTreeMap::new(),
            may_start,
        }
    }

    pub(super) fn votes(&self) -> bool {
        self.member
    }

    pub(super) fn recorded(&mut self) {
        self.member = true;
        self.recording = false;
    }
}
