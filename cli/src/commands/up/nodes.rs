//! Starts the nodes of `baton up`. Each has a socket, and the first one has a port if the tree is shared.

use crate::credentials::{self, Told};
use crate::failure::Failure;
use crate::sockets;
use baton_core::node::Topology;
use baton_core::types::{NodeId, Services};
use baton_node::config::{AWAY_AFTER, check_address};
use baton_node::storage::FolderError;
use baton_node::{Entrances, Links, LocalNet, Node, NodeConfig, NodeError, own_address};
use baton_proto::connection::socket_answers;
use baton_proto::keys::Secret;
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use tokio::runtime::Handle;

pub(super) fn start(
    data: &Path,
    nodes: u64,
    listen: Option<&str>,
    keys: Told,
    bulk: &Handle,
) -> Result<Vec<Node>, Failure> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(data);
    made.map_err(Failure::io(format!("make the data folder {}", data.display())))?;
    if socket_answers(&sockets::of_up(data, NodeId(1))) {
        return Err(in_use(data));
    }
    let at_socket = |id| (id, sockets::of_up(data, id).display().to_string());
    let mut peers: BTreeMap<NodeId, String> = (1..=nodes).map(NodeId).map(at_socket).collect();
    let (mut port, address) = listen.map(|listen| share(data, listen, keys)).transpose()?.unzip();
    peers.extend(address.map(|address| (NodeId(1), address)));
    let net = LocalNet::default();
    let mut cluster = Vec::new();
    for (&id, address) in &peers {
        let config = NodeConfig {
            id,
            listen: address.clone(),
            data: data.join(format!("node-{id}")),
            peers: peers.clone(),
            topology: Topology::default(),
            away_after: AWAY_AFTER,
            announce: false,
            serves: Services::ALL,
        };
        let socket = Some(sockets::bind(&sockets::of_up(data, id))?);
        let entrances = Entrances { port: port.take(), socket, credentials: credentials::mine() };
        // A cluster in one process moves as a whole, so none of its nodes can have gone on without the others.
        let started = baton_node::moved(&config.data)
            .and_then(|()| baton_node::start_on(entrances, &config, Links::Local(net.clone()), bulk.clone()));
        cluster.push(started.map_err(|error| match error {
            NodeError::Folder(FolderError::Locked { .. }) => in_use(data),
            error => error.into(),
        })?);
    }
    Ok(cluster)
}

/// Loads or makes the secret, and opens the port. Also returns the address at which other machines reach the port.
fn share(data: &Path, listen: &str, keys: Told) -> Result<(TcpListener, String), Failure> {
    check_address("--listen", listen)?;
    if keys.key.is_some() {
        return Err(Failure::Usage("--key is for invited machines: leave it out".into()));
    }
    let own = data.join("secret");
    if keys == Told::default() && !own.exists() {
        Secret::random().write(&own)?;
    }
    keys.or(Told { secret: Some(own), ..Told::default() }).load()?;
    let port = baton_node::listen(listen)?;
    let mut at = port.local_addr().map_err(Failure::io("find out where the first node listens"))?;
    if at.ip().is_unspecified() {
        at.set_ip(own_address::first().unwrap_or(Ipv4Addr::LOCALHOST.into()));
    }
    Ok((port, at.to_string()))
}

fn in_use(data: &Path) -> Failure {
    Failure::Failed(format!(
        "the cluster in {} runs already. To mount it at another directory too: baton mount {} DIR. To start another \
         cluster, name another folder with --data",
        data.display(),
        sockets::of_up(data, NodeId(1)).display()
    ))
}
