//! The files whose layouts can be asked for ahead: those with a copy, and delegated ones without waiting changes.

use crate::meta::Inode;
use crate::mount::copies::Copies;
use crate::mount::journal::Journal;
use crate::mount::records::Records;
use crate::types::Ino;
use std::ops::Range;

#[derive(Clone, Copy)]
pub(in crate::mount) struct Files<'m> {
    pub(in crate::mount) copies: &'m Copies,
    pub(in crate::mount) records: &'m Records,
    pub(in crate::mount) journal: &'m Journal,
}

/// A file near another one, in the order of numbers or of names.
pub(super) struct Neighbour<'m> {
    pub(super) ino: Ino,
    pub(super) inode: &'m Inode,
    /// The steps from the other file to this one. They are negative if this one comes first.
    pub(super) distance: i64,
}

impl<'m> Files<'m> {
    pub(super) fn inode(self, ino: Ino) -> Option<&'m Inode> {
        match self.records.inode(ino) {
            Some(own) => (!self.journal.has_changes_of(ino)).then_some(own),
            None => self.copies.cache.inode(ino),
        }
    }

    /// Returns the other files that have these inode numbers.
    pub(super) fn by_number(self, file: Ino, numbers: Range<u64>) -> impl Iterator<Item = Neighbour<'m>> {
        let inos = Ino(numbers.start)..Ino(numbers.end);
        let copied = self.copies.cache.inodes(inos.clone()).filter(move |(ino, _)| !self.records.holds(*ino));
        let own = self.records.inodes(inos).filter(move |(ino, _)| !self.journal.has_changes_of(*ino));
        let others = own.chain(copied).filter(move |(ino, _)| *ino != file);
        others.map(move |(ino, inode)| Neighbour { ino, inode, distance: ino.0.wrapping_sub(file.0).cast_signed() })
    }

    /// Returns the files of the same directory on one side of a file, up to `reach` names away.
    pub(super) fn by_name(self, file: Ino, is_upwards: bool, reach: usize) -> impl Iterator<Item = Neighbour<'m>> {
        let distances = (1..).map(move |steps: i64| if is_upwards { steps } else { -steps });
        let others = distances.zip(self.copies.cache.beside(file, is_upwards, reach));
        others.filter_map(move |(distance, ino)| Some(Neighbour { ino, inode: self.inode(ino)?, distance }))
    }
}
