//! # Runs of small writes
//!
//! Small writes are stored inline in the state of every node. If enough inline bytes are adjacent, they can be moved
//! into a slice ([`Merge`]). This module finds such runs in short steps, because the state is locked during each step.
//! A run may be outdated by the time it is merged, so a merge is only applied if the bytes are still the same.

use super::digest::Algorithm;
use super::ops::{Merge, SliceRef};
use super::{Content, Extent, Fault, Key, Store, Value};
use crate::types::Ino;
use bytes::{Bytes, BytesMut};

/// The number of extents that one step examines.
const STEP: usize = 64;

/// A file, and an offset in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FilePosition {
    pub ino: Ino,
    pub offset: u64,
}

impl FilePosition {
    pub const FIRST: FilePosition = FilePosition { ino: Ino(0), offset: 0 };
    pub const LAST: FilePosition = FilePosition { ino: Ino(u64::MAX), offset: u64::MAX };
}

/// The least number of adjacent bytes that are worth merging, and the most that are merged at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunSizes {
    pub least: u64,
    pub most: u64,
    /// The most extents in a run. A [`Merge`] fails if one step cannot read them all.
    pub extents: usize,
}

/// Adjacent inline bytes of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub ino: Ino,
    pub offset: u64,
    pub bytes: Bytes,
}

impl Run {
    /// Returns the command that replaces these bytes by this slice.
    pub(crate) fn merge(&self, slice: SliceRef, by: Algorithm) -> Merge {
        Merge { ino: self.ino, offset: self.offset, slice, digest: by.digest([&self.bytes]) }
    }
}

/// A search for runs between two positions. An extent belongs to this range if its end lies between them.
pub struct Gather {
    sizes: RunSizes,
    at: FilePosition,
    to: FilePosition,
    run: Option<(FilePosition, BytesMut)>,
    /// The number of extents in the run.
    extents: usize,
}

/// The result of one step.
#[derive(Debug, PartialEq, Eq)]
pub enum Gathered {
    Run(Run),
    More,
    End,
}

impl Gather {
    pub fn new(sizes: RunSizes, from: FilePosition, to: FilePosition) -> Gather {
        Gather { sizes, at: from, to, run: None, extents: 0 }
    }

    /// Returns the position from which a new search must continue, or `None` if everything was searched.
    pub fn rest(&self) -> Option<FilePosition> {
        let at = self.run.as_ref().map_or(self.at, |(start, _)| *start);
        Some(at).filter(|at| *at < self.to)
    }

    pub fn step(&mut self, store: &(impl Store + ?Sized)) -> Result<Gathered, Fault> {
        let from = Key::Extent(self.at.ino, self.at.offset.saturating_add(1));
        let found = store.range(&from, &Key::Extent(self.to.ino, self.to.offset), STEP)?;
        let is_all = found.len() < STEP;
        for (key, value) in found {
            let (Key::Extent(ino, end), Value::Extent(Extent { start, content })) = (key, value) else { continue };
            let bytes = match content {
                Content::Inline(bytes) => bytes,
                Content::Slice { .. } | Content::Zero | Content::Hole => Bytes::new(),
            };
            if !self.goes_on(ino, start, &bytes)
                && let Some(run) = self.take()
            {
                return Ok(Gathered::Run(run));
            }
            self.at = FilePosition { ino, offset: end };
            if !bytes.is_empty() {
                let start = FilePosition { ino, offset: start };
                self.run.get_or_insert_with(|| (start, BytesMut::new())).1.extend_from_slice(&bytes);
                self.extents += 1;
            }
        }
        if !is_all {
            return Ok(Gathered::More);
        }
        self.at = self.to;
        Ok(self.take().map_or(Gathered::End, Gathered::Run))
    }

    /// Whether these bytes directly follow the current run and fit into it.
    fn goes_on(&self, ino: Ino, start: u64, bytes: &[u8]) -> bool {
        let Some((position, run)) = &self.run else { return true };
        let together = run.len() as u64 + bytes.len() as u64;
        position.ino == ino
            && position.offset + run.len() as u64 == start
            && !bytes.is_empty()
            && together <= self.sizes.most
            && self.extents < self.sizes.extents
    }

