//! # Reads of a file whose writes are still in the journal
//!
//! Such a read does not wait for a commit. It takes the bytes that the journal has, and lays them over the layout that a
//! node has:
//!
//! ```text
//!   journal     |bbbb|      |cc|        |dd|
//!   node     |aaaaaaaaaaaaaaaaaaaa|
//!   read     |aa|bbbb|aaaaaa|cc|aa|00000|dd|
//! ```
//! Only the holder changes the file, and the state has a prefix of its changes. So the node's answer lacks only writes
//! of the overlay, and it does no harm if it has some of them already. An answer of a later version needs no overlay.
//!
//! Invariant: the outcome is the range as it was at one moment during the read.

use super::layouts::{inline, part_of};
use crate::meta::ops::ReadLayout;
use crate::meta::{Inode, Layout, Piece, PieceSource};
use crate::types::Version;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// The bytes that writes have put into a range, up to one version of the file.
pub(crate) struct Overlay {
    range: Range<u64>,
    size: u64,
    content: Version,
    /// The bytes by their offsets. They do not overlap.
    parts: BTreeMap<u64, Bytes>,
}

impl Overlay {
    /// `writes` have led to this inode. They come with their offsets, the newest first.
    pub(super) fn new<'w>(read: &ReadLayout, file: &Inode, writes: impl Iterator<Item = (u64, &'w Bytes)>) -> Overlay {
        let range = read.offset..file.size.min(read.offset.saturating_add(read.len.into()));
        let mut overlay = Overlay { range, size: file.size, content: file.content, parts: BTreeMap::new() };
        for (offset, data) in writes {
            let (mut at, end) = (offset.max(overlay.range.start), overlay.range.end.min(offset + data.len() as u64));
            while at < end {
                let (stop, newer) = overlay.stretch(at, end);
                if newer.is_none() {
                    overlay.parts.insert(at, data.slice((at - offset) as usize..(stop - offset) as usize));
                }
                at = stop;
            }
        }
        overlay
    }

    /// Returns the end of the part or the gap at an offset, but no more than `end`. For a part, also returns its bytes
    /// between the two.
    fn stretch(&self, at: u64, end: u64) -> (u64, Option<Bytes>) {
        match self.parts.range(..=at).next_back().filter(|(start, part)| at < *start + part.len() as u64) {
            Some((start, part)) => {
                let stop = end.min(start + part.len() as u64);
                (stop, Some(part.slice((at - start) as usize..(stop - start) as usize)))
            }
            None => (self.parts.range(at..end).next().map_or(end, |(start, _)| *start), None),
        }
    }

    /// Returns the layout of the range, if the writes have all of its bytes.
    pub(super) fn alone(self) -> Option<Layout> {
        let written: u64 = self.parts.values().map(|part| part.len() as u64).sum();
        let is_whole = self.range.start + written >= self.range.end;
        is_whole.then(|| self.layout(self.parts.values().cloned().map(inline).collect()))
    }

    /// Returns the layout of the range, given a node's answer for it. If that ends early, so does the outcome.
    pub(super) fn over(self, below: &Layout) -> Layout {
        if below.content > self.content {
            return below.clone();
        }
        let below_end = self.range.start + below.pieces.iter().map(|piece| piece.len).sum::<u64>();
        let beyond = Piece { len: self.range.end.saturating_sub(below_end), source: PieceSource::Zeros };
        let (mut at, mut pieces) = (self.range.start, Vec::new());
        for piece in below.pieces.iter().chain((below_end >= below.size).then_some(&beyond)) {
            let (start, end) = (at, at + piece.len);
            while at < end {
                let (stop, written) = self.stretch(at, end);
                pieces.push(written.map_or_else(|| part_of(piece, at - start, stop - at), inline));
                at = stop;
            }
        }
        self.layout(pieces)
    }

    fn layout(&self, pieces: Vec<Piece>) -> Layout {
        Layout { size: self.size, content: self.content, pieces }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Answer;
    use crate::meta::testing::World;
    use crate::types::Cred;
    use proptest::prelude::*;

    fn layout_in(world: &World, read: &ReadLayout) -> Layout {
        let Ok(Answer::Layout(layout)) = world.ask(&Cred::ROOT, read.clone()) else { panic!("no layout") };
        layout
    }

    /// Returns all that a program can tell from a layout.
    fn shown(layout: &Layout) -> (u64, Version, Vec<u8>) {
        let bytes = |piece: &Piece| match &piece.source {
            PieceSource::Inline(bytes) => bytes.to_vec(),
            _ => vec![0; piece.len as usize],
        };
        (layout.size, layout.content, layout.pieces.iter().flat_map(bytes).collect())
    }

    proptest! {
        #[test]
        fn a_read_finds_the_file_as_it_was_when_it_began_or_later(
            writes in prop::collection::vec((0..30u64, 1..12usize), 8),
            (applied, waiting) in (0..4usize, 1..4usize),
            (offset, len) in (0..45u64, 1..30u32),
        ) {
            let with_bytes = |((at, len), byte)| (at, Bytes::from(vec![byte; len]));
            let writes = Vec::from_iter(writes.into_iter().zip(1..).map(with_bytes));
            let mut world = World::new();
            let read = ReadLayout { ino: world.file("file"), offset, len };
            let mut states = vec![(world.inode(read.ino), layout_in(&world, &read))];
            for (at, data) in &writes {
                world.write(read.ino, *at, data);
                states.push((world.inode(read.ino), layout_in(&world, &read)));
            }
            let began = applied + waiting;
            let journal = || writes[applied..began].iter().rev().map(|(at, data)| (*at, data));
            let overlay = || Overlay::new(&read, &states[began].0, journal());
            for answered in applied..states.len() {
                prop_assert_eq!(shown(&overlay().over(&states[answered].1)), shown(&states[answered.max(began)].1));
            }

            let is_written = |byte: &u8| usize::from(*byte) > applied;
            let whole = Some(shown(&states[began].1)).filter(|(.., bytes)| bytes.iter().all(is_written));
            prop_assert_eq!(overlay().alone().as_ref().map(shown), whole);
        }
    }

    #[test]
    fn an_answer_that_ends_early_is_not_taken_for_the_end_of_the_file() {
        let mut world = World::new();
        let read = ReadLayout { ino: world.file("file"), offset: 0, len: 100 };
        world.write(read.ino, 0, b"abcdef");
        let below = Layout { pieces: vec![inline("abc".into())], ..layout_in(&world, &read) };
        let data = Bytes::from("XY");
        world.write(read.ino, 2, &data);
        let layout = Overlay::new(&read, &world.inode(read.ino), [(2, &data)].into_iter()).over(&below);
        assert_eq!((layout.size, shown(&layout).2), (6, b"abX".to_vec()));
    }
}
