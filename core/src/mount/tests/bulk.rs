//! Programs that look at many files, and the round trips that they wait for.

mod missing;
mod reader;
mod small_cache;
mod xattrs;

use super::copies::name;
use super::*;
use crate::meta::ops::{GetAttr, Lookup, LookupName, ReadDir};
use crate::meta::testing::World;
use crate::meta::{Key, Value};
use crate::types::{Cookie, Object};
use reader::Reader;

#[test]
fn a_walk_waits_for_few_of_its_directories() {
    let mut reader = Reader::new(&[10, 10, 5]);
    assert_eq!(reader.walk(Ino::ROOT), 611);
    assert!(reader.round_trips < 61 && reader.questions < 700, "{}, {}", reader.round_trips, reader.questions);
}

#[test]
fn a_walk_has_the_whole_first_page_of_long_directories_listed_ahead() {
    let mut reader = Reader::with_dirs(20, 600);
    reader.list(Ino::ROOT).into_iter().for_each(|dir| reader.read(dir, 600));
    // Each directory costs one question. The first round trips show how many the link takes at once.
    assert_eq!((reader.questions, reader.round_trips), (21, 6));
}

#[test]
fn programs_ask_for_themselves_if_the_node_refuses_guesses() {
    let mut reader = Reader { refuses_guesses: true, ..Reader::new(&[10, 5]) };
    assert_eq!((reader.walk(Ino::ROOT), reader.questions), (61, 61));
    Reader { refuses_guesses: true, ..Reader::with_files(5_000) }.read_root(5_000);
}

#[test]
fn a_person_who_lists_one_directory_after_another_starts_no_walk() {
    let mut reader = Reader::new(&[10, 10]);
    let mut dir = Ino::ROOT;
    while let Some(below) = reader.list(dir).pop() {
        reader.script.wait(1_500_000);
        dir = below;
    }
    assert_eq!(reader.questions, 3);
}

#[test]
fn a_walk_that_stops_has_little_asked_in_vain() {
    let mut reader = Reader::new(&[30, 30]);
    let below = reader.list(Ino::ROOT);
    reader.list(below[0]);
    (0..10).for_each(|_| reader.round_trip());
    assert_eq!(reader.questions, 2 + 64);
}

#[test]
fn the_guesses_stay_ahead_of_a_long_walk_and_end_with_it() {
    let mut reader = Reader::new(&[20, 50]);
    let mut walked = 0;
    for upper in reader.list(Ino::ROOT).into_iter().take(10) {
        for lower in reader.list(upper) {
            reader.list(lower);
            reader.round_trip();
        }
        walked += 1 + 50;
    }
    (0..10).for_each(|_| reader.round_trip());
    assert_eq!(reader.script.mount.stats().asked, 2, "only the root and its first directory are missed");
    assert!(reader.questions <= 2 + walked + 64, "{}", reader.questions);
}

#[test]
fn a_program_that_lists_one_directory_again_and_again_earns_no_guesses() {
    let mut reader = Reader::new(&[150]);
    let below = reader.list(Ino::ROOT);
    reader.list(below[0]);
    for _ in 0..100 {
        reader.list(below[1]);
        reader.round_trip();
    }
    assert_eq!(reader.questions, 2 + 64);
}

#[test]
fn a_slow_walk_waits_for_as_few_directories_as_a_fast_one() {
    let asked = |pause| {
        let mut reader = Reader::new(&[150]);
        for dir in reader.list(Ino::ROOT) {
            reader.list(dir);
            reader.script.wait(pause);
            reader.round_trip();
        }
        reader.script.mount.stats().asked
    };
    assert_eq!(asked(50_000), asked(0));
}

#[test]
fn a_second_walk_fetches_only_the_directory_that_has_changed() {
    let mut reader = Reader::new(&[30]);
    reader.walk(Ino::ROOT);
    let (changed, before) = (reader.list(Ino::ROOT)[10], reader.questions);
    reader.recall([changed]);
    reader.script.wait(200_000);
    reader.walk(Ino::ROOT);
    assert_eq!(reader.questions - before, 2, "the root and the directory");
}

#[test]
fn a_second_walk_guesses_the_directories_whose_entries_have_changed() {
    let mut reader = Reader::new(&[30, 1]);
    let mut list_all = |changed: Vec<Ino>| {
        let before = reader.script.mount.stats().asked;
        reader.recall(changed.into_iter().chain([Ino(2)]));
        reader.script.wait(200_000);
        let below = Vec::from_iter(reader.list(Ino::ROOT).into_iter().flat_map(|dir| reader.list(dir)));
        (below, reader.script.mount.stats().asked - before)
    };
    let (below, _) = list_all(Vec::new());
    assert!(list_all(below).1 < 5);
}

