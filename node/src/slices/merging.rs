//! Merges small writes into slices, on orders of the leader's machine: reads the bytes from the state, and stores them
//! as a slice.

use super::Slices;
use crate::events::{Event, Events};
use baton_core::node::Input;
use baton_core::upkeep::{Looked, MergeOrder, Merged};
use baton_core::view::Reader;
use baton_proto::Summed;
use std::sync::Arc;

/// Carries out an order, and reports the outcome to the machine. Must run on a runtime on which work may block.
pub(crate) async fn merge(order: MergeOrder, reader: Reader, slices: Arc<Slices>, events: Events) {
    let slice = order.slice;
    let merged = merged(order, reader, slices).await;
    let _stopped = events.send(Event::Input(Input::Looked { slice, merged }));
}

async fn merged(order: MergeOrder, reader: Reader, slices: Arc<Slices>) -> Merged {
    let (id, wanted) = (order.slice, order.clone());
    let looked = tokio::task::spawn_blocking(move || reader.look_for_run(&wanted)).await;
    let Ok(Ok(Looked { run, next })) = looked else { return Merged::Failed };
    let Some(run) = run else { return Merged::Looked { merge: None, next } };
    // The replicas of a failed merge stay until a later one succeeds.
    if !slices.has_room_for_all_replicas() {
        return Merged::Failed;
    }
    match slices.put(id, Summed::new(run.bytes.clone()), Some(run.ino)).await {
        // The bytes are in the state so far, and all nodes have the state. In a slice with too few replicas, they would
        // be easier to lose.
        Ok(nodes) if nodes.len() < slices.replicas_wanted_now() => Merged::Failed,
        Ok(nodes) => {
            tracing::debug!(slice = %id, ino = %run.ino, offset = run.offset, len = run.bytes.len(), "small writes were stored as a slice");
            Merged::Looked { merge: Some(order.merge(&run, nodes)), next }
        }
        Err(fault) => {
            tracing::debug!(slice = %id, ?fault, "small writes could not be stored as a slice");
            Merged::Failed
        }
    }
}
