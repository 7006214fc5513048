//! Programs that look at many files, and the round trips that they wait for.

mod missing;
mod xattrs;

use super::copies::name;
use super::*;
use crate::meta::ops::{GetAttr, Lookup, LookupName, Mkdir, ReadDir};
use crate::meta::testing::World;
use crate::meta::{Key, Value};
use crate::types::{Cookie, Object};
use std::ops::Range;

/// A mount whose node answers from a real tree, and gives out all copies.
struct Reader {
    script: Script,
    store: Memory,
    round_trips: usize,
    questions: usize,
    /// The time for which the kernel may keep the last answer.
    kept: u64,
    /// Whether the node withholds the copies of directories, as it does while another mount changes them.
    is_changing: bool,
    refuses_guesses: bool,
    /// The number of entries that the node has listed.
    listed: usize,
    /// The time that each answer takes.
    answer_us: u64,
}

impl Reader {
    /// Makes a tree with so many directories in each directory of each level. They are named by their numbers.
    fn new(levels: &[usize]) -> Reader {
        let mut store = World::new().store;
        let mut level = vec![Ino::ROOT];
        for count in levels {
            let names = level.iter().flat_map(|dir| (0..*count).map(|number| (*dir, name(&number.to_string()))));
            let make = |(dir, name)| {
                let mut txn = Txn::new(&store, Stamp::default());
                let Ok(Answer::Attr(made)) = Mkdir { dir, name, mode: 0o755 }.run(&mut txn, &Cred::ROOT) else {
                    panic!()
                };
                let changes = txn.into_changes();
                store.apply(changes);
                made.ino
            };
            level = names.map(make).collect();
        }
        Reader {
            script: Script::connected(),
            store,
            round_trips: 0,
            questions: 0,
            kept: 0,
            is_changing: false,
            refuses_guesses: false,
            listed: 0,
            answer_us: 0,
        }
    }

    /// Makes a root with so many files, which are named by their numbers.
    fn with_files(count: usize) -> Reader {
        Reader { store: World::with_files(count).store, ..Reader::new(&[]) }
    }

    /// Makes so many directories in the root, each with so many files.
    fn with_dirs(dirs: usize, files: usize) -> Reader {
        let mut world = World::new();
        let dirs = (0..dirs).map(|number| world.dir_of(&Cred::ROOT, Ino::ROOT, &number.to_string(), 0o755));
        Vec::from_iter(dirs).into_iter().for_each(|dir| world.fill(dir, files));
        Reader { store: world.store, ..Reader::new(&[]) }
    }

    /// Makes so many directories of 150 files, and gives the mount a cache of this size.
    fn with_tree(dirs: usize, bytes: usize) -> Reader {
        let mut reader = Reader::with_dirs(dirs, 150);
        reader.script.mount.set_caching(Caching { bytes, guesses: true });
        reader
    }

    /// Lists the root's newest directories, and takes so long for each. Returns the number of entries that the node listed.
    fn visit(&mut self, dirs: Range<usize>, takes: u64) -> usize {
        let before = self.listed;
        self.read_root(dirs.len());
        for number in dirs.rev() {
            self.script.wait(takes);
            let dir = self.look_up(number);
            assert_eq!(self.list(dir).len(), 150);
        }
        self.listed - before
    }

    fn ask(&mut self, query: impl Into<Query>) -> Answer {
        self.try_to_ask(query).unwrap()
    }

    /// Asks a question. If the program has to wait, the node answers everything that was sent so far.
    fn try_to_ask(&mut self, query: impl Into<Query>) -> Result<Answer, Errno> {
        self.script.wait(500);
        self.script.says(ToMount::Lease { sent: self.script.now, lasts: 1_100_000, date: TODAY, delegates: false });
        self.script.call(Call::Ask(query.into()));
        loop {
            let response = self.script.out.extract_if(.., |output| matches!(output, Output::Respond { .. })).next();
            match response {
                Some(Output::Respond { outcome, valid, .. }) => {
                    self.kept = valid.entry.saturating_sub(self.script.now);
                    return outcome
                        .map(|done| if let Done::Answer(answer) = done { answer } else { panic!("{done:?}") });
                }
                Some(other) => panic!("{other:?}"),
                None => self.round_trip(),
            }
        }
    }

