//! The places of the nodes' unix sockets.

use crate::failure::Failure;
use crate::names;
use baton_core::types::NodeId;
use baton_proto::connection::{bind_socket, is_socket, socket_answers};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

const SYSTEM: &str = "/run/baton/node.sock";

/// Returns the socket of a node of `baton up`.
pub(crate) fn of_up(data: &Path, node: NodeId) -> PathBuf {
    data.join(format!("node-{node}.sock"))
}

/// Returns the places at which a node has its socket unless it is told another one.
fn usual() -> Vec<PathBuf> {
    let users = std::env::var_os("XDG_RUNTIME_DIR").map(|folder| Path::new(&folder).join("baton/node.sock"));
    [SYSTEM.into()].into_iter().chain(users).collect()
}

/// Returns the socket of this user's `baton up`, or of this machine's node.
pub(crate) fn find() -> Option<String> {
    let places = match std::env::var_os("BATON_SOCKET") {
        Some(told) => vec![told.into()],
        None => names::data_folder().map(|data| of_up(&data, NodeId(1))).into_iter().chain(usual()).collect(),
    };
    places
        .iter()
        .map(|place| place.display().to_string())
        .find(|place| is_socket(place) && socket_answers(place.as_ref()))
}

/// Binds a node's socket. A node that was told no place goes without a socket if the usual places are taken.
pub(crate) fn of_node(told: Option<String>) -> Result<Option<UnixListener>, Failure> {
    match told.or_else(|| std::env::var("BATON_SOCKET").ok()).as_deref() {
        None => Ok(usual().iter().find_map(|place| bind(place).ok())),
        Some("none") => Ok(None),
        Some(told) if is_socket(told) => bind(told.as_ref()).map(Some),
        Some(told) => Err(Failure::Usage(format!("--socket {told}: expected an absolute path that ends in .sock"))),
    }
}

pub(crate) fn bind(path: &Path) -> Result<UnixListener, Failure> {
    let bound = path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| bind_socket(path));
    bound.map_err(Failure::io(format!("listen on {}", path.display())))
}
