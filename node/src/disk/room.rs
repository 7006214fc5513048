//! A node with a full disk waits instead of ending. The node acknowledges nothing that it cannot write, and the other
//! nodes go on without it until there is room again.
//!
//! Long before a disk is full, file data goes to other nodes and growth is refused
//! ([`DISK_RESERVE`]). So only something other than Baton can fill a disk completely.
//! A failed append does no harm to the log, but a state store that once failed to write has to be reopened. So writes
//! to both stop while there is still some room, and go on as long as the node has [ballast](super::ballast) to drop.

use super::ballast::Ballast;
use crate::storage::{StorageError, prefills, space_of};
use baton_core::limits::{DISK_RESERVE, ROOM_TO_WORK_AHEAD};
use baton_core::types::Space;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Below this much free room, neither the log nor the state is written. One more file of the log takes half of this
/// room.
pub(crate) const ROOM_MIN: u64 = 64 << 20;
const LOOK_EVERY: Duration = Duration::from_millis(200);
const SAY_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Room {
    folder: PathBuf,
    /// Whether the node is ending, so that nobody waits for room any more.
    ends: Arc<AtomicBool>,
    ballast: Arc<Ballast>,
}

impl Room {
    pub(crate) fn new(folder: PathBuf) -> Room {
        Room { folder, ends: Arc::default(), ballast: Arc::default() }
    }

    pub(crate) fn node_ends(&self) {
        self.ends.store(true, Ordering::SeqCst);
    }

    pub(crate) fn free(&self) -> Option<u64> {
        space_of(&self.folder).ok().map(|space| space.free)
    }

    /// Returns the space that the node reports. Its ballast counts only as part of the reserve.
    pub(crate) fn space(&self) -> Option<Space> {
        let Space { total, free } = space_of(&self.folder).ok()?;
        let reserve = (free + self.ballast.bytes()).min(DISK_RESERVE - 1);
        Some(Space { total, free: free.max(reserve) })
    }

    /// Fills the ballast if the disk has enough room for mounts to work ahead.
    pub(crate) fn take_ballast(&self) {
        if prefills()
            && self.free() >= Some(ROOM_TO_WORK_AHEAD)
            && let Err(error) = self.ballast.fill(&self.folder)
        {
            tracing::debug!(%error, "this disk keeps no room for the node");
        }
    }

    /// Makes room from the ballast, if there is any. The pause lets the other program meet the full disk and end, or it
    /// would take this room too.
    fn drop_ballast(&self) {
        while self.ballast.bytes() > 0 && !self.is_there() {
            std::thread::sleep(LOOK_EVERY);
            if !self.is_there() && !self.ballast.free(ROOM_MIN) {
                return;
            }
        }
    }

    /// Whether there is room. If the free space cannot be read, the answer is yes, and the write itself will report the
    /// error.
    pub(crate) fn is_there(&self) -> bool {
        self.free().is_none_or(|free| free >= ROOM_MIN)
    }

    /// Waits until there is room or the node ends.
    pub(crate) fn wait(&self) {
        if self.is_there() {
            return;
        }
        self.drop_ballast();
        let mut said: Option<Instant> = None;
        while !self.ends() && !self.is_there() {
            if said.is_none_or(|at| at.elapsed() >= SAY_EVERY) {
                said = Some(Instant::now());
                tracing::error!(
                    folder = %self.folder.display(),
                    "the disk is full: this node writes nothing until {} MiB are free. The others go on without it",
                    ROOM_MIN >> 20
                );
            }
            std::thread::sleep(LOOK_EVERY);
        }
        if said.is_some() {
            tracing::info!("there is room on the disk again: this node goes on");
        }
    }

    /// Waits for room and runs `act`. If the disk was full after all, tries again until `act` succeeds or the node
    /// ends.
    pub(crate) fn insist<T>(&self, act: impl Fn() -> Result<T, StorageError>) -> Result<T, StorageError> {
        loop {
            self.wait();
            match act() {
                Err(error) if error.is_full() && !self.ends() => std::thread::sleep(LOOK_EVERY),
                outcome => return outcome,
            }
        }
    }

    pub(super) fn ends(&self) -> bool {
        self.ends.load(Ordering::SeqCst)
    }
}
