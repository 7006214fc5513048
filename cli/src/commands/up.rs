use super::mount::{fuse_threads, take_away};
use super::{bulk_runtime, page};
use crate::failure::Failure;
use crate::local_link::LocalLink;
use crate::metrics::{self, Page};
use crate::say::{complain, say};
use crate::{guard, jobs, names, signals};
use baton_core::mount::Patience;
use baton_core::node::Topology;
use baton_core::types::{NodeId, Services};
use baton_fs_mount::fuse::{self, MountOptions, Mounted};
use baton_fs_mount::{Calls, Client, ClientOptions};
use baton_node::config::AWAY_AFTER;
use baton_node::storage::FolderError;
use baton_node::{Links, LocalNet, Node, NodeConfig, NodeError, NodeHandle};
use clap::Args;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

const NODES: u64 = 3;
const PORT: u16 = 7400;
/// The file in the data folder with the first node's address.
const ADDRESS: &str = "address";
/// The time for a cluster in one process to answer.
const PATIENCE: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The number of a mount that is gone, or `None` for a signal.
type Event = Option<usize>;

/// Run a whole cluster on this machine and mount it
///
/// All nodes run in this process and keep their data below one folder; the same tree is mounted at every DIR. The
/// command prints `ready` when programs can use the tree. Ctrl-C or SIGTERM unmounts the tree and ends the nodes. The
/// same command starts them again, with everything that was there.
#[derive(Args)]
pub(crate) struct Up {
    /// Empty directories; made if they do not exist
    #[arg(required = true, value_name = "DIR")]
    mountpoint: Vec<PathBuf>,
    /// The number of nodes: each keeps its own copy of everything (up to three copies) [default: 3, or as many as there
    /// were before]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// The folder for their data [default: baton in the user's data folder, ~/.local/share/baton]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The first node's port on 127.0.0.1; the others have every tenth port after it [default: 7400, or 7500, 7600, ...
    /// if those are in use]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    port: Option<u16>,
    /// Serve the page and /metrics for Prometheus at HOST:PORT; `none`: nowhere [default: on 127.0.0.1, at the port
    /// after the first node's]
    #[arg(long, value_name = "ADDR")]
    metrics: Option<String>,
}

struct Mount {
    mounted: Arc<Mounted>,
    client: Arc<Client>,
    _link: Arc<LocalLink>,
}

impl Up {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let data = match self.data.or_else(names::data_folder) {
            Some(data) => data,
            None => return Err(Failure::Usage("there is no HOME to keep data in: name a folder with --data".into())),
        };
        // From here on no signal ends this process while the kernel has a mount of it.
        let (tell, told) = channel();
        signals::watch(tell.clone(), None)?;
        for mountpoint in &self.mountpoint {
            prepare(mountpoint)?;
        }
        let nodes = nodes_in(&data, self.nodes)?;
        let bulk = bulk_runtime()?;
        let cluster = start_nodes(&data, free_ports(nodes, self.port)?, &bulk)?;
        let handles: Vec<NodeHandle> = cluster.iter().map(|node| node.handle().clone()).collect();
        wait_for_leader(&handles, &bulk, &told)?;
        for node in &handles {
            jobs::start(node, bulk.handle().clone(), &data.join(format!("node-{}", node.id())), Services::ALL)?;
        }
        let (address, port) =
            cluster.first().map(|node| (node.address().to_string(), node.address().port())).unwrap_or_default();
        std::fs::write(data.join(ADDRESS), &address).map_err(Failure::io(format!("write to {}", data.display())))?;
        let mut mounts = Vec::new();
        for mountpoint in &self.mountpoint {
            mounts.push(mount(mountpoint, &address, &handles, &bulk)?);
        }
        if self.port.is_none() && port != PORT {
            say!("port {PORT}, or one of the next, is in use: this cluster has others (--port chooses them)");
        }
        for node in &cluster {
            say!("node {} listens on {}", node.handle().id(), node.address());
        }
        let metrics = page(&handles, &mounts, bulk.handle().clone());
        page::serve(&cluster, bulk.handle(), self.metrics.as_deref(), port + 1, metrics)?;
        say!("ready");
        let outcome = wait(&mounts, &cluster, &tell, &told);
        for mount in &mounts {
            take_away(&mount.mounted, &mount.client)?;
            mount.client.say_goodbye();
        }
        drop(mounts);
        for node in &cluster {
            node.ask_to_stop();
        }
        for node in cluster {
            node.join()?;
        }
        outcome
    }
}

