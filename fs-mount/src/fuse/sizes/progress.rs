//! Finds out in `/proc` how far a thread has got with its reply.

use super::bounds::Untaken;
use crate::fuse::inode::STAT_THREAD;
use crate::fuse::{procfs, status_field};
use std::collections::BTreeMap;
use std::time::Duration;

/// The processor time in which any thread is done with a reply.
const DONE_NS: u64 = 1_000_000;
/// The time that a thread gets if `/proc` hides its processor time, or the place where it sleeps.
const IF_HIDDEN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Unsent,
    /// The thread may not have taken its reply yet.
    Woken,
    /// The thread waits for a page that it will clear, and will drop all pages of the file afterwards.
    WaitsToClear,
    /// The thread waits for a page, and may clear it afterwards.
    WaitsForPage,
    Done,
}

/// The processor time that the thread of each reply had used at the first look.
#[derive(Default)]
pub(super) struct Observer(BTreeMap<(u64, u32), u64>);

impl Observer {
    /// A reply wakes its thread, which sleeps only for pages until it is done. A thread that cannot be seen counts as
    /// done.
    pub(super) fn progress(&mut self, reply: &Untaken) -> Progress {
        let thread = reply.thread;
        if reply.is_unsent() {
            return Progress::Unsent;
        }
        match status_field(thread, "State:").and_then(|state| state.chars().next()) {
            Some('R') if !self.has_run(reply) => Progress::Woken,
            Some('D') => match procfs::read(thread, "wchan") {
                Some(function) if function == "0" && reply.since.elapsed() < IF_HIDDEN => Progress::Woken,
                Some(function) if function.contains("folio") || function.contains("page") => at_page(thread),
                _ => Progress::Done,
            },
            _ => Progress::Done,
        }
    }

    fn has_run(&mut self, reply: &Untaken) -> bool {
        let used = procfs::read(reply.thread, "schedstat").and_then(|times| times.split(' ').next()?.parse().ok());
        match used {
            None | Some(0) => reply.since.elapsed() >= IF_HIDDEN,
            Some(used) => used >= *self.0.entry((reply.number, reply.thread)).or_insert(used) + DONE_NS,
        }
    }
}

/// Returns the progress of a thread that waits for a page. Only root may see its stack. The stack of any other thread is
/// left alone, because reading it waits for an `execve`, which may wait for a held write.
fn at_page(thread: u32) -> Progress {
    match std::fs::read_to_string(format!("/proc/{thread}/stack")) {
        Ok(stack) if stack.contains("truncate_inode_pages") => Progress::WaitsToClear,
        // The mount's own `stat` reads no page.
        Err(_) if procfs::read(thread, "comm").is_some_and(|name| name.trim_end() == STAT_THREAD) => {
            Progress::WaitsToClear
        }
        _ => Progress::WaitsForPage,
    }
}
