//! The link to a node over the network.
//!
//! One [`stream`] carries commands, questions and answers, in order. [`slices`] travel on connections of their own,
//! also to other nodes: see [`routes`].
//!
//! When the stream breaks or falls silent, the link tries the next address, and the session goes on there. The link
//! also moves to a node that serves the mount better: see [`choice`]. It never moves to another cluster.

mod cache;
mod carrier;
mod choice;
mod routes;
mod slices;
mod stream;

use crate::client::Client;
use crate::known::Known;
use crate::link::{Link, OnParts, OnPlaced};
use baton_core::mount::SlicePart;
use baton_core::session::ToNode;
use baton_core::types::{Ino, SliceId};
use baton_proto::connection::{Credentials, is_socket};
use bytes::Bytes;
pub use choice::Moves;
use slices::{Bulk, Slices};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stream::{Connector, Line};
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

#[derive(Clone, Debug)]
pub struct GrpcOptions {
    /// Addresses as `host:port`, in the order in which they are tried.
    pub addresses: Vec<String>,
    pub credentials: Credentials,
    /// The most memory that the cache of slices may take.
    pub cache_bytes: u64,
    pub moves: Moves,
}

pub struct GrpcLink {
    line: Arc<Line>,
    slices: Slices,
    /// Ends with the link.
    _running: Runtime,
}

impl GrpcLink {
    /// Starts to connect. The link's own thread reports connections and messages to the client.
    pub fn start(client: &Arc<Client>, options: GrpcOptions) -> std::io::Result<Arc<GrpcLink>> {
        let running = Builder::new_multi_thread().worker_threads(1).thread_name("baton-link").enable_all().build()?;
        let runtime = running.handle().clone();
        // A user at a socket would be somebody else with a guest's key, and could not take the session along.
        let stays = !options.credentials.is_operator() && options.addresses.iter().all(|address| is_socket(address));
        let me = if stays { Credentials::default() } else { options.credentials };
        let known = Arc::new(Known::new(options.addresses));
        let (line, bulk) = (Arc::<Line>::default(), Arc::<Bulk>::default());
        let slices = Slices::new(bulk.clone(), options.cache_bytes, runtime.clone());
        let link = Arc::new(GrpcLink { line: line.clone(), slices, _running: running });
        client.set_link(link.clone());
        runtime.spawn(Connector { client: Arc::downgrade(client), line, bulk, known, me, moves: options.moves }.run());
        Ok(link)
    }

    /// Whether any node has answered so far. Without a majority, nodes answer but give out no session.
    pub fn has_reached_a_node(&self) -> bool {
        self.line.was_open.load(Ordering::SeqCst)
    }

    /// Returns the reason why a node refuses this client, once every address was tried.
    pub fn refusal(&self) -> Option<String> {
        self.line.refusal.get().cloned()
    }

    /// Ends the link, after waiting a moment for the last messages to reach the node.
    pub fn close(&self) {
        self.line.close();
    }
}

impl Link for GrpcLink {
    fn tell(&self, message: ToNode) {
        self.line.tell(message);
    }

    fn put(&self, id: SliceId, data: Bytes, file: Option<Ino>, done: OnPlaced) -> Option<AbortHandle> {
        Some(self.slices.put(id, data, file, done))
    }

    fn get(&self, parts: Vec<SlicePart>, done: OnParts) {
        self.slices.get(parts, done);
    }

    fn reach(&self, part: &SlicePart) -> u32 {
        self.slices.reach(part)
    }

    fn prefetch(&self, part: SlicePart, keep: bool) {
        self.slices.prefetch(part, keep);
    }
}
