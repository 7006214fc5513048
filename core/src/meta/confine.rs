//! # Rights that hold against a mount that lies
//!
//! Operations name objects by number, and trust that the mount has found the object by a path and has opened it. A
//! restricted mount is not trusted in this. Each object that it names must be *within reach* at that moment:
//!
//! ```text
//!   object --one of its names--> directory --parent--> ... --> the mount's root      every directory can be searched
//! ```
//! The object's own mode must also allow what an `open` would have checked. These checks ask whether *any* user that the
//! mount may act as has the permission, because the mount could claim that user anyway. An owner has every permission,
//! as in NFS: an owner could change the mode.
//!
//! Invariants:
//! * the check and the operation run over the same state;
//! * a holder of [delegations](super::delegation) cannot be ahead of a refusal. It waits for the log when it moves or
//!   links an object that others may know, and a refusal by a delegated object's mode waits for the return.

use super::access::{EXEC, READ, WRITE};
use super::ops::{ListRules, Lookup, LookupName};
use super::{Inode, Key, Op, Query, Run, Stop, Store, Txn};
use crate::limits::{REACH_DIRECTORIES_MAX, REACH_NAMES_MAX};
use crate::types::{Cookie, Errno, Ino, Kind, Object, Rights, Squash};

/// No permission is needed here, or the operation checks that itself.
const REACH: u16 = 0;

