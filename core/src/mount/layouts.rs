//! # Layouts that were asked for ahead, or follow from the mount's writes
//!
//! A layout says where a part of a file lies, and has the bytes themselves if they are short. It names the version of
//! the file's content, and stays true for that version for ever. So a layout needs no copy of its own: it answers a
//! read while the mount's copy of the inode, or its own record, has the same version.
//!
//! A holder also keeps the bytes of the short files that it writes ahead, so that reading them needs no commit. A file
//! with holes counts as short up to one window.
//!
//! If such a write is lost, another mount may give its version to other bytes. So these layouts end with the session,
//! and answer for a returned file only when its changes are applied.
//!
//! Slices move without notice. After a read has missed one, the mount drops all layouts.

use crate::limits::INLINE_WRITE_MAX;
use crate::meta::ops::ReadLayout;
use crate::meta::{Inode, Layout, Piece, PieceSource};
use crate::types::{Ino, Kind};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// The part of a file that one layout covers. It begins at a multiple of this size.
pub(super) const WINDOW: u64 = 1 << 20;
/// The part of a file whose layouts each write goes through.
const CARRIED_MAX: u64 = 64 * WINDOW;
/// The most appends that are kept as pieces of their own, without a copy of their bytes. The next one joins them.
const APPENDS_MAX: usize = 16;

/// A file, and the offset of a window.
pub(super) type Window = (Ino, u64);

pub(super) fn window_of(read: &ReadLayout) -> Window {
    (read.ino, read.offset - read.offset % WINDOW)
}

#[derive(Default)]
pub(super) struct Layouts {
    /// When the newer layouts take half of the room, they replace the older ones.
    newer: BTreeMap<Window, Layout>,
    older: BTreeMap<Window, Layout>,
    newer_bytes: usize,
}

impl Layouts {
    /// Keeps a layout. All of them together take about `room` bytes at most.
    pub(super) fn keep(&mut self, window: Window, mut layout: Layout, room: usize) {
        for piece in &mut layout.pieces {
            if let PieceSource::Inline(bytes) = &mut piece.source {
                // The bytes would keep their whole receive buffer in memory.
                *bytes = Bytes::copy_from_slice(bytes);
            }
        }
        self.insert(window, layout, room);
    }

    /// Follows a write. A short file's bytes are kept if those before the write are known, and a longer file keeps the
    /// layouts that the write does not touch.
    pub(super) fn written(
        &mut self,
        (ino, offset, data): (Ino, u64, &Bytes),
        [before, after]: [&Inode; 2],
        room: usize,
    ) {
        // A program that leaves holes jumps about, and the C library reads the block at which each jump ends.
        let longest = if before.is_dense() && after.is_dense() { INLINE_WRITE_MAX as u64 } else { WINDOW };
        if after.size > longest {
            return self.carry_over(ino, offset..offset + data.len() as u64, [before, after]);
        }
        let known = self.remove((ino, 0)).filter(|layout| is_of(layout, before));
        let is_whole = known.as_ref().map_or(0, inline_bytes) == before.size;
        if !is_whole && before.allocated > 0 {
            return;
        }
        let mut pieces = known.filter(|_| is_whole).map(|layout| layout.pieces).unwrap_or_default();
        if is_whole && offset == before.size && pieces.len() < APPENDS_MAX {
            pieces.push(inline(data.clone()));
        } else {
            let mut bytes = first_bytes(pieces);
            bytes.reserve_exact(after.size as usize - bytes.len());
            bytes.resize(after.size as usize, 0);
            bytes[offset as usize..][..data.len()].copy_from_slice(data);
            pieces = vec![inline(bytes.into_boxed_slice().into())];
        }
        self.insert((ino, 0), Layout { size: after.size, content: after.content, pieces }, room);
    }

    /// Follows the copy of a whole file into an empty one.
    pub(super) fn copied(&mut self, (from, source): (Ino, &Inode), (to, target): (Ino, &Inode), room: usize) {
        if let Some(layout) = self.get((from, 0), source) {
            self.insert((to, 0), Layout { content: target.content, ..layout.clone() }, room);
        }
    }

