//! Finds the cluster that a command means, and connects to its tree.
//!
//! The first of these counts: `--cluster`, `$BATON_CLUSTER`, the mount in which a path or the current folder lies, the
//! node of this machine, the only cluster that answers on the local network.
//!
//! A path in a mount of that cluster means its place in the tree. All other paths begin at the tree's root.

use crate::commands::{admin, runtime, told};
use crate::failure::Failure;
use crate::poison::unpoisoned;
use crate::{credentials, local_network, names, sockets};
use baton_core::mount::Patience;
use baton_core::types::SessionId;
use baton_fs_mount::fuse::{MountPoint, mount_points};
use baton_fs_mount::tree::{Tree, TreePath, Why};
use baton_fs_mount::{Client, ClientOptions, GrpcLink, GrpcOptions, Moves};
use baton_proto::connection::is_socket;
use baton_proto::v1::StatusRequest;
use clap::Args;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The address of this machine's node, unless the node was told another one.
const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 7400);
const PATIENCE: Duration = Duration::from_secs(10);
const CACHE_BYTES: u64 = 16 << 20;

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct Cluster {
    /// Nodes of the cluster: HOST:PORT[,HOST:PORT...] [default: $BATON_CLUSTER, or the mount that the path or the
    /// current folder lies in, or this machine's node, or the cluster on the local network]
    #[arg(long, value_name = "ADDR[,ADDR...]")]
    cluster: Option<String>,
}

/// The cluster of an operator's command, which also takes the addresses as its first argument.
#[derive(Args)]
pub(crate) struct Named {
    /// The same as --cluster
    #[arg(value_name = "ADDR[,ADDR...]")]
    pub(crate) first: Option<OsString>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Named {
    pub(crate) fn addresses(&self) -> Result<Vec<String>, Failure> {
        match self.first()? {
            Some(first) => names::addresses(&first.to_string_lossy()).inspect(|told| credentials::choose_for(told)),
            None => self.cluster.addresses(&[], local_network::ANSWERED_WITHIN),
        }
    }

    /// Returns the addresses, and the argument that the command is about. The two may be typed in either order.
    pub(crate) fn and(&self, about: OsString) -> Result<(Vec<String>, OsString), Failure> {
        match self.first()? {
            Some(first) => names::cluster_and(first.clone(), about).inspect(|(told, _)| credentials::choose_for(told)),
            None => Ok((self.cluster.addresses(&[&about], local_network::ANSWERED_WITHIN)?, about)),
        }
    }

    fn first(&self) -> Result<Option<&OsString>, Failure> {
        if self.first.is_some() && self.cluster.is_named() {
            return Err(Failure::Usage("the cluster is named twice: leave out --cluster or the address".into()));
        }
        Ok(self.first.as_ref())
    }
}

/// A connection to a cluster's tree; dropping it ends the session.
pub(crate) struct Connected {
    pub(crate) tree: Tree,
    /// The folder of the tree in which relative paths begin.
    at: Mutex<TreePath>,
    pub(crate) addresses: Vec<String>,
    /// The name under which the cluster knows this connection.
    pub(crate) name: String,
    /// The paths at which this cluster is mounted on this machine.
    mounts: Vec<MountPoint>,
    client: Arc<Client>,
    link: Arc<GrpcLink>,
}

impl Cluster {
    /// Returns the cluster of the node at this address.
    pub(crate) fn at(address: String) -> Cluster {
        Cluster { cluster: Some(address) }
    }

    pub(crate) fn is_named(&self) -> bool {
        self.cluster.is_some()
    }

    /// Connects to the cluster that a command with these paths means.
    pub(crate) fn connect(&self, typed: &[&OsStr]) -> Result<Connected, Failure> {
        let mounts = mount_points();
        must_have_folder(typed, &[])?;
        let addresses = self.find(&mounts, typed, local_network::ANSWERED_WITHIN)?;
        let name = names::command();
        let patience = Patience { soft: true, waits_for_transfers: true, ..Patience::default() };
        let client = Client::new(ClientOptions { client: name.clone(), patience });
        client.set_caching(Tree::CACHING);
        let options = GrpcOptions {
            addresses: addresses.clone(),
            credentials: credentials::mine(),
            cache_bytes: CACHE_BYTES,
            moves: Moves::Later,
        };
        let link = GrpcLink::start(&client, options).map_err(Failure::io("start the connection's thread"))?;
        let tree = Tree::new(client.clone());
        let mut connected = Connected { tree, at: Mutex::default(), addresses, name, mounts: Vec::new(), client, link };
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            if is_ready(&connected.client, &connected.link)? {
                connected.mounts = mounts_of(&connected.addresses, mounts, typed)?;
                // A mount is asked only now, because it would hang without its cluster.
                must_have_folder(typed, &connected.mounts)?;
                return Ok(connected);
            }
        }
        if connected.link.has_reached_a_node() {
            let why = "a node answers, but no majority of the nodes is at work. `baton status` shows what is wrong";
            return Err(Failure::Unhealthy(why.into()));
        }
        let asked = connected.addresses.join(", ");
        Err(Failure::Unreachable(format!("nothing answered at {asked} for {} s", PATIENCE.as_secs())))
    }

