//! # Replicas: which nodes keep a slice of file data
//!
//! The functions here have no state of their own. From the list of nodes, the space on their disks and a slice's
//! record, every node computes the same result.

mod balance;
mod placement;
mod room;

pub use balance::{Shares, Takeover};
pub use placement::{
    Asking, enough_replicas, is_full, is_full_disk, misplaced, replicas_wanted, score, spare_replica, with_room,
};
pub(crate) use placement::{list_replica, missing, wants_replica};
pub use room::room_for_all;
