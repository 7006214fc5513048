//! Conversations in which a node gives a mount that works ahead an unusual reply.

use super::copies::{fact, inode, name};
use super::*;
use crate::meta::ops::{
    Create, GetAttr, Link, Lookup, LookupName, Mkdir, ReadDir, Rename, RenameHow, Return, Rmdir, SetAttr, Unlink,
};
use crate::meta::testing::World;
use crate::meta::{Entry, Inode, Key, Terms, Value};
use crate::types::{Cookie, Object};
use std::assert_matches;

pub(super) const DIR: Ino = Ino(100);
pub(super) const FILE: Ino = Ino(101);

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
    pub(super) fn grant_terms(&mut self, seconds: i64) {
        let question =
            |message| if let ToNode::Ask { id, query: Query::GetTerms(_), .. } = message { Some(id) } else { None };
        let id = self.told().into_iter().find_map(question).expect("the mount asks for the terms");
        let date = Stamp { secs: TODAY.secs + seconds, ..TODAY };
        let terms = Terms {
            lasts: 2_000_000,
            date,
            has_rules: false,
            has_locks: true,
            has_large: true,
            has_joint_writes: true,
            has_long_writes: true,
            has_ranges: true,
            has_handover: true,
            has_copy_range: true,
        };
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
        let records = vec![(Key::Inode(DIR), Some(Value::Inode(inode(Kind::Directory, 0o777))))];
        let records = postcard::to_vec(&records).unwrap().into();
        let answer = Answer::Records { answer: Box::new(Answer::Attr(attr(DIR.0))), records };
        self.says(ToMount::Replies(vec![(3, Reply::Done(answer))]));
    }

    /// A mount whose kernel knows the attributes of its directory.
    fn knowing_the_directory(is_changed: bool) -> Script {
        let mut s = Script::making_a_directory();
        s.directory_comes();
        if is_changed {
            let chmod = SetAttr {
                ino: DIR,
                mode: Some(0o755),
                uid: None,
                gid: None,
                size: None,
                atime: None,
                mtime: None,
                opened: false,
            };
            s.calls += 1;
            s.give(Input::Call { id: CallId(s.calls), cred: Cred::ROOT, thread: None, call: Call::Do(chmod.into()) });
        }
        s.out.clear();
        s.call(Call::Ask(GetAttr { ino: DIR }.into()));
        assert!(s.valid().is_some_and(|valid| valid.attr > 0));
        s
    }

    /// A mount that has made a file ahead, and has it open.
    pub(super) fn with_a_new_file() -> Script {
        let (mut s, name) = (Script::making_a_directory(), Name::first());
        s.directory_comes();
        let (exclusive, truncate, read, write) = (true, false, true, true);
        s.call(Call::Create(Create { dir: DIR, name, mode: 0o666, exclusive, truncate, read, write }));
        s
    }

    /// A mount with an open file that has no name. The nodes have all five commands.
    fn with_an_orphan() -> Script {
        let mut s = Script::with_a_new_file();
        s.call(Call::Do(Unlink { dir: DIR, name: Name::first() }.into()));
        s.wait(100_000);
        (4..=5).for_each(|number| s.done(number));
        s
    }

    /// Shows the directory to some threads, and has another or the same one make a name there. Returns whether the
    /// kernel gets a notice.
    fn notifies_of_mkdir(&mut self, shown_to: &[Option<u32>], by: Option<u32>) -> bool {
        for thread in shown_to {
            self.thread = thread.map(Thread);
            self.call(Call::Ask(GetAttr { ino: DIR }.into()));
        }
        self.out.clear();
        self.thread = by.map(Thread);
        let name = name(&self.calls.to_string());
        let mkdir = self.call(Call::Do(Mkdir { dir: DIR, name, mode: 0o777 }.into()));
        assert!(self.out.iter().any(|output| matches!(output, Output::Ahead(call) if *call == mkdir)));
        self.out.iter().any(|output| matches!(output, Output::ForgetAtOnce(DIR)))
    }

    /// Looks a missing name up until the mount gives it a copy.
    fn miss_twice(&mut self, text: &str) {
        let lookup = Call::Ask(Lookup { dir: DIR, name: LookupName::Name(name(text)) }.into());
        self.call(lookup.clone());
        self.call(lookup);
    }

    /// Whether a write to the file ends at once.
    pub(super) fn writes_ahead(&mut self) -> bool {
        let data = Bytes::from_static(b"bytes");
        let write = self.call(Call::Write { ino: FILE, at: WriteAt::End, data, kill_suid: false, mapped: false });
        self.outcomes().iter().any(|(call, outcome)| *call == write && outcome.is_ok())
    }

    fn keeps_orphan(&mut self) -> bool {
        self.says(ToMount::WhoHolds { round: 1, inos: vec![FILE] });
        self.told().contains(&ToNode::Holds { round: 1, inos: vec![FILE] })
    }

    /// Recalls the directory. Returns the number of the message that offers its copy.
    fn reclaim(&mut self) -> u64 {
        self.says(ToMount::Reclaim(vec![DIR]));
        let offer = |message| if let ToNode::Keep { id, objects } = message { Some((id, objects)) } else { None };
        let (id, objects) = self.told().into_iter().find_map(offer).expect("an offer");
        assert_eq!(objects, [Object::Whole(DIR)]);
        assert!(!self.returns_directory());
        id
    }

    fn returns_directory(&mut self) -> bool {
        self.wait(10_000);
        let returned = Op::from(Return { dirs: vec![DIR], others: Vec::new() });
        self.mount.session.commands().ops().any(|op| *op == returned)
    }
}

