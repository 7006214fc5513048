//! Two mounts get the same inputs, and only one of them has the shortcut for appends. Their outputs have to be the same.

use super::delegations::{DIR, FILE};
use super::*;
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

    fn call_the_general_way(&mut self, call: Call) {
        self.calls += 1;
        let id = CallId(self.calls);
        self.mount.calls.made(id);
        self.mount.run(id, Running::new(USER, None, call, self.now));
        self.mount.send_journal();
        self.out.append(&mut self.mount.out);
    }
}

#[test]
fn the_first_write_to_a_new_file_takes_the_shortcut() {
    assert!(Script::with_a_new_file().mount.append_ahead(CallId(9), &USER, None, &write(WriteAt::End)).is_some());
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
