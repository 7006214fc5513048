//! # A double of the kernel's caches
//!
//! The double keeps the names and attributes that the mount allows it to cache, and answers from them without the
//! mount, even while the mount is frozen. Its [`pages`] show the content of files.
//!
//! The double has the properties that make a kernel's caches hard to keep correct (docs/decisions: copies). It drops the
//! attributes in the answer to a query if a notice, a write or another reply about the object has overtaken that answer.
//! The kernel forgets a name only when nothing happens in the name's [directory](directories), including commands of
//! the same mount. A renamed entry keeps its expiry time under its new name.
//!
//! The double also checks permissions: by a mode that has not expired, and by the last owner that the kernel was told,
//! however long ago. Here only a reply with an owner overtakes an owner, because the mount's core foresees no more. Its
//! shell handles the other cases (docs/decisions: dropped attributes).

pub(crate) mod directories;
mod pages;

pub(crate) use pages::{Notice, PAGE, PageRead};

use crate::check::Act;
use crate::names::{name_id, name_of};
use baton_core::meta::Answer;
use baton_core::meta::ops::RenameHow;
use baton_core::mount::{Call, Done, Forget, Valid};
use baton_core::types::{Attr, Errno, Ino, Kind, Name};
use directories::names_changed;
use pages::Pages;
use std::collections::{BTreeMap, BTreeSet};

/// A kernel counts time in ticks, and rounds up.
const TICK_US: u64 = 10_000;

#[derive(Default)]
pub(crate) struct Kernel {
    names: BTreeMap<(Ino, Name), (Option<Attr>, u64)>,
    attrs: BTreeMap<Ino, (Attr, u64)>,
    /// The files whose sizes and times a write has dropped. Their modes stay.
    written: BTreeSet<Ino>,
    /// The owner of each object, and the version at which the kernel heard of it.
    owners: BTreeMap<Ino, (u32, u64)>,
    /// Counts all updates and notices. `versions` has the count of the last one for each object, like `attr_version` in Linux.
    version: u64,
    versions: BTreeMap<Ino, u64>,
    /// The objects that the kernel knows. It cannot be told to forget others.
    known: BTreeSet<Ino>,
    /// The name of the object that was made last, until the kernel looks it up.
    made: Option<(Ino, Name)>,
    pub(crate) pages: Pages,
}

/// The version of the kernel's knowledge when a call began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Since(u64);

pub(crate) type Outcome = Result<Done, Errno>;

impl Kernel {
    /// Returns the answer if the kernel has it.
    pub(crate) fn answer(&self, act: &Act, now: u64) -> Option<Outcome> {
        let done = |attr: &Attr| Ok(Done::Answer(Answer::Attr(attr.clone())));
        match act {
            Act::Lookup { dir, name } => {
                let (found, _) = self.names.get(&(*dir, name_of(*name))).filter(|(_, until)| now < *until)?;
                Some(found.as_ref().map_or(Err(Errno::ENOENT), done))
            }
            Act::Owner { dir, name } => {
                let (found, _) = self.names.get(&(*dir, name_of(*name))).filter(|(_, until)| now < *until)?;
                let owned = |attr: &Attr| done(&Attr { uid: self.owners[&attr.ino].0, ..attr.clone() });
                Some(found.as_ref().map_or(Err(Errno::ENOENT), owned))
            }
            Act::Stat { ino } if self.written.contains(ino) => None,
            Act::Stat { ino } | Act::Mode { ino } => {
                let (attr, _) = self.attrs.get(ino).filter(|(_, until)| now < *until)?;
                Some(done(attr))
            }
            _ => None,
        }
    }

    /// Whether the kernel may still use the attributes of a file.
    pub(crate) fn knows_attributes(&self, ino: Ino, now: u64) -> bool {
        self.attrs.get(&ino).is_some_and(|(_, until)| now < *until) && !self.written.contains(&ino)
    }

    pub(crate) fn since(&self) -> Since {
        Since(self.version)
    }

    fn is_overtaken(&self, ino: Ino, since: Since) -> bool {
        self.versions.get(&ino).is_some_and(|version| *version > since.0)
    }

    fn take_owner(&mut self, attr: &Attr) {
        self.version += 1;
        self.owners.insert(attr.ino, (attr.uid, self.version));
    }

