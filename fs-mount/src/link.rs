use baton_core::meta::Query;
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::session::{Reply, ToNode};
use baton_core::types::{Cred, Ino, NodeId, SliceId};
use bytes::Bytes;
use tokio::task::AbortHandle;

pub type OnPlaced = Box<dyn FnOnce(Result<Vec<NodeId>, SliceFault>) + Send>;
pub type OnParts = Box<dyn FnOnce(Result<Vec<Bytes>, SliceFault>) + Send>;

/// A connection to a node. The code that makes a link also tells the [`Client`](crate::Client) when the link is up
/// (`Input::Linked`) or broken (`Input::Unlinked`), and passes on the node's messages (`Input::Node`).
pub trait Link: Send + Sync {
    /// Sends messages in order, or not at all if the link is down. The machine is locked during this call, so an
    /// implementation must neither block nor call back.
    fn tell(&self, message: ToNode);

    /// Returns the answer to a query, if this thread can get the answer without waiting.
    fn ask_now(&self, _cred: &Cred, _query: &Query) -> Option<Reply> {
        None
    }

    /// Stores a slice for this file. `done` is called from any thread, perhaps before this returns. A link that
    /// may be slow returns the transfer, and does not call `done` if that is aborted.
    fn put(&self, id: SliceId, data: Bytes, file: Option<Ino>, done: OnPlaced) -> Option<AbortHandle>;

    /// Reads all of these parts of slices.
    fn get(&self, parts: Vec<SlicePart>, done: OnParts);

    /// Returns the place in the slice up to which a request may go on beyond this part. Only an operator gets the
    /// overwritten bytes between the parts of a file.
    fn reach(&self, part: &SlicePart) -> u32 {
        part.at + part.len
    }

    /// Starts to fetch a part that will probably be read soon, if that saves time. With `keep`, it is cached too.
    fn prefetch(&self, _part: SlicePart, _keep: bool) {}
}
