//! Writing bytes, slices, and the content of another file.

use super::layers::{Layer, lay, lay_bytes, make_way, spans};
use super::range::cut;
use super::slices::SliceRef;
use super::span::Span;
use crate::limits::INLINE_PIECE;
use crate::meta::{Content, Inode, Run, Store, Txn};
use crate::types::Ino;
use bytes::{Bytes, BytesMut};

/// Writes inline bytes, and joins them with adjacent inline bytes of the same piece. So a stream of appends rewrites
/// only the last piece.
pub(crate) fn write_inline<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    ino: Ino,
    inode: &mut Inode,
    offset: u64,
    data: &Bytes,
) -> Run<()> {
    let end = offset + data.len() as u64;
    let piece = offset - offset % INLINE_PIECE;
    let head = inline_at(txn, (ino, inode), offset.saturating_sub(1), (piece, offset))?;
    let tail = inline_at(txn, (ino, inode), end, (end, end.next_multiple_of(INLINE_PIECE)))?;
    let (start, end) = (offset - head.len() as u64, end + tail.len() as u64);
    let bytes = match (head.is_empty(), tail.is_empty()) {
        (true, true) => data.clone(),
        _ => joined([&head, data, &tail]),
    };
    let layer = make_way(txn, ino, inode, start, end)?;
    lay_bytes(txn, layer, ino, inode, start, bytes)
}

fn joined(parts: [&Bytes; 3]) -> Bytes {
    let mut all = BytesMut::with_capacity(parts.iter().map(|part| part.len()).sum());
    parts.iter().for_each(|part| all.extend_from_slice(part));
    all.freeze()
}

/// Returns the part between `from` and `to` of the inline extent at an offset, or no bytes if that extent is not
/// inline.
fn inline_at<S: Store + ?Sized>(txn: &Txn<'_, S>, file: (Ino, &Inode), at: u64, (from, to): (u64, u64)) -> Run<Bytes> {
    if from == to {
        return Ok(Bytes::new());
    }
    let Some(span) = spans(txn, file, at, at + 1, 1)?.pop() else { return Ok(Bytes::new()) };
    match span.clip(from, to)? {
        Some(Span { content: Content::Inline(bytes), .. }) => Ok(bytes),
        _ => Ok(Bytes::new()),
    }
}

/// Replaces the content of a range by the first bytes of a slice.
pub(crate) fn write_slice<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    ino: Ino,
    inode: &mut Inode,
    (offset, end): (u64, u64),
    slice: &SliceRef,
) -> Run<()> {
    let layer = make_way(txn, ino, inode, offset, end)?;
    let content = Content::Slice { id: slice.id, at: 0 };
    lay(txn, layer, ino, inode, Span { start: offset, end, content }, Some(slice))
}

/// Replaces the content of a range by `spans` of any file, and shares their slices. The range must have few extents.
pub(crate) fn write_spans<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    ino: Ino,
    inode: &mut Inode,
    (from, to): (u64, u64),
    spans: Vec<Span>,
) -> Run<()> {
    cut(txn, ino, inode, from, to)?;
    // Adjacent bytes are joined first, so that the target gets as few extents as possible.
    let mut bytes = BytesMut::new();
    let mut spans = spans.into_iter().peekable();
    while let Some(span) = spans.next() {
        let Content::Inline(some) = &span.content else {
            lay(txn, Layer::Extents, ino, inode, span, None)?;
            continue;
        };
        bytes.extend_from_slice(some);
        let goes_on = |next: &Span| next.start == span.end && matches!(next.content, Content::Inline(_));
        if !spans.peek().is_some_and(goes_on) {
            let start = span.end - bytes.len() as u64;
            lay_bytes(txn, Layer::Extents, ino, inode, start, bytes.split().freeze())?;
        }
    }
    Ok(())
}
