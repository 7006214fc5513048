//! Carries each slice to or from the node that [`routes`](super::routes) has chosen.
//!
//! Invariants:
//! * a transfer fails only at the mount's own node. That node is asked too if a detour fails or is late;
//! * a detour fails if it makes fewer replicas than that node did last. Otherwise a node that has lost a peer would be
//!   the fastest one.

use super::routes::{Detour, Offer, Routes, Transfer};
use crate::known::Known;
use crate::node::connect;
use crate::poison::unpoisoned;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::NodeId;
use baton_proto::connection::Credentials;
use baton_proto::{Addressee, GetSlice, PutSlice, SlicesClient, Summed, v1};
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tonic::transport::Channel;

/// Shorter transfers stay at the mount's own node. Their time says little about a link.
const DETOUR_MIN: usize = 64 << 10;

/// The connections that carry slices while the mount works with one node.
pub(super) struct Carrier {
    home: Channel,
    /// Whether that node is sure to take the mount for an operator.
    pub(super) is_operator: bool,
    routes: Mutex<Routes<SlicesClient>>,
    /// The number of replicas that the last slice has got at that node.
    replicas: AtomicUsize,
    /// The lot that gives each mount another order of the nodes.
    lot: RandomState,
    known: Arc<Known>,
    me: Credentials,
}

impl Carrier {
    pub(super) fn new(home: Channel, is_operator: bool, known: Arc<Known>, me: Credentials) -> Arc<Carrier> {
        let (routes, replicas, lot) = (Mutex::new(Routes::new()), AtomicUsize::new(0), RandomState::new());
        Arc::new(Carrier { home, is_operator, routes, replicas, lot, known, me })
    }

    /// Takes the list of nodes from the mount's own node. Only an operator with a key may take detours, because a node
    /// gives all others just the slices that it has shown them.
    pub(super) fn learn(&self, status: &v1::StatusReply) {
        if self.is_operator && self.me.is_operator() {
            let mut offer = offer_in(status);
            offer.others.sort_by_key(|(node, _)| self.lot.hash_one(node));
            self.routes().offered(offer, Instant::now());
        }
    }

    pub(super) async fn put(self: &Arc<Self>, put: PutSlice) -> Result<Vec<NodeId>, SliceFault> {
        let at_home = async {
            let holders = self.at_home().put(put.clone()).await?;
            self.replicas.store(holders.len(), Ordering::Relaxed);
            Ok(holders)
        };
        let elsewhere = |node: SlicesClient| async {
            let holders = node.put(put.clone()).await?;
            if holders.len() < self.replicas.load(Ordering::Relaxed) {
                Err(SliceFault::Unreachable)
            } else {
                Ok(holders)
            }
        };
        self.carry(Transfer::Put { len: put.data.data().len() }, at_home, elsewhere).await
    }

    pub(super) async fn get(self: &Arc<Self>, part: SlicePart) -> Result<Summed, SliceFault> {
        let SlicePart { id, at, len, nodes } = part;
        let get = |node: SlicesClient| node.get(GetSlice { id, at, len, nodes: nodes.clone() });
        self.carry(Transfer::Get { len: len as usize, holders: &nodes }, get(self.at_home()), get).await
    }

    /// Returns a client for the mount's own cluster. The channel dials again after a loss, and another cluster may have
    /// come to its address.
    fn at_home(&self) -> SlicesClient {
        SlicesClient::new(self.home.clone()).only_for(self.known.home())
    }

    async fn carry<T, Elsewhere: Future<Output = Result<T, SliceFault>>>(
        self: &Arc<Self>,
        transfer: Transfer<'_>,
        at_home: impl Future<Output = Result<T, SliceFault>>,
        elsewhere: impl FnOnce(SlicesClient) -> Elsewhere,
    ) -> Result<T, SliceFault> {
        if transfer.len() < DETOUR_MIN {
            return at_home.await;
        }
        let mut at_home = pin!(async {
            let under_way = self.routes().begin_at_home(transfer, Instant::now());
            at_home.await.inspect(|_| under_way.arrived(Instant::now()))
        });
        self.dial_for(transfer);
        let detour = self.routes().begin_detour(transfer, Instant::now());
        let Some((Detour { node, connection, patience }, under_way)) = detour else { return at_home.await };
        let when_late = async {
            tokio::time::sleep(patience).await;
            tracing::debug!(%node, ?patience, "a detour is late");
            under_way.note_late(Instant::now());
            at_home.as_mut().await
        };
        let fault = tokio::select! {
            outcome = when_late => return outcome,
            outcome = elsewhere(connection) => match outcome {
                Ok(outcome) => {
                    under_way.arrived(Instant::now());
                    return Ok(outcome);
                }
                Err(fault) => fault,
            },
        };
        tracing::debug!(%node, ?fault, "a detour has failed");
        drop(under_way);
        if fault == SliceFault::Unreachable {
            self.routes().set_connection(node, None, Instant::now());
        }
        at_home.await
    }

