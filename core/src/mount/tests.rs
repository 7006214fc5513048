//! A mount against a node that says what each test wants it to.

mod appends;
mod bulk;
mod copies;
mod delegations;
mod locations;
mod locks;
mod losses;
mod pages;
mod patience;
mod read_ahead;
mod renames;
mod slices;

use super::*;
use crate::limits::{SESSION_WINDOW, SESSION_WINDOW_BYTES};
use crate::meta::locks::LockKind;
use crate::meta::ops::{GetAttr, Open, ReadLayout, SliceRef, Unlink, Write, WriteAt, WriteData};
use crate::meta::{Answer, Fact, Layout, Memory, Op, Piece, PieceSource, Query, Recording, Step, Stop, Txn};
use crate::session::{Reply, ToNode};
use crate::types::{Attr, Kind, Name, NodeId, SliceId, Stamp, Version};
use bytes::Bytes;
use std::assert_matches;

/// Returns the reply of a node with this state, and the copies if it `lends` them.
fn answer_from(state: &Memory, query: &Query, lends: bool) -> (Reply, Vec<Fact>) {
    let recording = Recording::new(state);
    let reply = match query.run(&mut Txn::new(&recording, Stamp::default()), &Cred::ROOT) {
        Err(Stop::Errno(errno)) => Reply::Failed(errno),
        outcome => Reply::Done(outcome.unwrap()),
    };
    (reply, if lends { recording.facts(query) } else { Vec::new() })
}

struct Script {
    mount: MountMachine,
    now: u64,
    calls: u64,
    /// The thread that makes the next calls.
    thread: Option<Thread>,
    /// The nonce of the mount's newest greeting.
    nonce: u64,
    out: Vec<Output>,
}

impl Script {
    fn new() -> Script {
        Script::patient(Patience::default())
    }

    fn patient(patience: Patience) -> Script {
        let config = Config { client: "host:/mnt".into(), nonce: 7, patience };
        Script { mount: MountMachine::new(config), now: 1_000_000, calls: 0, thread: None, nonce: 0, out: Vec::new() }
    }

    /// A mount that has session 1.
    fn connected() -> Script {
        let mut script = Script::new();
        script.give(Input::Linked);
        script.welcome(1);
        script.out.clear();
        script
    }

    fn give(&mut self, input: Input) {
        for output in self.mount.step(self.now, input) {
            if let Output::Tell(ToNode::Hello { nonce, .. }) = &output {
                self.nonce = *nonce;
            }
            self.out.push(output);
        }
    }

    fn says(&mut self, message: ToMount) {
        self.give(Input::Node(message));
    }

    fn welcome(&mut self, session: u64) {
        self.welcome_for(self.nonce, session);
    }

    fn welcome_for(&mut self, nonce: u64, session: u64) {
        self.says(ToMount::Welcome { session: SessionId(session), nonce, last: 0, node: NodeId(1) });
    }

    fn gone(&mut self, session: u64) {
        self.says(ToMount::Gone { session: SessionId(session) });
    }

    fn wait(&mut self, us: u64) {
        self.now += us;
        self.give(Input::Tick);
    }

    fn call(&mut self, call: Call) -> CallId {
        self.calls += 1;
        let id = CallId(self.calls);
        self.give(Input::Call { id, cred: USER, thread: self.thread, call });
        id
    }

    fn unlink(&mut self) -> CallId {
        let name = Name::new(b"f").unwrap();
        self.call(Call::Do(Op::Unlink(Unlink { dir: Ino::ROOT, name })))
    }

    fn told(&mut self) -> Vec<ToNode> {
        let tell = |o| if let Output::Tell(message) = o { Some(message) } else { None };
        std::mem::take(&mut self.out).into_iter().filter_map(tell).collect()
    }

    /// Returns the ids of the questions that the mount has sent.
    fn asked(&mut self) -> Vec<u64> {
        let id = |m| if let ToNode::Ask { id, .. } = m { Some(id) } else { None };
        self.told().into_iter().filter_map(id).collect()
    }

    /// Answers the first question that the mount has sent, without copies.
    fn answer_question(&mut self, reply: Reply) {
        let id = *self.asked().first().expect("a question");
        self.says(ToMount::Answer { id, reply, facts: Vec::new() });
    }