/// Makes the page with the metrics of all nodes and mounts.
fn page(nodes: &[NodeHandle], mounts: &[Mount], on: tokio::runtime::Handle) -> impl Fn() -> String + Send + use<> {
    let nodes = nodes.to_vec();
    let mounts: Vec<_> =
        mounts.iter().map(|m| (m.mounted.path().display().to_string(), Arc::downgrade(&m.client))).collect();
    move || {
        let mut page = Page::default();
        for node in &nodes {
            metrics::of_node(&mut page, node, &on);
        }
        for (at, client) in &mounts {
            if let Some(client) = client.upgrade() {
                let (metrics, stats) = client.metrics();
                page.mount(at, &metrics, &stats);
            }
        }
        page.text()
    }
}

/// Returns when it is time to end: at a signal, or when all mounts are gone.
fn wait(mounts: &[Mount], cluster: &[Node], tell: &Sender<Event>, told: &Receiver<Event>) -> Result<(), Failure> {
    for (at, mount) in mounts.iter().enumerate() {
        let (watched, tell) = (mount.mounted.clone(), tell.clone());
        std::thread::spawn(move || {
            let _ended = watched.join();
            let _gone = tell.send(Some(at));
        });
    }
    let mut gone = 0;
    let mut stopped: Vec<NodeId> = Vec::new();
    loop {
        match told.recv_timeout(Duration::from_millis(500)) {
            Ok(None) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Ok(Some(_)) => {
                gone += 1;
                if gone == mounts.len() {
                    return Ok(());
                }
            }
            Err(RecvTimeoutError::Timeout) => {
                for node in cluster.iter().map(Node::handle) {
                    if !node.is_running() && !stopped.contains(&node.id()) {
                        stopped.push(node.id());
                        complain!("node {} stopped by itself; the others go on", node.id());
                    }
                }
            }
        }
    }
}

/// Returns the number of nodes for which the folder was made, or the one that was asked for.
fn nodes_in(data: &Path, asked: Option<u64>) -> Result<u64, Failure> {
    let found = (1..).take_while(|n| data.join(format!("node-{n}")).exists()).count() as u64;
    match asked {
        Some(asked) if found != 0 && found != asked => {
            let data = data.display();
            Err(Failure::Usage(format!(
                "{data} holds a cluster of {found} nodes, not {asked}: leave out --nodes, or name another folder with --data"
            )))
        }
        Some(asked) => Ok(asked),
        None if found == 0 => Ok(NODES),
        None => Ok(found),
    }
}

/// Waits until the nodes have elected a leader.
fn wait_for_leader(
    nodes: &[NodeHandle],
    on: &tokio::runtime::Runtime,
    signalled: &Receiver<Event>,
) -> Result<(), Failure> {
    let began = Instant::now();
    let leads = |node: &NodeHandle| on.block_on(node.status()).is_some_and(|status| status.leader.is_some());
    while !nodes.iter().any(leads) {
        if signalled.recv_timeout(LOOK_EVERY).is_ok() {
            return Err(Failure::Failed("interrupted before the cluster was ready; nothing was mounted".into()));
        }
        if began.elapsed() >= PATIENCE {
            return Err(Failure::Unhealthy(format!("the nodes elected no leader within {} s", PATIENCE.as_secs())));
        }
    }
    Ok(())
}

