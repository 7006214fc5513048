//! Raft messages that contradict a node's log. The library would end the process on some of them.

use super::*;
use raft::eraftpb::Entry;

fn survives(cluster: &mut Cluster, (from, to): (NodeId, NodeId), lie: Message) {
    let term = cluster.machine(to).here.consensus.term();
    let message = ToPeer::Raft(Box::new(Message { from: from.0, to: to.0, term, ..lie }));
    cluster.peers.get_mut(&to).unwrap().inbox.push(Input::Peer { from, message });
    cluster.pass(200_000);
}

#[test]
fn a_message_that_contradicts_the_log_stops_no_node() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let last = cluster.machine(leader).here.consensus.last_index();
    for index in [0, 1, last, last + 5, u64::MAX - 1, u64::MAX] {
        for log_term in [0, 1, 99] {
            for entries in [vec![], vec![Entry { index: index.wrapping_add(1), ..Entry::default() }]] {
                let (msg_type, entries) = (MessageType::MsgAppend, entries.into());
                let lie = Message { msg_type, index, log_term, entries, commit: u64::MAX, ..Message::default() };
                survives(&mut cluster, (leader, follower), lie);
            }
        }
        let lie = Message { msg_type: MessageType::MsgAppendResponse, index, ..Message::default() };
        survives(&mut cluster, (follower, leader), lie);
    }
    assert_eq!((cluster.leader(), cluster.machine(follower).here.consensus.committed()), (leader, last));
}

/// The library would parse a proposed change of members with protobuf 2, whose stack a message can overflow.
#[test]
fn a_proposal_of_another_node_is_dropped() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let last = cluster.machine(leader).here.consensus.last_index();
    let (msg_type, entries) = (MessageType::MsgPropose, vec![Entry::default()].into());
    survives(&mut cluster, (follower, leader), Message { msg_type, entries, ..Message::default() });
    assert_eq!(cluster.machine(leader).here.consensus.last_index(), last);
}