    /// Takes the attributes in a reply, if Linux does.
    fn hear_attributes(&mut self, act: &Act, attr: &Attr, since: Since, valid: Valid) {
        self.known.insert(attr.ino);
        match act {
            Act::Lookup { .. } | Act::Owner { .. } | Act::Stat { .. } | Act::Mode { .. } => {
                if self.is_overtaken(attr.ino, since) {
                    if self.owners.get(&attr.ino).is_none_or(|(_, version)| *version <= since.0) {
                        self.take_owner(attr);
                    }
                    return;
                }
                self.pages.see(attr);
            }
            Act::Create { .. } | Act::Mkdir { .. } | Act::Symlink { .. } | Act::Link { .. } => self.pages.see(attr),
            Act::Truncate { .. } | Act::Chmod { .. } | Act::Chown { .. } => self.pages.set(attr),
            // The other replies of FUSE have no attributes.
            _ => return,
        }
        self.take_owner(attr);
        self.forget_attr(attr.ino);
        if valid.attr > 0 {
            self.attrs.insert(attr.ino, (attr.clone(), valid.attr + TICK_US));
        }
    }

    /// Handles a reply of the mount.
    pub(crate) fn hear(&mut self, act: &Act, since: Since, outcome: &Outcome, valid: Valid) {
        if let Ok(Done::Answer(Answer::Attr(attr)) | Done::Opened { attr, .. }) = outcome {
            self.hear_attributes(act, attr, since, valid);
        }
        if let Ok(Done::Opened { attr, .. }) = outcome {
            self.pages.opened(attr.ino, valid);
        }
        match (act, outcome) {
            (Act::Lookup { dir, name } | Act::Owner { dir, name }, Ok(Done::Answer(Answer::Attr(attr)))) => {
                self.keep((*dir, name_of(*name)), attr, valid);
            }
            (Act::Lookup { dir, name } | Act::Owner { dir, name }, Err(Errno::ENOENT)) if valid.entry > 0 => {
                self.names.insert((*dir, name_of(*name)), (None, valid.entry + TICK_US));
            }
            (Act::Write { ino, .. } | Act::Store { ino, .. }, Ok(Done::Written { offset, len, .. })) => {
                self.pages.wrote(*ino, (*offset, offset + len));
                self.written.insert(*ino);
                self.drop_answers_under_way(*ino);
            }
            (
                Act::Allocate { ino, keep_size: false, .. } | Act::Copy { ino, .. } | Act::CopyWithin { ino, .. },
                Ok(_),
            ) => self.drop_answers_under_way(*ino),
            (Act::List { dir }, Ok(Done::Answer(Answer::Listing { entries, .. }))) if valid.entry > 0 => {
                for entry in entries.iter().filter(|entry| valid.subdirectories || entry.kind != Kind::Directory) {
                    let found =
                        Ok(Done::Answer(Answer::Attr(entry.attr.clone().expect("the kernel asked for attributes"))));
                    self.hear(&Act::Lookup { dir: *dir, name: name_id(&entry.name) }, since, &found, valid);
                }
            }
            (
                Act::Create { dir, name, .. } | Act::Mkdir { dir, name } | Act::Symlink { dir, name },
                Ok(Done::Answer(Answer::Attr(attr)) | Done::Opened { attr, .. }),
            ) => {
                self.names.remove(&(*dir, name_of(*name)));
                self.keep((*dir, name_of(*name)), attr, valid);
                self.made = Some((*dir, name_of(*name)));
            }
            (Act::Rename { dir, name, new_dir, new_name, how }, Ok(_)) => {
                let (old, new) = ((*dir, name_of(*name)), (*new_dir, name_of(*new_name)));
                let (moved, there) = (self.names.remove(&old), self.names.remove(&new));
                self.names.extend(moved.map(|entry| (new, entry)));
                if *how == RenameHow::Exchange {
                    self.names.extend(there.map(|entry| (old, entry)));
                }
            }
            // After other changes, the kernel drops the name and asks again.
            (act, Ok(_) | Err(Errno::EEXIST | Errno::ENOENT)) => {
                for (dir, name) in names_changed(act) {
                    self.names.remove(&(dir, name_of(name)));
                }
            }
            _ => {}
        }
    }

    /// Keeps a name, if the mount allows that.
    fn keep(&mut self, name: (Ino, Name), attr: &Attr, valid: Valid) {
        self.made.take_if(|made| *made == name);
        if valid.entry > 0 {
            self.names.insert(name, (Some(attr.clone()), valid.entry + TICK_US));
        }
    }

