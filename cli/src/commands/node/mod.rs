mod by_itself;

use super::{bulk_runtime, page, sync};
use crate::credentials::{self, Told};
use crate::failure::Failure;
use crate::metrics::{self, Page};
use crate::say::say;
use crate::{jobs, signals, sockets, systemd};
use baton_core::node::Topology;
use baton_core::types::{NodeId, Service, Services};
use baton_node::config::{AWAY_AFTER, away_after, check_listed};
use baton_node::discovery::announce;
use baton_node::{ConfigFile, Entrances, IpList, Links, NodeConfig, Share, Unplanned, topology};
use clap::Args;
use std::collections::BTreeMap;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// Run one node of a cluster, in the foreground
///
/// On the first machine:
///
///     baton secret new
///     baton node --new --data /var/lib/baton
///
/// On each further one, with a copy of that secret:
///
///     baton node --join --data /var/lib/baton
///
/// The nodes find each other on the local network. Without multicast, give --join the address of any node. Of up to three nodes all
/// vote; of more, three or five do. A node that is started again with the same line goes on with the same number and data.
///
/// A cluster can also be planned: then the same line runs on every machine, each with its own --id, and the cluster forms when all of
/// them run for the first time.
#[derive(Args)]
#[command(
    verbatim_doc_comment,
    after_help = "The configuration file is TOML. One line is enough: new = true, join = true or join = \"10.0.0.1\". For a planned cluster:\n\n    id = 1\n    listen = \"0.0.0.0:7400\"\n    data = \"/var/lib/baton\"\n\n    [peers]\n    1 = \"10.0.0.1:7400\"\n    2 = \"10.0.0.2:7400\"\n    3 = \"10.0.0.3:7400\"\n\nWhere the nodes are in several regions, it also says which is where; and instead of the tree that follows from that, edges can be given (before the tables):\n\n    tree = [[1, 2], [1, 3]]\n\n    [regions]\n    1 = \"us-west\"\n    2 = \"us-west\"\n    3 = \"ireland\"\n\nA node that is to keep files and to compute nothing says so before the tables, as with --serve:\n\n    serve = [\"files\"]\n\nThe same as plain files: --iplist has lines of NODE ADDRESS PORT [REGION], --tree lines of NODE and its neighbours."
)]
pub(crate) struct Node {
    /// Begin a new cluster, of this node alone
    #[arg(long, conflicts_with_all = ["id", "peers", "iplist", "config", "join"])]
    new: bool,
    /// Join a running cluster through any of its nodes: HOST[:PORT][,HOST[:PORT]...], or a DNS name that stands for
    /// some of them. Without an address, join the only cluster that answers on the local network. The cluster gives
    /// this node its number
    #[arg(long, value_name = "ADDR[,ADDR...]", num_args = 0..=1, conflicts_with_all = ["id", "peers", "iplist", "config"])]
    join: Option<Option<String>>,
    /// The folder for all that this node keeps
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    data: Option<PathBuf>,
    /// The address at which to listen: HOST:PORT [default: every address of this machine, at port 7400 or the one that
    /// --peers or --iplist name]
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// With --new or --join: the address at which the others reach this node [default: as with --listen, or the address
    /// of this machine that leads to them]
    #[arg(long, value_name = "ADDR", conflicts_with_all = ["id", "peers", "iplist", "config"])]
    advertise: Option<String>,
    /// The unix socket for this machine's users, or `none` [default: $BATON_SOCKET, /run/baton/node.sock or
    /// $XDG_RUNTIME_DIR/baton/node.sock]
    #[arg(long, value_name = "PATH")]
    socket: Option<String>,
    /// Do not announce this node on the local network. A node that listens only on loopback is never announced
    #[arg(long)]
    no_announce: bool,
    /// For a planned cluster: this node's number, from 1
    #[arg(long, value_name = "N")]
    id: Option<u64>,
    /// For a planned cluster: every node, this one too: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    #[arg(long, value_name = "1=ADDR,...")]
    peers: Option<String>,
    /// Every node's region, if there are several: 1=us-west,2=us-west,3=ireland
    #[arg(long, value_name = "1=NAME,...")]
    regions: Option<String>,
    /// A file with a line for each node of the cluster: NODE ADDRESS PORT [REGION]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["peers", "regions"])]
    iplist: Option<PathBuf>,
    /// A file with the edges of the tree along which tokens travel: on each line a node and its neighbours
    #[arg(long, value_name = "FILE")]
    tree: Option<PathBuf>,
    /// A node that is silent for this long is away, and its data is copied to others; 0: never [default: 600]. Say the
    /// same on all nodes
    #[arg(long, value_name = "SECONDS")]
    away_after: Option<u64>,
    /// The data folder was moved here with everything in it, after this node had stopped. Without this option, a copied
    /// folder is refused: everything that the node acknowledged since the copy would be lost
    #[arg(long)]
    moved: bool,
    /// Read all of that from a TOML file instead
    #[arg(long, value_name = "FILE", conflicts_with_all = ["id", "listen", "data", "peers", "regions", "iplist", "tree", "away_after"])]
    config: Option<PathBuf>,
    /// Serve the page and /metrics for Prometheus at HOST:PORT; `none`: nowhere [default: on 127.0.0.1, at the port
    /// after the node's own, 7401 for 7400]
    #[arg(long, value_name = "ADDR")]
    metrics: Option<String>,
    /// Make this node a dedicated server: for `files`; for `compute`, that is all computations; for those in the
    /// `foreground`, whose callers wait; or for those in the `background` [default: files,compute]
    #[arg(long, value_name = "WHAT,...", value_delimiter = ',')]
    serve: Vec<Service>,
    /// Keep this local folder in step with a folder of the tree, as `baton sync` does; may be said several times
    #[arg(long, value_name = "LOCAL=PATH")]
    share: Vec<Share>,
}

