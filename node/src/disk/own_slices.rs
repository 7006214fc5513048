//! Access to this node's own slices that does not wait for a hanging disk.
//!
//! A thread that waits for a hanging disk is blocked until the disk answers, and cannot be interrupted. So only a few
//! requests run at a time, fewer than there are threads. A request that gets no permit within [`PERMIT_PATIENCE`] fails
//! as if this node were unreachable, and its caller tries another node. So a hanging disk gets no more requests until
//! it has answered one.
//!
//! Readers give up sooner: see [`Slices::get`](crate::slices::Slices::get).

use super::room::Room;
use crate::storage::slices::{Buffer, ScrubPosition, Scrubbed, Stats};
use crate::storage::{Cache, SliceError, SliceStore};
use crate::unpoisoned::unpoisoned;
use baton_core::limits::DISK_RESERVE;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::SliceId;
use baton_proto::Summed;
use baton_proto::checksum::crc32c;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Threads for slices, and for other work that waits for a disk.
pub const BULK_THREADS: usize = 48;
/// The most reads in flight at once, and the most writes. The limits are high enough to keep a disk busy,
/// and low enough that a hanging disk leaves some threads for other work.
const READS_MAX: usize = 16;
const WRITES_MAX: usize = 16;
const _: () = assert!(READS_MAX + WRITES_MAX < BULK_THREADS);
/// The longest time that a request waits for its permit, and then for the disk. The node with the disk measures the
/// time, so that a slow link between two nodes does not count as a slow disk.
const PERMIT_PATIENCE: Duration = Duration::from_secs(5);
const DISK_PATIENCE: Duration = Duration::from_secs(5);
/// The time after which a waiting reader also asks other nodes. A working disk needs less time for a slice, even during
/// a sync, and an unnecessary request to a near node costs little.
pub(crate) const OWN_PATIENCE: Duration = Duration::from_millis(300);
/// The time for which a replica, or this node's own disk, is not asked first after it failed to answer in time.
pub(crate) const SULK: Duration = Duration::from_secs(3);

/// The number of freed slices that are remembered. A replica is some seconds late at most.
const FREED_MAX: usize = 16_384;

pub(crate) struct OwnSlices {
    store: Arc<SliceStore>,
    room: Room,
    bulk: tokio::runtime::Handle,
    reads: Permits,
    writes: Permits,
    /// Deletions run one at a time. The file system locks a segment for each, and the other threads would spin meanwhile.
    deletions: Permits,
    /// The slices that files have given up most recently.
    freed: Arc<Mutex<VecDeque<SliceId>>>,
    /// The time at which a reader last gave up waiting for the disk.
    late: Mutex<Option<Instant>>,
    /// The time at which the disk last answered any request. A busy disk still answers, a hanging one does not.
    answered: Arc<Mutex<Instant>>,
}

type Permits = Arc<Semaphore>;

impl OwnSlices {
    pub(crate) fn new(store: Arc<SliceStore>, room: Room, bulk: tokio::runtime::Handle) -> OwnSlices {
        let permits = |max| Arc::new(Semaphore::new(max));
        let answered = Arc::new(Mutex::new(Instant::now()));
        OwnSlices {
            store,
            room,
            bulk,
            reads: permits(READS_MAX),
            writes: permits(WRITES_MAX),
            deletions: permits(1),
            freed: Arc::default(),
            late: Mutex::default(),
            answered,
        }
    }

    pub(crate) fn contains(&self, id: SliceId) -> bool {
        self.store.contains(id)
    }

    /// Whether the slice is here and was not found damaged.
    pub(crate) fn is_good(&self, id: SliceId) -> bool {
        self.store.is_good(id)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.store.has_failed()
    }

    pub(crate) fn ids(&self) -> Vec<SliceId> {
        self.store.ids()
    }

    pub(crate) fn stats(&self) -> Stats {
        self.store.stats()
    }

    /// Reads from the page cache, on this thread. A miss starts a read, so nothing is tried while the disk is late.
    pub(crate) fn get_cached(&self, part: &SlicePart) -> Option<Summed> {
        if self.is_late() { None } else { self.store.get_cached(part.id, part.at, part.len) }
    }

    pub(crate) async fn get(&self, part: SlicePart) -> Result<Summed, SliceFault> {
        let get =
            move |store: &SliceStore, _: &Room| store.get(part.id, part.at, part.len).map_err(|error| fault_of(&error));
        self.act(&self.reads, get).await
    }

