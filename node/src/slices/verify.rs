//! Reads this node's replicas back from its disk, for an operator who wants to know whether they are good.

use super::replicas::Replicas;
use crate::disk::OwnSlices;
use baton_core::meta::{Fault, Key, Value};
use baton_core::mount::SliceFault;
use baton_core::types::{NodeId, SessionId, SliceId};
use baton_core::view::Reader;

/// The most slices that one answer covers, of up to 4 MiB each.
const VERIFY_STEP: usize = 32;

/// The result of reading a replica back from the disk.
pub(crate) struct VerifiedReplica {
    pub(crate) id: SliceId,
    pub(crate) checksum: Result<u32, SliceFault>,
    pub(crate) mended: bool,
}

/// Reads the replicas that this node should have back from its disk, beginning after slice `verified`. If there may be
/// more, also returns the slice after which to continue.
pub(super) async fn verify(
    me: NodeId,
    reader: &Reader,
    own: &OwnSlices,
    replicas: &Replicas,
    verified: SliceId,
    mend: bool,
) -> Result<(Vec<VerifiedReplica>, Option<SliceId>), Fault> {
    let from = SliceId { number: verified.number.saturating_add(1), ..verified };
    let found = reader.with_state(|state| state.range(&Key::Slice(from), &Key::Session(SessionId(0)), VERIFY_STEP))?;
    let full = found.len() == VERIFY_STEP;
    let last = found.last().and_then(|(key, _)| if let Key::Slice(id) = key { Some(*id) } else { None });
    let mut read_back = Vec::new();
    for (key, value) in found {
        let (Key::Slice(id), Value::Slice(info)) = (key, value) else { continue };
        if !info.nodes.contains(&me) {
            continue;
        }
        // Programs go on meanwhile, so a slice may have been freed or moved since it was listed.
        let is_still_here = || {
            let now = reader.with_state(|state| state.get(&Key::Slice(id)))?;
            Ok::<_, Fault>(matches!(now, Some(Value::Slice(now)) if now.nodes.contains(&me)))
        };
        let mut replica = VerifiedReplica { id, checksum: own.checksum(id, info.len).await, mended: false };
        // A disk that does not answer may have a good replica, so it gets no new one to write.
        if replica.checksum.is_err() && mend && !own.is_busy() && is_still_here()? {
            replica.mended = replicas.replicate_here(id, info.len, &info.nodes).await.is_ok();
            replica.checksum = own.checksum(id, info.len).await;
        }
        if replica.checksum.is_ok() || is_still_here()? {
            read_back.push(replica);
        }
    }
    Ok((read_back, last.filter(|_| full)))
}
