//! Parts of slices that are fetched ahead of their readers.
//!
//! A part stays until it was read once. So a long file pushes nothing out of the cache, and its bytes pass through the
//! same few buffers.

use baton_core::mount::SlicePart;
use bytes::Bytes;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A part that was not read for this long makes room for others, once its transfer has ended.
const UNREAD: Duration = Duration::from_secs(1);

pub struct Prefetched {
    parts: Vec<Ahead>,
    parts_max: usize,
    bytes_max: u64,
}

struct Ahead {
    part: SlicePart,
    bytes: watch::Receiver<Option<Bytes>>,
    unread: u32,
    used: Instant,
}

impl Ahead {
    fn is_left(&self, now: Instant) -> bool {
        now >= self.used + UNREAD && self.bytes.has_changed().is_err()
    }
}

/// Some bytes of a part that may still be on its way.
pub struct Claim {
    bytes: watch::Receiver<Option<Bytes>>,
    range: Range<usize>,
}

impl Prefetched {
    pub fn new(parts_max: usize, bytes_max: u64) -> Prefetched {
        Prefetched { parts: Vec::new(), parts_max, bytes_max }
    }

    /// Returns the place for a part's bytes, if the part is new and there is room. A failed transfer drops it.
    pub fn add(&mut self, part: &SlicePart, now: Instant) -> Option<watch::Sender<Option<Bytes>>> {
        while self.find(part).is_none() {
            let bytes: u64 = self.parts.iter().map(|ahead| u64::from(ahead.part.len)).sum();
            if self.parts.len() < self.parts_max && bytes + u64::from(part.len) <= self.bytes_max {
                let (tell, bytes) = watch::channel(None);
                self.parts.push(Ahead { part: part.clone(), bytes, unread: part.len, used: now });
                return Some(tell);
            }
            self.parts.remove(self.parts.iter().position(|ahead| ahead.is_left(now))?);
        }
        None
    }

    pub fn claim(&mut self, part: &SlicePart, now: Instant) -> Option<Claim> {
        let at = self.find(part)?;
        let ahead = &mut self.parts[at];
        let start = (part.at - ahead.part.at) as usize;
        let claim = Claim { bytes: ahead.bytes.clone(), range: start..start + part.len as usize };
        (ahead.unread, ahead.used) = (ahead.unread.saturating_sub(part.len), now);
        if ahead.unread == 0 {
            self.parts.remove(at);
        }
        Some(claim)
    }

    /// Frees all parts if nobody reads any more. A slow reader keeps its old parts, because it adds new ones.
    pub fn sweep(&mut self, now: Instant) {
        if self.parts.iter().all(|ahead| ahead.is_left(now)) {
            self.parts.clear();
        }
    }

    fn find(&self, wanted: &SlicePart) -> Option<usize> {
        self.parts.iter().position(|Ahead { part, .. }| {
            part.id == wanted.id && part.at <= wanted.at && wanted.at + wanted.len <= part.at + part.len
        })
    }
}

impl Claim {
    /// Returns the bytes, if they have come.
    pub fn now(&self) -> Option<Bytes> {
        Some(self.bytes.borrow().as_ref()?.slice(self.range.clone()))
    }

    /// Waits for the bytes. Returns nothing if their transfer fails.
    pub async fn wait(mut self) -> Option<Bytes> {
        let _ended = self.bytes.changed().await;
        self.now()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::{SessionId, SliceId};

    fn part(at: u32, len: u32) -> SlicePart {
        SlicePart { id: SliceId { session: SessionId(1), number: 1 }, at, len, nodes: Vec::new() }
    }

    #[tokio::test]
    async fn a_part_is_read_in_any_order_and_leaves_afterwards() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        let tell = parts.add(&part(10, 6), now).unwrap();
        assert!(parts.add(&part(10, 6), now).is_none());
        assert!(parts.claim(&part(9, 2), now).or(parts.claim(&part(15, 2), now)).is_none());
        let early = parts.claim(&part(12, 4), now).unwrap();
        let (bytes, _) = tokio::join!(early.wait(), async move { tell.send(Some("abcdef".into())) });
        assert_eq!(bytes.unwrap(), "cdef");
        assert_eq!(parts.claim(&part(10, 2), now).unwrap().now().unwrap(), "ab");
        assert!(parts.parts.is_empty());
    }

    #[tokio::test]
    async fn only_an_old_part_whose_transfer_has_ended_makes_room() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        let transfer = parts.add(&part(0, 60), now);
        assert!(parts.add(&part(60, 60), now + UNREAD).is_none());
        drop(transfer);
        assert_eq!(parts.claim(&part(0, 1), now).unwrap().wait().await, None);
        assert!(parts.add(&part(60, 60), now).is_none());
        assert!(parts.add(&part(60, 60), now + UNREAD).is_some());
    }

    #[test]
    fn a_sweep_frees_nothing_while_any_part_is_in_use() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        parts.add(&part(0, 1), now);
        parts.add(&part(1, 1), now + UNREAD);
        for (later, stay) in [(UNREAD, 2), (2 * UNREAD, 0)] {
            parts.sweep(now + later);
            assert_eq!(parts.parts.len(), stay);
        }
    }
}
