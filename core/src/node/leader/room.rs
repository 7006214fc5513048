//! Whether the cluster has room for what an operation adds.

use crate::limits::DISK_RESERVE;
use crate::meta::ops::{Fallocate, FallocateHow};
use crate::meta::{Key, Op, Store, Value};
use crate::node::here::Here;
use crate::node::reports::RECENT_US;
use crate::replicas::is_full_disk;
use crate::types::{Errno, NodeId};
use crate::view::disks_together;

/// The most bytes that one command may reserve, and that all files together may have reserved. Commands that are on
/// their way when `COUNTED_MAX` is reached still fit into the 64 bits of the counter.
const RESERVED_MAX: u64 = 1 << 50;
const COUNTED_MAX: u64 = 1 << 62;

/// Returns the error with which the leader refuses a mount's operation, if it does. The leader refuses operations that
/// only the cluster itself may use, growth while the disks are full, and reservations beyond all room. `since`: when
/// this node became the leader.
pub(super) fn denied(op: &Op, since: u64, here: &Here) -> Option<Errno> {
    // A program was told that a replayed change has succeeded, so it may use most of the reserve.
    let reserve = if op.is_replay() { DISK_RESERVE / 4 } else { DISK_RESERVE };
    let op = op.plain();
    if matches!(op, Op::Reap(_) | Op::Settle(_) | Op::PlaceSlice(_) | Op::Merge(_) | Op::BreakLocks(_)) {
        return Some(Errno::EPERM);
    }
    (op.grows() && is_full(reserve, &stored_on(op), since, here) || is_beyond_all_room(op, here))
        .then_some(Errno::ENOSPC)
}

/// Whether an operation reserves more bytes than there will ever be. Reserved bytes take no room on a disk, but are
/// counted in 64 bits.
fn is_beyond_all_room(op: &Op, here: &Here) -> bool {
    let Op::Fallocate(Fallocate { len, how: FallocateHow::Allocate | FallocateHow::ZeroRange, .. }) = op else {
        return false;
    };
    let view = here.state.read();
    let room = disks_together(&view).total;
    let counted = match view.get(&Key::Volume) {
        Ok(Some(Value::Volume(volume))) => volume.allocated,
        _ => 0,
    };
    *len > RESERVED_MAX || room > 0 && *len > room || counted > COUNTED_MAX
}

/// Returns the nodes that have just stored the data of an operation's writes.
fn stored_on(op: &Op) -> Vec<NodeId> {
    op.slices().flat_map(|slice| &slice.nodes).copied().collect()
}

/// Whether a voter's disk is full and those voters that are reachable and have room are no majority. As long as they
/// are a majority, the cluster can do without a node whose disk is full. `answered`: nodes that have just answered a
/// mount. A node that comes back does that before it reports its space to the leader.
fn is_full(reserve: u64, answered: &[NodeId], since: u64, here: &Here) -> bool {
    let (now, voters) = (here.mono(), here.consensus.voters());
    let is_full = |node: &NodeId| {
        here.reports.space_of(*node, now).is_some_and(|space| is_full_disk(&space) && space.free < reserve)
    };
    // A new leader has not heard from all nodes yet, so it counts all of them as reachable.
    let waits = now < since + RECENT_US;
    let reports = |node: &NodeId| here.reports.space_of(*node, now).is_some();
    let is_there = |node: &NodeId| *node == here.me() || waits || answered.contains(node) || reports(node);
    let has_room = |node: &&NodeId| !is_full(node) && is_there(node);
    voters.iter().any(is_full) && voters.iter().filter(has_room).count() <= voters.len() / 2
}
