use crate::run::Stopped;
use crate::storage::{FolderError, SliceError, StorageError};

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Slices(#[from] SliceError),
    #[error("cannot listen on {address}: {source}{}", hint(.source))]
    Listen { address: String, source: std::io::Error },
    #[error("the state on the disk contradicts itself: {0}. Move the data folder away and start with an empty one")]
    State(String),
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    #[error(transparent)]
    Stopped(#[from] Stopped),
    #[error("the node's thread ended in a panic; the message is above")]
    Panicked,
}

impl NodeError {
    /// Whether the cluster has removed this node for good.
    pub fn was_removed(&self) -> bool {
        matches!(self, NodeError::Stopped(Stopped::Removed))
    }

    /// Whether a person has to change something before another start can succeed.
    pub fn is_configuration(&self) -> bool {
        use FolderError::{AnotherCluster, AnotherNode, Copied, NotADirectory, NotBatons, Taken};
        match self {
            NodeError::Folder(error) | NodeError::Stopped(Stopped::Folder(error)) => {
                matches!(
                    error,
                    AnotherCluster { .. }
                        | AnotherNode { .. }
                        | Copied { .. }
                        | NotADirectory { .. }
                        | NotBatons { .. }
                        | Taken { .. }
                )
            }
            NodeError::Stopped(Stopped::Misplaced(_)) => true,
            _ => false,
        }
    }
}

fn hint(error: &std::io::Error) -> &'static str {
    match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            ". Another process listens there: stop that one, or choose another port with --listen"
        }
        std::io::ErrorKind::AddrNotAvailable => {
            ". This machine has no such address: --listen 0.0.0.0:PORT listens on all that it has"
        }
        std::io::ErrorKind::PermissionDenied => ". Ports below 1024 need root",
        _ => "",
    }
}
