//! The secret that all clusters of a test process share, so that every test runs with TLS.

use super::guardian;
use baton_proto::connection::{Credentials, NotConnected, connect_impatiently};
use baton_proto::keys::Secret;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;
use tonic::transport::Channel;

/// Returns the secret's file. `$BATON_SECRET_FILE` names that of a cluster which was started by hand.
pub fn secret() -> &'static Path {
    static FILE: LazyLock<PathBuf> = LazyLock::new(|| {
        std::env::var_os("BATON_SECRET_FILE").map(PathBuf::from).unwrap_or_else(|| {
            let file = guardian::root().join("secret");
            Secret::random().write(&file).expect("a file for the secret");
            file
        })
    });
    &FILE
}

/// Returns a copy of the secret that another user can read.
pub fn secret_of(uid: u32) -> PathBuf {
    let copy = guardian::unused("secret");
    std::fs::copy(secret(), &copy).and_then(|_| std::os::unix::fs::chown(&copy, Some(uid), None)).expect("a copy");
    copy
}

pub fn operator() -> Credentials {
    Credentials::secret(secret()).expect("the secret")
}

pub(super) async fn connect(address: &str, patience: Duration) -> Result<Channel, NotConnected> {
    let connected = tokio::time::timeout(patience, connect_impatiently(address, patience, &operator())).await;
    connected.map_err(|_| NotConnected::Unreachable("it does not answer".into()))?
}

/// Gives a command the secret, and keeps it away from the machine's own sockets, unless the test has said otherwise.
pub(super) fn with_secret(mut command: Command) -> Command {
    for (name, value) in [("BATON_SECRET_FILE", secret()), ("BATON_SOCKET", "none".as_ref())] {
        if !command.get_envs().any(|(set, _)| set == name) {
            command.env(name, value);
        }
    }
    command
}
