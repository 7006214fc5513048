//! The folder's identity: the node that owns the folder, and the version in which the folder is written.

use super::error::{FORMAT, FolderError};
use super::text;
use baton_core::protocol::Written;
use baton_core::types::{ClusterId, NodeId};
use baton_proto::SPEAKS;
use serde::{Deserialize, Serialize};
use std::path::Path;

pub(super) const IDENTITY: &str = "baton.toml";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) format: u64,
    pub(super) node: u64,
    /// In hexadecimal, because TOML's integers have only 63 bits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cluster: Option<String>,
    /// Whether this node votes. A node that lost its log or its state does not vote until it has caught up with the
    /// others.
    #[serde(default)]
    pub(super) member: bool,
    /// The newest version by which anything in the folder was written. This is recorded before anything of that version
    /// is written, so that a build that does not speak the version finds out before it opens anything.
    #[serde(default)]
    pub(super) version: u32,
    /// The time at which the file system created the folder's lock file, in nanoseconds since 1970, if the file system
    /// records that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) made: Option<u64>,
}

impl Identity {
    /// Returns the folder's identity, or `None` if the folder has no owner.
    pub(super) fn read(path: &Path) -> Result<Option<Identity>, FolderError> {
        let name = path.join(IDENTITY);
        let Some(found) = text::read(&name)? else { return Ok(None) };
        let damaged = |why: String| FolderError::Damaged { path: name.clone(), why };
        // The format is read first, because a newer one may have other fields.
        let fields: toml::Table = toml::from_str(&found).map_err(|error| damaged(error.message().to_owned()))?;
        match fields.get("format").and_then(toml::Value::as_integer).map(u64::try_from) {
            Some(Ok(FORMAT)) => {}
            Some(Ok(found)) if found > FORMAT => return Err(FolderError::Newer { path: path.to_owned(), found }),
            _ => return Err(damaged("it names no format".to_owned())),
        }
        if let Some(Ok(found)) = fields.get("version").and_then(toml::Value::as_integer).map(u32::try_from)
            && found != 0
            && let Err(why) = SPEAKS.can_use(Written::Folder, found)
        {
            return Err(FolderError::Unspoken { path: path.to_owned(), why });
        }
        toml::from_str(&found).map(Some).map_err(|error| damaged(error.message().to_owned()))
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), FolderError> {
        text::write(path, IDENTITY, "The owner of this data folder. Written by baton; do not edit.", self)
    }

    /// Returns the folder's cluster, if it has one. Refuses the folder of another node.
    pub(super) fn cluster_of(&self, asked: NodeId, path: &Path) -> Result<Option<ClusterId>, FolderError> {
        if self.node != asked.0 {
            return Err(FolderError::AnotherNode { path: path.to_owned(), asked, found: NodeId(self.node) });
        }
        let Some(cluster) = &self.cluster else { return Ok(None) };
        let id = u64::from_str_radix(cluster, 16).map_err(|_| FolderError::Damaged {
            path: path.join(IDENTITY),
            why: format!("'{cluster}' is not the id of a cluster"),
        })?;
        Ok(Some(ClusterId(id)))
    }
}

pub(super) fn hex(id: ClusterId) -> String {
    format!("{:016x}", id.0)
}
