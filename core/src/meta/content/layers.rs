//! The two layers of a file's content, and the three steps from which all reads and changes are built.

use super::slices::{self, SliceRef};
use super::span::{FAR, Span};
use crate::limits::{COVERS_MAX, INLINE_EXTENT_MAX, INLINE_PIECE};
use crate::meta::txn::damaged;
use crate::meta::{Content, Extent, Inode, Key, Run, Store, Txn, Value};
use crate::types::Ino;
use bytes::Bytes;

/// The two layers of a file's content: its extents, and the covers over them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layer {
    Extents,
    Covers,
}

impl Layer {
    fn key(self, ino: Ino, end: u64) -> Key {
        match self {
            Layer::Extents => Key::Extent(ino, end),
            Layer::Covers => Key::Cover(ino, end),
        }
    }
}

/// Returns the extents or covers of one layer that touch `from..to`, uncut and in order, at most `max` of them.
pub(super) fn layer<S: Store + ?Sized>(
    txn: &Txn<'_, S>,
    layer: Layer,
    ino: Ino,
    (from, to): (u64, u64),
    max: usize,
) -> Run<Vec<Span>> {
    if from >= to {
        return Ok(Vec::new());
    }
    let end = layer.key(Ino(ino.0 + 1), 0);
    if to == FAR {
        return txn.range(&layer.key(ino, from + 1), &end, max)?.into_iter().map(Span::from_pair).collect();
    }
    // First come the spans that end inside the range, then the one that may reach beyond it.
    let inside = txn.range(&layer.key(ino, from + 1), &layer.key(ino, to), max)?;
    let mut spans = inside.into_iter().map(Span::from_pair).collect::<Run<Vec<_>>>()?;
    if spans.len() < max {
        let next = txn.range(&layer.key(ino, to), &end, 1)?;
        for pair in next {
            let span = Span::from_pair(pair)?;
            if span.start < to {
                spans.push(span);
            }
        }
    }
    Ok(spans)
}

/// Returns a file's extents as [`layer`] does. Most writes go to an empty file, which needs no search.
fn extents<S: Store + ?Sized>(
    txn: &Txn<'_, S>,
    (ino, inode): (Ino, &Inode),
    range: (u64, u64),
    max: usize,
) -> Run<Vec<Span>> {
    if inode.allocated == 0 {
        return Ok(Vec::new());
    }
    layer(txn, Layer::Extents, ino, range, max)
}

pub(super) fn covers<S: Store + ?Sized>(
    txn: &Txn<'_, S>,
    ino: Ino,
    inode: &Inode,
    range: (u64, u64),
) -> Run<Vec<Span>> {
    if inode.covers == 0 {
        return Ok(Vec::new());
    }
    layer(txn, Layer::Covers, ino, range, COVERS_MAX)
}

/// Returns the visible content between two offsets, in order: at most `max` extents, cut only where covers hide them.
/// If there are `max`, more may follow the last one.
pub(crate) fn spans<S: Store + ?Sized>(
    txn: &Txn<'_, S>,
    (ino, inode): (Ino, &Inode),
    from: u64,
    to: u64,
    max: usize,
) -> Run<Vec<Span>> {
    if inode.covers == 0 {
        return extents(txn, (ino, inode), (from, to), max);
    }
    let mut spans = Vec::new();
    // The end of the last cover.
    let mut bare = 0;
    let end = Span { start: FAR, end: FAR, content: Content::Hole };
    for cover in covers(txn, ino, inode, (0, FAR))?.into_iter().chain([end]) {
        let between = (from.max(bare), to.min(cover.start));
        for span in layer(txn, Layer::Extents, ino, between, max - spans.len())? {
            spans.extend(span.clip(bare, cover.start)?);
        }
        if spans.len() == max || cover.start >= to {
            break;
        }
        bare = cover.end;
        if cover.end > from && cover.content != Content::Hole {
            spans.push(cover);
        }
    }
    Ok(spans)
}

/// Makes room for new content in a range, and returns the layer for this content: extents, or covers if the range has
/// too many extents to free at once.
pub(super) fn make_way<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    ino: Ino,
    inode: &mut Inode,
    from: u64,
    to: u64,
) -> Run<Layer> {
    let found = extents(txn, (ino, inode), (from, to), txn.extents_at_once + 1)?;
    let are_few = found.len() <= txn.extents_at_once;
    for span in found.into_iter().filter(|_| are_few) {
        take(txn, Layer::Extents, ino, inode, span, (from, to))?;
    }
    for cover in covers(txn, ino, inode, (from, to))? {
        take(txn, Layer::Covers, ino, inode, cover, (from, to))?;
    }
    Ok(if are_few { Layer::Extents } else { Layer::Covers })
}

/// Removes the part between two offsets from an extent or a cover.
pub(super) fn take<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    layer: Layer,
    ino: Ino,
    inode: &mut Inode,
    span: Span,
    (from, to): (u64, u64),
) -> Run<()> {
    txn.delete(layer.key(ino, span.end));
    inode.allocated = inode.allocated.checked_sub(span.allocated()).ok_or_else(damaged)?;
    if layer == Layer::Covers {
        inode.covers = inode.covers.checked_sub(1).ok_or_else(damaged)?;
    }
    // Store the remaining parts before the old reference is released, so that the slice is not deleted in between.
    for kept in [span.clip(0, from)?, span.clip(to, FAR)?].into_iter().flatten() {
        lay(txn, layer, ino, inode, kept, None)?;
    }
    if let Content::Slice { id, .. } = span.content {
        slices::release(txn, id)?;
    }
    Ok(())
}

/// Stores an extent or a cover in an empty range of the layer. `slice` describes a slice that may be new.
pub(super) fn lay<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    layer: Layer,
    ino: Ino,
    inode: &mut Inode,
    span: Span,
    slice: Option<&SliceRef>,
) -> Run<()> {
    if let Content::Slice { id, .. } = span.content {
        slices::refer(txn, ino, id, slice)?;
    }
    inode.allocated += span.allocated();
    inode.covers += u32::from(layer == Layer::Covers);
    txn.put(layer.key(ino, span.end), Value::Extent(Extent { start: span.start, content: span.content }));
    Ok(())
}

/// Stores inline bytes in an empty range.
pub(super) fn lay_bytes<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    layer: Layer,
    ino: Ino,
    inode: &mut Inode,
    mut start: u64,
    mut bytes: Bytes,
) -> Run<()> {
    while !bytes.is_empty() {
        let room = match layer {
            Layer::Extents if txn.has_long_extents => INLINE_EXTENT_MAX as usize,
            Layer::Extents => (INLINE_PIECE - start % INLINE_PIECE) as usize,
            Layer::Covers => bytes.len(),
        };
        let piece = bytes.split_to(bytes.len().min(room));
        let end = start + piece.len() as u64;
        lay(txn, layer, ino, inode, Span { start, end, content: Content::Inline(piece) }, None)?;
        start = end;
    }
    Ok(())
}
