//! # The attributes of directories in which the mount changes names by itself
//!
//! With the reply to such a change, the kernel drops the directory's times, size and link count. Newer kernels keep its
//! mode and owner, and need no question before the next change. A notice would drop these too.
//!
//! But only a notice stops an older answer that is still on its way to a thread, which would bring the old attributes
//! back. So the mount sends one, unless all answers since the last change went to the thread that makes this change.

use crate::mount::call::Thread;
use crate::types::Ino;
use std::collections::BTreeMap;

/// The most directories that are remembered. The others get a notice.
const PARENTS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Parents {
    /// The only thread that was shown a directory's attributes since the last change, if there was one.
    shown_to: BTreeMap<Ino, Option<Thread>>,
}

impl Parents {
    /// Notes that no earlier answer about a directory can reach the kernel's cache any more.
    pub(super) fn settle(&mut self, dir: Ino) {
        if self.shown_to.len() >= PARENTS_MAX {
            self.shown_to.clear();
        }
        self.shown_to.insert(dir, None);
    }

    /// Notes an answer with attributes that the kernel may keep.
    pub(super) fn shown(&mut self, dir: Ino, thread: Option<Thread>) {
        if thread.is_some() && self.is_settled_for(dir, thread) {
            self.shown_to.insert(dir, thread);
        } else {
            self.shown_to.remove(&dir);
        }
    }

    /// Whether no answer about a directory can be on its way while this thread waits for a change.
    pub(super) fn is_settled_for(&self, dir: Ino, thread: Option<Thread>) -> bool {
        self.shown_to.get(&dir).is_some_and(|shown_to| shown_to.is_none() || *shown_to == thread)
    }
}
