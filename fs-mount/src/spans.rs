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

/// For each part: the number of its span, and its place there.
pub(crate) struct Cuts(Vec<(usize, Range<usize>)>);

/// Returns the spans that cover these parts.
pub(crate) fn join(parts: Vec<SlicePart>) -> (Vec<SlicePart>, Cuts) {
    let (mut spans, mut last_of_slice) = (Vec::<SlicePart>::new(), BTreeMap::<_, usize>::new());
    let cut = |part: SlicePart| {
        let gap_max = part.len.saturating_mul(GAP_FACTOR).clamp(PAGE, GAP_MAX);
        let follows = |span: &SlicePart| part.at.checked_sub(span.at + span.len).is_some_and(|gap| gap <= gap_max);
        let number = last_of_slice.get(&part.id).copied().filter(|last| follows(&spans[*last])).unwrap_or(spans.len());
        let (start, end) = (part.at, part.at + part.len);
        if number == spans.len() {
            last_of_slice.insert(part.id, number);
            spans.push(part);
        }
        let span = &mut spans[number];
        span.len = end - span.at;
        (number, (start - span.at) as usize..span.len as usize)
    };
    let cuts = Cuts(parts.into_iter().map(cut).collect());
    (spans, cuts)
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
        let (spans, cuts) = join(parts.to_vec());
        assert_eq!(spans, [(1, 5, 15), (2, 0, 7), (1, far, 1), (1, 7, 2)].map(part));
        assert_eq!(cuts.parts_of(&Vec::from_iter(spans.iter().map(bytes_of))), parts.map(|part| bytes_of(&part)));
    }

    #[test]
    fn a_short_part_is_not_worth_a_long_gap() {
        let spans = |gap: u32, len| join(vec![part((1, 0, 1)), part((1, 1 + gap, len))]).0.len();
        assert_eq!([spans(PAGE, 1), spans(GAP_MAX, 2 * PAGE)], [1, 1]);
        assert_eq!([spans(PAGE + 1, 64), spans(GAP_MAX, PAGE), spans(GAP_MAX + 1, 1 << 20)], [2, 2, 2]);
    }
}
