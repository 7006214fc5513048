//! Conversations between nodes about tokens, and what their mounts notice of them.

use super::*;
use crate::limits::SWEPT_AT_ONCE;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::token::{Mode, Say};
use crate::types::{Cookie, Object};

const A: Conn = Conn(31);
const B: Conn = Conn(32);

/// Returns a cluster in which all nodes have a seat in the leader's tree.
pub(super) fn in_a_tree(nodes: u64) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    cluster.pass(4_000_000);
    assert_eq!(cluster.parents().len() as u64, nodes - 1);
    cluster
}

/// Returns three nodes in a chain, one below the other, with the leader on top.
pub(super) fn in_a_chain() -> (Cluster, [NodeId; 3]) {
    let chain = Topology { edges: vec![(NodeId(1), NodeId(2)), (NodeId(2), NodeId(3))], ..Topology::default() };
    let mut cluster = Cluster::with(3, chain);
    cluster.pass(4_000_000);
    let leader = cluster.leader();
    assert_ne!(leader, NodeId(2), "these seeds make one of the ends the leader");
    (cluster, [leader, NodeId(2), NodeId(4 - leader.0)])
}

impl Cluster {
    pub(super) fn parents(&self) -> BTreeMap<NodeId, NodeId> {
        self.machine(self.leader()).status().tokens.parents
    }

    pub(super) fn followers(&self) -> [NodeId; 2] {
        let leader = self.leader();
        let followers: Vec<NodeId> = self.peers.keys().copied().filter(|id| *id != leader).collect();
        [followers[0], followers[1]]
    }

    /// Delivers a mount's message. Before commands, the mount gives back its copies of the directories that they
    /// change.
    pub(super) fn says_at(&mut self, node: NodeId, conn: Conn, message: ToNode) {
        let inbox = &mut self.peers.get_mut(&node).unwrap().inbox;
        if let ToNode::Commands(commands) = &message {
            let names = commands.iter().flat_map(|command| command.op.names());
            let given_back = names.map(|(dir, _)| Object::Whole(dir)).collect();
            inbox.push(Input::Mount { conn, message: ToNode::GaveBack(given_back) });
        }
        inbox.push(Input::Mount { conn, message });
        self.settle();
    }

    pub(super) fn told(&mut self, conn: Conn) -> Vec<ToMount> {
        let (told, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.mounts).into_iter().partition(|m| m.1 == conn);
        self.mounts = rest;
        told.into_iter().map(|(_, _, message)| message).collect()
    }

    /// Connects a mount to a node. The mount has a session, and a lease as soon as the node has one.
    pub(super) fn attach_at(&mut self, node: NodeId, conn: Conn) -> SessionId {
        let nonce = conn.0;
        self.says_at(node, conn, ToNode::Hello { session: None, client: format!("host{nonce}:/mnt"), nonce, link: 1 });
        self.pass(200_000);
        let welcome = |m: &ToMount| if let ToMount::Welcome { session, .. } = m { Some(*session) } else { None };
        let session = self.told(conn).iter().find_map(welcome).expect("a welcome");
        self.says_at(node, conn, ToNode::Empty);
        self.renew_at(node, conn);
        self.pass(TICK_US);
        assert!(self.renew_at(node, conn), "no lease");
        session
    }

    pub(super) fn renew_at(&mut self, node: NodeId, conn: Conn) -> bool {
        self.says_at(node, conn, ToNode::Renew { sent: 7 });
        self.told(conn).iter().any(|m| matches!(m, ToMount::Lease { sent: 7, .. }))
    }

    /// Lets time pass, while a mount keeps renewing its lease.
    pub(super) fn pass_with(&mut self, node: NodeId, conn: Conn, us: u64) {
        for _ in 0..us / 100_000 {
            self.pass(100_000);
            self.renew_at(node, conn);
        }
    }

