use super::*;
use baton_core::meta::locks::LockKind;
use baton_core::mount::Handle;
use baton_core::types::Ino;

#[test]
fn a_look_for_signalled_programs_blocks_no_other_call() {
    let client = Client::new(ClientOptions { client: "host:/mnt".into(), patience: Patience::default() });
    let who = |pid| Who { uid: 0, gid: 0, pid };
    let lock = Call::Lock {
        ino: Ino(7),
        handle: Handle(1),
        owner: 1,
        kind: LockKind::Process,
        pid: 0,
        start: 0,
        end: 9,
        exclusive: true,
        wait: true,
    };
    client.begin(who(0), lock, Box::new(|_, _| {}));
    let looked = std::cell::Cell::new(0);
    client.interrupt_signalled(|_| {
        looked.set(looked.get() + 1);
        let (other, (tell, told)) = (client.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || {
            other.begin(who(0), Call::Sync { ino: Ino(7) }, Box::new(move |outcome, _| drop(tell.send(outcome))));
        });
        assert_eq!(told.recv_timeout(Duration::from_secs(10)), Ok(Ok(Done::Nothing)));
        false
    });
    assert_eq!(looked.get(), 1);
}
