//! Folders that a node shares by itself: `baton sync` on threads of the node's process.

use super::SyncCommand;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::say::complain;
use baton_node::Share;
use baton_proto::checksum::crc32c;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Keeps these folders in step with the tree for as long as the process lives. The last common state is stored below
/// `data`, the node's folder. A share that fails is reported and tried again; the node goes on without it.
pub(crate) fn share(shares: &[Share], node: SocketAddr, data: &Path) -> Result<(), Failure> {
    for Share { local, path } in shares {
        let of = [local.as_os_str().as_bytes(), b"\0", path.as_os_str().as_bytes()].concat();
        let sync = SyncCommand {
            local: local.clone(),
            path: path.clone().into(),
            up: false,
            down: false,
            once: false,
            dry_run: false,
            exclude: Vec::new(),
            state: Some(data.join("shares").join(format!("{:08x}", crc32c(&of)))),
            json: false,
            is_share: true,
            cluster: Cluster::at(here(node).to_string()),
        };
        let keep = move || keep(&sync);
        std::thread::Builder::new().name("baton-share".into()).spawn(keep).map_err(Failure::io("start a thread"))?;
    }
    Ok(())
}

/// Returns the address at which a node reaches itself.
fn here(node: SocketAddr) -> SocketAddr {
    let ip = match node.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, node.port())
}

fn keep(sync: &SyncCommand) {
    let mut told = None;
    while let Err(failure) = sync.keep() {
        let why = failure.to_string();
        if told.as_ref() != Some(&why) {
            let (local, path, seconds) = (sync.local.display(), sync.path.display(), AGAIN_AFTER.as_secs());
            complain!("the folder {local} is not shared as {path}: {why}. It is tried again every {seconds} s");
            told = Some(why);
        }
        std::thread::sleep(AGAIN_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_listens_everywhere_finds_itself() {
        let found = |listens: &str| here(listens.parse().unwrap()).to_string();
        assert_eq!(found("0.0.0.0:7400"), "127.0.0.1:7400");
        assert_eq!(found("[::]:7400"), "[::1]:7400");
        assert_eq!(found("10.0.0.1:7400"), "10.0.0.1:7400");
    }
}
