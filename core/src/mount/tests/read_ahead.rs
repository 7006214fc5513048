//! Programs that read files, and the round trips that they wait for.

use super::*;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::meta::testing::{World, name, slice};
use crate::types::{Cookie, Object};
use std::assert_matches;

const MIB: u32 = 1 << 20;
const PHOTO: u32 = 90_000;

/// A mount whose node answers from a real tree, and gives out all copies.
struct Reader {
    script: Script,
    world: World,
    round_trips: usize,
    /// The time that each answer takes.
    answer_us: u64,
    /// The files whose layouts were asked for.
    asked: Vec<Ino>,
    prefetched: Vec<SlicePart>,
    fault: Option<SliceFault>,
}

/// Returns a part of a slice, in which each byte depends on its place in the long file.
fn bytes(offset: u32, len: u32) -> Bytes {
    (offset..offset + len).map(|at| (at % 251) as u8).collect()
}

fn renew(script: &mut Script) {
    script.says(ToMount::Lease { sent: script.now, lasts: 600_000, date: TODAY, delegates: false });
}

impl Reader {
    fn new() -> Reader {
        let mut script = Script::connected();
        renew(&mut script);
        Reader {
            script,
            world: World::new(),
            round_trips: 0,
            answer_us: 0,
            asked: Vec::new(),
            prefetched: Vec::new(),
            fault: None,
        }
    }

    /// Makes a file that contains its name, and that the mount has seen.
    fn short(&mut self, name: &str, mode: u16) -> Ino {
        let ino = self.world.file_of(&Cred::ROOT, name, mode);
        self.world.write(ino, 0, name.as_bytes());
        self.stat(ino)
    }

    /// Makes a file of 24 slices.
    fn long(&mut self) -> Ino {
        self.of_slices(24)
    }

    fn of_slices(&mut self, count: u64) -> Ino {
        let ino = self.world.file("long");
        for number in 1..=count {
            let data = WriteData::Slice(slice(number, MIB));
            self.world.run(&Cred::ROOT, Write { ino, at: WriteAt::End, data, kill_suid: false }).unwrap();
        }
        self.stat(ino)
    }

    /// Makes so many files of one slice.
    fn photos(&mut self, count: usize) -> Vec<Ino> {
        self.world.fill(Ino::ROOT, count);
        let mut txn = Txn::new(&self.world.store, Stamp::default());
        let photos = Vec::from_iter((2..).map(Ino).take(count));
        for &ino in &photos {
            let data = WriteData::Slice(slice(ino.0, PHOTO));
            Write { ino, at: WriteAt::End, data, kill_suid: false }.run(&mut txn, &Cred::ROOT).unwrap();
        }
        let changes = txn.into_changes();
        self.world.store.apply(changes);
        photos.into_iter().map(|ino| self.stat(ino)).collect()
    }

    fn read_photo(&mut self, ino: Ino) {
        for at in (0..PHOTO).step_by(30_000) {
            assert!(self.read(ino, at, 30_000) == bytes((ino.0 as u32 - 1) * MIB + at, 30_000));
        }
    }

    fn stat(&mut self, ino: Ino) -> Ino {
        self.call(Call::Ask(GetAttr { ino }.into()));
        self.round_trips = 0;
        ino
    }

    fn open(&mut self, ino: Ino) {
        self.call(Call::Open { ino, read: true, write: false, exec: false });
    }

    fn read(&mut self, ino: Ino, offset: u32, len: u32) -> Bytes {
        let Done::Data(pieces) = self.call(Call::Read { ino, offset: offset.into(), len, pages: false }) else {
            panic!()
        };
        pieces.concat().into()
    }

