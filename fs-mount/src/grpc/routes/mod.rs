//! # The choice of a node for each transfer
//!
//! Nearly all mounts work with the leader, but its one link must not carry all their file data. Any node takes a new
//! slice, and every replica serves reads. So a long transfer may take a *detour* past the mount's own node, its *home*.
//!
//! The mount measures each node's *pace*, in seconds for a byte, and gives a transfer to the node that should end it
//! first. A busy, slow or distant node so gets few transfers, and one on the mount's own machine gets nearly all reads.
//! A node without a recent pace gets one transfer at a time.
//!
//! The inputs are the leader's list of nodes, transfers and their ends. The outputs are routes, and addresses to dial.
//!
//! Invariants:
//! * a detour has an open connection, so no transfer waits for an address that the mount cannot reach;
//! * a detour goes to a node that the leader has offered a moment ago;
//! * a detour has a patience, which follows from the paces.

use crate::poison::unpoisoned;
use baton_core::types::NodeId;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The time for which a pace counts, an unused connection stays open, and a node is left alone after a failure.
const REMEMBERED: Duration = Duration::from_secs(30);
/// The time for which an offer counts. The next one is due after half a second.
const OFFER_LASTS: Duration = Duration::from_secs(3);
/// A read at a home without a replica counts this many times, because its bytes cross the leader's link in both ways.
const RELAYED: f64 = 4.0;
/// The cost of a request without any data, in bytes. It is about a millisecond of a gigabit link.
const OVERHEAD: u64 = 128 << 10;
/// A detour is late after this many times its expected time, and this time on top.
const SLACK: f64 = 3.0;
const PATIENCE: Duration = Duration::from_millis(300);
/// The most other nodes that take one mount's new slices.
/// Each sends a slice on twice, so two links already match the mount's.
const PRIMARIES_MAX: usize = 3;

#[derive(Clone, Copy)]
pub(super) enum Transfer<'t> {
    Put { len: usize },
    Get { len: usize, holders: &'t [NodeId] },
}

/// The nodes to which a mount may go.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Offer {
    pub(super) home: Option<NodeId>,
    /// Other nodes and their addresses. The first ones take new slices.
    pub(super) others: Vec<(NodeId, String)>,
    pub(super) take_puts: bool,
}

/// The routes of one mount. `C` is a connection.
pub(super) struct Routes<C> {
    home: Option<NodeId>,
    lanes: Lanes,
    others: Vec<Other<C>>,
    take_puts: bool,
}

/// A node that is on offer, or has been lately. Its paces outlast a gap in the offers.
struct Other<C> {
    node: NodeId,
    address: String,
    lanes: Lanes,
    offered_until: Instant,
    connection: Option<C>,
    /// The last time at which the node was dialled, was used, or has failed. It is not dialled soon after that.
    touched: Option<Instant>,
}

/// The transfers to a node, and those from it.
#[derive(Default)]
struct Lanes {
    puts: Arc<Mutex<Lane>>,
    gets: Arc<Mutex<Lane>>,
}

#[derive(Default)]
struct Lane {
    under_way: u64,
    /// The pace, and the time of its last measurement.
    measured: Option<(f64, Instant)>,
}

pub(super) struct Detour<C> {
    pub(super) node: NodeId,
    pub(super) connection: C,
    pub(super) patience: Duration,
}

/// A transfer that counts as under way until this value is dropped.
pub(super) struct UnderWay {
    lane: Arc<Mutex<Lane>>,
    weight: u64,
    /// The weight of the whole lane when this transfer had joined it.
    shared: u64,
    began: Instant,
}

impl<C: Clone> Routes<C> {
    pub(super) fn new() -> Routes<C> {
        Routes { home: None, lanes: Lanes::default(), others: Vec::new(), take_puts: false }
    }

    /// Takes a new list of nodes, and closes the connections that are unused.
    pub(super) fn offered(&mut self, Offer { home, others, take_puts }: Offer, now: Instant) {
        let mut before = std::mem::take(&mut self.others);
        for (node, address) in others {
            let known = before.extract_if(.., |other| (other.node, &other.address) == (node, &address)).next();
            let (lanes, connection, touched) = match known {
                Some(known) if !known.is_idle(now) => (known.lanes, known.connection, known.touched),
                _ => Default::default(),
            };
            self.others.push(Other { node, address, lanes, offered_until: now + OFFER_LASTS, connection, touched });
        }
        let absent = before.into_iter().filter(|other| !other.is_idle(now));
        self.others.extend(absent.map(|other| Other { offered_until: now, ..other }));
        (self.home, self.take_puts) = (home, take_puts);
    }

    /// Returns the nodes to dial now, because they could take transfers like this one.
    pub(super) fn dial_for(&mut self, transfer: Transfer<'_>, now: Instant) -> Vec<(NodeId, String)> {
        let due = self.candidates(transfer, now).filter(|other| other.connection.is_none() && other.is_idle(now));
        let dial = |other: &mut Other<C>| {
            other.touched = Some(now);
            (other.node, other.address.clone())
        };
        due.map(dial).collect()
    }

