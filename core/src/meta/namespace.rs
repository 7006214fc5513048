//! # Names: how objects are created, get names, lose them and become orphans
//!
//! All operations on directories consist of these few steps. Each step changes an entry together with its place in the
//! listing, and updates the directory's size, times and link count.

use super::access::{self, EXEC, WRITE};
use super::txn::damaged;
use super::value::MODE_BITS;
use super::{Entry, Inode, Key, Run, Store, Txn, Value};
use crate::limits::LINK_MAX;
use crate::types::{Cookie, Cred, Errno, Ino, Kind, Name, Version};
use bytes::Bytes;
use std::cmp::Reverse;

impl<S: Store + ?Sized> Txn<'_, S> {
    /// Returns the directory if the caller may search it.
    pub(super) fn searched(&self, dir: Ino, cred: &Cred) -> Run<Inode> {
        let inode = self.dir(dir)?;
        access::permits(&inode, cred, EXEC)?;
        Ok(inode)
    }

    /// Returns the directory if the caller may add this name to it. The checks follow Linux's order of errors: no
    /// permission to search, the name exists, no permission to write.
    pub(super) fn room_for(&self, dir: Ino, name: &Name, cred: &Cred) -> Run<Inode> {
        let inode = self.searched(dir, cred)?;
        if self.entry(dir, name)?.is_some() {
            return Err(Errno::EEXIST.into());
        }
        may_add(&inode, cred)?;
        Ok(inode)
    }

    /// Returns the entry under a name, and its object, if the caller may remove the name.
    pub(super) fn removable(&self, dir: Ino, name: &Name, cred: &Cred) -> Run<(Entry, Inode)> {
        let inode = self.searched(dir, cred)?;
        let entry = self.entry(dir, name)?.ok_or(Errno::ENOENT)?;
        let victim = self.named(&entry)?;
        access::may_remove(&inode, &victim, cred)?;
        Ok((entry, victim))
    }

    /// Creates an object that the caller owns and that gets the next name in this directory. The inode is not stored
    /// yet.
    pub(super) fn new_object(&mut self, dir: (Ino, &Inode), cred: &Cred, kind: Kind, mode: u16) -> Run<(Ino, Inode)> {
        let (gid, mode) = access::inherit(dir.1, cred, kind, mode & MODE_BITS)?;
        let mut volume = self.volume()?;
        let ino = self.reserved.take().unwrap_or(volume.next_ino);
        volume.next_ino = volume.next_ino.max(Ino(ino.0 + 1));
        volume.inodes += 1;
        self.put(Key::Volume, Value::Volume(volume));
        let is_dir = kind == Kind::Directory;
        let inode = Inode {
            kind,
            mode,
            uid: cred.uid,
            gid,
            nlink: if is_dir { 2 } else { 1 },
            rdev: 0,
            size: 0,
            allocated: 0,
            covers: 0,
            atime: self.now,
            mtime: self.now,
            ctime: self.now,
            btime: self.now,
            version: Version(0),
            content: Version(1),
            parent: dir.0,
            place: dir.1.next_cookie,
            next_cookie: Cookie::FIRST,
            target: Bytes::new(),
            xattr_names: 0,
        };
        Ok((ino, inode))
    }

    /// Creates an object under a new name: the common part of create, mknod, mkdir and symlink.
    pub(super) fn make(
        &mut self,
        place: (Ino, &Name),
        cred: &Cred,
        (kind, mode): (Kind, u16),
        finish: impl FnOnce(&mut Inode),
    ) -> Run<super::Answer> {
        let dir = self.room_for(place.0, place.1, cred)?;
        if kind == Kind::Directory {
            room_for_subdirectory(&dir)?;
        }
        let (ino, mut inode) = self.new_object((place.0, &dir), cred, kind, mode)?;
        finish(&mut inode);
        let inode = self.put_inode(ino, inode)?;
        self.add_name(place.0, place.1, ino, kind)?;
        Ok(super::Answer::Attr(inode.attr(ino)))
    }

    /// Adds a new name to a directory, at the front of its listing, and returns its place there.
    pub(super) fn add_name(&mut self, dir: Ino, name: &Name, ino: Ino, kind: Kind) -> Run<Cookie> {
        let mut cookie = Cookie::FIRST;
        self.update(dir, |inode, now| {
            cookie = inode.next_cookie;
            inode.next_cookie = Cookie(cookie.0 + 1);
            inode.size += 1;
            if kind == Kind::Directory {
                inode.nlink += 1;
            }
            inode.modified(now);
        })?;
        self.put(Key::Listing(dir, Reverse(cookie)), Value::Listing(name.clone()));
        self.put(Key::Entry(dir, name.clone()), Value::Entry(Entry { ino, kind, cookie }));
        Ok(cookie)
    }

    /// Removes a name from a directory. The object is not changed.
    pub(super) fn remove_name(&mut self, dir: Ino, name: &Name, entry: &Entry) -> Run<()> {
        let inode = self.dir(dir)?;
        let fewer = u32::from(entry.kind == Kind::Directory);
        let size = inode.size.checked_sub(1).ok_or_else(damaged)?;
        let nlink = inode.nlink.checked_sub(fewer).ok_or_else(damaged)?;
        self.update(dir, |inode, now| {
            inode.size = size;
            inode.nlink = nlink;
            inode.modified(now);
        })?;
        self.delete(Key::Listing(dir, Reverse(entry.cookie)));
        self.delete(Key::Entry(dir, name.clone()));
        Ok(())
    }

    /// Makes a name refer to another object and keeps its place in the listing, so that a concurrent listing shows the
    /// name exactly once.
    pub(super) fn retarget_name(&mut self, dir: Ino, name: &Name, old: &Entry, new: &Entry) -> Run<()> {
        let is_dir = |entry: &Entry| u32::from(entry.kind == Kind::Directory);
        let nlink = (self.dir(dir)?.nlink + is_dir(new)).checked_sub(is_dir(old)).ok_or_else(damaged)?;
        self.update(dir, |inode, now| {
            inode.nlink = nlink;
            inode.modified(now);
        })?;
        let entry = Entry { ino: new.ino, kind: new.kind, cookie: old.cookie };
        self.put(Key::Entry(dir, name.clone()), Value::Entry(entry));
        Ok(())
    }

    /// Updates an object that lost its name in this directory. An object without any name becomes an orphan, which
    /// exists until nobody has it open.
    pub(super) fn lose_link(&mut self, dir: Ino, &Entry { ino, cookie, .. }: &Entry) -> Run<()> {
        let inode = self.inode(ino)?;
        let left = match inode.kind {
            Kind::Directory => 0,
            _ => inode.nlink.checked_sub(1).ok_or_else(damaged)?,
        };
        self.update(ino, |inode, now| {
            inode.nlink = left;
            if (inode.parent, inode.place) == (dir, cookie) {
                inode.place = Cookie::NONE;
            }
            inode.changed(now);
        })?;
        if left == 0 {
            self.put(Key::Orphan(ino), Value::Orphan);
        }
        Ok(())
    }
}

/// Fails unless the caller may add a name to the directory. A removed directory takes no names.
pub(super) fn may_add(dir: &Inode, cred: &Cred) -> Run<()> {
    if dir.nlink == 0 {
        return Err(Errno::ENOENT.into());
    }
    access::permits(dir, cred, WRITE | EXEC)
}

/// Fails with EMLINK if the directory cannot take another subdirectory: each one adds a link to it.
pub(super) fn room_for_subdirectory(dir: &Inode) -> Run<()> {
    if dir.nlink >= LINK_MAX { Err(Errno::EMLINK.into()) } else { Ok(()) }
}
