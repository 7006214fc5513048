//! Conversations about delegations in which a follower has tokens.

mod changes;

use super::*;
use crate::meta::ops::{
    BreakLocks, Delegate, GetTerms, GiveWay, Lookup, LookupName, Mknod, ReadDir, Rename, RenameHow, Reserve, Return,
    SetAttr, Unlink,
};
use crate::meta::testing::{SET_NOTHING, name};
use crate::meta::{Answer, Op, Store};
use crate::types::{Cookie, Kind, Object};

const A: Conn = Conn(51);
const B: Conn = Conn(52);
const DIR: Ino = Ino(2);
const FILES: [Ino; 3] = [Ino(3), Ino(4), Ino(5)];

/// Returns a follower, and the session of its mount, whose four commands have made a directory with files.
fn with_files() -> (Cluster, NodeId, SessionId) {
    let mut cluster = Cluster::delegating();
    cluster.pass(1_000_000);
    let [node, _] = cluster.followers();
    let session = cluster.attach_at(node, A);
    cluster.makes(node, A, session, 1);
    for (number, name) in (2..).zip([b"a", b"b", b"c"]) {
        let op = Mknod { dir: DIR, name: Name::new(name).unwrap(), kind: Kind::File, mode: 0o644, rdev: 0 }.into();
        cluster.says_at(node, A, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, number) }]));
    }
    cluster.pass_with(node, A, 200_000);
    (cluster, node, session)
}

fn delegate(inos: &[Ino], session: SessionId, number: u64) -> ToNode {
    ToNode::Commands(vec![Command { op: Delegate { inos: inos.to_vec() }.into(), ..Cluster::mkdir(session, number) }])
}

fn listing() -> Query {
    ReadDir { ino: DIR, after: Cookie(0), max: 10, attrs: true }.into()
}

/// Returns the objects of which the answer to a message brings copies.
fn lent(cluster: &mut Cluster, node: NodeId, conn: Conn, message: ToNode) -> BTreeSet<Ino> {
    cluster.says_at(node, conn, message);
    let facts = |message| if let ToMount::Answer { facts, .. } = message { Some(facts) } else { None };
    let facts = cluster.told(conn).into_iter().find_map(facts).expect("an answer");
    facts.iter().flat_map(|fact| fact.objects()).map(|object| object.ino()).collect()
}

#[test]
fn only_a_guess_of_the_holder_brings_the_files_of_a_delegated_directory() {
    let (mut cluster, node, session) = with_files();
    cluster.attach_at(node, B);
    cluster.says_at(node, A, delegate(&[DIR, FILES[0]], session, 5));
    cluster.pass_with(node, A, 200_000);
    let guess = || ToNode::Guess { id: 1, query: listing() };
    assert_eq!(lent(&mut cluster, node, B, guess()), [].into());
    assert_eq!(lent(&mut cluster, node, A, guess()), [FILES[1], FILES[2]].into());
    let question = ToNode::Ask { id: 2, cred: Cred::ROOT, query: listing(), keep: true };
    assert_eq!(lent(&mut cluster, node, A, question), [].into(), "only the leader is sure to have all names");
}

