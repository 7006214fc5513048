//! The replicas of slices: the one on this node's disk, and those on other nodes.

use super::backlogs::{Backlogs, Request};
use crate::disk::{OWN_PATIENCE, OwnSlices, SULK};
use crate::peers::Peers;
use crate::storage::Cache;
use crate::unpoisoned::unpoisoned;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::{NodeId, SliceId};
use baton_proto::{BLOCK, Summed};
use std::collections::{BTreeMap, BTreeSet};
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

    /// Reads from this node if it has a good replica, and otherwise from the other nodes. If this node's replica is
    /// damaged, the next walk replaces it.
    pub(super) async fn get(&self, part: SlicePart) -> Result<Summed, SliceFault> {
        match self.get_from_one(&part).await {
            Ok(bytes) => Ok(bytes),
            Err(failures) => self.get_by_blocks(part, failures).await,
        }
    }

    /// Puts a part together from several damaged replicas, if each of its blocks is good in one of them.
    async fn get_by_blocks(&self, part: SlicePart, failures: Failures) -> Result<Summed, SliceFault> {
        if failures.damaged.len() < 2 {
            return Err(failures.gravest);
        }
        let (nodes, mut got) = (Vec::from_iter(failures.damaged.iter().copied()), Vec::new());
        // The last block comes first, because replicas that are too short count as damaged too.
        for (at, len) in blocks_of(part.at, part.len).rev() {
            match self.get_from_one(&SlicePart { id: part.id, at, len, nodes: nodes.clone() }).await {
                Ok(block) => got.push(block),
                Err(more) => return Err(failures.and(more).gravest),
            }
        }
        got.reverse();
        Summed::join(&got).ok_or(failures.gravest)
    }

    /// Reads all of a part from one replica. This node's own disk is asked first. While the disk does not answer, the
    /// other nodes are asked first. If the first answer takes long, both are asked.
    async fn get_from_one(&self, part: &SlicePart) -> Result<Summed, Failures> {
        if !self.may_read_own(part) {
            return self.get_from_others(part).await;
        }
        let own = async { self.own.get(part.clone()).await.map_err(|fault| Failures::of(self.me, fault)) };
        let others = self.get_from_others(part);
        if self.own.is_late() {
            one_then_both(others, own, || {}).await
        } else {
            one_then_both(own, others, || self.own.note_late()).await
        }
    }

    async fn get_from_others(&self, part: &SlicePart) -> Result<Summed, Failures> {
        let (mut others, mut asked, mut waiting) =
            (self.others(&part.nodes, SULK).into_iter(), JoinSet::new(), Vec::new());
        let mut failures = Failures::NONE;
        loop {
            if let Some(next) = others.next() {
                let get = self.peers.get_slice(next, part.clone());
                waiting.push(next);
                asked.spawn_on(async move { (next, get.await) }, &self.bulk);
            }
            match tokio::time::timeout(READ_PATIENCE, asked.join_next()).await {
                Ok(None) => return Err(failures),
                Ok(Some(Ok((_, Ok(bytes))))) => {
                    self.fetched.fetch_add(bytes.data().len() as u64, Ordering::Relaxed);
                    return Ok(bytes);
                }
                Ok(Some(Ok((from, Err(fault))))) => {
                    waiting.retain(|node| *node != from);
                    failures = failures.and(Failures::of(from, fault));
                }
                Ok(Some(Err(_))) => failures.gravest = SliceFault::Unreachable,
                Err(_) => self.note_slow(waiting.iter()),
            }
        }
    }

    /// Fetches a whole slice from other nodes, and stores it here, in the place of this node's old replica if there is
    /// one.
    pub(super) async fn replicate_here(&self, id: SliceId, len: u32, nodes: &[NodeId]) -> Result<(), SliceFault> {
        if self.own.is_full() && !self.own.contains(id) {
            return Err(SliceFault::Full);
        }
        let (whole, mut failures) = (SlicePart { id, at: 0, len, nodes: Vec::new() }, Failures::NONE);
        for from in self.others(nodes, REPAIR_SULK) {
            let asked = Instant::now();
            match self.peers.get_slice(from, whole.clone()).await {
                Ok(data) => return self.own.replace(id, data).await,
                Err(fault) => failures = failures.and(Failures::of(from, fault)),
            }
            if asked.elapsed() > READ_PATIENCE {
                self.note_slow([from].iter());
            }
        }
        if nodes.contains(&self.me) && self.own.contains(id) {
            failures.damaged.insert(self.me);
        }
        let joined = self.get_by_blocks(whole, failures).await?;
        self.own.replace(id, joined).await
    }
}

