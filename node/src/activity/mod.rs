//! # The recent work of a node, for people
//!
//! ```text
//!   messages of mounts --> Meter: this second --tick--> the last ten minutes, the busiest mounts and files
//!   the table of locks ---------------------------tick--> the waiting requests, each with a holder and an age
//! ```
//!
//! Invariants:
//! * a node counts only the work of its own mounts, so the figures of all nodes add up to the cluster's;
//! * everything is bounded, lies in memory only, and decides nothing.

mod meter;
mod second;
mod waits;

pub use meter::Meter;
pub use second::Work;
pub(crate) use waits::LockWait;

use crate::events::Events;
use baton_core::meta::{Key, Value};
use baton_core::view::Reader;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most locks that are searched for waiting requests.
const LOCKS_MAX: usize = 10_000;

/// Ends the meter's seconds, for as long as the node runs.
pub(crate) async fn tick(meter: Arc<Meter>, reader: Reader, node: Events) {
    let mut began = Instant::now();
    while tokio::time::timeout(Duration::from_secs(1), node.closed()).await.is_err() {
        let reader = reader.clone();
        let read = move || (reader.with_state(|state| state.get(&Key::Volume)), reader.locks(LOCKS_MAX));
        let Ok((volume, locks)) = tokio::task::spawn_blocking(read).await else { return };
        let allocated = if let Ok(Some(Value::Volume(volume))) = volume { volume.allocated } else { 0 };
        let now = Instant::now();
        let waits = waits::among(&locks.unwrap_or_default().locks, &meter.waits(), now);
        meter.end_second(now - began, allocated, waits);
        began = now;
    }
}
