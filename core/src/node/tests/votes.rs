//! Conversations about the time from which a node with an empty disk votes.

use super::*;
use crate::types::MemberChange;

/// A founder that lost its disk is configured with today's list of nodes. This does not count as a mistake in the first
/// list.
#[test]
fn a_founder_that_lost_its_disk_may_start_with_the_list_of_today() {
    let mut cluster = Cluster::formed();
    cluster.joins("host:4");
    let lost = cluster.follower();
    let today = (1..=4).map(|id| (NodeId(id), format!("host:{id}")));
    cluster.start_as_founder(lost, Members::founding(today));
    cluster.pass(5_000_000);
    assert!(cluster.machine(lost).status().member);
    assert_eq!(
        cluster.machine(lost).here.consensus.members(),
        cluster.machine(cluster.leader()).here.consensus.members()
    );
}

#[test]
#[should_panic(expected = "was told of 1, 2, 3, 4")]
fn a_founder_with_another_list_of_nodes_stops() {
    let mut cluster = Cluster::new(3);
    let wrong = (1..=4).map(|id| (NodeId(id), format!("host:{id}")));
    cluster.start_as_founder(NodeId(2), Members::founding(wrong));
    // This makes the others believe that the node has heard from everybody.
    cluster.peers.get_mut(&NodeId(2)).unwrap().inbox.push(Input::MemberRecorded);
    cluster.pass(5_000_000);
}

/// Any other voter may have got this node's vote before, so the node must hear from all of them. One of them is cut off
/// here.
#[test]
fn a_voter_that_lost_its_disk_takes_nothing_before_all_others_told_their_term() {
    let mut cluster = Cluster::formed();
    let (leader, lost) = (cluster.leader(), cluster.follower());
    let third = cluster.peers.keys().copied().find(|id| *id != leader && *id != lost).unwrap();
    cluster.cut.insert(third);
    cluster.start(lost, 3);
    cluster.pass(3_000_000);
    let status = cluster.machine(lost).status();
    assert!(status.applied == 0 && !status.member, "{status:?}");
    cluster.cut.clear();
    cluster.pass(6_000_000);
    let leader = cluster.leader();
    assert!(cluster.machine(lost).status().member);
    assert_eq!(cluster.machine(lost).status().applied, cluster.machine(leader).status().applied);
}

#[test]
fn a_joining_node_does_not_wait_for_dead_voters() {
    let mut cluster = Cluster::formed();
    let gone = cluster.follower();
    cluster.cut.insert(gone);
    cluster.pass(2_000_000);
    let new = cluster.joins("host:4");
    assert!(cluster.machine(new).status().member);
}

#[test]
fn a_node_gets_no_vote_before_it_would_use_it() {
    let mut cluster = Cluster::new(1);
    cluster.pass(2_000_000);
    cluster.no_appends.insert(NodeId(2));
    let new = cluster.joins("host:2");
    cluster.cut.insert(new);
    cluster.pass(5_000_000);
    cluster.cut.clear();
    cluster.no_appends.clear();
    cluster.pass(5_000_000);
    assert_eq!(cluster.voters(), [NodeId(1), new]);
}

#[test]
fn a_voter_that_lost_its_disk_does_not_wait_for_removed_nodes_of_its_old_list() {
    for replaced in [&[1][..], &[1, 2]] {
        let mut cluster = Cluster::formed();
        for old in replaced {
            cluster.joins(&format!("new:{old}"));
            cluster.removes(NodeId(*old));
        }
        cluster.start(NodeId(3), 3);
        cluster.pass(10_000_000);
        assert!(cluster.machine(NodeId(3)).status().member, "{replaced:?} were replaced");
    }
}

#[test]
fn a_voter_that_lost_its_disk_waits_for_a_dead_voter_until_that_is_removed() {
    let mut cluster = Cluster::new(5);
    cluster.pass(2_000_000);
    let (dead, lost) = (NodeId(4), NodeId(5));
    cluster.peers.remove(&dead);
    cluster.start(lost, 5);
    cluster.pass(3_000_000);
    assert_eq!(cluster.machine(lost).status().waiting_for, [dead]);
    cluster.orders(MemberChange::Leave(dead)).unwrap();
    cluster.peers.get_mut(&cluster.leader()).unwrap().inbox.push(Input::GiveUp(dead));
    cluster.pass(10_000_000);
    assert!(cluster.machine(lost).status().member);
}

#[test]
fn a_voter_that_lost_its_disk_waits_for_voters_that_its_old_list_lacks() {
    let mut cluster = Cluster::formed();
    let (lost, [_, fifth]) = (cluster.follower(), ["host:4", "host:5"].map(|address| cluster.joins(address)));
    cluster.cut.insert(fifth);
    cluster.start(lost, 3);
    cluster.pass(3_000_000);
    let status = cluster.machine(lost).status();
    assert_eq!((status.applied, status.waiting_for), (0, vec![fifth]));
    cluster.cut.clear();
    cluster.pass(3_000_000);
    assert!(cluster.machine(lost).status().member);
}

#[test]
fn founders_that_have_all_lost_their_disks_do_not_vote_if_one_knows_of_the_cluster() {
    let mut cluster = Cluster::new(2);
    cluster.pass(2_000_000);
    let joined = ["host:3", "host:4", "host:5"].map(|address| cluster.joins(address));
    cluster.cut.insert(NodeId(2));
    cluster.start(NodeId(1), 2);
    cluster.pass(5_000_000);
    cluster.cut = joined.into();
    cluster.start(NodeId(2), 2);
    cluster.pass(5_000_000);
    let vote = |cluster: &Cluster| [1, 2].map(|id| cluster.machine(NodeId(id)).status().member);
    assert_eq!(vote(&cluster), [false; 2]);
    cluster.cut.clear();
    cluster.pass(10_000_000);
    assert_eq!(vote(&cluster), [true; 2]);
}
