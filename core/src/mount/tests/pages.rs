//! Conversations about the pages that a kernel keeps.

use super::copies::{WHOLE, lookup, of_file_with, of_name, stat};
use super::*;
use crate::meta::Fact;
use crate::meta::ops::{Seek, SeekFor};

/// A mount that has a copy of the file. Its kernel read a page through a descriptor that was not opened to be cached.
fn with_a_page() -> Script {
    let mut s = Script::leased(&stat());
    s.learn(&stat(), of_file());
    s.reads(0);
    assert_eq!(s.forgets(), [], "there is a copy");
    s.out.clear();
    s
}

/// Facts about a file with all pages of these tests. The mount would answer a read beyond the end by itself.
fn of_file() -> Vec<Fact> {
    of_file_with(2 << 20)
}

fn page(at: u64) -> Part {
    (at, at + 4096)
}

impl Script {
    fn begins_to_read(&mut self, at: u64) -> (CallId, u64) {
        let call = self.call(Call::Read { ino: Ino(5), offset: at, len: 4096, pages: true });
        (call, self.asks_for_bytes().expect("a question"))
    }

    /// The question for a file's bytes, which comes with the wish for a copy.
    fn asks_for_bytes(&mut self) -> Option<u64> {
        let question = |m| match m {
            ToNode::Ask { id, keep: true, query: Query::ReadLayout(_), .. } => Some(id),
            _ => None,
        };
        self.told().into_iter().find_map(question)
    }

    fn has_bytes(&mut self, asked: u64, facts: Vec<Fact>) {
        let reply = Reply::Done(Answer::Layout(Layout { size: 0, content: Version(1), pieces: Vec::new() }));
        self.says(ToMount::Answer { id: asked, reply, facts });
    }

    fn has_answered(&self, call: CallId) -> bool {
        self.out.iter().any(|o| matches!(o, Output::Respond { call: answered, .. } if *answered == call))
    }

    /// Answers a read, without a copy however often it asks for one.
    fn has_read(&mut self, (call, mut asked): (CallId, u64)) {
        loop {
            self.has_bytes(asked, Vec::new());
            if self.has_answered(call) {
                return;
            }
            asked = self.asks_for_bytes().expect("an answer or a question");
            self.now += 60_000;
        }
    }

    fn reads(&mut self, at: u64) {
        let read = self.begins_to_read(at);
        self.has_read(read);
    }

    /// Has the kernel carry out its notices, and returns the parts of the file that it forgets.
    fn forgets_pages(&mut self) -> Vec<Part> {
        let mut forgotten = Vec::new();
        for what in self.forgets() {
            if let Forget::Pages { ino, mut parts, notice } = what {
                let begin = |part: &Part| self.mount.begin_to_forget(ino, *part);
                if let Some(now) = parts.iter().map(begin).collect::<Option<Vec<_>>>() {
                    parts.clear();
                    forgotten.extend(now.concat());
                }
                self.give(Input::Forgot { what: Forget::Pages { ino, parts, notice }, knew: true });
            }
        }
        forgotten
    }

    pub(super) fn writes_back(&mut self) -> CallId {
        let data = Bytes::from_static(b"x");
        self.call(Call::Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false, mapped: true })
    }

    fn returned(&mut self) -> bool {
        self.told().contains(&ToNode::Returned(vec![WHOLE]))
    }

    fn opens(&mut self, write: bool) -> (Valid, Handle) {
        self.out.clear();
        self.call(Call::Open { ino: Ino(5), read: true, write, exec: false });
        let opened = |o| match o {
            Output::Respond { outcome: Ok(Done::Opened { handle, .. }), valid, .. } => Some((valid, handle)),
            _ => None,
        };
        std::mem::take(&mut self.out).into_iter().find_map(opened).expect("opened from what is known")
    }
}

#[test]
fn pages_are_forgotten_however_the_file_was_opened() {
    let mut s = with_a_page();
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets_pages(), [page(0)]);
    s.forgot(WHOLE, true);
    assert!(s.returned());
    // Without a copy, pages do not stay.
    s.reads(4096);
    assert_eq!(s.forgets_pages(), [page(4096)]);
}

