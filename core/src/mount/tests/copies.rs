//! Conversations between a mount, its node and its kernel about copies.

use super::*;
use crate::meta::ops::{Create, Lookup, LookupName, Mkdir, ReadDir, SetAttr};
use crate::meta::testing::SET_NOTHING;
use crate::meta::{DirEntry, Entry, Fact, Inode, Key, Query, Record, Value};
use crate::types::{Cookie, Object, Version};

pub(super) const WHOLE: Object = Object::Whole(Ino(5));
pub(super) const RIGHTS: Object = Object::Rights(Ino(5));

pub(super) fn inode(kind: Kind, mode: u16) -> Inode {
    let now = Stamp::default();
    Inode {
        kind,
        mode,
        uid: 0,
        gid: 0,
        nlink: 1,
        rdev: 0,
        size: 0,
        allocated: 0,
        covers: 0,
        atime: now,
        mtime: now,
        ctime: now,
        btime: now,
        version: Version(1),
        content: Version(1),
        parent: Ino::ROOT,
        place: Cookie(3),
        next_cookie: Cookie(1),
        target: Bytes::new(),
        xattr_names: 0,
    }
}

pub(super) fn fact(object: Object, key: Key, value: Option<Value>) -> Fact {
    Fact { object, record: Record::Value(key, value) }
}

pub(super) fn of_file() -> Vec<Fact> {
    of_file_with(0)
}

pub(super) fn of_file_with(size: u64) -> Vec<Fact> {
    vec![fact(WHOLE, Key::Inode(Ino(5)), Some(Value::Inode(Inode { size, ..inode(Kind::File, 0o666) })))]
}

pub(super) fn name(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap()
}

/// Facts that say that `text` in the root is the file, and who owns it.
pub(super) fn of_name(text: &str) -> Vec<Fact> {
    let entry = Entry { ino: Ino(5), kind: Kind::File, cookie: Cookie(3) };
    let root = Value::Inode(inode(Kind::Directory, 0o755));
    let mut facts = vec![
        fact(RIGHTS, Key::Inode(Ino(5)), Some(Value::Inode(inode(Kind::File, 0o644)))),
        fact(Object::Rights(Ino::ROOT), Key::Inode(Ino::ROOT), Some(root)),
        fact(Object::Entry(Ino::ROOT, name(text)), Key::Entry(Ino::ROOT, name(text)), Some(Value::Entry(entry))),
    ];
    facts.extend(of_file());
    facts
}

pub(super) fn stat() -> Query {
    GetAttr { ino: Ino(5) }.into()
}

pub(super) fn lookup(text: &str) -> Query {
    Lookup { dir: Ino::ROOT, name: LookupName::Name(name(text)) }.into()
}

impl Script {
    /// A mount whose lease lasts for 0.49 s from now, and that has asked this question in vain before.
    pub(super) fn leased(query: &Query) -> Script {
        let mut s = Script::connected();
        for id in 1..=2 {
            s.call(Call::Ask(query.clone()));
            s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
        }
        s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
        s.out.clear();
        s
    }

    /// Asks, and has the node answer with copies.
    pub(super) fn learn(&mut self, query: &Query, facts: Vec<Fact>) -> Valid {
        self.learn_about(Ino(5), query, facts)
    }

