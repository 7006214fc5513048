//! Gives the unused room of the state's file back to a disk that is short of it. Deletions alone do not make the file
//! smaller.
//!
//! A running node copies the state to a new file, which needs room beside the old one. So it does that while the copy
//! still fits. A node that starts moves the pages within the file, which needs hardly any room.

use super::room::{ROOM_MIN, Room};
use crate::storage::{State, StorageError};
use baton_core::limits::DISK_RESERVE;

/// A disk is short of room if less than this is free.
const ROOM_SHORT: u64 = 4 * DISK_RESERVE;
/// The least number of bytes that a compaction has to save.
const WORTH_GETTING: u64 = 16 << 20;

/// The way in which a running node can get the unused room back.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Compaction {
    NotDue,
    ByCopy,
    ByRestart,
}

impl Compaction {
    /// Decides by the size of the file, the bytes of its keys and values, and the free room on its disk.
    pub(super) fn of(file: u64, used: u64, free: u64) -> Compaction {
        let copy = largest_size(used);
        if file < 2 * usual_size(used) + WORTH_GETTING || free >= copy + ROOM_SHORT {
            Compaction::NotDue
        } else if free >= copy + 2 * ROOM_MIN {
            Compaction::ByCopy
        } else if free < ROOM_SHORT {
            Compaction::ByRestart
        } else {
            // A restart would not shrink the file yet.
            Compaction::NotDue
        }
    }
}

/// Estimates the usual size of a new file for this many bytes of keys and values.
fn usual_size(used: u64) -> u64 {
    used + used / 2
}

/// Estimates the room that such a file may need. Short files take whole pages, which may be half empty.
fn largest_size(used: u64) -> u64 {
    2 * used
}

/// Shrinks a state that was just opened, if its disk is short of room and may still be written to.
pub(crate) fn shrink_if_short(state: State, room: &Room) -> Result<State, StorageError> {
    let (before, used) = state.size()?;
    let is_short = room.free().is_some_and(|free| (ROOM_MIN..ROOM_SHORT).contains(&free));
    if !is_short || before < usual_size(used) + WORTH_GETTING {
        return Ok(state);
    }
    let state = state.shrunk()?;
    let (after, _) = state.size()?;
    tracing::info!("compacted the state from {} to {} MiB", before >> 20, after >> 20);
    Ok(state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_of_any_size_is_copied_while_the_copy_fits() {
        let in_mib = |file: u64, used: u64, free: u64| Compaction::of(file << 20, used << 20, free << 20);
        for used in [10, 600, 20_000] {
            let (file, copy) = (10 * used, 2 * used);
            let by_free_room =
                [copy + 1_024, copy + 1_023, copy + 128, (copy + 127).min(1_023)].map(|free| in_mib(file, used, free));
            assert_eq!(
                by_free_room,
                [Compaction::NotDue, Compaction::ByCopy, Compaction::ByCopy, Compaction::ByRestart]
            );
            assert_eq!(in_mib(3 * used, used, copy + 128), Compaction::NotDue, "too little to gain");
        }
        assert_eq!(in_mib(200_000, 20_000, 1_024), Compaction::NotDue, "the disk is not short of room yet");
    }
}
