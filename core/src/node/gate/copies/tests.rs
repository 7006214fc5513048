//! Tests of the lists of copies, without a machine.

use super::*;
use crate::limits::FORGOTTEN_AT_ONCE;
use crate::meta::ops::ReadDir;
use crate::meta::testing::World;
use crate::meta::{Key, Memory, Recording, Step, Txn};
use crate::types::{Cookie, Cred, Stamp};
use proptest::prelude::*;

const MOUNTS: u64 = 3;
const INOS: u64 = 4;
const LASTS: u64 = 10;

#[derive(Clone, Debug)]
enum Event {
    /// A mount reports that it has no copies.
    Empty(Conn),
    Renew(Conn),
    Give(Conn, Object),
    AskBack(Object),
    Returned(Conn, Object),
    Pass(u64),
    /// One of the copies that are to be removed is removed.
    Forget,
}

fn name(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap()
}

fn object() -> impl Strategy<Value = Object> {
    (0..INOS, 0..4u8).prop_map(move |(ino, part)| match (Ino(ino), part) {
        (ino, 0) => Object::Whole(ino),
        (ino, 1) => Object::Rights(ino),
        (ino, 2) => Object::Entry(ino, name("a")),
        (ino, _) => Object::Entry(ino, name("b")),
    })
}

fn event() -> impl Strategy<Value = Event> {
    let conn = || (0..MOUNTS).prop_map(Conn);
    prop_oneof![
        2 => conn().prop_map(Event::Empty),
        4 => conn().prop_map(Event::Renew),
        9 => (conn(), object()).prop_map(|(conn, object)| Event::Give(conn, object)),
        3 => object().prop_map(Event::AskBack),
        3 => (conn(), object()).prop_map(|(conn, object)| Event::Returned(conn, object)),
        2 => (1..LASTS).prop_map(Event::Pass),
        4 => Just(Event::Forget),
    ]
}

/// Checks that all copies that mounts may use are listed, and that the counts are right, even if other copies are still
/// to be removed.
fn assert_sound(copies: &Copies, now: u64) {
    let mut counted: BTreeMap<Ino, u32> = BTreeMap::new();
    for (object, conn) in copies.of.keys() {
        *counted.entry(object.ino()).or_default() += 1;
        let has = copies.holders.get(conn).is_some_and(|holder| holder.has.contains(object));
        assert!(has || copies.has_nothing(*conn, now), "{conn:?} has no {object:?}");
    }
    assert_eq!(counted, copies.given_of);
    for ino in (0..INOS).map(Ino) {
        let all = copies.of.keys().filter(|(object, _)| object.ino() == ino);
        assert!(copies.noted(Some(ino)).map(|(object, _)| object).eq(all));
    }
    assert!(copies.noted(None).map(|(object, _)| object).eq(copies.of.keys()));
    for (conn, holder) in &copies.holders {
        assert!(holder.has.iter().all(|object| copies.get(*conn, object).is_some()));
    }
}

proptest! {
    #[test]
    fn copies_that_are_still_to_be_removed_hold_nobody_up(events in prop::collection::vec(event(), 0..120)) {
        let (mut copies, mut now) = (Copies::default(), 1);
        for event in events {
            match event {
                Event::Empty(conn) => copies.empty(conn),
                Event::Renew(conn) => assert!(copies.renew(conn, now + LASTS) || !copies.holders.contains_key(&conn)),
                Event::Give(conn, object) => {
                    let given = copies.give(conn, &object, CopyUse::Saves, now);
                    prop_assert!(!given || !copies.has_nothing(conn, now));
                }
                Event::AskBack(object) => {
                    let was_awaited = copies.is_coming_back(&object, None, now);
                    let asked = copies.ask_back(std::slice::from_ref(&object), None, now);
                    prop_assert!(!was_awaited || !asked.is_empty(), "a delegation waits for it in vain");
                    prop_assert_eq!(copies.is_coming_back(&object, None, now), !asked.is_empty());
                    for conn in asked.into_keys() {
                        prop_assert!(copies.holders[&conn].has.contains(&object), "it is waited for in vain");
                    }
                    prop_assert!(copies.holders(&object).all(|(conn, _)| !copies.has_nothing(conn, now)));
                }
                Event::Returned(conn, object) => drop(copies.returned(conn, &[object], now)),
                Event::Pass(time) => {
                    now += time;
                    copies.expire(now, 0);
                }
                Event::Forget => copies.forget_some(1),
            }
            assert_sound(&copies, now);
        }
        copies.expire(now + LASTS, usize::MAX);
        prop_assert!(copies.of.is_empty() && copies.given_of.is_empty() && copies.gone.is_empty());
    }
}