    /// Makes a call. Slices come at once. If the program still has to wait, the node answers all questions so far.
    fn call(&mut self, call: Call) -> Done {
        self.script.call(call);
        loop {
            let next = self.script.out.extract_if(.., |output| !matches!(output, Output::Tell(_))).next();
            match next {
                Some(Output::Respond { outcome, .. }) => return outcome.unwrap(),
                Some(Output::Prefetch { parts, .. }) => self.prefetched.extend(parts),
                Some(Output::Get { call, parts }) => {
                    let parts = parts.iter().map(|part| bytes((part.id.number as u32 - 1) * MIB + part.at, part.len));
                    self.script.give(Input::Got { call, outcome: self.fault.take().map_or(Ok(parts.collect()), Err) });
                }
                Some(Output::Forget(what)) => self.script.give(Input::Forgot { what, knew: true }),
                Some(other) => panic!("{other:?}"),
                None => self.round_trip(),
            }
        }
    }

    fn round_trip(&mut self) {
        assert!(!self.script.out.is_empty(), "the program waits for nothing");
        self.round_trips += 1;
        for message in self.script.told() {
            let (id, query, keep) = match message {
                ToNode::Ask { id, query, keep, .. } => (id, query, keep),
                ToNode::Guess { id, query } => (id, query, true),
                _ => continue,
            };
            let (reply, facts) = answer_from(&self.world.store, &query, keep);
            assert_matches!(reply, Reply::Done(_), "{query:?} gets {reply:?}");
            self.asked.extend(query.subject().filter(|_| matches!(query, Query::ReadLayout(_))));
            if self.answer_us > 0 {
                self.script.now += self.answer_us;
                renew(&mut self.script);
            }
            self.script.says(ToMount::Answer { id, reply, facts });
        }
    }
}

#[test]
fn a_short_file_comes_with_the_open() {
    let mut reader = Reader::new();
    let file = reader.short("abcdef", 0o644);
    reader.open(file);
    reader.round_trip();
    assert_eq!([(0, 99), (2, 3), (6, 1)].map(|(at, len)| reader.read(file, at, len)), ["abcdef", "cde", ""]);
    assert_eq!((reader.round_trips, reader.asked), (1, vec![file]));
}

#[test]
fn a_kept_layout_answers_nothing_after_a_change_or_without_a_lease() {
    for is_recalled in [true, false] {
        let mut reader = Reader::new();
        let file = reader.short("old", 0o644);
        reader.open(file);
        assert_eq!(reader.read(file, 0, 3), "old");
        match is_recalled {
            true => reader.script.says(ToMount::Recall(vec![Object::Whole(file)])),
            false => reader.script.wait(600_000),
        }
        reader.world.write(file, 0, b"new");
        assert_eq!(reader.read(file, 0, 3), "new");
        reader.stat(file);
        assert_eq!(reader.script.mount.stats().copies, u64::from(is_recalled));
        assert_eq!(reader.read(file, 0, 3), "new");
    }
}

#[test]
fn short_files_come_in_groups_and_each_once_but_none_with_other_rights() {
    let mut reader = Reader::new();
    reader.short("private", 0o600);
    let files = Vec::from_iter((0..200).map(|number| reader.short(&number.to_string(), 0o644)));
    for (number, file) in files.iter().enumerate().rev() {
        reader.open(*file);
        assert_eq!(reader.read(*file, 0, 9), number.to_string());
    }
    reader.asked.sort();
    assert_eq!(reader.asked, files);
    assert!(reader.round_trips <= 10, "{}", reader.round_trips);
}

#[test]
fn a_long_file_is_fetched_ahead_of_its_reader() {
    const LEN: u32 = 3 << 17;
    let mut reader = Reader::new();
    let file = reader.long();
    for at in (0..24 * MIB).step_by(LEN as usize) {
        assert!(reader.read(file, at, LEN) == bytes(at, LEN), "at {at}");
    }
    assert_eq!(Vec::from_iter(reader.prefetched.iter().map(|part| part.id.number)), Vec::from_iter(2..=24));
    assert!(reader.round_trips <= 10, "{}", reader.round_trips);
}

#[test]
fn random_reads_in_a_large_file_start_no_guesses() {
    let mut reader = Reader::new();
    let file = reader.long();
    for step in 0..200 {
        reader.read(file, step * 2_503 % 6_144 * 4_096, 4_096);
    }
    assert_eq!((reader.asked.len(), reader.prefetched.len()), (200, 0));
}

