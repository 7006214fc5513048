//! The answer to `baton top`: the meter's figures, with paths in the place of inode numbers.

use crate::activity::{LockWait, Work};
use crate::handle::NodeHandle;
use baton_core::meta::changes::path_of;
use baton_core::node::Kept;
use baton_core::types::Ino;
use baton_proto::v1::{ActivityReply, Busy, Wait};

/// Makes the answer. This reads the state, and may wait for the disk.
pub(super) fn reply(node: &NodeHandle, kept: Vec<Kept>) -> ActivityReply {
    let path = |ino: Ino| {
        let path = node.reader().with_state(|state| path_of(state, ino)).ok()??;
        Some(String::from_utf8_lossy(&path).into_owned())
    };
    let busy = |id, path, Work { operations, written, .. }| Busy { id, path, operations, written };
    let for_lock = |LockWait { waiter, holder, since }| Wait {
        ino: waiter.ino.0,
        path: path(waiter.ino),
        ms: since.elapsed().as_millis() as u64,
        waiter: format!("process {} on {}", waiter.lock.pid, waiter.client),
        holder: format!("process {} on {}", holder.lock.pid, holder.client),
    };
    let for_copy = |kept: Kept| Wait {
        ino: kept.object.ino().0,
        path: path(kept.object.ino()),
        ms: kept.waits / 1000,
        waiter: format!("{} on {}", kept.command, kept.mount),
        holder: format!("the cache of {}", kept.keeper),
    };
    let recent = node.meter().recent();
    ActivityReply {
        samples: recent.samples.into(),
        mounts: recent.mounts.into_iter().map(|(session, work)| busy(session.0, None, work)).collect(),
        files: recent.files.into_iter().map(|(ino, work)| busy(ino.0, path(ino), work)).collect(),
        for_locks: node.meter().waits().into_iter().map(for_lock).collect(),
        for_copies: kept.into_iter().map(for_copy).collect(),
    }
}
