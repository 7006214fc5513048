//! Stores slices here, replicates them to other nodes, and reads them from any node that has a good replica.
//!
//! The node that receives a slice is its primary: it stores the slice, has the other replicas store it at the same
//! time, and answers when all have it on disk. If some nodes cannot be reached, the primary continues with the others,
//! as long as there are enough ([`enough_replicas`]). The slice's list of nodes is then too short, and [`Repair`] makes
//! the missing replicas later.
//!
//! Transfers between two nodes have no time limit, because the link may be slow. But no transfer waits forever: a
//! silent connection is given up (`baton_proto::connection`), and a node with a hanging disk returns an error
//! (`disk::own_slices`).

mod backlogs;
mod found;
mod merging;
mod put;
mod repair;
mod replicas;
mod scrub;
#[cfg(test)]
mod testing;
mod verify;

use crate::disk::OwnSlices;
use crate::peers::Peers;
use crate::storage::slices::{Cache, Stats};
use crate::unpoisoned::unpoisoned;
use baton_core::meta::{Fault, Key, Placement, Store, Value};
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::replicas::{Asking, enough_replicas, is_full, is_full_disk, replicas_wanted, score, with_room};
use baton_core::types::{Ino, Members, NodeId, Principal, Rule, SessionId, SliceId, Space};
use baton_core::upkeep::Survey;
use baton_core::view::Reader;
use baton_proto::Summed;
pub(crate) use found::Found;
pub(crate) use merging::merge;
pub(crate) use repair::Repair;
use replicas::Replicas;
pub(crate) use scrub::scrub;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, RwLock};
pub(crate) use verify::VerifiedReplica;

/// The number of slices that are looked up together.
const LOOK_STEP: usize = 1024;
/// The size up to which a file's new slices stay in this node's page cache.
const CACHED_FILE_MAX: u64 = 32 * 1024 * 1024;

pub struct Slices {
    me: NodeId,
    members: RwLock<Members>,
    reader: Reader,
    own: Arc<OwnSlices>,
    replicas: Replicas,
    found: Mutex<Option<Found>>,
    /// Replicas that are probably not needed here.
    spare: Mutex<BTreeSet<SliceId>>,
}

impl Slices {
    /// `bulk` is the runtime on which slices travel.
    pub(crate) fn new(
        me: NodeId,
        members: Members,
        reader: Reader,
        own: Arc<OwnSlices>,
        peers: Arc<dyn Peers>,
        bulk: tokio::runtime::Handle,
    ) -> Slices {
        let replicas = Replicas::new(me, own.clone(), peers, bulk);
        let members = RwLock::new(members);
        Slices { me, members, reader, own, replicas, found: Mutex::default(), spare: Mutex::default() }
    }

    /// Stores a slice of this file on as many nodes as it should have. Returns the nodes that have the slice.
    pub async fn put(&self, id: SliceId, data: Summed, file: Option<Ino>) -> Result<Vec<NodeId>, SliceFault> {
        let members = self.members();
        let (nodes, spaces) = (members.staying(), self.reader.spaces());
        let enough = enough_replicas(nodes.len());
        // Do not begin if this cannot succeed, because replicas that were made stay for as long as the session lives.
        if no_room(&members, &spaces) {
            return Err(SliceFault::Full);
        }
        let scores = |node| spaces.get(&node).map_or(0, |space| score(id, node, *space));
        let rule = self.rule_for(file).map(|rule| with_room(&rule, &spaces));
        let asking = Asking::of(self.me, &members, rule.as_ref(), |node| self.replicas.is_slow(node), scores);
        let (mut have, full) = put::put(&self.replicas, id, data, self.cache_for(file), asking, enough).await;
        if have.len() >= enough {
            have.sort_by_key(|node| (*node != self.me, *node));
            return Ok(have);
        }
        Err(if is_full(nodes.len(), full) { SliceFault::Full } else { SliceFault::Unreachable })
    }

    /// Chooses whether a file's new bytes stay in memory. Its next reader is usually at this node, but a large file would
    /// push everything else out.
    fn cache_for(&self, file: Option<Ino>) -> Cache {
        match file.map(|file| self.reader.with_state(|state| state.get(&Key::Inode(file)))) {
            Some(Ok(Some(Value::Inode(file)))) if file.size > CACHED_FILE_MAX => Cache::Bypass,
            _ => Cache::Keep,
        }
    }

    /// Returns the placement rule for a file's new bytes. If the rule cannot be read now, the bytes are placed as
    /// without a rule, and move later.
    fn rule_for(&self, file: Option<Ino>) -> Option<Rule> {
        self.reader.with_state(|state| Placement::load(state).ok()?.of_file(state, file?).ok()?.cloned())
    }