impl Node {
    pub(crate) fn run(mut self, keys: Told) -> Result<(), Failure> {
        let file = self.config.as_deref().map(ConfigFile::read).transpose()?;
        if let Some(settings) = file.as_ref().map(ConfigFile::unplanned).transpose()?.flatten() {
            self = self.with(settings);
        }
        let place = self.metrics.clone().or_else(|| file.as_ref()?.metrics());
        let (moved, shares) = (self.moved, self.shares(file.as_ref())?);
        let socket = prepare_entrances(keys, self.socket.clone(), file.as_ref())?;
        let (config, listener) = if self.is_planned() {
            let config = self.config(file)?;
            let listener = baton_node::listen(&config.listen)?;
            (config, listener)
        } else {
            self.by_itself()?
        };
        if moved {
            baton_node::moved(&config.data)?;
        }
        let bulk = bulk_runtime()?;
        let listens = listener.local_addr().map_err(Failure::io("find out where this node listens"))?;
        let entrances = Entrances { port: Some(listener), socket, credentials: credentials::mine() };
        let node = baton_node::start_on(entrances, &config, Links::Grpc, bulk.handle().clone())?;
        say!("node {} listens on {}", config.id, listens);
        jobs::start(node.handle(), bulk.handle().clone(), &config.data, config.serves)?;
        sync::share(&shares, listens, &config.data)?;
        let address = config.peers.get(&config.id).filter(|_| config.announce);
        let announced = address.and_then(|at| announce(node.handle(), listens, at, bulk.handle()));
        let (handle, on) = (node.handle().clone(), bulk.handle().clone());
        let page = move || {
            let mut page = Page::default();
            metrics::of_node(&mut page, &handle, &on);
            page.text()
        };
        let port = port_for_metrics(listens.port(), &config);
        page::serve(
            std::slice::from_ref(&node),
            vec![page::from_here(listens).to_string()],
            bulk.handle(),
            place.as_deref(),
            port,
            page,
        )?;
        let (tell, told) = channel();
        signals::watch(tell, ())?;
        systemd::ready();
        loop {
            match told.recv_timeout(Duration::from_millis(200)) {
                Ok(()) => {
                    node.ask_to_stop();
                    drop(announced);
                    return Ok(node.join()?);
                }
                Err(RecvTimeoutError::Timeout) if node.handle().is_running() => {}
                Err(_) => return Ok(node.join()?),
            }
        }
    }

    /// Returns the command line that means the same as this one with its configuration file.
    fn with(self, file: Unplanned) -> Node {
        let Unplanned { new, join, data, listen, advertise, regions, away_after, no_announce, serve } = file;
        let (data, no_announce) = (Some(data), no_announce || self.no_announce);
        let serve = if self.serve.is_empty() { serve } else { self.serve };
        Node { config: None, new, join, data, listen, advertise, regions, away_after, no_announce, serve, ..self }
    }

