//! # `umount` waits for a mount's last changes
//!
//! The kernel unmounts without asking the mount's process, which may still have changes to send. A shutdown would go on
//! to stop the network. So umount(8) calls `/sbin/umount.fuse.baton`, a link to this binary, which unmounts and then
//! waits for the end of that process. The process has an abstract socket that is named after its file system, and
//! accepts nobody there: a connection ends when the process does.

use crate::failure::Failure;
use crate::say::complain;
use baton_fs_mount::fuse::Connection;
use std::ffi::OsString;
use std::io::{self, Read};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

/// The longest wait. The process gives a silent cluster up after 30 s, and systemd gives this helper up after 90 s.
const PATIENCE: Duration = Duration::from_secs(60);

fn socket_of(serial: u64) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("baton-mount-{serial}"))
}

/// Makes the helper wait for this process after it has unmounted this path.
pub(super) fn announce(mountpoint: &Path) {
    let Some(serial) = Connection::at(mountpoint).and_then(|mount| mount.serial) else { return };
    match socket_of(serial).and_then(|name| UnixListener::bind_addr(&name)) {
        Ok(socket) => std::mem::forget(socket),
        Err(error) => tracing::warn!(%error, "`umount` will not wait for this mount's last changes"),
    }
}

/// Takes the arguments of umount(8): the mount point's canonical path, and then each option as a word of its own.
pub(super) fn run(arguments: &[OsString]) -> Result<ExitCode, Failure> {
    let mount = arguments.first().and_then(|path| Connection::at(Path::new(path)));
    // `-i` calls no helper. `-c` does not look at the mount, which may hang, but only root may say that.
    let options = if rustix::process::geteuid().is_root() { "-ic" } else { "-i" };
    let status = Command::new("umount").arg(options).args(arguments).status().map_err(Failure::io("run umount"))?;
    let hurries = arguments.iter().any(|word| word == "-l" || word == "-f");
    // A bind mount may still use the file system, and then its process stays.
    let ending = mount.filter(|mount| status.success() && !hurries && !mount.exists());
    if let Some(Connection { path, serial: Some(serial), .. }) = ending {
        wait_for_end(&path, serial);
    }
    Ok(status.code().map_or(ExitCode::FAILURE, |code| ExitCode::from(code as u8)))
}

/// Waits for the end of a mount's process. Another thread connects, because any user can take the socket's name
/// and keep even a `connect` waiting.
fn wait_for_end(mountpoint: &Path, serial: u64) {
    let (tell, told) = std::sync::mpsc::channel();
    let wait = move || UnixStream::connect_addr(&socket_of(serial)?)?.read_exact(&mut [0]);
    std::thread::spawn(move || tell.send(wait()));
    if told.recv_timeout(PATIENCE).is_err() {
        complain!("{} is unmounted, but its last changes are still being sent", mountpoint.display());
    }
}