    /// Whether a slice is of one of this principal's sessions, and in no file yet. Later, other bytes under its name
    /// could land on a node without a replica, and change a file that has gone to somebody else.
    pub(crate) fn is_open_to(&self, who: Principal, id: SliceId) -> bool {
        self.reader.access().owner(id.session) == who
            && self.reader.with_state(|state| state.get(&Key::Slice(id))) == Ok(None)
    }

    /// Returns how many replicas a slice should have now, while some nodes may be away.
    pub(crate) fn replicas_wanted_now(&self) -> usize {
        let members = self.members();
        replicas_wanted(members.staying().len()).min(members.keeping().len())
    }

    pub(crate) fn has_room_for_all_replicas(&self) -> bool {
        let spaces = self.reader.spaces();
        let has_room = |node: &&NodeId| !spaces.get(node).is_some_and(is_full_disk);
        self.members().keeping().iter().filter(has_room).count() >= self.replicas_wanted_now()
    }

    pub(crate) fn last_found(&self) -> Option<Found> {
        unpoisoned(self.found.lock()).clone()
    }

    fn members(&self) -> Members {
        unpoisoned(self.members.read()).clone()
    }

    pub(crate) fn set_members(&self, members: Members) {
        *unpoisoned(self.members.write()) = members;
    }

    pub(crate) fn note_found(&self, survey: Survey, now: u64) {
        let mut found = unpoisoned(self.found.lock());
        found.get_or_insert_default().look(survey, now);
    }

    /// Reads this node's own replica on this thread, if the page cache has it.
    pub fn get_cached(&self, part: &SlicePart) -> Option<Summed> {
        if self.replicas.may_read_own(part) { self.own.get_cached(part) } else { None }
    }

    /// Reads from this node if it has a good replica, and otherwise from the other nodes.
    pub async fn get(&self, mut part: SlicePart) -> Result<Summed, SliceFault> {
        // Readers wait for a node that is unreachable, and a removed one never comes back.
        let removed = part.nodes.extract_if(.., |node| unpoisoned(self.members.read()).was_removed(*node)).count();
        if removed > 0 && part.nodes.is_empty() {
            return Err(SliceFault::Missing);
        }
        self.replicas.get(part).await
    }

    /// Returns the number of slices and bytes that are stored on this node.
    pub(crate) fn stats(&self) -> Stats {
        self.own.stats()
    }

    /// Returns the number of bytes that this node has fetched from other nodes for its own readers.
    pub(crate) fn fetched_bytes(&self) -> u64 {
        self.replicas.fetched_bytes()
    }

    /// Notes as spare the slices that this node should have according to the state before a snapshot, but not according
    /// to the state after it. Nothing else tells the node which slices were dropped in between.
    pub(crate) fn note_what_went(&self, before: &impl Store, after: &impl Store) {
        let keeps = |value: &Value| matches!(value, Value::Slice(info) if info.nodes.contains(&self.me));
        let mut from = SliceId { session: SessionId(0), number: 0 };
        while let Ok(step) = before.range(&Key::Slice(from), &Key::Session(SessionId(0)), LOOK_STEP)
            && let Some((Key::Slice(last), _)) = step.last()
        {
            from = SliceId { number: last.number + 1, ..*last };
            for (key, _) in step.iter().filter(|(_, value)| keeps(value)) {
                let (Key::Slice(id), Ok(now)) = (key, after.get(key)) else { continue };
                if !now.as_ref().is_some_and(keeps) {
                    self.note_spare(*id);
                }
            }
        }
    }

    /// Makes the next walk check whether this replica is still needed here.
    pub(crate) fn note_spare(&self, id: SliceId) {
        unpoisoned(self.spare.lock()).insert(id);
    }

    pub(crate) fn take_spare(&self) -> BTreeSet<SliceId> {
        std::mem::take(&mut *unpoisoned(self.spare.lock()))
    }

    /// Reads the replicas that this node should have back from its disk, beginning after slice `last`. If there may be
    /// more, also returns the slice after which to continue.
    pub(crate) async fn verify(
        &self,
        last: SliceId,
        mend: bool,
    ) -> Result<(Vec<VerifiedReplica>, Option<SliceId>), Fault> {
        verify::verify(self.me, &self.reader, &self.own, &self.replicas, last, mend).await
    }
}

/// Whether a slice cannot be stored because of full disks. Either it would get too few replicas, or the command that
/// follows it would be refused, because the voters with room are no majority.
fn no_room(members: &Members, spaces: &BTreeMap<NodeId, Space>) -> bool {
    let full = |nodes: &[NodeId]| nodes.iter().filter(|node| spaces.get(node).is_some_and(is_full_disk)).count();
    let (staying, voters) = (members.staying(), members.voters());
    let (all, no_room) = (voters.len(), full(&voters));
    is_full(staying.len(), full(&staying)) || no_room > 0 && all - no_room <= all / 2
}
