//! The slow part of a large change: frees the extents below a cover in steps, and then puts the cover in their place.

use super::layers::{Layer, lay, lay_bytes, layer, take};
use super::span::FAR;
use crate::limits::{COVERS_MAX, INLINE_PIECE};
use crate::meta::txn::damaged;
use crate::meta::{Answer, Content, Inode, Run, Store, Txn};
use crate::types::Ino;

/// Turning a cover into an extent is about as much work as freeing this many extents.
const COVER_COSTS: usize = 2;

/// Whether the file has too many covers for another change, which may add two. Some must be settled first.
pub(crate) fn is_crowded(inode: &Inode) -> bool {
    inode.covers as usize + 2 > COVERS_MAX
}

/// Settles the file's covers in their order, as far as one operation may. An operation on a crowded file does only this,
/// and the caller then repeats the operation.
pub(crate) fn settle<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, mut inode: Inode) -> Run<Answer> {
    let mut left = txn.extents_at_once;
    loop {
        left = left.saturating_sub(settle_first(txn, ino, &mut inode, left)?);
        if left == 0 || inode.covers == 0 || !txn.settles_several {
            txn.put_inode(ino, inode)?;
            return Ok(Answer::Unfinished);
        }
    }
}

/// Frees up to `most` of the extents below the first cover. When all are freed, the cover becomes an extent. Returns the
/// work, in extents.
fn settle_first<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, inode: &mut Inode, most: usize) -> Run<usize> {
    let first = layer(txn, Layer::Covers, ino, (0, FAR), 1)?.pop();
    let cover = first.ok_or_else(damaged)?;
    let mut below = layer(txn, Layer::Extents, ino, (cover.start, cover.end), most + 1)?;
    let is_all = below.len() <= most;
    below.truncate(most);
    let mut work = COVER_COSTS + below.len();
    let freed_to = below.last().map_or(cover.end, |last| last.end.min(cover.end));
    for span in below {
        take(txn, Layer::Extents, ino, inode, span, (cover.start, cover.end))?;
    }
    if is_all {
        match cover.content.clone() {
            Content::Hole => {}
            Content::Inline(bytes) => {
                work += bytes.len() / INLINE_PIECE as usize;
                lay_bytes(txn, Layer::Extents, ino, inode, cover.start, bytes)?;
            }
            _ => lay(txn, Layer::Extents, ino, inode, cover.clone(), None)?,
        }
        take(txn, Layer::Covers, ino, inode, cover, (0, FAR))?;
    } else if cover.content == Content::Hole {
        // Shorten the cover, so that the next step does not search the range that is already empty.
        take(txn, Layer::Covers, ino, inode, cover, (0, freed_to))?;
    }
    Ok(work)
}