/// When a mount with very many copies ends, everybody else continues to work.
#[test]
fn the_copies_of_a_mount_that_is_gone_are_removed_in_steps() {
    let mut copies = Copies::default();
    copies.empty(Conn(1));
    copies.renew(Conn(1), LASTS);
    let all = 2 * FORGOTTEN_AT_ONCE as u64 + 5;
    assert!((0..all).all(|ino| copies.give(Conn(1), &Object::Whole(Ino(ino)), CopyUse::Saves, 1)));
    for left in [all - FORGOTTEN_AT_ONCE as u64, 5, 0] {
        copies.expire(LASTS, FORGOTTEN_AT_ONCE);
        assert_eq!(copies.of.len() as u64, left);
        let last = Object::Whole(Ino(all - 1 - left));
        assert!(copies.ask_back(&[last], None, LASTS).is_empty());
    }
}

/// Returns a state with so many files in its root, and the facts with which listings bring them.
fn listed_files(files: usize) -> (Memory, Vec<Fact>) {
    let world = World::with_files(files);
    let page = |after: usize| {
        let query = Query::from(ReadDir { ino: Ino::ROOT, after: Cookie(after as u64), max: 1_000, attrs: true });
        let recording = Recording::new(&world.store);
        query.run(&mut Txn::new(&recording, Stamp::default()), &Cred::ROOT).unwrap();
        recording.facts(&query)
    };
    let facts = (0..files).step_by(1_000).flat_map(|first| page(Cookie::FIRST.0 as usize + first + 1_000));
    let facts = facts.filter(|fact| matches!(fact.record, Record::File(..))).collect();
    (world.store, facts)
}

fn with_mounts() -> Copies {
    let mut copies = Copies::default();
    for conn in (0..MOUNTS).map(Conn) {
        copies.empty(conn);
        copies.renew(conn, LASTS);
    }
    copies
}

#[test]
fn a_listed_directory_takes_one_note_and_a_change_recalls_only_its_object() {
    let ((state, files), mut copies) = (listed_files(1_000), with_mounts());
    assert!(files.iter().all(|file| copies.give_file(Conn(1), file, 1)));
    assert_eq!((copies.given_out(), copies.of.len(), copies.holders[&Conn(1)].listed.ranges()), (3_000, 0, 3));
    for changed in files[500].objects().map(|object| vec![object]) {
        copies.single_out(&changed, &state).unwrap();
        assert_eq!(copies.ask_back(&changed, None, 2), BTreeMap::from([(Conn(1), changed.clone())]));
        assert!(!copies.give_file(Conn(1), &files[500], 2));
        copies.returned(Conn(1), &changed, 3);
    }
    let new = [Object::Entry(Ino::ROOT, name("new"))];
    copies.single_out(&new, &state).unwrap();
    assert!(copies.ask_back(&new, None, 3).is_empty());
    assert_eq!(copies.given_out(), 2_997);
}

#[test]
fn all_names_of_a_large_directory_are_recalled_in_steps() {
    let ((state, files), mut copies) = (listed_files(RECALLED_AT_ONCE + 10), with_mounts());
    assert!(files.iter().all(|file| copies.give_file(Conn(1), file, 1)));
    for expected in [RECALLED_AT_ONCE, 10] {
        assert!(copies.are_given(Ino::ROOT));
        (0..2).for_each(|_| copies.single_out_all_of(Ino::ROOT, None, &state).unwrap());
        assert_eq!(copies.of.len(), expected);
        let names = copies.given_objects(Ino::ROOT);
        copies.ask_back(&names, None, 2);
        copies.returned(Conn(1), &names, 2);
    }
    assert!(!copies.are_given(Ino::ROOT));
}

