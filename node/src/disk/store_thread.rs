//! The thread that writes the state. Nothing waits for these writes.

use super::compaction::Compaction;
use super::import::{NotTaken, Taken, import};
use super::room::Room;
use super::state_slot::{STATE_CACHE_BYTES, StateSlot};
use crate::events::{Event, Events};
use crate::storage::state::snapshot::Part;
use crate::storage::{Mark, RaftLog, State, StorageError};
use baton_core::node::{Input, Unneeded};
use baton_core::view::Changes;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// A checkpoint is made after this many changes, or when changes have waited this long. More checkpoints cost more
/// writing; fewer leave more log to read at a start.
const CHECKPOINT_CHANGES: usize = 50_000;
const CHECKPOINT_AFTER: Duration = Duration::from_secs(5);
/// The interval at which the store thread checks whether the state's file should be smaller.
const LOOK_FOR_ROOM: Duration = Duration::from_secs(10);
/// The pause after a copy of the state that did not fit.
const COPY_AGAIN: Duration = Duration::from_secs(600);

pub(super) enum StoreJob {
    Apply {
        to: Mark,
        changes: Changes,
        soon: bool,
    },
    /// Memory to free on this thread, so that the node's own thread does not lose time with that.
    Free(Unneeded),
    Compact(Mark),
    /// A whole state from another node, part by part.
    Import(Receiver<Result<Part, String>>),
    Stop,
}

pub(super) struct StoreThread {
    log: Arc<RaftLog>,
    state: Arc<StateSlot>,
    state_path: PathBuf,
    room: Room,
    events: Events,
    /// The changes since the last checkpoint, whether a checkpoint is wanted at once, and since when the oldest change
    /// waits.
    dirty: usize,
    soon: bool,
    since: Option<Instant>,
    /// The time at which this thread next checks whether the state's file could be smaller.
    looks_at: Instant,
    /// The time at which the last copy of the state did not fit.
    copy_failed: Option<Instant>,
    has_asked_for_restart: bool,
}

impl StoreThread {
    pub(super) fn new(
        log: Arc<RaftLog>,
        state: Arc<StateSlot>,
        state_path: PathBuf,
        room: Room,
        events: Events,
    ) -> StoreThread {
        StoreThread {
            log,
            state,
            state_path,
            room,
            events,
            dirty: 0,
            soon: false,
            since: None,
            looks_at: Instant::now() + LOOK_FOR_ROOM,
            copy_failed: None,
            has_asked_for_restart: false,
        }
    }

    pub(super) fn run(mut self, queue: &Receiver<StoreJob>) {
        loop {
            let job = match queue.recv_timeout(Duration::from_secs(1)) {
                Ok(job) => Some(job),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => Some(StoreJob::Stop),
            };
            let stop = matches!(job, Some(StoreJob::Stop));
            let outcome = job.map_or(Ok(()), |job| self.carry_out(job)).and_then(|()| self.checkpoint_if_due(stop));
            let outcome = outcome.and_then(|()| self.make_room_if_short());
            if let Err(error) = outcome {
                tracing::error!("{error}");
                self.tell(Event::Stop);
                return;
            }
            if stop {
                return;
            }
        }
    }

    fn tell(&self, event: Event) {
        let _stopped = self.events.send(event);
    }

