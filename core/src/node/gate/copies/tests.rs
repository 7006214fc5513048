//! Tests of the lists of copies, without a machine.

use super::*;
use crate::limits::FORGOTTEN_AT_ONCE;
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

fn object() -> impl Strategy<Value = Object> {
    let name = |text: &[u8]| Name::new(text).unwrap();
    (0..INOS, 0..4u8).prop_map(move |(ino, part)| match (Ino(ino), part) {
        (ino, 0) => Object::Whole(ino),
        (ino, 1) => Object::Rights(ino),
        (ino, 2) => Object::Entry(ino, name(b"a")),
        (ino, _) => Object::Entry(ino, name(b"b")),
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
        assert!(copies.listed(Some(ino)).map(|(object, _)| object).eq(all));
    }
    assert!(copies.listed(None).map(|(object, _)| object).eq(copies.of.keys()));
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
                    for conn in copies.ask_back(std::slice::from_ref(&object), None, now).into_keys() {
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
