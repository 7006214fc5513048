//! A mount tells its programs of the changes that it has lost with its session.

use super::copies::name;
use super::delegations::{DIR, FILE};
use super::*;
use crate::meta::ops::{Create, Lookup, LookupName, Mkdir, Rename, RenameHow};

/// The kernel may have looked the names up before the loss.
#[test]
fn the_first_rename_of_a_file_with_lost_writes_fails_without_a_new_lookup_by_the_kernel() {
    let (lost, good) = (Name::first(), name("good"));
    for (name, new_name, how) in [(&lost, &good, RenameHow::Replace), (&good, &lost, RenameHow::Exchange)] {
        let mut s = Script::with_a_new_file();
        assert!(s.writes_ahead());
        s.gone(1);
        s.welcome(2);
        let rename = Op::from(Rename { dir: DIR, name: name.clone(), new_dir: DIR, new_name: new_name.clone(), how });
        let mut outcome = || {
            s.out.clear();
            let call = s.call(Call::Do(rename.clone()));
            let looks_up =
                |output: &Output| matches!(output, Output::Tell(ToNode::Ask { query: Query::Lookup(_), .. }));
            while let Some(Output::Tell(ToNode::Ask { id, query: Query::Lookup(lookup), .. })) =
                s.out.iter().position(looks_up).map(|at| s.out.remove(at))
            {
                let found = attr(if lookup.name == LookupName::Name(lost.clone()) { FILE.0 } else { 7 });
                s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(found)), facts: Vec::new() });
            }
            let is_sent = s.mount.session.commands().ops().any(|op| *op.plain() == rename);
            (s.outcomes() == [(call, Err(Errno::EIO))], is_sent)
        };
        assert_eq!([outcome(), outcome()], [(true, false), (false, true)], "{how:?}");
    }
}

#[test]
fn an_exchange_reports_a_loss_although_many_other_lost_names_were_looked_up_meanwhile() {
    let mut s = Script::with_a_new_file();
    assert!(s.writes_ahead());
    s.gone(1);
    s.welcome(2);
    let asks = |s: &mut Script, call| {
        s.out.clear();
        (s.call(call), s.asked()[0])
    };
    let finds = |s: &mut Script, id, ino| {
        s.out.clear();
        s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(ino))), facts: Vec::new() });
    };
    let exchange =
        Rename { dir: DIR, name: Name::first(), new_dir: DIR, new_name: name("good"), how: RenameHow::Exchange };
    let (call, first) = asks(&mut s, Call::Do(exchange.into()));
    finds(&mut s, first, FILE.0);
    let second = s.asked()[0];
    for other in 0..100 {
        let (_, id) =
            asks(&mut s, Call::Ask(Lookup { dir: DIR, name: LookupName::Name(name(&other.to_string())) }.into()));
        finds(&mut s, id, FILE.0);
    }
    finds(&mut s, second, 7);
    assert_eq!(s.outcomes(), [(call, Err(Errno::EIO))]);
}

/// `echo more >> file` would begin the file again, and the program would publish it without its first part.
#[test]
fn the_first_creation_of_a_lost_name_fails() {
    let mut s = Script::with_a_new_file();
    let mkdir = |text| Call::Do(Mkdir { dir: DIR, name: name(text), mode: 0o777 }.into());
    let create = |name| {
        let (exclusive, truncate, read, write) = (false, false, false, true);
        Call::Create(Create { dir: DIR, name, mode: 0o666, exclusive, truncate, read, write })
    };
    let (name_made, new_name, how) = (name("made"), name("moved"), RenameHow::Replace);
    for call in [
        mkdir("stage"),
        create(name("arrived")),
        create(name_made.clone()),
        Call::Do(Rename { dir: DIR, name: name_made, new_dir: DIR, new_name, how }.into()),
        create(name("lock")),
        Call::Do(Unlink { dir: DIR, name: name("lock") }.into()),
    ] {
        let call = s.call(call);
        assert!(s.out.iter().any(|output| matches!(output, Output::Ahead(ahead) if *ahead == call)));
    }
    s.gone(1);
    s.welcome(2);
    let mut fails = |call: Call| {
        s.out.clear();
        let call = s.call(call);
        s.outcomes() == [(call, Err(Errno::EIO))]
    };
    for call in [create(Name::first()), mkdir("stage"), create(name("moved"))] {
        assert_eq!([fails(call.clone()), fails(call)], [true, false]);
    }
    assert!(!fails(create(name("made"))) && !fails(create(name("lock"))), "these names were gone anyway");
    assert!(!fails(Call::Do(Unlink { dir: DIR, name: name("arrived") }.into())) && !fails(create(name("arrived"))));
}

