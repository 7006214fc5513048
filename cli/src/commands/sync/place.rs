//! Reaches a name below the local folder without following a symbolic link.
//!
//! Other users can make links in the folder, here or through the tree. A path with such a link in it would lead
//! anywhere. So each folder on the way is opened by itself, and the name is used through the last one's descriptor.

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open, openat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

const STEP: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// A name in an open folder.
pub(super) struct Place {
    folder: OwnedFd,
    path: PathBuf,
}

impl Place {
    /// Fails with ENOTDIR if there is a link in the place of a folder. The empty path stands for `root` itself.
    pub(super) fn find(root: &Path, path: &[u8]) -> io::Result<Place> {
        let mut names = path.split(|byte| *byte == b'/');
        let last = names.next_back().unwrap_or_default();
        let mut folder = open(root, STEP, Mode::empty())?;
        for name in names {
            folder = openat(&folder, name, STEP | OFlags::NOFOLLOW, Mode::empty())?;
        }
        Ok(Place { path: path_of(&folder).join(OsStr::from_bytes(last)), folder })
    }

    /// Returns a path that is valid for as long as this place. Its last name may be a link.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn open(&self, flags: OFlags) -> io::Result<File> {
        open_itself(&self.path, flags)
    }

    /// Creates a file that only this user can read. It has no name before [`Self::link`], so no program can take it
    /// while it is incomplete. A file system without such files gives it the name at once.
    pub(super) fn create(&self) -> io::Result<File> {
        let (flags, mode) = (OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR);
        let file = match openat(&self.folder, ".", flags | OFlags::TMPFILE, mode) {
            Err(Errno::OPNOTSUPP) => open(&self.path, flags | OFlags::CREATE | OFlags::EXCL, mode),
            outcome => outcome,
        };
        Ok(file?.into())
    }

    /// Gives this name to a file from [`Self::create`], unless it has one.
    pub(super) fn link(&self, file: &File) -> io::Result<()> {
        if file.metadata()?.nlink() == 0 {
            linkat(CWD, path_of(file), CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?;
        }
        Ok(())
    }

    /// Returns the metadata of the object itself, and not of the target of a link.
    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        fs::symlink_metadata(&self.path)
    }

    /// Lists a folder. The paths of the entries are valid for as long as the returned file is open.
    pub(super) fn list(&self) -> io::Result<(File, fs::ReadDir)> {
        let folder = self.open(STEP)?;
        let entries = fs::read_dir(path_of(&folder))?;
        Ok((folder, entries))
    }

    pub(super) fn set_mode(&self, mode: u16) -> io::Result<()> {
        let object = self.open(OFlags::PATH)?;
        if object.metadata()?.is_symlink() {
            return Err(Errno::LOOP.into());
        }
        fs::set_permissions(path_of(&object), Permissions::from_mode(mode.into()))
    }

    /// Waits until the folder's names are on the disk. Some file systems cannot do that.
    pub(super) fn sync_folder(&self) -> io::Result<()> {
        match File::open(path_of(&self.folder))?.sync_all() {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            outcome => outcome,
        }
    }
}

/// Opens the object itself, and not the target of a link. Does not wait for the writer of a pipe.
pub(super) fn open_itself(path: &Path, flags: OFlags) -> io::Result<File> {
    Ok(open(path, flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn path_of(open: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", open.as_raw_fd()).into()
}
