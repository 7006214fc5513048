//! Connections to nodes on other machines. Each node dials every other node and sends its messages on that stream; only
//! a greeting comes back. Slices travel on a connection of their own, so that messages never wait for them. So does each
//! snapshot, because one that waits for the receiver's disk fills its connection's window.

mod dialler;
mod refusals;
mod slices;
mod snapshot;
mod way;

use super::addresses::PeerAddresses;
use super::identity::Identity;
use super::{Later, Peers, SNAPSHOT_PARTS_MAX};
use crate::events::Events;
use crate::storage::state::snapshot::Part;
use crate::unpoisoned::unpoisoned;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::protocol::ToPeer;
use baton_core::types::{ClusterId, Members, NodeId, SliceId};
use baton_proto::connection::connect_lazily;
use baton_proto::{SlicesClient, SnapshotRequest, Summed};
use dialler::LIMITS;
use snapshot::{GIVER_PATIENCE, fetch_snapshot};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, RwLock};
use way::Way;

pub(crate) struct GrpcPeers {
    ways: RwLock<BTreeMap<NodeId, Way>>,
    /// The peers' addresses that this node's operator configured. A peer can have another address on this node's
    /// network than elsewhere.
    told: BTreeMap<NodeId, String>,
    identity: Identity,
    events: Events,
    bulk: tokio::runtime::Handle,
}

impl GrpcPeers {
    /// Starts the streams to all nodes. This function and [`Peers::members`] must be called on the runtime on which the
    /// streams are to run.
    pub(crate) fn start(
        identity: Identity,
        members: &Members,
        told: BTreeMap<NodeId, String>,
        events: &Events,
        bulk: tokio::runtime::Handle,
    ) -> GrpcPeers {
        let peers = GrpcPeers { ways: RwLock::default(), told, identity, events: events.clone(), bulk };
        peers.members(members);
        peers
    }

    /// Returns a peer's addresses, and begins to dial the peer if it is new. `listed` is the address in the cluster's
    /// list. An address that the operator configured is used instead.
    fn addresses_of(&self, node: NodeId, listed: &str) -> Option<PeerAddresses> {
        let address = self.told.get(&node).map_or(listed, String::as_str);
        if node == self.identity.me() || address.is_empty() {
            return None;
        }
        let mut ways = unpoisoned(self.ways.write());
        let way = ways
            .entry(node)
            .or_insert_with(|| Way::to(node, PeerAddresses::new(address), &self.identity, &self.events));
        way.addresses().is_usually(address);
        Some(way.addresses().clone())
    }

    fn slices_of(&self, node: NodeId) -> Option<SlicesClient> {
        let channel = unpoisoned(self.ways.read()).get(&node)?.bulk(&self.bulk, &self.identity.credentials)?;
        Some(SlicesClient::new(channel).only_for(self.identity.addressee(node)))
    }
}

impl Peers for GrpcPeers {
    fn members(&self, members: &Members) {
        for (node, member) in &members.nodes {
            let _addresses = self.addresses_of(*node, &member.address);
        }
        let mut ways = unpoisoned(self.ways.write());
        ways.retain(|node, _way| {
            let was_removed = members.was_removed(*node);
            if was_removed {
                self.identity.alone.will_not_ask(*node);
            }
            !was_removed
        });
    }

    fn greeted(&self, node: NodeId, address: &Arc<str>) {
        let listed = self.identity.members().nodes.get(&node).map(|member| member.address.clone());
        if let Some(addresses) = self.addresses_of(node, listed.as_deref().unwrap_or(address))
            && !address.is_empty()
        {
            addresses.says(address);
        }
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        let ways = unpoisoned(self.ways.read());
        ways.get(&node).map(|way| way.addresses().known())
    }

    fn has_lost(&self, node: NodeId) -> bool {
        node != self.identity.me() && !self.identity.incarnations.has(node)
    }

    fn send(&self, to: NodeId, message: ToPeer) {
        let ways = unpoisoned(self.ways.read());
        if let Some(way) = ways.get(&to) {
            way.send(message);
        }
    }

    fn snapshot(&self, from: NodeId) -> Receiver<Result<Part, String>> {
        let (tell, told) = sync_channel(SNAPSHOT_PARTS_MAX);
        let (address, me) = (self.address_of(from), self.identity.credentials.clone());
        let giver = self.identity.addressee(from);
        let request = SnapshotRequest {
            cluster: self.identity.cluster().unwrap_or(ClusterId(1)),
            node: self.identity.me(),
            index: 1,
        };
        self.bulk.spawn(async move {
            let outcome = match address.and_then(|address| connect_lazily(&address, LIMITS, &me).ok()) {
                Some(channel) => fetch_snapshot(channel, giver, request, &tell, GIVER_PATIENCE).await,
                None => Err(format!("node {from} is not known")),
            };
            if let Err(why) = outcome {
                let _gone = tokio::task::spawn_blocking(move || tell.send(Err(why))).await;
            }
        });
        told
    }

    fn put_slice(&self, to: NodeId, id: SliceId, data: Summed) -> Later<Result<(), SliceFault>> {
        Box::pin(slices::put(self.slices_of(to), id, data))
    }

    fn get_slice(&self, from: NodeId, part: SlicePart) -> Later<Result<Summed, SliceFault>> {
        Box::pin(slices::get(self.slices_of(from), part))
    }
}