/// Cuts a range of a slice at the borders of its blocks. Returns the offset and the length of each piece.
fn blocks_of(at: u32, len: u32) -> impl DoubleEndedIterator<Item = (u32, u32)> {
    let (start, end) = (at as usize, at as usize + len as usize);
    (start / BLOCK..end.div_ceil(BLOCK)).map(move |block| {
        let piece = start.max(block * BLOCK)..end.min((block + 1) * BLOCK);
        (piece.start as u32, piece.len() as u32)
    })
}

/// Asks the second source if the first one fails or is late. If the first one is only late, the first good answer from
/// either counts.
async fn one_then_both(
    first: impl Future<Output = Result<Summed, Failures>>,
    second: impl Future<Output = Result<Summed, Failures>>,
    first_is_late: impl FnOnce(),
) -> Result<Summed, Failures> {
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
                    Err(fault) => return first.await.map_err(|other| other.and(fault)),
                },
            }
        }
    };
    second.await.map_err(|other| other.and(failed))
}

/// The faults of the replicas that were asked for a part.
struct Failures {
    /// The fault to report. An unreachable node outweighs all other faults, because it may come back. Damage outweighs
    /// absence.
    gravest: SliceFault,
    damaged: BTreeSet<NodeId>,
}

impl Failures {
    const NONE: Failures = Failures { gravest: SliceFault::Missing, damaged: BTreeSet::new() };

    fn of(node: NodeId, fault: SliceFault) -> Failures {
        Failures { gravest: fault, damaged: (fault == SliceFault::Damaged).then_some(node).into_iter().collect() }
    }

    fn and(self, more: Failures) -> Failures {
        let weight = |fault: &SliceFault| match fault {
            SliceFault::Missing => 0,
            SliceFault::Full => 1,
            SliceFault::Damaged => 2,
            SliceFault::Unreachable => 3,
        };
        let gravest = std::cmp::max_by_key(self.gravest, more.gravest, weight);
        Failures { gravest, damaged: &self.damaged | &more.damaged }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slices::testing::{SLICE, replicas_with};

    #[tokio::test]
    async fn a_node_that_goes_away_while_blocks_are_joined_is_no_proof_of_damage() {
        for fault in [SliceFault::Damaged, SliceFault::Unreachable] {
            let (_dir, _, replicas) = replicas_with(tokio::runtime::Handle::current(), move |from, part| {
                Err(if (from, part.len as usize) == (NodeId(2), BLOCK) { fault } else { SliceFault::Damaged })
            });
            let whole = SlicePart { id: SLICE, at: 0, len: 2 * BLOCK as u32, nodes: vec![NodeId(1), NodeId(2)] };
            assert_eq!(replicas.get(whole).await.err(), Some(fault));
        }
    }

    #[test]
    fn a_range_is_cut_only_at_the_borders_of_blocks() {
        let block = BLOCK as u32;
        assert_eq!(Vec::from_iter(blocks_of(block, block)), [(block, block)]);
        assert_eq!(Vec::from_iter(blocks_of(block - 1, block + 2)), [(block - 1, 1), (block, block), (2 * block, 1)]);
    }
}