#[test]
fn random_reads_in_a_small_file_bring_each_window_once_unless_the_file_keeps_changing() {
    for (changes, windows, questions) in [(false, 8, 0..150), (true, 0, 1_000..1_001)] {
        let mut reader = Reader::new();
        let file = reader.of_slices(8);
        for step in 0..1_000 {
            if changes && step % 30 == 0 {
                reader.script.says(ToMount::Recall(vec![Object::Whole(file)]));
                reader.world.write(file, 8 * u64::from(MIB), b"new");
                reader.stat(file);
            }
            let at = step * 839 % 2_047 * 4_096;
            assert!(reader.read(file, at, 4_096) == bytes(at, 4_096), "at {at}");
        }
        assert_eq!(reader.prefetched.len(), windows);
        assert!(questions.contains(&reader.asked.len()), "{}", reader.asked.len());
    }
}

#[test]
fn a_read_that_misses_a_slice_asks_for_a_new_layout() {
    let mut reader = Reader::new();
    let file = reader.long();
    (0..4).for_each(|at| drop(reader.read(file, at * MIB, MIB)));
    for (fault, round_trips) in [(None, 0), (Some(SliceFault::Missing), 1)] {
        (reader.fault, reader.round_trips) = (fault, 0);
        assert_eq!((reader.read(file, 3 * MIB, 9), reader.round_trips), (bytes(3 * MIB, 9), round_trips));
    }
}

#[test]
fn a_long_file_of_small_writes_does_not_crowd_the_stream() {
    let mut reader = Reader::new();
    let file = reader.world.file("log");
    (0..18).for_each(|step| reader.world.write(file, step * u64::from(MIB / 3 + 1), &[7; 60_000]));
    for at in 0..5 {
        reader.read(file, at * MIB, MIB);
    }
    reader.stat(file);
    assert_eq!(reader.asked.len(), 5 + 1);
}

#[test]
fn photos_are_fetched_ahead_in_both_directions_and_each_once() {
    for is_reversed in [false, true] {
        let mut reader = Reader::new();
        reader.script.mount.set_caching(Caching { bytes: 32 << 20, guesses: true });
        let mut photos = reader.photos(150);
        if is_reversed {
            photos.reverse();
        }
        photos[..100].iter().for_each(|photo| reader.read_photo(*photo));
        reader.round_trip();
        reader.read(photos[99], PHOTO, 1);
        let lead = MIB.div_ceil(PHOTO) as usize;
        assert_eq!(Vec::from_iter(reader.prefetched.iter().map(|part| Ino(part.id.number))), photos[2..100 + lead]);
        assert!(reader.round_trips <= 20, "{}", reader.round_trips);
    }
}

#[test]
fn readers_of_headers_and_trailers_and_of_scattered_or_few_photos_start_no_guesses() {
    let mut reader = Reader::new();
    let photos = reader.photos(100);
    for photo in &photos {
        [0, PHOTO - 4_096].into_iter().for_each(|at| drop(reader.read(*photo, at, 4_096)));
    }
    assert_eq!(reader.asked.len(), 200);

    for (step, pause) in [(5, 0), (1, 1_000_000)] {
        let mut reader = Reader::new();
        for photo in reader.photos(10 * step).into_iter().step_by(step) {
            for _ in 0..4 {
                reader.script.wait(pause / 4);
                renew(&mut reader.script);
            }
            reader.read_photo(photo);
        }
        assert!(reader.script.mount.stats().copies >= 10);
        assert_eq!(reader.prefetched, []);
    }
}

#[test]
fn files_of_small_writes_are_not_fetched_as_neighbours() {
    let mut reader = Reader::new();
    let files = Vec::from_iter((0..6).map(|number| {
        let file = reader.world.file(&number.to_string());
        [0, 50_000].into_iter().for_each(|at| reader.world.write(file, at, &[7; 50_000]));
        reader.stat(file)
    }));
    for (read, file) in files.into_iter().enumerate() {
        assert_eq!(reader.read(file, 0, MIB).len(), 100_000);
        assert_eq!(reader.asked.len(), read + 1);
    }
}

