//! The attributes that the kernel was last shown of each object, and whether it has taken them.

use crate::fuse::inode::Attributes;
use baton_core::meta::ops::WriteAt;
use baton_core::types::{Attr, Ino, Kind};
use std::time::Duration;

/// The number of objects that are remembered: the largest prime that fits into 3 MiB. Each object has one place in the
/// table, and displaces the one that was there.
const SLOTS: u64 = 65_521;
/// A file counts as busy for at least this many seconds after a reply about it, or a write.
const BUSY_SECONDS: u32 = 1;

pub(super) struct Shown(Vec<Slot>);

#[derive(Clone, Copy, Default)]
struct Slot {
    ino: u64,
    /// The attributes that the kernel has if it has dropped no answer. Its own writes add to the size.
    attributes: Attributes,
    rights: Belief,
    size: Belief,
    /// The nanoseconds of the modification time, which show a write by any mount.
    modified: u32,
    /// The second of the last reply or write.
    used: u32,
}

/// Whether the kernel has a value that it was shown. The later variants are the less certain ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Belief {
    #[default]
    Taken,
    /// The value came while the file was quiet. So a walk after `chmod -R` pays no refresh for each file.
    Trusted,
    Doubted,
}

impl Belief {
    fn note_new_value(&mut self, is_quiet: bool) {
        *self = (*self).max(if is_quiet { Belief::Trusted } else { Belief::Doubted });
    }

    /// Ends the trust, because the file is being written. Writes can overtake one answer after the other.
    fn distrust(&mut self) {
        if *self == Belief::Trusted {
            *self = Belief::Doubted;
        }
    }
}

impl Default for Shown {
    fn default() -> Shown {
        Shown(vec![Slot::default(); SLOTS as usize])
    }
}

impl Shown {
    /// Notes attributes that the kernel may drop. Returns whether it will have their rights anyway. An object that is not
    /// remembered counts as new to the kernel.
    pub(super) fn offer(&mut self, attr: &Attr, now: Duration) -> bool {
        let (slot, next) = (self.slot(attr.ino), Slot::of(attr, now));
        let mut last = if slot.ino == next.ino { *slot } else { next };
        let is_quiet = attr.kind == Kind::File && last.used + BUSY_SECONDS < next.used;
        if last.attributes.rights != next.attributes.rights {
            last.rights.note_new_value(is_quiet);
        }
        if last.modified != next.modified {
            last.rights.distrust();
            // Every new size comes with a new time, so only a further write shows a steady writer.
            if !is_quiet {
                last.size.distrust();
            }
        }
        if last.attributes.size != next.attributes.size {
            last.size.note_new_value(is_quiet);
        }
        *slot = Slot { rights: last.rights, size: last.size, ..next };
        slot.rights != Belief::Doubted
    }

    /// Whether the kernel has this size of a file.
    pub(super) fn has_size(&mut self, attr: &Attr) -> bool {
        let slot = self.slot(attr.ino);
        slot.ino != attr.ino.0 || (slot.attributes.size == attr.size && slot.size != Belief::Doubted)
    }

    /// Notes attributes that the kernel takes in any case.
    pub(super) fn set(&mut self, attr: &Attr, now: Duration) {
        *self.slot(attr.ino) = Slot::of(attr, now);
    }

    /// Notes a write, which also shows that the kernel knows the file.
    pub(super) fn write(&mut self, ino: Ino, at: WriteAt, len: u64, now: Duration) {
        let slot = self.slot(ino);
        if slot.ino != ino.0 {
            *slot = Slot { ino: ino.0, rights: Belief::Doubted, size: Belief::Doubted, ..Slot::default() };
        }
        slot.rights.distrust();
        slot.size.distrust();
        slot.used = now.as_secs() as u32;
        slot.attributes.size = match at {
            WriteAt::Offset(offset) => slot.attributes.size.max(offset.saturating_add(len)),
            WriteAt::End => slot.attributes.size.saturating_add(len),
            WriteAt::Whole { .. } => len,
            WriteAt::Within(_) => slot.attributes.size,
        };
    }