    /// Ends the current run, and returns it if it is long enough.
    fn take(&mut self) -> Option<Run> {
        let (FilePosition { ino, offset }, bytes) = self.run.take()?;
        self.extents = 0;
        (bytes.len() as u64 >= self.sizes.least).then(|| Run { ino, offset, bytes: bytes.freeze() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::EXTENTS_AT_ONCE;
    use crate::meta::ops::{CopyRange, ReadLayout, Write, WriteAt, WriteData};
    use crate::meta::testing::{World, slice};
    use crate::meta::{Answer, PieceSource};
    use crate::types::{Cred, SliceId};
    use proptest::prelude::*;

    const SIZES: RunSizes = RunSizes { least: 10_000, most: 20_000, extents: EXTENTS_AT_ONCE };

    fn runs(world: &World, from: FilePosition, to: FilePosition) -> Vec<(Ino, u64, usize)> {
        let mut gather = Gather::new(SIZES, from, to);
        let mut runs = Vec::new();
        loop {
            match gather.step(&world.store).unwrap() {
                Gathered::Run(run) => runs.push((run.ino, run.offset, run.bytes.len())),
                Gathered::More => {}
                Gathered::End => return runs,
            }
            if gather.rest().is_none() {
                return runs;
            }
        }
    }

    fn all(world: &World) -> Vec<(Ino, u64, usize)> {
        runs(world, FilePosition::FIRST, FilePosition::LAST)
    }

    #[test]
    fn adjacent_bytes_are_a_run_unless_they_are_too_few() {
        let mut world = World::new();
        let (short, long, holes) = (world.file("short"), world.file("long"), world.file("holes"));
        world.write(short, 0, &[1; 9_999]);
        for (offset, piece) in (0..).step_by(4096).zip([2; 50_000].chunks(4096)) {
            world.write(long, offset, piece);
        }
        world.write(holes, 0, &[3; 8_192]);
        world.write(holes, 12_288, &[3; 12_000]);
        let most = (SIZES.most / 4096 * 4096) as usize;
        assert_eq!(
            all(&world),
            [
                (long, 0, most),
                (long, most as u64, most),
                (long, 2 * most as u64, 50_000 - 2 * most),
                (holes, 12_288, 12_000)
            ]
        );
        let position = |offset| FilePosition { ino: long, offset };
        assert_eq!(runs(&world, position(0), position(12_289)), [(long, 0, 12_288)]);
        assert_eq!(
            runs(&world, position(20_000), position(u64::MAX)),
            [(long, 16_384, most), (long, 32_768, 50_000 - 32_768)]
        );
    }

    #[test]
    fn a_run_ends_between_long_extents() {
        let mut world = World::new();
        let file = world.file("file");
        world.write(file, 0, &[2; 50_000]);
        assert_eq!(all(&world), [(file, 0, 16_320), (file, 16_320, 16_320), (file, 32_640, 17_360)]);
    }

    #[test]
    fn a_run_has_no_more_extents_than_a_merge_reads() {
        let mut world = World::new();
        let (from, to) = (world.file("part"), world.file("all"));
        world.write(from, 0, &[1; 25]);
        for to_offset in (0..700).map(|part| 25 * part) {
            world.run(&Cred::ROOT, CopyRange { from, from_offset: 0, to, to_offset, len: 25 }).unwrap();
        }
        assert_eq!(all(&world), [(to, 0, 25 * EXTENTS_AT_ONCE)]);
        let run = Run { ino: to, offset: 0, bytes: vec![1; 25 * EXTENTS_AT_ONCE].into() };
        world.run(&Cred::ROOT, run.merge(slice(1, run.bytes.len() as u32), Algorithm::SipHash)).unwrap();
    }

    #[test]
    fn a_search_can_be_continued_and_ends_after_an_empty_step() {
        let mut world = World::new();
        let ino = world.file("f");
        for page in 0..200 {
            world.write(ino, page * 8_192, &[1; 100]);
        }
        let mut gather = Gather::new(SIZES, FilePosition::FIRST, FilePosition::LAST);
        let mut steps = 0;
        while gather.step(&world.store).unwrap() == Gathered::More {
            gather = Gather::new(SIZES, gather.rest().unwrap(), FilePosition::LAST);
            steps += 1;
        }
        assert_eq!((steps, gather.rest()), (3, None));
    }

    proptest! {
        /// Merging never changes what a file reads, whatever was written and wherever a search was interrupted, and
        /// leaves no long run.
        #[test]
        fn merged_files_read_as_they_did(
            writes in prop::collection::vec((0_u64..60_000, 1_usize..9_000, any::<u8>()), 1..30),
            slices in prop::collection::vec((0_u64..60_000, 1_u32..9_000), 0..4),
        ) {
            let mut world = World::new();
            let ino = world.file("f");
            let mut bytes = Vec::new();
            for (offset, len, with) in writes {
                world.write(ino, offset, &vec![with; len]);
                let end = offset as usize + len;
                bytes.resize(bytes.len().max(end), 0);
                bytes[offset as usize..end].fill(with);
            }
            for (number, (offset, len)) in (1..).zip(slices) {
                let data = WriteData::Slice(slice(number, len));
                world.run(&Cred::ROOT, Write { ino, at: WriteAt::Offset(offset), data, kill_suid: false }).unwrap();
                let end = offset as usize + len as usize;
                bytes.resize(bytes.len().max(end), 0);
                bytes[offset as usize..end].fill(0xEE);
            }
            let mut merged = std::collections::BTreeMap::<SliceId, Bytes>::new();
            let mut from = FilePosition::FIRST;
            loop {
                let mut gather = Gather::new(SIZES, from, FilePosition::LAST);
                match gather.step(&world.store).unwrap() {
                    Gathered::Run(run) => {
                        let slice = slice(100 + merged.len() as u64, run.bytes.len() as u32);
                        merged.insert(slice.id, run.bytes.clone());
                        world.run(&Cred::ROOT, run.merge(slice, Algorithm::SipHash)).unwrap();
                    }
                    Gathered::More | Gathered::End => {}
                }
                let Some(rest) = gather.rest() else { break };
                from = rest;
            }
            let read = ReadLayout { ino, offset: 0, len: 1 << 20 };
            let Ok(Answer::Layout(layout)) = world.ask(&Cred::ROOT, read) else { panic!("no layout") };
            let mut there = Vec::new();
            let mut inline = 0;
            for piece in layout.pieces {
                match piece.source {
                    PieceSource::Inline(bytes) => {
                        inline += bytes.len();
                        there.extend(bytes);
                        prop_assert!(inline < SIZES.least as usize + SIZES.most as usize);
                    }
                    PieceSource::Zeros => {
                        inline = 0;
                        there.resize(there.len() + piece.len as usize, 0);
                    }
                    PieceSource::Slice { id, at, .. } => {
                        inline = 0;
                        let all = merged.get(&id).cloned().unwrap_or_else(|| vec![0xEE; 10_000].into());
                        there.extend(&all[at as usize..at as usize + piece.len as usize]);
                    }
                }
            }
            prop_assert!(there == bytes);
            prop_assert_eq!(all(&world), []);
        }
    }
}