    /// Asks for an object's attributes and for copies. Returns how many copies came.
    pub(super) fn asks_about(&mut self, node: NodeId, conn: Conn, ino: Ino) -> usize {
        let query = Query::GetAttr(GetAttr { ino });
        self.says_at(node, conn, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: true });
        let facts = |m| if let ToMount::Answer { facts, .. } = m { Some(facts.len()) } else { None };
        self.told(conn).into_iter().find_map(facts).expect("an answer")
    }

    /// Asks for the root directory's attributes and for copies. Returns how many copies came, and whether the leader
    /// was asked.
    pub(super) fn look_at(&mut self, node: NodeId, conn: Conn) -> (usize, bool) {
        self.sent.clear();
        let facts = self.asks_about(node, conn, Ino::ROOT);
        (facts, self.sent.iter().any(|(_, _, m)| matches!(m, ToPeer::Ask { .. })))
    }

    /// Has a mount make a directory. Returns whether the node admitted the command, and whether there was a reply.
    pub(super) fn makes(&mut self, node: NodeId, conn: Conn, session: SessionId, number: u64) -> (bool, bool) {
        self.sent.clear();
        self.says_at(node, conn, ToNode::Commands(vec![Self::mkdir(session, number)]));
        let admitted = self.sent.iter().any(|(from, _, m)| *from == node && matches!(m, ToPeer::Admitted { .. }));
        (admitted, self.told(conn).iter().any(|m| matches!(m, ToMount::Replies(_))))
    }

    pub(super) fn holds(&self, node: NodeId) -> Option<Mode> {
        let row = self.machine(node).tokens(Ino::ROOT, 1).into_iter().next();
        row.filter(|row| row.object == Ino::ROOT)?.held
    }
}

/// When a mount asks for copies of an object, its node requests the token, and answers the next question by itself.
#[test]
fn a_node_answers_for_objects_that_it_holds() {
    let mut cluster = in_a_tree(3);
    let [node, _] = cluster.followers();
    cluster.attach_at(node, A);
    assert_eq!(cluster.look_at(node, A), (0, true), "the leader is asked, and the node wants it for the next time");
    assert_eq!(cluster.holds(node), Some(Mode::Shared));
    assert_eq!(cluster.look_at(node, A), (1, false));
}

#[test]
fn a_change_waits_for_copies_at_other_nodes() {
    let mut cluster = in_a_tree(3);
    let [node, other] = cluster.followers();
    cluster.attach_at(node, A);
    let session = cluster.attach_at(other, B);
    cluster.look_at(node, A);
    assert_eq!(cluster.look_at(node, A), (1, false));
    // The other node holds nothing of the object. So the command travels, and the root takes the copy back.
    assert_eq!(cluster.makes(other, B, session, 1), (false, false));
    let recalled = cluster.told(A).into_iter().any(|m| matches!(m, ToMount::Recall(_)));
    assert!(recalled, "the mount's node asks for it");
    cluster.says_at(node, A, ToNode::Returned(vec![Object::Whole(Ino::ROOT)]));
    assert!(cluster.told(B).iter().any(|m| matches!(m, ToMount::Replies(_))));
    assert_eq!(cluster.holds(node), None);
    // The node leaves the object alone for a while.
    assert_eq!(cluster.look_at(node, A), (0, true));
    assert_eq!(cluster.holds(node), None);
    cluster.pass_with(node, A, 1_200_000);
    cluster.look_at(node, A);
    assert_eq!(cluster.holds(node), Some(Mode::Shared));
}

#[test]
fn a_node_admits_changes_of_objects_that_it_holds() {
    let mut cluster = in_a_tree(3);
    let [node, _] = cluster.followers();
    let session = cluster.attach_at(node, A);
    assert_eq!(cluster.makes(node, A, session, 1), (false, true), "nothing is held: it travels");
    cluster.look_at(node, A);
    // At first the token has to come before the command is sent. The next time, the token is there.
    assert_eq!(cluster.makes(node, A, session, 2), (true, true));
    assert_eq!(cluster.holds(node), Some(Mode::Exclusive));
    assert_eq!(cluster.makes(node, A, session, 3), (true, true));
    let tokens = cluster.sent.iter().filter(|(_, _, m)| matches!(m, ToPeer::Tokens { .. })).count();
    assert_eq!(tokens, 0, "not a word about tokens");
    assert_eq!(cluster.machine(cluster.leader()).status().inodes, 4);
}

