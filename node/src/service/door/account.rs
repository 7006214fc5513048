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
const SHOWN_MIN: usize = 16_384;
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
        if last.len() >= SHOWN_MIN {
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