#[test]
fn slow_lookups_bring_their_page_too() {
    let mut reader = Reader::with_files(1_000);
    for number in 0..20 {
        reader.look_up(number);
        reader.round_trip();
        reader.script.wait(400_000);
    }
    assert_eq!(reader.script.mount.stats().asked, 4);
}

#[test]
fn names_that_are_looked_up_in_a_row_come_by_the_page() {
    let mut reader = Reader::new(&[3_000]);
    (0..1_500).chain((1_500..3_000).rev()).for_each(|number| _ = reader.look_up(number));
    assert_eq!(reader.round_trips, 4 + 3, "four names show the pattern, and three pages follow");
}

/// `git status` looks at all files of its index before it lists their directories.
#[test]
fn the_pages_that_lookups_have_brought_answer_a_listing() {
    for (files, is_upwards) in [(100, true), (100, false), (1_021, true), (1_022, true), (2_500, true), (2_500, false)]
    {
        let mut reader = Reader::with_files(files);
        // The kernel checks the directory's mode first.
        reader.ask(GetAttr { ino: Ino::ROOT });
        (0..files).for_each(|number| _ = reader.look_up(if is_upwards { number } else { files - 1 - number }));
        let guessed = reader.listed;
        reader.read_root(files);
        assert_eq!([guessed, reader.listed], [files; 2], "upwards: {is_upwards}");
    }
}

#[test]
fn guesses_for_lookups_end_at_the_newest_page() {
    for (files, first, has_dir) in [(2_800, 2_045, true), (800, 0, false)] {
        let mut reader = Reader::with_files(files);
        has_dir.then(|| reader.ask(GetAttr { ino: Ino::ROOT }));
        (first..files).for_each(|number| _ = reader.look_up(number));
        (0..3).for_each(|_| reader.round_trip());
        assert_eq!(reader.listed, files - first);
    }
}

#[test]
fn a_long_listing_is_not_asked_for_ahead_where_the_cache_has_it() {
    let mut reader = Reader::with_files(8_000);
    for after in [100, 5_000] {
        reader.ask(ReadDir { ino: Ino::ROOT, after: Cookie(after), max: 192, attrs: true });
    }
    let before = reader.listed;
    reader.read_root(2_000);
    (0..5).for_each(|_| reader.round_trip());
    assert_eq!(reader.listed - before, 3 * 1_024, "the pages down to the cached one");
}

#[test]
fn a_program_that_reads_all_names_first_finds_their_attributes_here() {
    let mut reader = Reader::with_files(6_000);
    let (mut after, mut is_over) = (Cookie(0), false);
    while !is_over {
        let page = reader.ask(ReadDir { ino: Ino::ROOT, after, max: 1_000, attrs: after == Cookie(0) });
        let Answer::Listing { entries, end } = page else { panic!("{page:?}") };
        (after, is_over) = (entries.last().unwrap().cookie, end);
    }
    (0..6_000).for_each(|number| _ = reader.look_up(number));
    assert_eq!(reader.questions, 6, "one for each page");
}

#[test]
fn a_listed_file_takes_less_than_600_bytes_of_the_cache() {
    let mut reader = Reader::with_files(6_000);
    reader.script.mount.set_caching(Caching { bytes: 6_000 * 600, guesses: true });
    let mut look_at_all = || {
        (0..6_000).for_each(|number| _ = reader.look_up(number));
        reader.questions
    };
    assert_eq!(look_at_all(), look_at_all());
}

#[test]
fn the_listings_of_a_command_bring_no_copies() {
    let mut reader = Reader::new(&[5, 5]);
    reader.script.mount.set_caching(Caching { guesses: false, ..Caching::default() });
    assert_eq!(reader.walk(Ino::ROOT), reader.questions);
    assert_eq!(reader.script.mount.stats().copies, 0);
}

#[test]
fn the_pages_of_a_long_listing_are_asked_for_ahead_and_each_once() {
    let mut reader = Reader::new(&[6_000]);
    reader.read_root(6_000);
    assert_eq!((reader.script.mount.stats().asked, reader.questions), (2, 7));
}

