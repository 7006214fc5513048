//! The numbers by which the trace tells events apart.

use super::event::Event;
use baton_core::protocol::ToPeer;
use baton_core::session::{ToMount, ToNode};

/// Returns numbers for an event: one for its kind and its important fields, and one for its receiver.
pub(super) fn weigh(event: &Event) -> (u64, u64) {
    match event {
        Event::NodeTick(n, incarnation) => (1, (*n as u64) << 32 | incarnation),
        Event::NodeWake(n, incarnation) => (2, (*n as u64) << 32 | incarnation),
        Event::LogSynced(n, _) => (3, *n as u64),
        Event::StoreDone(n, _, at, _) => (4 + (at.0 << 8), *n as u64),
        Event::Checkpoint(n, _) => (5, *n as u64),
        Event::MemberDone(n, _) => (6, *n as u64),
        Event::FetchDone(n, _, from) => (7 + (from.0 << 8), *n as u64),
        Event::SlicesDropped(n, _, ids) => (8 + ((ids.len() as u64) << 8), *n as u64),
        Event::SliceReplicated(n, _, order) => (26 + (order.id.number << 8), *n as u64),
        Event::MergeOrdered(n, _, order) => (27 + (order.slice.number << 8), *n as u64),
        Event::MergeLooked(n, _, looked) => (28 + (looked.0.slice.number << 8), *n as u64),
        Event::Peer { from, to, message, .. } => (9 + (weigh_to_peer(message) << 8), (*from as u64) << 8 | *to as u64),
        Event::PeerLost(n, peer) => (10 + ((*peer as u64) << 8), *n as u64),
        Event::MountTick(m, _) => (11, *m as u64),
        Event::ToNode(conn, message) => (12 + (weigh_to_node(message) << 8), *conn),
        Event::ToMount(conn, message) => (13 + (weigh_to_mount(message) << 8), *conn),
        Event::NodeHearsBreak(conn) => (14, *conn),
        Event::MountHearsBreak(m, _, conn) => (15 + (conn << 8), *m as u64),
        Event::Connect(m, _) => (16, *m as u64),
        Event::PutArrives(m, _, call, ..) => (17 + (call.0 << 8), *m as u64),
        Event::PutDone(m, _, call, _, _) => (18 + (call.0 << 8), *m as u64),
        Event::ReplicaAsked { put, to, .. } => (29 + (put << 8), *to as u64),
        Event::SliceSynced { put, node, .. } => (30 + (put << 8), *node as u64),
        Event::ReplicaAnswered(put, node, _) => (31 + (put << 8), node.0),
        Event::ReplicaLate(put, _) => (32 + (put << 8), 0),
        Event::GetArrives(m, _, call, _) => (19 + (call.0 << 8), *m as u64),
        Event::GetDone(m, _, call, _) => (20 + (call.0 << 8), *m as u64),
        Event::Groups(m, _, call) => (21 + (call.0 << 8), *m as u64),
        Event::Signal(m, _, call) => (41 + (call.0 << 8), *m as u64),
        Event::Process(m, _, p) => (22 + ((*p as u64) << 8), *m as u64),
        Event::Fault(_) => (23, 0),
        Event::Forget(m, ..) => (24, *m as u64),
        Event::ForgetPages(m, _) => (33, *m as u64),
        Event::Reply(m, _, call, ..) => (25 + (call.0 << 8), *m as u64),
    }
}