    fn carry_out(&mut self, job: StoreJob) -> Result<(), StorageError> {
        match job {
            StoreJob::Apply { to, changes, soon } => {
                self.soon |= soon;
                let state = self.state.get();
                // Changes that were queued before a snapshot may be older than the snapshot.
                if to.index > state.applied().index {
                    self.room.wait();
                    state.apply(to, changes.iter())?;
                    self.dirty += changes.weight() + 1;
                    self.since.get_or_insert_with(Instant::now);
                }
                self.tell(Event::Input(Input::Stored(to.index)));
            }
            StoreJob::Free(unneeded) => drop(unneeded),
            StoreJob::Compact(to) => {
                self.room.wait();
                self.log.compact_to(to)?;
            }
            StoreJob::Import(parts) => {
                let got = self.import(&parts);
                let got = match got {
                    Ok(at) => Some((at.index, at.term)),
                    Err(NotTaken::Storage(error) | NotTaken::HalfTaken(error)) if error.is_for_another_build() => {
                        self.tell(Event::AnotherBuild(error));
                        return Ok(());
                    }
                    Err(NotTaken::HalfTaken(error)) => return Err(error),
                    Err(NotTaken::Ending) => None,
                    Err(why) => {
                        tracing::warn!("cannot take over the state of another node: {why}. It is tried again");
                        None
                    }
                };
                self.tell(Event::Input(Input::SnapshotFetched(got)));
            }
            StoreJob::Stop => {}
        }
        Ok(())
    }

    /// Takes over the state of another node, if that state is newer. Returns the position of this node's state after
    /// that.
    fn import(&mut self, parts: &Receiver<Result<Part, String>>) -> Result<Mark, NotTaken> {
        let before = self.state.get();
        match import(parts, &self.state_path, before.applied(), &self.log, &self.room)? {
            Taken::Own(applied) => Ok(applied),
            Taken::Given(state) => {
                let applied = self.goes_on_with(state);
                self.tell(Event::Overtaken(before));
                Ok(applied)
            }
        }
    }

    /// Replaces the node's state with this one, which is already durable.
    fn goes_on_with(&mut self, state: State) -> Mark {
        let applied = state.applied();
        self.state.set(state);
        self.dirty = 0;
        self.since = None;
        applied
    }

    /// Compacts the state's file if the disk is short of room, and takes ballast again if it has plenty.
    fn make_room_if_short(&mut self) -> Result<(), StorageError> {
        if Instant::now() < self.looks_at {
            return Ok(());
        }
        self.looks_at = Instant::now() + LOOK_FOR_ROOM;
        self.room.take_ballast();
        let Some(free) = self.room.free() else { return Ok(()) };
        let state = self.state.get();
        let (file, used) = state.size()?;
        let sizes = format!("{} MiB on the disk for {} MiB", file >> 20, used >> 20);
        match Compaction::of(file, used, free) {
            Compaction::ByCopy if self.copy_failed.is_some_and(|at| at.elapsed() < COPY_AGAIN) => {}
            Compaction::ByCopy => match state.copied(|| self.room.is_there()) {
                Err(error) if error.is_full() => {
                    self.copy_failed = Some(Instant::now());
                    tracing::warn!("the state takes {sizes}, and the disk had no room for a smaller copy");
                }
                // Any later error stops the node, even a full disk: the copy may have replaced the old file already.
                copy => {
                    let applied = self.goes_on_with(copy?.take_its_place(STATE_CACHE_BYTES)?);
                    self.tell(Event::Input(Input::Checkpointed(applied.index)));
                    tracing::info!("compacted the state, which took {sizes}");
                }
            },
            Compaction::ByRestart if !self.has_asked_for_restart => {
                self.has_asked_for_restart = true;
                tracing::warn!(
                    "the state takes {sizes}, and there is no room for a copy. Restart this node to get the rest back"
                );
            }
            Compaction::ByRestart | Compaction::NotDue => {}
        }
        Ok(())
    }

    fn checkpoint_if_due(&mut self, now: bool) -> Result<(), StorageError> {
        let now = now || std::mem::take(&mut self.soon);
        let old = self.since.is_some_and(|since| since.elapsed() >= CHECKPOINT_AFTER);
        if self.dirty > 0 && (now || old || self.dirty >= CHECKPOINT_CHANGES) {
            self.room.wait();
            let mark = self.state.get().checkpoint()?;
            self.dirty = 0;
            self.since = None;
            self.tell(Event::Input(Input::Checkpointed(mark.index)));
        }
        Ok(())
    }
}
