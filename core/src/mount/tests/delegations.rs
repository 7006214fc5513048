//! Conversations in which a node gives a mount that works ahead an unusual reply.

use super::*;
use crate::meta::ops::{Mkdir, Return};
use crate::meta::{Key, Terms, Value};

impl Script {
    /// A mount whose first command removes a file, and whose second one reserves numbers.
    fn reserving() -> (Script, CallId) {
        let mut s = Script::connected();
        s.mount.set_durable(Durable::Fsync);
        s.says(ToMount::Lease { sent: s.now, lasts: 1_000_000, date: TODAY, delegates: true });
        let call = s.unlink();
        s.grant_terms();
        assert_eq!(s.numbers(), [(2, 0)]);
        (s, call)
    }

    fn grant_terms(&mut self) {
        let question = |message| if let ToNode::Ask { id, .. } = message { Some(id) } else { None };
        let id = self.told().into_iter().find_map(question).expect("the mount asks for the terms");
        let terms = Terms { lasts: 2_000_000, date: TODAY, has_rules: false, has_locks: true, has_large: true };
        self.says(ToMount::Answer { id, reply: Reply::Done(Answer::Terms(terms)), facts: Vec::new() });
    }
}

#[test]
fn a_refused_reservation_is_repeated_after_a_pause() {
    let (mut s, _) = Script::reserving();
    s.done(1);
    s.says(ToMount::Replies(vec![(2, Reply::Failed(Errno::ENOSPC))]));
    assert_eq!(s.numbers(), []);
    s.wait(1_000_000);
    assert_eq!(s.numbers(), [(3, 2)]);
}

#[test]
fn records_that_cannot_be_read_end_the_session() {
    let (mut s, call) = Script::reserving();
    let answer = Answer::Records { answer: Box::new(Answer::Done), records: Bytes::from_static(&[0xff]) };
    s.says(ToMount::Replies(vec![(1, Reply::Done(answer))]));
    assert_eq!(s.mount.session(), None);
    assert_eq!(s.outcomes(), [(call, Err(Errno::EIO))]);
}

/// The nodes may have revoked the directory while the reply was on its way.
#[test]
fn records_that_come_after_a_gap_in_the_lease_are_returned() {
    let ((mut s, _), dir) = (Script::reserving(), Ino(100));
    s.done(1);
    s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::Reserved(dir)))]));
    s.call(Call::Do(Mkdir { dir: Ino::ROOT, name: Name::first(), mode: 0o755 }.into()));
    assert_eq!(s.numbers(), [(3, 2)]);
    s.wait(3_000_000);
    s.grant_terms();

    let records = vec![(Key::Inode(dir), Some(Value::Inode(super::copies::inode(Kind::Directory, 0o755))))];
    let records = postcard::to_stdvec(&records).unwrap().into();
    let answer = Answer::Records { answer: Box::new(Answer::Attr(attr(dir.0))), records };
    s.says(ToMount::Replies(vec![(3, Reply::Done(answer))]));
    s.wait(100_000);
    let returned = Op::from(Return { dirs: vec![dir], others: Vec::new() });
    assert!(s.mount.session.commands().ops().any(|op| *op == returned));
}
