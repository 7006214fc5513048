//! Conversations between a leader and mounts about copies.

use super::*;
use crate::meta::ops::Delegate;
use crate::protocol::NEWEST;
use crate::types::Object;

const A: Conn = Conn(21);
const B: Conn = Conn(22);
const WHOLE_ROOT: Object = Object::Whole(Ino::ROOT);

impl Cluster {
    /// Forms a cluster of the newest version.
    pub(super) fn delegating() -> Cluster {
        Cluster::of_version(NEWEST)
    }

    pub(super) fn of_version(newest: u32) -> Cluster {
        let mut cluster = Cluster::new(0);
        for id in (1..=3).map(NodeId) {
            cluster.builds.insert(id, Speaks { newest, ..FIRST_BUILD });
            cluster.start(id, 3);
        }
        cluster.pass(3_000_000);
        cluster
    }

    fn says(&mut self, conn: Conn, message: ToNode) {
        let leader = self.leader();
        self.peers.get_mut(&leader).unwrap().inbox.push(Input::Mount { conn, message });
        self.settle();
    }

    /// Returns what this mount was told since the last call.
    fn heard(&mut self, by: Conn) -> Vec<ToMount> {
        let (told, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.mounts).into_iter().partition(|m| m.1 == by);
        self.mounts = rest;
        told.into_iter().map(|(_, _, message)| message).collect()
    }

    /// Connects a mount to the leader. The mount has a session, has reported that it has no copies, and has a lease.
    fn attach(&mut self, conn: Conn) -> SessionId {
        let nonce = conn.0;
        self.says(conn, ToNode::Hello { session: None, client: format!("host{nonce}:/mnt"), nonce, link: 1 });
        self.pass(200_000);
        let welcome = |m: &ToMount| if let ToMount::Welcome { session, .. } = m { Some(*session) } else { None };
        let session = self.heard(conn).iter().find_map(welcome).expect("a welcome");
        self.says(conn, ToNode::Empty);
        self.renew(conn).expect("a lease");
        session
    }

    fn renew(&mut self, conn: Conn) -> Option<u64> {
        self.says(conn, ToNode::Renew { sent: 7 });
        let lease = |m: ToMount| if let ToMount::Lease { sent: 7, lasts, .. } = m { Some(lasts) } else { None };
        self.heard(conn).into_iter().find_map(lease)
    }

    /// Asks for the root's attributes and for copies. Returns those that came.
    fn look(&mut self, conn: Conn) -> Vec<Object> {
        let query = Query::GetAttr(GetAttr { ino: Ino::ROOT });
        self.says(conn, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: true });
        let facts = |m| if let ToMount::Answer { facts, .. } = m { Some(facts) } else { None };
        let facts = self.heard(conn).into_iter().find_map(facts).expect("an answer");
        facts.into_iter().map(|fact| fact.object).collect()
    }

    fn recalled(&mut self, conn: Conn) -> Vec<Object> {
        let recall = |m| if let ToMount::Recall(objects) = m { objects } else { Vec::new() };
        self.heard(conn).into_iter().flat_map(recall).collect()
    }

    fn has_reply(&mut self, conn: Conn) -> bool {
        self.heard(conn).iter().any(|m| matches!(m, ToMount::Replies(_)))
    }
}

#[test]
fn a_change_waits_until_the_copies_are_back() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    assert_eq!(cluster.look(A), [WHOLE_ROOT]);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.pass(100_000);
    assert_eq!((cluster.recalled(A), cluster.has_reply(B)), (vec![WHOLE_ROOT], false));
    // Questions do not wait, and get no copies of objects that are about to change.
    assert_eq!(cluster.look(A), []);
    assert_eq!(cluster.look(B), []);
    cluster.says(A, ToNode::Returned(vec![WHOLE_ROOT]));
    assert!(cluster.has_reply(B));
    // For a while, they get no copies of objects that have just changed either.
    assert_eq!(cluster.look(A), []);
    for _ in 0..12 {
        cluster.pass(100_000);
        cluster.renew(A);
    }
    assert_eq!(cluster.look(A), [WHOLE_ROOT]);
}

