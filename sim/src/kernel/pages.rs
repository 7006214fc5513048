//! A double of the kernel's page cache, from which `read` and mappings show a file without asking the mount.
//!
//! The double behaves like the kernel. A page is locked while it is being read; a notice to forget this page waits for
//! the read, and all later notices wait too. `read` asks for the attributes again when they have expired, and drops all
//! pages of the file if its size or modification time differs. A mapped read uses the page without any check.
//!
//! A page that a program has changed through a mapping counts as locked until it is written back. A notice starts that
//! write, and waits for it.

use crate::check::{WriteId, whole};
use baton_core::mount::{Call, Done, Forget, Part, Valid};
use baton_core::types::{Attr, Errno, Ino, Kind, Stamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) const PAGE: u64 = 4096;

#[derive(Default)]
pub(crate) struct Pages {
    /// The pages by inode and number; `None` while a page is locked.
    pages: BTreeMap<(Ino, u64), Option<Bytes>>,
    /// The pages that were being read during a truncation or a write, which drops them as soon as they are there.
    cut: BTreeSet<(Ino, u64)>,
    /// The new bytes of the pages that are locked because programs have changed them.
    changed: BTreeMap<(Ino, u64), Bytes>,
    /// The files that programs have changed through mappings.
    mapped: BTreeSet<Ino>,
    /// The size and the modification time of each file, as the kernel last heard of them.
    seen: BTreeMap<Ino, (u64, Stamp)>,
    /// The notices that were not handled yet, in their order.
    queue: VecDeque<Forget>,
    /// Whether the first notice waits for a locked page.
    waits: bool,
    /// Whether no page was dirty when that notice last looked.
    waits_for_read: bool,
}

/// The outcome of the next notice.
pub(crate) enum Notice {
    /// There is none.
    Nothing,
    /// It waits for a locked page of this file.
    Waits(Ino),
    Handled(Forget),
}

impl Pages {
    /// Takes the attributes of a file, and drops its pages if the file has changed.
    pub(super) fn see(&mut self, attr: &Attr) {
        let now = (attr.size, attr.mtime);
        if attr.kind == Kind::File && self.seen.insert(attr.ino, now).is_some_and(|before| before != now) {
            self.drop_all(attr.ino);
        }
    }

    /// Takes the reply to a SETATTR, and drops the pages if the size has changed. The kernel does so even if a notice
    /// has overtaken the reply.
    pub(super) fn set(&mut self, attr: &Attr) {
        if self.seen.insert(attr.ino, (attr.size, attr.mtime)).is_none_or(|(size, _)| size != attr.size) {
            self.drop_all(attr.ino);
            self.cut.extend(self.pages.keys().filter(|(ino, _)| *ino == attr.ino));
        }
    }

    /// Takes the reply to a write. Linux waits for the reads of the pages in its part, and drops these pages first.
    pub(super) fn wrote(&mut self, ino: Ino, part: Part) {
        let locked = self.pages.range((ino, 0)..=(ino, u64::MAX)).filter(|(_, page)| page.is_none());
        let being_read = locked.map(|(key, _)| *key).filter(|key| !self.changed.contains_key(key));
        self.cut.extend(being_read.filter(|(_, number)| is_in(*number, &[part])));
    }

    /// Notes that a file was opened; its pages stay only if the mount said so.
    pub(super) fn opened(&mut self, ino: Ino, valid: Valid) {
        if !valid.pages.stay() {
            self.drop_all(ino);
        }
    }

    fn drop_all(&mut self, ino: Ino) {
        self.pages.retain(|(of, _), page| *of != ino || page.is_none());
    }

    fn is_any_locked(&self, ino: Ino, parts: &[Part]) -> bool {
        let pages = self.pages.range((ino, 0)..=(ino, u64::MAX));
        pages.filter(|(_, page)| page.is_none()).any(|((_, number), _)| is_in(*number, parts))
    }

    fn forget(&mut self, ino: Ino, parts: &[Part]) {
        self.pages.retain(|(of, number), page| *of != ino || page.is_none() || !is_in(*number, parts));
    }

    /// Whether the page of a read is locked.
    pub(crate) fn is_locked(&self, read: PageRead) -> bool {
        self.pages.get(&(read.ino, read.number())).is_some_and(|page| page.is_none())
    }

    /// Whether the kernel has been told to forget pages of a file, and has not done so.
    pub(crate) fn is_to_forget(&self, ino: Ino) -> bool {
        self.queue.iter().any(|what| matches!(what, Forget::Pages { ino: of, .. } if *of == ino))
    }

    /// Whether a notice waits for a page that is being read.
    pub(crate) fn waits_for_read(&self) -> bool {
        self.waits_for_read
    }

    /// Takes a notice, which is handled later.
    pub(crate) fn queue(&mut self, what: Forget) {
        self.queue.push_back(what);
    }

    /// Handles the next notice. `begin` asks the mount; `keeps`: the kernel keeps the pages by mistake.
    pub(crate) fn handle_notice(
        &mut self,
        mut begin: impl FnMut(Ino, Part) -> Option<Vec<Part>>,
        keeps: bool,
    ) -> Notice {
        let Some(Forget::Pages { ino, mut parts, notice }) = self.queue.front().cloned() else {
            return Notice::Nothing;
        };
        // A waiting notice is already in the kernel, so the mount is not asked again.
        let now: Option<Vec<_>> = match self.waits {
            true => Some(vec![parts.clone()]),
            false => parts.iter().map(|part| begin(ino, *part)).collect(),
        };
        if let Some(now) = now.map(|now| now.concat()) {
            self.waits = self.is_any_locked(ino, &now);
            self.waits_for_read = self.waits && self.changed.is_empty();
            if self.waits {
                return Notice::Waits(ino);
            }
            if !keeps {
                self.forget(ino, &now);
            }
            parts.clear();
        }
        self.queue.pop_front();
        Notice::Handled(Forget::Pages { ino, parts, notice })
    }