/// The kernel would wait for the read, and if this process was killed then, both would wait for ever.
#[test]
fn the_kernel_is_not_told_to_forget_a_page_that_it_is_reading() {
    let mut s = with_a_page();
    let read = s.begins_to_read(8192);
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets_pages(), [page(0)]);
    s.forgot(WHOLE, true);
    assert!(!s.returned(), "the page that comes may be old by then");
    s.has_read(read);
    assert_eq!(s.forgets_pages(), [page(8192)]);
    assert!(s.returned());
}

#[test]
fn programs_that_go_on_reading_do_not_keep_a_copy_from_going_back() {
    let mut s = with_a_page();
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets_pages(), [page(0)]);
    s.begins_to_read(4096);
    s.forgot(WHOLE, true);
    assert!(s.returned());
}

#[test]
fn a_read_that_holds_up_a_notice_does_not_wait_for_a_new_copy() {
    for (at, holds_up) in [(0, true), (4096, false)] {
        let mut s = with_a_page();
        s.says(ToMount::Recall(vec![WHOLE]));
        s.mount.begin_to_forget(Ino(5), page(0));
        let notices = std::mem::take(&mut s.out);
        let (call, asked) = s.begins_to_read(at);
        s.has_bytes(asked, Vec::new());
        assert_eq!(s.has_answered(call), holds_up);

        let later = std::mem::replace(&mut s.out, notices);
        s.forgets_pages();
        s.forgot(WHOLE, true);
        assert_eq!(s.returned(), !holds_up, "the new page has to be forgotten too");
        s.out = later;
        s.forgets_pages();
        assert_eq!(s.returned(), holds_up);
    }
}

#[test]
fn reads_that_hold_up_one_notice_after_another_do_not_keep_a_copy_for_ever() {
    let mut s = with_a_page();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.mount.begin_to_forget(Ino(5), page(0));
    let is_answered = |_: &u32| {
        let (call, asked) = s.begins_to_read(0);
        s.has_bytes(asked, Vec::new());
        s.has_answered(call)
    };
    assert_eq!((0..100).take_while(is_answered).count(), 16);
}

#[test]
fn when_the_lease_ends_the_kernel_forgets_all_but_what_it_is_reading() {
    let mut s = with_a_page();
    s.reads(4096);
    let read = s.begins_to_read(1 << 20);
    s.out.clear();
    s.wait(600_000);
    assert_eq!(s.forgets_pages(), [(0, 8192)]);
    s.out.clear();
    s.wait(10_000_000);
    assert_eq!(s.forgets_pages(), [], "once is enough");
    s.has_read(read);
    assert_eq!(s.forgets_pages(), [page(1 << 20)]);
}

/// The copy is asked back while a page is being read, and the lease ends before the read does.
#[test]
fn pages_that_were_still_to_be_forgotten_when_the_lease_ended_are() {
    let mut s = with_a_page();
    let read = s.begins_to_read(4096);
    s.says(ToMount::Recall(vec![WHOLE]));
    let mut forgotten = s.forgets_pages();
    s.out.clear();
    s.wait(600_000);
    forgotten.extend(s.forgets_pages());
    s.out.clear();
    s.has_read(read);
    forgotten.extend(s.forgets_pages());
    assert_eq!(forgotten, [page(0), page(4096)]);
}

#[test]
fn a_page_that_was_asked_for_before_there_was_a_copy_is_read_again() {
    let mut s = Script::leased(&stat());
    let (call, before) = s.begins_to_read(0);
    s.now += 1;
    s.learn(&stat(), of_file());
    s.has_bytes(before, Vec::new());
    assert!(!s.has_answered(call), "somebody may have changed it in between");
    let again = s.asks_for_bytes().expect("a question");
    s.has_bytes(again, Vec::new());
    assert!(s.has_answered(call));
    assert_eq!(s.forgets_pages(), []);
}

