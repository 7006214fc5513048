//! Stores, fetches and caches a mount's slices. They travel on connections of their own: see [`Carrier`].

use super::cache::Parts;
use super::carrier::Carrier;
use crate::link::{OnParts, OnPlaced};
use crate::poison::unpoisoned;
use crate::prefetched::{Claim, Prefetched};
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::{Ino, SliceId};
use baton_proto::{PutSlice, Summed};
use bytes::Bytes;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

/// The most slices that are sent at once. More would only take the disks' time from other mounts' slices.
const PUTS_MAX: usize = 16;
/// The most parts that one read fetches at once.
const GETS_MAX: usize = 128;
/// The longest pause for each [`GETS_MAX`] parts before a read begins again. A node remembers only so many parts that it
/// has shown to a guest. Reads that all asked again at once would push each other's parts out for ever.
const BACKOFF_MS: u64 = 20;
/// The most parts that are fetched ahead at once: half of the requests that a guest may have by default.
const PREFETCHES_MAX: usize = 16;
/// The most parts that wait for their readers: enough for two readers of files whose slices are of the smallest size.
const PREFETCHED_MAX: usize = 256;
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// A part smaller than this is copied out of its receive buffer. Otherwise the small part would keep the whole buffer
/// in memory.
const RECEIVED_WITH: usize = 16 << 10;

/// A part that a read needs, and its bytes if they are fetched ahead.
type Wanted = (Option<Claim>, SlicePart);

pub(super) struct Slices {
    bulk: Arc<Bulk>,
    puts: Arc<Semaphore>,
    prefetches: Arc<Semaphore>,
    cache: Parts,
    prefetched: Arc<Mutex<Prefetched>>,
    runtime: Handle,
}

impl Slices {
    /// `cache_bytes` is the most memory that cached and prefetched parts may take.
    pub(super) fn new(bulk: Arc<Bulk>, cache_bytes: u64, runtime: Handle) -> Slices {
        let cache = Parts::new(cache_bytes / 4 * 3);
        let prefetched = Arc::new(Mutex::new(Prefetched::new(PREFETCHED_MAX, cache_bytes / 4)));
        runtime.spawn(sweep(prefetched.clone()));
        let [puts, prefetches] = [PUTS_MAX, PREFETCHES_MAX].map(|max| Arc::new(Semaphore::new(max)));
        Slices { bulk, puts, prefetches, cache, prefetched, runtime }
    }

    pub(super) fn reach(&self, part: &SlicePart) -> u32 {
        match self.bulk.carrier().is_some_and(|carrier| carrier.is_operator) {
            true => unpoisoned(self.prefetched.lock()).reach(part),
            false => part.at + part.len,
        }
    }

    pub(super) fn put(&self, id: SliceId, data: Bytes, file: Option<Ino>, done: OnPlaced) -> AbortHandle {
        let (bulk, puts) = (self.bulk.clone(), self.puts.clone());
        let transfer = self.runtime.spawn(async move {
            let _room = puts.acquire_owned().await;
            let Some(carrier) = bulk.carrier() else { return done(Err(SliceFault::Unreachable)) };
            done(carrier.put(PutSlice { id, data: Summed::new(data), replica_only: false, file }).await);
        });
        transfer.abort_handle()
    }

    pub(super) fn get(&self, parts: Vec<SlicePart>, done: OnParts) {
        let claim = |part| (unpoisoned(self.prefetched.lock()).claim(&part, Instant::now()), part);
        let parts: Vec<Wanted> = parts.into_iter().map(claim).collect();
        let here = |(claim, part): &Wanted| claim.as_ref().and_then(Claim::now).or_else(|| self.cache.get(part));
        if let Some(here) = parts.iter().map(here).collect() {
            return done(Ok(here));
        }
        let (carrier, cache) = (self.bulk.carrier(), self.cache.clone());
        self.runtime.spawn(async move {
            let rounds = (parts.len() / GETS_MAX) as u64;
            let got = get_all(carrier, cache, parts).await;
            if rounds > 0 && got == Err(SliceFault::Missing) {
                let pause = RandomState::new().hash_one(()) % (BACKOFF_MS * rounds);
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            done(got);
        });
    }

    pub(super) fn prefetch(&self, part: SlicePart, keep: bool) {
        let Some(tell) = unpoisoned(self.prefetched.lock()).add(&part, Instant::now()) else { return };
        if keep {
            self.cache.note_window(&part);
        }
        let (bulk, prefetches, cache) = (self.bulk.clone(), self.prefetches.clone(), self.cache.clone());
        self.runtime.spawn(async move {
            let _room = prefetches.acquire_owned().await;
            let Some(carrier) = bulk.carrier() else { return };
            let bytes = if keep { get(carrier, cache, (None, part)).await } else { fetch(carrier, part).await };
            tell.send_replace(bytes.ok());
        });
    }
}

/// Frees the parts that readers have left behind, until the link's runtime ends.
async fn sweep(prefetched: Arc<Mutex<Prefetched>>) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        unpoisoned(prefetched.lock()).sweep(Instant::now());
    }
}

/// The carrier for the mount's present node, or for its last one.
#[derive(Default)]
pub(super) struct Bulk(Mutex<Option<Arc<Carrier>>>);

impl Bulk {
    pub(super) fn set(&self, carrier: Arc<Carrier>) {
        *unpoisoned(self.0.lock()) = Some(carrier);
    }

    fn carrier(&self) -> Option<Arc<Carrier>> {
        unpoisoned(self.0.lock()).clone()
    }
}

/// Gets many parts at once, each on its own stream.
async fn get_all(carrier: Option<Arc<Carrier>>, cache: Parts, parts: Vec<Wanted>) -> Result<Vec<Bytes>, SliceFault> {
    let carrier = carrier.ok_or(SliceFault::Unreachable)?;
    let mut getting = tokio::task::JoinSet::new();
    let mut got = vec![Bytes::new(); parts.len()];
    let mut parts = parts.into_iter().enumerate();
    loop {
        for (at, part) in parts.by_ref().take(GETS_MAX - getting.len()) {
            let (carrier, cache) = (carrier.clone(), cache.clone());
            getting.spawn(async move { (at, get(carrier, cache, part).await) });
        }
        let Some(done) = getting.join_next().await else { return Ok(got) };
        let (at, outcome) = done.map_err(|_| SliceFault::Unreachable)?;
        got[at] = outcome?;
    }
}

async fn get(carrier: Arc<Carrier>, cache: Parts, (claim, part): Wanted) -> Result<Bytes, SliceFault> {
    let known = match claim {
        Some(claim) => claim.wait().await,
        None => cache.get(&part),
    };
    match known {
        Some(bytes) => Ok(bytes),
        None => fetch(carrier, part.clone()).await.inspect(|bytes| cache.keep(&part, bytes.clone())),
    }
}

async fn fetch(carrier: Arc<Carrier>, part: SlicePart) -> Result<Bytes, SliceFault> {
    let data = carrier.get(part).await?.into_data();
    // The bytes are a part of their receive buffer, and keep the whole buffer in memory.
    Ok(if data.len() < RECEIVED_WITH { Bytes::copy_from_slice(&data) } else { data })
}