    fn learn_about(&mut self, ino: Ino, query: &Query, facts: Vec<Fact>) -> Valid {
        self.call(Call::Ask(query.clone()));
        let asked = self.told().into_iter().find_map(|m| match m {
            ToNode::Ask { id, keep, .. } => Some((id, keep)),
            _ => None,
        });
        let (id, keep) = asked.expect("a question");
        assert!(keep, "with each question");
        self.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(ino.0))), facts });
        self.now += 1;
        self.valid().expect("an answer")
    }

    pub(super) fn valid(&mut self) -> Option<Valid> {
        let valid = |o| if let Output::Respond { valid, .. } = o { Some(valid) } else { None };
        std::mem::take(&mut self.out).into_iter().find_map(valid)
    }

    /// Whether the mount answers this without asking the node.
    pub(super) fn knows(&mut self, query: &Query) -> bool {
        self.call(Call::Ask(query.clone()));
        let out = std::mem::take(&mut self.out);
        out.iter().any(|o| matches!(o, Output::Respond { .. }))
    }

    pub(super) fn forgets(&mut self) -> Vec<Forget> {
        let forget = |o: &Output| if let Output::Forget(what) = o { Some(what.clone()) } else { None };
        self.out.iter().filter_map(forget).collect()
    }

    /// Returns, in order, the notices that the kernel obeys at once and the messages to the node.
    fn order(&mut self) -> Vec<&'static str> {
        let said = |output: &Output| match output {
            Output::ForgetAtOnce(_) => Some("the kernel forgets"),
            Output::Tell(message) => Some(message.name()),
            _ => None,
        };
        std::mem::take(&mut self.out).iter().filter_map(said).collect()
    }

    /// Tells the mount that the kernel forgot a name or attributes.
    pub(super) fn forgot(&mut self, object: Object, knew: bool) {
        let what = match object {
            Object::Entry(dir, name) => Forget::Name(dir, name),
            Object::Whole(ino) | Object::Rights(ino) => Forget::Attr(ino),
        };
        self.give(Input::Forgot { what, knew });
    }
}

#[test]
fn known_answers_last_until_the_lease_ends() {
    let mut s = Script::leased(&stat());
    let valid = s.learn(&stat(), of_file());
    assert!(
        valid.attr > s.now && valid.attr < s.now + 490_000,
        "less than the leader said, by a tenth, the kernel's ticks and the time to forget pages"
    );
    assert!(s.knows(&stat()));
    s.wait(545_000);
    assert!(s.told().contains(&ToNode::Empty));
    assert!(!s.knows(&stat()));
}

/// The node renews no lease that has run out, unless the mount says that it has no copies.
#[test]
fn a_lease_that_is_over_when_it_comes_ends_like_any_other() {
    let mut s = Script::connected();
    s.says(ToMount::Lease { sent: s.now, lasts: 1_000, date: TODAY, delegates: false });
    s.wait(1);
    assert_eq!(s.told(), [ToNode::Empty]);
}

#[test]
fn a_recall_is_answered_when_the_kernel_has_forgotten() {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets(), [Forget::Attr(Ino(5))]);
    assert_eq!(s.told(), [], "the kernel still knows");
    s.forgot(WHOLE, true);
    assert_eq!(s.told(), [ToNode::Returned(vec![WHOLE])]);
    assert!(!s.knows(&stat()));
}

#[test]
fn an_object_that_the_kernel_never_knew_goes_back_at_once() {
    let mut s = Script::leased(&stat());
    s.call(Call::Open { ino: Ino(5), read: true, write: true, exec: false });
    s.out.clear();
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!((s.forgets(), s.told()), (vec![], vec![ToNode::Returned(vec![WHOLE])]));
}

#[test]
fn a_name_goes_back_when_its_time_is_over_though_the_kernel_is_busy() {
    let mut s = Script::leased(&lookup("f"));
    let valid = s.learn(&lookup("f"), of_name("f"));
    assert!(valid.entry > s.now && valid.entry <= s.now + 100_000, "a name's time is short at first");
    let entry = Object::Entry(Ino::ROOT, name("f"));
    s.says(ToMount::Recall(vec![entry.clone()]));
    assert_eq!(s.forgets(), [Forget::Attr(Ino(5)), Forget::Name(Ino::ROOT, name("f"))]);
    s.out.clear();
    s.wait(50_000);
    assert_eq!(s.told(), []);
    s.wait(80_000);
    assert!(s.told().contains(&ToNode::Returned(vec![entry])));
}