#[test]
fn a_page_comes_with_a_copy_of_its_file_and_stays_until_that_is_asked_back() {
    let mut s = Script::leased(&stat());
    let (call, asked) = s.begins_to_read(0);
    s.now += 1;
    s.has_bytes(asked, of_file());
    assert!(s.has_answered(call));
    assert_eq!(s.forgets_pages(), []);
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets_pages(), [page(0)]);
    s.forgot(WHOLE, true);
    assert!(s.returned());
}

#[test]
fn a_read_for_pages_asks_until_it_gets_a_copy() {
    let mut s = Script::leased(&stat());
    let (call, mut asked) = s.begins_to_read(0);
    for _ in 0..10 {
        s.now += 1_000;
        s.has_bytes(asked, Vec::new());
        assert!(!s.has_answered(call), "somebody is changing the file");
        asked = s.asks_for_bytes().expect("a question");
    }
    s.has_bytes(asked, of_file());
    assert!(s.has_answered(call));
    assert_eq!(s.forgets_pages(), []);
}

#[test]
fn a_file_that_is_opened_after_pages_came_in_shows_none_of_them() {
    let mut s = with_a_page();
    assert_eq!(s.opens(false).0.pages, Pages::Fresh, "some may be from before the copy");
    assert_eq!(s.opens(false).0.pages, Pages::Known);
}

#[test]
fn only_the_open_of_the_first_writer_drops_pages() {
    let mut s = with_a_page();
    assert_eq!([true, true, false].map(|write| s.opens(write).0.pages), [Pages::No, Pages::Bypassed, Pages::Known]);
}

/// The nodes have data in the second page and in the tenth. The kernel has the first page and the third.
#[test]
fn seeks_count_the_pages_of_a_written_file_as_data() {
    const DATA: [u64; 2] = [1, 9];
    let finds = |has_writer: bool, what: SeekFor, page: u64| {
        let mut s = with_a_page();
        s.reads(2 * 4096);
        s.opens(has_writer);
        let call = s.call(Call::Ask(Seek { ino: Ino(5), offset: page * 4096, what }.into()));
        while !s.has_answered(call) {
            let [ToNode::Ask { id, query: Query::Seek(seek), .. }] = &s.told()[..] else { panic!("no seek") };
            let found = (seek.offset / 4096..512).find(|page| DATA.contains(page) == (what == SeekFor::Data));
            let reply = found.map_or(Reply::Failed(Errno::ENXIO), |page| Reply::Done(Answer::Offset(page * 4096)));
            s.says(ToMount::Answer { id: *id, reply, facts: Vec::new() });
        }
        s.out.iter().find_map(|output| match output {
            Output::Respond { outcome: Ok(Done::Answer(Answer::Offset(at))), .. } => Some(at / 4096),
            _ => None,
        })
    };
    let all = |has_writer, what| [0, 2, 3, 10].map(|page| finds(has_writer, what, page));
    assert_eq!(all(false, SeekFor::Data), [Some(1), Some(9), Some(9), None]);
    assert_eq!(all(true, SeekFor::Data), [Some(0), Some(2), Some(9), None]);
    assert_eq!(all(false, SeekFor::Hole), [0, 2, 3, 10].map(Some));
    assert_eq!(all(true, SeekFor::Hole), [3, 3, 3, 10].map(Some));
}

#[test]
fn a_file_that_another_mount_changed_a_moment_ago_shows_no_pages() {
    let opens = |after_secs: i64, changed_here: bool| {
        let mut s = Script::connected();
        s.says(ToMount::Lease {
            sent: s.now,
            lasts: 600_000,
            date: Stamp { secs: after_secs, nanos: 0 },
            delegates: false,
        });
        if changed_here {
            s.unlink();
            s.says(ToMount::Copies(vec![(1, of_file())]));
            s.done(1);
        } else {
            s.learn(&stat(), of_file());
        }
        s.opens(false).0.pages
    };
    assert_eq!(opens(1, false), Pages::No, "it may be growing");
    assert_eq!(opens(-1, false), Pages::No, "the node's clock may be a little behind the leader's");
    assert_eq!(opens(10, false), Pages::Fresh);
    assert_eq!(opens(1, true), Pages::Fresh);
    assert_eq!(opens(-1, true), Pages::No, "another mount changed it after this one");
}