/// While one command of a session travels, the later ones travel too.
#[test]
fn a_travelling_command_is_not_overtaken() {
    let mut cluster = in_a_tree(3);
    let [node, _] = cluster.followers();
    let session = cluster.attach_at(node, A);
    assert_eq!(cluster.makes(node, A, session, 1), (false, true));
    cluster.cut.insert(node);
    assert_eq!(cluster.makes(node, A, session, 2), (false, false));
    cluster.cut.clear();
    cluster.look_at(node, A);
    assert_eq!(cluster.makes(node, A, session, 3), (false, false), "the one before is lost: it cannot be the next");
    cluster.says_at(node, A, ToNode::Commands(vec![Cluster::mkdir(session, 2), Cluster::mkdir(session, 3)]));
    cluster.pass(100_000);
    assert_eq!(cluster.machine(cluster.leader()).status().inodes, 4);
}

/// A restarted node does not know what it held. So it gets a seat in a new tree, not its old one.
#[test]
fn a_node_that_was_started_anew_has_a_new_seat() {
    let mut cluster = in_a_tree(3);
    let [node, other] = cluster.followers();
    cluster.attach_at(node, A);
    cluster.look_at(node, A);
    let before = cluster.machine(cluster.leader()).status().tokens.tree;
    cluster.start(node, 3);
    cluster.pass(4_000_000);
    let after = cluster.machine(cluster.leader()).status().tokens.tree;
    assert_eq!((after.0, cluster.parents().len()), (before.0, 2));
    assert!(after.1 > before.1, "{before:?} {after:?}");
    let session = cluster.attach_at(other, B);
    assert!(cluster.makes(other, B, session, 1).1, "nobody is waited for");
}

/// The others wait for a node that is cut off until its lease is over. Commands that it admits afterwards have no
/// effect.
#[test]
fn a_node_that_is_cut_off_loses_what_it_held() {
    let mut cluster = in_a_tree(3);
    let [node, other] = cluster.followers();
    let late = cluster.attach_at(node, A);
    let session = cluster.attach_at(other, B);
    // A mount's first command may have been sent before, by another way. So it travels.
    assert_eq!(cluster.makes(node, A, late, 1), (false, true));
    cluster.look_at(node, A);
    assert_eq!(cluster.makes(node, A, late, 2), (true, true));
    cluster.cut.insert(node);
    let began = cluster.now;
    cluster.sent.clear();
    cluster.says_at(node, A, ToNode::Commands(vec![Cluster::mkdir(late, 3)]));
    let admitted = cluster.sent.iter().find(|(_, _, message)| matches!(message, ToPeer::Admitted { .. })).cloned();
    let (from, to, message) = admitted.expect("the node admits it, and it does not arrive");
    cluster.says_at(other, B, ToNode::Commands(vec![Cluster::mkdir_named(session, 1, "other")]));
    while cluster.machine(cluster.leader()).status().inodes < 4 {
        cluster.pass(TICK_US);
        assert!(cluster.now < began + 3_000_000, "it waits for ever");
    }
    assert!(cluster.now > began + 300_000, "its lease was not over");
    // The node still believes that it holds the root.
    assert_eq!(cluster.holds(node), Some(Mode::Exclusive));
    let (query, cred) = (Query::GetAttr(GetAttr { ino: Ino::ROOT }), Cred::ROOT);
    cluster.told(A);
    cluster.says_at(node, A, ToNode::Ask { id: 2, cred, query, keep: true });
    assert!(cluster.told(A).is_empty(), "it answers nothing any more");
    // The message that was on its way arrives at last.
    cluster.peers.get_mut(&to).unwrap().inbox.push(Input::Peer { from, message });
    cluster.settle();
    cluster.pass(200_000);
    assert_eq!(cluster.machine(to).status().inodes, 4, "of another tree");
    cluster.cut.clear();
    cluster.pass(4_000_000);
    cluster.says_at(node, A, ToNode::Commands(vec![Cluster::mkdir(late, 3)]));
    assert_eq!(cluster.machine(cluster.leader()).status().inodes, 5);
}

/// If mounts of two nodes ask about the same object, and one node is below the other, the leader's side is asked only
/// once.
#[test]
fn a_node_gives_copies_to_those_below_it() {
    let (mut cluster, [leader, between, below]) = in_a_chain();
    cluster.attach_at(below, A);
    cluster.look_at(below, A);
    let over = |sent: &(NodeId, NodeId, ToPeer)| match &sent.2 {
        ToPeer::Tokens { parcel, .. } => parcel.messages.iter().any(|m| matches!(m.say, Say::Copy(_))),
        _ => false,
    };
    let copies: Vec<(NodeId, NodeId)> = cluster.sent.iter().filter(|s| over(s)).map(|(f, t, _)| (*f, *t)).collect();
    assert_eq!(copies, [(leader, between), (between, below)], "only neighbours speak");
    cluster.attach_at(between, B);
    cluster.sent.clear();
    assert_eq!(cluster.look_at(between, B), (1, false), "it has a copy already");
}

