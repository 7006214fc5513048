//! Chooses the node that carries out a job: one that serves such jobs, and has the bytes if possible, so that they do
//! not cross the network.

use super::attempt;
use super::host::Host;
use super::task::Task;
use super::trouble::Trouble;
use crate::credentials;
use baton_core::limits::READ_MAX;
use baton_core::meta::{Key, PieceSource, Value};
use baton_core::types::{Attr, Kind, Members, NodeId};
use baton_fs_mount::tree::Tree;
use baton_proto::connection::{self, Limits};
use baton_proto::v1::TakeRequest;
use baton_proto::v1::compute_client::ComputeClient;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of positions in files that are looked at. A slice has 4 MiB, and neighbours often lie together,
/// so these are enough to find the node that has most.
const LOOKS: usize = 64;
/// A node that does not answer within this time is passed over.
const PATIENCE: Duration = Duration::from_secs(1);
const LIMITS: Limits = Limits { ping_after: Duration::from_secs(1), patience: PATIENCE };

/// Refuses a job that no node of the cluster serves. A node that is down may come back, so it counts.
pub(super) fn is_served(host: &Host, task: &Task) -> Result<(), Trouble> {
    let (kind, word) = match task.in_background {
        true => ("jobs in the background", "background"),
        false => ("computations while you wait", "foreground"),
    };
    match members(host) {
        Some(members) if members.computing(task.in_background).is_empty() => Err(Trouble::Fails(format!(
            "no node of this cluster carries out {kind}: start one with --serve compute, or --serve {word}"
        ))),
        _ => Ok(()),
    }
}

/// Offers a job to one node after the other, first to the one that has most of its bytes. If no node has a free permit,
/// the job waits, and the first node with a free permit finds it. Returns an explanation if no node could be reached
/// that serves such jobs.
pub(super) fn offer(host: &Arc<Host>, tree: &Tree, task: &Task, number: u32) -> Option<String> {
    let (bytes, me) = (bytes_by_node(tree, task), host.node.id());
    let members = members(host)?;
    let mut nodes = members.computing(task.in_background);
    nodes.sort_by_key(|id| (Reverse(bytes.get(id).copied().unwrap_or(0)), *id != me, *id));
    let mut is_one_there = false;
    for id in &nodes {
        let answer = match members.nodes.get(id) {
            _ if *id == me => Some(attempt::take(host, number, task.in_background)),
            Some(member) if !member.away => {
                host.on.block_on(take_there(&member.address, TakeRequest { number, background: task.in_background }))
            }
            _ => None,
        };
        if answer == Some(true) {
            tracing::debug!("node {id} carries out job {number}");
            return None;
        }
        is_one_there |= answer.is_some();
    }
    let named = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    (!is_one_there).then(|| format!("only node {named} carries out such jobs, and cannot be reached"))
}

fn members(host: &Host) -> Option<Members> {
    match host.node.reader().with_state(|state| state.get(&Key::Members)) {
        Ok(Some(Value::Members(members))) => Some(members),
        _ => None,
    }
}

/// Asks another node to carry out a job. Returns whether it does, or `None` if there is no answer.
async fn take_there(address: &str, request: TakeRequest) -> Option<bool> {
    let ask = async {
        let channel = connection::connect(address, LIMITS, &credentials::mine()).await.ok()?;
        let reply = ComputeClient::new(channel).take(request).await.ok()?;
        Some(reply.into_inner().taken)
    };
    tokio::time::timeout(PATIENCE, ask).await.ok().flatten()
}

/// Returns how many bytes of the task's files each node has. Short files lie in the state, which every node has.
fn bytes_by_node(tree: &Tree, task: &Task) -> BTreeMap<NodeId, u64> {
    let (mut bytes, mut looks) = (BTreeMap::new(), LOOKS);
    for found in task.files().iter().filter_map(|file| tree.look(&file.path).ok()) {
        count(tree, &found, &mut bytes, &mut looks);
    }
    bytes
}

fn count(tree: &Tree, found: &Attr, bytes: &mut BTreeMap<NodeId, u64>, looks: &mut usize) {
    if *looks == 0 {
        return;
    }
    if found.kind == Kind::Directory {
        *looks -= 1;
        let entries = tree.list(found.ino).unwrap_or_default();
        entries.iter().filter_map(|entry| entry.attr.as_ref()).for_each(|attr| count(tree, attr, bytes, looks));
        return;
    }
    // Look at positions at equal distances in a long file.
    let step = found.size.div_ceil(*looks as u64).max(u64::from(READ_MAX));
    let mut offset = 0;
    while found.kind == Kind::File && offset < found.size && *looks > 0 {
        *looks -= 1;
        let pieces = tree.layout(found.ino, offset, READ_MAX).map(|layout| layout.pieces).unwrap_or_default();
        for piece in pieces {
            if let PieceSource::Slice { nodes, .. } = piece.source {
                nodes.iter().for_each(|node| *bytes.entry(*node).or_default() += piece.len);
            }
        }
        offset += step;
    }
}