fn start_nodes(
    data: &Path,
    listeners: Vec<(NodeId, TcpListener)>,
    bulk: &tokio::runtime::Runtime,
) -> Result<Vec<Node>, Failure> {
    std::fs::create_dir_all(data).map_err(Failure::io(format!("make the data folder {}", data.display())))?;
    let mut peers = BTreeMap::new();
    for (id, listener) in &listeners {
        let address = listener.local_addr().map_err(Failure::io("find a free port on 127.0.0.1"))?;
        peers.insert(*id, address.to_string());
    }
    let net = LocalNet::default();
    let mut cluster = Vec::new();
    for (id, listener) in listeners {
        let listen = peers.get(&id).cloned().unwrap_or_default();
        let config = NodeConfig {
            id,
            listen,
            data: data.join(format!("node-{id}")),
            peers: peers.clone(),
            topology: Topology::default(),
            away_after: AWAY_AFTER,
            announce: false,
            serves: Services::ALL,
        };
        // A cluster in one process moves as a whole, so none of its nodes can have gone on without the others.
        let started = baton_node::moved(&config.data)
            .and_then(|()| baton_node::start_on(listener, &config, Links::Local(net.clone()), bulk.handle().clone()));
        cluster.push(started.map_err(|error| match error {
            NodeError::Folder(FolderError::Locked { .. }) => in_use(data),
            error => error.into(),
        })?);
    }
    Ok(cluster)
}

fn in_use(data: &Path) -> Failure {
    let address = std::fs::read_to_string(data.join(ADDRESS)).unwrap_or_else(|_| format!("127.0.0.1:{PORT}"));
    Failure::Failed(format!(
        "the cluster in {} runs already. To mount it at another directory too: baton mount {address} DIR. To start another \
         cluster, name another folder with --data",
        data.display()
    ))
}

/// Takes a port on this machine for each node, for `baton status` and for mounts of other processes. The ports stay
/// taken, so a cluster that starts at the same time finds others.
fn free_ports(nodes: u64, first: Option<u16>) -> Result<Vec<(NodeId, TcpListener)>, Failure> {
    const BETWEEN_NODES: u16 = 10;
    const BETWEEN_CLUSTERS: usize = 100;
    let from = |first: u16| -> io::Result<Vec<(NodeId, TcpListener)>> {
        let ports = (first..=u16::MAX).step_by(BETWEEN_NODES.into());
        (1..=nodes)
            .map(NodeId)
            .zip(ports)
            .map(|(id, port)| Ok((id, TcpListener::bind((Ipv4Addr::LOCALHOST, port))?)))
            .collect()
    };
    if let Some(first) = first {
        let last = u64::from(first) + u64::from(BETWEEN_NODES) * (nodes - 1);
        return from(first).map_err(Failure::io(format!("listen on the ports {first} to {last} of 127.0.0.1")));
    }
    let found = (PORT..u16::MAX - BETWEEN_NODES * 10).step_by(BETWEEN_CLUSTERS).find_map(|first| from(first).ok());
    found.ok_or_else(|| Failure::Failed("no free ports were found on 127.0.0.1; name one with --port".into()))
}

/// Creates the directory if there is none, and checks that it can be a mount point.
fn prepare(mountpoint: &Path) -> Result<(), Failure> {
    // A dead mount exists, too, although the kernel refuses every question about it.
    if std::fs::symlink_metadata(mountpoint).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        std::fs::create_dir_all(mountpoint)
            .map_err(Failure::io(format!("make the mount point {}", mountpoint.display())))?;
    }
    fuse::prepare(mountpoint, &MountOptions::default())?;
    Ok(())
}

fn mount(
    mountpoint: &Path,
    address: &str,
    nodes: &[NodeHandle],
    bulk: &tokio::runtime::Runtime,
) -> Result<Mount, Failure> {
    let mountpoint = &fuse::prepare(mountpoint, &MountOptions::default())?;
    let client = Client::new(ClientOptions { client: names::client(mountpoint), patience: Patience::default() });
    let link = LocalLink::start(&client, nodes.to_vec(), bulk.handle().clone());
    if !client.wait_ready(PATIENCE) {
        return Err(Failure::Unhealthy(format!("the nodes did not answer for {} s", PATIENCE.as_secs())));
    }
    let calls = Arc::new(Calls(client.clone()));
    let options = MountOptions { source: address.to_owned(), ..MountOptions::default() };
    let mounted = fuse::mount(calls, mountpoint, &options, fuse_threads())?;
    guard::start(mountpoint)?;
    Ok(Mount { mounted: Arc::new(mounted), client, _link: link })
}
