//! Writes during which no replica was late.

use super::Cluster;
use std::time::Duration;

/// A node asks a late one last for this long, and does not warn of it again.
const ASKED_LAST_FOR: Duration = Duration::from_secs(3);
const ATTEMPTS: usize = 10;

/// Repeats `write` until no node warns of a late replica meanwhile, and returns that outcome. A write may wait only 0.3 s
/// for its last replica, so the nodes of new data are certain only if no disk stalls.
pub fn without_late_replicas<T>(cluster: &Cluster, mut write: impl FnMut() -> T) -> T {
    let warnings = || cluster.said().matches("answers slowly").count();
    for _ in 0..ATTEMPTS {
        let before = warnings();
        if before > 0 {
            std::thread::sleep(ASKED_LAST_FOR);
        }
        let outcome = write();
        if warnings() == before {
            return outcome;
        }
    }
    panic!("a replica was late in each of {ATTEMPTS} attempts");
}
