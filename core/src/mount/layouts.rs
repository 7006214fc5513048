//! # Layouts that were asked for ahead
//!
//! A layout says where a part of a file lies, and has the bytes themselves if they are short. It names the version of
//! the file's content, and stays true for that version for ever. So a layout needs no copy of its own: it answers a
//! read while the mount's copy of the inode, or its own record, has the same version.
//!
//! Slices move without notice. After a read has missed one, the mount drops all layouts.

use crate::meta::ops::ReadLayout;
use crate::meta::{Inode, Layout, Piece, PieceSource};
use crate::types::{Ino, Kind};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The part of a file that one layout covers. It begins at a multiple of this size.
pub(super) const WINDOW: u64 = 1 << 20;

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
        let mut weight = 2 * (size_of::<(Window, Layout)>() + size_of_val(&layout.pieces[..]));
        for piece in &mut layout.pieces {
            if let PieceSource::Inline(bytes) = &mut piece.source {
                // The bytes would keep their whole receive buffer in memory.
                *bytes = Bytes::copy_from_slice(bytes);
                weight += bytes.len();
            }
        }
        if self.newer_bytes + weight > room / 2 {
            (self.older, self.newer_bytes) = (std::mem::take(&mut self.newer), 0);
        }
        self.newer_bytes += weight;
        self.newer.insert(window, layout);
    }

    /// Returns the layout of a window, if it belongs to this version of the file.
    pub(super) fn get(&self, window: Window, inode: &Inode) -> Option<&Layout> {
        let layout = self.newer.get(&window).or_else(|| self.older.get(&window));
        layout.filter(|layout| (layout.content, layout.size) == (inode.content, inode.size))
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

fn part_of(piece: &Piece, skipped: u64, len: u64) -> Piece {
    let mut source = piece.source.clone();
    match &mut source {
        PieceSource::Zeros => {}
        PieceSource::Inline(bytes) => *bytes = bytes.slice(skipped as usize..(skipped + len) as usize),
        PieceSource::Slice { at, .. } => *at += skipped as u32,
    }
    Piece { len, source }
}
