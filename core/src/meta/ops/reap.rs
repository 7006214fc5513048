use crate::meta::locks::{self, FileLocks};
use crate::meta::txn::damaged;
use crate::meta::{Answer, Key, Run, Step, Store, Txn, Value};
use crate::meta::{access, content, xattr};
use crate::types::{Cred, Errno, Ino, Kind};
use serde::{Deserialize, Serialize};

/// Frees an orphan that no session has open. This is the cluster's own command; only root may send it. An orphan with
/// very many extents or attributes takes several steps: the answer is `Unfinished` while there is more to do, `Done`
/// when the orphan is gone, and ENOENT if there is no such orphan.
///
/// For programs, the orphan is gone with the first step. A mount that has lost its session may still have it open, and
/// would otherwise read zeros in place of the freed bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reap {
    pub ino: Ino,
}

impl Step for Reap {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        access::must_be_root(cred)?;
        if txn.get(&Key::Orphan(self.ino))?.is_none() {
            return Err(Errno::ENOENT.into());
        }
        let mut inode = txn.find_inode(self.ino)?.ok_or(Errno::ESTALE)?;
        if txn.hides_reaped {
            inode.parent = Ino::NOWHERE;
        }
        if inode.kind == Kind::File && inode.covers == 0 {
            content::cut(txn, self.ino, &mut inode, 0, content::FAR)?;
        }
        if inode.covers > 0 {
            return content::settle(txn, self.ino, inode);
        }
        let is_last = xattr::forget_some(txn, self.ino, &mut inode)?;
        txn.put_inode(self.ino, inode)?;
        if is_last { self.forget(txn) } else { Ok(Answer::Unfinished) }
    }
}

impl Reap {
    /// Deletes the object itself, after its content and attributes were freed.
    fn forget<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>) -> Run<Answer> {
        locks::store(txn, self.ino, FileLocks::default())?;
        let mut volume = txn.volume()?;
        volume.inodes = volume.inodes.checked_sub(1).ok_or_else(damaged)?;
        txn.put(Key::Volume, Value::Volume(volume));
        txn.delete(Key::Inode(self.ino));
        txn.delete(Key::Orphan(self.ino));
        Ok(Answer::Done)
    }
}

/// Frees some of the extents hidden below a file's covers. This is the cluster's own command. The answer is
/// `Unfinished` while the file has covers, then `Done`. Readers of the file do not notice; only its allocated size
/// shrinks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    pub ino: Ino,
}

impl Step for Settle {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        access::must_be_root(cred)?;
        let inode = txn.find_inode(self.ino)?.ok_or(Errno::ESTALE)?;
        if inode.covers == 0 { Ok(Answer::Done) } else { content::settle(txn, self.ino, inode) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{ReadLayout, Unlink};
    use crate::meta::testing::{World, fails, name};

    /// Returns a world with an orphan of 25 extents and as many attributes, of which a step frees ten.
    fn large_orphan() -> (World, Ino) {
        let mut world = World::new();
        world.extents_at_once = 10;
        let ino = world.file("f");
        for i in 0..25 {
            world.write(ino, i * 8, b"abc");
            world.set_xattr(ino, &format!("user.{i}"));
        }
        world.run(&Cred::ROOT, Unlink { dir: Ino::ROOT, name: name("f") }).unwrap();
        (world, ino)
    }

    #[test]
    fn a_file_of_many_extents_and_attributes_goes_in_steps() {
        let ((mut world, ino), mut left) = (large_orphan(), Vec::new());
        while world.run(&Cred::ROOT, Reap { ino }) == Ok(Answer::Unfinished) {
            left.push((world.inode(ino).allocated, world.inode(ino).xattr_names > 0));
            assert_eq!(world.inode(ino).size, 24 * 8 + 3, "nobody has cut it off");
        }
        assert_eq!(left, [(45, true), (15, true), (0, true), (0, true), (0, true)]);
        assert_eq!(world.store.0.len(), 2, "the volume and the root");
    }

    /// Seed 13567 of format 19: a program of a fenced mount read zeros between two steps.
    #[test]
    fn a_file_that_is_being_freed_cannot_be_read() {
        let (mut world, ino) = large_orphan();
        let read = ReadLayout { ino, offset: 0, len: 3 };
        assert!(world.ask(&Cred::ROOT, read.clone()).is_ok());
        while world.run(&Cred::ROOT, Reap { ino }) == Ok(Answer::Unfinished) {
            assert_eq!(world.ask(&Cred::ROOT, read.clone()), fails(Errno::ESTALE));
        }
    }

    #[test]
    fn an_older_version_leaves_no_mark_in_the_state() {
        let (mut world, ino) = large_orphan();
        world.change(|txn| {
            txn.hides_reaped = false;
            Reap { ino }.run(txn, &Cred::ROOT)
        });
        assert_eq!(world.inode(ino).parent, Ino::ROOT);
    }
}
