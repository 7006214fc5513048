//! # The files on a node's disk
//!
//! ```text
//!   DIR/baton.toml     the node that owns this folder; DIR/lock keeps other processes out     folder
//!   DIR/log/           the Raft log: the only thing that makes a command durable             raft_log
//!   DIR/state.redb     the namespace as of some applied index; may lag behind the log        state
//!   DIR/slices/        file data, immutable, checksummed                                     slices
//! ```
//!
//! Everything here is synchronous and called from plain threads, and makes no decisions. The stores promise:
//! * a write survives a power cut once `append` with `sync`, `checkpoint` or `put` has returned for it;
//! * a power cut leaves the state at its last checkpoint, and the log is applied again from there. So the log is never
//!   compacted past the last checkpoint;
//! * bytes that the disk has corrupted are never returned: the read fails, with an error that names the damage. A node
//!   whose log or state is damaged is rebuilt from the others; a damaged slice is replaced from its replicas.

mod error;
pub mod folder;
pub mod raft_log;
pub mod slices;
pub mod state;

pub use error::StorageError;
pub(crate) use folder::space_of;
pub use folder::{ClaimedFolder, DataFolder, FolderError};
pub use raft_log::{LogWrite, RaftLog, Recovered};
pub use slices::{Cache, SliceError, SliceStore};
pub use state::State;

/// A position in the Raft log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Mark {
    pub index: u64,
    pub term: u64,
}

impl std::fmt::Display for Mark {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "index {} of term {}", self.index, self.term)
    }
}

/// Whether a node takes room on its disk in advance. Tests turn this off for nodes that live for seconds.
pub(crate) fn prefills() -> bool {
    std::env::var_os("BATON_PREFILL").is_none_or(|value| value != "0")
}

/// Makes sure that reading a file returns only bytes that are on the disk. The page cache may have others: a killed
/// process leaves writes that were not synced yet, and after a failed sync Linux takes the unwritten pages for clean.
fn sync_and_uncache(file: &std::fs::File) -> std::io::Result<()> {
    file.sync_data()?;
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
}

/// Makes the names in a folder durable after a file was created, renamed or removed there.
fn sync_folder(dir: &std::path::Path) -> std::io::Result<()> {
    let dir = if dir.as_os_str().is_empty() { std::path::Path::new(".") } else { dir };
    std::fs::File::open(dir)?.sync_all()
}