    /// Handles the mount's reply to one of the calls of a read through pages.
    pub(crate) fn page_reply(&mut self, read: PageRead, since: Since, outcome: Outcome, valid: Valid) -> PageReply {
        if !matches!(outcome, Ok(Done::Answer(Answer::Attr(_)))) {
            return PageReply::Done(self.pages.filled(read, outcome));
        }
        let is_dropped = self.is_overtaken(read.ino, since);
        self.hear(&Act::Stat { ino: read.ino }, since, &outcome, valid);
        let shown = if is_dropped { self.pages.shown_uncut(read) } else { self.pages.shown(read) };
        match shown {
            // Another process is reading the page, and this one would wait for the same bytes.
            _ if self.pages.is_locked(read) => {
                let call = Call::Read { ino: read.ino, offset: read.offset, len: read.len as u32, pages: false };
                PageReply::Ask(call, None)
            }
            Some(bytes) => PageReply::Done(Ok(Done::Data(vec![bytes]))),
            None => PageReply::Ask(self.pages.fill(read), Some(PageRead { fills: true, ..read })),
        }
    }

    /// Whether a notice is about the name that was made last.
    pub(crate) fn has_just_made(&self, what: &Forget) -> bool {
        matches!(what, Forget::Name(dir, name) | Forget::UsedName(dir, name) if self.made == Some((*dir, name.clone())))
    }

    pub(crate) fn forget_attr(&mut self, ino: Ino) {
        self.attrs.remove(&ino);
        self.written.remove(&ino);
        self.drop_answers_under_way(ino);
    }

    fn drop_answers_under_way(&mut self, ino: Ino) {
        self.version += 1;
        self.versions.insert(ino, self.version);
    }

    /// Forgets something, and returns whether the kernel knew the object. An object that is not `in_use` can be evicted
    /// afterwards.
    pub(crate) fn forget(&mut self, what: &Forget, in_use: bool, evict: bool) -> bool {
        match what {
            Forget::Name(dir, name) | Forget::UsedName(dir, name) | Forget::Location(dir, name) => {
                self.names.remove(&(*dir, name.clone()));
                true
            }
            // The kernel cannot forget an unknown object, and answers that are on their way to it still arrive.
            Forget::Attr(ino) | Forget::Pages { ino, .. } => {
                let knew = self.known.contains(ino) || in_use;
                self.attrs.remove(ino);
                if knew {
                    self.forget_attr(*ino);
                }
                if evict && !in_use {
                    self.known.remove(ino);
                }
                knew
            }
        }
    }
}

/// The next step of a read through pages.
pub(crate) enum PageReply {
    /// The program gets this outcome.
    Done(Outcome),
    /// The kernel makes another call, after which the read goes on through pages or not.
    Ask(Call, Option<PageRead>),
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::mount::Handle;
    use baton_core::types::{Stamp, Version};

    const FILE: Ino = Ino(5);

    fn file_of(size: u64) -> Attr {
        let (time, version) = (Stamp::default(), Version(1));
        Attr {
            ino: FILE,
            kind: Kind::File,
            mode: 0o666,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            size,
            allocated: size,
            atime: time,
            mtime: time,
            ctime: time,
            btime: time,
            version,
            content: version,
        }
    }

    /// Returns the kernel's size of the file after the replies to calls that have begun together.
    fn size_after(replies: [(Act, Done); 2]) -> u64 {
        let mut kernel = Kernel::default();
        let since = kernel.since();
        replies.into_iter().for_each(|(act, done)| kernel.hear(&act, since, &Ok(done), Valid::default()));
        kernel.pages.size(FILE)
    }

    fn stat(size: u64) -> (Act, Done) {
        (Act::Stat { ino: FILE }, Done::Answer(Answer::Attr(file_of(size))))
    }

    #[test]
    fn the_reply_to_an_open_brings_no_size() {
        let open = (Act::Open { ino: FILE, write: false }, Done::Opened { handle: Handle(1), attr: file_of(0) });
        assert_eq!(size_after([stat(9), open]), 9);
    }

    #[test]
    fn an_answer_that_a_truncation_has_overtaken_brings_no_size() {
        let truncate = (Act::Truncate { ino: FILE, size: 4 }, Done::Answer(Answer::Attr(file_of(4))));
        assert_eq!(size_after([truncate, stat(9)]), 4);
    }

    #[test]
    fn an_answer_that_another_one_has_overtaken_brings_no_size() {
        assert_eq!(size_after([stat(4), stat(9)]), 4);
    }

    #[test]
    fn an_answer_that_a_copy_has_overtaken_brings_no_size() {
        let copy = (Act::Copy { source: Ino(6), ino: FILE }, Done::Answer(Answer::Copied(4)));
        assert_ne!(size_after([copy, stat(9)]), 9);
    }
}
