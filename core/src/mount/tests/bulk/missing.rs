//! Programs that look for names that do not exist.

use super::*;
use crate::meta::Inode;

impl Reader {
    fn look_for(&mut self, text: &str) -> Result<Answer, Errno> {
        self.try_to_ask(Lookup { dir: Ino::ROOT, name: LookupName::Name(name(text)) })
    }

    /// Looks up a missing name. Returns whether the program had to wait.
    fn misses(&mut self, text: &str) -> bool {
        let before = self.round_trips;
        assert_eq!(self.look_for(text), Err(Errno::ENOENT));
        self.round_trips > before
    }

    fn change_root(&mut self, change: impl FnOnce(&mut Inode)) {
        self.recall([Ino::ROOT]);
        let Some(Value::Inode(root)) = self.store.0.get_mut(&Key::Inode(Ino::ROOT)) else { panic!() };
        root.version = root.version.next();
        change(root);
    }
}

#[test]
fn only_a_whole_listing_denies_a_name_and_only_until_it_is_recalled() {
    let mut reader = Reader::with_files(3_000);
    reader.read_root(1);
    assert!(reader.misses("a") && reader.look_for("0").is_ok());
    reader.read_root(3_000);
    assert!(!reader.misses("b"));
    for number in [0, 1_500, 2_999] {
        let file = reader.look_up(number);
        reader.recall([file]);
        assert_eq!(reader.look_up(number), file);
    }
    reader.recall([Ino::ROOT]);
    reader.ask(GetAttr { ino: Ino::ROOT });
    assert!(reader.misses("c"));
}

#[test]
fn a_listing_with_a_gap_denies_nothing() {
    let mut reader = Reader::with_files(400);
    reader.read_root(1);
    reader.ask(ReadDir { ino: Ino::ROOT, after: Cookie(100), max: 192, attrs: true });
    reader.look_up(150);
}

#[test]
fn the_kernel_keeps_a_denied_name_only_under_its_own_copy() {
    let mut reader = Reader::with_files(3);
    reader.read_root(3);
    for (is_kept, questions) in [(false, 1), (false, 2), (true, 2)] {
        assert!(!reader.misses("a"));
        reader.round_trip();
        assert_eq!((reader.kept > 0, reader.questions), (is_kept, questions));
    }
}

#[test]
fn a_listing_tells_nothing_to_a_caller_who_may_not_search() {
    let mut reader = Reader::with_files(3);
    reader.change_root(|root| (root.uid, root.mode) = (4_321, 0o744));
    reader.read_root(3);
    assert_eq!(reader.look_for("a"), Err(Errno::EACCES));
}

#[test]
fn missing_names_bring_the_listing_of_a_directory_unless_it_keeps_changing() {
    for (changes, waits, listed) in [(false, 7, 100), (true, 50, 0)] {
        let mut reader = Reader::with_files(100);
        let waited = (0..50).filter(|number| {
            if changes {
                reader.change_root(|_| ());
            }
            reader.ask(GetAttr { ino: Ino::ROOT });
            reader.misses(&format!("{number}.h"))
        });
        assert_eq!((waited.count(), reader.listed), (waits, listed));
    }
}

#[test]
fn a_listing_that_the_node_refuses_is_asked_for_ever_more_seldom() {
    let mut reader = Reader { refuses_guesses: true, ..Reader::with_files(3) };
    reader.ask(GetAttr { ino: Ino::ROOT });
    let guesses = (1..50).filter(|number| {
        assert!(reader.misses(&format!("{number}.h")));
        reader.script.out.iter().any(|output| matches!(output, Output::Tell(ToNode::Guess { .. })))
    });
    assert_eq!(Vec::from_iter(guesses), [3, 6, 12, 24, 48]);
}
