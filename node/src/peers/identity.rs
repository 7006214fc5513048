use super::alone::Alone;
use super::incarnations::Incarnations;
use crate::config::NodeConfig;
use crate::random::drawn;
use crate::unpoisoned::unpoisoned;
use baton_core::types::{ClusterId, Members, NodeId};
use baton_proto::connection::Credentials;
use baton_proto::{Addressee, PeerHello};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock, RwLockReadGuard};

/// This node's description of itself, and its knowledge of the cluster. All streams share this value.
#[derive(Clone)]
pub(crate) struct Identity {
    me: NodeId,
    /// The address at which the others reach this node.
    address: String,
    /// A random number, drawn at every start. A node that dials itself by mistake recognizes this number.
    incarnation: u64,
    pub(super) credentials: Credentials,
    pub(crate) alone: Alone,
    pub(crate) incarnations: Incarnations,
    cluster: Arc<OnceLock<ClusterId>>,
    /// The version in force, or 0 if none is known.
    in_force: Arc<AtomicU32>,
    members: Arc<RwLock<Members>>,
    /// Whether a node of an existing cluster has greeted this one.
    has_met_cluster: Arc<AtomicBool>,
    /// The peers whose last answer was that this node belongs to another cluster.
    strangers: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl Identity {
    pub(crate) fn new(
        config: &NodeConfig,
        mut members: Members,
        cluster: Option<ClusterId>,
        credentials: Credentials,
    ) -> Identity {
        let known = cluster.map_or_else(OnceLock::new, OnceLock::from);
        if cluster.is_none() {
            // The list may be the operator's. A gap in its numbers does not show that a node was removed.
            members.next = NodeId(0);
        }
        let (me, address) = (config.id, config.peers.get(&config.id).cloned().unwrap_or_default());
        let members = Arc::new(RwLock::new(members));
        let (in_force, strangers) = (Arc::default(), Arc::default());
        let (incarnation, alone, incarnations) = (drawn(), Alone::default(), Incarnations::default());
        Identity {
            me,
            address,
            incarnation,
            credentials,
            alone,
            incarnations,
            cluster: Arc::new(known),
            in_force,
            members,
            has_met_cluster: Arc::default(),
            strangers,
        }
    }

    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().copied()
    }

    /// Returns the name of this cluster's node in a request.
    pub(crate) fn addressee(&self, node: NodeId) -> Addressee {
        Addressee { node: Some(node), cluster: self.cluster() }
    }

    /// Fails if a request is meant for another node.
    pub(crate) fn must_be_meant<T>(&self, request: &tonic::Request<T>) -> Result<(), tonic::Status> {
        self.addressee(self.me()).must_be_meant(request.metadata())
    }

    /// Fails if a client's stream is meant for another cluster, or if this node could still join another one.
    pub(crate) fn must_stay_meant<T>(&self, request: &tonic::Request<T>) -> Result<(), tonic::Status> {
        self.addressee(self.me()).must_stay_meant(request.metadata())
    }

    /// Sets the cluster to which this node belongs. Only the first call counts.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        let _known = self.cluster.set(cluster);
    }

    pub(crate) fn hello(&self) -> PeerHello {
        let in_force = self.in_force.load(Ordering::SeqCst);
        PeerHello::new(self.cluster(), self.me, self.address.clone(), self.incarnation, in_force)
    }

    pub(crate) fn set_in_force(&self, version: u32) {
        self.in_force.store(version, Ordering::SeqCst);
    }

    pub(crate) fn set_members(&self, members: &Members) {
        *unpoisoned(self.members.write()) = members.clone();
    }

    pub(super) fn members(&self) -> RwLockReadGuard<'_, Members> {
        unpoisoned(self.members.read())
    }

    /// Whether to take the messages of a peer. A peer that knows its cluster is accepted, even if this node has not
    /// heard of it yet. Any other one has to be on the list, unless this node has lost its disk and its list may be old.
    pub(crate) fn accepts(&self, theirs: &PeerHello) -> bool {
        let has_met_cluster = self.has_met_cluster.fetch_or(theirs.cluster.is_some(), Ordering::SeqCst);
        let has_lost_disk = has_met_cluster && self.cluster().is_none();
        theirs.cluster.is_some() || has_lost_disk || self.members().nodes.contains_key(&theirs.node)
    }

    pub(crate) fn was_removed(&self, node: NodeId) -> bool {
        self.members().was_removed(node)
    }

    /// Notes that a peer refused this node as a member of another cluster. Returns whether most nodes have done so,
    /// because then the mistake is on this node's side.
    pub(super) fn refused_by(&self, peer: NodeId) -> bool {
        let mut strangers = unpoisoned(self.strangers.lock());
        strangers.insert(peer);
        let members = self.members();
        members.nodes.keys().filter(|node| strangers.contains(node)).count() * 2 > members.nodes.len()
    }

    /// Notes that a peer has returned this node's greeting. Another cluster's node may have had its address before.
    pub(super) fn greeted_by(&self, peer: NodeId) {
        unpoisoned(self.strangers.lock()).remove(&peer);
    }
}
