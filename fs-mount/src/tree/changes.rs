//! Changes of the tree, one command each.

use super::{OpenFile, Tree, TreePath, Why, attr};
use baton_core::limits::SLICE_MAX;
use baton_core::meta::ops::{
    Create, CreateWhole, Mkdir, PlaceFiles, Rename, RenameHow, Rmdir, SetAttr, SetTime, Symlink, Unlink, WriteAt,
};
use baton_core::mount::{Call, Done};
use baton_core::types::{Attr, Errno, Files, Ino, Kind, Name, Rule, Stamp};
use bytes::Bytes;

const SET_NOTHING: SetAttr =
    SetAttr { ino: Ino::ROOT, mode: None, uid: None, gid: None, size: None, atime: None, mtime: None, opened: false };

impl Tree {
    /// Creates an empty file, open for writing. Fails if the name exists.
    pub fn create(&self, dir: Ino, name: &Name, mode: u16) -> Result<OpenFile<'_>, Errno> {
        self.create_or_open(dir, name, mode, true)
    }

    pub(super) fn create_or_open(
        &self,
        dir: Ino,
        name: &Name,
        mode: u16,
        exclusive: bool,
    ) -> Result<OpenFile<'_>, Errno> {
        let name = name.clone();
        self.opened(Call::Create(Create { dir, name, mode, exclusive, truncate: false, read: true, write: true }))
    }

    /// Creates a file with its whole content by one command. This is the fastest way to create many small files. Fails
    /// if the name exists.
    pub fn create_whole(&self, dir: Ino, name: &Name, (mode, mtime): (u16, Stamp), data: Bytes) -> Result<Attr, Errno> {
        attr(self.change(CreateWhole { dir, name: name.clone(), mode, mtime, data })?)
    }

    pub fn make_dir(&self, dir: Ino, name: &Name, mode: u16) -> Result<Attr, Errno> {
        attr(self.change(Mkdir { dir, name: name.clone(), mode })?)
    }

    /// Creates a directory and its missing parents. Returns the attributes of the directory.
    pub fn make_dirs(&self, path: &TreePath, mode: u16) -> Result<Attr, Why> {
        match self.look(path) {
            Ok(found) if found.kind == Kind::Directory => return Ok(found),
            Ok(_) => return Err(Errno::ENOTDIR.into()),
            Err(why) if !why.is(Errno::ENOENT) => return Err(why),
            Err(_) => {}
        }
        let (above, name) = path.split().ok_or(Errno::ENOENT)?;
        let above = self.make_dirs(&above, mode)?;
        match self.make_dir(above.ino, name, mode) {
            // Another client was faster.
            Err(Errno::EEXIST) => self.look(path),
            outcome => Ok(outcome?),
        }
    }

    /// Sets the rule on where some files lie, or removes it.
    pub fn set_rule(&self, files: Files, rule: Option<Rule>) -> Result<(), Errno> {
        self.change(PlaceFiles { files, rule }).map(drop)
    }

    pub fn make_link(&self, dir: Ino, name: &Name, target: Bytes) -> Result<Attr, Errno> {
        attr(self.change(Symlink { dir, name: name.clone(), target })?)
    }

    pub fn remove(&self, dir: Ino, name: &Name, kind: Kind) -> Result<(), Errno> {
        let name = name.clone();
        match kind {
            Kind::Directory => self.change(Rmdir { dir, name })?,
            _ => self.change(Unlink { dir, name })?,
        };
        Ok(())
    }

    pub fn rename(&self, from: (Ino, &Name), to: (Ino, &Name), how: RenameHow) -> Result<(), Errno> {
        let (name, new_name) = (from.1.clone(), to.1.clone());
        self.change(Rename { dir: from.0, name, new_dir: to.0, new_name, how })?;
        Ok(())
    }

    pub fn set_mode_and_time(&self, ino: Ino, mode: u16, mtime: Option<Stamp>) -> Result<Attr, Errno> {
        attr(self.change(SetAttr { ino, mode: Some(mode), mtime: mtime.map(SetTime::At), ..SET_NOTHING })?)
    }

    /// Gives an object the group and the owner of another one, as far as this user may.
    pub(super) fn copy_owner(&self, from: &Attr, ino: Ino) -> Result<(), Errno> {
        for (uid, gid) in [(None, Some(from.gid)), (Some(from.uid), None)] {
            match self.change(SetAttr { ino, uid, gid, ..SET_NOTHING }) {
                Ok(_) | Err(Errno::EPERM) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(())
    }

    /// Cuts a file that is open for writing to this length.
    pub(super) fn cut(&self, ino: Ino, size: u64) -> Result<(), Errno> {
        self.change(SetAttr { ino, size: Some(size), opened: true, ..SET_NOTHING })?;
        Ok(())
    }

    /// Appends bytes to a file, and creates the file if it is missing. Up to [`SLICE_MAX`] bytes stay together, even if
    /// others append at the same time.
    pub fn append(&self, path: &TreePath, mode: u16, data: &Bytes) -> Result<(), Why> {
        loop {
            let file = match self.look(path) {
                Ok(found) => match self.open_for(found.ino, false, true) {
                    Err(Errno::ESTALE) => continue,
                    file => file?,
                },
                Err(why) if why.is(Errno::ENOENT) => {
                    let (dir, name) = self.place_for_file(path)?;
                    self.create_or_open(dir, name, mode, false)?
                }
                Err(why) => return Err(why),
            };
            // Another client may have replaced the file since the lookup. Nobody reads the old file any more, so append
            // to the new one.
            if file.write(WriteAt::End, data.clone())?.nlink > 0 {
                return Ok(());
            }
        }
    }
}

impl OpenFile<'_> {
    fn write(&self, at: WriteAt, data: Bytes) -> Result<Attr, Errno> {
        let kill_suid = self.tree.who.uid != 0;
        match self.tree.call(Call::Write { ino: self.attr.ino, at, data, kill_suid, mapped: false })? {
            Done::Written { attr, .. } => Ok(attr),
            _ => Err(Errno::EIO),
        }
    }

    /// Replaces the file's whole content, unless somebody has changed the file since it was opened. Returns whether the
    /// content was replaced.
    pub fn replace(&self, data: Bytes) -> Result<bool, Errno> {
        if data.len() > SLICE_MAX {
            return Err(Errno::EFBIG);
        }
        let writable = self.tree.open_for(self.attr.ino, false, true)?;
        match writable.write(WriteAt::Whole { was: self.attr.content }, data) {
            // A file without a name was removed, or replaced by another file.
            Ok(after) => Ok(after.nlink > 0),
            Err(Errno::ESTALE) => Ok(false),
            Err(errno) => Err(errno),
        }
    }
}
