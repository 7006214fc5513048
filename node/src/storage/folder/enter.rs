//! Takes a data folder into use: creates it, checks that it has no files of other programs, and locks it.

use super::error::FolderError;
use super::identity::IDENTITY;
use crate::storage::sync_folder;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The process that has the folder open holds an exclusive lock on this file.
pub(super) const LOCK: &str = "lock";

/// Files that may be in a folder without an identity: those that an interrupted first start left, and the folder that
/// `mkfs` creates at the top of a new disk.
const HARMLESS: [&str; 5] = [LOCK, "baton.toml.new", "members.toml", "members.toml.new", "lost+found"];

/// Creates the folder if there is none, and locks it. Nothing is written to a folder that is not Baton's.
pub(super) fn enter(path: &Path) -> Result<File, FolderError> {
    create(path)?;
    refuse_strangers(path)?;
    close_to_others(path);
    lock(path)
}

/// Keeps other users of this machine out: the folder has the bytes of everybody's files.
fn close_to_others(path: &Path) {
    let closed = fs::metadata(path).and_then(|found| match found.permissions().mode() {
        mode if mode & 0o077 == 0 => Ok(()),
        mode => fs::set_permissions(path, fs::Permissions::from_mode(mode & !0o077)),
    });
    if let Err(error) = closed {
        tracing::warn!("other users may be able to read all data ({error}). Type: chmod 700 {}", path.display());
    }
}

fn create(path: &Path) -> Result<(), FolderError> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(()),
        Ok(_) => Err(FolderError::NotADirectory { path: path.to_owned() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::create_dir_all(path).map_err(FolderError::io("create the data folder", path))?;
            let above = path.parent().unwrap_or(Path::new("."));
            sync_folder(above).map_err(FolderError::io("sync", above))
        }
        Err(error) => Err(FolderError::io("look at the data folder", path)(error)),
    }
}

/// Refuses a folder that has files and no identity. This check comes before anything is written.
fn refuse_strangers(path: &Path) -> Result<(), FolderError> {
    let told = || FolderError::io("list the data folder", path);
    let mut strangers = Vec::new();
    for file in fs::read_dir(path).map_err(told())? {
        let name = file.map_err(told())?.file_name().to_string_lossy().into_owned();
        if name == IDENTITY {
            return Ok(());
        }
        if !HARMLESS.contains(&name.as_str()) {
            strangers.push(name);
        }
    }
    strangers.sort();
    match strangers.as_slice() {
        [] => Ok(()),
        [only] => Err(FolderError::NotBatons { path: path.to_owned(), found: format!("'{only}'") }),
        [first, rest @ ..] => {
            let found = format!("'{first}' and {} more", rest.len());
            Err(FolderError::NotBatons { path: path.to_owned(), found })
        }
    }
}

pub(super) fn lock(path: &Path) -> Result<File, FolderError> {
    let name = path.join(LOCK);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&name)
        .map_err(FolderError::io("write to the data folder's lock", &name))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(FolderError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(why)) => Err(FolderError::io("lock", &name)(why)),
    }
}

/// Returns the time at which the file system created the folder's lock file, in nanoseconds since 1970, if the file
/// system records that time.
pub(super) fn made(lock: &File) -> Option<u64> {
    let made = lock.metadata().and_then(|found| found.created()).ok()?;
    u64::try_from(made.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok()
}