#[test]
fn a_mount_is_asked_for_its_own_copies_too_but_for_its_names() {
    let mut cluster = Cluster::formed();
    let session = cluster.attach(A);
    let name = Name::new(b"d1").unwrap();
    let lookup = crate::meta::ops::LookupName::Name(name.clone());
    let query = Query::Lookup(crate::meta::ops::Lookup { dir: Ino::ROOT, name: lookup });
    cluster.says(A, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: true });
    cluster.look(A);
    cluster.says(A, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    assert_eq!(cluster.recalled(A), [WHOLE_ROOT], "not the name, nor who may search the root");
    cluster.says(A, ToNode::Returned(vec![WHOLE_ROOT]));
    assert!(cluster.has_reply(A));
    let kept = cluster.machine(cluster.leader()).copies(None, 10);
    let kept: Vec<Object> = kept.into_iter().map(|row| row.object).collect();
    let [new, root] = [Ino(2), Ino::ROOT];
    let names = Object::Entry(root, name);
    assert_eq!(kept, [Object::Whole(new), Object::Rights(root), Object::Rights(new), names], "and what is new");
}

#[test]
fn copies_of_changed_objects_come_before_the_reply() {
    let mut cluster = Cluster::formed();
    let (session, other) = (cluster.attach(A), cluster.attach(B));
    cluster.says(A, ToNode::Commands(vec![Cluster::mkdir(session, 1), Cluster::mkdir(session, 2)]));
    let heard = cluster.heard(A);
    let [ToMount::Copies(left), ToMount::Replies(replies)] = &heard[..] else { panic!("{heard:?}") };
    assert_eq!(replies.iter().map(|(number, _)| *number).collect::<Vec<_>>(), [1, 2]);
    let objects = |at: usize| left[at].1.iter().map(|fact| fact.object.clone()).collect::<Vec<_>>();
    let of = |ino| [Object::Rights(ino), Object::Whole(ino)];
    let name = |text: &str| Object::Entry(Ino::ROOT, Name::new(text.as_bytes()).unwrap());
    assert_eq!((left[0].0, objects(0)), (1, [&[name("d1")][..], &of(Ino::ROOT), &of(Ino(2))].concat()));
    assert_eq!((left[1].0, objects(1)), (2, [&[name("d2")][..], &of(Ino::ROOT), &of(Ino(3))].concat()));
    // They are copies like all others.
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(other, 1)]));
    assert_eq!(cluster.recalled(A), [WHOLE_ROOT, Object::Whole(Ino(2)), name("d1")]);
}

#[test]
fn a_directorys_attributes_are_given_out_again_soon_where_they_come_back_soon() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    cluster.look(A);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    cluster.says(A, ToNode::Returned(vec![WHOLE_ROOT]));
    assert_eq!(cluster.look(A), []);
    cluster.pass(50_000);
    assert_eq!(cluster.look(A), [WHOLE_ROOT]);
}

#[test]
fn a_change_waits_for_a_silent_mount_until_its_lease_is_over() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    cluster.look(A);
    let began = cluster.now;
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    while !cluster.has_reply(B) {
        cluster.pass(TICK_US);
        assert!(cluster.now < began + 2_000_000, "it waits for ever");
    }
    let waited = cluster.now - began;
    assert!((LEASE_US / 2..=LEASE_US + 2 * TICK_US).contains(&waited), "{waited} us");
    // The mount gets no lease before it has reported that it has no copies.
    assert_eq!(cluster.renew(A), None);
    cluster.pass(1_500_000);
    assert_eq!(cluster.look(A), []);
    cluster.says(A, ToNode::Empty);
    assert!(cluster.renew(A).is_some());
    assert_eq!(cluster.look(A), [WHOLE_ROOT]);
}

