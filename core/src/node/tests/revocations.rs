//! Conversations in which a holder loses a directory, while a node that lags has the directory's token.

use super::*;
use crate::meta::ops::{Delegate, GetTerms, Link, Mknod, ReadDir, Rename, RenameHow, Return, Unlink};
use crate::meta::testing::{name, predicted};
use crate::types::{Cookie, Errno, Kind, Object};

const HOLDER: Conn = Conn(51);
const WRITER: Conn = Conn(52);
const READER: Conn = Conn(53);
const DIR: Ino = Ino(2);
const FILE: Ino = Ino(3);

/// The holder and the reader are at the leader, and the writer is at the node that lags.
struct Scene {
    cluster: Cluster,
    leader: NodeId,
    lagging: NodeId,
    sessions: BTreeMap<Conn, (SessionId, u64)>,
}

impl Scene {
    /// The holder has the directory and the file, and nobody has asked for them.
    fn undisturbed() -> Scene {
        let mut cluster = Cluster::delegating();
        cluster.pass(1_000_000);
        let (leader, lagging) = (cluster.leader(), cluster.follower());
        let mounts = [(leader, HOLDER), (lagging, WRITER), (leader, READER)];
        let sessions = mounts.map(|(node, conn)| (conn, (cluster.attach_at(node, conn), 0))).into();
        let mut scene = Scene { cluster, leader, lagging, sessions };
        scene.acts(WRITER, Mkdir { dir: Ino::ROOT, name: name("dir"), mode: 0o755 });
        scene.acts(WRITER, Mknod { dir: Ino::ROOT, name: name("file"), kind: Kind::File, mode: 0o644, rdev: 0 });
        scene.acts(HOLDER, Delegate { inos: vec![DIR, FILE] });
        scene.cluster.pass(2_000_000);
        scene
    }

    /// The holder has given the file a name in the directory, which the lagging node does not know.
    fn new() -> Scene {
        let mut scene = Scene::undisturbed();
        let (leader, lagging) = (scene.leader, scene.lagging);
        // The node has one of the rename's tokens, so it fetches the other one.
        scene.cluster.renew_at(lagging, WRITER);
        scene.cluster.look_at(lagging, WRITER);
        let how = RenameHow::Replace;
        scene.acts(WRITER, Rename { dir: DIR, name: name("a"), new_dir: Ino::ROOT, new_name: name("b"), how });
        assert_eq!(scene.cluster.machine(lagging).status().tokens.held, 2);

        scene.cluster.no_appends.insert(lagging);
        let link = Link { ino: FILE, dir: DIR, name: name("link") };
        let link = predicted(&*scene.cluster.machine(leader).here.state.read(), link, at(scene.cluster.now).real);
        scene.acts(HOLDER, link);
        scene.acts(HOLDER, Return { dirs: Vec::new(), others: vec![FILE] });
        scene
    }

    fn acts(&mut self, conn: Conn, op: impl Into<Op>) {
        let (session, number) = self.sessions.get_mut(&conn).unwrap();
        *number += 1;
        let command = Command { op: op.into(), ..Cluster::mkdir(*session, *number) };
        let node = if conn == WRITER { self.lagging } else { self.leader };
        self.cluster.says_at(node, conn, ToNode::Commands(vec![command]));
        self.cluster.pass(TICK_US);
    }

    /// The holder is silent, and the reader waits for the directory.
    fn holder_is_awaited(&mut self) {
        for (conn, query) in [(HOLDER, GetTerms {}.into()), (READER, GetAttr { ino: DIR }.into())] {
            self.cluster.says_at(self.leader, conn, ToNode::Ask { id: 2, cred: Cred::ROOT, query, keep: false });
        }
        self.cluster.pass(2_900_000);
    }

    fn is_delegated(&self) -> bool {
        self.cluster.machine(self.leader).here.state.holder(DIR).is_some()
    }

    fn has_link(&self) -> bool {
        self.cluster.machine(self.leader).here.state.read().find_entry(DIR, &name("link")).unwrap().is_some()
    }

    fn removal_waits_for_the_readers_copy(&mut self) {
        assert!(!self.is_delegated());
        self.cluster.says_at(self.leader, READER, ToNode::Empty);
        assert!(self.cluster.renew_at(self.leader, READER));
        assert_eq!(self.cluster.asks_about(self.leader, READER, FILE), 1);
        self.acts(WRITER, Unlink { dir: DIR, name: name("link") });
        assert!(self.has_link(), "the name is gone, and the reader's copy still counts it");
        assert!(self.cluster.told(READER).contains(&ToMount::Recall(vec![Object::Whole(FILE)])));
    }
}

#[test]
fn a_lagging_node_admits_nothing_by_the_old_names_of_a_silent_holder() {
    let mut scene = Scene::new();
    scene.holder_is_awaited();
    scene.removal_waits_for_the_readers_copy();
}

#[test]
fn a_lagging_node_admits_nothing_by_the_old_names_of_a_session_that_is_over() {
    let mut scene = Scene::new();
    scene.cluster.says_at(scene.leader, HOLDER, ToNode::Goodbye);
    scene.cluster.pass(2_500_000);
    scene.removal_waits_for_the_readers_copy();
}

#[test]
fn a_guess_takes_nothing_from_a_silent_holder() {
    let Scene { mut cluster, leader, lagging, .. } = Scene::undisturbed();
    cluster.says_at(leader, HOLDER, ToNode::Ask { id: 2, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
    for (node, conn) in [(leader, READER), (lagging, WRITER)] {
        let query = ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 10, attrs: true }.into();
        cluster.says_at(node, conn, ToNode::Guess { id: 3, query });
        let refusal = ToMount::Answer { id: 3, reply: Reply::Failed(Errno::EAGAIN), facts: Vec::new() };
        assert!(cluster.told(conn).contains(&refusal));
    }
    cluster.pass(2_900_000);
    assert!(cluster.machine(leader).here.state.holder(DIR).is_some());
    assert!(!cluster.told(HOLDER).iter().any(|message| matches!(message, ToMount::Reclaim(_))));
}

#[test]
fn a_revocation_waits_for_a_command_that_was_admitted_by_an_old_name() {
    let mut scene = Scene::new();
    scene.acts(WRITER, Unlink { dir: DIR, name: name("link") });
    scene.holder_is_awaited();
    assert!(scene.is_delegated(), "for all that the leader knows, the command may still be on its way");
    scene.cluster.no_appends.clear();
    scene.cluster.pass(500_000);
    assert!(!scene.is_delegated() && scene.has_link());
}