#[test]
fn the_kernel_is_not_told_to_forget_pages_that_it_is_writing() {
    let mut s = with_a_page();
    s.opens(true);
    s.writes_back();
    s.out.clear();
    s.says(ToMount::Recall(vec![WHOLE]));
    assert_eq!(s.forgets_pages(), [], "the notice and the write would wait for each other");
    s.forgot(WHOLE, true);
    assert!(s.returned());
    s.done(1);
    s.reads(0);
    assert_eq!(s.forgets_pages(), [], "there may be more to be written");
    // Some time after the last write, the file is treated like all others.
    s.out.clear();
    s.wait(41_000_000);
    // A writer's pages also stay while the node is silent.
    assert!(s.mount.keeps_pages(Ino(5)));
    s.says(ToMount::Lease { sent: s.now, lasts: 1_000_000, date: TODAY, delegates: false });
    assert!(s.mount.keeps_pages(Ino(5)), "a write that ends now has had no notice yet");
    assert_eq!(s.forgets_pages(), [page(0)]);
    assert!(!s.mount.keeps_pages(Ino(5)));
    s.reads(8192);
    assert_eq!(s.forgets_pages(), [page(8192)]);
}

#[test]
fn mapped_pages_that_a_recall_has_passed_over_go_though_a_new_copy_is_in_use() {
    let mut s = with_a_page();
    s.opens(true);
    s.writes_back();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.forgot(WHOLE, true);
    s.done(1);
    s.out.clear();
    s.learn(&stat(), of_file());
    for _ in 0..168 {
        s.says(ToMount::Lease { sent: s.now, lasts: 1_000_000, date: TODAY, delegates: false });
        s.call(Call::Ask(stat()));
        s.wait(250_000);
    }
    assert_eq!(s.forgets_pages(), [page(0)]);
}

/// The mount learns only from the first write that a program changed the file through a mapping.
#[test]
fn pages_that_the_kernel_turns_out_to_write_stay_until_it_wrote_them_all() {
    let mut s = with_a_page();
    let (_, writer) = s.opens(true);
    s.says(ToMount::Recall(vec![WHOLE]));
    let told = std::mem::take(&mut s.out);
    s.writes_back();
    s.out = told;
    assert_eq!(s.forgets_pages(), []);
    s.done(1);
    s.out.clear();
    s.call(Call::Release(writer));
    assert_eq!(s.forgets_pages(), [page(0)]);
}

#[test]
fn a_copy_goes_back_though_the_kernel_has_to_write_a_page_before_it_forgets_it() {
    let mut s = with_a_page();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.forgot(WHOLE, true);
    s.writes_back();
    s.out.clear();
    s.wait(10_000);
    assert!(s.returned(), "the write waits for that");
}

#[test]
fn a_copy_goes_back_during_a_mapped_write_though_a_reader_shows_the_pages() {
    let mut s = with_a_page();
    assert_eq!(s.opens(false).0.pages, Pages::Fresh);
    s.writes_back();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.forgot(WHOLE, true);
    assert!(s.returned(), "the write waits for that");
}

/// A mount with a cached page, whose third mapped write waits for the file's delegation.
fn asking_for_a_delegation() -> Script {
    let mut s = with_a_page();
    assert_eq!(s.opens(false).0.pages, Pages::Fresh);
    s.mount.set_durable(Durable::Fsync);
    s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: true });
    let written = |number| (number, Reply::Done(Answer::Written { offset: 0, attr: attr(5) }));
    s.writes_back();
    s.grant_terms(0);
    let second = s.writes_back();
    s.says(ToMount::Replies(vec![written(1), (2, Reply::Done(Answer::Reserved(Ino(100)))), written(3)]));
    assert!(s.has_answered(second));
    s.writes_back();
    let asks = |message: &ToNode| matches!(message, ToNode::Commands(sent) if matches!(sent[0].op, Op::Delegate(_)));
    assert!(s.told().iter().any(asks));
    s
}

