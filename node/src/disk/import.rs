//! Replaces this node's state with the whole state of another node.

use super::room::Room;
use super::state_slot::STATE_CACHE_BYTES;
use crate::storage::state::snapshot::{Import, Part};
use crate::storage::{Mark, RaftLog, State, StorageError};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The interval at which a wait for the next part checks whether the node ends.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The reason why the state of another node was not taken over.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotTaken {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{0}")]
    Giver(String),
    #[error("the disk has no room for a second state beside its own (see \"Full disk\" in docs/operations.md)")]
    NoRoom,
    #[error("the node ends")]
    Ending,
    /// Replacing the old state failed, and the new state may already be in place.
    #[error(transparent)]
    HalfTaken(StorageError),
}

/// The state with which a node continues after another node has sent its state.
pub(super) enum Taken {
    Given(State),
    /// The received state is not newer than the node's own state, which therefore stays.
    Own(Mark),
}

/// Writes the received state in the place of the node's own, if the received one is newer. `own` is the position of the
/// node's own state.
pub(super) fn import(
    parts: &Receiver<Result<Part, String>>,
    path: &Path,
    own: Mark,
    log: &RaftLog,
    room: &Room,
) -> Result<Taken, NotTaken> {
    let mut import = Import::begin(path)?;
    while let Some(part) = next_part(parts, room)? {
        // The sending node keeps its state frozen for the whole transfer, so this thread must not wait for room.
        if !room.is_there() {
            return Err(NotTaken::NoRoom);
        }
        if let Part::Start { applied, .. } = &part
            && applied.index <= own.index
        {
            return Ok(Taken::Own(own));
        }
        import.add(part)?;
    }
    let sealed = import.seal(Some(log.lasting_index()))?;
    sealed.take_its_place(STATE_CACHE_BYTES).map(Taken::Given).map_err(NotTaken::HalfTaken)
}

/// Waits for the next part. A transfer may take hours, so it does not hold up the node's end.
fn next_part(parts: &Receiver<Result<Part, String>>, room: &Room) -> Result<Option<Part>, NotTaken> {
    while !room.ends() {
        match parts.recv_timeout(LOOK_EVERY) {
            Ok(part) => return part.map(Some).map_err(NotTaken::Giver),
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    Err(NotTaken::Ending)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_node_that_ends_does_not_wait_for_the_rest_of_a_snapshot() {
        let ((_giver, parts), room) = (std::sync::mpsc::channel(), Room::new(".".into()));
        std::thread::scope(|scope| {
            scope.spawn(|| room.node_ends());
            assert_matches!(next_part(&parts, &room), Err(NotTaken::Ending));
        });
    }
}