#[test]
fn the_places_of_names_that_a_holder_has_deleted_take_no_long_step_and_are_pruned() {
    let ((state, files), mut copies) = (listed_files(RECALLED_AT_ONCE + 10), with_mounts());
    assert!(files.iter().all(|file| copies.give_file(Conn(1), file, 1)));
    let mut emptied = state.clone();
    emptied.0.retain(|key, _| !matches!(key, Key::Entry(..) | Key::Listing(..)));
    copies.single_out_all_of(Ino::ROOT, None, &emptied).unwrap();
    assert!(copies.are_shared(&[Ino::ROOT], None) && !copies.are_shared(&[Ino::ROOT], Some(Conn(1))));

    for (state, are_left) in [(&state, true), (&emptied, false)] {
        copies.prune_later(Ino::ROOT);
        copies.prune(state);
        assert_eq!(copies.are_given(Ino::ROOT), are_left);
    }
}

#[test]
fn a_delegation_singles_out_only_the_copies_of_other_mounts() {
    let ((state, files), mut copies) = (listed_files(10), with_mounts());
    assert!(files.iter().all(|file| copies.give_file(Conn(1), file, 1) && copies.give_file(Conn(2), file, 1)));
    copies.single_out_all_of(Ino::ROOT, Some(Conn(1)), &state).unwrap();
    assert_eq!([1, 2].map(|conn| copies.holders[&Conn(conn)].has.len()), [0, 10]);
    assert_eq!(copies.given_out(), 60);
}

#[test]
fn a_delegation_ends_the_peace_that_its_recall_began() {
    let mut copies = with_mounts();
    let objects = [Object::Whole(Ino(5)), Object::Rights(Ino(5)), Object::Entry(Ino(5), name("f"))];
    let given = |copies: &mut Copies| objects.each_ref().map(|object| copies.give(Conn(1), object, CopyUse::Saves, 1));
    assert_eq!(given(&mut copies), [true; 3]);
    copies.ask_back(&objects, None, 1);
    copies.returned(Conn(1), &objects, 1);
    assert_eq!(given(&mut copies), [false; 3]);
    copies.changed_hands(Ino(5));
    assert_eq!(given(&mut copies), [true; 3]);
}

proptest! {
    #[test]
    fn listed_copies_behave_like_ordinary_ones(steps in prop::collection::vec((0..6u8, 0..MOUNTS, 0..5usize, 0..3usize), 0..60)) {
        let (state, files) = listed_files(5);
        let (mut copies, mut model) = (with_mounts(), with_mounts());
        for (step, conn, file, part) in steps {
            let (conn, file) = (Conn(conn), &files[file]);
            let object = [file.objects().nth(part).unwrap()];
            match step {
                0 | 1 => {
                    let may = file.objects().all(|object| model.may_give(conn, &object, CopyUse::Saves, 1));
                    prop_assert_eq!(copies.give_file(conn, file, 1), may);
                    file.objects().filter(|_| may).for_each(|object| _ = model.give(conn, &object, CopyUse::Saves, 1));
                }
                2 => [&mut copies, &mut model].into_iter().for_each(|all| _ = all.give(conn, &object[0], CopyUse::Protects, 1)),
                3 => [&mut copies, &mut model].into_iter().for_each(|all| all.gave_back(conn, &object, &state)),
                4 => {
                    copies.single_out(&object, &state).unwrap();
                    prop_assert_eq!(copies.ask_back(&object, Some(conn), 1), model.ask_back(&object, Some(conn), 1));
                }
                _ => prop_assert_eq!(copies.returned(conn, &object, 1), model.returned(conn, &object, 1)),
            }
            let all = |copies: &Copies, of| BTreeSet::from_iter(copies.in_use(of, &state, 1).map(|(object, conn, _)| (object, conn)));
            let ino = object[0].ino();
            prop_assert_eq!((all(&copies, None), all(&copies, Some(ino))), (all(&model, None), all(&model, Some(ino))));
            prop_assert_eq!(copies.are_given(ino), model.are_given(ino));
        }
    }
}

#[test]
fn a_mount_with_few_old_copies_does_not_wait_for_one_with_many() {
    let mut copies = Copies::default();
    let begin = |copies: &mut Copies, conn| {
        copies.empty(conn);
        copies.renew(conn, LASTS);
    };
    for (conn, count) in [(Conn(1), 100), (Conn(2), 1)] {
        begin(&mut copies, conn);
        assert!((0..count).all(|ino| copies.give(conn, &Object::Whole(Ino(ino)), CopyUse::Saves, 1)));
        begin(&mut copies, conn);
    }
    copies.expire(1, 10);
    assert!(copies.give(Conn(2), &Object::Whole(Ino::ROOT), CopyUse::Protects, 1));
}