#[test]
fn unused_tokens_go_back() {
    let mut cluster = in_a_tree(3);
    let [node, _] = cluster.followers();
    let session = cluster.attach_at(node, A);
    cluster.makes(node, A, session, 1);
    cluster.look_at(node, A);
    cluster.makes(node, A, session, 2);
    assert_eq!(cluster.holds(node), Some(Mode::Exclusive));
    cluster.pass(15_000_000);
    for id in cluster.peers.keys() {
        assert_eq!(cluster.machine(*id).status().tokens.known, 0, "node {id}");
    }
}

#[test]
fn a_listing_that_has_waited_for_tokens_shows_what_was_applied_meanwhile() {
    let mut cluster = in_a_tree(3);
    let ([node, _], leader) = (cluster.followers(), cluster.leader());
    cluster.attach_at(node, A);
    let session = cluster.attach_at(leader, B);
    cluster.renew_at(node, A);
    cluster.no_appends.insert(node);
    cluster.makes(leader, B, session, 1);
    let query = ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 10, attrs: true }.into();
    cluster.says_at(node, A, ToNode::Guess { id: 1, query });
    assert_eq!(cluster.told(A), []);

    cluster.no_appends.clear();
    cluster.attach_at(leader, Conn(33));
    let listed = |message| match message {
        ToMount::Answer { reply: Reply::Done(Answer::Listing { entries, .. }), .. } => Some(entries.len()),
        _ => None,
    };
    assert_eq!(cluster.told(A).into_iter().find_map(listed), Some(1));
}

#[test]
fn a_lookup_waits_for_its_tokens_and_not_for_the_log() {
    let brings_copies = |lags| {
        let mut cluster = in_a_tree(3);
        let ([node, _], leader) = (cluster.followers(), cluster.leader());
        let session = cluster.attach_at(leader, B);
        cluster.makes(leader, B, session, 1);
        cluster.attach_at(node, A);
        if lags {
            cluster.no_appends.insert(node);
            cluster.makes(leader, B, session, 2);
        }
        let name = LookupName::Name(Cluster::mkdir(session, 1).op.names()[0].1.clone());
        let query = Lookup { dir: Ino::ROOT, name }.into();
        cluster.says_at(node, A, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: true });
        let [ToMount::Answer { facts, .. }] = &cluster.told(A)[..] else { panic!("an answer at once") };
        !facts.is_empty()
    };
    assert_eq!([false, true].map(brings_copies), [true, false]);
}

/// A token comes with a log index. A question that comes at the same moment is not answered from an older state.
#[test]
fn a_copy_is_used_when_the_state_has_got_there() {
    let mut cluster = in_a_tree(3);
    let [node, _] = cluster.followers();
    let leader = cluster.leader();
    cluster.attach_at(node, A);
    let session = cluster.attach_at(leader, B);
    cluster.cut.insert(node);
    assert_eq!(cluster.makes(leader, B, session, 1), (false, true));
    cluster.sent.clear();
    let ask = |id| ToNode::Ask { id, cred: Cred::ROOT, query: Query::GetAttr(GetAttr { ino: Ino::ROOT }), keep: true };
    cluster.says_at(node, A, ask(1));
    let of_tokens = |sent: &Vec<(NodeId, NodeId, ToPeer)>, by: NodeId| {
        let found = sent.iter().find(|(from, to, m)| {
            *from == by
                && (*to == leader || *to == node)
                && matches!(m, ToPeer::Tokens { parcel, .. } if parcel.number > 0)
        });
        found.map(|(_, _, message)| message.clone()).expect("a word about tokens")
    };
    let want = of_tokens(&cluster.sent, node);
    cluster.peers.get_mut(&leader).unwrap().inbox.push(Input::Peer { from: node, message: want });
    cluster.settle();
    let copy = of_tokens(&cluster.sent, leader);
    cluster.told(A);
    let inbox = &mut cluster.peers.get_mut(&node).unwrap().inbox;
    inbox.push(Input::Peer { from: leader, message: copy });
    inbox.push(Input::Mount { conn: A, message: ask(2) });
    cluster.settle();
    assert_eq!(cluster.holds(node), Some(Mode::Shared));
    assert!(cluster.told(A).is_empty(), "the node's answer would be stale");
    cluster.cut.clear();
    cluster.pass(200_000);
    assert_eq!(cluster.look_at(node, A), (1, false));
}

