//! # A node's data folder
//!
//! The file `baton.toml` has the folder's identity. The process that has the folder open holds an exclusive lock on the
//! file `lock`. The identity is replaced as a whole (written to a new file, synced, renamed), so a crash leaves the old
//! or the new one.
//!
//! A node must not start on a copy of its folder, or on a restored backup. The node may have run on with the original,
//! and the copy lacks the data that was acknowledged since. To detect copies, the identity has the time at which the
//! file system created `lock`, which no tool that copies files preserves. A copy of a whole disk does preserve this
//! time, but the other nodes detect such a copy (`peers::incarnations`).

mod enter;
mod error;
mod identity;
mod members;
mod text;

use super::sync_folder;
use baton_core::types::{ClusterId, Members, NodeId, Space};
use enter::{enter, lock, made};
use error::FORMAT;
pub use error::FolderError;
use identity::{Identity, hex};
use rustix::fs::statvfs;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The name of a file that exists if the node found its state damaged before it stopped.
const REBUILD: &str = "rebuild";
/// The name of a file by which an operator has a node vote, although its log has lost writes.
const VOTE_ANYWAY: &str = "vote-anyway";

/// A node's folder, locked for as long as this value lives.
#[derive(Debug)]
pub struct DataFolder {
    path: PathBuf,
    node: NodeId,
    cluster: Option<ClusterId>,
    member: bool,
    version: u32,
    lock: File,
}

/// A locked, writable folder that has no owner yet, for a node that does not know its number yet.
#[derive(Debug)]
pub struct ClaimedFolder {
    path: PathBuf,
    lock: File,
}

impl ClaimedFolder {
    pub fn claim(path: &Path) -> Result<ClaimedFolder, FolderError> {
        let lock = enter(path)?;
        match Identity::read(path)? {
            Some(found) => Err(FolderError::Taken { path: path.to_owned(), found: NodeId(found.node) }),
            None => Ok(ClaimedFolder { path: path.to_owned(), lock }),
        }
    }

    /// Records the nodes of the cluster that has taken this one in. Without them, a folder with an owner is of no use.
    pub fn among(self, members: &Members) -> Result<ClaimedFolder, FolderError> {
        members::write(&self.path, members).map(|()| self)
    }

    /// Makes the folder this node's own.
    pub fn of(self, node: NodeId) -> Result<DataFolder, FolderError> {
        let ClaimedFolder { path, lock } = self;
        let made = made(&lock);
        let identity = Identity { format: FORMAT, node: node.0, cluster: None, member: false, version: 0, made };
        identity.write(&path)?;
        Ok(DataFolder { path, node, cluster: None, member: false, version: 0, lock })
    }
}

impl DataFolder {
    /// Opens the folder of this node, or makes one.
    pub fn open(path: &Path, node: NodeId) -> Result<DataFolder, FolderError> {
        let lock = enter(path)?;
        let Some(found) = Identity::read(path)? else {
            // An interrupted join may have left the list of another cluster.
            let _none = fs::remove_file(path.join(members::MEMBERS));
            return ClaimedFolder { path: path.to_owned(), lock }.of(node);
        };
        let cluster = found.cluster_of(node, path)?;
        let Identity { member, version, made: then, .. } = found;
        if let (Some(then), Some(now)) = (then, made(&lock))
            && then != now
        {
            return Err(FolderError::Copied { path: path.to_owned(), node });
        }
        Ok(DataFolder { path: path.to_owned(), node, cluster, member, version, lock })
    }

    /// Accepts a folder that was copied or moved to this place. The caller has to know that the node was stopped before
    /// the folder was copied, and has not run since. Does nothing if the folder has no owner.
    pub fn moved(path: &Path) -> Result<(), FolderError> {
        let Some(found) = Identity::read(path)? else { return Ok(()) };
        let lock = lock(path)?;
        let made = made(&lock);
        if found.made == made { Ok(()) } else { Identity { made, ..found }.write(path) }
    }