#[test]
fn the_mount_gets_as_far_ahead_as_a_listing_has_come_and_as_its_cache_allows() {
    let pages_after_a_pause = |bytes| {
        let mut reader = Reader::with_files(30_000);
        reader.script.mount.set_caching(Caching { bytes, guesses: true });
        reader.read_root(10_000);
        (0..30).for_each(|_| reader.round_trip());
        reader.listed / 1_024
    };
    assert_eq!([256 << 20, 12 << 20].map(pages_after_a_pause), [10 + 9, 10 + 6]);
}

#[test]
fn each_entry_of_a_changing_directory_is_listed_once() {
    let mut reader = Reader { is_changing: true, ..Reader::with_files(3_000) };
    reader.read_root(3_000);
    assert_eq!(reader.listed, 3_000);
}

#[test]
fn the_kernel_keeps_the_entries_of_long_and_of_quiet_directories_for_longer() {
    let kept = |files, unchanged_ms| Reader::with_files(files).kept_ms(unchanged_ms);
    assert_eq!([0, 600, 60_000, -60_000].map(|unchanged_ms| kept(10, unchanged_ms)), [100, 300, 700, 100]);
    assert_eq!(kept(20_000, 0), 200);
}

#[test]
fn the_kernel_keeps_quiet_directories_only_as_long_as_the_room_in_the_cache_lasts() {
    let kept = |bytes| {
        let mut reader = Reader::with_files(10);
        reader.script.mount.set_caching(Caching { bytes, guesses: true });
        reader.kept_ms(60_000)
    };
    assert_eq!([64 << 20, 16 << 20, 1 << 20].map(kept), [700, 327, 100]);
}

#[test]
fn lookups_in_many_small_directories_wait_about_once_in_each() {
    let after = |names: usize, refuses_guesses| {
        let mut reader = Reader { refuses_guesses, ..Reader::new(&[50, 6]) };
        for dir in reader.list(Ino::ROOT) {
            (0..names)
                .for_each(|number| _ = reader.ask(Lookup { dir, name: LookupName::Name(name(&number.to_string())) }));
        }
        reader
    };
    assert!(after(6, false).round_trips < 70);
    assert!(after(6, true).round_trips <= 1 + 50 * (6 + 1), "a refused listing is not repeated");
    assert_eq!(after(3, false).listed, 50, "three names are no pattern");
}

#[test]
fn lookups_in_one_directory_after_the_other_become_a_walk() {
    for (dirs, listed) in [(3, 0..500), (200, 1_400..1_500)] {
        let mut reader = Reader::new(&[200, 6]);
        let mut numbers = Vec::from_iter(0..dirs);
        numbers.sort_by_key(usize::to_string);
        for number in numbers {
            let dir = reader.look_up(number);
            (0..6).for_each(|below| drop(reader.ask(Lookup { dir, name: LookupName::Name(name(&below.to_string())) })));
        }
        assert!(
            reader.round_trips < 40 && listed.contains(&reader.listed),
            "{}, {}",
            reader.round_trips,
            reader.listed
        );
    }
}

#[test]
fn lookups_from_old_names_to_new_ones_bring_few_entries_twice_although_most_names_were_removed() {
    const FILES: usize = 4_000;
    for gap_max in [3, 100] {
        let mut world = World::new();
        for number in 0..FILES {
            world.add_file(Ino::ROOT, number);
            let Some(Value::Inode(root)) = world.store.0.get_mut(&Key::Inode(Ino::ROOT)) else { panic!() };
            root.next_cookie.0 += (number * number % 1_009 % gap_max) as u64;
        }
        let mut reader = Reader { store: world.store, ..Reader::new(&[]) };
        reader.ask(GetAttr { ino: Ino::ROOT });
        (0..FILES).for_each(|number| _ = reader.look_up(number));
        let Reader { listed, round_trips, .. } = reader;
        assert!(listed < 2 * FILES && round_trips < 30, "gaps below {gap_max}: {listed} entries, {round_trips} waits");
    }
}

/// The renewals of the lease wait behind these entries.
#[test]
fn a_walk_asks_for_many_entries_at_once_only_if_they_come_quickly() {
    for (answer_us, expected) in [(1_000, 6_000..20_000), (200_000, 1_000..3_000)] {
        let mut reader = Reader { answer_us, ..Reader::with_dirs(20, 1_000) };
        let mut most = 0;
        for dir in reader.list(Ino::ROOT) {
            let before = reader.listed;
            reader.read(dir, 1);
            most = most.max(reader.listed - before);
        }
        assert!(expected.contains(&most), "{most} entries at once, with {answer_us} us for each answer");
    }
}
