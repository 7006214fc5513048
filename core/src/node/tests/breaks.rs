//! How mounts hear that a lock has come to them, or that an operator has broken one.

use super::*;
use crate::meta::locks::{FileLock, LockKind};
use crate::meta::ops::{BreakLocks, ForgetBroken, Lock, SetAttr, Unlock};
use crate::meta::testing::SET_NOTHING;
use crate::types::Errno;
use std::assert_matches;

const A: Conn = Conn(31);
const ORDER: BreakLocks = BreakLocks { ino: Ino::ROOT, session: None, request: 77 };

fn lock() -> Op {
    let (ino, owner, kind, pid, start, end) = (Ino::ROOT, 1, LockKind::Process, 7, 0, u64::MAX);
    Lock { ino, owner, kind, pid, start, end, exclusive: true, ticket: None }.into()
}

impl Cluster {
    fn give(&mut self, node: NodeId, input: Input) {
        self.peers.get_mut(&node).unwrap().inbox.push(input);
        self.settle();
    }

    fn join(&mut self, node: NodeId, session: Option<SessionId>) -> SessionId {
        self.mounts.clear();
        let message = ToNode::Hello { session, client: "a:/mnt".into(), nonce: 31, link: 1 };
        self.give(node, Input::Mount { conn: A, message });
        self.pass(400_000);
        let welcome = |(_, _, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Welcome { session, .. } => Some(*session),
            _ => None,
        };
        self.mounts.iter().find_map(welcome).expect("a welcome")
    }

    /// Sends a command, and returns its reply.
    fn reply_to(&mut self, node: NodeId, session: SessionId, number: u64, op: Op) -> Reply {
        self.mounts.clear();
        let command = Command { session, number, acked: 0, cred: Cred::ROOT, op };
        self.give(node, Input::Mount { conn: A, message: ToNode::Commands(vec![command]) });
        self.pass(200_000);
        let replies = |(_, _, m): &(NodeId, Conn, ToMount)| match m {
            ToMount::Replies(replies) => replies.clone(),
            _ => Vec::new(),
        };
        let all: Vec<(u64, Reply)> = self.mounts.iter().flat_map(replies).collect();
        all.into_iter().find(|(n, _)| *n == number).expect("a reply").1
    }

    fn told_of_broken(&self) -> usize {
        let broken = |m: &ToMount| *m == ToMount::LocksBroken { ino: Ino::ROOT };
        self.mounts.iter().filter(|(_, conn, m)| *conn == A && broken(m)).count()
    }

    /// Returns the locks that an order broke, as reported by each node that applied it.
    fn broke(&mut self) -> Vec<Vec<FileLock>> {
        let locks = |reply| if let Reply::Done(Answer::Broken(locks)) = reply { locks } else { panic!("{reply:?}") };
        std::mem::take(&mut self.broke).into_iter().map(|(_, _, reply)| locks(reply)).collect()
    }
}

#[test]
fn the_holder_of_a_broken_lock_is_told_on_every_node_until_it_has_closed_the_file() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.join(follower, None);
    assert_eq!(cluster.reply_to(follower, session, 1, lock()), Reply::Done(Answer::Done));
    cluster.mounts.clear();
    cluster.give(leader, Input::BreakLocks(ORDER));
    cluster.pass(200_000);
    assert_eq!(cluster.told_of_broken(), 1);
    let broke = cluster.broke();
    assert!(broke.len() == 3 && broke.iter().all(|locks| *locks == broke[0] && locks.len() == 1), "{broke:?}");
    // The new lock is refused, whether or not the mount has heard that the old one was broken.
    assert_eq!(cluster.reply_to(follower, session, 2, lock()), Reply::Failed(Errno::EIO));
    cluster.give(follower, Input::MountLost(A));
    assert_eq!(cluster.join(leader, Some(session)), session);
    assert_eq!(cluster.told_of_broken(), 1, "the news may have been lost with the stream");
    let done = ForgetBroken { ino: Ino::ROOT };
    assert_eq!(cluster.reply_to(leader, session, 3, done.into()), Reply::Done(Answer::Done));
    assert_eq!(cluster.reply_to(leader, session, 4, lock()), Reply::Done(Answer::Done));
    cluster.give(leader, Input::MountLost(A));
    cluster.join(follower, Some(session));
    assert_eq!(cluster.told_of_broken(), 0);
}

#[test]
fn only_the_leader_breaks_locks_and_no_mount_does() {
    let mut cluster = Cluster::formed();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let session = cluster.join(leader, None);
    cluster.reply_to(leader, session, 1, lock());
    assert_eq!(cluster.reply_to(leader, session, 2, ORDER.into()), Reply::Failed(Errno::EPERM));
    cluster.give(follower, Input::BreakLocks(ORDER));
    cluster.pass(500_000);
    assert_eq!(cluster.broke(), Vec::<Vec<FileLock>>::new());
    let chmod = SetAttr { mode: Some(0o700), ..SET_NOTHING };
    assert_matches!(cluster.reply_to(leader, session, 3, chmod.into()), Reply::Done(_));
}

#[test]
fn a_mount_at_a_follower_hears_of_its_lock_before_the_next_heartbeat() {
    const B: Conn = Conn(32);
    let mut cluster = tokens::in_a_tree(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (holder, waiter) = (cluster.attach_at(leader, B), cluster.join(follower, None));
    let command = |op, number| ToNode::Commands(vec![Command { op, ..Cluster::mkdir(holder, number) }]);
    let Op::Lock(wanted @ Lock { ino, owner, kind, start, end, .. }) = lock() else { unreachable!() };
    cluster.says_at(leader, B, command(lock(), 1));
    let queued = cluster.reply_to(follower, waiter, 1, Lock { ticket: Some(5), ..wanted }.into());
    assert_eq!(queued, Reply::Done(Answer::Queued));
    cluster.mounts.clear();
    cluster.says_at(leader, B, command(Unlock { ino, owner, kind, start, end }.into(), 2));
    assert_matches!(cluster.told(A)[..], [ToMount::LockCame { .. }]);
}
