//! Sends a slice to the nodes that are to store it.

use super::backlogs::Request;
use super::replicas::{Replicas, Storing};
use crate::storage::Cache;
use baton_core::mount::SliceFault;
use baton_core::replicas::Asking;
use baton_core::types::{NodeId, SliceId};
use baton_proto::Summed;
use std::time::{Duration, Instant};

/// The times without an answer after which one more node is asked. The first applies while a slice has fewer than two
/// replicas, the second while only the third replica is missing. Earlier requests go on, because the link may only be
/// slow. The connection reports a lost node, and a node reports that its disk hangs.
const REPLICA_PATIENCE: Duration = Duration::from_secs(5);
const THIRD_REPLICA_PATIENCE: Duration = Duration::from_secs(1);
/// The time without an answer after which the other nodes are given up, once enough replicas are on disk. Repair makes
/// the missing replicas later.
const LAST_REPLICA_PATIENCE: Duration = Duration::from_millis(300);
/// Once a slice has two replicas, a further node is late only if it is this many times slower than those two.
/// Equal nodes on full links have differed by a factor of up to 6.4 (docs/decisions, detours).
const SLOWER_MAX: f64 = 8.0;

/// Stores a slice on the nodes of this list, until `enough` have it and the others fail or are late. Returns the nodes
/// that have it, and how many had no room.
pub(super) async fn put(
    replicas: &Replicas,
    id: SliceId,
    data: Summed,
    cache: Cache,
    Asking { order, at_once }: Asking,
    enough: usize,
) -> (Vec<NodeId>, usize) {
    let (spare, waiting, storing) = (order.into_iter(), Vec::new(), Storing::new());
    let mut putting = Putting { replicas, id, data, cache, spare, waiting, storing, pace: 0.0 };
    (0..at_once).for_each(|_| putting.ask_next());
    let (mut have, mut full) = (Vec::new(), 0);
    loop {
        let patience = match have.len() {
            have if have >= enough => LAST_REPLICA_PATIENCE,
            0 | 1 => REPLICA_PATIENCE,
            _ => THIRD_REPLICA_PATIENCE,
        };
        match tokio::time::timeout(patience, putting.next_answer()).await {
            Ok(None) => break,
            Ok(Some((node, Ok(())))) => have.push(node),
            Ok(Some((node, Err(fault)))) => {
                full += usize::from(fault == SliceFault::Full);
                tracing::debug!(slice = %id, %node, ?fault, "a replica did not take a slice");
                putting.ask_next();
            }
            Err(_) if have.len() >= 2 && putting.others_keep_up() => {}
            Err(_) => {
                replicas.note_slow(putting.waiting.iter().map(|request| &request.node));
                if have.len() >= enough {
                    break;
                }
                putting.ask_next();
            }
        }
    }
    replicas.let_finish(putting.storing, REPLICA_PATIENCE);
    (have, full)
}

struct Putting<'r> {
    replicas: &'r Replicas,
    id: SliceId,
    data: Summed,
    cache: Cache,
    /// Nodes that can still be asked.
    spare: std::vec::IntoIter<NodeId>,
    waiting: Vec<Request>,
    storing: Storing,
    /// The slowest pace among the nodes that have stored the slice.
    pace: f64,
}

impl Putting<'_> {
    fn ask_next(&mut self) {
        let Some(to) = self.spare.next() else { return };
        self.waiting.push(self.replicas.put(to, self.id, self.data.clone(), self.cache, &mut self.storing));
    }

    /// Whether the nodes that have not answered may only be working through their backlogs.
    fn others_keep_up(&self) -> bool {
        let keeps_up = |request: &Request| request.pace(Instant::now()) < SLOWER_MAX * self.pace;
        self.waiting.iter().all(|request| keeps_up(request) && !self.replicas.is_slow(request.node))
    }

    /// Returns the next answer, or `None` if no request is under way.
    async fn next_answer(&mut self) -> Option<(NodeId, Result<(), SliceFault>)> {
        loop {
            // A task that panicked is skipped: its panic was logged.
            if let Ok((node, outcome)) = self.storing.join_next().await? {
                let request = self.waiting.extract_if(.., |request| request.node == node).next();
                if let (Some(request), Ok(())) = (request, &outcome) {
                    self.pace = self.pace.max(request.pace(Instant::now()));
                }
                return Some((node, outcome));
            }
        }
    }
}