    /// Returns the checksum of a whole slice, read back from the disk. A disk that does not answer counts as busy afterwards.
    pub(crate) async fn checksum(&self, id: SliceId, len: u32) -> Result<u32, SliceFault> {
        let sum = move |store: &SliceStore, _: &Room| {
            let whole = store.read_back(id, len).map_err(|error| fault_of(&error))?;
            Ok(crc32c(whole.data()))
        };
        let checksum = self.act(&self.reads, sum).await;
        if checksum == Err(SliceFault::Unreachable) {
            self.note_late();
        }
        checksum
    }

    pub(crate) fn memory_for(&self, len: usize) -> Option<Buffer> {
        self.store.memory_for(len)
    }

    pub(crate) async fn put(&self, id: SliceId, data: Summed, cache: Cache) -> Result<(), SliceFault> {
        let put = move |store: &SliceStore, room: &Room| {
            refuse_if_full(room)?;
            store.put(id, &data, cache).map_err(|error| fault_of(&error))
        };
        self.write(id, put).await
    }

    /// Stores a good replica, in the place of this node's old one if there is one.
    pub(crate) async fn replace(&self, id: SliceId, data: Summed) -> Result<(), SliceFault> {
        self.write(id, move |store, _| store.replace(id, &data).map_err(|error| fault_of(&error))).await
    }

    /// Stores a replica with `write`, and deletes it again if its slice was freed before or meanwhile.
    async fn write(
        &self,
        id: SliceId,
        write: impl FnOnce(&SliceStore, &Room) -> Result<(), SliceFault> + Send + 'static,
    ) -> Result<(), SliceFault> {
        let freed = self.freed.clone();
        let write_unless_freed = move |store: &SliceStore, room: &Room| {
            write(store, room)?;
            if !unpoisoned(freed.lock()).contains(&id) {
                return Ok(());
            }
            store.delete(id);
            Err(SliceFault::Missing)
        };
        self.act(&self.writes, write_unless_freed).await
    }

    /// Deletes slices that no file will ever need again. A write does not wait for a slow node, so a replica may still
    /// be on its way here, and nothing else would delete it before its writer's session ends.
    pub(crate) async fn free(&self, ids: Vec<SliceId>) {
        {
            let mut freed = unpoisoned(self.freed.lock());
            freed.extend(&ids);
            let too_many = freed.len().saturating_sub(FREED_MAX);
            freed.drain(..too_many);
        }
        self.delete(ids).await;
    }

    /// Deletes slices. Waits for a permit without a time limit, because nobody would repeat the request.
    pub(crate) async fn delete(&self, ids: Vec<SliceId>) {
        let Ok(permit) = self.deletions.clone().acquire_owned().await else { return };
        let store = self.store.clone();
        let delete = move || {
            let _permit = permit;
            ids.into_iter().for_each(|id| store.delete(id));
        };
        let _panicked = self.bulk.spawn_blocking(delete).await;
    }

    /// Returns the position of some slice, at which a scrub may begin.
    pub(crate) fn anywhere(&self) -> ScrubPosition {
        self.store.anywhere()
    }

    /// Reads some of the stored slices back from the disk. A slice that turns out to be damaged no longer counts as a
    /// good replica. Returns `None` if the scrub itself has failed.
    pub(crate) async fn scrub(&self, from: ScrubPosition, bytes: u64) -> Option<Scrubbed> {
        let store = self.store.clone();
        self.bulk.spawn_blocking(move || store.scrub(from, bytes)).await.ok()?.ok()
    }

    /// Whether a new replica would be refused for lack of room.
    pub(crate) fn is_full(&self) -> bool {
        refuse_if_full(&self.room).is_err()
    }

    /// Notes that a reader has waited too long for the disk. Does nothing if the disk answered other requests
    /// meanwhile, because the disk is only busy then.
    pub(crate) fn note_late(&self) {
        if unpoisoned(self.answered.lock()).elapsed() < OWN_PATIENCE {
            return;
        }
        let before = unpoisoned(self.late.lock()).replace(Instant::now());
        if before.is_none_or(|at| at.elapsed() > 2 * SULK) {
            tracing::warn!("this node's disk does not answer: slices are read from other nodes for now");
        }
    }

