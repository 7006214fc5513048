//! The things that the kernel is told: for how long it may keep an answer, and what it is to forget.

use crate::types::{Ino, Name};

/// A part of a file: its first byte, and the first byte after it.
pub type Part = (u64, u64);

/// The times (on the mount's clock) until which the kernel may keep an answer; 0 if it may use the answer only once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Valid {
    pub entry: u64,
    pub attr: u64,
    /// For a listing: whether the times hold for its subdirectories too.
    pub subdirectories: bool,
    /// For an object that is being opened: whether the kernel may keep what it reads.
    pub pages: Pages,
    /// For a lookup: whether the kernel may still have the directory in another place, because it is in use.
    pub has_moved: bool,
    /// For `rmdir` and `rename`: the directory that the kernel takes for removed. That directory may live on.
    pub removed: Option<Ino>,
}

/// Whether the kernel may keep bytes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pages {
    /// The file is read directly, and the kernel drops the pages that it has.
    #[default]
    No,
    /// The file is read directly, and the pages stay for the mappings of its writers.
    Bypassed,
    /// The kernel may keep what it reads from now on. Pages that it has from before may be old.
    Fresh,
    /// The kernel may keep the pages that it has, too.
    Known,
}

impl Pages {
    /// Whether the program's reads go through the kernel's pages.
    pub fn are_shown(self) -> bool {
        matches!(self, Pages::Fresh | Pages::Known)
    }

    /// Returns the same way to read, with the kernel's pages left alone.
    pub(super) fn staying(self) -> Pages {
        if self.are_shown() { Pages::Known } else { Pages::Bypassed }
    }

    /// Whether the kernel's pages outlast the open.
    pub fn stay(self) -> bool {
        matches!(self, Pages::Bypassed | Pages::Known)
    }
}

/// A notice to the kernel that it may no longer answer this by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forget {
    /// The object that a name stands for.
    Name(Ino, Name),
    /// The same, for a name that programs may go on using. The kernel keeps the name and asks for it again. If it dropped
    /// the name, `getcwd` and `/proc/self/exe` would say that the object is gone, and mounts on it would be detached.
    UsedName(Ino, Name),
    /// The old name of a directory that another mount moved. The kernel must drop it.
    Location(Ino, Name),
    Attr(Ino),
    /// Parts of a file, as far as [`begin_to_forget`](crate::mount::MountMachine::begin_to_forget) allows. The
    /// kernel takes these notices in the order of their numbers.
    Pages {
        ino: Ino,
        parts: Vec<Part>,
        notice: u64,
    },
}
