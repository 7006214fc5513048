//! Refusals by other nodes that end this process, because it cannot be the node that it was started as.

use crate::events::Event;
use crate::peers::identity::Identity;
use baton_core::types::NodeId;
use baton_proto::Refusal;

/// Returns the event that ends this node, if the refusal requires that. `was_there` says whether the peer was reached
/// before.
pub(super) fn end(reason: Refusal, peer: NodeId, identity: &Identity, address: &str, was_there: bool) -> Option<Event> {
    let me = identity.me();
    match reason {
        Refusal::Removed => Some(Event::Removed),
        Refusal::WrongCluster if identity.refused_by(peer) => Some(Event::Misplaced(
            "most of the other nodes belong to another cluster: this data folder is not theirs. Start this node with the \
             folder that belongs to it, or with an empty one"
                .into(),
        )),
        // A peer that was reached before may come back to its address, because host names can change for a while.
        Refusal::Itself if !was_there => Some(Event::Misplaced(format!(
            "this machine is node {peer}'s: its address {address} leads to this node, which was started as node {me}. Start it \
             with --id {peer}, or correct the address"
        ))),
        _ => None,
    }
}

/// Returns the event that ends this node because another process with its number takes part.
pub(super) fn doubled(me: NodeId) -> Event {
    Event::Misplaced(format!(
        "another process is node {me}, and this one ends: if both took part, acknowledged changes would be lost. If this \
         machine was cloned or its data folder copied, start it with an empty folder and --join: it becomes a node of its \
         own. If the other one is the copy, stop that first, and start this one again"
    ))
}
