//! The two things that Baton and systemd tell each other. Both do nothing on a machine without systemd.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Tells systemd that the node listens, if systemd started it. The notice does not wait for a leader, because the other
/// nodes may start much later.
pub(crate) fn ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&socket),
    };
    if let Err(error) = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address)) {
        tracing::warn!("cannot tell systemd that this node is ready: {error}");
    }
}

/// Whether the machine is shutting down.
pub(crate) fn is_stopping() -> bool {
    // A search along PATH could lead into a mount that hangs.
    let asked = std::process::Command::new("/bin/systemctl").arg("is-system-running").output();
    asked.is_ok_and(|answer| answer.stdout == b"stopping\n")
}
