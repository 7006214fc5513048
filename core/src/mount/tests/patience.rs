//! A soft mount whose cluster is silent.

use super::copies::{fact, inode, lookup, name, of_name};
use super::*;
use crate::meta::locks::LockKind;
use crate::meta::ops::SetAttr;
use crate::meta::testing::SET_NOTHING;
use crate::meta::{Key, Value};
use crate::types::Object;
use std::assert_matches;

const LASTS: u64 = 2_000_000;

fn stat(ino: u64) -> Call {
    Call::Ask(GetAttr { ino: Ino(ino) }.into())
}

impl Script {
    fn soft() -> Script {
        let mut s = Script::patient(Patience::soft(LASTS));
        s.give(Input::Linked);
        s.welcome(1);
        s.out.clear();
        s
    }

    fn answers(&mut self, id: u64) {
        self.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
    }
}

/// A node refuses a guess even if it is cut off.
#[test]
fn a_refused_guess_does_not_end_the_silence() {
    let mut s = Script::soft();
    s.wait(LASTS);
    s.says(ToMount::Answer { id: 1, reply: Reply::Failed(Errno::EAGAIN), facts: Vec::new() });
    assert!(s.mount.is_cluster_silent());
    s.answers(2);
    assert!(!s.mount.is_cluster_silent());
}

#[test]
fn after_it_gave_up_a_soft_mount_waits_for_nothing_until_it_is_answered() {
    let mut s = Script::soft();
    s.call(lock(1, false));
    s.done(1);
    s.wait(1_000);
    s.out.clear();
    let first = s.call(stat(5));
    s.wait(LASTS / 2);
    let later = s.call(stat(6));
    s.out.clear();
    s.wait(LASTS / 2);
    assert_eq!(s.outcomes(), [(first, Err(Errno::ETIMEDOUT))], "the other one has time left");
    let at_once = [s.call(stat(7)), s.unlink()];
    assert_eq!(s.outcomes(), at_once.map(|call| (call, Err(Errno::ETIMEDOUT))));
    let unlock = Call::Unlock { ino: Ino(5), owner: 1, kind: LockKind::Process, start: 0, end: 9 };
    s.call(unlock);
    assert_eq!(s.numbers(), [(2, 1)], "a lock is given back all the same");
    s.wait(LASTS / 2);
    assert_eq!(s.outcomes(), [(later, Err(Errno::ETIMEDOUT))]);
    // The mount goes on asking by itself, and the first answer counts.
    let asks_again = |_| {
        s.wait(LASTS);
        s.asked().pop()
    };
    let asked = (0..10).find_map(asks_again).expect("a question of its own");
    s.answers(asked);
    let call = s.call(stat(8));
    let asked = s.asked();
    assert_eq!(asked.len(), 1);
    s.answers(asked[0]);
    assert_matches!(s.outcomes()[..], [(answered, Ok(_))] if answered == call);
}

#[test]
fn one_call_that_is_slow_costs_the_others_nothing() {
    let mut s = Script::soft();
    let slow = s.call(stat(5));
    s.out.clear();
    s.wait(LASTS / 2);
    let [own] = s.asked()[..] else { panic!("it asks whether anybody answers") };
    s.answers(own);
    s.wait(LASTS / 2);
    assert_eq!(s.outcomes(), [(slow, Err(Errno::ETIMEDOUT))]);
    s.call(stat(6));
    assert_eq!(s.asked().len(), 1);
    assert_eq!(s.outcomes(), []);
}

/// The kernel would have learnt of the change from the call's answer.
#[test]
fn nobody_here_knows_the_names_and_rights_that_a_call_may_change_after_its_timeout() {
    let unlink = Op::from(Unlink { dir: Ino::ROOT, name: name("a") });
    let chmod = Op::from(SetAttr { ino: Ino(5), mode: Some(0), ..SET_NOTHING });
    for op in [unlink, chmod] {
        let mut s = Script::leased(&lookup("a"));
        assert!(s.learn(&lookup("a"), of_name("a")).entry > s.now + 50_000);
        s.mount.hearing.patience = Patience::soft(10_000);
        let call = s.call(Call::Do(op.clone()));
        s.wait(50_000);
        assert!(s.mount.calls.get(call).is_some(), "{op:?} fails while the kernel knows the name");
        while s.mount.calls.get(call).is_some() {
            s.wait(50_000);
        }
        s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
        s.out.clear();
        assert_eq!(s.learn(&lookup("a"), of_name("a")).entry, 0, "{op:?} is still under way");
    }
}

/// After a timeout, the kernel may get old attributes in place of the answer. It must not keep them.
#[test]
fn copies_that_need_the_callers_groups_cover_no_later_answer() {
    let mut s = Script::leased(&lookup("a"));
    let call = CallId(77);
    s.give(Input::Call {
        id: call,
        cred: Cred { groups: None, ..Cred::ROOT },
        thread: None,
        call: Call::Ask(lookup("a")),
    });
    let id = s.asked()[0];
    s.says(ToMount::Answer { id, reply: Reply::NeedGroups, facts: of_name("a") });
    assert!(!s.mount.calls.get(call).unwrap().under_copies);
}

/// If copies answered the mount's own question, nothing would be left to end the silence.
#[test]
fn a_mount_with_a_copy_of_the_root_asks_the_cluster_whether_it_answers() {
    let root = GetAttr { ino: Ino::ROOT }.into();
    let mut s = Script::leased(&root);
    s.mount.hearing.patience = Patience::soft(400_000);
    s.learn(
        &root,
        vec![fact(Object::Whole(Ino::ROOT), Key::Inode(Ino::ROOT), Some(Value::Inode(inode(Kind::Directory, 0o755))))],
    );
    s.call(Call::Do(SetAttr { ino: Ino(5), ..SET_NOTHING }.into()));
    s.wait(250_000);
    assert_eq!(s.asked().len(), 1);
}

#[test]
fn a_change_that_timed_out_without_a_node_is_never_sent() {
    let mut s = Script::soft();
    s.give(Input::Unlinked);
    let call = s.unlink();
    s.wait(LASTS);
    assert_eq!(s.outcomes(), [(call, Err(Errno::ETIMEDOUT))]);
    s.give(Input::Linked);
    s.welcome(1);
    assert_eq!(s.numbers(), []);
}
