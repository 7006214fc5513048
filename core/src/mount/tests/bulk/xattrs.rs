//! Programs that ask for the extended attributes of each file.

use super::*;
use crate::meta::ops::{GetXattr, ListXattr};
use crate::types::XattrName;

/// Returns a mount that has listed 60 files with this attribute, and the files.
fn tagged(xattr: &str) -> (Reader, Vec<Ino>) {
    let mut world = World::with_files(60);
    (2..62).for_each(|ino| world.set_xattr(Ino(ino), xattr));
    let mut reader = Reader { store: world.store, ..Reader::new(&[]) };
    let files = reader.list(Ino::ROOT);
    (Reader { round_trips: 0, questions: 0, ..reader }, files)
}

#[test]
fn each_question_is_asked_once_for_each_file_and_twice_awaited_in_each_group() {
    let (mut reader, files) = tagged("user.a");
    for &ino in files.iter().chain(&files) {
        let get = |name: &[u8]| GetXattr { ino, name: XattrName::new(name).unwrap() };
        assert_eq!(reader.ask(ListXattr { ino }), Answer::XattrNames("user.a\0".into()));
        reader.ask(get(b"user.a"));
        assert_eq!(reader.try_to_ask(get(b"user.b")), Err(Errno::ENODATA));
    }
    assert_eq!((reader.questions, reader.round_trips), (3 * 60, 3 * 2 * 2));
}

#[test]
fn a_list_with_a_trusted_name_gets_no_copy_and_is_guessed_only_once() {
    let (mut reader, files) = tagged("trusted.a");
    files.iter().for_each(|&ino| drop(reader.ask(ListXattr { ino })));
    assert_eq!((reader.round_trips, reader.questions), (60, 60 + 2 * 28));
}

#[test]
fn many_programs_at_once_cause_a_bounded_number_of_guesses() {
    let (mut reader, files) = tagged("user.a");
    for round in 0..2 {
        for number in 0..20 {
            let name = XattrName::new(format!("user.{round}.{number}").as_bytes()).unwrap();
            for &ino in &files[..2] {
                reader.script.call(Call::Ask(GetXattr { ino, name: name.clone() }.into()));
            }
        }
        reader.round_trip();
        assert_eq!(std::mem::take(&mut reader.questions), 2 * 20 + 4 * 28);
    }
}

#[test]
fn files_that_become_known_after_the_second_question_are_guessed_too() {
    let mut reader = Reader { store: tagged("user.a").0.store, ..Reader::new(&[]) };
    for number in 0..30 {
        let ino = reader.look_up(number);
        reader.ask(ListXattr { ino });
    }
    assert!(reader.round_trips <= 10, "{}", reader.round_trips);
}
