//! Conversations in which a holder offers its copies to a node that does not lead.

use super::*;
use crate::meta::ops::{Delegate, Return};
use crate::types::Object;

const A: Conn = Conn(41);
const B: Conn = Conn(42);
const DIR: Ino = Ino(2);

/// Returns a follower without tokens, and the session of its mount, which holds a directory.
fn holding() -> (Cluster, NodeId, SessionId) {
    let mut cluster = Cluster::delegating();
    cluster.pass(1_000_000);
    let [node, _] = cluster.followers();
    let session = cluster.attach_at(node, A);
    cluster.makes(node, A, session, 1);
    let op = Delegate { inos: vec![DIR] }.into();
    cluster.says_at(node, A, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, 2) }]));
    cluster.pass_with(node, A, 200_000);
    assert_eq!(cluster.machine(node).status().tokens.held, 0);
    (cluster, node, session)
}

fn offer(id: u64) -> ToNode {
    ToNode::Keep { id, objects: vec![Object::Whole(DIR)] }
}

#[test]
fn a_follower_fetches_the_tokens_for_an_offer_and_recalls_the_copies_later() {
    let (mut cluster, node, session) = holding();
    cluster.says_at(node, A, offer(3));
    assert_eq!(cluster.told(A), [ToMount::Kept { id: 3, objects: vec![Object::Whole(DIR)] }]);
    let op = Return { dirs: vec![DIR], others: Vec::new() }.into();
    cluster.says_at(node, A, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, 3) }]));

    let leader = cluster.leader();
    let other = cluster.attach_at(leader, B);
    let recall = ToMount::Recall(vec![Object::Whole(DIR)]);
    assert!(!cluster.told(A).contains(&recall));
    let op = Mkdir { dir: DIR, name: Name::first(), mode: 0o755 }.into();
    cluster.says_at(leader, B, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(other, 1) }]));
    assert!(cluster.told(A).contains(&recall));
    assert_eq!(cluster.told(B), []);
}

#[test]
fn only_a_few_offers_wait_for_tokens_and_not_for_long() {
    let (mut cluster, node, _) = holding();
    let refusals = |ids: std::ops::Range<u64>| Vec::from_iter(ids.map(|id| ToMount::Kept { id, objects: Vec::new() }));
    cluster.cut.insert(node);
    (0..20).for_each(|id| cluster.says_at(node, A, offer(id)));
    assert_eq!(cluster.told(A), refusals(8..20));
    cluster.pass(300_000);
    assert_eq!(cluster.told(A), refusals(0..8));
}

#[test]
fn a_copy_that_goes_back_during_the_wait_is_not_listed() {
    let (mut cluster, node, _) = holding();
    cluster.peers.get_mut(&node).unwrap().inbox.push(Input::Mount { conn: A, message: offer(3) });
    cluster.says_at(node, A, ToNode::GaveBack(vec![Object::Whole(DIR)]));
    assert_eq!(cluster.told(A), [ToMount::Kept { id: 3, objects: Vec::new() }]);
}
