//! Joins the parts of a slice that lie close together.
//!
//! Small writes cut a file's slices into many parts. Each request costs a node a whole block of 64 KiB, so one request
//! fetches such parts together with the overwritten bytes between them:
//!
//! ```text
//!   slice:  aaaa.bbbb.cccc..........................dddd
//!   spans:  \____________/                          \__/
//! ```

use baton_core::mount::SlicePart;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// The longest gap within a span. It takes about as long to carry as another request would.
const GAP_MAX: u32 = 32 << 10;
/// A gap of more than a page is at most this many times as long as the part behind it, so that few bytes travel in vain.
const GAP_FACTOR: u32 = 4;
const PAGE: u32 = 4_096;
/// The most bytes in all gaps of one read, which holds its spans in memory at once.
const ALL_GAPS_MAX: u32 = 4 << 20;

/// For each part: the number of its span, and its place there.
pub(crate) struct Cuts(Vec<(usize, Range<usize>)>);

/// Returns the spans that cover these parts. A span ends within the `reach` of its first part.
pub(crate) fn join(parts: Vec<SlicePart>, reach: impl Fn(&SlicePart) -> u32) -> (Vec<SlicePart>, Cuts) {
    let (mut spans, mut cuts, mut gaps) = (Vec::<SlicePart>::new(), Vec::new(), 0);
    // For each slice: the number and the reach of its last span.
    let mut last = BTreeMap::<_, (usize, u32)>::new();
    for part in parts {
        let (start, end) = (part.at, part.at + part.len);
        let gap_max = part.len.saturating_mul(GAP_FACTOR).clamp(PAGE, GAP_MAX).min(ALL_GAPS_MAX - gaps);
        let joined = last.get(&part.id).and_then(|&(number, reach)| {
            let gap = start.checked_sub(spans[number].at + spans[number].len)?;
            (gap <= gap_max && end <= reach).then_some((number, gap))
        });
        let (number, gap) = joined.unwrap_or_else(|| {
            last.insert(part.id, (spans.len(), reach(&part)));
            spans.push(part);
            (spans.len() - 1, 0)
        });
        gaps += gap;
        let span = &mut spans[number];
        span.len = end - span.at;
        cuts.push((number, (start - span.at) as usize..span.len as usize));
    }
    (spans, Cuts(cuts))
}

impl Cuts {
    /// Returns the bytes of the parts, from those of their spans.
    pub(crate) fn parts_of(self, spans: &[Bytes]) -> Vec<Bytes> {
        self.0.into_iter().map(|(number, place)| spans[number].slice(place)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::{SessionId, SliceId};

    fn part((number, at, len): (u64, u32, u32)) -> SlicePart {
        SlicePart { id: SliceId { session: SessionId(1), number }, at, len, nodes: Vec::new() }
    }

    fn bytes_of(part: &SlicePart) -> Bytes {
        (part.at..part.at + part.len).map(|at| (at % 251 + part.id.number as u32) as u8).collect()
    }

    #[test]
    fn close_parts_of_one_slice_are_joined_and_come_out_as_they_were() {
        let far = 20 + GAP_MAX + 1;
        let parts = [(1, 5, 5), (2, 0, 3), (1, 12, 8), (2, 3, 4), (1, far, 1), (1, 7, 2)].map(part);
        let (spans, cuts) = join(parts.to_vec(), |_| u32::MAX);
        assert_eq!(spans, [(1, 5, 15), (2, 0, 7), (1, far, 1), (1, 7, 2)].map(part));
        assert_eq!(cuts.parts_of(&Vec::from_iter(spans.iter().map(bytes_of))), parts.map(|part| bytes_of(&part)));
    }

    #[test]
    fn a_short_part_is_not_worth_a_long_gap() {
        let spans = |gap: u32, len| join(vec![part((1, 0, 1)), part((1, 1 + gap, len))], |_| u32::MAX).0.len();
        assert_eq!([spans(PAGE, 1), spans(GAP_MAX, 2 * PAGE)], [1, 1]);
        assert_eq!([spans(PAGE + 1, 64), spans(GAP_MAX, PAGE), spans(GAP_MAX + 1, 1 << 20)], [2, 2, 2]);
    }

    #[test]
    fn scraps_fetch_a_bounded_number_of_bytes() {
        let scraps = (0..16).flat_map(|slice| (0..1_024).map(move |page| part((slice, page * PAGE, 1))));
        let fetched: u32 = join(scraps.collect(), |_| u32::MAX).0.iter().map(|span| span.len).sum();
        assert!(fetched <= ALL_GAPS_MAX + 16 * 1_024, "{fetched}");
    }

    #[test]
    fn a_span_ends_within_the_reach_of_its_first_part() {
        let parts = [(1, 0, 4), (1, 5, 5), (1, 10, 2), (1, 13, 7)].map(part);
        let (spans, _) = join(parts.to_vec(), |part| (part.at + 1).next_multiple_of(10));
        assert_eq!(spans, [(1, 0, 10), (1, 10, 10)].map(part));
    }
}