    /// Returns the folder's owner and the nodes of its cluster, if the folder has both. If the list of nodes is damaged,
    /// `mend` has to find it.
    pub fn whose<E: From<FolderError>>(
        path: &Path,
        mend: impl FnOnce(DataFolder) -> Result<Option<Members>, E>,
    ) -> Result<Option<(NodeId, Members)>, E> {
        if fs::metadata(path).is_ok_and(|found| !found.is_dir()) {
            return Err(FolderError::NotADirectory { path: path.to_owned() }.into());
        }
        let Some(found) = Identity::read(path)? else { return Ok(None) };
        let members = match members::read(path) {
            Err(error) if error.is_damage() => mend(DataFolder::open(path, NodeId(found.node))?)?,
            members => members?,
        };
        Ok(members.map(|members| (NodeId(found.node), members)))
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the node's cluster, or `None` if the node does not belong to one yet.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Records the cluster to which this folder belongs. Durable when this returns.
    pub fn set_cluster(&mut self, id: ClusterId) -> Result<(), FolderError> {
        match self.cluster {
            Some(found) if found == id => Ok(()),
            Some(found) => {
                Err(FolderError::AnotherCluster { path: self.path.clone(), asked: hex(id), found: hex(found) })
            }
            None => self.write(Some(id), self.member),
        }
    }

    /// Records that this version may have written something in the folder. Durable when this returns.
    pub fn set_version(&mut self, version: u32) -> Result<(), FolderError> {
        if version <= self.version {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.version, version);
        self.write(self.cluster, self.member).inspect_err(|_| self.version = before)
    }

    /// Whether this node votes.
    pub fn is_member(&self) -> bool {
        self.member
    }

    /// Records that this node votes. Durable when this returns.
    pub fn set_member(&mut self) -> Result<(), FolderError> {
        self.write(self.cluster, true)
    }

    /// Records that this node does not vote until it has caught up with the others. Durable when this returns.
    pub fn unset_member(&mut self) -> Result<(), FolderError> {
        self.write(self.cluster, false)
    }

    /// Returns the cluster's nodes, as this node last knew them.
    pub fn members(&self) -> Result<Option<Members>, FolderError> {
        members::read(&self.path)
    }

    /// Records the cluster's nodes. Durable when this returns.
    pub fn set_members(&self, members: &Members) -> Result<(), FolderError> {
        members::write(&self.path, members)
    }

    /// Tells the next start that the state was found damaged.
    pub fn ask_for_rebuild(&self) -> Result<(), FolderError> {
        let path = self.path.join(REBUILD);
        File::create(&path).and_then(|file| file.sync_all()).map_err(FolderError::io("write", &path))
    }

    pub fn wants_rebuild(&self) -> bool {
        self.path.join(REBUILD).exists()
    }

    /// Withdraws the request for a rebuild, if there is one. Durable when this returns.
    pub fn forget_rebuild(&self) -> Result<(), FolderError> {
        let path = self.path.join(REBUILD);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_folder(&self.path)).map_err(FolderError::io("remove", &path)),
        }
    }

    /// Returns whether an operator has accepted the loss of the log's last writes. That counts for one start.
    pub fn take_vote_anyway(&self) -> bool {
        fs::remove_file(self.path.join(VOTE_ANYWAY)).is_ok()
    }

    /// Moves the log and the state to a folder of their own, where people can examine them, and returns that folder.
    /// The node is then like one that lost its disk, and no longer votes. The slices stay, because each has its own
    /// checksums.
    pub fn set_aside(&mut self) -> Result<PathBuf, FolderError> {
        self.write(self.cluster, false)?;
        let free = |number: &u32| !self.path.join(format!("damaged-{number}")).exists();
        let number = (1..=u32::MAX).find(free).unwrap_or(u32::MAX);
        let aside = self.path.join(format!("damaged-{number}"));
        let move_away = || -> io::Result<()> {
            fs::create_dir(&aside)?;
            for path in [self.log(), self.state()] {
                if let (true, Some(name)) = (path.exists(), path.file_name()) {
                    fs::rename(&path, aside.join(name))?;
                }
            }
            sync_folder(&self.path)
        };
        move_away().map_err(FolderError::io("move the damaged files to", &aside))?;
        self.forget_rebuild()?;
        Ok(aside)
    }

    fn write(&mut self, cluster: Option<ClusterId>, member: bool) -> Result<(), FolderError> {
        let (node, version, made) = (self.node.0, self.version, made(&self.lock));
        Identity { format: FORMAT, node, cluster: cluster.map(hex), member, version, made }.write(&self.path)?;
        self.cluster = cluster;
        self.member = member;
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    pub fn state(&self) -> PathBuf {
        self.path.join("state.redb")
    }

    pub fn slices(&self) -> PathBuf {
        self.path.join("slices")
    }
}

/// Returns the room on a path's disk. Room that is reserved for root does not count as free.
pub(crate) fn space_of(path: &Path) -> io::Result<Space> {
    let found = statvfs(path)?;
    Ok(Space { total: found.f_blocks * found.f_frsize, free: found.f_bavail * found.f_frsize })
}

#[cfg(test)]
mod tests;