impl<S: Store + ?Sized> Txn<'_, S> {
    /// Fails unless a mount with these rights may ask this question.
    pub fn may_ask(&self, rights: &Rights, query: &Query) -> Run<()> {
        let (ino, want) = match query {
            Query::Lookup(Lookup { dir, name: LookupName::DotDot }) if *dir == rights.root && *dir != Ino::ROOT => {
                return Err(Errno::EACCES.into());
            }
            Query::Open(open) if open.write && rights.read_only => return Err(Errno::EROFS.into()),
            Query::ListRules(ListRules { only: None }) if !rights.reads_all() => return Err(Errno::EACCES.into()),
            Query::GetStatFs(_) | Query::GetTerms(_) => return Ok(()),
            Query::ListRules(op) => (op.only.unwrap_or(Ino::ROOT), REACH),
            Query::Lookup(op) => (op.dir, REACH),
            Query::GetAttr(op) => (op.ino, REACH),
            Query::ReadLink(op) => (op.ino, REACH),
            Query::Open(op) => (op.ino, REACH),
            Query::GetXattr(op) => (op.ino, REACH),
            Query::ListXattr(op) => (op.ino, REACH),
            Query::GetLock(op) => (op.ino, REACH),
            Query::AwaitsLock(op) => (op.ino, REACH),
            Query::ReadDir(op) => (op.ino, READ | EXEC),
            Query::ReadLayout(op) => (op.ino, READ),
            Query::Seek(op) => (op.ino, READ),
            Query::ListRanges(op) => (op.ino, WRITE),
        };
        self.may_use(rights, ino, want)
    }

    /// Fails unless a mount with these rights may send this command.
    pub fn may_do(&self, rights: &Rights, op: &Op) -> Run<()> {
        let may_use = |ino, want| self.may_use(rights, ino, want);
        match op {
            // A session can always give up its own locks and delegations.
            Op::Return(_) | Op::GiveWay(_) | Op::Unlock(_) | Op::CancelLock(_) | Op::ForgetBroken(_) => {}
            Op::Lock(op) if !op.exclusive => may_use(op.ino, READ)?,
            _ if rights.read_only => return Err(Errno::EROFS.into()),
            Op::Lock(op) => match may_use(op.ino, READ) {
                Err(Stop::Errno(_)) => may_use(op.ino, WRITE)?,
                read => read?,
            },
            _ if op.is_about_delegations() && !rights.may_work_ahead() => return Err(Errno::EPERM.into()),
            Op::Reserve(_) | Op::Delegate(_) | Op::DelegateLarge(_) => {}
            Op::Replay(_) | Op::ReplayWrites(_) | Op::Forward(_) => {
                op.parts().try_for_each(|part| self.may_do(rights, part))?
            }
            Op::SetAttr(op) => may_use(op.ino, if op.size.is_some() { WRITE } else { REACH })?,
            Op::Write(op) => may_use(op.ino, WRITE)?,
            Op::Fallocate(op) => may_use(op.ino, WRITE)?,
            Op::CopyRange(op) => may_use(op.from, READ).and(may_use(op.to, WRITE))?,
            // This is Linux's rule with `protected_hardlinks`.
            Op::Link(op) => may_use(op.ino, READ | WRITE)?,
            Op::SetXattr(op) => may_use(op.ino, REACH)?,
            Op::RemoveXattr(op) => may_use(op.ino, REACH)?,
            Op::Create(_) | Op::CreateWhole(_) | Op::Mknod(_) | Op::Mkdir(_) | Op::Symlink(_) => {}
            Op::Unlink(_) | Op::Rmdir(_) | Op::Rename(_) => {}
            Op::PlaceFiles(_) | Op::Reap(_) | Op::Settle(_) | Op::PlaceSlice(_) | Op::Merge(_) | Op::BreakLocks(_) => {
                return Err(Errno::EPERM.into());
            }
        }
        op.names().into_iter().try_for_each(|(dir, _)| may_use(dir, EXEC))
    }

    /// Fails unless a mount with these rights may know an object's attributes, or what a name refers to.
    pub fn may_see(&self, rights: &Rights, object: &Object) -> Run<()> {
        self.may_use(rights, object.ino(), if matches!(object, Object::Entry(..)) { EXEC } else { REACH })
    }

    /// Returns the objects that a mount may see, and whose modes decide about its use of an object: the object itself if
    /// it is within reach, or else the highest closed directory above each of its names. Returns none for an object
    /// outside the mount's root.
    pub fn gates_of(&self, rights: &Rights, ino: Ino) -> Run<Vec<Ino>> {
        if self.may_use(rights, ino, REACH).is_ok() {
            return Ok(vec![ino]);
        }
        let (mut gates, mut left) = (Vec::new(), REACH_DIRECTORIES_MAX);
        self.any_directory_of(ino, &self.inode(ino)?, |mut dir| {
            let mut closed = None;
            while let Some(inode) = self.step_up(dir, &mut left)? {
                closed = (!anybody_may(rights.squash, &inode, EXEC)).then_some(dir).or(closed);
                if dir == rights.root || dir == Ino::ROOT {
                    gates.extend(closed.filter(|_| dir == rights.root));
                    break;
                }
                dir = inode.parent;
            }
            Ok(false)
        })?;
        Ok(gates)
    }

    fn may_use(&self, rights: &Rights, ino: Ino, want: u16) -> Run<()> {
        if rights.reads_all() {
            return Ok(());
        }
        let inode = self.inode(ino)?;
        let may =
            anybody_may(rights.squash, &inode, want) && (ino == rights.root || self.reaches(rights, ino, &inode)?);
        if may { Ok(()) } else { Err(Errno::EACCES.into()) }
    }

    /// Whether one of an object's names is within reach.
    fn reaches(&self, rights: &Rights, ino: Ino, inode: &Inode) -> Run<bool> {
        let mut left = REACH_DIRECTORIES_MAX;
        self.any_directory_of(ino, inode, |dir| self.leads_to_root(rights, dir, &mut left))
    }

    /// Whether the directory of one of an object's names passes a test. For an object without names, the last name counts.
    fn any_directory_of(&self, ino: Ino, inode: &Inode, mut passes: impl FnMut(Ino) -> Run<bool>) -> Run<bool> {
        if (inode.place != Cookie::NONE || inode.nlink == 0) && passes(inode.parent)? {
            return Ok(true);
        }
        if inode.kind != Kind::Directory {
            let (from, to) = (Key::OlderName(ino, Ino(0), Cookie(0)), Key::OlderName(ino, Ino(u64::MAX), Cookie(0)));
            for (key, _) in self.range(&from, &to, REACH_NAMES_MAX)? {
                if let Key::OlderName(_, dir, _) = key
                    && passes(dir)?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn leads_to_root(&self, rights: &Rights, mut dir: Ino, left: &mut usize) -> Run<bool> {
        while let Some(inode) = self.step_up(dir, left)?.filter(|inode| anybody_may(rights.squash, inode, EXEC)) {
            if dir == rights.root || dir == Ino::ROOT {
                return Ok(dir == rights.root);
            }
            dir = inode.parent;
        }
        Ok(false)
    }

    /// Returns a directory on the way to the root, unless the walk has no steps left.
    fn step_up(&self, dir: Ino, left: &mut usize) -> Run<Option<Inode>> {
        let Some(fewer) = left.checked_sub(1) else { return Ok(None) };
        *left = fewer;
        match self.inode(dir) {
            // An orphan's directory may be gone.
            Err(Stop::Errno(Errno::ESTALE)) => Ok(None),
            inode => inode.map(Some),
        }
    }
}

/// Whether one of the users that the squash leaves owns the object, or has these permissions.
fn anybody_may(squash: Squash, inode: &Inode, want: u16) -> bool {
    let (group, others) = ((inode.mode >> 3) & want == want, inode.mode & want == want);
    match squash {
        Squash::None => true,
        Squash::Root => inode.uid != 0 || inode.gid != 0 && group || others,
        Squash::All(user) if user.uid == 0 || user.uid == inode.uid => true,
        Squash::All(user) if user.gid == inode.gid => group,
        Squash::All(_) => others,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{Link, ListRanges};
    use crate::meta::testing::{World, name};
    use crate::types::{Cred, Stamp};

    #[test]
    fn a_restricted_guest_lists_the_ranges_only_of_files_that_it_may_write() {
        let mut world = World::new();
        let ino = world.file("file");
        let may_list = |rights| {
            Txn::new(&world.store, Stamp::default())
                .may_ask(&rights, &ListRanges { ino, offset: 0, max: 1 }.into())
                .is_ok()
        };
        assert_eq!([Rights::USUAL, Rights { squash: Squash::Root, ..Rights::USUAL }].map(may_list), [true, false]);
    }

    #[test]
    fn the_gates_of_an_object_are_within_reach_themselves() {
        let mut world = World::new();
        let file = world.file("file");
        let mut dir = |parent, name, mode| world.dir_of(&Cred::ROOT, parent, name, mode);
        let (root, outside) = (dir(Ino::ROOT, "root", 0o755), dir(Ino::ROOT, "outside", 0o700));
        let (high, other) = (dir(root, "high", 0o700), dir(root, "other", 0o700));
        let (low, hidden) = (dir(high, "low", 0o700), dir(outside, "hidden", 0o755));
        for dir in [low, other, outside] {
            world.run(&Cred::ROOT, Link { ino: file, dir, name: name("link") }).unwrap();
        }
        let rights = Rights { root, squash: Squash::Root, ..Rights::USUAL };
        let gates = |ino| Txn::new(&world.store, Stamp::default()).gates_of(&rights, ino).unwrap();
        assert_eq!([high, low, file, hidden].map(gates), [vec![high], vec![high], vec![other, high], vec![]]);
    }
}
