use super::trouble::Trouble;
use crate::local_link::LocalLink;
use crate::names;
use baton_core::mount::Patience;
use baton_fs_mount::tree::Tree;
use baton_fs_mount::{Client, ClientOptions};
use baton_node::NodeHandle;
use baton_proto::v1::JobCaller;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The time in which a node must find its place in the cluster.
const READY: Duration = Duration::from_secs(10);
/// A node that is cut off gives up soon, because others carry out its jobs.
const PATIENCE: Patience = Patience::soft(30_000_000);

/// A client of this process's own node; dropping it ends the session, and so its locks.
pub(super) struct Inside {
    client: Arc<Client>,
    _link: Arc<LocalLink>,
}

impl Inside {
    /// Connects to the node. `baton status` shows the client under this name.
    pub(super) fn connect(node: &NodeHandle, on: &Handle, name: &str) -> Result<Inside, Trouble> {
        let client = Client::new(ClientOptions { client: names::client(Path::new(name)), patience: PATIENCE });
        client.set_caching(Tree::CACHING);
        let link = LocalLink::beside(&client, node.clone(), on.clone());
        let inside = Inside { client, _link: link };
        if inside.client.wait_ready(READY) {
            return Ok(inside);
        }
        Err(Trouble::Passes(format!("node {} cannot reach its cluster", node.id())))
    }

    /// Returns the tree for the cluster's own work: as root.
    pub(super) fn as_root(&self) -> Tree {
        Tree::as_user(self.client.clone(), 0, 0)
    }

    /// Returns the tree as a caller may see and change it. Each client can have only one caller.
    pub(super) fn as_caller(&self, caller: &JobCaller) -> Tree {
        self.client.set_groups(caller.groups.clone());
        Tree::as_user(self.client.clone(), caller.uid, caller.gid)
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        self.client.say_goodbye();
    }
}
