//! Conversations about copies of names that the mount itself renames.

use super::copies::{RIGHTS, list, lookup, name, of_file, of_name};
use super::*;
use crate::meta::ops::{Rename, RenameHow};
use crate::types::Object;

fn rename(old: &str, new: &str, how: RenameHow) -> Op {
    Rename { dir: Ino::ROOT, name: name(old), new_dir: Ino::ROOT, new_name: name(new), how }.into()
}

fn rename_f_to_g() -> Op {
    rename("f", "g", RenameHow::Replace)
}

/// Returns a mount whose kernel knows `f`, and whose rename of it to `g` is under way.
fn renaming_known_name() -> Script {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    s.call(Call::Do(rename_f_to_g()));
    s
}

#[test]
fn the_kernel_keeps_no_names_of_a_directory_that_was_recalled_during_a_change() {
    let mut s = Script::leased(&lookup("h"));
    s.call(Call::Do(rename_f_to_g()));
    s.says(ToMount::Recall((0..100).map(|number| Object::Entry(Ino::ROOT, name(&number.to_string()))).collect()));
    s.says(ToMount::Replies(vec![(1, Reply::Failed(Errno::ENOENT))]));
    s.out.clear();
    assert_eq!([s.learn(&lookup("h"), of_name("h")).entry, list(&mut s, of_name("f"))], [0, 0]);
    assert!(s.knows(&lookup("f")));

    s.call(Call::Do(rename_f_to_g()));
    s.out.clear();
    let entry = Object::Entry(Ino::ROOT, name("f"));
    s.says(ToMount::Recall(vec![entry.clone()]));
    assert_eq!(s.told(), [ToNode::Returned(vec![entry])]);
}

#[test]
fn an_owner_changes_when_the_kernel_has_lost_the_name_of_a_second_rename() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    for (number, old, new) in [(1, "f", "g"), (2, "g", "h")] {
        s.call(Call::Do(rename(old, new, RenameHow::Replace)));
        s.done(number);
    }
    s.says(ToMount::Recall(vec![RIGHTS]));
    assert_eq!(s.forgets(), [], "the answer about the first name may still be on its way to another thread");
    s.wait(50_000);
    assert!(s.forgets().contains(&Forget::UsedName(Ino::ROOT, name("h"))));
}

/// Seed 17214: such a name was renamed, and a `chown` did not reach the new one.
#[test]
fn a_name_without_its_record_gets_no_time() {
    let mut s = renaming_known_name();
    s.done(1);
    s.out.clear();
    assert_eq!(s.learn(&lookup("g"), of_file()).entry, 0);
    assert!(s.learn(&lookup("g"), of_name("g")).entry > 0);
}

#[test]
fn after_a_rename_the_new_name_is_the_kernels_for_as_long_as_the_old_one_was() {
    let mut s = renaming_known_name();
    s.out.clear();
    s.done(1);
    s.out.clear();
    s.says(ToMount::Recall(vec![Object::Entry(Ino::ROOT, name("g"))]));
    assert_eq!(s.forgets(), [Forget::Name(Ino::ROOT, name("g"))]);
}

#[test]
fn only_an_exchange_gives_the_old_name_the_time_of_the_new_one() {
    for how in [RenameHow::Replace, RenameHow::Exchange] {
        for is_answered in [false, true] {
            let mut s = Script::leased(&lookup("g"));
            s.learn(&lookup("g"), of_name("g"));
            s.call(Call::Do(rename("f", "g", how)));
            if is_answered {
                s.done(1);
            }
            s.out.clear();
            let old = Object::Entry(Ino::ROOT, name("f"));
            s.says(ToMount::Recall(vec![old.clone()]));
            assert_eq!(s.told() == [ToNode::Returned(vec![old])], how == RenameHow::Replace);
        }
    }
}

/// Seed 9011296: the name went back before the reply to the own rename was there. With the reply the mount took the
/// name for its own again, and the node did not know that.
#[test]
fn a_name_that_is_asked_back_before_the_own_renames_reply_goes_back_after_it() {
    let mut s = Script::leased(&lookup("f"));
    s.learn(&lookup("f"), of_name("f"));
    let new = Object::Entry(Ino::ROOT, name("g"));
    s.call(Call::Do(rename_f_to_g()));
    s.out.clear();
    s.says(ToMount::Recall(vec![new.clone()]));
    assert_eq!((s.forgets(), s.told()), (vec![], vec![]), "the kernel holds the directory and will know the name");
    s.done(1);
    s.give(Input::Tick);
    assert_eq!(s.forgets(), [Forget::Name(Ino::ROOT, name("g"))]);
    s.out.clear();
    s.forgot(new.clone(), true);
    assert_eq!(s.told(), [ToNode::Returned(vec![new])]);
    for _ in 0..2 {
        s.out.clear();
        s.call(Call::Ask(lookup("g")));
        let ToNode::Ask { id, .. } = s.told().remove(0) else { panic!() };
        s.says(ToMount::Answer { id, reply: Reply::Done(Answer::Attr(attr(5))), facts: Vec::new() });
    }
    assert_eq!(s.learn(&lookup("g"), of_file()).entry, 0, "no copy of the name came");
}

#[test]
fn a_full_cache_does_not_give_back_the_new_name_of_a_rename_under_way() {
    let mut s = Script::leased(&lookup("g"));
    s.learn(&lookup("g"), of_name("g"));
    s.wait(200_000);
    s.learn(&lookup("f"), of_name("f"));
    s.call(Call::Do(rename_f_to_g()));
    s.mount.set_caching(Caching { bytes: 0, guesses: true });
    s.out.clear();
    s.wait(60_000);
    let new = Object::Entry(Ino::ROOT, name("g"));
    assert!(!s.mount.copies.cache.holds(&new));
    assert!(!s.told().iter().any(|message| matches!(message, ToNode::GaveBack(objects) if objects.contains(&new))));
}

/// The reply tells the kernel the owner, and the kernel holds the directory until then.
#[test]
fn an_owner_changes_though_the_name_is_being_renamed() {
    let mut s = renaming_known_name();
    s.out.clear();
    s.says(ToMount::Recall(vec![RIGHTS]));
    s.wait(50_000);
    assert_eq!(s.forgets(), [], "the kernel holds the directory");
    s.done(1);
    s.give(Input::Tick);
    let mut forgets = s.forgets();
    forgets.sort_by_key(|forget| format!("{forget:?}"));
    assert_eq!(forgets, [Forget::UsedName(Ino::ROOT, name("f")), Forget::UsedName(Ino::ROOT, name("g"))]);
    s.out.clear();
    s.forgot(Object::Entry(Ino::ROOT, name("f")), false);
    assert!(!s.told().contains(&ToNode::Returned(vec![RIGHTS])), "it may know the new name");
    s.forgot(Object::Entry(Ino::ROOT, name("g")), true);
    assert!(s.told().contains(&ToNode::Returned(vec![RIGHTS])));
}