    fn carry_over(&mut self, ino: Ino, written: Range<u64>, [before, after]: [&Inode; 2]) {
        if written.start < WINDOW {
            self.remove((ino, 0));
        }
        let windows = (ino, 0)..(ino, CARRIED_MAX);
        for (&(_, start), layout) in self.newer.range_mut(windows.clone()).chain(self.older.range_mut(windows)) {
            if is_of(layout, before) && (written.end <= start || start + WINDOW <= written.start) {
                (layout.content, layout.size) = (after.content, after.size);
            }
        }
    }

    fn remove(&mut self, window: Window) -> Option<Layout> {
        let older = self.older.remove(&window);
        self.newer.remove(&window).inspect(|layout| self.newer_bytes -= weight(layout)).or(older)
    }

    fn insert(&mut self, window: Window, layout: Layout, room: usize) {
        self.remove(window);
        let weight = weight(&layout);
        if self.newer_bytes + weight > room / 2 {
            (self.older, self.newer_bytes) = (std::mem::take(&mut self.newer), 0);
        }
        self.newer_bytes += weight;
        self.newer.insert(window, layout);
    }

    /// Returns the layout of a window, if it belongs to this version of the file.
    pub(super) fn get(&self, window: Window, inode: &Inode) -> Option<&Layout> {
        let layout = self.newer.get(&window).or_else(|| self.older.get(&window));
        layout.filter(|layout| is_of(layout, inode))
    }

    /// Answers a question about a file with this inode. Like a node's answer, the layout may end before the range.
    pub(super) fn answer(&self, read: &ReadLayout, inode: &Inode) -> Option<Layout> {
        let mut answer = Layout { size: inode.size, content: inode.content, pieces: Vec::new() };
        let end = inode.size.min(read.offset.saturating_add(read.len.into()));
        if end <= read.offset {
            return (inode.kind == Kind::File).then_some(answer);
        }
        let (ino, mut at) = window_of(read);
        for piece in &self.get((ino, at), inode)?.pieces {
            let (from, to) = (at.max(read.offset), end.min(at + piece.len));
            if from < to {
                answer.pieces.push(part_of(piece, from - at, to - from));
            }
            at += piece.len;
        }
        (!answer.pieces.is_empty()).then_some(answer)
    }
}

fn is_of(layout: &Layout, inode: &Inode) -> bool {
    (layout.content, layout.size) == (inode.content, inode.size)
}

/// Returns the number of bytes that a layout has itself.
pub(super) fn inline_bytes(layout: &Layout) -> u64 {
    layout.pieces.iter().filter(|piece| matches!(piece.source, PieceSource::Inline(_))).map(|piece| piece.len).sum()
}

/// Returns the memory that a layout takes.
fn weight(layout: &Layout) -> usize {
    2 * (size_of::<(Window, Layout)>() + size_of_val(&layout.pieces[..])) + inline_bytes(layout) as usize
}

pub(super) fn inline(bytes: Bytes) -> Piece {
    Piece { len: bytes.len() as u64, source: PieceSource::Inline(bytes) }
}

/// Returns the bytes before the first hole or slice. A single piece is not copied.
fn first_bytes(pieces: Vec<Piece>) -> Vec<u8> {
    let bytes_of = |piece: Piece| if let PieceSource::Inline(bytes) = piece.source { Some(bytes) } else { None };
    let mut pieces = pieces.into_iter().map_while(bytes_of);
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    pieces.for_each(|next| bytes.extend_from_slice(&next));
    bytes
}