#[test]
fn a_fast_link_gets_more_short_files_at_once_than_a_slow_one() {
    for (answer_us, most) in [(1_000, 8), (100_000, 2)] {
        let mut reader = Reader::new();
        let files = Vec::from_iter((0..30).map(|number| {
            let file = reader.world.file(&number.to_string());
            reader.world.write(file, 0, &[7; 60_000]);
            reader.stat(file)
        }));
        reader.answer_us = answer_us;
        let at_once = files.into_iter().map(|file| {
            reader.open(file);
            reader.read(file, 0, MIB);
            std::mem::take(&mut reader.asked).len()
        });
        assert_eq!(at_once.max(), Some(most));
    }
}

/// Returns a mount that has listed 300 files. Files with neighbouring names were made far apart.
fn shuffled(data: fn(Ino) -> WriteData) -> Reader {
    let mut reader = Reader::new();
    for number in 0..300 {
        let ino = reader.world.file(&format!("{:03}", number * 19 % 300));
        reader.world.run(&Cred::ROOT, Write { ino, at: WriteAt::End, data: data(ino), kill_suid: false }).unwrap();
    }
    reader.script.mount.set_caching(Caching { bytes: 64 << 20, guesses: true });
    reader.call(Call::Ask(ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 400, attrs: true }.into()));
    reader
}

#[test]
fn a_reader_by_name_gets_the_files_with_the_next_names() {
    for data in [|_| WriteData::Inline("short".into()), |ino: Ino| WriteData::Slice(slice(ino.0, PHOTO))] {
        for numbers in [Vec::from_iter(0..100), Vec::from_iter((200..300).rev())] {
            let mut reader = shuffled(data);
            for number in numbers {
                let lookup = Lookup { dir: Ino::ROOT, name: LookupName::Name(name(&format!("{number:03}"))) };
                let Done::Answer(Answer::Attr(file)) = reader.call(Call::Ask(lookup.into())) else { panic!() };
                reader.open(file.ino);
                assert_eq!(reader.read(file.ino, 0, MIB).len() as u64, file.size);
            }
            let (waits, fetched) = (reader.round_trips, reader.asked.len());
            assert!(waits <= 15 && fetched <= 100 + 32, "{waits} waits for {fetched} files");
        }
    }
}

#[test]
fn many_files_that_are_read_in_turn_share_the_room_for_guesses() {
    const FILES: u32 = 24;
    const SLICES: u32 = 8;
    let mut reader = Reader::new();
    reader.script.mount.set_caching(Caching { bytes: 256 << 20, guesses: true });
    let files = Vec::from_iter((0..FILES).map(|number| reader.world.file(&number.to_string())));
    for (number, &ino) in (1..=FILES * SLICES).zip(files.iter().cycle()) {
        let data = WriteData::Slice(slice(number.into(), MIB));
        reader.world.run(&Cred::ROOT, Write { ino, at: WriteAt::End, data, kill_suid: false }).unwrap();
    }
    files.iter().for_each(|file| _ = reader.stat(*file));
    for at in (0..4 * MIB).step_by(MIB as usize / 2) {
        files.iter().for_each(|file| drop(reader.read(*file, at, MIB / 2)));
    }
    reader.stat(Ino::ROOT);
    let unread = reader.prefetched.iter().filter(|part| part.id.number > u64::from(4 * FILES)).count() as u32;
    assert!((FILES..=2 * FILES).contains(&unread), "{unread} slices");
}

