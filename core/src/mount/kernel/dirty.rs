//! # Dirty pages, which the mount cannot see
//!
//! While a program has a file open for writing, it may have changed any page of it that the kernel was given. The nodes
//! get these bytes only when the kernel writes the page back. The mount can force that only by having the page dropped,
//! and that loses the bytes of a direct read that is just filling it. So beside a writer:
//! * the reply to an open drops no pages;
//! * `SEEK_DATA` and `SEEK_HOLE` count the kernel's pages as data, or `cp` would skip the stores into a hole;
//! * a file with such pages has at least one block, or `tar --sparse` would take it for one hole.

use super::{Context, Kernel};
use crate::meta::{Answer, Query};
use crate::mount::call::{Call, Done, End};
use crate::mount::handles::Handles;
use crate::mount::io::Output;
use crate::mount::told::Part;
use crate::types::{Attr, Ino};

/// The allocated bytes of a file whose only data may be in the kernel's pages.
const ONE_BLOCK: u64 = 4_096;

impl Kernel {
    fn may_be_dirty(&self, ino: Ino, handles: &Handles) -> bool {
        handles.write(ino) && self.pages.has(ino)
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