/// Returns a number that distinguishes messages by their important fields.
fn weigh_to_peer(message: &ToPeer) -> u64 {
    let (kind, what) = match message {
        ToPeer::Raft(m) => {
            (1, m.term ^ m.index << 8 ^ m.commit << 20 ^ (m.entries.len() as u64) << 40 ^ (m.msg_type as u64) << 50)
        }
        ToPeer::Hello { fresh, member, reply, last, .. } => {
            (2, u64::from(*fresh) + 2 * u64::from(*member) + 4 * u64::from(*reply) + 8 * last)
        }
        ToPeer::Reclaim { session, inos } => (40, session.0 ^ (inos.len() as u64) << 32),
        ToPeer::Beat(beat) => (3, beat.term ^ beat.sent << 8),
        ToPeer::Promise { term, sent, .. } => (4, term ^ sent << 8),
        ToPeer::Commands(commands) => (5, commands.iter().map(|c| c.number ^ c.session.0 << 32).sum::<u64>()),
        ToPeer::Admitted { tree, commands } => {
            (16, tree.number ^ commands.iter().map(|c| c.number ^ c.session.0 << 32).sum::<u64>())
        }
        ToPeer::Tree { id, seats } => (17, id.number ^ id.term << 8 ^ (seats.len() as u64) << 40),
        ToPeer::Tokens { tree, parcel } => (18, tree.number ^ parcel.number << 8 ^ parcel.heard << 32),
        ToPeer::LeadOver { term, lasts, why: _ } => (22, term ^ lasts << 8),
        ToPeer::Parted { tree, neighbour } => (21, tree.number ^ neighbour.0 << 8),
        ToPeer::RenewNode { sent, .. } => (19, *sent),
        ToPeer::NodeLease { sent, lasts, .. } => (20, sent ^ lasts << 32),
        ToPeer::OpenSession { nonce, .. } => (6, nonce >> 8),
        ToPeer::Claim(session) => (23, session.0),
        ToPeer::Claimed { session, applied } => (24, session.0 ^ applied << 16),
        ToPeer::EndSession(session) => (7, session.0),
        ToPeer::Replicated { slice, .. } => (8, slice.number ^ slice.session.0 << 40),
        ToPeer::Access(order) => (40, order.revision),
        ToPeer::Spaces(spaces) => (25, spaces.len() as u64),
        ToPeer::Ask { id, .. } => (9, *id),
        ToPeer::Answer { id, reply } => (10, id.wrapping_mul(2) ^ u64::from(reply.is_some())),
        ToPeer::Replies(replies) => (11, replies.iter().map(|r| r.1 ^ r.0.0 << 32).sum::<u64>()),
        ToPeer::Again(sessions) => (12, sessions.len() as u64),
        ToPeer::Report { applied, .. } => (13, *applied),
        ToPeer::WhoHolds { round, inos } => (14, round ^ (inos.len() as u64) << 40),
        ToPeer::Holds { round, session, .. } => (15, round ^ session.0 << 40),
    };
    what.wrapping_mul(32).wrapping_add(kind)
}

fn weigh_to_node(message: &ToNode) -> u64 {
    match message {
        ToNode::Hello { nonce, .. } => 1 + (nonce >> 8 << 4),
        ToNode::Commands(commands) => 2 + commands.iter().map(|c| c.number << 4).sum::<u64>(),
        ToNode::Ask { id, .. } | ToNode::Guess { id, .. } => 3 + (id << 4),
        ToNode::Alive => 4,
        ToNode::Holds { round, .. } => 5 + (round << 4),
        ToNode::Goodbye => 6,
        ToNode::Uses { question, .. } => 11 + (question << 4),
        ToNode::Renew { sent } => 7 + (sent << 4),
        ToNode::GaveBack(objects) => 8 + ((objects.len() as u64) << 4),
        ToNode::Returned(objects) => 9 + ((objects.len() as u64) << 4),
        ToNode::Keep { objects, .. } => 12 + ((objects.len() as u64) << 4),
        ToNode::Empty => 10,
    }
}

fn weigh_to_mount(message: &ToMount) -> u64 {
    match message {
        ToMount::Welcome { session, last, .. } => 1 + (session.0 << 40) + (last << 4),
        ToMount::Gone { session } => 2 + (session.0 << 4),
        ToMount::Replies(replies) => 3 + replies.iter().map(|r| r.0 << 4).sum::<u64>(),
        ToMount::Copies(left) => {
            11 + left.iter().map(|(number, facts)| (number << 4) + ((facts.len() as u64) << 40)).sum::<u64>()
        }
        ToMount::Answer { id, facts, .. } => 4 + (id << 4) + ((facts.len() as u64) << 40),
        ToMount::Kept { objects, .. } => 13 + ((objects.len() as u64) << 4),
        ToMount::Again => 5,
        ToMount::WhoHolds { round, .. } => 6 + (round << 4),
        ToMount::WhoUses { question, .. } => 12 + (question << 4),
        ToMount::LockCame { ticket } => 7 + (ticket << 4),
        ToMount::Lease { sent, lasts, .. } => 8 + ((sent ^ lasts << 20) << 4),
        ToMount::LocksBroken { ino } => 10 + (ino.0 << 4),
        ToMount::Reclaim(inos) => 15 + ((inos.len() as u64) << 4),
        ToMount::Recall(objects) => 9 + ((objects.len() as u64) << 4),
    }
}