#[test]
fn a_write_goes_to_the_log_after_a_slow_request_has_brought_nothing() {
    let (mut s, _) = Script::reserving();
    s.done(1);
    s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::Reserved(DIR)))]));
    let data = Bytes::from_static(b"bytes");
    let write = Call::Write { ino: Ino(5), at: WriteAt::End, data, kill_suid: false, mapped: false };
    s.call(write.clone());
    s.call(write);
    s.says(ToMount::Replies(vec![(3, Reply::Failed(Errno::EIO))]));
    assert_matches!(Vec::from_iter(s.mount.session.commands().ops())[..], [Op::Delegate(_)]);
    s.wait(1_100_000);
    let records = postcard::to_vec(&Vec::<(Key, Option<Value>)>::new()).unwrap().into();
    s.says(ToMount::Replies(vec![(4, Reply::Done(Answer::Records { answer: Box::new(Answer::Done), records }))]));
    let ops = Vec::from_iter(s.mount.session.commands().ops());
    assert_matches!(ops[..], [Op::Write(_)]);
}

#[test]
fn a_first_miss_leaves_no_copy_and_still_needs_the_permission_to_search() {
    let mut s = Script::with_a_new_file();
    let look_up = |s: &mut Script, text| {
        s.out.clear();
        s.call(Call::Ask(Lookup { dir: DIR, name: LookupName::Name(name(text)) }.into()));
        s.outcomes().pop().and_then(|(_, outcome)| outcome.err())
    };
    let copies = s.mount.stats().copies;
    assert_eq!((look_up(&mut s, "one"), s.mount.stats().copies), (Some(Errno::ENOENT), copies));
    s.mount.delegations.records.keep([(Key::Inode(DIR), Some(Value::Inode(inode(Kind::Directory, 0o666))))], s.now);
    assert_eq!(look_up(&mut s, "two"), Some(Errno::EACCES));
}

#[test]
fn a_rename_takes_its_time_to_a_name_that_no_node_lists() {
    let (mut s, new_name) = (Script::with_a_new_file(), name("new"));
    s.call(Call::Ask(Lookup { dir: DIR, name: LookupName::Name(new_name.clone()) }.into()));
    let names = [Name::first(), new_name.clone()].map(|name| Object::Entry(DIR, name));
    let until = s.mount.copies.cache.times(&names[0]).unwrap().until;
    s.call(Call::Do(Rename { dir: DIR, name: Name::first(), new_dir: DIR, new_name, how: RenameHow::Replace }.into()));
    assert!(until > s.now && s.mount.copies.cache.is_own(&names[1]));
    assert_eq!(s.mount.copies.cache.times(&names[1]).unwrap().until, until);
}