    /// Returns the addresses of the cluster that a command with these paths means. The local network may take
    /// `patience` to answer.
    pub(crate) fn addresses(&self, typed: &[&OsStr], patience: Duration) -> Result<Vec<String>, Failure> {
        self.find(&mount_points(), typed, patience)
    }

    fn find(&self, mounts: &[MountPoint], typed: &[&OsStr], patience: Duration) -> Result<Vec<String>, Failure> {
        self.search(mounts, typed, patience).inspect(|addresses| credentials::choose_for(addresses))
    }

    fn search(&self, mounts: &[MountPoint], typed: &[&OsStr], patience: Duration) -> Result<Vec<String>, Failure> {
        let told = self.cluster.clone().or_else(|| std::env::var("BATON_CLUSTER").ok().filter(|told| !told.is_empty()));
        if let Some(told) = told {
            return names::addresses(&told);
        }
        if let Some(mount) = meant(mounts, typed).next() {
            return names::addresses(&mount.source);
        }
        if let Some(socket) = sockets::find() {
            return Ok(vec![socket]);
        }
        if TcpStream::connect_timeout(&HERE, Duration::from_secs(1)).is_ok() {
            return Ok(vec![HERE.to_string()]);
        }
        local_network::the_only_cluster(patience)?.ok_or_else(|| {
            Failure::Usage(format!(
                "no cluster was found: no path lies in a mount of one, and nothing answers at {HERE} or on the local network. Name \
                 a node with --cluster HOST:PORT, or set BATON_CLUSTER"
            ))
        })
    }
}

impl Connected {
    /// Returns the place in the tree that a path means.
    pub(crate) fn path(&self, typed: &OsStr) -> Result<TreePath, Failure> {
        if typed.is_empty() {
            return Err(Failure::Usage("a path is empty. The current folder is `.`".into()));
        }
        let found = if self.mounts.is_empty() { None } else { place_in(&self.mounts, &absolute(typed)) };
        let place = match found {
            None => self.folder().then(typed.as_bytes()),
            Some((mount, None)) => {
                let at = mount.at.display();
                return Err(Failure::Usage(format!("{} leads out of the mount at {at}", typed.to_string_lossy())));
            }
            Some((mount, Some(below))) => {
                let slash: &[u8] = if typed.as_bytes().ends_with(b"/") { b"/" } else { b"" };
                TreePath::parse(&[&in_tree(mount, &below), slash].concat())
            }
        };
        place.map_err(|bad| Failure::Usage(format!("{}: {bad}", typed.to_string_lossy())))
    }

    /// Returns the place of a name that is to be removed or moved. The path has to end with that very name.
    pub(crate) fn path_of_name(&self, typed: &OsStr) -> Result<TreePath, Failure> {
        let (path, local) = (self.path(typed)?, absolute(typed));
        let is_dot = typed.as_bytes().rsplit(|byte| *byte == b'/').find(|part| !part.is_empty()) == Some(b".");
        let is_local_link = name_in(&self.mounts, &local).is_none() && place_in(&self.mounts, &local).is_some();
        if is_dot || is_local_link {
            return Err(Failure::Usage(format!(
                "{} only leads to {path}: type its own name to change it",
                typed.display()
            )));
        }
        Ok(path)
    }

    /// Returns the place in the tree that a local path shows, if it lies in any mount of this cluster.
    pub(crate) fn mounted(&self, local: &OsStr) -> Option<TreePath> {
        let all = mount_points();
        let (mount, below) = place_in(&all, &absolute(local))?;
        let is_known = self.mounts.contains(mount) || names_any(&mount.source, &self.addresses);
        let is_ours = is_known || runtime().ok()?.block_on(is_same_cluster(&self.addresses, &mount.source))?;
        TreePath::parse(&in_tree(mount, &below.filter(|_| is_ours)?)).ok()
    }

    /// Treats every path from now on as one of the tree, whatever is mounted on this machine.
    pub(crate) fn forget_mounts(&mut self) {
        self.mounts.clear();
    }