/// Lists the root, which has the file `f`. Returns until when the kernel may keep that entry.
pub(super) fn list(s: &mut Script, facts: Vec<Fact>) -> u64 {
    list_as(s, Kind::File, facts).entry
}

fn list_as(s: &mut Script, kind: Kind, facts: Vec<Fact>) -> Valid {
    s.call(Call::Ask(ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 192, attrs: true }.into()));
    let id = s.asked()[0];
    let entry = DirEntry { cookie: Cookie(3), name: name("f"), ino: Ino(5), kind, attr: Some(attr(5)) };
    let reply = Reply::Done(Answer::Listing { entries: vec![entry], end: true });
    s.says(ToMount::Answer { id, reply, facts });
    s.valid().unwrap()
}

#[test]
fn the_kernel_drops_no_name_that_is_recalled_with_its_whole_directory() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    s.says(ToMount::Recall(vec![Object::Rights(Ino::ROOT), Object::Entry(Ino::ROOT, name("f"))]));
    s.wait(50_000);
    assert_eq!(s.forgets(), [Forget::UsedName(Ino::ROOT, name("f"))]);
}

#[test]
fn the_kernel_keeps_a_listed_directory_if_it_can_be_told_to_ask_again() {
    let entry = Object::Entry(Ino::ROOT, name("f"));
    for missing in [WHOLE, RIGHTS, entry.clone()] {
        let facts = of_name("f").into_iter().filter(|fact| fact.object != missing).collect();
        assert!(!list_as(&mut Script::leased(&stat()), Kind::Directory, facts).subdirectories, "without {missing:?}");
    }
    for expires in [false, true] {
        let mut s = Script::leased(&stat());
        s.mount.set_expires_names(expires);
        assert_eq!(list_as(&mut s, Kind::Directory, of_name("f")).subdirectories, expires);
        s.says(ToMount::Recall(vec![entry.clone()]));
        assert_eq!(s.forgets(), Vec::from_iter(expires.then(|| Forget::UsedName(Ino::ROOT, name("f")))));
    }
}

#[test]
fn the_kernel_keeps_a_listed_entry_only_under_all_its_copies() {
    let entry = Object::Entry(Ino::ROOT, name("f"));
    for missing in [WHOLE, RIGHTS, entry.clone()] {
        let facts = of_name("f").into_iter().filter(|fact| fact.object != missing).collect();
        assert_eq!(list(&mut Script::leased(&stat()), facts), 0, "without {missing:?}");
    }
    let mut s = Script::leased(&stat());
    assert!(list(&mut s, of_name("f")) > s.now);
    // The program may have taken the answer late.
    s.wait(200_000);
    s.out.clear();
    s.says(ToMount::Recall(vec![WHOLE, entry.clone()]));
    assert_eq!((s.forgets(), s.told()), (vec![Forget::Attr(Ino(5)), Forget::Name(Ino::ROOT, name("f"))], vec![]));
    s.forgot(WHOLE, true);
    s.forgot(entry, true);
    assert_eq!(list(&mut s, of_name("f")), 0, "another mount changes names here");
}

#[test]
fn the_kernel_keeps_the_listing_of_a_directory_that_was_recalled_as_a_whole() {
    let mut s = Script::leased(&stat());
    s.says(ToMount::Recall((0..100).map(|number| Object::Entry(Ino::ROOT, name(&number.to_string()))).collect()));
    assert!(list(&mut s, of_name("f")) > s.now);
}

/// Facts that say the same as [`of_name`], as a listing brings them.
fn of_listed(text: &str) -> Vec<Fact> {
    let entry = Entry { ino: Ino(5), kind: Kind::File, cookie: Cookie(3) };
    let record = Record::File(entry, inode(Kind::File, 0o666));
    let root = of_name(text).into_iter().filter(|fact| fact.object == Object::Rights(Ino::ROOT));
    root.chain([Fact { object: Object::Entry(Ino::ROOT, name(text)), record }]).collect()
}

