//! Lines for `baton status` about the cluster's problems, and about how long their repair will take.

use super::disks::{has_full_disk, room};
use super::rules::not_met;
use super::versions;
use crate::run::troubles_of;
use crate::slices::Found;
use baton_core::limits::REPLICAS;
use baton_core::node::Status;
use baton_core::replicas::{enough_replicas, replicas_wanted};
use baton_core::types::{Fetching, NodeId, Rules};
use baton_core::upkeep::{Pace, to_go};
use baton_proto::v1::{NodeStatus, Role};
use std::time::Duration;

/// The number of entries that a follower may lag behind before `baton status` reports it.
const LAG_WORTH_TELLING: u64 = 10_000;
pub(super) fn health(status: &Status, nodes: &[NodeStatus], found: Option<&Found>, rules: &Rules) -> Vec<String> {
    let mut lines = troubles_of(status);
    let stuck = found.and_then(|_| nowhere_to_replicate(nodes));
    if let Some(Found { survey, making, .. }) = found.filter(|found| found.survey.short > 0) {
        let (short, all, outlook) = (survey.short, survey.slices, outlook(stuck, making.left()));
        lines.push(format!("{short} of {all} slices have too few replicas; {outlook}"));
    }
    if let Some(Found { survey, moving, .. }) = found.filter(|found| found.survey.to_move > 0) {
        let (mib, outlook) = (survey.to_move.div_ceil(1 << 20), outlook(None, moving.left()));
        lines.push(format!("the disks are not equally full: {mib} MiB move to emptier ones; {outlook}"));
    }
    if let Some(Found { survey, placing, .. }) = found.filter(|found| found.survey.to_place > 0) {
        let (mib, outlook) = (survey.to_place.div_ceil(1 << 20), outlook(None, placing.left()));
        lines.push(format!("{mib} MiB lie elsewhere than rules want them, and move there; {outlook}"));
    }
    // Only the leader knows which nodes are there.
    if status.leader == Some(status.node) {
        lines.extend(not_met(rules, nodes));
    }
    lines.extend(versions::not_raised_yet(status.in_force, nodes));
    for node in nodes {
        let leads = status.leader == Some(status.node);
        lines.extend(reached(leads, node));
        if node.needed {
            lines.push(format!("node {} goes on keeping files, because fewer than {REPLICAS} others do", node.id));
        }
        if node.leaves {
            let pace = found.and_then(|found| found.leaving.get(&NodeId(node.id)));
            lines.push(leaves(node, nodes, stuck, pace.and_then(Pace::left)));
        }
        let fetching = status.peers.iter().find(|peer| peer.node.0 == node.id).and_then(|peer| peer.fetching);
        lines.extend(fetching.and_then(|fetching| lacks(node, fetching)));
        if node.lag > LAG_WORTH_TELLING {
            lines.push(format!("node {} is {} entries behind", node.id, node.lag));
        }
        lines.extend(room(node));
    }
    lines
}

/// Returns how many nodes can be lost now, whichever they are, while a majority of the voters, a replica of every slice
/// and enough nodes for new slices remain. Only the leader knows this number.
pub(super) fn may_be_lost(leads: bool, nodes: &[NodeStatus], found: Option<&Found>) -> Option<u32> {
    let found = found.filter(|_| leads)?;
    let voters: Vec<&NodeStatus> = nodes.iter().filter(|node| node.role() != Role::Learner).collect();
    let of_log = voters.iter().filter(|node| node.reachable).count().saturating_sub(voters.len() / 2 + 1);
    let staying: Vec<&NodeStatus> = nodes.iter().filter(|node| node.keeps_files()).collect();
    // If all nodes keep files, this is never less than `of_log`.
    let of_writes = staying.iter().filter(|node| node.reachable).count().saturating_sub(enough_replicas(staying.len()));
    // The replicas of a node that is away have been made on other nodes, except for those that count as missing.
    let lacks_some =
        |node: &NodeStatus| if node.away { found.survey.short > 0 } else { !node.reachable || node.lacks() > 0 };
    let gone = staying.iter().filter(|node| lacks_some(node)).count();
    let is_short = found.survey.short > 0 || staying.iter().any(|node| node.lacks != Some(0) && !node.away);
    let replicas = replicas_wanted(staying.len()).saturating_sub(gone.max(usize::from(is_short)));
    let of_data = replicas.min(enough_replicas(staying.len())).saturating_sub(1);
    u32::try_from(of_log.min(of_writes).min(of_data)).ok()
}

/// Describes how long a piece of work still takes, or why it waits, in the same words for all kinds of work.
fn outlook(waits: Option<&str>, left: Option<Duration>) -> String {
    match (waits, left) {
        (Some(why), _) => format!("waits: {why}"),
        (None, Some(left)) => to_go(left),
        (None, None) => "the remaining time is not known yet".into(),
    }
}

