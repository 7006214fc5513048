//! Parts of slices that are fetched ahead of their readers.
//!
//! A part stays until it was read to its end, and a little longer for a reader that follows. So a long file pushes nothing
//! out of the cache, and its bytes pass through the same few buffers.

use baton_core::mount::SlicePart;
use bytes::Bytes;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A part that was not read for this long makes room for others, once its transfer has ended.
const UNREAD: Duration = Duration::from_secs(1);

/// The most bytes that stay after they were read: the lead of one reader. A reader further behind fetches its own.
const BEHIND_MAX: u64 = 8 << 20;

pub struct Prefetched {
    parts: Vec<Ahead>,
    parts_max: usize,
    bytes_max: u64,
}

struct Ahead {
    part: SlicePart,
    bytes: watch::Receiver<Option<Bytes>>,
    is_read: bool,
    used: Instant,
}

impl Ahead {
    fn has_failed(&self) -> bool {
        self.bytes.has_changed().is_err() && self.bytes.borrow().is_none()
    }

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
    /// A part that is there already counts as unread again.
    pub fn add(&mut self, part: &SlicePart, now: Instant) -> Option<watch::Sender<Option<Bytes>>> {
        self.parts.retain(|ahead| !ahead.has_failed());
        if let Some(at) = self.find(part) {
            (self.parts[at].is_read, self.parts[at].used) = (false, now);
            return None;
        }
        while self.parts.len() >= self.parts_max || self.bytes(|_| true) + u64::from(part.len) > self.bytes_max {
            let left = || self.parts.iter().position(|ahead| ahead.is_left(now));
            self.parts.remove(self.oldest_read().or_else(left)?);
        }
        let (tell, bytes) = watch::channel(None);
        self.parts.push(Ahead { part: part.clone(), bytes, is_read: false, used: now });
        Some(tell)
    }

    pub fn claim(&mut self, part: &SlicePart, now: Instant) -> Option<Claim> {
        let at = self.find(part)?;
        let ahead = &mut self.parts[at];
        let start = (part.at - ahead.part.at) as usize;
        let claim = Claim { bytes: ahead.bytes.clone(), range: start..start + part.len as usize };
        ahead.used = now;
        if claim.range.end == ahead.part.len as usize {
            ahead.is_read = true;
            while self.bytes(|ahead| ahead.is_read) > BEHIND_MAX {
                self.parts.remove(self.oldest_read()?);
            }
        }
        Some(claim)
    }

    /// Returns the end of the bytes that were fetched ahead with this part, if any were. A longer request would miss them.
    pub fn reach(&self, part: &SlicePart) -> u32 {
        self.find(part).map_or(u32::MAX, |at| self.parts[at].part.at + self.parts[at].part.len)
    }

    fn bytes(&self, counts: impl Fn(&Ahead) -> bool) -> u64 {
        self.parts.iter().filter(|ahead| counts(ahead)).map(|ahead| u64::from(ahead.part.len)).sum()
    }

    fn oldest_read(&self) -> Option<usize> {
        (0..self.parts.len()).filter(|at| self.parts[*at].is_read).min_by_key(|at| self.parts[*at].used)
    }

    /// Frees the old parts that were read, and all if nobody reads any more. A slow reader keeps its old parts, because it adds new ones.
    pub fn sweep(&mut self, now: Instant) {
        self.parts.retain(|ahead| !(ahead.is_read && ahead.is_left(now)));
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

    fn arrive(parts: &mut Prefetched, part: SlicePart, now: Instant) {
        parts.add(&part, now).unwrap().send_replace(Some(Bytes::new()));
    }

    #[tokio::test]
    async fn a_part_is_read_in_any_order_and_by_several_readers_and_then_makes_room() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        let tell = parts.add(&part(10, 6), now).unwrap();
        assert!(parts.add(&part(10, 6), now).is_none());
        assert!(parts.claim(&part(9, 2), now).or(parts.claim(&part(15, 2), now)).is_none());
        assert_eq!([part(11, 2), part(15, 2)].map(|part| parts.reach(&part)), [16, u32::MAX]);
        let early = parts.claim(&part(12, 4), now).unwrap();
        let (bytes, _) = tokio::join!(early.wait(), async move { tell.send(Some("abcdef".into())) });
        assert_eq!(bytes.unwrap(), "cdef");
        assert_eq!(parts.claim(&part(10, 2), now).unwrap().now().unwrap(), "ab");
        assert_eq!(parts.claim(&part(10, 6), now).unwrap().now().unwrap(), "abcdef");
        assert!(parts.add(&part(16, 100), now).is_some());
    }

    #[test]
    fn only_the_last_parts_that_were_read_stay_unless_another_reader_wants_them() {
        const MIB: u32 = 1 << 20;
        let (mut parts, now) = (Prefetched::new(100, u64::MAX), Instant::now());
        for number in 0..20 {
            arrive(&mut parts, part(number * MIB, MIB), now);
            parts.claim(&part(number * MIB, MIB), now);
            parts.add(&part(0, MIB), now);
        }
        let staying = Vec::from_iter(parts.parts.iter().map(|ahead| ahead.part.at / MIB));
        assert_eq!(staying, [0, 12, 13, 14, 15, 16, 17, 18, 19]);
    }

    #[tokio::test]
    async fn an_unread_part_makes_room_only_if_it_is_old_or_its_transfer_has_failed() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        let transfer = parts.add(&part(0, 60), now);
        assert!(parts.add(&part(60, 60), now + UNREAD).is_none());
        drop(transfer);
        assert_eq!(parts.claim(&part(0, 1), now).unwrap().wait().await, None);
        arrive(&mut parts, part(0, 60), now);
        assert!(parts.add(&part(60, 60), now).is_none());
        assert!(parts.add(&part(60, 60), now + UNREAD).is_some());
    }

    #[test]
    fn a_sweep_frees_nothing_while_any_part_is_in_use() {
        let (mut parts, now) = (Prefetched::new(2, 100), Instant::now());
        arrive(&mut parts, part(0, 1), now);
        arrive(&mut parts, part(1, 1), now + UNREAD);
        for (later, stay) in [(UNREAD, 2), (2 * UNREAD, 0)] {
            parts.sweep(now + later);
            assert_eq!(parts.parts.len(), stay);
        }
    }
}