    /// Whether a read would have to wait for the disk.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_late() || self.reads.available_permits() == 0
    }

    pub(crate) fn is_late(&self) -> bool {
        unpoisoned(self.late.lock()).is_some_and(|at| at.elapsed() < SULK)
    }

    /// Waits for a permit, and runs `act` on a thread of its own. If the caller gives up, the thread keeps the permit
    /// until the disk has answered.
    async fn act<T: Send + 'static>(
        &self,
        permits: &Permits,
        act: impl FnOnce(&SliceStore, &Room) -> Result<T, SliceFault> + Send + 'static,
    ) -> Result<T, SliceFault> {
        let permit = tokio::time::timeout(PERMIT_PATIENCE, permits.clone().acquire_owned()).await;
        let Ok(Ok(permit)) = permit else { return Err(SliceFault::Unreachable) };
        let (store, room, answered) = (self.store.clone(), self.room.clone(), self.answered.clone());
        let acting = self.bulk.spawn_blocking(move || {
            let _permit = permit;
            let outcome = act(&store, &room);
            *unpoisoned(answered.lock()) = Instant::now();
            outcome
        });
        let acted = tokio::time::timeout(DISK_PATIENCE, acting).await;
        acted.map_or(Err(SliceFault::Unreachable), |acted| acted.unwrap_or(Err(SliceFault::Unreachable)))
    }
}

/// Refuses file data when only the reserve is left, which is for the log, the state and deletions.
fn refuse_if_full(room: &Room) -> Result<(), SliceFault> {
    if room.free().is_some_and(|free| free < DISK_RESERVE) { Err(SliceFault::Full) } else { Ok(()) }
}

fn fault_of(error: &SliceError) -> SliceFault {
    match error {
        SliceError::Missing { .. } => SliceFault::Missing,
        SliceError::Full { .. } => SliceFault::Full,
        SliceError::Damaged { .. } => SliceFault::Damaged, // logged when it was found
        SliceError::OutOfRange { .. } | SliceError::Taken { .. } => {
            tracing::error!("{error}");
            SliceFault::Damaged
        }
        SliceError::Length { .. } | SliceError::Changed { .. } | SliceError::Io { .. } | SliceError::Failed { .. } => {
            tracing::error!("{error}");
            SliceFault::Unreachable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::SessionId;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::channel;
    use tokio::task::JoinSet;

    #[tokio::test]
    async fn a_replica_that_comes_after_its_slice_was_freed_does_not_stay() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(SliceStore::open(dir.path()).unwrap().0);
        let own = OwnSlices::new(store, Room::new(dir.path().to_owned()), tokio::runtime::Handle::current());
        let [late, repaired, moved] = [1, 2, 3].map(|number| SliceId { session: SessionId(1), number });
        own.free(vec![late, repaired]).await;
        own.delete(vec![moved]).await;
        let data = || Summed::new("x".into());
        assert_eq!(own.put(late, data(), Cache::Keep).await, Err(SliceFault::Missing));
        assert_eq!(own.replace(repaired, data()).await, Err(SliceFault::Missing));
        assert_eq!(own.replace(moved, data()).await, Ok(()));
        assert_eq!(own.ids(), [moved]);
    }

    #[test]
    fn a_disk_that_hangs_keeps_few_threads_and_is_asked_again_when_one_is_back() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SliceStore::open(dir.path()).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let own = OwnSlices::new(Arc::new(store), Room::new(dir.path().to_owned()), runtime.handle().clone());
        let own = Arc::new(own);
        let began = Arc::new(AtomicUsize::new(0));
        let (let_one_go, gate) = channel::<()>();
        let gate = Arc::new(Mutex::new(gate));
        let read = || {
            let (own, began, gate) = (own.clone(), began.clone(), gate.clone());
            async move {
                let hang = move |_: &SliceStore, _: &Room| {
                    began.fetch_add(1, Ordering::SeqCst);
                    gate.lock().unwrap().recv().map_err(|_| SliceFault::Damaged)
                };
                own.act(&own.reads, hang).await
            }
        };
        runtime.block_on(async {
            let mut given_up = JoinSet::new();
            (0..3 * READS_MAX).for_each(|_| drop(given_up.spawn(read())));
            while began.load(Ordering::SeqCst) < READS_MAX {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            // No caller waits for these reads any more, but the disk still has them.
            given_up.shutdown().await;
            assert_eq!(began.load(Ordering::SeqCst), READS_MAX);
            assert_eq!(read().await, Err(SliceFault::Unreachable), "no permit");
            assert_eq!(
                own.put(SliceId { session: SessionId(1), number: 1 }, Summed::new("x".into()), Cache::Keep).await,
                Ok(())
            );
            let_one_go.send(()).unwrap();
            let again = tokio::spawn(read());
            (0..READS_MAX).for_each(|_| let_one_go.send(()).unwrap());
            assert_eq!(again.await.unwrap(), Ok(()));
        });
        assert_eq!(began.load(Ordering::SeqCst), READS_MAX + 1);
    }
}
