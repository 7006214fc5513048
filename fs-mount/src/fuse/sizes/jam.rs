//! # A thread that waits to clear a held page
//!
//! Such a thread has taken a size, and will clear the page beyond that size before it drops the page. So the page may go
//! out only while the kernel's size is no larger, and replies with larger sizes wait for the thread.
//!
//! In Linux 6.12, an earlier append can still raise the size, because its writer first waits for a page. Then all would wait
//! for each other:
//!
//! ```text
//!   the page --> a smaller size in the kernel --> a reply with the file's new size --> the thread --> the page
//! ```
//! The mount breaks this circle with a `stat` of its own, which it answers with the thread's size once more. No program
//! sees that answer, and the kernel clears nothing that the thread would not clear anyway.

use super::bounds::{Unsent, Untaken};
use super::progress::{Observer, Progress};
use super::{File, Sizes};
use crate::fuse::Who;
use crate::fuse::inode::{Inode, this_thread};
use baton_core::types::{Attr, Ino};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

impl Sizes {
    /// Returns the reply with the smallest size whose thread waits to clear a held page of this file.
    pub(super) fn jammed_by(&self, ino: Ino) -> Option<Untaken> {
        if !self.holds_pages(ino) {
            return None;
        }
        self.progress(ino, |_| true, &mut Observer::default())
            .filter_map(|(reply, progress)| (progress == Progress::WaitsToClear).then_some(reply))
            .min_by_key(|reply| reply.effect.size())
    }

    /// Begins the `stat` that gives the kernel the size of this reply again.
    pub(super) fn restore(self: &Arc<Self>, inode: &Inode, ino: Ino, reply: &Untaken) -> io::Result<JoinHandle<bool>> {
        let (sizes, inode, number) = (self.clone(), inode.clone(), reply.number);
        self.inodes.on_thread(move || {
            let thread = this_thread();
            sizes.with(ino, |file| file.restoring.insert(thread, number));
            let is_answered = inode.refresh().is_ok();
            sizes.with(ino, |file| file.restoring.remove(&thread));
            is_answered
        })
    }
}

impl File {
    /// Puts the earlier size into the answer to such a `stat`, which then has to go out at once.
    pub(super) fn repeat_size(&mut self, who: Who, attr: &mut Attr) -> Option<Unsent> {
        let (size, unsent) = self.bounds.repeat(*self.restoring.get(&who.pid)?, who.pid, Instant::now())?;
        attr.size = size;
        Some(unsent)
    }
}
