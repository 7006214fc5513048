//! # Dirty pages, which the mount cannot see
//!
//! While a program has a file open for writing, it may have changed any page of it that the kernel was given. The nodes
//! get these bytes only when the kernel writes the page back. The mount can force that only by having the page dropped,
//! and that loses the bytes of a direct read that is just filling it. So beside a writer:
//! * the reply to an open drops no pages, unless another mount may have changed the file;
//! * `SEEK_DATA` and `SEEK_HOLE` count the kernel's pages as data, or `cp` would skip the stores into a hole;
//! * a file with such pages has at least one block, or `tar --sparse` would take it for one hole.

use super::{Context, Kernel, Programs};
use crate::meta::ops::WriteAt;
use crate::meta::{Answer, Query};
use crate::mount::call::{Call, Done, End};
use crate::mount::handles::Handles;
use crate::mount::io::Output;
use crate::mount::told::{Pages, Part};
use crate::types::{Attr, Ino};

/// The allocated bytes of a file whose only data may be in the kernel's pages.
const ONE_BLOCK: u64 = 4_096;

impl Kernel {
    fn may_be_dirty(&self, ino: Ino, handles: &Handles) -> bool {
        handles.write(ino) && self.pages.has(ino)
    }

    /// Follows the version of a written file's bytes through the end of a call. Returns the way to open the file, given
    /// the one that would be right without a writer.
    pub(crate) fn spare_pages(&mut self, call: &Call, end: &End, pages: Pages, programs: Programs<'_>) -> Pages {
        match end {
            End::Opened(attr) if programs.handles.write(attr.ino) => {
                let are_current = !self.pages.has(attr.ino) || self.contents.get(&attr.ino) >= Some(&attr.content);
                // The answer may have overtaken the reply to this mount's own page.
                if !are_current && pages == Pages::No && programs.calls.is_writing_back(attr.ino) {
                    return Pages::Bypassed;
                }
                let known = self.contents.entry(attr.ino).or_insert(attr.content);
                *known = attr.content.max(*known);
                return if are_current { pages.staying() } else { pages };
            }
            End::Opened(attr) if call.writes() => _ = self.contents.insert(attr.ino, attr.content),
            End::Done(done) if let Some(attr) = done.attr().filter(|attr| has_changed_bytes(call, attr)) => {
                if let Some(known) = self.contents.get_mut(&attr.ino).filter(|known| known.next() == attr.content) {
                    *known = attr.content;
                }
            }
            _ => {}
        }
        pages
    }

    /// Forgets all versions, because another mount may give those of lost changes to other bytes.
    pub(crate) fn forget_contents(&mut self) {
        self.contents.clear();
    }

    /// Returns the parts that count as data, in their order, if a call looks for data or a hole.
    pub(crate) fn dirty_parts_for(&self, call: &Call, handles: &Handles) -> Vec<Part> {
        match call {
            Call::Ask(Query::Seek(seek)) if self.may_be_dirty(seek.ino, handles) => self.pages.parts_of(seek.ino),
            _ => Vec::new(),
        }
    }

    /// Gives a block to each file in an answer that has none, and that may have dirty pages.
    pub(crate) fn count_dirty_pages(&self, end: &mut End, mount: &mut Context<'_>) {
        let handles = mount.programs.handles;
        let lacks_block = |attr: &Attr| attr.allocated == 0 && attr.size > 0 && self.may_be_dirty(attr.ino, handles);
        match end {
            End::Opened(attr) if lacks_block(attr) => {
                attr.allocated = ONE_BLOCK;
                // The kernel may have the attributes from before its first page.
                mount.out.push(Output::ForgetAtOnce(attr.ino));
            }
            End::Done(Done::Answer(Answer::Attr(attr))) if lacks_block(attr) => attr.allocated = ONE_BLOCK,
            End::Done(Done::Answer(Answer::Listing { entries, .. })) => {
                let attrs = entries.iter_mut().filter_map(|entry| entry.attr.as_mut());
                attrs.filter(|attr| lacks_block(attr)).for_each(|attr| attr.allocated = ONE_BLOCK);
            }
            _ => {}
        }
    }
}

/// Whether a call that has left a file with these attributes has changed its bytes. A mapped page beyond the end has not.
fn has_changed_bytes(call: &Call, after: &Attr) -> bool {
    match call {
        Call::Write { at: WriteAt::Offset(offset), .. } => *offset < after.size,
        Call::Write { .. } => true,
        Call::Do(op) => op.changes_bytes_of() == Some(after.ino),
        _ => false,
    }
}