#[test]
fn the_lookup_of_an_unused_number_fails_after_a_while_and_takes_nothing_from_its_holder() {
    let (mut cluster, node, session) = with_files();
    let (leader, unused) = (cluster.leader(), Ino(100));
    cluster.attach_at(leader, B);
    cluster.says_at(node, A, ToNode::Commands(vec![Command { op: Reserve {}.into(), ..Cluster::mkdir(session, 5) }]));
    cluster.says_at(node, A, ToNode::Ask { id: 1, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
    cluster.pass(200_000);
    let query = Lookup { dir: unused, name: LookupName::Dot }.into();
    cluster.says_at(leader, B, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: false });
    let stale = ToMount::Answer { id: 1, reply: Reply::Failed(Errno::ESTALE), facts: Vec::new() };
    let has_failed_after = |us| {
        cluster.pass(us);
        cluster.told(B).contains(&stale)
    };
    assert_eq!([1_000_000, 3_000_000].map(has_failed_after), [false, true]);
    assert_eq!(cluster.machine(leader).here.state.holder(unused), Some(session));
}

#[test]
fn a_request_for_many_delegations_recalls_all_copies_at_once() {
    let (mut cluster, node, _) = with_files();
    let leader = cluster.leader();
    let other = cluster.attach_at(leader, B);
    cluster.renew_at(node, A);
    assert_eq!(lent(&mut cluster, node, A, ToNode::Guess { id: 1, query: listing() }).len(), 4);
    cluster.says_at(leader, B, delegate(&FILES, other, 1));
    let objects = |message| if let ToMount::Recall(objects) = message { objects } else { Vec::new() };
    let recalled = Vec::from_iter(cluster.told(A).into_iter().flat_map(objects));
    assert!(FILES.iter().all(|file| recalled.contains(&Object::Whole(*file))), "{recalled:?}");
    assert_eq!(cluster.told(B), []);
    cluster.says_at(node, A, ToNode::Returned(recalled));
    assert!(cluster.told(B).iter().any(|message| matches!(message, ToMount::Replies(_))));
}

#[test]
fn a_command_gives_way_to_a_return_for_which_another_mount_waits() {
    let chmod = SetAttr { ino: FILES[1], mode: Some(0o600), ..SET_NOTHING }.into();
    for op in [Delegate { inos: FILES[1..].to_vec() }.into(), chmod, Unlink { dir: DIR, name: name("b") }.into()] {
        [true, false].into_iter().for_each(|at_leader| gives_way(&op, at_leader));
    }
}

fn gives_way(op: &Op, at_leader: bool) {
    let (mut cluster, node, _) = with_files();
    let at = if at_leader { cluster.leader() } else { node };
    let holder = cluster.attach_at(at, B);
    let command = |op, number| ToNode::Commands(vec![Command { op, ..Cluster::mkdir(holder, number) }]);
    cluster.says_at(at, B, delegate(&FILES[..1], holder, 1));
    cluster.pass_with(node, A, 200_000);
    assert_eq!([(); 2].map(|()| cluster.asks_about(node, A, FILES[1])), [0, 1]);
    cluster.says_at(at, B, ToNode::Ask { id: 1, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
    cluster.told(B);
    cluster.says_at(at, B, command(op.clone(), 2));
    cluster.says_at(at, B, command(Return { dirs: Vec::new(), others: vec![Ino(99)] }.into(), 3));
    cluster.pass(TICK_US);
    assert_eq!(cluster.told(B), [], "the command waits for the copy");

    let query = GetAttr { ino: FILES[0] }.into();
    cluster.says_at(node, A, ToNode::Ask { id: 9, cred: Cred::ROOT, query, keep: false });
    if op.delegates().is_none() {
        assert_eq!(cluster.told(B), [ToMount::Reclaim(vec![FILES[0]])], "nobody waits for the first return");
    }
    cluster.says_at(at, B, command(Return { dirs: Vec::new(), others: vec![FILES[0]] }.into(), 4));
    cluster.pass(TICK_US);
    assert!(cluster.told(A).iter().any(|message| matches!(message, ToMount::Answer { id: 9, .. })), "{op:?} at {at}");
    let replies = |message| if let ToMount::Replies(replies) = message { replies } else { Vec::new() };
    assert_eq!(cluster.told(B).into_iter().flat_map(replies).next(), Some((2, Reply::Done(Answer::Unfinished))));
    assert_eq!(FILES.map(|file| cluster.machine(at).here.state.holder(file)), [None; 3]);
}

/// The mount has moved to the leader, and has sent its command to both nodes.
#[test]
fn a_command_that_waits_at_the_leader_gives_way_if_it_did_at_another_node() {
    let (mut cluster, node, _) = with_files();
    let leader = cluster.leader();
    let session = cluster.attach_at(leader, B);
    let command = |op: Op| vec![Command { op, ..Cluster::mkdir(session, 1) }];
    cluster.pass_with(node, A, 200_000);
    assert_eq!([(); 2].map(|()| cluster.asks_about(node, A, FILES[1])), [0, 1]);
    cluster.told(B);
    let chmod = SetAttr { ino: FILES[1], mode: Some(0o600), ..SET_NOTHING };
    cluster.says_at(leader, B, ToNode::Commands(command(chmod.into())));
    assert_eq!(cluster.told(B), [], "the command waits for the copy");

    let tree = cluster.machine(leader).parts.gate.tree().id;
    let message = ToPeer::Admitted { tree, commands: command(GiveWay {}.into()) };
    cluster.peers.get_mut(&leader).unwrap().inbox.push(Input::Peer { from: node, message });
    cluster.settle();
    assert_eq!(cluster.told(B), [ToMount::Replies(vec![(1, Reply::Done(Answer::Unfinished))])]);
}

#[test]
fn a_mount_that_sends_the_empty_command_of_nodes_loses_its_session() {
    let (mut cluster, node, session) = with_files();
    cluster.says_at(node, A, ToNode::Commands(vec![Command { op: GiveWay {}.into(), ..Cluster::mkdir(session, 5) }]));
    cluster.pass(2 * TICK_US);
    assert!(!cluster.machine(node).here.state.sessions().contains_key(&session));
}

/// A far mount removes a file while a mount at the leader keeps asking for the file and its directory.
#[test]
fn a_refused_command_has_its_turn_before_its_objects_are_delegated_again() {
    for is_repeated in [true, false] {
        let (mut cluster, node, far) = with_files();
        let leader = cluster.leader();
        let (holder, mut numbers) = (cluster.attach_at(leader, B), 1..);
        let mut holds_after = |cluster: &mut Cluster, op: Op| {
            let command = Command { op, ..Cluster::mkdir(holder, numbers.next().unwrap()) };
            cluster.says_at(leader, B, ToNode::Commands(vec![command]));
            cluster.pass_with(node, A, 200_000);
            [DIR, FILES[0]].map(|ino| cluster.machine(leader).here.state.holder(ino).is_some())
        };
        let take = |ino| Op::from(Delegate { inos: vec![ino] });
        let unlink = |cluster: &mut Cluster, file, number| {
            let op = Unlink { dir: DIR, name: name(file) }.into();
            cluster.says_at(node, A, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(far, number) }]));
            cluster.pass_with(node, A, 200_000);
        };
        cluster.says_at(node, A, ToNode::Empty);
        assert_eq!(holds_after(&mut cluster, Delegate { inos: vec![DIR, FILES[0]] }.into()), [true; 2]);
        cluster.says_at(leader, B, ToNode::Ask { id: 1, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
        unlink(&mut cluster, "a", 5);
        let reclaimed = |message| if let ToMount::Reclaim(inos) = message { inos } else { Vec::new() };
        assert_eq!(BTreeSet::from_iter(cluster.told(B).into_iter().flat_map(reclaimed)), [DIR, FILES[0]].into());
        holds_after(&mut cluster, Return { dirs: vec![DIR], others: vec![FILES[0]] }.into());
        // Neither another change in the directory nor a request for an object ends the claim.
        unlink(&mut cluster, "b", 6);
        let own_request = Command { op: take(FILES[0]), ..Cluster::mkdir(far, 7) };
        let own_return =
            Command { op: Return { dirs: Vec::new(), others: vec![FILES[0]] }.into(), ..Cluster::mkdir(far, 8) };
        cluster.says_at(node, A, ToNode::Commands(vec![own_request, own_return]));
        cluster.pass_with(node, A, 200_000);
        assert_eq!([DIR, FILES[0]].map(|ino| holds_after(&mut cluster, take(ino))), [[false; 2]; 2]);

        if is_repeated {
            unlink(&mut cluster, "a", 9);
        } else {
            cluster.pass_with(node, A, 3_000_000);
        }
        cluster.says_at(node, A, ToNode::Empty);
        assert_eq!(holds_after(&mut cluster, take(DIR)), [true, false]);
    }
}

#[test]
fn a_command_keeps_the_token_of_its_directory_if_it_finds_a_newer_file_there() {
    let (mut cluster, node, far) = with_files();
    let leader = cluster.leader();
    let near = cluster.attach_at(leader, B);
    let command = |op: Op, session, number| ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, number) }]);
    assert_eq!([(); 2].map(|()| cluster.asks_about(node, A, FILES[0])), [0, 1]);
    cluster.says_at(node, A, ToNode::Empty);
    cluster.no_appends.insert(node);
    let make = Mknod { dir: DIR, name: name("x"), kind: Kind::File, mode: 0o644, rdev: 0 };
    cluster.says_at(leader, B, command(make.into(), near, 1));
    cluster.says_at(leader, B, ToNode::Empty);
    let rename = Rename { dir: DIR, name: name("a"), new_dir: DIR, new_name: name("x"), how: RenameHow::Replace };
    cluster.says_at(node, A, command(rename.into(), far, 5));
    cluster.says_at(leader, B, command(Unlink { dir: DIR, name: name("x") }.into(), near, 2));
    cluster.no_appends.clear();
    // A new entry makes the leader send the missing ones.
    cluster.attach_at(leader, Conn(53));
    cluster.pass(2_000_000);
    let found = ["a", "x"].map(|file| cluster.machine(leader).here.state.read().find_entry(DIR, &name(file)).unwrap());
    assert_eq!(found, [None, None], "the rename came first");
}

