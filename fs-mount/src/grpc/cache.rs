//! The cache of parts of slices. A slice never changes, so a cached part is never stale.

use baton_core::mount::SlicePart;
use baton_core::types::SliceId;
use bytes::Bytes;
use moka::sync::Cache;

/// The memory that a cached part takes in addition to its bytes.
const CACHED_BESIDE: u32 = 256;
/// The most windows that are known of one slice. The longest slice reaches into five.
const WINDOWS_MAX: usize = 8;
/// Windows are known for one slice in so many bytes of the cache, which is about the smallest slice.
const BYTES_FOR_A_SLICE: u64 = 64 << 10;

#[derive(Clone)]
pub(super) struct Parts {
    /// The parts by slice, offset and length. Programs and the kernel read in fixed sizes, so they ask for exactly the
    /// same parts again.
    bytes: Cache<(SliceId, u32, u32), Bytes>,
    /// The offsets and lengths of the parts that were fetched ahead. These also answer shorter reads.
    windows: Cache<SliceId, Vec<(u32, u32)>>,
}

impl Parts {
    pub(super) fn new(room: u64) -> Parts {
        let bytes = Cache::builder().weigher(|_, bytes: &Bytes| bytes.len() as u32 + CACHED_BESIDE).max_capacity(room);
        Parts { bytes: bytes.build(), windows: Cache::new(room / BYTES_FOR_A_SLICE) }
    }

    pub(super) fn get(&self, &SlicePart { id, at, len, .. }: &SlicePart) -> Option<Bytes> {
        let from_window = |(start, length): (u32, u32)| {
            let offset = at.checked_sub(start).filter(|offset| offset + len <= length)? as usize;
            Some(self.bytes.get(&(id, start, length))?.slice(offset..offset + len as usize))
        };
        self.bytes.get(&(id, at, len)).or_else(|| self.windows.get(&id)?.into_iter().find_map(from_window))
    }

    pub(super) fn keep(&self, part: &SlicePart, bytes: Bytes) {
        self.bytes.insert((part.id, part.at, part.len), bytes);
    }

    /// Lets a part answer shorter reads once it is kept.
    pub(super) fn note_window(&self, part: &SlicePart) {
        let (new, known) = ((part.at, part.len), self.windows.get(&part.id).unwrap_or_default());
        let others = known.into_iter().filter(|other| *other != new);
        self.windows.insert(part.id, std::iter::once(new).chain(others).take(WINDOWS_MAX).collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::SessionId;

    #[test]
    fn a_window_answers_the_reads_within_it() {
        let part = |at, len| SlicePart { id: SliceId { session: SessionId(1), number: 1 }, at, len, nodes: Vec::new() };
        let cache = Parts::new(1 << 20);
        for (at, bytes) in [(10, "abcd"), (14, "efgh")] {
            cache.note_window(&part(at, 4));
            assert_eq!(cache.get(&part(at, 1)), None);
            cache.keep(&part(at, 4), bytes.into());
        }
        let found = [(11, 2), (15, 3), (9, 2), (13, 2), (17, 2)].map(|(at, len)| cache.get(&part(at, len)));
        assert_eq!(found, [Some("bc".into()), Some("fgh".into()), None, None, None]);
    }
}
