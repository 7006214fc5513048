//! Unix sockets.

use rustix::fs::{Mode, OFlags};
use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

/// Whether an address is the path of a socket.
pub fn is_socket(address: &str) -> bool {
    address.starts_with('/') && address.ends_with(".sock")
}

/// Returns a path that fits into a socket's address. The path is valid while the returned folder is open.
pub(super) fn shortened(path: &Path) -> io::Result<(PathBuf, Option<OwnedFd>)> {
    const ADDRESS_MAX: usize = 107;
    match (path.parent(), path.file_name()) {
        (Some(folder), Some(name)) if path.as_os_str().len() > ADDRESS_MAX => {
            let folder = rustix::fs::open(folder, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
            Ok((Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name), Some(folder)))
        }
        _ => Ok((path.into(), None)),
    }
}

/// Whether a process listens at this path, and this user may connect.
pub fn socket_answers(path: &Path) -> bool {
    shortened(path).is_ok_and(|(path, _folder)| UnixStream::connect(path).is_ok())
}

/// Listens at a path, for this process's user and group. A socket that a dead process has left there is replaced.
pub fn bind_socket(path: &Path) -> io::Result<UnixListener> {
    let (path, _folder) = shortened(path)?;
    let is_dead = UnixStream::connect(&path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
    if is_dead && path.symlink_metadata()?.file_type().is_socket() {
        std::fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(&path)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o660))?;
    Ok(listener)
}
