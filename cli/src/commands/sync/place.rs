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
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const STEP: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// A name in an open folder.
pub(super) struct Place {
    folder: OwnedFd,
    path: PathBuf,
}

/// A local file that is being written.
pub(super) struct Draft {
    pub(super) file: File,
    has_name: bool,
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

    /// Creates a file that only this user can read. It has no name before [`Self::publish`], so no program can take it
    /// while it is incomplete. A file system without such files gives it the name at once.
    pub(super) fn create(&self) -> io::Result<Draft> {
        let (flags, mode) = (OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR);
        let (file, has_name) = match openat(&self.folder, ".", flags | OFlags::TMPFILE, mode) {
            Err(Errno::OPNOTSUPP) => (open(&self.path, flags | OFlags::CREATE | OFlags::EXCL, mode)?, true),
            file => (file?, false),
        };
        Ok(Draft { file: file.into(), has_name })
    }

    /// Gives this name to a complete file, and waits until its bytes and its inode are on the disk. After a power cut,
    /// an empty file would pass for a change, and one with no links for a removal.
    pub(super) fn publish(&self, Draft { file, has_name }: &Draft) -> io::Result<()> {
        if !has_name {
            linkat(CWD, path_of(file), CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?;
        }
        file.sync_all()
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