#[test]
fn the_kernel_keeps_no_name_of_a_leaving_directory() {
    let (mut s, lookup) =
        (Script::knowing_the_directory(false), Lookup { dir: DIR, name: LookupName::Name(Name::first()) });
    let is_kept = |s: &mut Script| {
        s.out.clear();
        s.call(Call::Ask(lookup.clone().into()));
        s.valid().is_some_and(|valid| valid.entry > 0)
    };
    assert_eq!([is_kept(&mut s), is_kept(&mut s)], [false, true], "only a second miss is worth a copy");
    s.says(ToMount::Reclaim(vec![DIR]));
    assert!(!is_kept(&mut s));
}

#[test]
fn the_kernel_keeps_a_name_of_a_delegated_directory_for_longer_while_no_recall_would_wait() {
    let mut s = Script::with_a_new_file();
    let kept_us = |s: &mut Script, name| {
        s.out.clear();
        s.call(Call::Ask(Lookup { dir: DIR, name: LookupName::Name(name) }.into()));
        s.valid().map(|valid| [valid.entry, valid.attr].map(|until| until.saturating_sub(s.now))).unwrap()
    };
    assert_eq!(kept_us(&mut s, Name::first()), [830_000, 100_000], "the lease of a second, less its margins");
    assert_eq!([(); 2].map(|()| kept_us(&mut s, name("absent"))), [[0, 0], [100_000, 0]]);

    let contested = |s: &mut Script| s.says(ToMount::Recall(vec![Object::Entry(Ino::ROOT, name("job"))]));
    let old_kernel = |s: &mut Script| s.mount.set_expires_names(false);
    let full = |s: &mut Script| s.mount.copies.caching.bytes = 1;
    for hinder in [contested as fn(&mut Script), old_kernel, full] {
        let mut s = Script::with_a_new_file();
        hinder(&mut s);
        assert_eq!(kept_us(&mut s, Name::first()), [100_000; 2]);
    }
}

#[test]
fn a_holder_offers_the_copies_of_the_last_files_in_a_large_directory() {
    const FILES: u64 = 20_000;
    let mut s = Script::with_a_new_file();
    let last = Ino(FILE.0 + FILES);
    for ino in FILE.0 + 1..=last.0 {
        let (ino, cookie, name) = (Ino(ino), Cookie(ino), name(&ino.to_string()));
        let records = &mut s.mount.delegations.records;
        let dir = records.inode(DIR).unwrap();
        let (dir, file) = (Inode { size: dir.size + 1, ..dir.clone() }, records.inode(FILE).unwrap().clone());
        records.keep([(DIR, dir), (ino, file)].map(|(ino, new)| (Key::Inode(ino), Some(Value::Inode(new)))), s.now);
        records.keep_name(DIR, name.clone(), Some(Entry { ino, kind: Kind::File, cookie }));
        s.mount.cover_name(DIR, &name);
        s.mount.cover_object(ino);
    }
    s.call(Call::Ask(Lookup { dir: DIR, name: LookupName::Name(name(&last.0.to_string())) }.into()));
    s.says(ToMount::Reclaim(vec![DIR]));
    let offers = |message| matches!(message, ToNode::Keep { objects, .. } if objects.contains(&Object::Rights(last)));
    assert!(s.told().into_iter().any(offers));
}

#[test]
fn a_change_of_names_needs_a_notice_only_if_an_answer_about_the_directory_may_be_on_its_way() {
    let (mut s, one, other) = (Script::knowing_the_directory(false), Some(1), Some(2));
    assert!(s.notifies_of_mkdir(&[one], one), "an unknown thread has asked before");
    assert!(!s.notifies_of_mkdir(&[one, one], one));
    assert!(!s.notifies_of_mkdir(&[], other));
    assert!(s.notifies_of_mkdir(&[other], one));
    assert!(s.notifies_of_mkdir(&[other, one], one));
    assert!(s.notifies_of_mkdir(&[None], None));
}