/// Otherwise `make` would have to be run once for each file that was lost.
#[test]
fn a_lost_name_can_be_made_anew_at_once() {
    for (exclusive, truncate) in [(true, false), (false, true)] {
        let mut s = Script::with_a_new_file();
        s.gone(1);
        s.welcome(2);
        s.out.clear();
        let (name, read, write) = (Name::first(), false, true);
        s.call(Call::Create(Create { dir: DIR, name, mode: 0o666, exclusive, truncate, read, write }));
        assert_eq!(s.outcomes(), []);
    }
}

#[test]
fn programs_that_sync_one_after_the_other_all_hear_of_a_loss() {
    let mut s = Script::with_a_new_file();
    s.gone(1);
    s.welcome(2);
    let fails = |s: &mut Script| {
        s.out.clear();
        let call = s.call(Call::Sync { ino: DIR });
        s.mount.delegations.losses.closed(DIR, false, s.now);
        s.outcomes() == [(call, Err(Errno::EIO))]
    };
    s.wait(5_000_000);
    assert!(fails(&mut s));
    s.wait(1_000_000);
    assert!(fails(&mut s));
    s.wait(1_000_000);
    assert!(!fails(&mut s));
}

#[test]
fn a_rename_that_waits_for_another_holder_fails_with_the_lost_writes() {
    let mut s = Script::with_a_new_file();
    let (dir, how) = (Ino::ROOT, RenameHow::Replace);
    let rename = s.call(Call::Do(Rename { dir, name: name("new"), new_dir: dir, new_name: name("good"), how }.into()));
    s.done(4);
    s.says(ToMount::Replies(vec![(5, Reply::Done(Answer::Delegated(Ino(7))))]));
    assert_eq!(s.mount.session.commands().ops().count(), 0);
    assert!(s.writes_ahead());
    s.gone(1);
    assert_eq!(s.outcomes(), [(rename, Err(Errno::EIO))]);
}

#[test]
fn only_the_changes_that_were_sent_fail_with_their_session() {
    let mut s = Script::connected();
    let sent = s.unlink();
    s.give(Input::Unlinked);
    let unsent = s.unlink();
    s.give(Input::Linked);
    s.gone(1);
    assert_eq!(s.outcomes(), [(sent, Err(Errno::EIO))]);
    s.welcome(2);
    assert_eq!(s.numbers(), [(1, 0)]);
    s.done(1);
    assert_eq!(s.outcomes(), [(unsent, Ok(Done::Answer(Answer::Done)))]);
}

#[test]
fn an_unsent_rename_fails_if_a_mapped_page_is_lost_with_the_session() {
    let mut s = Script::connected();
    let data = Bytes::from_static(b"page");
    let page = s.call(Call::Write { ino: FILE, at: WriteAt::Offset(0), data, kill_suid: false, mapped: true });
    s.give(Input::Unlinked);
    let (dir, how) = (Ino::ROOT, RenameHow::Replace);
    let rename = s.call(Call::Do(Rename { dir, name: name("new"), new_dir: dir, new_name: name("good"), how }.into()));
    s.give(Input::Linked);
    s.gone(1);
    assert_eq!(s.outcomes(), [(page, Err(Errno::EIO)), (rename, Err(Errno::EIO))]);
}

#[test]
fn a_write_that_is_storing_its_slice_fails_with_the_lost_changes_of_another_file() {
    let mut s = Script::with_a_new_file();
    assert!(s.writes_ahead());
    let data = Bytes::from(vec![1; 100_000]);
    let write = s.call(Call::Write { ino: Ino(7), at: WriteAt::End, data, kill_suid: false, mapped: false });
    assert!(s.out.iter().any(|output| matches!(output, Output::Put { call, .. } if *call == write)));
    s.gone(1);
    assert_eq!(s.outcomes(), [(write, Err(Errno::EIO))]);
}
