mod nodes;
mod processors;

use super::access::invite_first_guest;
use super::mount::{DURABLE, fuse_threads, leave, parse_durable, take_away};
use super::{bulk_runtime, page};
use crate::credentials::{self, Told};
use crate::failure::Failure;
use crate::local_link::LocalLink;
use crate::metrics::{self, Page};
use crate::say::{complain, say};
use crate::{guard, jobs, names, signals, sockets};
use baton_core::mount::{Durable, Patience};
use baton_core::types::{NodeId, Services};
use baton_fs_mount::fuse::{self, MountOptions, Mounted};
use baton_fs_mount::{Calls, Client, ClientOptions};
use baton_node::{Node, NodeHandle};
use clap::Args;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const NODES: u64 = 3;
/// The time for a cluster in one process to answer.
const PATIENCE: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The number of a mount that is gone, or `None` for a signal.
type Event = Option<usize>;

/// Run a whole cluster on this machine and mount it
///
/// All nodes run in this process and keep their data below one folder; the same tree is mounted at every DIR. The
/// command prints `ready` when programs can use the tree. Ctrl-C or SIGTERM unmounts the tree and ends the nodes. The
/// same command starts them again, with everything that was there. No port is opened: other commands reach the
/// nodes through sockets in the data folder.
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
    /// Share the tree with other machines at HOST:PORT, as in 0.0.0.0:7400. This makes a secret in the data folder, and
    /// prints an invitation
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// Serve the page and /metrics for Prometheus at HOST:PORT, as in 127.0.0.1:7401
    #[arg(long, value_name = "ADDR", default_value = "none")]
    metrics: String,
    /// The calls that wait for the disks. fsync: only fsync, as on a local disk. close: close too. op: every change
    /// [default: fsync]
    #[arg(long, value_name = "fsync|close|op", value_parser = parse_durable)]
    durable: Option<Durable>,
}

struct Mount {
    mounted: Arc<Mounted>,
    client: Arc<Client>,
    _link: Arc<LocalLink>,
}

impl Up {
    pub(crate) fn run(self, keys: Told) -> Result<(), Failure> {
        let data = match self.data.clone().or_else(names::data_folder) {
            Some(data) => std::path::absolute(data).map_err(Failure::io("find the data folder"))?,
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
        let cluster = nodes::start(&data, nodes, self.listen.as_deref(), keys, bulk.handle())?;
        let handles: Vec<NodeHandle> = cluster.iter().map(|node| node.handle().clone()).collect();
        wait_for_leader(&handles, &bulk, &told)?;
        for node in &handles {
            jobs::start(node, bulk.handle().clone(), &data.join(format!("node-{}", node.id())), Services::ALL)?;
        }
        let mut mounts = Vec::new();
        // Programs may use the first mount before a later step fails, so their changes are saved in any case.
        let mut outcome =
            self.offer(&mut mounts, &data, &cluster, &bulk).and_then(|()| wait(&mounts, &cluster, &tell, &told));
        let take_signal = || told.try_iter().any(|event| event.is_none());
        for mount in &mounts {
            outcome = outcome.and(take_away(&mount.mounted, &mount.client, take_signal));
            outcome = outcome.and(leave(&mount.client, mount.mounted.path(), take_signal));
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

    /// Makes the mounts, serves the page, and says that all is ready.
    fn offer(&self, mounts: &mut Vec<Mount>, data: &Path, cluster: &[Node], bulk: &Runtime) -> Result<(), Failure> {
        let handles: Vec<NodeHandle> = cluster.iter().map(|node| node.handle().clone()).collect();
        let address = sockets::of_up(data, NodeId(1)).display().to_string();
        for mountpoint in &self.mountpoint {
            let mount = mount(mountpoint, &address, self.durable.unwrap_or(DURABLE), &handles, bulk)?;
            guard::start(mounts.push_mut(mount).mounted.path())?;
        }
        // The programs of other machines would not be counted.
        if self.listen.is_none()
            && let Some(pace) = processors::share(handles.len())
        {
            mounts.iter().for_each(|mount| mount.client.report_to(pace.clone()));
        }
        let sockets: Vec<_> =
            handles.iter().map(|node| sockets::of_up(data, node.id()).display().to_string()).collect();
        for (node, socket) in handles.iter().zip(&sockets) {
            say!("node {} listens on {socket}", node.id());
        }
        if !credentials::mine().cluster().is_empty() {
            invite_first_guest(&[address])?;
        }
        let metrics = page(&handles, mounts, bulk.handle().clone());
        page::serve(cluster, sockets, bulk.handle(), Some(&self.metrics), 0, metrics)?;
        say!("ready");
        Ok(())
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
        let (watched, client, tell) = (mount.mounted.clone(), mount.client.clone(), tell.clone());
        std::thread::spawn(move || {
            let _ended = watched.join();
            let _gone = tell.send(Some(at));
            end_session(&client);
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
                    return Ok(mounts.iter().try_for_each(|mount| mount.mounted.join())?);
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

/// Ends the session of a mount that is gone. The other mounts may stay for long, and would wait for its locks. `leave`
/// reports a loss later.
fn end_session(client: &Client) {
    client.drain(Duration::MAX);
    client.settle();
    client.say_goodbye();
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
fn wait_for_leader(nodes: &[NodeHandle], on: &Runtime, signalled: &Receiver<Event>) -> Result<(), Failure> {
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
    durable: Durable,
    nodes: &[NodeHandle],
    bulk: &Runtime,
) -> Result<Mount, Failure> {
    let mountpoint = &fuse::prepare(mountpoint, &MountOptions::default())?;
    let client = Client::new(ClientOptions { client: names::client(mountpoint), patience: Patience::default() });
    client.set_durable(durable);
    let link = LocalLink::start(&client, nodes.to_vec(), bulk.handle().clone());
    if !client.wait_ready(PATIENCE) {
        return Err(Failure::Unhealthy(format!("the nodes did not answer for {} s", PATIENCE.as_secs())));
    }
    let calls = Arc::new(Calls(client.clone()));
    let options = MountOptions { source: address.to_owned(), ..MountOptions::default() };
    let mounted = fuse::mount(calls, mountpoint, &options, fuse_threads())?;
    Ok(Mount { mounted: Arc::new(mounted), client, _link: link })
}
