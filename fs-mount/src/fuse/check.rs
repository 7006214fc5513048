//! Checks a mount point before anything is mounted. The kernel's own message afterwards ("invalid argument") helps
//! nobody.

use super::error::{FUSE_DEVICE, MountError};
use super::helper;
use super::mountinfo::mount_at;
use super::options::MountOptions;
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use rustix::io::Errno;
use std::io;
use std::path::{Path, PathBuf};

/// Checks everything about a mount point that can be known beforehand. Returns the mount point's canonical path.
pub(super) fn mountpoint(path: &Path, options: &MountOptions) -> Result<PathBuf, MountError> {
    let metadata = std::fs::metadata(path).map_err(|error| unreachable_path(path, error))?;
    if !metadata.is_dir() {
        return Err(MountError::NotADirectory(path.into()));
    }
    let path = path.canonicalize().map_err(|error| unreachable_path(path, error))?;
    // With `nonempty`, a user may mount over another kind of file system on purpose.
    match mount_at(&path).filter(|_| may_be_mount_point(&path)) {
        Some(mount) if !options.nonempty || mount.is_ours() => {
            return Err(MountError::AlreadyMounted { path, kind: mount.kind, what: mount.source });
        }
        _ => {}
    }
    if !options.nonempty && !is_empty(&path)? {
        return Err(MountError::NotEmpty(path));
    }
    Ok(path)
}

/// Whether a path may lead to the top of a mount. The kernel also lists mounts that another one has hidden.
fn may_be_mount_point(path: &Path) -> bool {
    let Ok(found) = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty()) else { return true };
    !found.stx_attributes_mask.difference(found.stx_attributes).contains(StatxAttributes::MOUNT_ROOT)
}

/// Checks that this process can mount at all.
pub(super) fn ability() -> Result<(), MountError> {
    let is_own = |map: &str| std::fs::read(map).is_ok_and(|map| !maps_all_to_themselves(&map));
    if is_own("/proc/self/uid_map") || is_own("/proc/self/gid_map") {
        return Err(MountError::UserNamespace);
    }
    let device = std::fs::OpenOptions::new().read(true).write(true).open(FUSE_DEVICE);
    match device.map_err(|error| (error.kind(), error)) {
        Ok(_) => {}
        Err((io::ErrorKind::NotFound, _)) => return Err(MountError::NoFuse),
        Err((_, error)) => return Err(MountError::FuseForbidden(error)),
    }
    if !helper::is_root() && !helper::is_there() {
        return Err(MountError::NoHelper);
    }
    Ok(())
}

/// Whether this process's user IDs (or group IDs) are the same as on the host. `map` is the text of /proc/self/uid_map
/// or gid_map.
fn maps_all_to_themselves(map: &[u8]) -> bool {
    let numbers = map.split(u8::is_ascii_whitespace).filter(|number| !number.is_empty());
    numbers.eq([&b"0"[..], b"0", b"4294967295"])
}

fn unreachable_path(path: &Path, error: io::Error) -> MountError {
    match Errno::from_io_error(&error) {
        Some(Errno::NOENT) => MountError::Missing(path.into()),
        Some(Errno::NOTDIR) => MountError::NotADirectory(path.into()),
        Some(Errno::NOTCONN) => MountError::Stale(path.into()),
        _ => MountError::Unreadable { path: path.into(), source: error },
    }
}

fn is_empty(path: &Path) -> Result<bool, MountError> {
    let mut entries = std::fs::read_dir(path).map_err(|source| MountError::Unreadable { path: path.into(), source })?;
    Ok(entries.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_user_namespace_is_known_by_its_map() {
        assert!(maps_all_to_themselves(b"         0          0 4294967295\n"));
        assert!(!maps_all_to_themselves(b"         0       1000          1\n"));
        assert!(!maps_all_to_themselves(b"0 100000 65536\n65536 0 1\n"));
        assert!(!maps_all_to_themselves(b""), "nobody is mapped yet");
    }

    #[test]
    fn each_wrong_mount_point_says_what_is_wrong() {
        let dir = tempfile::tempdir().unwrap();
        let options = MountOptions::default();
        let file = dir.path().join("file");
        std::fs::write(&file, "x").unwrap();
        assert_matches!(mountpoint(&dir.path().join("none"), &options), Err(MountError::Missing(_)));
        assert_matches!(mountpoint(&file, &options), Err(MountError::NotADirectory(_)));
        assert_matches!(mountpoint(&file.join("below"), &options), Err(MountError::NotADirectory(_)));
        assert_matches!(mountpoint(dir.path(), &options), Err(MountError::NotEmpty(_)));
        assert!(mountpoint(dir.path(), &MountOptions { nonempty: true, ..options.clone() }).is_ok());
        assert_matches!(mountpoint(Path::new("/proc"), &options), Err(MountError::AlreadyMounted { .. }));
        assert_matches!(unreachable_path(dir.path(), Errno::NOTCONN.into()), MountError::Stale(_));
    }
}
