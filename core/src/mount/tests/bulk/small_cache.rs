//! Programs that look at more files than the cache can hold.

use super::*;

#[test]
fn a_directory_larger_than_the_cache_comes_by_the_page_and_names_in_use_stay() {
    let mut reader = Reader::new(&[20_000]);
    reader.script.mount.set_caching(Caching { bytes: 8 << 20, guesses: true });
    for number in 0..20_000 {
        reader.look_up(number);
        assert!(reader.script.mount.stats().copies < 25_000);
        if number % 1_000 == 0 {
            let before = reader.round_trips;
            reader.look_up(0);
            assert_eq!(reader.round_trips, before, "after {number}");
        }
    }
    assert!(reader.round_trips <= 20 * 6, "{}", reader.round_trips);
}

/// The root has so many directories that they come in two pages.
#[test]
fn a_walk_through_a_tree_larger_than_the_cache_has_few_files_listed_twice() {
    let mut reader = Reader::with_tree(300, 16 << 20);
    let (listed, asked) = (reader.visit(0..300, 1_500), reader.script.mount.stats().asked);
    assert!(listed < 45_000 * 7 / 6 && asked < 65, "{listed} entries, {asked} questions");
}

/// The cache holds about 26,000 of the 45,000 files, and needs a part of that for the files that pass through.
#[test]
fn later_walks_through_a_tree_larger_than_the_cache_find_a_part_of_it_here() {
    let mut reader = Reader::with_tree(300, 16 << 20);
    let listed = [(); 4].map(|()| reader.visit(0..300, 15_000));
    let asked = reader.script.mount.stats().asked;
    assert!(listed[1..].iter().all(|listed| *listed < 28_000) && asked < 100, "{listed:?}, {asked} questions");
}

/// The kernel holds on to a fifth of this tree. So the gap in the cache moves, and a walk meets it once or twice.
#[test]
fn fast_walks_fetch_less_than_twice_the_files_that_do_not_fit() {
    let mut reader = Reader::with_tree(250, 16 << 20);
    let listed = [(); 5].map(|()| reader.visit(0..250, 5_000));
    let missing = 250 * 150 - reader.script.mount.stats().copies as usize / 3;
    assert!(listed[1..].iter().sum::<usize>() / 4 < 2 * missing, "{listed:?}, {missing} missing");
}

#[test]
fn a_deep_tree_larger_than_the_cache_is_listed_once_in_either_order() {
    for by_name in [false, true] {
        let mut world = World::new();
        let mut make = |dir, count| {
            Vec::from_iter((0..count).map(|number| world.dir_of(&Cred::ROOT, dir, &format!("{number:02}"), 0o755)))
        };
        let leaves = Vec::from_iter(make(Ino::ROOT, 10).into_iter().flat_map(|dir| make(dir, 40)));
        leaves.into_iter().for_each(|dir| world.fill(dir, 150));
        let mut reader = Reader { store: world.store, ..Reader::new(&[]) };
        reader.script.mount.set_caching(Caching { bytes: 10 << 20, guesses: true });
        reader.descend(Ino::ROOT, by_name);
        assert!((60_410..62_000).contains(&reader.listed), "{} entries, by name: {by_name}", reader.listed);
    }
}

#[test]
fn a_crowded_cache_gets_few_guesses_for_a_program_that_jumps_about() {
    let mut reader = Reader::with_tree(600, 16 << 20);
    reader.read_root(600);
    let mut questions_for = |number| {
        let (dir, before) = (reader.look_up(number), reader.questions);
        reader.list(dir);
        reader.questions - before
    };
    assert_eq!((435..600).rev().map(&mut questions_for).max(), Some(1 + 32));
    assert_eq!(questions_for(300), 1 + 4);
}

#[test]
fn a_directory_in_daily_use_is_evicted_by_repeated_walks_once_at_most() {
    let (mut reader, mut fetched) = (Reader::with_tree(300, 16 << 20), 0);
    for first in (0..30).rev().cycle().take(4 * 30).map(|part| part * 10) {
        for number in (first..first + 10).rev() {
            let dir = reader.look_up(number);
            reader.list(dir);
            reader.script.wait(60_000);
        }
        let (dir, before) = (reader.look_up(299), reader.script.mount.stats().asked);
        reader.list(dir);
        fetched += reader.script.mount.stats().asked - before;
    }
    assert!(fetched <= 1, "{fetched} times");
}

#[test]
fn a_part_that_fits_gets_the_cache_when_the_walks_keep_to_it() {
    let mut reader = Reader::with_tree(300, 16 << 20);
    (0..2).for_each(|_| _ = reader.visit(0..300, 15_000));
    let listed = [(); 3].map(|()| reader.visit(200..300, 15_000));
    assert!(listed[2] < 1_000, "{listed:?}");
}

#[test]
fn random_lookups_in_a_directory_larger_than_the_cache_list_few_pages() {
    let mut reader = Reader::with_files(40_000);
    reader.script.mount.set_caching(Caching { bytes: 8 << 20, guesses: true });
    let mut random = std::iter::successors(Some(1), |last| Some(last * 48_271 % 2_147_483_647));
    random.by_ref().take(1_000).for_each(|number| _ = reader.look_up(number % 40_000));
    let before = reader.listed;
    random.take(1_000).for_each(|number| _ = reader.look_up(number % 40_000));
    assert!(reader.listed - before < 10_000, "{} entries", reader.listed - before);
}