#[test]
fn each_copy_of_a_listed_file_is_recalled_like_an_ordinary_one() {
    for recalled in [WHOLE, RIGHTS, Object::Entry(Ino::ROOT, name("f"))] {
        let conversation = |facts| {
            let mut s = Script::leased(&stat());
            assert!(list(&mut s, facts) > s.now);
            s.wait(150_000);
            assert!(s.knows(&lookup("f")) && s.knows(&stat()));
            s.says(ToMount::Recall(vec![recalled.clone()]));
            s.wait(60_000);
            (s.forgets(), s.told(), s.knows(&lookup("f")), s.knows(&stat()), s.mount.stats().copies)
        };
        let ordinary = conversation(of_name("f"));
        assert!(!ordinary.0.is_empty());
        assert_eq!(conversation(of_listed("f")), ordinary, "{recalled:?}");
    }
}

#[test]
fn a_listed_file_with_two_names_loses_both_when_its_owner_changes() {
    let mut s = Script::leased(&stat());
    list(&mut s, [of_listed("f"), of_listed("g")].concat());
    assert!(s.knows(&lookup("g")));
    s.says(ToMount::Recall(vec![RIGHTS]));
    s.wait(60_000);
    assert_eq!(s.forgets(), ["f", "g"].map(|text| Forget::UsedName(Ino::ROOT, name(text))));
}

#[test]
fn the_rights_of_many_files_go_back_with_their_last_name_and_not_with_the_next_tick() {
    let mut s = Script::leased(&stat());
    let (mut rights, mut names) = (Vec::new(), Vec::new());
    for ino in (10..110).map(Ino) {
        let text = ino.0.to_string();
        let (entry, found) =
            (Object::Entry(Ino::ROOT, name(&text)), Entry { ino, kind: Kind::File, cookie: Cookie(3) });
        let mut facts = of_name(&text);
        facts.retain(|fact| fact.object == Object::Rights(Ino::ROOT));
        facts.push(fact(Object::Rights(ino), Key::Inode(ino), Some(Value::Inode(inode(Kind::File, 0o644)))));
        facts.push(fact(Object::Whole(ino), Key::Inode(ino), Some(Value::Inode(inode(Kind::File, 0o644)))));
        facts.push(fact(entry.clone(), Key::Entry(Ino::ROOT, name(&text)), Some(Value::Entry(found))));
        s.learn_about(ino, &lookup(&text), facts);
        rights.push(Object::Rights(ino));
        names.push(entry);
    }
    s.wait(50_000);
    s.out.clear();
    s.says(ToMount::Recall([&rights[..], &names].concat()));
    let notices = s.forgets();
    assert_eq!(s.told(), []);
    notices.into_iter().for_each(|what| s.give(Input::Forgot { what, knew: true }));
    let told = s.told();
    assert!(rights.into_iter().all(|rights| told.contains(&ToNode::Returned(vec![rights]))), "{told:?}");
}

#[test]
fn a_listing_does_not_bring_back_a_copy_that_is_leaving() {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(list(&mut s, of_listed("f")), 0);
    assert!(!s.knows(&stat()));
}

/// The kernel checks by itself who may search a directory. For a file's owner the kernel goes by what it heard last, so
/// it has to look the file's names up again.
#[test]
fn an_owner_changes_when_the_kernel_looks_up_the_names_again() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    s.says(ToMount::Recall(vec![Object::Rights(Ino::ROOT)]));
    assert_eq!((s.forgets(), s.told()), (vec![], vec![ToNode::Returned(vec![Object::Rights(Ino::ROOT)])]));
    s.says(ToMount::Recall(vec![RIGHTS]));
    assert_eq!((s.forgets(), s.told()), (vec![], vec![]), "the answer may still be on its way to the kernel");
    s.wait(50_000);
    assert_eq!(s.forgets(), [Forget::UsedName(Ino::ROOT, name("f"))]);
    s.out.clear();
    let entry = Object::Entry(Ino::ROOT, name("f"));
    s.forgot(entry.clone(), true);
    assert_eq!(s.told(), [ToNode::GaveBack(vec![entry]), ToNode::Returned(vec![RIGHTS])]);
    assert!(!s.knows(&lookup("f")));
}