pub(super) fn part_of(piece: &Piece, skipped: u64, len: u64) -> Piece {
    let mut source = piece.source.clone();
    match &mut source {
        PieceSource::Zeros => {}
        PieceSource::Inline(bytes) => *bytes = bytes.slice(skipped as usize..(skipped + len) as usize),
        PieceSource::Slice { at, .. } => *at += skipped as u32,
    }
    Piece { len, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Answer;
    use crate::meta::ops::SetAttr;
    use crate::meta::testing::{SET_NOTHING, World};
    use crate::types::Cred;
    use proptest::prelude::*;

    const FILE: Ino = Ino(2);

    /// A file in the state, and a mount's layouts of it.
    struct Both(World, Layouts);

    impl Both {
        fn new() -> Both {
            let mut world = World::new();
            assert_eq!(world.file("file"), FILE);
            Both(world, Layouts::default())
        }

        fn inode(&self) -> Inode {
            self.0.inode(FILE)
        }

        fn write(&mut self, offset: u64, data: &[u8]) {
            let before = self.inode();
            self.0.write(FILE, offset, data);
            self.1.written((FILE, offset, &Bytes::copy_from_slice(data)), [&before, &self.inode()], usize::MAX);
        }

        fn in_state(&self, offset: u64) -> Layout {
            let read = ReadLayout { ino: FILE, offset, len: WINDOW as u32 };
            let Ok(Answer::Layout(layout)) = self.0.ask(&Cred::ROOT, read) else { panic!("no layout") };
            layout
        }

        fn fetch(&mut self, offset: u64) {
            self.1.keep((FILE, offset), self.in_state(offset), usize::MAX);
        }

        fn known(&self, offset: u64) -> Option<Layout> {
            self.1.answer(&ReadLayout { ino: FILE, offset, len: WINDOW as u32 }, &self.inode())
        }

        fn known_bytes(&self) -> Option<Vec<u8>> {
            self.known(0).map(|layout| first_bytes(layout.pieces))
        }
    }

    proptest! {
        #[test]
        fn a_short_file_has_the_bytes_of_the_state(writes in prop::collection::vec((0..20_000u64, 1..9_000usize, any::<bool>()), 1..8)) {
            let mut both = Both::new();
            for (number, (offset, len, fetches)) in writes.into_iter().enumerate() {
                both.write(offset.min(both.inode().size), &vec![number as u8; len]);
                prop_assert_eq!(both.known_bytes(), Some(first_bytes(both.in_state(0).pieces)));
                if fetches {
                    both.fetch(0);
                }
            }
            prop_assert_eq!(both.1.newer_bytes, weight(&both.1.newer[&(FILE, 0)]));
        }
    }

    #[test]
    fn many_appends_leave_few_pieces() {
        let mut both = Both::new();
        for number in 0..100 {
            both.write(number.into(), &[number]);
            assert_eq!(both.known_bytes(), Some(Vec::from_iter(0..=number)));
            assert!(both.known(0).unwrap().pieces.len() <= APPENDS_MAX);
        }
    }

    #[test]
    fn a_file_with_holes_is_kept_up_to_a_window() {
        let mut both = Both::new();
        both.0.run(&Cred::ROOT, SetAttr { ino: FILE, size: Some(100), ..SET_NOTHING }).unwrap();
        let mut bytes = vec![0; 500_001];
        for offset in [64, 500_000, 0] {
            both.write(offset as u64, &[7]);
            bytes[offset] = 7;
        }
        assert!(both.known_bytes() == Some(bytes));
        both.write(WINDOW - 1, b"ab");
        assert_eq!(both.known(0), None);
    }

    #[test]
    fn a_write_does_not_build_on_outdated_bytes() {
        let mut both = Both::new();
        both.write(0, b"mine");
        both.0.write(FILE, 0, b"else");
        both.write(4, b"more");
        assert_eq!(both.known(0), None);
    }

    #[test]
    fn a_long_file_keeps_the_current_layouts_that_a_write_does_not_touch() {
        let (mut both, windows) = (Both::new(), [0, 1, 2, 3].map(|number| number * WINDOW));
        both.write(3 * WINDOW, b"end");
        both.fetch(0);
        both.0.write(FILE, 0, b"else");
        windows[1..].iter().for_each(|offset| both.fetch(*offset));
        both.write(2 * WINDOW - 1, b"ab");
        assert_eq!(windows.map(|offset| both.known(offset)), [None, None, None, Some(both.in_state(3 * WINDOW))]);
    }
}
