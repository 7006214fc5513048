//! The replicas of slices: the one on this node's disk, and those on other nodes.

use super::backlogs::{Backlogs, Request};
use crate::disk::{OWN_PATIENCE, OwnSlices, SULK};
use crate::peers::Peers;
use crate::storage::Cache;
use crate::unpoisoned::unpoisoned;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::{NodeId, SliceId};
use baton_proto::Summed;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The time without an answer to a read after which the next replica is also asked. The first good answer counts.
const READ_PATIENCE: Duration = Duration::from_secs(2);
/// The time for which repair asks a slow node last. It asks one node at a time, so each attempt costs it seconds.
const REPAIR_SULK: Duration = Duration::from_secs(60);

pub(super) struct Replicas {
    me: NodeId,
    own: Arc<OwnSlices>,
    peers: Arc<dyn Peers>,
    bulk: tokio::runtime::Handle,
    /// Nodes that failed to answer in time, each with the last time when that happened.
    slow: Mutex<BTreeMap<NodeId, Instant>>,
    backlogs: Backlogs,
    /// The number of bytes that were fetched from other nodes for this node's own readers.
    fetched: AtomicU64,
}

/// Requests to store a slice, each with the node that was asked.
pub(super) type Storing = JoinSet<(NodeId, Result<(), SliceFault>)>;

impl Replicas {
    pub(super) fn new(
        me: NodeId,
        own: Arc<OwnSlices>,
        peers: Arc<dyn Peers>,
        bulk: tokio::runtime::Handle,
    ) -> Replicas {
        let (slow, backlogs, fetched) = Default::default();
        Replicas { me, own, peers, bulk, slow, backlogs, fetched }
    }

    pub(super) fn fetched_bytes(&self) -> u64 {
        self.fetched.load(Ordering::Relaxed)
    }

    /// Asks a node to store a slice. `cache` is for this node: the others cache no long slices.
    pub(super) fn put(&self, to: NodeId, id: SliceId, data: Summed, cache: Cache, storing: &mut Storing) -> Request {
        let request = self.backlogs.begin(to, data.data().len(), Instant::now());
        if to == self.me {
            let own = self.own.clone();
            storing.spawn_on(async move { (to, own.put(id, data, cache).await) }, &self.bulk);
        } else {
            let put = self.peers.put_slice(to, id, data);
            storing.spawn_on(async move { (to, put.await) }, &self.bulk);
        }
        request
    }

    /// Lets unfinished requests run on for a limited time, though nobody waits for them any more. The limit bounds how
    /// long they keep the slice's bytes in memory. Repair finds out later which of the nodes have a replica.
    pub(super) fn let_finish(&self, mut storing: Storing, patience: Duration) {
        if !storing.is_empty() {
            let finish = async move { while storing.join_next().await.is_some() {} };
            self.bulk.spawn(tokio::time::timeout(patience, finish));
        }
    }