#[test]
fn a_follower_asks_for_the_tokens_of_all_waiting_commands_at_once() {
    let (mut cluster, node, session) = with_files();
    FILES.iter().for_each(|file| assert_eq!([(); 2].map(|()| cluster.asks_about(node, A, *file)), [0, 1]));
    cluster.cut.insert(node);
    cluster.sent.clear();
    let rename = Rename { dir: DIR, name: name("a"), new_dir: DIR, new_name: name("b"), how: RenameHow::Replace };
    let chmod = SetAttr { ino: FILES[2], mode: Some(0o600), ..SET_NOTHING };
    let commands = [rename.into(), chmod.into()].into_iter().zip(5..);
    let commands = commands.map(|(op, number)| Command { op, ..Cluster::mkdir(session, number) });
    cluster.says_at(node, A, ToNode::Commands(commands.collect()));
    let about = |(_, _, message): &(_, _, ToPeer)| match message {
        ToPeer::Tokens { parcel, .. } => parcel.messages.iter().map(|message| message.object).collect(),
        _ => Vec::new(),
    };
    let wanted = BTreeSet::from_iter(cluster.sent.iter().flat_map(about));
    assert!(wanted.is_superset(&FILES.into()), "{wanted:?}");
}

#[test]
fn a_file_is_not_delegated_again_while_an_order_to_break_its_locks_may_be_repeated() {
    let (mut cluster, node, _) = with_files();
    let leader = cluster.leader();
    let holder = cluster.attach_at(leader, B);
    let is_held_after = |cluster: &mut Cluster, op: Op, number| {
        cluster.says_at(leader, B, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(holder, number) }]));
        cluster.pass_with(node, A, 200_000);
        cluster.machine(leader).here.state.holder(FILES[0]).is_some()
    };
    let take = || Delegate { inos: vec![FILES[0]] }.into();
    cluster.says_at(node, A, ToNode::Empty);
    assert!(is_held_after(&mut cluster, take(), 1));
    let order = BreakLocks { ino: FILES[0], session: None, request: 1 };
    cluster.peers.get_mut(&leader).unwrap().inbox.push(Input::BreakLocks(order));
    cluster.settle();
    is_held_after(&mut cluster, Return { dirs: Vec::new(), others: vec![FILES[0]] }.into(), 2);
    assert!(!is_held_after(&mut cluster, take(), 3));
    cluster.pass_with(node, A, 3_000_000);
    assert!(is_held_after(&mut cluster, take(), 4));
}

#[test]
fn no_file_of_a_directory_is_delegated_while_a_listing_of_it_waits() {
    let (mut cluster, node, _) = with_files();
    let leader = cluster.leader();
    let holder = cluster.attach_at(leader, B);
    let held_after = |cluster: &mut Cluster, op: Op, number| {
        cluster.says_at(leader, B, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(holder, number) }]));
        cluster.pass_with(node, A, 200_000);
        FILES.map(|file| cluster.machine(leader).here.state.holder(file).is_some())
    };
    let take = |file: usize| Op::from(Delegate { inos: vec![FILES[file]] });
    cluster.says_at(node, A, ToNode::Empty);
    assert_eq!(held_after(&mut cluster, take(0), 1), [true, false, false]);
    cluster.says_at(node, A, ToNode::Ask { id: 9, cred: Cred::ROOT, query: listing(), keep: false });
    assert_eq!(held_after(&mut cluster, take(1), 2), [true, false, false]);
    held_after(&mut cluster, Return { dirs: Vec::new(), others: vec![FILES[0]] }.into(), 3);
    assert_eq!(held_after(&mut cluster, take(1), 4), [false, true, false]);
}
