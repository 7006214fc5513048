//! Connects a mount to the nodes of the same process, by calls and shared buffers instead of a network.

use crate::poison::unpoisoned;
use baton_core::meta::Query;
use baton_core::mount::{Input, SliceFault, SlicePart};
use baton_core::session::{Reply, ToNode};
use baton_core::types::{Cred, Ino, NodeId, SliceId};
use baton_fs_mount::{Claim, Client, Link, OnParts, OnPlaced, Prefetched};
use baton_node::{MountConn, NodeHandle};
use baton_proto::Summed;
use bytes::Bytes;
use std::cell::Cell;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// The interval at which the link looks whether the mount's node still leads, or runs at all.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const STATUS_PATIENCE: Duration = Duration::from_millis(200);
/// The most parts that are fetched ahead. They occupy the node's few buffers for direct I/O.
const AHEAD_MAX: usize = 10;

thread_local! {
    /// Whether this is a node's thread. It brings the node's answers to the mount, and has no time to copy slices.
    static IS_A_NODES: Cell<bool> = const { Cell::new(false) };
}

pub(crate) struct LocalLink {
    nodes: Vec<NodeHandle>,
    attached: Mutex<Option<(NodeId, MountConn)>>,
    prefetched: Mutex<Prefetched>,
    bulk: Handle,
    /// Whether all reads of slices take turns with the others from the node's disk.
    takes_turns: bool,
}

impl LocalLink {
    pub(crate) fn start(client: &Arc<Client>, nodes: Vec<NodeHandle>, bulk: Handle) -> Arc<LocalLink> {
        LocalLink::begin(client, nodes, bulk, false)
    }

    /// Starts a link to one node. Its reads take turns with all others from that node's disk.
    pub(crate) fn beside(client: &Arc<Client>, node: NodeHandle, bulk: Handle) -> Arc<LocalLink> {
        LocalLink::begin(client, vec![node], bulk, true)
    }

    fn begin(client: &Arc<Client>, nodes: Vec<NodeHandle>, bulk: Handle, takes_turns: bool) -> Arc<LocalLink> {
        let prefetched = Mutex::new(Prefetched::new(AHEAD_MAX, u64::MAX));
        let link =
            Arc::new(LocalLink { nodes, attached: Mutex::new(None), prefetched, bulk: bulk.clone(), takes_turns });
        client.set_link(link.clone());
        let (link_there, client_there) = (Arc::downgrade(&link), Arc::downgrade(client));
        bulk.spawn(maintain(link_there, client_there));
        link
    }

    fn attach(&self, client: &Arc<Client>, node: &NodeHandle) {
        let there = Arc::downgrade(client);
        let conn = node.attach(move |message| {
            IS_A_NODES.set(true);
            if let Some(client) = there.upgrade() {
                client.drive(Input::Node(message));
            }
        });
        let before = self.lock().replace((node.id(), conn));
        if before.is_some() {
            client.drive(Input::Unlinked);
        }
        drop(before);
        client.drive(Input::Linked);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<(NodeId, MountConn)>> {
        unpoisoned(self.attached.lock())
    }

    /// Returns the node to which the mount is attached, if that node runs.
    fn node(&self) -> Option<&NodeHandle> {
        let id = self.lock().as_ref().map(|(id, _)| *id)?;
        self.nodes.iter().find(|node| node.id() == id && node.is_running())
    }
}

/// Keeps the mount attached to the leader, which answers without asking another node. Also frees unread parts.
async fn maintain(link: Weak<LocalLink>, client: Weak<Client>) {
    loop {
        {
            let (Some(link), Some(client)) = (link.upgrade(), client.upgrade()) else { return };
            unpoisoned(link.prefetched.lock()).sweep(Instant::now());
            let mut leader = None;
            for node in &link.nodes {
                // A node that hangs at its disk must not keep the mount from the others.
                if let Ok(Some(status)) = tokio::time::timeout(STATUS_PATIENCE, node.status()).await
                    && status.leader.is_some()
                {
                    leader = status.leader;
                    break;
                }
            }
            let running = |id: &NodeId| link.nodes.iter().find(|node| node.id() == *id && node.is_running());
            let here = link.node().map(NodeHandle::id);
            if let Some(best) = leader.as_ref().and_then(running).filter(|node| Some(node.id()) != here) {
                link.attach(&client, best);
            } else if here.is_none()
                && let Some(any) = link.nodes.iter().find(|node| node.is_running())
            {
                link.attach(&client, any);
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

impl Link for LocalLink {
    fn tell(&self, message: ToNode) {
        if let Some((_, conn)) = self.lock().as_ref() {
            conn.tell(message);
        }
    }

    fn ask_now(&self, cred: &Cred, query: &Query) -> Option<Reply> {
        let reply = self.nodes.iter().find_map(|node| node.ask_now(cred, query))?;
        if let Some((_, conn)) = self.lock().as_ref() {
            conn.count(query);
        }
        Some(reply)
    }

    fn put(&self, id: SliceId, data: Bytes, file: Option<Ino>, done: OnPlaced) -> Option<AbortHandle> {
        match self.node().map(|node| node.slices().clone()) {
            Some(slices) => drop(self.bulk.spawn(async move { done(slices.put(id, Summed::new(data), file).await) })),
            None => done(Err(SliceFault::Unreachable)),
        }
        None
    }

    fn get(&self, parts: Vec<SlicePart>, done: OnParts) {
        let Some(node) = self.node() else { return done(Err(SliceFault::Unreachable)) };
        parts.iter().for_each(|part| node.meter().read(part.len));
        let slices = node.slices().clone();
        let claim = |part| (unpoisoned(self.prefetched.lock()).claim(&part, Instant::now()), part);
        let parts = Vec::from_iter(parts.into_iter().map(claim));
        // Most often every part is in this node's memory. Then no other thread needs to wake up.
        let here = |(claim, part): &(Option<Claim>, SlicePart)| match claim {
            Some(claim) => claim.now(),
            None => slices.get_cached(part).map(Summed::into_data),
        };
        if !(self.takes_turns || IS_A_NODES.get())
            && parts.iter().flat_map(|(claim, _)| claim).all(|claim| claim.now().is_some())
            && let Some(here) = parts.iter().map(here).collect()
        {
            return done(Ok(here));
        }
        self.bulk.spawn(async move {
            let mut got = Vec::with_capacity(parts.len());
            for (claim, part) in parts {
                if let Some(claim) = claim
                    && let Some(bytes) = claim.wait().await
                {
                    got.push(bytes);
                    continue;
                }
                match slices.get(part).await {
                    Ok(bytes) => got.push(bytes.into_data()),
                    Err(fault) => return done(Err(fault)),
                }
            }
            done(Ok(got));
        });
    }

    fn reach(&self, part: &SlicePart) -> u32 {
        unpoisoned(self.prefetched.lock()).reach(part)
    }

    /// Fetches only parts of files that are too large to keep. The others are probably in the page cache.
    fn prefetch(&self, part: SlicePart, keep: bool) {
        let Some(node) = self.node().filter(|_| !keep && !self.takes_turns) else { return };
        let Some(tell) = unpoisoned(self.prefetched.lock()).add(&part, Instant::now()) else { return };
        let slices = node.slices().clone();
        self.bulk.spawn(async move { tell.send_replace(slices.get(part).await.ok().map(Summed::into_data)) });
    }
}