    /// Returns the node's shares, from the command line and the configuration file.
    fn shares(&self, file: Option<&ConfigFile>) -> Result<Vec<Share>, Failure> {
        let mut shares = file.map(ConfigFile::shares).transpose()?.unwrap_or_default();
        shares.extend(self.share.iter().cloned());
        Ok(shares)
    }

    /// Returns the services that the command line names, or all.
    fn serves(&self) -> Services {
        self.serve.iter().copied().collect()
    }

    /// Whether the command line or a file says which node this is.
    fn is_planned(&self) -> bool {
        self.config.is_some() || self.iplist.is_some() || self.id.is_some() || self.peers.is_some()
    }

    fn config(self, file: Option<ConfigFile>) -> Result<NodeConfig, Failure> {
        if let Some(file) = file {
            let config = file.node()?;
            let serves = if self.serve.is_empty() { config.serves } else { self.serves() };
            return Ok(NodeConfig { announce: config.announce && !self.no_announce, serves, ..config });
        }
        let (away_after, announce, serves) = (self.away_after(), !self.no_announce, self.serves());
        let id = NodeId(self.id.ok_or_else(|| given("id"))?);
        let (peers, regions) = match &self.iplist {
            Some(file) => {
                let list = plain(file, IpList::parse)?;
                (list.peers, list.regions)
            }
            None => {
                let regions = self.regions()?;
                (NodeConfig::parse_peers(&self.peers.ok_or_else(|| given("peers"))?)?, regions)
            }
        };
        let list = self.iplist.as_ref().map_or("--peers".into(), |file| file.display().to_string());
        check_listed(id, &peers, &list)?;
        let edges = self.tree.as_deref().map(|file| plain(file, topology::parse_tree)).transpose()?.unwrap_or_default();
        let everywhere =
            || peers.get(&id).and_then(|own| own.rsplit_once(':')).map(|(_, port)| format!("0.0.0.0:{port}"));
        let listen = self.listen.or_else(everywhere).ok_or_else(|| given("listen"))?;
        let data = self.data.ok_or_else(|| given("data"))?;
        let topology = Topology { edges, regions };
        Ok(NodeConfig { id, listen, data, peers, topology, away_after, announce, serves }.checked()?)
    }

    fn regions(&self) -> Result<BTreeMap<NodeId, String>, Failure> {
        let regions = self.regions.as_deref().map(topology::parse_regions).transpose();
        Ok(regions.map_err(|why| Failure::Usage(format!("--regions: {why}")))?.unwrap_or_default())
    }

    fn away_after(&self) -> Duration {
        self.away_after.map_or(AWAY_AFTER, away_after)
    }
}

/// Loads the node's secret, and binds its socket. The command line counts before the file.
fn prepare_entrances(
    keys: Told,
    socket: Option<String>,
    file: Option<&ConfigFile>,
) -> Result<Option<UnixListener>, Failure> {
    let (secret, plaintext) = file.map(ConfigFile::credentials).transpose()?.unwrap_or_default();
    keys.or(Told { secret, plaintext, key: None }).load()?;
    if !credentials::mine().is_operator() {
        let why = "a node needs its cluster's secret. Make one with `baton secret new` and copy it to every node, or name \
                   it with --secret FILE (--plaintext lets everybody in who reaches the port)";
        return Err(Failure::Usage(why.into()));
    }
    if credentials::mine().is_plaintext() {
        tracing::warn!(
            "this node runs with --plaintext: everybody who reaches its port may read and change everything"
        );
    }
    sockets::of_node(socket.or_else(|| file?.socket()))
}

/// Returns the port after the node's own, or 0 (any port) if another node may be about to take that one on this
/// machine.
fn port_for_metrics(own: u16, config: &NodeConfig) -> u16 {
    let next = own.wrapping_add(1);
    let is_a_nodes = config.peers.values().any(|address| address.ends_with(&format!(":{next}")));
    if is_a_nodes { 0 } else { next }
}

fn given(what: &str) -> Failure {
    Failure::Usage(format!("--{what} is missing"))
}

/// Reads a plain file of nodes or of edges.
fn plain<T>(file: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, Failure> {
    let name = file.display();
    let text = std::fs::read_to_string(file).map_err(Failure::io(format!("read {name}")))?;
    parse(&text).map_err(|why| Failure::Usage(format!("{name}: {why}")))
}