/// Returns the reason why no node can take the missing replicas, if there is one.
fn nowhere_to_replicate(nodes: &[NodeStatus]) -> Option<&'static str> {
    let staying = || nodes.iter().filter(|node| node.keeps_files());
    let wanted = replicas_wanted(staying().count());
    if staying().filter(|node| !node.away).count() < wanted {
        return Some("no node is left to make them on");
    }
    let with_room = staying().filter(|node| !node.away && !has_full_disk(node));
    (with_room.count() < wanted).then_some("no node has room")
}

fn reached(leads: bool, node: &NodeStatus) -> Option<String> {
    let NodeStatus { id, address, .. } = node;
    if leads && !node.reachable {
        let so = if node.away { ", and has not been for long: its replicas do not count" } else { "" };
        return Some(format!("node {id} at {address} cannot be reached{so}"));
    }
    node.away.then(|| format!("node {id} was away for long: its replicas do not count before it has caught up"))
}

fn leaves(node: &NodeStatus, nodes: &[NodeStatus], stuck: Option<&str>, left: Option<Duration>) -> String {
    let id = node.id;
    let unsure = |other: &&NodeStatus| other.keeps_files() && !other.away && other.lacks != Some(0);
    match node.still_needed {
        None => format!("node {id} leaves: the scan of its slices is not finished"),
        Some(0) => match nodes.iter().find(unsure) {
            Some(other) => {
                let why = format!("node {} has not finished checking its own slices", other.id);
                format!("node {id} leaves: all its slices are copied; {}", outlook(Some(&why), None))
            }
            None => format!("node {id} leaves: all its slices are copied"),
        },
        Some(slices) => format!("node {id} leaves: {slices} slices still to be copied; {}", outlook(stuck, left)),
    }
}

