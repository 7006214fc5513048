//! Describes each change of the leader, for the node's log messages: the new leader, and the reason why the last one no
//! longer leads.

use crate::protocol::WhyOver;
use crate::types::NodeId;
use std::fmt;

/// A node that leads now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewLeader {
    pub node: NodeId,
    pub term: u64,
    /// The previous leader, if this node has known one since its start, and the reason why it no longer leads.
    pub before: Option<(NodeId, Reason)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Said(WhyOver),
    /// The node was silent for so many microseconds.
    Silent(u64),
}

impl fmt::Display for NewLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leads = if self.before.is_some_and(|(old, _)| old == self.node) { "leads again" } else { "leads now" };
        write!(f, "node {} {leads}, in term {}", self.node, self.term)?;
        match self.before {
            None => Ok(()),
            Some((old, Reason::Said(WhyOver::Stopped))) => write!(f, ": node {old} was stopped"),
            Some((old, Reason::Said(WhyOver::DiskHangs))) => write!(f, ": the disk of node {old} hangs"),
            Some((old, Reason::Said(WhyOver::Leaves))) => write!(f, ": node {old} leaves the cluster"),
            Some((old, Reason::Said(WhyOver::Cut))) => write!(f, ": node {old} did not reach a majority any more"),
            Some((old, Reason::Silent(us))) => {
                write!(f, ": nothing was heard of node {old} for {:.1} s", us as f64 / 1e6)
            }
        }
    }
}

/// Everything that this node knows of the last leader.
#[derive(Default)]
pub(super) struct Leaders {
    /// The node, and its term.
    last: Option<(NodeId, u64)>,
    heard: u64,
    over: Option<WhyOver>,
}

impl Leaders {
    pub(super) fn heard(&mut self, now: u64) {
        self.heard = now;
    }

    /// Notes that a node leads. Returns the previous leader, if there was one, and the reason why it no longer leads.
    /// Returns `None` if the same node still leads in the same term, and was only out of reach for a moment.
    pub(super) fn leads(&mut self, node: NodeId, term: u64, now: u64) -> Option<Option<(NodeId, Reason)>> {
        let new = Leaders { last: Some((node, term)), heard: now, over: None };
        let Leaders { last, heard, over } = std::mem::replace(self, new);
        let reason = over.map_or(Reason::Silent(now.saturating_sub(heard)), Reason::Said);
        (last != Some((node, term))).then(|| last.map(|(old, _)| (old, reason)))
    }

    /// Notes why the leader has stopped. Only the first reason counts, and is returned.
    pub(super) fn is_over(&mut self, why: WhyOver) -> WhyOver {
        *self.over.get_or_insert(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_is_logged_with_the_reason_for_the_change() {
        let line = |before| NewLeader { node: NodeId(2), term: 7, before }.to_string();
        let of_node_1 = |reason| line(Some((NodeId(1), reason)));
        assert_eq!(line(None), "node 2 leads now, in term 7");
        let silent = of_node_1(Reason::Silent(1_900_000));
        assert_eq!(silent, "node 2 leads now, in term 7: nothing was heard of node 1 for 1.9 s");
        let hangs = of_node_1(Reason::Said(WhyOver::DiskHangs));
        assert_eq!(hangs, "node 2 leads now, in term 7: the disk of node 1 hangs");
        let again = line(Some((NodeId(2), Reason::Said(WhyOver::Cut))));
        assert_eq!(again, "node 2 leads again, in term 7: node 2 did not reach a majority any more");
    }
}