#[test]
fn a_copy_given_back_before_the_recall_came_does_not_answer_the_recall() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    cluster.look(A);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    assert_eq!(cluster.recalled(A), [WHOLE_ROOT]);
    // The mount sent this before the recall had come.
    cluster.says(A, ToNode::GaveBack(vec![WHOLE_ROOT]));
    assert!(!cluster.has_reply(B), "only Returned shows that the kernel has forgotten");
    cluster.says(A, ToNode::Returned(vec![WHOLE_ROOT]));
    assert!(cluster.has_reply(B));
}

#[test]
fn waiting_commands_end_with_their_session() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    cluster.look(A);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1), Cluster::mkdir(session, 2)]));
    cluster.says(B, ToNode::Goodbye);
    cluster.pass(100_000);
    cluster.says(A, ToNode::Returned(vec![WHOLE_ROOT]));
    let status = cluster.machine(cluster.leader()).status();
    assert_eq!((status.copies.waiting, status.inodes), (0, 1));
    for _ in 0..12 {
        cluster.pass(100_000);
        cluster.renew(A);
    }
    assert_eq!(cluster.look(A), [WHOLE_ROOT], "nothing is about to change it");
}

/// The leader is cut off and another node leads. No mount uses the old leader's copies any more, so nobody waits for
/// them.
#[test]
fn a_new_leader_waits_for_no_copies_of_the_old_one() {
    let mut cluster = Cluster::formed();
    cluster.attach(A);
    cluster.look(A);
    let old = cluster.leader();
    let given_until = cluster.now + LEASE_US;
    cluster.cut.insert(old);
    while cluster.peers.iter().filter(|(id, p)| **id != old && p.machine.leads()).count() == 0 {
        cluster.pass(TICK_US);
    }
    assert!(cluster.now > given_until, "a new node leads while the old leader's copies are valid");
    let session = cluster.attach(B);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    assert!(cluster.has_reply(B));
}

/// The report about a mount whose kernel does not let go of a copy.
#[test]
fn the_mount_that_keeps_a_command_waiting_is_reported() {
    let mut cluster = Cluster::formed();
    let (_, session) = (cluster.attach(A), cluster.attach(B));
    cluster.look(A);
    cluster.says(B, ToNode::Commands(vec![Cluster::mkdir(session, 1)]));
    for _ in 0..30 {
        cluster.pass(100_000);
        cluster.renew(A);
    }
    let kept = |waits| cluster.machine(cluster.leader()).kept(waits, 9);
    let (mount, keeper) = ("host22:/mnt".into(), "host21:/mnt".into());
    let long = Kept { command: "Mkdir", object: WHOLE_ROOT, mount, waits: 3_000_000, keeper, asked_back: 3_000_000 };
    assert_eq!(kept(2_000_000..7_000_000), [long]);
    assert_eq!((kept(0..2_000_000), kept(4_000_000..9_000_000)), (vec![], vec![]));
}

#[test]
fn a_delegation_recalls_only_the_copies_of_other_mounts() {
    let mut cluster = Cluster::delegating();
    let (session, _) = (cluster.attach(A), cluster.attach(B));
    assert_eq!([cluster.look(A), cluster.look(B)], [[WHOLE_ROOT], [WHOLE_ROOT]]);
    let op = Delegate { inos: vec![Ino::ROOT] }.into();
    cluster.says(A, ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, 1) }]));
    assert_eq!([cluster.recalled(A), cluster.recalled(B)], [vec![], vec![WHOLE_ROOT]]);
}

#[test]
fn a_mount_cannot_hand_over_copies_of_objects_that_it_does_not_hold() {
    let mut cluster = Cluster::delegating();
    cluster.attach(A);
    cluster.says(A, ToNode::Keep { id: 3, objects: vec![WHOLE_ROOT] });
    assert_eq!(cluster.heard(A), [ToMount::Kept { id: 3, objects: Vec::new() }]);
}