/// The root's mounts may have copies of a million objects. Nobody goes through them when a tree begins, and none is
/// forgotten.
#[test]
fn a_new_tree_begins_with_nothing_and_the_roots_mounts_keep_their_copies() {
    let mut cluster = in_a_tree(3);
    let (leader, [node, lost]) = (cluster.leader(), cluster.followers());
    cluster.attach_at(leader, A);
    let session = cluster.attach_at(node, B);
    assert_eq!(cluster.makes(node, B, session, 1), (false, true));
    assert_eq!(cluster.asks_about(leader, A, Ino::ROOT), 1);
    assert_eq!(cluster.holds(leader), Some(Mode::Shared));
    let before = cluster.machine(leader).status().tokens.tree;
    cluster.cut.insert(lost);
    while cluster.machine(leader).status().tokens.tree == before {
        cluster.pass_with(leader, A, 100_000);
    }
    let status = cluster.machine(leader).status();
    assert_eq!((status.tokens.known, status.copies.given_out), (0, 1));
    // A node that wants the object still has to wait for these copies.
    cluster.says_at(node, B, ToNode::Empty);
    cluster.pass_with(leader, A, 300_000);
    cluster.renew_at(node, B);
    for _ in 0..3 {
        cluster.look_at(node, B);
    }
    assert_eq!(cluster.holds(leader), Some(Mode::Shared), "both have it");
    // The first command in a new tree travels.
    let mkdir = Mkdir { dir: Ino(2), name: Name::new(b"new").unwrap(), mode: 0o755 };
    cluster.says_at(node, B, ToNode::Commands(vec![Command { op: mkdir.into(), ..Cluster::mkdir(session, 2) }]));
    assert!(cluster.told(B).iter().any(|m| matches!(m, ToMount::Replies(_))));
    assert_eq!(cluster.makes(node, B, session, 3), (false, false), "it waits for the copy");
    let recalls = |m: &ToMount| matches!(m, ToMount::Recall(objects) if objects.contains(&Object::Whole(Ino::ROOT)));
    assert!(cluster.told(A).iter().any(recalls));
    cluster.says_at(leader, A, ToNode::Returned(vec![Object::Whole(Ino::ROOT)]));
    cluster.pass(200_000);
    assert!(cluster.replies().contains(&3));
}

/// A node may hold a million objects, and does nothing else while it looks at them.
#[test]
fn unused_tokens_go_back_in_steps() {
    let mut cluster = in_a_tree(3);
    let leader = cluster.leader();
    let all = 2 * SWEPT_AT_ONCE as u64 + 5;
    let (now, machine) = (cluster.now, &mut cluster.peers.get_mut(&leader).unwrap().machine);
    assert!((10..10 + all).all(|ino| machine.parts.gate.share(Ino(ino), now)));
    cluster.pass(9_000_000);
    let held = |cluster: &Cluster| cluster.machine(leader).status().tokens.held;
    assert_eq!(held(&cluster), all);
    let mut before = all;
    for _ in 0..200 {
        cluster.pass(TICK_US);
        let now = held(&cluster);
        assert!(before - now <= SWEPT_AT_ONCE as u64, "{} at once", before - now);
        before = now;
    }
    assert_eq!(before, 0);
}

#[test]
fn a_token_can_be_used_before_the_next_heartbeat() {
    let (mut cluster, [leader, _, node]) = in_a_chain();
    let session = cluster.attach_at(leader, B);
    cluster.attach_at(node, A);
    assert!(cluster.makes(leader, B, session, 1).1);
    assert!(cluster.machine(node).status().committed < cluster.machine(leader).status().committed);
    assert_eq!([(); 2].map(|()| cluster.look_at(node, A)), [(0, true), (1, false)]);
}
