//! Conversations in which a node gives a mount that works ahead an unusual reply.

use super::*;
use crate::meta::Terms;

impl Script {
    /// A mount whose first command removes a file, and whose second one reserves numbers.
    fn reserving() -> (Script, CallId) {
        let mut s = Script::connected();
        s.mount.set_durable(Durable::Fsync);
        s.says(ToMount::Lease { sent: s.now, lasts: 1_000_000, date: TODAY, delegates: true });
        let call = s.unlink();
        let question = |message| if let ToNode::Ask { id, .. } = message { Some(id) } else { None };
        let id = s.told().into_iter().find_map(question).expect("the mount asks for the terms");
        let reply = Reply::Done(Answer::Terms(Terms {
            lasts: 2_000_000,
            date: TODAY,
            has_rules: false,
            has_locks: true,
            has_large: true,
        }));
        s.says(ToMount::Answer { id, reply, facts: Vec::new() });
        assert_eq!(s.numbers(), [(2, 0)]);
        (s, call)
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
