//! The node's own disk. One thread writes the log, and replies wait for its writes. Another thread writes the state,
//! and nothing waits for its writes. Slices have a bounded number of other threads ([`OwnSlices`]), so that a hanging
//! disk cannot block all threads.

mod ballast;
mod compaction;
mod import;
mod log_thread;
mod own_slices;
mod room;
mod state_slot;
mod store_thread;

use crate::events::{Event, Events};
use crate::storage::state::snapshot::Part;
use crate::storage::{Mark, RaftLog, State, StorageError};
use baton_core::node::{LogWrite, Unneeded};
use baton_core::view::Changes;
pub(crate) use compaction::shrink_if_short;
use log_thread::{LogThread, disk_write};
pub use own_slices::BULK_THREADS;
pub(crate) use own_slices::{OWN_PATIENCE, OwnSlices, SULK};
pub(crate) use room::{ROOM_MIN, Room};
pub(crate) use state_slot::{STATE_CACHE_BYTES, StateSlot};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use store_thread::{StoreJob, StoreThread};

pub(crate) struct Disk {
    log: Arc<RaftLog>,
    log_jobs: Sender<LogWrite>,
    /// The number of unfinished writes that were handed to the log thread. While there are any, later writes have to
    /// queue after them.
    log_busy: Arc<AtomicUsize>,
    store_jobs: Sender<StoreJob>,
    state: Arc<StateSlot>,
    room: Room,
    threads: Vec<JoinHandle<()>>,
}

impl Disk {
    pub(crate) fn start(
        log: RaftLog,
        state: Arc<StateSlot>,
        state_path: PathBuf,
        room: Room,
        events: Events,
    ) -> io::Result<Disk> {
        let log = Arc::new(log);
        let (log_jobs, log_queue) = channel();
        let (store_jobs, store_queue) = channel();
        let log_busy = Arc::new(AtomicUsize::new(0));
        let log_thread =
            LogThread { log: log.clone(), busy: log_busy.clone(), room: room.clone(), events: events.clone() };
        let store_thread = StoreThread::new(log.clone(), state.clone(), state_path, room.clone(), events.clone());
        let spawn = |name: &str, work: Box<dyn FnOnce() + Send>| {
            let events = events.clone();
            std::thread::Builder::new().name(name.into()).spawn(move || or_the_node_ends(&events, work))
        };
        let threads = vec![
            spawn("baton-log", Box::new(move || log_thread.run(&log_queue)))?,
            spawn("baton-store", Box::new(move || store_thread.run(&store_queue)))?,
        ];
        Ok(Disk { log, log_jobs, log_busy, store_jobs, state, room, threads })
    }

    /// Writes and syncs at once, on this thread, if no write is queued and there is room. Returns whether the write is
    /// on the disk.
    pub(crate) fn write_log_now(&self, write: &LogWrite) -> Result<bool, StorageError> {
        if self.log_busy.load(Ordering::Acquire) > 0 || !self.room.is_there() {
            return Ok(false);
        }
        match self.log.append(&disk_write(write), true) {
            Err(error) if error.is_full() => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// Queues a write; [`Input::Persisted`](baton_core::node::Input::Persisted) says when it is on the disk.
    pub(crate) fn queue_log(&self, write: LogWrite) {
        self.log_busy.fetch_add(1, Ordering::AcqRel);
        let _stopped = self.log_jobs.send(write);
    }

    pub(crate) fn store(&self, index: u64, term: u64, changes: Changes, soon: bool) {
        let _stopped = self.store_jobs.send(StoreJob::Apply { to: Mark { index, term }, changes, soon });
    }

    pub(crate) fn free(&self, unneeded: Unneeded) {
        let _stopped = self.store_jobs.send(StoreJob::Free(unneeded));
    }

    pub(crate) fn room(&self) -> &Room {
        &self.room
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.state.get()
    }

    /// Whether the state store has failed to write. Such a store answers no more queries, though its data is not
    /// damaged.
    pub(crate) fn state_failed(&self) -> bool {
        self.state.get().has_failed()
    }

    /// Returns the reason why the state cannot be read, if another build can read the state.
    pub(crate) fn state_of_another_build(&self) -> Option<StorageError> {
        self.state.get().of_another_build()
    }

    pub(crate) fn compact(&self, index: u64, term: u64) {
        let _stopped = self.store_jobs.send(StoreJob::Compact(Mark { index, term }));
    }

    pub(crate) fn import(&self, parts: Receiver<Result<Part, String>>) {
        let _stopped = self.store_jobs.send(StoreJob::Import(parts));
    }

    /// Waits until both threads have finished their queued work and made a last checkpoint.
    pub(crate) fn stop(self) {
        self.room.node_ends();
        let _stopped = self.store_jobs.send(StoreJob::Stop);
        drop(self.log_jobs);
        for thread in self.threads {
            let _panicked = thread.join();
        }
    }
}

/// Runs a disk thread's work, and ends the node if the work panics. Without that thread, the node could remain leader
/// but would never write again.
fn or_the_node_ends(events: &Events, work: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(work)).is_err() {
        tracing::error!("a thread that serves the disk panicked: this node ends, and has to be started again");
        let _stopped = events.send(Event::Stop);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_nobody_serves_any_more_ends_the_node() {
        let (events, mut told) = tokio::sync::mpsc::unbounded_channel();
        or_the_node_ends(&events, || {});
        assert!(told.try_recv().is_err(), "it came to its end");
        or_the_node_ends(&events, || panic!("as the engine does where a sync fails"));
        assert!(matches!(told.try_recv(), Ok(Event::Stop)));
    }
}
