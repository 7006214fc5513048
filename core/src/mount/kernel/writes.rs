//! # The notice about an append that the mount has made ahead
//!
//! The kernel drops a file's size and times by itself before a write returns, and keeps its mode and owner. A notice
//! drops these too, so each `echo line >> log` would begin with a question. But without a notice, another program could
//! read the new bytes while the writer still waits for a processor, and find the old size afterwards.
//!
//! Only this machine has the new bytes. So the notice is put off while only the writer uses the machine:
//!
//! ```text
//!   write --> put off --+-- the writer's next call, or the last close for writing --> dropped
//!                       +-- any other input, or a message to the node --------------> sent first
//! ```
//! The kernel drops the attributes in the answer to a question that such a notice has overtaken. So a pause follows, or
//! else a program that asks after each append would never get its answer into the kernel.
//!
//! Invariant: while a notice is put off, the machine answers only releases, and writes to that file.

use crate::meta::Query;
use crate::mount::call::{Call, Thread};
use crate::mount::io::{Input, Output};
use crate::types::Ino;

/// The time in which no notice is put off, after one has overtaken a question.
const PAUSE_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Writes {
    /// The file whose notice is put off, and its last writer.
    put_off: Option<(Ino, Option<Thread>)>,
    paused_until: u64,
}

impl Writes {
    pub(super) fn are_paused(&self, now: u64) -> bool {
        now < self.paused_until
    }

    pub(super) fn put_off(&mut self, file: Ino, writer: Option<Thread>) {
        self.put_off = Some((file, writer));
    }

    /// Drops the notice about a file that nobody has open for writing any more.
    pub(super) fn have_returned(&mut self, ino: Ino) {
        self.put_off.take_if(|(file, _)| *file == ino);
    }

    /// Takes the notice that has to come before an input. Drops it if the input shows that the write has returned.
    pub(super) fn due_before(&mut self, input: &Input, now: u64) -> Option<Ino> {
        let (file, writer) = self.put_off?;
        let Input::Call { thread, call, .. } = input else { return self.take() };
        match call {
            Call::Release(_) => None,
            Call::Write { ino, mapped: false, .. } if *ino == file => None,
            _ if writer.is_some() && *thread == writer && call.follows_last_reply() => {
                self.put_off = None;
                None
            }
            Call::Ask(query) if may_show(query, file) => {
                self.paused_until = now + PAUSE_US;
                self.take()
            }
            _ => self.take(),
        }
    }

    /// Takes the notice if a step ends with anything but its one answer.
    pub(super) fn due_with(&mut self, outputs: &[Output]) -> Option<Ino> {
        match outputs {
            [Output::Respond { .. }] | [Output::Ahead(_), Output::Respond { .. }] => None,
            _ => self.take(),
        }
    }

    fn take(&mut self) -> Option<Ino> {
        self.put_off.take().map(|(file, _)| file)
    }
}

/// Whether the answer to a question may have the attributes of this file.
fn may_show(query: &Query, file: Ino) -> bool {
    matches!(query, Query::Lookup(_) | Query::ReadDir(_)) || matches!(query, Query::GetAttr(get) if get.ino == file)
}