    fn numbers(&mut self) -> Vec<(u64, u64)> {
        let commands = |m| if let ToNode::Commands(commands) = m { commands } else { Vec::new() };
        self.told().into_iter().flat_map(commands).map(|c| (c.number, c.acked)).collect()
    }

    fn outcomes(&mut self) -> Vec<(CallId, Result<Done, Errno>)> {
        let outcome = |o| if let Output::Respond { call, outcome, .. } = o { Some((call, outcome)) } else { None };
        std::mem::take(&mut self.out).into_iter().filter_map(outcome).collect()
    }

    fn done(&mut self, number: u64) {
        self.says(ToMount::Replies(vec![(number, Reply::Done(Answer::Done))]));
    }
}

const USER: Cred = Cred { uid: 1, gid: 1, groups: None };
/// The date on the node's clock. The files of these tests were last changed long before.
const TODAY: Stamp = Stamp { secs: 1_000, nanos: 0 };

fn attr(ino: u64) -> Attr {
    Attr {
        ino: Ino(ino),
        kind: Kind::File,
        mode: 0o644,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        size: 0,
        allocated: 0,
        atime: Stamp::default(),
        mtime: Stamp::default(),
        ctime: Stamp::default(),
        btime: Stamp::default(),
        version: Version(1),
        content: Version(1),
    }
}

#[test]
fn unanswered_commands_are_sent_again_on_a_new_stream() {
    let mut s = Script::connected();
    s.unlink();
    s.unlink();
    s.unlink();
    assert_eq!(s.numbers(), [(1, 0), (2, 0), (3, 0)]);
    s.done(1);
    s.give(Input::Unlinked);
    s.out.clear();
    s.give(Input::Linked);
    assert_matches!(s.told()[..], [ToNode::Hello { session: Some(SessionId(1)), .. }]);
    s.welcome(1);
    assert_eq!(s.numbers(), [(2, 1), (3, 1)]);
}

#[test]
fn a_reply_is_taken_once() {
    let mut s = Script::connected();
    let call = s.unlink();
    s.out.clear();
    s.done(1);
    s.done(1);
    assert_eq!(s.outcomes(), [(call, Ok(Done::Answer(Answer::Done)))]);
}

#[test]
fn silence_is_answered_by_sending_again() {
    let mut s = Script::connected();
    s.unlink();
    s.out.clear();
    s.wait(1_900_000);
    assert_eq!(s.numbers(), []);
    s.wait(200_000);
    assert_eq!(s.numbers(), [(1, 0)]);
}

#[test]
fn each_attempt_in_vain_doubles_the_time_to_the_next() {
    let mut s = Script::connected();
    s.unlink();
    s.call(Call::Ask(Query::GetAttr(GetAttr { ino: Ino(7) })));
    let sent = |s: &mut Script| {
        let told = s.told();
        let count = |is: fn(&ToNode) -> bool| told.iter().filter(|message| is(message)).count();
        (count(|m| matches!(m, ToNode::Commands(_))), count(|m| matches!(m, ToNode::Ask { .. })))
    };
    assert_eq!(sent(&mut s), (1, 1));
    let seconds: Vec<u64> = (1..=100)
        .filter(|_| {
            s.wait(1_000_000);
            let sent = sent(&mut s);
            assert!(sent == (0, 0) || sent == (1, 1), "{sent:?}");
            sent.0 > 0
        })
        .collect();
    assert_eq!(seconds, [2, 6, 14, 30, 60, 90]);
    s.says(ToMount::Again);
    assert_eq!(sent(&mut s), (1, 1));
    s.wait(2_000_000);
    assert_eq!(sent(&mut s), (1, 1), "a new loss starts with the short delay");
}

#[test]
fn commands_that_are_answered_slowly_are_not_sent_again() {
    let mut s = Script::connected();
    for _ in 0..9 {
        s.unlink();
    }
    s.out.clear();
    for number in 1..=8 {
        s.wait(1_500_000);
        s.done(number);
        assert_eq!(s.numbers(), []);
    }
    s.wait(2_100_000);
    assert_eq!(s.numbers(), [(9, 8)]);
}