/// The change may time out, and be applied later.
#[test]
fn a_forwarded_change_of_names_needs_a_notice_even_without_a_stream() {
    let mut s = Script::knowing_the_directory(false);
    assert_eq!([(); 2].map(|()| s.notifies_of_mkdir(&[Some(1)], Some(1))), [true, false]);
    s.give(Input::Unlinked);
    s.call(Call::Do(Link { ino: Ino(7), dir: DIR, name: Name::first() }.into()));
    assert!(s.out.iter().any(|output| matches!(output, Output::ForgetAtOnce(DIR))));
}

#[test]
fn a_recall_takes_the_mode_that_the_kernel_has_kept_through_a_change_of_names() {
    let mut s = Script::knowing_the_directory(false);
    assert_eq!([(); 2].map(|()| s.notifies_of_mkdir(&[Some(1)], Some(1))), [true, false]);
    s.says(ToMount::Recall(vec![Object::Whole(DIR)]));
    assert!(s.out.iter().any(|output| matches!(output, Output::Forget(Forget::Attr(DIR)))));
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

#[test]
fn the_kernel_keeps_a_returned_object_until_its_copy_is_recalled() {
    let mut s = Script::knowing_the_directory(true);
    let id = s.reclaim();
    s.says(ToMount::Kept { id, objects: vec![Object::Whole(DIR)] });
    assert!(!s.returns_directory(), "the change can still be lost");
    s.done(4);
    assert!(s.returns_directory());
    assert_eq!(s.forgets(), []);
    s.says(ToMount::Recall(vec![Object::Whole(DIR)]));
    assert_eq!(s.forgets(), [Forget::Attr(DIR)]);
}

#[test]
fn a_change_during_a_handover_follows_the_return() {
    let mut s = Script::knowing_the_directory(true);
    let id = s.reclaim();
    let mkdir = Op::from(Mkdir { dir: DIR, name: Name::first(), mode: 0o755 });
    s.call(Call::Do(mkdir.clone()));
    s.says(ToMount::Kept { id, objects: vec![Object::Whole(DIR)] });
    s.done(4);
    let sent = Vec::from_iter(s.mount.session.commands().ops());
    assert_eq!(sent, [&Return { dirs: vec![DIR], others: Vec::new() }.into(), &mkdir]);
    assert_eq!(s.forgets(), []);
}

#[test]
fn a_change_goes_on_as_soon_as_the_kernel_has_to_forget_a_name_in_its_directory() {
    let mut s = Script::knowing_the_directory(false);
    s.miss_twice("absent");
    s.says(ToMount::Reclaim(vec![DIR]));
    let offer = |message| if let ToNode::Keep { id, .. } = message { Some(id) } else { None };
    let id = s.told().into_iter().find_map(offer).expect("an offer");
    let mkdir = s.call(Call::Do(Mkdir { dir: DIR, name: Name::first(), mode: 0o755 }.into()));
    assert_eq!(s.outcomes(), []);
    s.says(ToMount::Kept { id, objects: vec![Object::Whole(DIR)] });
    assert_matches!(s.outcomes()[..], [(call, Ok(_))] if call == mkdir);
}

#[test]
fn the_kernel_forgets_an_object_whose_handover_fails() {
    let refused = |s: &mut Script, id| s.says(ToMount::Kept { id, objects: Vec::new() });
    let unanswered = |s: &mut Script, _| s.wait(400_000);
    let unapplied = |s: &mut Script, id| {
        s.says(ToMount::Kept { id, objects: vec![Object::Whole(DIR)] });
        s.wait(400_000);
    };
    for (fail, is_changed) in [(refused as fn(&mut Script, u64), true), (unanswered, false), (unapplied, true)] {
        let mut s = Script::knowing_the_directory(is_changed);
        let id = s.reclaim();
        fail(&mut s, id);
        assert_eq!(s.forgets(), [Forget::Attr(DIR)]);
        assert!(!s.returns_directory());
        s.forgot(Object::Whole(DIR), true);
        assert!(s.returns_directory());
    }
}

#[test]
fn the_append_that_waits_for_room_in_the_journal_has_the_kernel_forget_the_old_size() {
    const MIB: u64 = 1 << 20;
    let mut s = Script::with_a_new_file();
    let mut append = || {
        s.out.clear();
        let data = Bytes::from(vec![0; MIB as usize]);
        s.call(Call::Write { ino: FILE, at: WriteAt::End, data, kill_suid: false, mapped: false });
        let notifies = s.out.iter().any(|output| matches!(output, Output::ForgetAtOnce(FILE)));
        match s.outcomes()[..] {
            [(_, Ok(Done::Written { offset, len: MIB, ref attr }))] => (notifies, Some((offset, attr.size))),
            [] => (notifies, None),
            ref other => panic!("{other:?}"),
        }
    };
    for before in 0..8 {
        assert_eq!(append(), (false, Some((before * MIB, (before + 1) * MIB))));
    }
    assert_eq!(append(), (true, None));
}

#[test]
fn a_mount_accepts_no_more_writes_after_a_slice_has_found_no_room() {
    for (fault, goes_on) in [(SliceFault::Unreachable, true), (SliceFault::Full, false)] {
        let (mut s, data) = (Script::with_a_new_file(), Bytes::from(vec![0; 100_000]));
        s.call(Call::Write { ino: FILE, at: WriteAt::End, data, kill_suid: false, mapped: false });
        s.wait(300_000);
        let put = |output: &Output| if let Output::Put { call, id, .. } = *output { Some((call, id)) } else { None };
        let (call, id) = s.out.iter().find_map(put).expect("the write is stored as a slice");
        s.give(Input::Put { call, id, outcome: Err(fault) });
        s.grant_terms(0);
        assert_eq!(s.writes_ahead(), goes_on);
    }
}

#[test]
fn an_orphan_is_not_freed_before_its_writes_are_applied() {
    let mut s = Script::with_an_orphan();
    assert!(s.writes_ahead());
    s.call(Call::Release(Handle(1)));
    assert!(s.keeps_orphan());
    s.wait(100_000);
    s.done(6);
    assert!(!s.keeps_orphan());
    assert!(!s.writes_ahead(), "the nodes may free it now");
}

#[test]
fn an_orphan_is_opened_again_only_while_its_user_has_it_open() {
    for (uid, is_open, succeeds) in [(1, true, true), (0, true, true), (1, false, false), (77, true, false)] {
        let mut s = Script::with_an_orphan();
        s.out.clear();
        s.calls += 1;
        let (call, open) = (CallId(s.calls), Call::Open { ino: FILE, read: true, write: false, exec: false });
        s.give(Input::Call { id: call, cred: Cred { uid, gid: 1, groups: None }, thread: None, call: open });
        let question =
            |message| if let ToNode::Ask { id, query: Query::Open(_), .. } = message { Some(id) } else { None };
        let id = s.told().into_iter().find_map(question).expect("only the leader may open an orphan");
        if !is_open {
            s.call(Call::Release(Handle(1)));
        }
        s.out.clear();
        s.says(ToMount::Answer { id, reply: Reply::Failed(Errno::ESTALE), facts: Vec::new() });
        assert_matches!(&s.outcomes()[..], [(ended, outcome)] if *ended == call && outcome.is_ok() == succeeds);
    }
}

#[test]
fn unused_objects_stay_while_a_question_is_repeated_because_of_a_return() {
    let returns_while_it_sees = |version| {
        let mut s = Script::making_a_directory();
        s.directory_comes();
        for second in 1..=11 {
            s.out.clear();
            s.wait(1_000_000);
            s.grant_terms(second);
            s.call(Call::Ask(GetAttr { ino: FILE }.into()));
            for message in s.told() {
                let (ToNode::Ask { id, .. }, attr) = (message, Attr { version, ..attr(FILE.0) }) else { continue };
                s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr)), facts: Vec::new() });
            }
        }
        s.returns_directory()
    };
    assert_eq!([Version(1), Version::DELEGATED].map(returns_while_it_sees), [true, false]);
}