    /// Notes a new connection to a node, or a failure there.
    pub(super) fn set_connection(&mut self, node: NodeId, connection: Option<C>, now: Instant) {
        if let Some(other) = self.others.iter_mut().find(|other| other.node == node) {
            (other.connection, other.touched) = (connection, Some(now));
        }
    }

    /// Begins a transfer at another node, if that should end sooner than at home.
    pub(super) fn begin_detour(&mut self, transfer: Transfer<'_>, now: Instant) -> Option<(Detour<C>, UnderWay)> {
        let weight = transfer.weight();
        let (at_home, guess) = {
            let lane = self.lanes.lock(transfer);
            // Only the pace at home gives a first detour its patience.
            let (pace, _) = lane.measured?;
            (lane.rank(weight, now), pace * (lane.under_way + weight) as f64)
        };
        let is_relayed = !transfer.suits(self.home?);
        let at_home = at_home.map(|rank| if is_relayed { rank * RELAYED } else { rank });
        let open = self.candidates(transfer, now).filter(|other| other.connection.is_some());
        let ranked = open.filter_map(|other| {
            let rank = other.lanes.lock(transfer).rank(weight, now)?;
            at_home.is_none_or(|at_home| rank < at_home).then_some((rank, other))
        });
        let (_, best) = ranked.min_by(|(one, _), (other, _)| one.total_cmp(other))?;
        best.touched = Some(now);
        let expected = best.lanes.lock(transfer).expected(weight, now).unwrap_or(guess);
        let patience = PATIENCE + Duration::from_secs_f64(expected * SLACK);
        let detour = Detour { node: best.node, connection: best.connection.clone()?, patience };
        Some((detour, best.lanes.begin(transfer, now)))
    }

    pub(super) fn begin_at_home(&self, transfer: Transfer<'_>, now: Instant) -> UnderWay {
        self.lanes.begin(transfer, now)
    }

    fn candidates(&mut self, transfer: Transfer<'_>, now: Instant) -> impl Iterator<Item = &mut Other<C>> {
        let most = match transfer {
            Transfer::Put { .. } if self.take_puts => PRIMARIES_MAX,
            Transfer::Put { .. } => 0,
            Transfer::Get { holders, .. } => holders.len(),
        };
        self.others.iter_mut().filter(move |other| now < other.offered_until && transfer.suits(other.node)).take(most)
    }
}

impl<C> Other<C> {
    fn is_idle(&self, now: Instant) -> bool {
        self.touched.is_none_or(|touched| now >= touched + REMEMBERED)
    }
}

impl Transfer<'_> {
    pub(super) fn len(self) -> usize {
        let (Transfer::Put { len } | Transfer::Get { len, .. }) = self;
        len
    }

    fn weight(self) -> u64 {
        self.len() as u64 + OVERHEAD
    }

    fn suits(self, node: NodeId) -> bool {
        match self {
            Transfer::Put { .. } => true,
            Transfer::Get { holders, .. } => holders.contains(&node),
        }
    }
}

impl Lanes {
    fn of(&self, transfer: Transfer<'_>) -> &Arc<Mutex<Lane>> {
        match transfer {
            Transfer::Put { .. } => &self.puts,
            Transfer::Get { .. } => &self.gets,
        }
    }

    fn lock(&self, transfer: Transfer<'_>) -> MutexGuard<'_, Lane> {
        unpoisoned(self.of(transfer).lock())
    }

    fn begin(&self, transfer: Transfer<'_>, now: Instant) -> UnderWay {
        let (mut lane, weight) = (self.lock(transfer), transfer.weight());
        lane.under_way += weight;
        UnderWay { lane: self.of(transfer).clone(), weight, shared: lane.under_way, began: now }
    }
}

impl Lane {
    fn pace(&self, now: Instant) -> Option<f64> {
        self.measured.filter(|(_, at)| now < *at + REMEMBERED).map(|(pace, _)| pace)
    }

    /// Returns the seconds after which a new transfer should end.
    fn expected(&self, weight: u64, now: Instant) -> Option<f64> {
        Some(self.pace(now)? * (self.under_way + weight) as f64)
    }

    /// Returns the same, but a lane without a pace comes first while it is empty, and is left out otherwise.
    fn rank(&self, weight: u64, now: Instant) -> Option<f64> {
        self.expected(weight, now).or((self.under_way == 0).then_some(0.0))
    }
}

impl UnderWay {
    /// Ends a successful transfer, which makes a quarter of the lane's new pace.
    pub(super) fn arrived(self, now: Instant) {
        let (mut lane, own) = (unpoisoned(self.lane.lock()), self.pace(now));
        lane.measured = Some((lane.pace(now).map_or(own, |before| (3.0 * before + own) / 4.0), now));
    }

    /// Notes that the transfer is late. It counts as half done, and replaces the lane's pace.
    pub(super) fn note_late(&self, now: Instant) {
        unpoisoned(self.lane.lock()).measured = Some((2.0 * self.pace(now), now));
    }

    fn pace(&self, now: Instant) -> f64 {
        (now - self.began).as_secs_f64() / self.shared as f64
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        unpoisoned(self.lane.lock()).under_way -= self.weight;
    }
}

#[cfg(test)]
mod tests;