    pub(crate) fn folder(&self) -> TreePath {
        unpoisoned(self.at.lock()).clone()
    }

    pub(crate) fn go_to(&self, folder: TreePath) {
        *unpoisoned(self.at.lock()) = folder;
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.client.session()
    }

    /// Returns the session and its nonce, with which another process can end the session.
    pub(crate) fn claim(&self) -> Option<(SessionId, u64)> {
        self.client.claim()
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.client.say_goodbye();
        self.link.close();
    }
}

/// Fails if a path is relative and the current folder is gone, because the path would then mean another place.
fn must_have_folder(typed: &[&OsStr], mounts: &[MountPoint]) -> Result<(), Failure> {
    if typed.iter().any(|path| Path::new(path).is_relative()) && is_folder_gone(mounts) {
        let why = "the current folder was removed or moved: enter it again, or type a whole path";
        return Err(Failure::Failed(why.into()));
    }
    Ok(())
}

/// Whether the current folder has lost its path. In a mount, the kernel still gives the old one after another mount's change.
fn is_folder_gone(mounts: &[MountPoint]) -> bool {
    let Ok(path) = std::env::current_dir() else { return true };
    let number = |path: &Path| path.metadata().map(|about| about.ino()).map_err(|error| error.kind());
    directly_in(mounts, &path).is_some()
        && match (number(Path::new(".")), number(&path)) {
            (Ok(here), Ok(there)) => here != there,
            (Err(ErrorKind::StaleNetworkFileHandle | ErrorKind::NotFound), _) | (_, Err(ErrorKind::NotFound)) => true,
            _ => false,
        }
}

/// Returns the mounts in which these paths and the current folder lie.
fn meant<'m>(mounts: &'m [MountPoint], typed: &[&OsStr]) -> impl Iterator<Item = &'m MountPoint> {
    let paths = typed.iter().map(|path| absolute(path)).chain(std::env::current_dir());
    paths.filter_map(|path| Some(place_in(mounts, &path)?.0))
}

/// Returns the mounts of the cluster at these addresses. A mount may name other nodes, or the same ones in another way.
/// The nodes are asked about such a mount if the command's paths lie in it.
fn mounts_of(addresses: &[String], mut mounts: Vec<MountPoint>, typed: &[&OsStr]) -> Result<Vec<MountPoint>, Failure> {
    let is_named = |source: &str| names_any(source, addresses);
    let mut others = BTreeSet::new();
    if !mounts.iter().all(|mount| is_named(&mount.source)) {
        others.extend(meant(&mounts, typed).map(|mount| mount.source.clone()).filter(|source| !is_named(source)));
    }
    let mut same = Vec::new();
    for source in others {
        let lies_in_it = |path| place_in(&mounts, &absolute(path)).is_some_and(|(mount, _)| mount.source == source);
        match runtime()?.block_on(is_same_cluster(addresses, &source)) {
            Some(true) => same.push(source),
            // A wrong guess would change another file than the user means.
            None if typed.iter().copied().any(lies_in_it) => {
                return Err(Failure::Failed(format!(
                    "cannot tell whether the mount of {source} shows this cluster. Type the path from the tree's \
                     root, or add {source} to --cluster if it does"
                )));
            }
            _ => {}
        }
    }
    mounts.retain(|mount| is_named(&mount.source) || same.contains(&mount.source));
    Ok(mounts)
}

/// Whether a mount's source has one of these addresses.
fn names_any(source: &str, addresses: &[String]) -> bool {
    source.split(',').any(|address| addresses.iter().any(|ours| ours == address))
}

/// Returns the tree's path for a path below a mount point.
fn in_tree(mount: &MountPoint, below: &Path) -> Vec<u8> {
    [mount.root.as_bytes(), b"/", below.as_os_str().as_bytes()].concat()
}

/// Whether a mount's source leads to the cluster at these addresses. Returns `None` if a side does not say.
async fn is_same_cluster(addresses: &[String], source: &str) -> Option<bool> {
    let status = async |addresses: &[String], patience| {
        let ask = async { Ok(admin(addresses).await?.status(StatusRequest {}).await.map_err(told)?.into_inner()) };
        tokio::time::timeout(patience, ask).await.ok()
    };
    let source = names::addresses(source).ok()?;
    let (ours, theirs) = tokio::join!(status(addresses, PATIENCE), status(&source, PATIENCE / 4));
    let ours = ours?.ok()?;
    match theirs {
        Some(Ok(theirs)) => Some(ours.cluster? == theirs.cluster?),
        // All nodes of a cluster take the same key. A socket asks for none.
        Some(Err(Failure::Refused(_))) if !addresses.iter().chain(&source).any(|at| is_socket(at)) => Some(false),
        // The mount goes on with other nodes if its first one is down.
        _ => ours.nodes.iter().any(|node| !node.reachable && source.contains(&node.address)).then_some(true),
    }
}