    pub(super) fn note_slow<'n>(&self, nodes: impl Iterator<Item = &'n NodeId>) {
        let mut slow = unpoisoned(self.slow.lock());
        for node in nodes {
            if slow.insert(*node, Instant::now()).is_none_or(|before| before.elapsed() > SULK) {
                tracing::warn!(
                    "node {node} answers slowly: for now, other nodes are asked first to store and read file data"
                );
            }
        }
    }

    pub(super) fn is_slow(&self, node: NodeId) -> bool {
        self.was_slow(node, SULK)
    }

    fn was_slow(&self, node: NodeId, within: Duration) -> bool {
        self.peers.has_lost(node)
            || unpoisoned(self.slow.lock()).get(&node).is_some_and(|since| since.elapsed() < within)
    }

    /// Returns the other ones among these nodes. Those that were slow within this time come last.
    fn others(&self, nodes: &[NodeId], sulk: Duration) -> Vec<NodeId> {
        let mut others: Vec<NodeId> = nodes.iter().filter(|node| **node != self.me).copied().collect();
        others.sort_by_cached_key(|node| self.was_slow(*node, sulk));
        others
    }

    /// Whether this node's replica counts. Bytes that the state does not list here may be those of a refused attempt.
    pub(super) fn may_read_own(&self, part: &SlicePart) -> bool {
        part.nodes.is_empty() || part.nodes.contains(&self.me)
    }

    /// Reads from this node if it has a good replica, and otherwise from the other nodes in turn. If this node's
    /// replica is damaged, the next walk replaces it.
    ///
    /// This node's own disk is asked first. While the disk does not answer, the other nodes are asked first. If the
    /// first answer takes long, both are asked.
    pub(super) async fn get(&self, part: SlicePart) -> Result<Summed, SliceFault> {
        if !self.may_read_own(&part) {
            return self.get_from_others(&part).await;
        }
        let (own, others) = (self.own.get(part.clone()), self.get_from_others(&part));
        if self.own.is_late() {
            one_then_both(others, own, || {}).await
        } else {
            one_then_both(own, others, || self.own.note_late()).await
        }
    }

    async fn get_from_others(&self, part: &SlicePart) -> Result<Summed, SliceFault> {
        let (mut others, mut asked, mut waiting) =
            (self.others(&part.nodes, SULK).into_iter(), JoinSet::new(), Vec::new());
        let mut worst = SliceFault::Missing;
        loop {
            if let Some(next) = others.next() {
                let get = self.peers.get_slice(next, part.clone());
                waiting.push(next);
                asked.spawn_on(async move { (next, get.await) }, &self.bulk);
            }
            match tokio::time::timeout(READ_PATIENCE, asked.join_next()).await {
                Ok(None) => return Err(worst),
                Ok(Some(Ok((_, Ok(bytes))))) => {
                    self.fetched.fetch_add(bytes.data().len() as u64, Ordering::Relaxed);
                    return Ok(bytes);
                }
                Ok(Some(Ok((from, Err(fault))))) => {
                    waiting.retain(|node| *node != from);
                    worst = graver(worst, fault);
                }
                Ok(Some(Err(_))) => worst = SliceFault::Unreachable,
                Err(_) => self.note_slow(waiting.iter()),
            }
        }
    }

    /// Fetches a whole slice from another node, and stores it here, in the place of this node's old replica if there is
    /// one.
    pub(super) async fn replicate_here(&self, id: SliceId, len: u32, nodes: &[NodeId]) -> Result<(), SliceFault> {
        if self.own.is_full() && !self.own.contains(id) {
            return Err(SliceFault::Full);
        }
        let mut worst = SliceFault::Missing;
        for from in self.others(nodes, REPAIR_SULK) {
            let (part, asked) = (SlicePart { id, at: 0, len, nodes: Vec::new() }, Instant::now());
            match self.peers.get_slice(from, part).await {
                Ok(data) => return self.own.replace(id, data).await,
                Err(fault) => worst = graver(worst, fault),
            }
            if asked.elapsed() > READ_PATIENCE {
                self.note_slow([from].iter());
            }
        }
        Err(worst)
    }
}

/// Asks the second source if the first one fails or is late. If the first one is only late, the first good answer from
/// either counts.
async fn one_then_both(
    first: impl Future<Output = Result<Summed, SliceFault>>,
    second: impl Future<Output = Result<Summed, SliceFault>>,
    first_is_late: impl FnOnce(),
) -> Result<Summed, SliceFault> {
    let (mut first, mut second) = (pin!(first), pin!(second));
    let failed = match tokio::time::timeout(OWN_PATIENCE, &mut first).await {
        Ok(Ok(bytes)) => return Ok(bytes),
        Ok(Err(fault)) => fault,
        Err(_) => {
            first_is_late();
            tokio::select! {
                came = &mut first => match came {
                    Ok(bytes) => return Ok(bytes),
                    Err(fault) => fault,
                },
                came = &mut second => match came {
                    Ok(bytes) => return Ok(bytes),
                    Err(fault) => return first.await.map_err(|other| graver(other, fault)),
                },
            }
        }
    };
    second.await.map_err(|other| graver(other, failed))
}

/// Returns the fault to report if several nodes have failed. An unreachable node outweighs all other faults, because it
/// may come back. Damage outweighs absence.
fn graver(a: SliceFault, b: SliceFault) -> SliceFault {
    let weight = |fault: SliceFault| match fault {
        SliceFault::Missing => 0,
        SliceFault::Full => 1,
        SliceFault::Damaged => 2,
        SliceFault::Unreachable => 3,
    };
    if weight(a) >= weight(b) { a } else { b }
}
