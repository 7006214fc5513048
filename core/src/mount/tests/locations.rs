//! Conversations about a directory that the kernel has in one place while it is in another one.

use super::copies::name;
use super::*;
use crate::meta::ops::{Lookup, LookupName, Mkdir, Rename, RenameHow, Rmdir};

const X: Ino = Ino(2);
const Y: Ino = Ino(3);

fn directory() -> Attr {
    Attr { kind: Kind::Directory, ..attr(7) }
}

fn look(dir: Ino) -> Call {
    Call::Ask(Lookup { dir, name: LookupName::Name(name("a")) }.into())
}

fn made(dir: Ino) -> Call {
    Call::Do(Mkdir { dir, name: name("b"), mode: 0o755 }.into())
}

impl Script {
    /// Looks `a` up in a directory, and has the node give this reply.
    fn looks(&mut self, dir: Ino, reply: Reply) -> CallId {
        let call = self.call(look(dir));
        self.answer_question(reply);
        call
    }

    /// Finds directory 7 under that name.
    fn finds(&mut self, dir: Ino) -> CallId {
        self.looks(dir, Reply::Done(Answer::Attr(directory())))
    }

    /// A mount whose kernel was told that directory 7 is `x/a`.
    fn with_x_a() -> Script {
        let mut s = Script::connected();
        let call = s.finds(X);
        assert_eq!((s.forgets(), s.answered()), (vec![], vec![call]));
        s
    }

    fn has_nothing_there(&mut self) {
        self.give(Input::Forgot { what: Forget::Location(X, name("a")), knew: true });
    }

    fn answered(&mut self) -> Vec<CallId> {
        self.outcomes().into_iter().map(|(call, _)| call).collect()
    }
}

#[test]
fn the_kernel_forgets_where_a_directory_was_before_it_hears_where_it_is() {
    let mut s = Script::with_x_a();
    let call = s.finds(Y);
    assert_eq!((s.forgets(), s.answered()), (vec![Forget::Location(X, name("a"))], vec![]));
    s.has_nothing_there();
    assert_eq!(s.outcomes(), [(call, Ok(Done::Answer(Answer::Attr(directory()))))]);
    // From then on the kernel has the directory there.
    let again = s.finds(Y);
    assert_eq!((s.forgets(), s.answered()), (vec![], vec![again]));
}

#[test]
fn an_answer_waits_for_a_kernel_that_is_busy_only_so_long() {
    let mut s = Script::with_x_a();
    let call = s.finds(Y);
    s.out.clear();
    s.wait(150_000);
    assert_eq!(s.answered(), []);
    assert!(s.mount.needs_tick_soon());
    s.wait(60_000);
    assert_eq!(s.answered(), [call]);
    assert!(!s.mount.needs_tick_soon());
    // By the time the kernel has forgotten the place, nobody waits for that any more.
    s.has_nothing_there();
    assert_eq!(s.answered(), []);
}

/// The program that looks cannot have the old parent locked, because another program changes something there.
#[test]
fn an_answer_waits_longer_while_others_change_the_old_parent() {
    let mut s = Script::with_x_a();
    s.call(made(X));
    let call = s.finds(Y);
    s.out.clear();
    s.wait(250_000);
    s.done(1);
    assert_eq!(s.forgets(), [Forget::Location(X, name("a"))]);
    s.out.clear();
    s.wait(1_000_000);
    assert_eq!(s.answered(), []);
    s.has_nothing_there();
    assert_eq!(s.answered(), [call]);
}

/// The kernel looks once more before it gives the program ESTALE.
#[test]
fn a_second_look_waits_too_if_the_kernel_still_has_the_old_place() {
    let mut s = Script::with_x_a();
    let first = s.finds(Y);
    s.out.clear();
    s.wait(210_000);
    assert_eq!(s.answered(), [first]);
    s.out.clear();
    let second = s.finds(Y);
    assert_eq!(s.answered(), []);
    s.has_nothing_there();
    assert_eq!(s.answered(), [second]);
    let third = s.finds(Y);
    assert_eq!(s.answered(), [third]);
}

#[test]
fn the_kernel_is_told_when_nothing_is_under_way_in_the_old_parent() {
    let mut s = Script::with_x_a();
    let busy = s.call(made(X));
    let call = s.finds(Y);
    assert_eq!((s.forgets(), s.answered()), (vec![], vec![]));
    s.done(1);
    assert_eq!((s.forgets(), s.answered()), (vec![Forget::Location(X, name("a"))], vec![busy]));
    s.has_nothing_there();
    assert_eq!(s.answered(), [call]);
}