/// Waits a moment for a session, and returns whether there is one. Fails if the nodes refuse the client.
pub(crate) fn is_ready(client: &Client, link: &GrpcLink) -> Result<bool, Failure> {
    match (client.wait_ready(Duration::from_millis(20)), link.refusal()) {
        (false, Some(why)) => Err(Failure::Refused(why)),
        (is_ready, _) => Ok(is_ready),
    }
}

/// Makes the failure to do something (`what`, a verb) with a path.
pub(crate) fn cannot<W: Into<Why>>(what: &'static str, path: &TreePath) -> impl FnOnce(W) -> Failure {
    let path = path.plain().to_string();
    move |why| Failure::Tree { what, path, why: why.into() }
}

/// Returns the absolute path, without looking at the disk: a name that is to be created does not exist yet.
fn absolute(typed: &OsStr) -> PathBuf {
    std::path::absolute(typed).unwrap_or_else(|_| PathBuf::from(typed))
}

/// Returns the mount in which an absolute path lies, and the path below the mount point, or `None` for the latter if
/// the path leads out of the mount again, or onto another file system. A path that leads to the mount through a
/// symbolic link counts, too.
fn place_in<'m>(mounts: &'m [MountPoint], path: &Path) -> Option<(&'m MountPoint, Option<PathBuf>)> {
    name_in(mounts, path)
        .or_else(|| if mounts.is_empty() { None } else { directly_in(mounts, &path.canonicalize().ok()?) })
}

/// Does the same without following a link at the path's end.
fn name_in<'m>(mounts: &'m [MountPoint], path: &Path) -> Option<(&'m MountPoint, Option<PathBuf>)> {
    let direct = directly_in(mounts, path);
    if direct.is_some() || mounts.is_empty() {
        return direct;
    }
    // Several names at the end may not exist yet.
    let (above, real) = path.ancestors().skip(1).find_map(|above| Some((above, above.canonicalize().ok()?)))?;
    let rest = path.strip_prefix(above).ok().filter(|_| path.file_name().is_some())?;
    directly_in(mounts, &real.join(rest))
}

fn directly_in<'m>(mounts: &'m [MountPoint], path: &Path) -> Option<(&'m MountPoint, Option<PathBuf>)> {
    let around = mounts.iter().filter(|mount| path.starts_with(&mount.at));
    // Of several mounts at one path, the first is the topmost.
    let mount = around.rev().max_by_key(|mount| mount.at.as_os_str().len())?;
    let below = path.strip_prefix(&mount.at).ok()?;
    let is_inside = |here: &PathBuf| here.starts_with(&mount.at) && !mount.covered.contains(here);
    let mut here = mount.at.clone();
    let stays = is_inside(&here)
        && below.components().all(|part| {
            match part {
                Component::ParentDir => _ = here.pop(),
                _ => here.push(part),
            }
            is_inside(&here)
        });
    Some((mount, stays.then(|| below.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_mount_is_its_place_in_the_tree() {
        let covered = vec![PathBuf::from("/nowhere/files/usb")];
        let mount =
            |at: &str| MountPoint { at: at.into(), root: "/".into(), source: "a:1".into(), covered: covered.clone() };
        let mounts = [mount("/nowhere/files"), mount("/nowhere/files/inner")];
        let place = |path: &str| place_in(&mounts, Path::new(path)).map(|(mount, below)| (mount.at.clone(), below));
        let found = |at: &str, below: &str| Some((PathBuf::from(at), Some(PathBuf::from(below))));
        assert_eq!(place("/nowhere/files/a"), found("/nowhere/files", "a"));
        assert_eq!(place("/nowhere/files/a/../b"), found("/nowhere/files", "a/../b"));
        assert_eq!(place("/nowhere/files/inner/a"), found("/nowhere/files/inner", "a"));
        assert_eq!(place("/nowhere/files2"), None);
        let stacked = [MountPoint { root: "/top".into(), ..mount("/nowhere") }, mount("/nowhere")];
        assert_eq!(place_in(&stacked, Path::new("/nowhere/a")).unwrap().0.root, "/top");
        assert_eq!(place("/nowhere/files/usb2"), found("/nowhere/files", "usb2"));
        for outside in ["../secret", "usb", "usb/a", "a/../usb/b"] {
            assert_eq!(place(&format!("/nowhere/files/{outside}")), Some(("/nowhere/files".into(), None)));
        }
    }
}
