//! Remembers the nodes that a mount or a watch can try, and the cluster to which it belongs.

use crate::poison::unpoisoned;
use baton_core::types::{ClusterId, NODES_MAX};
use baton_proto::{Addressee, v1};
use std::sync::{Mutex, OnceLock};

/// The addresses at which nodes may be found, and their cluster.
pub(crate) struct Known {
    /// The addresses that were given at the start.
    told: Vec<String>,
    /// The cluster's other nodes, as last listed by a node that knows its leader. Nodes may have come and gone since
    /// the start.
    learned: Mutex<Vec<String>>,
    /// The first cluster that had a leader. The last node of a lost cluster must not bind a new client.
    home: OnceLock<ClusterId>,
}

impl Known {
    pub(crate) fn new(told: Vec<String>) -> Known {
        Known { told, learned: Mutex::default(), home: OnceLock::new() }
    }

    pub(crate) fn all(&self) -> Vec<String> {
        let learned = unpoisoned(self.learned.lock());
        self.told.iter().chain(learned.iter()).cloned().collect()
    }

    pub(crate) fn home(&self) -> Addressee {
        Addressee::any_node_of(self.home.get().copied())
    }

    /// Whether this is the status of a node that knows a leader of the home cluster. The first cluster with a leader
    /// becomes the home.
    pub(crate) fn believes(&self, status: &v1::StatusReply) -> bool {
        status
            .leader
            .and(status.cluster)
            .map(ClusterId)
            .is_some_and(|theirs| *self.home.get_or_init(|| theirs) == theirs)
    }

    pub(crate) fn learn(&self, status: &v1::StatusReply) {
        if self.believes(status) {
            let listed = status.nodes.iter().map(|node| &node.address).filter(|address| !address.is_empty());
            let others = listed.filter(|address| !self.told.contains(address)).take(NODES_MAX).cloned();
            *unpoisoned(self.learned.lock()) = others.collect();
        }
    }
}
