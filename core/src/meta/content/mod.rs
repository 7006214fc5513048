//! # File contents: extents, and covers over them
//!
//! A file's bytes come from its extents; a range without an extent reads as zeros. An extent is stored under the offset
//! just past its end, so that one forward scan from an offset finds the extent that covers it and those that follow.
//!
//! ```text
//!   offset   0        4096      8192              20000        size
//!   extents  [inline ][inline ] .....hole........ [slice 7.3 +0][zero....]
//! ```
//!
//! Truncating a file, punching a hole or writing over a range frees the extents that were there. A file can have
//! millions of extents, but one operation frees [`EXTENTS_AT_ONCE`](crate::limits::EXTENTS_AT_ONCE) at most. If there
//! are more, they stay, and the new content is laid over them as a *cover*. So the change takes effect at one moment,
//! however much it replaces. [`settle`](mod@settle) later frees the hidden extents in steps, and then turns the cover
//! into an extent.
//!
//! ```text
//!   extents  [a][b][c][d][e][f][g][h]        truncated to the end of b       [a][b][c][d][e][f][g][h]
//!   covers                                                                         [hole..............
//!   read     [a][b][c][d][e][f][g][h]                                        [a][b]
//! ```
//!
//! All reads and changes consist of three steps: [`make_way`](layers::make_way) clears a range in both layers, or
//! reports that it has too many extents; [`lay`](layers::lay) stores an extent in an empty range; [`spans`] reads the
//! visible content. These functions keep the slices' `refs` and the inode's `allocated` and `covers` correct; the
//! caller stores the inode. Beyond the file's length, only allocated zeros can be visible, so a file that grows reads
//! zeros there.

mod layers;
mod range;
mod settle;
mod slices;
mod span;
mod write;

#[cfg(test)]
mod tests;

pub(super) use layers::spans;
pub(super) use range::{allocate, cut, end_of, truncate, zero};
pub(crate) use settle::{is_crowded, settle};
pub use slices::SliceRef;
pub(super) use slices::{check_slice, slice_info};
pub(super) use span::{FAR, Span};
pub(super) use write::{write_inline, write_slice, write_spans};