#[test]
fn a_notice_waits_until_each_thread_that_has_looked_the_name_up_has_made_another_call() {
    let mut s = Script::leased(&lookup("f"));
    s.thread = Some(Thread(1));
    s.learn(&lookup("f"), of_name("f"));
    s.thread = Some(Thread(2));
    assert!(s.knows(&lookup("f")));
    s.says(ToMount::Recall(vec![RIGHTS]));
    let mut is_told_after = |thread, call| {
        s.thread = Some(Thread(thread));
        s.call(call);
        s.forgets().contains(&Forget::UsedName(Ino::ROOT, name("f")))
    };
    let (ask, read) =
        (Call::Ask(GetAttr { ino: Ino(9) }.into()), Call::Read { ino: Ino(9), offset: 0, len: 1, pages: true });
    assert!(!is_told_after(1, ask.clone()) && !is_told_after(3, ask.clone()));
    assert!(!is_told_after(2, read), "the kernel may have begun this read before the lookup");
    assert!(is_told_after(2, ask));
}

#[test]
fn a_lookup_that_a_change_of_the_owner_has_overtaken_gives_its_name_no_time() {
    let mut s = Script::leased(&lookup("f"));
    s.out.clear();
    s.call(Call::Ask(lookup("f")));
    let id = s.asked()[0];
    s.wait(1_000);
    s.says(ToMount::Recall(vec![RIGHTS]));
    s.wait(60_000);
    s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: of_name("f") });
    assert_eq!(s.valid(), Some(Valid::default()));
    s.out.clear();
    s.call(Call::Ask(lookup("f")));
    assert!(s.valid().is_some_and(|valid| valid.entry > s.now));
}

#[test]
fn a_lookup_that_a_notice_about_its_file_has_overtaken_gives_its_name_no_time() {
    let time_after = |knew| {
        let mut s = Script::leased(&lookup("f"));
        s.out.clear();
        s.call(Call::Ask(lookup("f")));
        let id = s.asked()[0];
        s.wait(1_000);
        s.forgot(WHOLE, knew);
        s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: of_name("f") });
        s.valid().expect("a reply").entry
    };
    assert_eq!(time_after(true), 0);
    assert!(time_after(false) > 0, "a kernel without the file takes the answer's owner");
}

#[test]
fn the_kernel_keeps_no_name_without_the_rights_of_what_it_stands_for() {
    let mut s = Script::leased(&lookup("f"));
    let without = of_name("f").into_iter().filter(|fact| fact.object != RIGHTS).collect();
    let valid = s.learn(&lookup("f"), without);
    assert!(valid.entry == 0 && valid.attr > s.now, "{valid:?}");
    assert!(!s.knows(&lookup("f")), "the node may give them by now");
}

#[test]
fn an_own_change_waits_for_no_recall() {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.call(Call::Do(SetAttr { ino: Ino(5), mode: Some(0o600), ..SET_NOTHING }.into()));
    assert_eq!(s.order(), ["the kernel forgets", "gave_back", "commands"]);
    // An answer from before is not believed, though it comes later.
    assert!(!s.knows(&stat()));
}

#[test]
fn the_results_of_an_own_command_are_known_with_its_reply() {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.call(Call::Do(Mkdir { dir: Ino::ROOT, name: name("f"), mode: 0o755 }.into()));
    s.out.clear();
    s.says(ToMount::Copies(vec![(1, of_name("f"))]));
    assert_eq!(s.told(), [], "the mount gets the copy with the reply");
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Attr(attr(5))))]));
    s.out.clear();
    assert!(s.knows(&lookup("f")));
}

