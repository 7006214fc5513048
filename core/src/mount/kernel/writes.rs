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

use super::{Context, Kernel};
use crate::meta::Query;
use crate::mount::call::{Call, Thread};
use crate::mount::copies::{Held, Origin};
use crate::mount::io::{Input, Output};
use crate::types::{Ino, Object};

/// The time in which no notice is put off, after one has overtaken a question.
const PAUSE_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Writes {
    /// The file whose notice is put off, and its last writer.
    put_off: Option<(Ino, Option<Thread>)>,
    paused_until: u64,
}

impl Writes {
    /// Drops the notice about a file that nobody has open for writing any more.
    pub(super) fn have_returned(&mut self, ino: Ino) {
        self.put_off.take_if(|(file, _)| *file == ino);
    }
}

impl Kernel {
    /// Puts off the notice about a write that leaves the mode as it is, and that is the input of this step. Returns
    /// `false` if the write has to go the usual way.
    pub(crate) fn put_off_notice(&mut self, file: Ino, writer: Option<Thread>, mount: &mut Context<'_>) -> bool {
        let (whole, cache) = (Object::Whole(file), &mut mount.copies.cache);
        let until = cache.times(&whole).map_or(0, |times| times.until);
        let may_wait = (self.writes.paused_until..until).contains(&mount.now)
            && cache.is_own(&whole)
            && !self.is_leaving(&whole)
            && !self.pages.may_have(file, mount.programs);
        if may_wait {
            // A new copy covers the mode and the owner. Reads that began under the old one may have old bytes.
            let mut held = Held::known_until(until, mount.now);
            held.origin = Origin::Own;
            cache.insert(whole, held);
            self.writes.put_off = Some((file, writer));
        }
        may_wait
    }

    /// Sends a notice that was put off before an input can show the write, or drops it if the write has returned.
    pub(crate) fn before_step(&mut self, input: &Input, mount: &mut Context<'_>) {
        let Some((file, writer)) = self.writes.put_off else { return };
        let Input::Call { thread, call, .. } = input else { return self.send_put_off(mount) };
        match call {
            Call::Release(_) => {}
            Call::Write { ino, mapped: false, .. } if *ino == file => {}
            _ if writer.is_some() && *thread == writer && call.follows_last_reply() => self.writes.put_off = None,
            Call::Ask(query) if may_show(query, file) => {
                self.writes.paused_until = mount.now + PAUSE_US;
                self.send_put_off(mount);
            }
            _ => self.send_put_off(mount),
        }
    }

    /// Sends a notice that was put off if a step ends with anything but its one answer.
    pub(crate) fn after_step(&mut self, mount: &mut Context<'_>) {
        if !matches!(mount.out[..], [Output::Respond { .. }] | [Output::Ahead(_), Output::Respond { .. }]) {
            self.send_put_off(mount);
        }
    }

    pub(crate) fn send_put_off(&mut self, mount: &mut Context<'_>) {
        let Some((file, _)) = self.writes.put_off.take() else { return };
        mount.out.insert(0, Output::ForgetAtOnce(file));
        // The next writes need no notice. The kernel has got nothing new under this copy.
        mount.copies.cache.remove(&Object::Whole(file));
    }
}

/// Whether the answer to a question may have the attributes of this file.
fn may_show(query: &Query, file: Ino) -> bool {
    matches!(query, Query::Lookup(_) | Query::ReadDir(_)) || matches!(query, Query::GetAttr(get) if get.ino == file)
}