#[test]
fn an_open_orphan_stays_delegated_during_a_pause() {
    let mut s = Script::with_an_orphan();
    s.wait(1_400_000);
    assert!(s.writes_ahead());
}

#[test]
fn lookups_in_a_delegated_directory_fill_no_more_than_the_cache() {
    let mut s = Script::knowing_the_directory(false);
    s.mount.set_caching(Caching { bytes: 20_000, guesses: true });
    for number in 0..1_000 {
        s.miss_twice(&number.to_string());
    }
    assert!((10..100).contains(&s.mount.stats().copies), "{:?}", s.mount.stats());
}

#[test]
fn the_kernel_keeps_the_entries_of_a_long_delegated_directory_for_longer() {
    let kept_us = |names: u64| {
        let mut s = Script::with_a_new_file();
        let records = &mut s.mount.delegations.records;
        for number in 1..names {
            let entry = Entry { ino: FILE, kind: Kind::File, cookie: Cookie(100 + number) };
            records.keep_name(DIR, name(&number.to_string()), Some(entry));
        }
        let dir = Inode { size: names, next_cookie: Cookie(100 + names), ..records.inode(DIR).unwrap().clone() };
        records.keep([(Key::Inode(DIR), Some(Value::Inode(dir)))], s.now);
        s.out.clear();
        s.call(Call::Ask(ReadDir { ino: DIR, after: Cookie(0), max: 1, attrs: true }.into()));
        s.valid().unwrap().entry - s.now
    };
    assert_eq!([1, 30_000].map(kept_us), [100_000, 300_000]);
}