#[test]
fn attributes_that_came_with_a_name_are_waited_for_if_the_kernel_did_not_know_the_object() {
    for knew in [true, false] {
        let mut s = Script::leased(&lookup("f"));
        let valid = s.learn(&lookup("f"), of_name("f"));
        assert!(valid.attr > s.now && valid.attr <= s.now + 100_000);
        s.says(ToMount::Recall(vec![WHOLE]));
        s.out.clear();
        s.forgot(WHOLE, knew);
        assert_eq!(s.told().contains(&ToNode::Returned(vec![WHOLE])), knew);
        s.wait(130_000);
        assert_eq!(s.told().contains(&ToNode::Returned(vec![WHOLE])), !knew);
    }
}

#[test]
fn a_file_goes_back_with_its_name_only_while_its_attributes_may_be_on_their_way() {
    for (pause, goes_back) in [(0, true), (150_000, false)] {
        let mut s = Script::leased(&stat());
        list(&mut s, of_listed("f"));
        s.wait(pause);
        s.says(ToMount::Recall(vec![Object::Entry(Ino::ROOT, name("f"))]));
        s.forgot(WHOLE, true);
        assert_eq!(s.told().contains(&ToNode::GaveBack(vec![WHOLE])), goes_back);
        assert_eq!(s.knows(&stat()), !goes_back);
    }
}

#[test]
fn a_notice_is_repeated_if_the_answer_about_its_object_was_still_on_its_way() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    s.says(ToMount::Recall(vec![WHOLE]));
    s.out.clear();
    s.forgot(WHOLE, false);
    assert_eq!((s.forgets(), s.told()), (vec![], vec![]));
    s.wait(10_000);
    assert_eq!(s.forgets(), [Forget::Attr(Ino(5))]);
    s.out.clear();
    s.forgot(WHOLE, true);
    assert_eq!(s.told(), [ToNode::Returned(vec![WHOLE])]);
}

#[test]
fn facts_asked_for_before_copies_were_given_back_are_not_believed() {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.wait(200_000);
    s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
    s.out.clear();
    // Another question about it is under way when an own change gives the copy back.
    s.call(Call::Ask(lookup("f")));
    s.call(Call::Ask(lookup("f")));
    s.call(Call::Ask(lookup("f")));
    let asked = s.asked().into_iter().max();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.forgot(WHOLE, true);
    s.out.clear();
    s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
    s.give(Input::Unlinked);
    s.give(Input::Linked);
    s.welcome(1);
    s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
    let reply = Reply::Done(Answer::Attr(attr(5)));
    s.says(ToMount::Answer { id: asked.unwrap(), reply, facts: of_name("f") });
    s.out.clear();
    assert!(!s.knows(&lookup("f")), "they are of another stream");
}

/// Seed 53103: the node applied a write in the same step, so the copy with the reply was newer than the reply.
#[test]
fn the_kernel_keeps_nothing_of_a_reply_that_follows_an_answer_under_copies() {
    let mut s = Script::leased(&stat());
    let (exclusive, truncate, read, write) = (false, false, true, true);
    s.call(Call::Create(Create { dir: Ino::ROOT, name: name("f"), mode: 0o666, exclusive, truncate, read, write }));
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Delegated(Ino(5))))]));
    s.says(ToMount::Answer { id: 3, reply: Reply::Done(Answer::Attr(attr(5))), facts: of_file() });
    s.says(ToMount::Copies(vec![(2, of_file_with(7))]));
    s.says(ToMount::Replies(vec![(2, Reply::Done(Answer::Attr(attr(5))))]));
    assert_eq!(s.valid(), Some(Valid::default()));
}

/// The node recalls no name for the mount's own command, and no reply will correct it.
#[test]
fn a_name_is_dropped_if_the_session_ends_while_a_command_changes_it() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    s.unlink();
    let has_name = |s: &Script| s.mount.copies.cache.holds(&Object::Entry(Ino::ROOT, name("f")));
    assert!(has_name(&s));
    s.gone(1);
    s.welcome(2);
    assert!(!has_name(&s));
}
