//! # The difference between a slow node and a full link
//!
//! A primary sends each slice to two nodes over its one link. If that link is full, TCP shares it unevenly, and nearly
//! all slices wait for one of the two. That node is late by the clock, although it is as fast as the other one.
//!
//! So a request is judged by its *pace*: its time, divided by its node's backlog at its start and by all that has left
//! the backlog since. A node that works so gains time, and a silent one gains none from requests that only queue up.

use crate::unpoisoned::unpoisoned;
use baton_core::types::NodeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

#[derive(Default)]
pub(super) struct Backlogs(Mutex<BTreeMap<NodeId, Arc<Mutex<Backlog>>>>);

/// The bytes of the requests to one node for which somebody waits, and of all that have ended.
#[derive(Clone, Copy, Default)]
struct Backlog {
    waiting: u64,
    ended: u64,
}

/// A request to store a slice, which counts in its node's backlog until it is dropped.
pub(super) struct Request {
    pub(super) node: NodeId,
    backlog: Arc<Mutex<Backlog>>,
    len: u64,
    began: Instant,
    /// The backlog when this request had joined it.
    at_start: Backlog,
}

impl Backlogs {
    pub(super) fn begin(&self, node: NodeId, len: usize, now: Instant) -> Request {
        let (backlog, len) = (unpoisoned(self.0.lock()).entry(node).or_default().clone(), len as u64);
        let at_start = {
            let mut backlog = unpoisoned(backlog.lock());
            backlog.waiting += len;
            *backlog
        };
        Request { node, backlog, len, began: now, at_start }
    }
}

impl Request {
    /// Returns the seconds for each byte, if the request ends now.
    pub(super) fn pace(&self, now: Instant) -> f64 {
        let ended_since = unpoisoned(self.backlog.lock()).ended - self.at_start.ended;
        (now - self.began).as_secs_f64() / (self.at_start.waiting + ended_since).max(1) as f64
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let mut backlog = unpoisoned(self.backlog.lock());
        backlog.waiting -= self.len;
        backlog.ended += self.len;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_node_gains_time_from_earlier_requests_and_from_those_that_end() {
        let (backlogs, now) = (Backlogs::default(), Instant::now());
        let begin = |node, len| backlogs.begin(NodeId(node), len, now);
        drop(begin(1, 100));
        let (_earlier, _elsewhere, request, later) = (begin(1, 1), begin(2, 100), begin(1, 3), begin(1, 4));
        assert_eq!(request.pace(now + Duration::from_secs(16)), 4.0);
        drop(later);
        assert_eq!(request.pace(now + Duration::from_secs(16)), 2.0);
    }
}