    /// Connects in the background to the nodes that could take later transfers like this one.
    fn dial_for(self: &Arc<Self>, transfer: Transfer<'_>) {
        for (node, address) in self.routes().dial_for(transfer, Instant::now()) {
            let carrier = self.clone();
            tokio::spawn(async move {
                let channel = connect(&address, &carrier.me).await;
                let channel = channel.inspect_err(|why| tracing::debug!(%node, %address, "no detours: {why}"));
                let meant = Addressee { node: Some(node), ..carrier.known.home() };
                let connection = channel.ok().map(|channel| SlicesClient::new(channel).only_for(meant));
                carrier.routes().set_connection(node, connection, Instant::now());
            });
        }
    }

    fn routes(&self) -> MutexGuard<'_, Routes<SlicesClient>> {
        unpoisoned(self.routes.lock())
    }
}

/// Returns the nodes that are fit for detours. Only the leader knows which ones keep up. A node on the leader's machine
/// adds no link, and traffic to another region may cost money.
fn offer_in(status: &v1::StatusReply) -> Offer {
    let leader = status.nodes.iter().find(|node| node.id == status.node && Some(node.id) == status.leader);
    let Some(leader) = leader else { return Offer::default() };
    // A node that has not reported to this leader yet has applied nothing, and no lag.
    let keeps_up =
        |node: &&v1::NodeStatus| node.reachable && node.applied > 0 && node.lag == 0 && !node.away && !node.leaves;
    let helps = |node: &&v1::NodeStatus| {
        let is_elsewhere = host(node).is_some() && host(node) != host(leader);
        is_elsewhere && node.region == leader.region && node.serves.is_some_and(|serves| serves.files)
    };
    let others = status.nodes.iter().filter(keeps_up).filter(helps).map(|node| (NodeId(node.id), node.address.clone()));
    // A follower may not know a new file yet, and so neither its rule.
    Offer { home: Some(NodeId(leader.id)), others: others.collect(), take_puts: status.has_rules == Some(false) }
}

fn host(node: &v1::NodeStatus) -> Option<&str> {
    node.address.rsplit_once(':').map(|(host, _port)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_of_leader() -> v1::StatusReply {
        let serves = Some(v1::Services { files: true, ..Default::default() });
        let node = |id| v1::NodeStatus {
            id,
            address: format!("[::{id}]:7"),
            reachable: true,
            applied: 1,
            serves,
            ..<_>::default()
        };
        let nodes = vec![node(1), node(2)];
        v1::StatusReply { node: 1, leader: Some(1), nodes, has_rules: Some(false), ..Default::default() }
    }

    #[test]
    fn only_a_leader_offers_nodes_and_only_those_that_keep_up_and_add_a_link() {
        assert_eq!(offer_in(&status_of_leader()).others, [(NodeId(2), "[::2]:7".into())]);
        let flaws: [fn(&mut v1::StatusReply); 10] = [
            |status| status.leader = Some(2),
            |status| status.nodes[1].reachable = false,
            |status| status.nodes[1].applied = 0,
            |status| status.nodes[1].lag = 1,
            |status| status.nodes[1].away = true,
            |status| status.nodes[1].leaves = true,
            |status| status.nodes[1].serves = Some(v1::Services::default()),
            |status| status.nodes[1].region = "east".into(),
            |status| status.nodes[1].address = "[::1]:8".into(),
            |status| status.nodes[1].address.clear(),
        ];
        for flaw in flaws {
            let mut status = status_of_leader();
            flaw(&mut status);
            assert_eq!(offer_in(&status).others, [], "{status:?}");
        }
    }

    #[test]
    fn new_slices_stay_with_a_leader_that_may_have_rules() {
        let take_puts = |has_rules| offer_in(&v1::StatusReply { has_rules, ..status_of_leader() }).take_puts;
        assert_eq!([Some(false), Some(true), None].map(take_puts), [true, false, false]);
    }
}
