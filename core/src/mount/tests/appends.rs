//! Two mounts get the same inputs, and only one of them has the shortcut for appends. Their outputs have to be the same,
//! but for the moment of the notice to the kernel. Further tests check that moment.

use super::delegations::{DIR, FILE};
use super::*;
use crate::types::Object;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Event {
    Call(Call),
    Says(ToMount),
    Wait(u64),
    /// The kernel carries out all notices.
    Forgets,
    /// The nodes apply all commands.
    Applies,
}

fn write(at: WriteAt) -> Call {
    Call::Write { ino: FILE, at, data: Bytes::from_static(b"a"), kill_suid: false, mapped: false }
}

fn any_event() -> impl Strategy<Value = Event> {
    let others = vec![
        Event::Call(Call::Ask(GetAttr { ino: FILE }.into())),
        Event::Call(Call::Read { ino: FILE, offset: 0, len: 4096, pages: false }),
        Event::Call(Call::Read { ino: FILE, offset: 0, len: 4096, pages: true }),
        Event::Call(Call::Sync { ino: FILE }),
        Event::Call(Call::Do(Unlink { dir: DIR, name: Name::first() }.into())),
        Event::Says(ToMount::Reclaim(vec![FILE])),
        Event::Forgets,
        Event::Applies,
    ];
    prop_oneof![
        3 => Just(Event::Call(write(WriteAt::End))),
        2 => (0..4u64).prop_map(|offset| Event::Call(write(WriteAt::Offset(offset)))),
        2 => prop::sample::select(vec![1, 10_000, 200_000, 2_000_000]).prop_map(Event::Wait),
        8 => prop::sample::select(others),
    ]
}

impl Script {
    fn take(&mut self, event: Event, has_shortcut: bool) {
        // A shortcut that is refused uses up a timestamp, which would show if the clock stood still.
        self.wait(1);
        match event {
            Event::Call(call @ Call::Write { .. }) if !has_shortcut => self.call_the_general_way(call),
            Event::Call(call @ Call::Write { .. }) => self.call_with_notice_first(call),
            Event::Call(call) => _ = self.call(call),
            Event::Says(message) => self.says(message),
            Event::Wait(us) => self.wait(us),
            Event::Forgets => {
                for output in std::mem::take(&mut self.out) {
                    let Output::Forget(what) = output else { continue };
                    self.give(Input::Forgot { what, knew: true });
                }
            }
            Event::Applies => (4..self.mount.session.commands().next_number()).for_each(|number| self.done(number)),
        }
    }

    fn call_with_notice_first(&mut self, call: Call) {
        let first = self.out.len();
        self.call(call);
        // A step without outputs sends the notice.
        self.mount.with_kernel(Kernel::after_step);
        self.out.splice(first..first, self.mount.out.drain(..));
    }

    /// A mount whose first thread has appended to a file, while the kernel has the file's attributes.
    fn with_a_notice_put_off() -> Script {
        let mut s = Script::with_a_new_file();
        s.thread = Some(Thread(1));
        assert!(!s.notifies_first(|s| _ = s.call(write(WriteAt::End))));
        s
    }

    /// Whether the kernel gets a notice about the file, which has to come before all other outputs.
    fn notifies_first(&mut self, act: impl FnOnce(&mut Script)) -> bool {
        self.out.clear();
        act(self);
        let position = self.out.iter().position(|output| matches!(output, Output::ForgetAtOnce(FILE)));
        position.inspect(|position| assert_eq!(*position, 0)).is_some()
    }

    fn call_the_general_way(&mut self, call: Call) {
        self.calls += 1;
        let id = CallId(self.calls);
        self.mount.calls.made(id);
        self.mount.run(id, Box::new(Running::new(USER, None, call, self.now)));
        self.mount.send_journal();
        self.out.append(&mut self.mount.out);
    }
}

#[test]
fn the_first_write_to_a_new_file_takes_the_shortcut() {
    assert!(Script::with_a_new_file().mount.append_ahead(CallId(9), &USER, None, &write(WriteAt::End)).is_some());
}

#[test]
fn the_notice_comes_before_anybody_else_can_learn_of_an_append() {
    let read = Call::Read { ino: FILE, offset: 0, len: 1, pages: false };
    let stat = Call::Ask(GetAttr { ino: FILE }.into());
    for (thread, call) in [(Some(2), read.clone()), (Some(1), read), (Some(2), stat.clone()), (None, stat)] {
        let mut s = Script::with_a_notice_put_off();
        s.thread = thread.map(Thread);
        assert!(s.notifies_first(|s| _ = s.call(call)));
    }
    assert!(Script::with_a_notice_put_off().notifies_first(|s| s.says(ToMount::Reclaim(vec![FILE]))));
}

#[test]
fn only_the_first_question_of_a_watching_program_is_overtaken() {
    let mut s = Script::with_a_notice_put_off();
    let stat = (2, Call::Ask(GetAttr { ino: FILE }.into()));
    let notices = [stat.clone(), (1, write(WriteAt::End)), stat].map(|(thread, call)| {
        s.thread = Some(Thread(thread));
        s.notifies_first(|s| _ = s.call(call))
    });
    assert_eq!(notices, [true, true, false]);
}

#[test]
fn a_question_about_another_object_starts_no_pause() {
    let mut s = Script::with_a_notice_put_off();
    s.thread = Some(Thread(2));
    s.call(Call::Ask(GetAttr { ino: DIR }.into()));
    s.thread = Some(Thread(1));
    s.call(Call::Ask(GetAttr { ino: FILE }.into()));
    assert!(!s.notifies_first(|s| _ = s.call(write(WriteAt::End))));
}

#[test]
fn a_steady_writer_costs_one_notice_before_its_journal_is_sent() {
    let mut s = Script::with_a_notice_put_off();
    let notices = [0, 20_000, 0, 40_000].map(|pause| {
        s.now += pause;
        s.notifies_first(|s| _ = s.call(write(WriteAt::End)))
    });
    assert_eq!(notices, [false, true, false, false]);
}

#[test]
fn an_append_that_has_returned_needs_no_notice_and_leaves_the_mode_under_a_copy() {
    for next in [Call::Release(Handle(1)), Call::Open { ino: FILE, read: false, write: true, exec: false }] {
        let mut s = Script::with_a_notice_put_off();
        assert!(!s.notifies_first(|s| _ = s.call(next)) && !s.notifies_first(|s| s.wait(1)));
        assert!(s.mount.with_kernel(|kernel, mount| kernel.knows(&Object::Whole(FILE), mount)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]
    #[test]
    fn the_shortcut_changes_no_output(events in prop::collection::vec(any_event(), 1..20)) {
        let (mut short, mut general) = (Script::with_a_new_file(), Script::with_a_new_file());
        for event in events {
            short.take(event.clone(), true);
            general.take(event, false);
            prop_assert_eq!(format!("{:?}", short.out), format!("{:?}", general.out));
        }
    }
}