    fn round_trip(&mut self) {
        self.round_trips += 1;
        for message in self.script.told() {
            let (id, query, keep) = match message {
                ToNode::Ask { id, query, keep, .. } => (id, query, keep),
                ToNode::Guess { id, .. } if self.refuses_guesses => {
                    self.script.says(ToMount::Answer { id, reply: Reply::Failed(Errno::EAGAIN), facts: Vec::new() });
                    continue;
                }
                ToNode::Guess { id, query } => (id, query, true),
                _ => continue,
            };
            let (reply, mut facts) = answer_from(&self.store, &query, keep);
            facts.retain(|fact| !self.is_changing || fact.object != Object::Whole(Ino::ROOT));
            if let Reply::Done(Answer::Listing { entries, .. }) = &reply {
                self.listed += entries.len();
            }
            self.questions += 1;
            self.script.now += self.answer_us;
            self.script.says(ToMount::Answer { id, reply, facts });
        }
    }

    /// Recalls these directories, whose attributes the kernel forgets at once.
    fn recall(&mut self, dirs: impl IntoIterator<Item = Ino>) {
        let objects = Vec::from_iter(dirs.into_iter().map(Object::Whole));
        self.script.says(ToMount::Recall(objects.clone()));
        objects.into_iter().for_each(|object| self.script.forgot(object, true));
    }

    fn look_up(&mut self, number: usize) -> Ino {
        let found = self.ask(Lookup { dir: Ino::ROOT, name: LookupName::Name(name(&number.to_string())) });
        let Answer::Attr(attr) = found else { panic!("{found:?}") };
        attr.ino
    }

    fn list(&mut self, ino: Ino) -> Vec<Ino> {
        let listing = self.ask(ReadDir { ino, after: Cookie(0), max: 192, attrs: true });
        let Answer::Listing { entries, end: true } = listing else { panic!("{listing:?}") };
        entries.iter().map(|entry| entry.ino).collect()
    }

    fn read_root(&mut self, count: usize) {
        self.read(Ino::ROOT, count);
    }

    /// Reads so many entries of a directory, as the kernel does.
    fn read(&mut self, ino: Ino, count: usize) {
        let (mut after, mut read) = (Cookie(0), 0);
        while read < count {
            let page = self.ask(ReadDir { ino, after, max: 192, attrs: true });
            let Answer::Listing { entries, .. } = page else { panic!("{page:?}") };
            (after, read) = (entries.last().unwrap().cookie, read + entries.len());
        }
    }

    /// Returns for how long the kernel may keep the entries of a root that has not changed for this long.
    fn kept_ms(&mut self, unchanged_ms: i128) -> u64 {
        let Some(Value::Inode(root)) = self.store.0.get_mut(&Key::Inode(Ino::ROOT)) else { panic!() };
        root.ctime = Stamp::from_nanos(TODAY.as_nanos() - unchanged_ms * 1_000_000);
        self.read_root(1);
        self.kept / 1_000
    }

    /// Walks as `du` does, or as `ls -R` does: with a lookup of each directory, and some time for its files.
    fn descend(&mut self, dir: Ino, by_name: bool) {
        let listing = self.ask(ReadDir { ino: dir, after: Cookie(0), max: 192, attrs: true });
        let Answer::Listing { mut entries, end: true } = listing else { panic!("{listing:?}") };
        self.script.wait(15_000);
        entries.retain(|entry| entry.kind == Kind::Directory);
        entries.sort_by_key(|entry| by_name.then(|| entry.name.clone()));
        for entry in entries {
            self.ask(Lookup { dir, name: LookupName::Name(entry.name) });
            self.descend(entry.ino, by_name);
        }
    }

    fn walk(&mut self, dir: Ino) -> usize {
        1 + self.list(dir).into_iter().map(|below| self.walk(below)).sum::<usize>()
    }
}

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
