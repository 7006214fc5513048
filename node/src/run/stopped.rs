use crate::storage::{FolderError, StorageError};
use baton_core::protocol::Unspoken;

/// The reason why a node stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(
        "{0}. Nothing is lost while the other nodes live: move this node's data folder away and start it with an empty one"
    )]
    Machine(String),
    #[error("this node cannot go on: {0}")]
    Unspoken(Unspoken),
    #[error("the node cannot go on; the message before this one says why")]
    Disk,
    #[error(
        "the disk has failed to sync file data, so this node can store no more. Check the disk, and start the node again"
    )]
    Slices,
    /// This process cannot be the node that it was started as.
    #[error("{0}")]
    Misplaced(String),
    #[error(
        "this node was removed from its cluster. To use the machine in a cluster again, start a node with --join and an empty \
         data folder"
    )]
    Removed,
}