#[test]
fn a_sweep_asks_for_a_directory_before_its_first_change_there() {
    let (dir, child) = (Ino(7), Name::first());
    let is_asked_for = |removed_before: usize, op: &Op| {
        let mut s = Script::making_a_directory();
        s.directory_comes();
        let record = Some(Value::Inode(inode(Kind::Directory, 0o777)));
        s.learn(&GetAttr { ino: dir }.into(), vec![fact(Object::Whole(dir), Key::Inode(dir), record)]);
        for file in 0..removed_before {
            s.call(Call::Do(Unlink { dir: Ino::ROOT, name: name(&file.to_string()) }.into()));
        }
        s.call(Call::Do(op.clone()));
        s.mount.session.commands().ops().any(|op| op.delegates().is_some())
    };
    for op in [Unlink { dir, name: child.clone() }.into(), Rmdir { dir, name: child }.into()] {
        assert_eq!([1, 10].map(|removed_before| is_asked_for(removed_before, &op)), [false, true], "{op:?}");
    }
}

#[test]
fn a_rename_to_a_name_that_a_listing_has_denied_fetches_its_copy_or_returns_the_directory() {
    let answer = |s: &mut Script, lends: bool| {
        let (world, told) = (World::new(), s.told());
        let [ToNode::Ask { id, query, .. } | ToNode::Guess { id, query }] = &told[..] else { panic!("{told:?}") };
        let (reply, facts) = answer_from(&world.store, query, lends);
        s.says(ToMount::Answer { id: *id, reply, facts });
    };
    for lends in [true, false] {
        let (mut s, name) = (Script::knowing_the_directory(false), name("mail"));
        s.call(Call::Do(Mkdir { dir: DIR, name: name.clone(), mode: 0o777 }.into()));
        s.wait(10_000);
        s.done(4);
        s.out.clear();
        s.call(Call::Ask(ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 9, attrs: true }.into()));
        answer(&mut s, true);
        s.call(Call::Ask(Lookup { dir: Ino::ROOT, name: LookupName::Name(name.clone()) }.into()));
        assert_eq!(s.told(), []);
        // The mount forgets its denials each second.
        s.mount.ahead.missing = Default::default();
        let rename =
            Rename { dir: DIR, name: name.clone(), new_dir: Ino::ROOT, new_name: name, how: RenameHow::Replace };
        s.call(Call::Do(rename.into()));
        answer(&mut s, lends);
        let is_sent = s.mount.session.commands().ops().any(|op| matches!(op.plain(), Op::Rename(_)));
        assert_eq!((is_sent, s.mount.delegations.is_leaving(DIR)), (lends, !lends));
    }
}