fn lacks(node: &NodeStatus, fetching: Fetching) -> Option<String> {
    let waits = match () {
        () if !node.reachable => Some("it cannot be reached"),
        () if has_full_disk(node) => Some("its disk is full"),
        () if fetching.in_vain => Some("no node that can be reached has a good replica"),
        () => None,
    };
    let outlook = outlook(waits, fetching.left_us.map(Duration::from_micros));
    let slices = fetching.lacks;
    (slices > 0).then(|| format!("node {} lacks {slices} slices that it should keep; {outlook}", node.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::limits::DISK_RESERVE;
    use baton_core::types::Services;
    use baton_core::upkeep::Survey;

    fn node(id: u64) -> NodeStatus {
        let room = DISK_RESERVE + (1 << 30);
        NodeStatus {
            id,
            reachable: true,
            disk_total: 1 << 40,
            disk_free: room,
            lacks: Some(0),
            ..NodeStatus::default()
        }
    }

    fn full(id: u64) -> NodeStatus {
        NodeStatus { disk_free: DISK_RESERVE - 1, ..node(id) }
    }

    const MINUTES: Option<Duration> = Some(Duration::from_secs(200));

    #[test]
    fn all_outlooks_use_the_same_words() {
        assert_eq!(outlook(None, MINUTES), "about 3 min to go");
        assert_eq!(outlook(None, None), "the remaining time is not known yet");
        assert_eq!(outlook(Some("no node has room"), MINUTES), "waits: no node has room");
    }

    #[test]
    fn as_many_may_be_lost_as_leave_a_majority_and_a_replica() {
        let found = |short| Found { survey: Survey { short, ..Survey::default() }, ..Found::default() };
        let cluster = |count: u64, change: fn(&mut NodeStatus)| {
            let voters = [0, 1, 2, 3, 3, 5][count.min(5) as usize];
            let role = |id| if id > voters { Role::Learner } else { Role::Voter }.into();
            let mut nodes: Vec<NodeStatus> = (1..=count).map(|id| NodeStatus { role: role(id), ..node(id) }).collect();
            change(&mut nodes[1]);
            nodes
        };
        let lost = |count, change, short| may_be_lost(true, &cluster(count, change), Some(&found(short))).unwrap();
        assert_eq!([2, 3, 4, 5, 6, 9].map(|count| lost(count, |_| {}, 0)), [0, 1, 1, 2, 2, 2]);
        assert_eq!([3, 5, 9].map(|count| lost(count, |node| node.reachable = false, 0)), [0, 1, 1]);
        assert_eq!([3, 5, 9].map(|count| lost(count, |_| {}, 7)), [1, 1, 1], "some slices have two replicas");
        assert_eq!(lost(5, |node| node.lacks = Some(3), 0), 1, "its disk was replaced");
        let without_two = |change: fn(&mut NodeStatus), short| {
            let mut nodes = cluster(7, |_| {});
            nodes[5..].iter_mut().for_each(change);
            may_be_lost(true, &nodes, Some(&found(short))).unwrap()
        };
        assert_eq!(without_two(|node| node.lacks = Some(3), 0), 0, "both may lack the same slice");
        assert_eq!([7, 0].map(|short| without_two(|node| (node.reachable, node.away) = (false, true), short)), [0, 2]);
        assert_eq!(may_be_lost(true, &cluster(3, |_| {}), None), None, "it has not looked yet");
        assert_eq!(may_be_lost(false, &cluster(3, |_| {}), Some(&found(0))), None, "another one leads");
    }

    #[test]
    fn nodes_that_only_compute_neither_keep_data_nor_take_new_data() {
        let computes = Some(Services { files: false, ..Services::ALL }.into());
        let cluster = |files: u64| -> Vec<NodeStatus> {
            let serves = |id| if id > files { computes } else { None };
            (1..=5).map(|id| NodeStatus { serves: serves(id), role: Role::Voter.into(), ..node(id) }).collect()
        };
        let lost = |nodes: &[NodeStatus]| may_be_lost(true, nodes, Some(&Found::default()));
        assert_eq!([2, 3, 4, 5].map(|files| lost(&cluster(files))), [Some(0), Some(1), Some(1), Some(2)]);
        let mut one_less = cluster(3);
        one_less[0].reachable = false;
        assert_eq!(lost(&one_less), Some(0), "two nodes are left for new files");
        one_less[0].away = true;
        assert_eq!(nowhere_to_replicate(&one_less), Some("no node is left to make them on"));
    }

    #[test]
    fn replicas_need_nodes_that_are_there_and_have_room() {
        let away = |id| NodeStatus { away: true, ..node(id) };
        assert_eq!(nowhere_to_replicate(&[node(1), node(2), node(3)]), None);
        assert_eq!(nowhere_to_replicate(&[node(1), node(2), away(3)]), Some("no node is left to make them on"));
        assert_eq!(nowhere_to_replicate(&[node(1), node(2), full(3)]), Some("no node has room"));
        assert_eq!(nowhere_to_replicate(&[node(1), node(2), away(3), full(4)]), Some("no node has room"));
        assert_eq!(nowhere_to_replicate(&[node(1), node(2), away(3), node(4)]), None);
    }

    #[test]
    fn a_node_says_how_long_it_fetches_or_why_it_does_not() {
        let fetching = Fetching { lacks: 40, left_us: Some(200_000_000), in_vain: false };
        let line = |node: &NodeStatus, fetching| lacks(node, fetching).unwrap();
        let lacks_40 = |outlook: &str| format!("node 3 lacks 40 slices that it should keep; {outlook}");
        assert_eq!(line(&node(3), fetching), lacks_40("about 3 min to go"));
        assert_eq!(
            line(&node(3), Fetching { left_us: None, ..fetching }),
            lacks_40("the remaining time is not known yet")
        );
        assert_eq!(line(&full(3), fetching), lacks_40("waits: its disk is full"));
        let gone = NodeStatus { reachable: false, ..full(3) };
        assert_eq!(line(&gone, fetching), lacks_40("waits: it cannot be reached"));
        let in_vain = Fetching { in_vain: true, ..fetching };
        assert_eq!(line(&node(3), in_vain), lacks_40("waits: no node that can be reached has a good replica"));
        assert_eq!(lacks(&node(3), Fetching::default()), None);
    }

    #[test]
    fn a_node_that_leaves_says_how_long_that_takes_or_why_it_waits() {
        let leaving = |still_needed| NodeStatus { leaves: true, still_needed, ..node(4) };
        let nodes = |lacks| [node(1), node(2), NodeStatus { lacks, ..node(3) }];
        let line = |still_needed, lacks, stuck| leaves(&leaving(still_needed), &nodes(lacks), stuck, MINUTES);
        assert_eq!(line(None, None, None), "node 4 leaves: the scan of its slices is not finished");
        assert_eq!(line(Some(7), None, None), "node 4 leaves: 7 slices still to be copied; about 3 min to go");
        let full = line(Some(7), Some(0), Some("no node has room"));
        assert_eq!(full, "node 4 leaves: 7 slices still to be copied; waits: no node has room");
        let unsure = line(Some(0), Some(2), None);
        assert!(unsure.ends_with("; waits: node 3 has not finished checking its own slices"), "{unsure}");
        assert_eq!(line(Some(0), Some(0), None), "node 4 leaves: all its slices are copied");
    }
}
