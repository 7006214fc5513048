//! # The folder at the top of a mount
//!
//! The kernel calls the top of every mount number 1. If a sub-folder is mounted, that number is translated here, in
//! requests, lookups and notices. All other objects keep their numbers, and `stat` shows the true number of each.
//!
//! Invariants:
//! * the kernel knows the top folder under one number only, so every notice about the folder reaches its cache;
//! * `..` never leads above the top folder.

use baton_core::meta::Answer;
use baton_core::meta::ops::{Lookup, LookupName};
use baton_core::mount::Done;
use baton_core::types::{Attr, Errno, Ino};
use fuser::INodeNo;

/// The folder that a mount shows at its mount point. The mount follows the folder if that is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Root(pub Ino);

impl Default for Root {
    fn default() -> Root {
        Root(Ino::ROOT)
    }
}

impl Root {
    /// Returns the object that the kernel means by a number.
    pub(super) fn ino(self, number: INodeNo) -> Ino {
        if number == INodeNo::ROOT { self.0 } else { Ino(number.0) }
    }

    /// Returns the kernel's number for an object, in a notice. A notice about the tree's root also reaches the top
    /// folder, which costs the kernel one more question at most.
    pub(super) fn number(self, ino: Ino) -> INodeNo {
        if ino == self.0 { INodeNo::ROOT } else { INodeNo(ino.0) }
    }

    /// Returns the query for a lookup. The top folder is its own parent.
    pub(super) fn lookup(self, parent: INodeNo, name: LookupName) -> Lookup {
        let dir = self.ino(parent);
        Lookup { dir, name: if dir == self.0 && name == LookupName::DotDot { LookupName::Dot } else { name } }
    }

    /// Returns the answer that the kernel gets in place of a lookup's, if they differ. Programs that open files by
    /// handles, such as NFS servers, walk upwards: to the top folder, or past it from a folder that was moved out.
    ///
    /// Another mount may move a directory out of the top folder, and the top folder into that directory. The kernel still
    /// has the old tree, in which this is a loop. So a lookup of the top folder by a name gives ELOOP.
    pub(super) fn instead_of(self, by_name: bool, result: &Result<Done, Errno>) -> Option<Result<Done, Errno>> {
        match result {
            _ if self.0 == Ino::ROOT => None,
            Ok(Done::Answer(Answer::Attr(attr))) if attr.ino == self.0 && by_name => Some(Err(Errno::ELOOP)),
            Ok(Done::Answer(Answer::Attr(attr))) if attr.ino == self.0 => {
                Some(Ok(Done::Answer(Answer::Attr(Attr { ino: Ino::ROOT, ..attr.clone() }))))
            }
            Ok(Done::Answer(Answer::Attr(attr))) if attr.ino == Ino::ROOT => Some(Err(Errno::ESTALE)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_top_folder_is_its_own_parent() {
        let above = |number| Root(Ino(7)).lookup(INodeNo(number), LookupName::DotDot);
        assert_eq!(above(1), Lookup { dir: Ino(7), name: LookupName::Dot });
        assert_eq!(above(8), Lookup { dir: Ino(8), name: LookupName::DotDot });
    }
}
