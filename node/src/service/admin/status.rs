//! The answer to `baton status`.

use super::health::{health, may_be_lost};
use crate::handle::NodeHandle;
use crate::peers::Peers;
use crate::slices::Found;
use baton_core::meta::Placement;
use baton_core::node::{PeerStatus, Status as NodeStatus};
use baton_core::types::{NodeId, Rules};
use baton_core::upkeep::Pace;
use baton_proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

/// The part of the answer that does not change while a node runs.
pub(crate) struct About {
    /// The addresses of all nodes, as configured by this node's operator.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) regions: BTreeMap<NodeId, String>,
    pub(crate) started: Instant,
}

impl About {
    pub(super) fn reply(&self, node: &NodeHandle, status: &NodeStatus) -> v1::StatusReply {
        let found = node.slices().last_found();
        let row = |peer| self.node_row(node, status, peer, found.as_ref());
        let nodes: Vec<v1::NodeStatus> = status.peers.iter().map(row).collect();
        let placement = node.reader().with_state(|state| Placement::load(state));
        let has_rules = placement.as_ref().ok().map(|placement| !placement.rules().0.is_empty());
        let rules = placement.map_or_else(|_| Rules::default(), |placement| placement.rules().clone());
        let mounts = status.sessions.iter().map(|s| v1::MountStatus {
            session: s.session.0,
            client: s.client.clone(),
            node: if s.here { status.node.0 } else { 0 },
            since: s.since.secs,
        });
        v1::StatusReply {
            cluster: status.cluster.map(|c| c.0),
            node: status.node.0,
            version: env!("CARGO_PKG_VERSION").into(),
            uptime_ms: self.started.elapsed().as_millis() as u64,
            leader: status.leader.map(|l| l.0),
            term: status.term,
            mounts: mounts.collect(),
            inodes: status.inodes,
            allocated: status.allocated,
            health: health(status, &nodes, found.as_ref(), &rules),
            may_be_lost: may_be_lost(status.leader == Some(status.node), &nodes, found.as_ref()),
            slices_short: found.as_ref().map(|found| found.survey.short),
            short_ms: found.as_ref().and_then(|found| millis(&found.making)),
            to_move: found.as_ref().map(|found| found.survey.to_move),
            move_ms: found.as_ref().and_then(|found| millis(&found.moving)),
            to_place: found.as_ref().map(|found| found.survey.to_place),
            place_ms: found.as_ref().and_then(|found| millis(&found.placing)),
            has_rules,
            nodes,
            tree: status.tokens.tree.1,
            in_force: status.in_force,
        }
    }

    /// Returns the address at which this node reaches another one. Mounts near this node can use the same address.
    fn address_of(&self, peer: &PeerStatus) -> String {
        let told = || self.addresses.get(&peer.node).unwrap_or(&peer.address).clone();
        self.peers.address_of(peer.node).unwrap_or_else(told)
    }

    fn node_row(
        &self,
        node: &NodeHandle,
        status: &NodeStatus,
        peer: &PeerStatus,
        found: Option<&Found>,
    ) -> v1::NodeStatus {
        let me = peer.node == status.node;
        let role = match peer {
            _ if status.leader == Some(peer.node) => v1::Role::Leader,
            _ if peer.voter => v1::Role::Voter,
            _ => v1::Role::Learner,
        };
        let slices = if me { node.slices().stats() } else { Default::default() };
        let applied = peer.applied.unwrap_or(0);
        let parent = status.tokens.parents.get(&peer.node).map(|node| node.0);
        v1::NodeStatus {
            id: peer.node.0,
            address: self.address_of(peer),
            role: role.into(),
            region: self.regions.get(&peer.node).cloned().unwrap_or_default(),
            parent,
            in_tree: parent.is_some() || status.leader == Some(peer.node),
            speaks: peer.speaks,
            reachable: me || peer.active.unwrap_or(status.leader == Some(peer.node)),
            applied,
            lag: peer.applied.map_or(0, |applied| status.committed_then.saturating_sub(applied)),
            disk_total: peer.space.map_or(0, |s| s.total),
            disk_free: peer.space.map_or(0, |s| s.free),
            slices: slices.slices as u64,
            slice_bytes: slices.bytes,
            leaves: peer.leaves,
            away: peer.away,
            serves: Some(peer.serves.into()),
            needed: peer.needed,
            still_needed: found.and_then(|found| found.survey.needed.get(&peer.node).copied()),
            lacks: peer.lacks,
            to_fetch: peer.fetching.map(|fetching| fetching.lacks),
            fetch_ms: peer.fetching.and_then(|fetching| fetching.left_us).map(|us| us / 1000),
            leave_ms: found.and_then(|found| found.leaving.get(&peer.node)).and_then(millis),
        }
    }
}

fn millis(pace: &Pace) -> Option<u64> {
    pace.left().map(|left| left.as_millis() as u64)
}