/// The first call would wait for ever, because others are answered all the time.
#[test]
fn a_reply_that_was_lost_is_asked_for_though_others_come() {
    let mut s = Script::connected();
    let first = s.unlink();
    for number in 2..=4 {
        s.unlink();
        s.wait(600_000);
        s.out.clear();
        s.done(number);
    }
    s.wait(600_000);
    assert_eq!(s.numbers(), [(1, 0)]);
    s.done(1);
    assert_eq!(s.outcomes(), [(first, Ok(Done::Answer(Answer::Done)))]);
}

#[test]
fn a_question_that_was_lost_is_asked_again_though_commands_are_answered() {
    let mut s = Script::connected();
    s.call(Call::Ask(Query::GetAttr(GetAttr { ino: Ino(7) })));
    let asks = |told: Vec<ToNode>| told.into_iter().filter(|m| matches!(m, ToNode::Ask { .. })).count();
    assert_eq!(asks(s.told()), 1);
    for number in 1..=3 {
        s.unlink();
        s.wait(600_000);
        s.done(number);
    }
    assert_eq!(asks(s.told()), 0);
    s.wait(300_000);
    assert_eq!(asks(s.told()), 1);
}

#[test]
fn the_window_is_one_of_bytes_too() {
    let mut s = Script::connected();
    let write = |s: &mut Script| {
        let (at, data) = (WriteAt::Offset(0), WriteData::Inline(Bytes::from(vec![7; 64 << 10])));
        s.call(Call::Do(Op::Write(Write { ino: Ino(7), at, data, kill_suid: false })))
    };
    for _ in 0..100 {
        write(&mut s);
    }
    s.unlink();
    let sent = s.numbers();
    assert_eq!(sent.len(), SESSION_WINDOW_BYTES / (64 << 10) - 1, "with what is around them");
    s.done(1);
    assert_eq!(s.numbers(), [(sent.len() as u64 + 1, 1)], "one for one, and nobody overtakes");
}

#[test]
fn many_agains_at_once_are_heeded_once() {
    let mut s = Script::connected();
    s.unlink();
    s.wait(100_000);
    s.out.clear();
    for _ in 0..5 {
        s.says(ToMount::Again);
    }
    assert_eq!(s.numbers(), [(1, 0)]);
    s.wait(60_000);
    assert_eq!(s.numbers(), [(1, 0)], "the later requests to send again are not forgotten");
    s.wait(60_000);
    assert_eq!(s.numbers(), []);
}

#[test]
fn the_window_holds_back_and_lets_go_in_order() {
    let mut s = Script::connected();
    for _ in 0..SESSION_WINDOW + 2 {
        s.unlink();
    }
    assert_eq!(s.numbers().len(), SESSION_WINDOW);
    s.done(1);
    assert_eq!(s.numbers(), [(SESSION_WINDOW as u64 + 1, 1)]);
    s.done(2);
    assert_eq!(s.numbers(), [(SESSION_WINDOW as u64 + 2, 2)]);
}

#[test]
fn messages_about_another_session_are_ignored() {
    let mut s = Script::connected();
    let command = s.unlink();
    s.gone(5);
    s.welcome_for(6, 5);
    assert_eq!(s.outcomes(), []);
    s.done(1);
    assert_eq!(s.outcomes(), [(command, Ok(Done::Answer(Answer::Done)))]);
}

/// Seed 1200094: a mount took its old session for the one it had asked for, and its node the new one.
#[test]
fn a_fenced_mount_ignores_the_welcome_to_an_earlier_greeting() {
    let mut s = Script::connected();
    s.gone(1);
    s.welcome_for(7, 1);
    s.out.clear();
    s.unlink();
    assert_eq!(s.numbers(), [], "it has no session");
    s.welcome(2);
    assert_eq!(s.numbers(), [(1, 0)]);
}

/// The session was opened, ended, and opened again for a greeting that was sent twice.
#[test]
fn another_session_for_the_same_greeting_means_that_this_one_is_over() {
    let mut s = Script::connected();
    let command = s.unlink();
    s.out.clear();
    s.welcome_for(7, 2);
    assert_matches!(s.out[0], Output::Fenced { lost: 1, .. });
    assert!(s.out.iter().any(|o| matches!(o, Output::Tell(ToNode::Hello { session: None, nonce, .. }) if *nonce != 7)));
    assert_eq!(s.outcomes(), [(command, Err(Errno::EIO))]);
}