#[test]
fn a_reader_gets_no_more_guesses_than_a_small_cache_can_hold() {
    let mut reader = Reader::new();
    reader.script.mount.set_caching(Caching { bytes: 32 << 20, guesses: true });
    let ino = reader.world.file("file");
    for number in 1..=20 {
        let data = WriteData::Slice(slice(number, MIB));
        reader.world.run(&Cred::ROOT, Write { ino, at: WriteAt::End, data, kill_suid: false }).unwrap();
    }
    reader.stat(ino);
    (0..10 * MIB + MIB / 2).step_by(MIB as usize / 2).for_each(|at| drop(reader.read(ino, at, MIB / 2)));
    reader.stat(Ino::ROOT);
    let held = reader.prefetched.iter().filter(|part| part.id.number > 10).count();
    assert!((2..=4).contains(&held), "{held} slices of 1 MiB, in a room of 4 MiB");
}

#[test]
fn a_file_just_above_the_short_ones_is_fetched_after_a_few_jumps() {
    let mut reader = Reader::new();
    let (ino, data) = (reader.world.file("file"), WriteData::Slice(slice(1, 92_000)));
    reader.world.run(&Cred::ROOT, Write { ino, at: WriteAt::End, data, kill_suid: false }).unwrap();
    reader.stat(ino);
    reader.read(ino, 0, 64);
    assert_eq!(reader.prefetched, [], "a look at its head fetches nothing more");
    let before = reader.round_trips;
    (1..20).for_each(|jump| drop(reader.read(ino, jump * 37_000 % 80_000, 64)));
    assert_eq!((reader.round_trips - before, reader.prefetched.len()), (2, 1));
}

impl Reader {
    /// Reads a range of the long file in pieces of 4 KiB. Returns the round trips for that.
    fn read_in_pieces(&mut self, file: Ino, range: std::ops::Range<u32>) -> usize {
        let before = self.round_trips;
        range.step_by(4_096).for_each(|at| assert!(self.read(file, at, 4_096) == bytes(at, 4_096), "at {at}"));
        self.round_trips - before
    }
}

#[test]
fn short_reads_in_order_get_the_window_in_which_they_begin() {
    let mut reader = Reader::new();
    let file = reader.long();
    reader.read_in_pieces(file, 9 * MIB..9 * MIB + 60_000);
    assert_eq!(reader.prefetched, []);
    assert_eq!(reader.read_in_pieces(file, 3 * MIB..3 * MIB + MIB / 4), 17);
    assert_eq!(Vec::from_iter(reader.prefetched.iter().map(|part| part.id.number)), [4]);
}

#[test]
fn the_bytes_ahead_of_a_reader_are_fetched_again_after_a_pause_but_not_for_a_single_read() {
    let mut reader = Reader::new();
    let file = reader.long();
    reader.read_in_pieces(file, 0..4 * MIB);
    reader.stat(Ino::ROOT);
    let mut fetched_after_pause = |range| {
        for _ in 0..4 {
            reader.script.wait(500_000);
            renew(&mut reader.script);
        }
        reader.prefetched.clear();
        reader.read_in_pieces(file, range);
        // No copy answers this question, so the node answers the guesses before it.
        reader.call(Call::Ask(Lookup { dir: Ino::ROOT, name: LookupName::Dot }.into()));
        Vec::from_iter(reader.prefetched.iter().map(|part| part.id.number))
    };
    assert_eq!(fetched_after_pause(4 * MIB..4 * MIB + 4_096), []);
    assert_eq!(fetched_after_pause(4 * MIB + 4_096..5 * MIB), [5, 6]);
}

#[test]
fn a_reader_gets_a_new_copy_after_a_recall_unless_the_file_keeps_changing() {
    for keeps_changing in [false, true] {
        let mut reader = Reader::new();
        let file = reader.long();
        reader.script.says(ToMount::Recall(vec![Object::Whole(file)]));
        let mut round_trips = 0;
        for at in (0..2 * MIB).step_by(32 << 10) {
            if keeps_changing {
                reader.world.write(file, 24 * u64::from(MIB), b"new");
            }
            round_trips += reader.read_in_pieces(file, at..at + (32 << 10));
        }
        assert_eq!(reader.script.mount.stats().copies, u64::from(!keeps_changing));
        assert!(keeps_changing || round_trips < 40, "{round_trips}");
    }
}
