//! Finds or sets the owner of a data folder, before a node is started on the folder.

use super::data::{members_known, open_log_and_state};
use super::error::NodeError;
use crate::storage::{ClaimedFolder, DataFolder};
use baton_core::types::{Members, NodeId};
use std::path::Path;

/// Returns the node that owns this data folder, and the cluster's nodes as that node knows them. Returns `None` if the
/// folder has no owner or no list of nodes yet.
pub fn whose(data: &Path) -> Result<Option<(NodeId, Members)>, NodeError> {
    DataFolder::whose(data, |folder| {
        let (_log, _, state) = open_log_and_state(&folder)?;
        members_known(&folder, &state)
    })
}

/// Lets a node use a copy of its data folder. The node must have been stopped before the copy, and must not have run
/// since.
pub fn moved(data: &Path) -> Result<(), NodeError> {
    Ok(DataFolder::moved(data)?)
}

/// Claims an empty folder for a node that will ask a running cluster for its number.
pub fn claim(data: &Path) -> Result<ClaimedFolder, NodeError> {
    Ok(ClaimedFolder::claim(data)?)
}

/// Makes a claimed folder the data folder of a node that the cluster has accepted.
pub fn prepare(folder: ClaimedFolder, id: NodeId, members: &Members) -> Result<(), NodeError> {
    Ok(folder.among(members)?.of(id).map(drop)?)
}
