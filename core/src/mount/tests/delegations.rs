//! Conversations in which a node gives a mount that works ahead an unusual reply.

use super::*;
use crate::meta::ops::{Mkdir, Return};
use crate::meta::{Key, Terms, Value};

const DIR: Ino = Ino(100);

impl Script {
    /// A mount whose first command removes a file, and whose second one reserves numbers.
    fn reserving() -> (Script, CallId) {
        let mut s = Script::connected();
        s.mount.set_durable(Durable::Fsync);
        s.says(ToMount::Lease { sent: s.now, lasts: 1_000_000, date: TODAY, delegates: true });
        let call = s.unlink();
        s.grant_terms(0);
        assert_eq!(s.numbers(), [(2, 0)]);
        (s, call)
    }

    /// Answers the question for the terms, this many seconds after the first one.
    fn grant_terms(&mut self, seconds: i64) {
        let question = |message| if let ToNode::Ask { id, .. } = message { Some(id) } else { None };
        let id = self.told().into_iter().find_map(question).expect("the mount asks for the terms");
        let date = Stamp { secs: TODAY.secs + seconds, ..TODAY };
        let terms =
            Terms { lasts: 2_000_000, date, has_rules: false, has_locks: true, has_large: true, has_handover: true };
        self.says(ToMount::Answer { id, reply: Reply::Done(Answer::Terms(terms)), facts: Vec::new() });
    }

    /// A mount whose third command makes a directory that is delegated from the start.
    fn making_a_directory() -> Script {
        let (mut s, _) = Script::reserving();
        s.done(1);
        s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::Reserved(DIR)))]));
        s.call(Call::Do(Mkdir { dir: Ino::ROOT, name: Name::first(), mode: 0o755 }.into()));
        assert_eq!(s.numbers(), [(3, 2)]);
        s
    }

    fn directory_comes(&mut self) {
        let records = vec![(Key::Inode(DIR), Some(Value::Inode(super::copies::inode(Kind::Directory, 0o777))))];
        let records = postcard::to_stdvec(&records).unwrap().into();
        let answer = Answer::Records { answer: Box::new(Answer::Attr(attr(DIR.0))), records };
        self.says(ToMount::Replies(vec![(3, Reply::Done(answer))]));
    }

    fn returns_directory(&mut self) -> bool {
        self.wait(10_000);
        let returned = Op::from(Return { dirs: vec![DIR], others: Vec::new() });
        self.mount.session.commands().ops().any(|op| *op == returned)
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
    let mut s = Script::making_a_directory();
    s.wait(3_000_000);
    s.grant_terms(0);
    s.directory_comes();
    assert!(s.returns_directory());
}

#[test]
fn a_mount_whose_clock_stood_still_finds_the_gap_in_its_lease_by_the_date() {
    for (seconds, is_gap) in [(1, false), (3, true)] {
        let mut s = Script::making_a_directory();
        s.directory_comes();
        s.wait(300_000);
        s.grant_terms(seconds);
        assert_eq!(s.returns_directory(), is_gap);
    }
}
