//! # Stores into mappings, which the mount cannot see
//!
//! While a program has a file open for writing, it may have changed any page of it that the kernel was given. The nodes
//! get these bytes only when the kernel writes the page back. The mount can force that only by having the page dropped,
//! and that loses the bytes of a direct read that is just filling it. So beside a writer:
//! * an open drops no pages;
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
    fn may_have_stores(&self, ino: Ino, handles: &Handles) -> bool {
        handles.write(ino) && self.pages.has(ino)
    }

    /// Returns the parts that count as data, in their order, if a call looks for data or a hole.
    pub(crate) fn stores_for(&self, call: &Call, handles: &Handles) -> Vec<Part> {
        match call {
            Call::Ask(Query::Seek(seek)) if self.may_have_stores(seek.ino, handles) => self.pages.parts_of(seek.ino),
            _ => Vec::new(),
        }
    }

    /// Gives a block to each file in an answer that has none, and that may have stores.
    pub(crate) fn count_stores(&self, end: &mut End, mount: &mut Context<'_>) {
        let count = |attr: &mut Attr| {
            let lacks_block = attr.allocated == 0 && attr.size > 0;
            let gets_block = lacks_block && self.may_have_stores(attr.ino, mount.programs.handles);
            if gets_block {
                attr.allocated = ONE_BLOCK;
            }
            gets_block
        };
        match end {
            // The kernel may have the attributes from before its first page.
            End::Opened(attr) => mount.out.extend(count(attr).then_some(Output::ForgetAtOnce(attr.ino))),
            End::Done(Done::Answer(Answer::Attr(attr))) => _ = count(attr),
            End::Done(Done::Answer(Answer::Listing { entries, .. })) => {
                entries.iter_mut().filter_map(|entry| entry.attr.as_mut()).for_each(|attr| _ = count(attr));
            }
            End::Done(_) => {}
        }
    }
}
