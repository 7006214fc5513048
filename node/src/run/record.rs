//! Writes records to the data folder that the node needs at its next start.

use crate::peers::Peers;
use crate::storage::{DataFolder, FolderError};
use baton_core::types::{Members, NodeId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Records the version in force in the data folder. Nothing may be written in that version before this, so the whole
/// node waits while the disk is full.
pub(super) fn version(folder: &mut DataFolder, version: u32, asked_to_stop: &AtomicBool) -> Result<(), FolderError> {
    const AGAIN: Duration = Duration::from_millis(200);
    loop {
        match folder.set_version(version) {
            Err(error) if error.is_full() && !asked_to_stop.load(Ordering::SeqCst) => {
                tracing::error!("cannot record that version {version} is in force: {error}. This node waits for room");
                std::thread::sleep(AGAIN);
            }
            outcome => return outcome,
        }
    }
}

/// Records the list of nodes with the addresses at which they were found, so that the node finds the others at its next
/// start. If the disk is full, the old list stays.
pub(super) fn members(folder: &DataFolder, mut members: Members, peers: &dyn Peers) -> Result<(), FolderError> {
    readdress(&mut members, |node| peers.address_of(node));
    if folder.members().ok().flatten().as_ref() == Some(&members) {
        return Ok(());
    }
    match folder.set_members(&members) {
        Err(error) if error.is_full() => {
            tracing::warn!("cannot write down the list of nodes: {error}");
            Ok(())
        }
        outcome => outcome,
    }
}

/// Brings the addresses in the recorded list up to date.
pub(super) fn addresses(folder: &DataFolder, peers: &dyn Peers) -> Result<(), FolderError> {
    folder.members()?.map_or(Ok(()), |recorded| members(folder, recorded, peers))
}

/// Gives nodes the addresses at which they were found, unless another one has that address: no node starts with such a list.
fn readdress(members: &mut Members, found_at: impl Fn(NodeId) -> Option<String>) {
    for node in Vec::from_iter(members.nodes.keys().copied()) {
        let is_free = |address: &String| members.nodes.values().all(|member| member.address != *address);
        if let Some(address) = found_at(node).filter(is_free) {
            members.nodes.entry(node).and_modify(|member| member.address = address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_node_and_its_successor_do_not_get_one_address() {
        let list = |addresses: [&str; 3]| Members::founding((1..).map(NodeId).zip(addresses.map(String::from)));
        let mut members = list(["a:1", "b:1", "c:1"]);
        readdress(&mut members, |node| Some(if node == NodeId(1) { "d:1" } else { "c:1" }.into()));
        assert_eq!(members, list(["d:1", "b:1", "c:1"]));
    }
}
