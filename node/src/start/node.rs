use super::error::NodeError;
use crate::events::Event;
use crate::handle::NodeHandle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// A running node, which stops when it is told to, or when this value is dropped.
pub struct Node {
    handle: NodeHandle,
    asked_to_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), NodeError>>>,
}

impl Node {
    pub(super) fn new(
        handle: NodeHandle,
        asked_to_stop: Arc<AtomicBool>,
        thread: JoinHandle<Result<(), NodeError>>,
    ) -> Node {
        Node { handle, asked_to_stop, thread: Some(thread) }
    }

    pub fn handle(&self) -> &NodeHandle {
        &self.handle
    }

    /// Waits until the node has stopped, by itself or because it was told to.
    pub fn join(mut self) -> Result<(), NodeError> {
        self.wait()
    }

    /// Stops the node in good order: the log is written, and the state gets the changes that are known to be durable.
    pub fn stop(mut self) -> Result<(), NodeError> {
        self.ask_to_stop();
        self.wait()
    }

    pub fn ask_to_stop(&self) {
        self.asked_to_stop.store(true, Ordering::SeqCst);
        self.handle.tell(Event::Stop);
    }

    fn wait(&mut self) -> Result<(), NodeError> {
        self.thread.take().map_or(Ok(()), |thread| thread.join().unwrap_or(Err(NodeError::Panicked)))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.ask_to_stop();
        if let Err(error) = self.wait() {
            tracing::error!("{error}");
        }
    }
}