#[test]
fn a_copy_goes_back_while_a_mapped_write_waits_for_a_delegation() {
    let mut s = asking_for_a_delegation();
    s.says(ToMount::Recall(vec![WHOLE]));
    s.forgot(WHOLE, true);
    assert!(s.returned(), "the delegation waits for that");
}

#[test]
fn a_read_of_pages_does_not_wait_for_a_delegation() {
    let mut s = asking_for_a_delegation();
    let (call, asked) = s.begins_to_read(4096);
    s.has_bytes(asked, Vec::new());
    assert!(s.has_answered(call));
}

/// The kernel writes changed pages before it forgets them, and would wait for ever if nobody answers.
#[test]
fn pages_of_a_file_that_is_open_for_writing_are_forgotten_when_the_cluster_answers() {
    let mut s = with_a_page();
    let (_, handle) = s.opens(true);
    s.wait(600_000);
    assert_eq!(s.forgets_pages(), []);
    s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
    assert_eq!(s.forgets_pages(), [page(0)]);
    s.out.clear();
    s.reads(0);
    assert_eq!(s.forgets_pages(), [page(0)], "while it answers there is no difference");
    s.call(Call::Release(handle));
}

#[test]
fn the_recall_of_a_copy_that_the_mount_does_not_have_protects_no_pages() {
    let mut s = Script::leased(&stat());
    s.reads(0);
    s.says(ToMount::Recall(vec![WHOLE]));
    assert!(!s.returned(), "the kernel has the page yet");
    assert!(!s.mount.protects_pages(Ino(5)));
}

#[test]
fn a_full_cache_keeps_the_copy_of_a_file_whose_first_page_is_being_read() {
    let copies_left = |reads| {
        let mut s = Script::leased(&stat());
        s.learn(&stat(), of_file());
        if reads {
            s.begins_to_read(0);
        }
        s.mount.set_caching(Caching { bytes: 1, guesses: true });
        for _ in 0..4 {
            s.says(ToMount::Lease { sent: s.now, lasts: 600_000, date: TODAY, delegates: false });
            s.wait(300_000);
        }
        s.mount.stats().copies
    };
    assert_eq!([false, true].map(copies_left), [0, 1]);
}

/// Returns a mount that was stopped beyond its lease and has a new one, and the notices that its kernel still has to take.
fn with_an_outdated_page() -> (Script, Vec<Output>) {
    let mut s = with_a_page();
    s.wait(2_000_000);
    let notices = std::mem::take(&mut s.out);
    s.says(ToMount::Lease { sent: s.now, lasts: 900_000, date: TODAY, delegates: false });
    s.out.clear();
    (s, notices)
}

/// Seed 31956: the reply to a `chmod` had brought the new modification time, and a `read` showed the old page.
#[test]
fn a_reader_waits_for_a_second_at_most_until_outdated_pages_are_forgotten() {
    for forgets in [true, false] {
        let (mut s, notices) = with_an_outdated_page();
        let call = s.call(Call::Ask(stat()));
        let id = s.asked()[0];
        s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: of_file() });
        assert!(!s.has_answered(call));
        s.out = notices;
        if forgets {
            assert_eq!(s.forgets_pages(), [page(0)]);
        } else {
            for _ in 0..5 {
                s.says(ToMount::Lease { sent: s.now, lasts: 900_000, date: TODAY, delegates: false });
                s.wait(200_000);
            }
        }
        assert!(s.has_answered(call));
    }
}

#[test]
fn the_kernel_keeps_no_attributes_while_it_has_outdated_pages() {
    let (mut s, notices) = with_an_outdated_page();
    assert_eq!(s.learn(&lookup("f"), of_name("f")).attr, 0);
    s.out = notices;
    s.forgets_pages();
    s.call(Call::Ask(lookup("f")));
    assert!(s.valid().is_some_and(|valid| valid.attr > 0));
}

#[test]
fn outdated_pages_that_a_notice_has_left_get_another_one() {
    let (mut s, _) = with_an_outdated_page();
    s.give(Input::Forgot { what: Forget::Pages { ino: Ino(5), parts: vec![page(0)], notice: 1 }, knew: true });
    assert_eq!(s.forgets_pages(), [page(0)]);
}