/// Otherwise the kernel would take away what is mounted there.
#[test]
fn a_directory_stays_in_its_place_where_nobody_can_be_asked() {
    let mut s = Script::with_x_a();
    s.mount.hearing.patience = Patience::soft(1_000_000);
    let (known, unknown) = (s.call(look(X)), s.call(look(Y)));
    s.out.clear();
    s.wait(1_100_000);
    let shown = Ok(Done::Answer(Answer::Attr(directory())));
    assert_eq!(s.outcomes(), [(known, shown), (unknown, Err(Errno::ETIMEDOUT))]);
}

#[test]
fn a_directory_that_this_mount_has_moved_stays_in_its_new_place_where_nobody_can_be_asked() {
    let (mut s, how) = (Script::with_x_a(), RenameHow::Replace);
    s.call(Call::Do(Rename { dir: X, name: name("a"), new_dir: Y, new_name: name("a"), how }.into()));
    s.done(1);
    s.mount.hearing.patience = Patience::soft(1_000_000);
    let call = s.call(look(Y));
    s.out.clear();
    s.wait(1_100_000);
    assert_eq!(s.outcomes(), [(call, Ok(Done::Answer(Answer::Attr(directory()))))]);
}

#[test]
fn within_one_directory_nobody_waits() {
    let mut s = Script::connected();
    s.call(made(X));
    s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Attr(directory())))]));
    s.out.clear();
    let call = s.finds(X);
    assert_eq!((s.forgets(), s.answered()), (vec![], vec![call]));
}

#[test]
fn a_rename_by_this_mount_needs_no_notice_to_the_kernel() {
    let mut s = Script::with_x_a();
    let how = RenameHow::Replace;
    s.call(Call::Do(Rename { dir: X, name: name("a"), new_dir: Y, new_name: name("a"), how }.into()));
    s.done(1);
    s.out.clear();
    let call = s.finds(Y);
    assert_eq!((s.forgets(), s.answered()), (vec![], vec![call]));
}

#[test]
fn only_the_first_answer_says_that_a_directory_has_moved() {
    for has_successor in [false, true] {
        let mut s = Script::with_x_a();
        if has_successor {
            s.call(Call::Do(Mkdir { dir: X, name: name("a"), mode: 0o755 }.into()));
            s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Attr(Attr { ino: Ino(8), ..directory() })))]));
        }
        for has_moved in [true, false] {
            s.finds(Y);
            s.has_nothing_there();
            assert_eq!(s.out.iter().any(|output| matches!(output, Output::ForgetAtOnce(Y))), has_moved);
            assert_eq!(s.valid().unwrap().has_moved, has_moved);
        }
    }
}

fn replacing(how: RenameHow) -> Call {
    Call::Do(Rename { dir: X, name: name("b"), new_dir: X, new_name: name("a"), how }.into())
}

impl Script {
    /// A mount whose kernel has another directory at `x/b` too. That has taken the first command.
    fn with_x_a_and_b() -> Script {
        let mut s = Script::with_x_a();
        s.call(made(X));
        s.says(ToMount::Replies(vec![(1, Reply::Done(Answer::Attr(Attr { ino: Ino(8), ..directory() })))]));
        s
    }

    fn misses_x_a(&mut self) {
        self.out.clear();
        self.looks(X, Reply::Failed(Errno::ENOENT));
    }

    /// Returns the directory that the kernel takes for removed after this reply to the second command.
    fn removed_by(&mut self, reply: Reply) -> Option<Ino> {
        self.out.clear();
        self.says(ToMount::Replies(vec![(2, reply)]));
        self.valid().expect("the call ends").removed
    }
}

#[test]
fn a_successful_removal_names_the_directory_that_the_kernel_had_there_when_it_began() {
    for call in [Call::Do(Rmdir { dir: X, name: name("a") }.into()), replacing(RenameHow::Replace)] {
        for (reply, removed) in [(Reply::Done(Answer::Done), Some(Ino(7))), (Reply::Failed(Errno::ENOTEMPTY), None)] {
            let mut s = Script::with_x_a_and_b();
            s.call(call.clone());
            s.misses_x_a();
            assert_eq!(s.removed_by(reply), removed);
        }
    }
}

#[test]
fn neither_an_exchange_nor_a_rename_to_a_name_that_the_kernel_has_missed_removes_a_directory() {
    for (how, has_missed) in [(RenameHow::Exchange, false), (RenameHow::Replace, true)] {
        let mut s = Script::with_x_a_and_b();
        if has_missed {
            s.misses_x_a();
        }
        s.call(replacing(how));
        assert_eq!(s.removed_by(Reply::Done(Answer::Done)), None);
    }
}