#[test]
fn a_fenced_mount_fails_what_may_have_happened_and_begins_anew() {
    let mut s = Script::connected();
    let command = s.unlink();
    let question = s.call(Call::Ask(Query::GetAttr(GetAttr { ino: Ino(5) })));
    s.out.clear();
    s.gone(1);
    assert_matches!(s.out[0], Output::Fenced { lost: 1, .. });
    assert!(s.out.iter().any(|o| matches!(o, Output::Tell(ToNode::Hello { session: None, nonce, .. }) if *nonce != 7)));
    assert_eq!(s.outcomes(), [(command, Err(Errno::EIO))]);
    s.welcome(2);
    let asked = s.told();
    let [ToNode::Ask { id, .. }] = asked[..] else { panic!("{asked:?}") };
    s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
    assert_eq!(s.outcomes(), [(question, Ok(Done::Answer(Answer::Attr(attr(5)))))]);
    s.unlink();
    assert_eq!(s.numbers(), [(1, 0)], "numbers begin anew with the session");
}

/// The leader may have asked about the file between the two sessions, and then frees it.
#[test]
fn an_answer_for_an_ended_session_opens_no_file() {
    let mut s = Script::connected();
    let open = s.call(Call::Open { ino: Ino(5), read: true, write: false, exec: false });
    s.gone(1);
    s.says(ToMount::Answer { id: 1, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
    assert_eq!(s.outcomes(), []);
    s.welcome(2);
    let asked = s.told();
    let [ToNode::Ask { id, .. }] = asked[..] else { panic!("{asked:?}") };
    s.says(ToMount::Answer { id, reply: Reply::Failed(Errno::ESTALE), facts: Vec::new() });
    assert_eq!(s.outcomes(), [(open, Err(Errno::ESTALE))]);
}

#[test]
fn the_answer_about_open_orphans_waits_for_earlier_opens() {
    let mut s = Script::connected();
    s.call(Call::Open { ino: Ino(5), read: true, write: false, exec: false });
    s.out.clear();
    s.says(ToMount::WhoHolds { round: 1, inos: vec![Ino(5), Ino(6)] });
    assert_eq!(s.told(), [], "the open may still succeed");
    s.says(ToMount::Answer { id: 1, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
    assert_eq!(s.told(), [ToNode::Holds { round: 1, inos: vec![Ino(5)] }]);
    s.call(Call::Open { ino: Ino(6), read: true, write: false, exec: false });
    s.call(Call::Release(Handle(1)));
    s.out.clear();
    s.says(ToMount::Answer { id: 2, reply: Reply::Failed(Errno::ESTALE), facts: Vec::new() });
    s.says(ToMount::WhoHolds { round: 2, inos: vec![Ino(5)] });
    assert_eq!(s.told(), [ToNode::Holds { round: 2, inos: vec![] }]);
}

#[test]
fn a_mount_says_what_its_programs_have_open_and_for_what() {
    let mut s = Script::connected();
    let uses = |s: &mut Script, ino| {
        s.out.clear();
        s.says(ToMount::WhoUses { question: 3, ino: Ino(ino) });
        s.told()
    };
    let says = |open, writes| [ToNode::Uses { question: 3, open, writes }];
    for (write, id) in [(false, 1), (true, 2)] {
        s.call(Call::Open { ino: Ino(5), read: true, write, exec: false });
        s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
        assert_eq!(uses(&mut s, 5), says(true, write));
    }
    assert_eq!(uses(&mut s, 6), says(false, false));
}

#[test]
fn an_open_that_begins_later_delays_no_answer() {
    let mut s = Script::connected();
    let open = |ino| Call::Open { ino: Ino(ino), read: true, write: false, exec: false };
    s.call(open(5));
    s.says(ToMount::WhoHolds { round: 1, inos: vec![Ino(9)] });
    s.call(open(6));
    s.out.clear();
    s.says(ToMount::Answer { id: 1, reply: Reply::Failed(Errno::ENOENT), facts: Vec::new() });
    assert_eq!(s.told(), [ToNode::Holds { round: 1, inos: vec![] }]);
}

#[test]
fn groups_are_looked_up_when_the_answer_depends_on_them() {
    let mut s = Script::connected();
    let call = s.unlink();
    s.out.clear();
    s.says(ToMount::Replies(vec![(1, Reply::NeedGroups)]));
    assert_matches!(s.out[..], [Output::Groups { call: asked }] if asked == call);
    s.out.clear();
    s.give(Input::Groups { call, groups: Some(vec![4]) });
    let told = s.told();
    let [ToNode::Commands(commands)] = &told[..] else { panic!("{told:?}") };
    assert_eq!((commands[0].number, commands[0].acked), (2, 1));
    assert_eq!(commands[0].cred.groups, Some(vec![4]));
    s.done(2);
    assert_eq!(s.outcomes().len(), 1);
}

#[test]
fn a_mount_without_a_node_waits_and_then_asks() {
    let mut s = Script::new();
    let open = Open { ino: Ino(5), read: true, write: false, exec: false };
    s.call(Call::Open { ino: open.ino, read: true, write: false, exec: false });
    s.unlink();
    assert_eq!(s.told(), []);
    assert!(!s.mount.is_ready());
    s.give(Input::Linked);
    s.welcome(3);
    assert!(s.mount.is_ready());
    let told = s.told();
    assert_matches!(told[0], ToNode::Hello { session: None, nonce: 7, .. });
    assert!(told.iter().any(|m| *m
        == ToNode::Ask { id: 1, cred: Cred { uid: 1, gid: 1, groups: None }, query: open.clone().into(), keep: true }));
    assert!(told.iter().any(|m| matches!(m, ToNode::Commands(c) if c[0].number == 1 && c[0].session == SessionId(3))));
}

fn lock(owner: u64, wait: bool) -> Call {
    let (ino, handle, kind) = (Ino(5), Handle(1), LockKind::Process);
    Call::Lock { ino, handle, owner, kind, pid: 1, start: 0, end: 9, exclusive: true, wait }
}

#[test]
fn a_lock_that_is_waited_for_comes_or_the_waiting_is_ended() {
    let mut s = Script::connected();
    let (first, second) = (s.call(lock(1, true)), s.call(lock(2, true)));
    let queued = |number| (number, Reply::Done(Answer::Queued));
    s.says(ToMount::Replies(vec![queued(1), queued(2)]));
    s.out.clear();
    s.says(ToMount::LockCame { ticket: 77 });
    assert_eq!(s.told(), [], "nobody waits for it");
    s.says(ToMount::LockCame { ticket: first.0 });
    let ids = s.asked();
    assert_eq!(ids.len(), 1, "only about that one");
    s.says(ToMount::Answer { id: ids[0], reply: Reply::Done(Answer::Done), facts: Vec::new() });
    assert_eq!(s.outcomes(), [(first, Ok(Done::Nothing))]);
    // A hint may get lost, so the mount asks by itself. An answer that comes after the wait has ended counts for
    // nothing.
    s.wait(1_100_000);
    let late = s.asked();
    s.give(Input::Interrupt { call: second });
    assert_eq!(s.numbers(), [(3, 2)], "withdrawn");
    s.says(ToMount::Answer { id: late[0], reply: Reply::Done(Answer::Done), facts: Vec::new() });
    assert_eq!(s.outcomes(), []);
    s.says(ToMount::Replies(vec![queued(3)]));
    assert_eq!(s.outcomes(), [(second, Err(Errno::EINTR))]);
}

#[test]
fn a_lost_session_takes_its_locks_along_until_their_files_are_closed() {
    let mut s = Script::connected();
    s.call(Call::Open { ino: Ino(5), read: true, write: true, exec: false });
    s.answer_question(Reply::Done(Answer::Attr(attr(5))));
    let Some((_, Ok(Done::Opened { handle, .. }))) = s.outcomes().pop() else { panic!() };
    s.call(lock(1, false));
    s.done(1);
    let waiting = s.call(lock(2, true));
    s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::Queued))]));
    s.out.clear();
    s.gone(1);
    let fenced = |o: &Output| matches!(o, Output::Fenced { unlocked, .. } if *unlocked == [Ino(5)]);
    assert!(s.out.iter().any(fenced));
    assert_eq!(s.outcomes(), [(waiting, Err(Errno::EIO))]);
    s.welcome(2);
    let data = Bytes::from_static(b"late");
    let write = Call::Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false, mapped: false };
    let refused = s.call(write.clone());
    assert_eq!(s.outcomes(), [(refused, Err(Errno::EIO))]);
    s.call(Call::Release(handle));
    s.out.clear();
    s.call(write);
    assert_eq!(s.numbers(), [(1, 0)], "the file works again after it was closed");
}