    /// Returns the bytes that a program gets, if the page is there.
    pub(crate) fn shown(&self, read: PageRead) -> Option<Bytes> {
        Some(read.shows(self.pages.get(&(read.ino, read.number()))?.as_ref()?, self.size(read.ino)))
    }

    /// Returns the bytes that a program gets after the kernel has dropped an answer about the file's size. The mount's shell
    /// makes a real kernel ask again (docs/decisions: the kernel's size), so only the page itself is judged.
    pub(super) fn shown_uncut(&self, read: PageRead) -> Option<Bytes> {
        let page = self.pages.get(&(read.ino, read.number()))?.as_ref()?;
        Some(read.shows(page, read.end_of(page)))
    }

    pub(super) fn size(&self, ino: Ino) -> u64 {
        self.seen.get(&ino).map_or(0, |(size, _)| *size)
    }

    /// Locks a page, and returns the call with which the kernel reads it.
    pub(crate) fn fill(&mut self, read: PageRead) -> Call {
        self.pages.insert((read.ino, read.number()), None);
        Call::Read { ino: read.ino, offset: read.number() * PAGE, len: PAGE as u32, pages: true }
    }

    /// Handles the mount's reply to a read. Returns the outcome for the program.
    pub(super) fn filled(&mut self, read: PageRead, outcome: Result<Done, Errno>) -> Result<Done, Errno> {
        let is_cut = read.fills && self.cut.remove(&(read.ino, read.number()));
        match outcome {
            Ok(Done::Data(pieces)) => {
                let page = Bytes::from(pieces.concat());
                // The real kernel would cut the bytes at the last size that it heard of (docs/semantics).
                let shown = read.shows(&page, read.end_of(&page));
                match is_cut {
                    true => self.pages.remove(&(read.ino, read.number())),
                    false => self.pages.insert((read.ino, read.number()), Some(page)),
                };
                Ok(Done::Data(vec![shown]))
            }
            outcome => {
                if read.fills {
                    self.pages.remove(&(read.ino, read.number()));
                }
                outcome
            }
        }
    }
}

/// Mapped writes.
impl Pages {
    /// Whether a program has changed this file through a mapping.
    pub(crate) fn is_mapped(&self, ino: Ino) -> bool {
        self.mapped.contains(&ino)
    }

    pub(crate) fn is_next_notice_about_a_mapped_file(&self) -> bool {
        matches!(self.queue.front(), Some(Forget::Pages { ino, .. }) if self.is_mapped(*ino))
    }

    /// Overwrites all that the kernel has of a page, and returns the number of bytes. Returns `None` if there are none.
    pub(crate) fn store(&mut self, read: PageRead, id: WriteId) -> Option<u64> {
        let key = (read.ino, read.number());
        let len = self.pages.get_mut(&key)?.take_if(|page| !page.is_empty())?.len() as u64;
        self.changed.insert(key, whole(id, len));
        self.mapped.insert(read.ino);
        Some(len)
    }

    /// Unlocks a page that was written back. The page is dropped if the write has failed.
    pub(crate) fn written_back(&mut self, ino: Ino, offset: u64, is_written: bool) {
        let key = (ino, offset / PAGE);
        let (page, is_cut) = (self.changed.remove(&key), self.cut.remove(&key));
        match is_written && !is_cut {
            true => self.pages.insert(key, page),
            false => self.pages.remove(&key),
        };
    }
}

fn is_in(number: u64, parts: &[Part]) -> bool {
    parts.iter().any(|(from, to)| number * PAGE < *to && (number + 1) * PAGE > *from)
}

/// A read through the kernel's pages, within a single page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageRead {
    pub(crate) ino: Ino,
    pub(crate) offset: u64,
    pub(crate) len: u64,
    pub(crate) mapped: bool,
    /// Whether the kernel has asked the mount for the page.
    pub(crate) fills: bool,
}

impl PageRead {
    fn number(&self) -> u64 {
        self.offset / PAGE
    }

    /// Returns the offset at which the bytes of this page end.
    fn end_of(&self, page: &Bytes) -> u64 {
        self.number() * PAGE + page.len() as u64
    }

    /// Returns the bytes that a program gets from this page. A mapping shows the page as it came; `read` stops at the
    /// end of the file.
    fn shows(&self, page: &Bytes, size: u64) -> Bytes {
        let start = (self.offset % PAGE) as usize;
        let size = size.saturating_sub(self.number() * PAGE).min(PAGE) as usize;
        let mut page = page.to_vec();
        if !self.mapped {
            page.resize(size, 0);
        }
        let end = page.len().min(start + self.len as usize);
        Bytes::from(page).slice(start.min(end)..end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_that_has_waited_for_a_dirty_page_does_not_count_as_waiting_for_a_read() {
        let (mut pages, ino) = (Pages::default(), Ino(5));
        let read = PageRead { ino, offset: 0, len: PAGE, mapped: true, fills: true };
        let waits =
            |pages: &mut Pages| matches!(pages.handle_notice(|_, part| Some(vec![part]), false), Notice::Waits(_));
        pages.fill(read);
        pages.queue(Forget::Pages { ino, parts: vec![(0, PAGE)], notice: 1 });
        assert!(waits(&mut pages) && pages.waits_for_read());
        pages.filled(read, Ok(Done::Data(vec![whole(1, PAGE)]))).unwrap();
        pages.store(read, 2);
        assert!(waits(&mut pages));
        pages.written_back(ino, 0, true);
        assert!(!pages.waits_for_read());
    }
}
