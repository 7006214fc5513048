//! Everything that one principal's connections to this node share: the quotas, and the bytes that may be fetched.
//!
//! A slice does not say which files it is in. So a principal may fetch only those bytes of slices that this node has
//! lately shown it in a layout, for which the machine has checked the rights. Any other part counts as missing. An
//! honest mount then asks for the layout again, as it does when a slice has been replaced.

use super::quota::Quota;
use crate::service::outgoing::Budget;
use crate::unpoisoned::unpoisoned;
use baton_core::limits::SLICE_MAX;
use baton_core::meta::{Answer, PieceSource};
use baton_core::session::{Reply, ToMount};
use baton_core::types::{Principal, Rights, SliceId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;

/// The number of parts that are remembered at least: those of eight of the longest layouts, in less than a megabyte.
const SHOWN_MIN: u64 = 16_384;
/// A larger quota remembers one part for so many of its bytes, which takes a twentieth of it at most.
const QUOTA_OF_SHOWN: u64 = 2_048;
/// A session has its own stream, and may watch the tree. It has a connection for each of the two, one for slices, and
/// one with which it looks for a better node. The spare ones are for those that are just being closed.
const STREAMS_OF_SESSION: usize = 2;
const CONNECTIONS_OF_SESSION: usize = 4;
const SPARE: usize = 4;

type Part = (SliceId, u32, u64);

pub(crate) struct Account {
    pub(crate) who: Principal,
    pub(crate) rights: Rights,
    pub(super) connections: Arc<Semaphore>,
    pub(super) streams: Arc<Semaphore>,
    pub(super) requests: Arc<Semaphore>,
    pub(crate) answers: Arc<Budget>,
    /// The parts that were shown last, and those before them.
    shown: Mutex<[BTreeSet<Part>; 2]>,
}

/// Returns the most requests under way. Each counts as a whole slice, because a put does not name its size beforehand.
fn requests_of(rights: &Rights) -> u64 {
    (rights.bytes() / 2 / SLICE_MAX as u64).min(rights.requests.into())
}

impl Account {
    pub(super) fn new(who: Principal, rights: Rights) -> Account {
        let for_sessions = |each| Arc::new(Semaphore::new(rights.sessions as usize * each + SPARE));
        let (connections, streams) = (for_sessions(CONNECTIONS_OF_SESSION), for_sessions(STREAMS_OF_SESSION));
        let (requests, answers) = (Arc::new(Semaphore::new(requests_of(&rights) as usize)), Budget::of(&rights));
        Account { who, rights, connections, streams, requests, answers, shown: Mutex::default() }
    }

    /// Returns the quota that bounds the requests under way.
    pub(super) fn quota_of_requests(&self) -> Quota {
        if requests_of(&self.rights) < self.rights.requests.into() { Quota::Bytes } else { Quota::Requests }
    }

    /// Notes the parts of slices in a message that is about to be sent.
    pub(crate) fn show(&self, message: &ToMount) {
        let ToMount::Answer { reply: Reply::Done(Answer::Layout(layout)), .. } = message else { return };
        let [last, before] = &mut *unpoisoned(self.shown.lock());
        if last.len() as u64 >= SHOWN_MIN.max(self.rights.bytes() / QUOTA_OF_SHOWN) {
            *before = std::mem::take(last);
        }
        for piece in &layout.pieces {
            if let PieceSource::Slice { id, at, .. } = piece.source {
                last.insert((id, at, piece.len));
            }
        }
    }

    /// Whether these bytes lie within one part that was shown.
    pub(crate) fn was_shown(&self, id: SliceId, at: u32, len: u32) -> bool {
        let end = u64::from(at) + u64::from(len);
        let covers = |&(_, from, shown): &Part| end <= u64::from(from) + shown;
        unpoisoned(self.shown.lock()).iter().any(|parts| parts.range((id, 0, 0)..=(id, at, u64::MAX)).rev().any(covers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::{Layout, Piece};
    use baton_core::types::{SessionId, Version};

    fn slice(number: u64) -> SliceId {
        SliceId { session: SessionId(1), number }
    }

    /// Shows the layouts for a read of 1 MiB, in which every 128 bytes have an overwrite.
    fn show_read(account: &Account, number: u64) {
        let source = |at| PieceSource::Slice { id: slice(number), at, nodes: Vec::new() };
        let pieces = Vec::from_iter((0..1 << 20).step_by(128).map(|at| Piece { len: 120, source: source(at) }));
        for pieces in pieces.chunks(1_024) {
            let layout = Layout { size: 0, content: Version::default(), pieces: pieces.to_vec() };
            account.show(&ToMount::Answer { id: 0, reply: Reply::Done(Answer::Layout(layout)), facts: Vec::new() });
        }
    }

    #[test]
    fn the_parts_of_sixteen_reads_of_a_finely_patched_file_are_remembered_but_not_for_ever() {
        let account = Account::new(Principal::default(), Rights::USUAL);
        (0..16).for_each(|number| show_read(&account, number));
        assert!(account.was_shown(slice(0), 0, 120) && !account.was_shown(slice(0), 0, 121));
        (16..33).for_each(|number| show_read(&account, number));
        assert!(!account.was_shown(slice(0), 0, 120));
    }
}