    /// Notes that the kernel has these attributes, unless it was shown others since.
    pub(super) fn confirm(&mut self, ino: Ino, taken: Attributes) {
        let slot = self.slot(ino);
        if (slot.ino, slot.attributes.rights) == (ino.0, taken.rights) {
            slot.rights = Belief::Taken;
        }
        if (slot.ino, slot.attributes.size) == (ino.0, taken.size) {
            slot.size = Belief::Taken;
        }
    }

    fn slot(&mut self, ino: Ino) -> &mut Slot {
        &mut self.0[(ino.0 % SLOTS) as usize]
    }
}

impl Slot {
    fn of(attr: &Attr, now: Duration) -> Slot {
        let (modified, used) = (attr.mtime.nanos, now.as_secs() as u32);
        Slot { ino: attr.ino.0, attributes: attr.into(), modified, used, ..Slot::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuse::listing::some_directory;
    use baton_core::types::Stamp;

    const FILE: Ino = Ino(5);
    const SOON: Duration = Duration::from_secs(1);
    const LATER: Duration = Duration::from_secs(2);

    fn file_of(uid: u32) -> Attr {
        Attr { kind: Kind::File, uid, ..some_directory(FILE) }
    }

    fn with_file() -> Shown {
        let mut shown = Shown::default();
        assert!(shown.offer(&file_of(1), Duration::ZERO));
        shown
    }

    #[test]
    fn only_a_quiet_file_takes_new_rights_on_trust() {
        assert!(with_file().offer(&file_of(2), LATER));
        assert!(!with_file().offer(&file_of(2), SOON));
        assert!(!with_file().offer(&Attr { mtime: Stamp::new(0, 1), ..file_of(2) }, LATER));
        assert!(!with_file().offer(&Attr { kind: Kind::Directory, ..file_of(2) }, LATER));
        let mut written = with_file();
        written.write(FILE, WriteAt::End, 1, LATER);
        assert!(!written.offer(&file_of(2), LATER));
    }

    #[test]
    fn trust_ends_with_a_write_of_any_mount() {
        let [mut here, mut elsewhere] = [with_file(), with_file()];
        for shown in [&mut here, &mut elsewhere] {
            (0..2).for_each(|_| assert!(shown.offer(&file_of(2), LATER)));
        }
        here.write(FILE, WriteAt::End, 1, LATER);
        assert!(!here.offer(&file_of(2), LATER));
        assert!(!elsewhere.offer(&Attr { mtime: Stamp::new(0, 1), ..file_of(2) }, LATER));
    }

    #[test]
    fn a_doubt_lasts_until_the_last_rights_are_confirmed() {
        let mut shown = with_file();
        shown.offer(&file_of(2), Duration::ZERO);
        shown.confirm(FILE, (&file_of(1)).into());
        assert!(!shown.offer(&file_of(2), LATER));
        shown.confirm(FILE, (&file_of(2)).into());
        assert!(shown.offer(&file_of(2), LATER));
    }

    #[test]
    fn a_size_is_doubted_unless_the_kernels_own_writes_explain_it() {
        let (mut shown, of_size) = (with_file(), |size| Attr { size, ..file_of(1) });
        shown.write(FILE, WriteAt::Offset(2), 3, SOON);
        shown.write(FILE, WriteAt::End, 4, SOON);
        shown.offer(&of_size(9), SOON);
        assert!(shown.has_size(&of_size(9)) && !shown.has_size(&of_size(12)));
        shown.offer(&of_size(12), SOON);
        assert!(!shown.has_size(&of_size(12)));
        shown.confirm(FILE, (&of_size(12)).into());
        assert!(shown.has_size(&of_size(12)));
    }

    #[test]
    fn a_quiet_files_new_size_is_trusted_until_the_next_write() {
        let (mut shown, written) = (with_file(), |nanos| Attr { size: 9, mtime: Stamp::new(0, nanos), ..file_of(1) });
        for (attr, is_trusted) in [(written(1), true), (written(2), false)] {
            shown.offer(&attr, LATER);
            assert_eq!(shown.has_size(&attr), is_trusted);
        }
    }

    #[test]
    fn a_displaced_file_is_doubted_if_it_is_written() {
        let mut shown = with_file();
        assert!(shown.offer(&Attr { ino: Ino(FILE.0 + SLOTS), ..file_of(2) }, SOON));
        shown.write(FILE, WriteAt::End, 1, SOON);
        assert!(!shown.offer(&file_of(2), SOON));
    }
}
