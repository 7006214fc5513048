mod long_slices;

use super::location::ALIGN;
use super::record::BLOCK;
use super::*;
use baton_core::types::SessionId;
use bytes::Bytes;
use std::assert_matches;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tempfile::TempDir;

/// Small, so that a few slices fill a segment.
const SMALL: u64 = 1024 * 1024;

fn open(dir: &Path) -> (SliceStore, OpenReport) {
    SliceStore::open_with_segments_of(dir, SMALL).unwrap()
}

fn id(number: u64) -> SliceId {
    SliceId { session: SessionId(1), number }
}

fn data(number: u64, len: usize) -> Vec<u8> {
    (0..len as u64).map(|at| (at * 31 + at / 256 + number * 7) as u8 | 1).collect()
}

/// The same bytes with their checksums, as the store takes them.
fn summed(number: u64, len: usize) -> Summed {
    Summed::new(data(number, len).into())
}

fn get(store: &SliceStore, id: SliceId, at: u32, len: u32) -> Result<Bytes, SliceError> {
    let got = store.get(id, at, len)?;
    assert!(got.is_whole(), "{id} from {at} on: its sums do not fit");
    Ok(got.into_data())
}

fn whole(store: &SliceStore, id: SliceId) -> Result<Bytes, SliceError> {
    get(store, id, 0, store.len(id).unwrap_or(0))
}

/// Copies everything that was written: a power cut leaves no more than that.
fn copy(dir: &Path) -> TempDir {
    let to = tempfile::tempdir().unwrap();
    for file in fs::read_dir(dir).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.path().join(file.file_name())).unwrap();
    }
    to
}

fn segment(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:08}.slices"))
}

fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 4], at).unwrap();
}

#[test]
fn any_range_of_a_slice_can_be_read_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (store, report) = open(dir.path());
    assert_eq!(report, OpenReport::default());
    let lengths = [1, 4000, BLOCK - 1, BLOCK, BLOCK + 1, 3 * BLOCK + 5, SLICE_MAX];
    let check = |store: &SliceStore| {
        for (number, len) in lengths.into_iter().enumerate() {
            let (id, data) = (id(number as u64), data(number as u64, len));
            assert_eq!(whole(store, id).unwrap(), data);
            for (at, to) in [(0, 0), (0, 1), (len / 2, len), (len.min(BLOCK) - 1, len.min(BLOCK + 1)), (len, len)] {
                assert_eq!(get(store, id, at as u32, (to - at) as u32).unwrap(), data[at..to]);
            }
            assert_matches!(store.get(id, len as u32, 1), Err(SliceError::OutOfRange { .. }));
            assert_matches!(store.get(id, 1, u32::MAX), Err(SliceError::OutOfRange { .. }));
        }
    };
    for (number, len) in lengths.into_iter().enumerate() {
        store.put(id(number as u64), &summed(number as u64, len), Cache::Bypass).unwrap();
    }
    check(&store);
    let stats = store.stats();
    drop(store);
    let (store, report) = open(dir.path());
    check(&store);
    assert_eq!(store.stats(), stats);
    assert_eq!((report.slices, report.bytes), (lengths.len(), lengths.iter().sum::<usize>() as u64));
    assert_eq!((report.cut, report.damaged), (vec![], vec![]));
    let mut ids = store.ids();
    ids.sort();
    assert_eq!(ids, (0..7).map(id).collect::<Vec<_>>());
}

#[test]
fn a_slice_has_bytes_but_not_too_many() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for len in [0, SLICE_MAX + 1] {
        assert_matches!(
            store.put(id(1), &Summed::new(vec![1; len].into()), Cache::Bypass),
            Err(SliceError::Length { .. })
        );
    }
    assert_matches!(store.get(id(1), 0, 0), Err(SliceError::Missing { .. }));
}

#[test]
fn the_bytes_of_replaced_and_deleted_slices_do_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    store.put(id(2), &summed(2, 500), Cache::Bypass).unwrap();
    store.replace(id(1), &summed(1, 9000)).unwrap();
    assert_eq!(store.stats(), Stats { slices: 2, bytes: 9500 });
    [2, 2, 3].into_iter().for_each(|number| store.delete(id(number)));
    assert_eq!(store.stats(), Stats { slices: 1, bytes: 9000 });
}

#[test]
fn storing_a_slice_again_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    let end = fs::metadata(segment(dir.path(), 1)).unwrap().len();
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    assert_eq!(fs::metadata(segment(dir.path(), 1)).unwrap().len(), end);
    assert_eq!(store.stats().slices, 1);
}

#[test]
fn storing_a_slice_again_replaces_a_damaged_replica() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    let location = store.location(id(1)).unwrap();
    flip(&segment(dir.path(), location.segment), location.offset() + record::data_start(location.len));
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    assert_eq!(whole(&store, id(1)).unwrap(), data(1, 9000));
    store.note_damaged(id(1));
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    assert!(store.is_good(id(1)), "a sound read does not clear a replica");
}

#[test]
fn many_threads_store_and_each_slice_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    std::thread::scope(|scope| {
        for thread in 0..8 {
            let store = &store;
            scope.spawn(move || {
                for round in 0..30 {
                    // Every slice is stored by two threads.
                    let number = thread / 2 * 100 + round;
                    store.put(id(number), &summed(number, 1000 + 3000 * round as usize), Cache::Bypass).unwrap();
                    assert_eq!(whole(store, id(number)).unwrap(), data(number, 1000 + 3000 * round as usize));
                }
            });
        }
    });
    let crashed = copy(dir.path());
    drop(store);
    let (store, report) = open(crashed.path());
    assert_eq!((report.slices, report.cut, report.damaged), (120, vec![], vec![]));
    assert!(report.segments > 1);
    for id in store.ids() {
        assert_eq!(whole(&store, id).unwrap(), data(id.number, 1000 + 3000 * (id.number % 100) as usize));
    }
}

#[test]
fn deleted_slices_stay_away_and_empty_segments_go() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for number in 0..40 {
        store.put(id(number), &summed(number, 100_000), Cache::Bypass).unwrap();
    }
    let before = store.tail.segments();
    assert!(before > 3);
    for number in 1..40 {
        store.delete(id(number));
        store.delete(id(number));
        assert_matches!(store.get(id(number), 0, 1), Err(SliceError::Missing { .. }));
    }
    // The first has a slice, the newest is written to.
    assert_eq!(store.tail.segments(), 2);
    use std::os::unix::fs::MetadataExt;
    let used = fs::metadata(segment(dir.path(), 1)).unwrap().blocks() * 512;
    assert!(used < 250_000, "{used} bytes are used for one slice of 100,000");
    drop(store);
    let (store, report) = open(dir.path());
    assert_eq!((store.ids(), report.cut, report.damaged), (vec![id(0)], vec![], vec![]));
    assert_eq!(whole(&store, id(0)).unwrap(), data(0, 100_000));
    store.put(id(7), &summed(70, 10), Cache::Bypass).unwrap();
    assert_eq!(whole(&store, id(7)).unwrap(), data(70, 10));
}

#[test]
fn reading_while_others_delete_never_answers_wrongly() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for number in 0..60 {
        store.put(id(number), &summed(number, 90_000), Cache::Bypass).unwrap();
    }
    std::thread::scope(|scope| {
        scope.spawn(|| (0..60).for_each(|number| store.delete(id(number))));
        for _ in 0..2 {
            scope.spawn(|| {
                for number in (0..60).rev() {
                    match get(&store, id(number), 0, 90_000) {
                        Ok(bytes) => assert_eq!(bytes, data(number, 90_000)),
                        Err(error) => assert_matches!(error, SliceError::Missing { .. }),
                    }
                }
            });
        }
    });
    assert_eq!(store.stats().slices, 0);
}

#[test]
fn a_changed_bit_is_found_by_reading_and_by_scrubbing() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for number in 0..6 {
        store.put(id(number), &summed(number, 2 * BLOCK + 10), Cache::Bypass).unwrap();
    }
    let location = store.location(id(3)).unwrap();
    let start = location.offset() + record::data_start(location.len);
    flip(&segment(dir.path(), 1), start + BLOCK as u64 + 9);
    let flipped = |error| matches!(error, SliceError::Damaged { part: Part::Block(1), .. });
    assert!(flipped(whole(&store, id(3)).unwrap_err()));
    assert!(flipped(store.get(id(3), BLOCK as u32, 1).unwrap_err()));
    // The blocks beside it are sound.
    assert_eq!(get(&store, id(3), 0, BLOCK as u32).unwrap(), data(3, BLOCK));
    flip(&segment(dir.path(), 1), store.location(id(5)).unwrap().offset() + 20);
    assert_matches!(whole(&store, id(5)), Err(SliceError::Damaged { part: Part::Header, .. }));

    let (mut from, mut damaged, mut slices, mut pieces) = (Some(ScrubPosition::default()), vec![], 0, 0);
    while let Some(position) = from {
        let scrubbed = store.scrub(position, BLOCK as u64).unwrap();
        (from, slices, pieces) = (scrubbed.next, slices + scrubbed.slices, pieces + 1);
        damaged.extend(scrubbed.damaged);
    }
    assert_eq!((damaged, slices, pieces), (vec![id(3), id(5)], 6, 6));
    assert_eq!([3, 4, 5].map(|number| store.is_good(id(number))), [false, true, false]);

    // Storing the damaged slices again repairs them.
    for number in [3, 5] {
        store.replace(id(number), &summed(number, 2 * BLOCK + 10)).unwrap();
    }
    assert!(store.is_good(id(3)) && store.is_good(id(5)));
    assert_eq!(store.scrub(ScrubPosition::default(), u64::MAX).unwrap().damaged, []);
}

#[test]
fn a_round_of_scrubbing_ends_though_slices_come_faster_than_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut numbers = 0..;
    let step = |position: &ScrubPosition| {
        for number in numbers.by_ref().take(2) {
            store.put(id(number), &summed(number, SMALL as usize / 4), Cache::Bypass).unwrap();
        }
        store.scrub(*position, 1).unwrap().next
    };
    assert!(std::iter::successors(Some(ScrubPosition::default()), step).nth(10).is_none());
}

#[test]
fn bytes_that_changed_on_the_way_are_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    let mut changed = data(1, 9000);
    changed[8000] ^= 8;
    let changed = Summed::with(changed.into(), summed(1, 9000).sums().to_vec()).unwrap();
    assert_matches!(store.put(id(1), &changed, Cache::Bypass), Err(SliceError::Changed { .. }));
    assert!(!store.contains(id(1)));
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    assert_matches!(store.replace(id(1), &changed), Err(SliceError::Changed { .. }));
    assert_eq!(whole(&store, id(1)).unwrap(), data(1, 9000));
}

/// A power cut can bring back the record that was removed: in an older segment, or before the other one in the newest.
#[test]
fn a_replaced_slice_is_the_new_one_also_when_a_power_cut_undoes_the_removal_of_the_old_one() {
    for between in [0, 12] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        store.put(id(1), &summed(1, 90_000), Cache::Bypass).unwrap();
        let location = store.location(id(1)).unwrap();
        let (path, at) = (segment(dir.path(), location.segment), location.offset() + record::data_start(location.len));
        flip(&path, at + 5_000);
        let damaged = fs::read(&path).unwrap()[location.offset() as usize..]
            [..record::data_start(location.len) as usize + 90_000]
            .to_vec();
        (2..2 + between).for_each(|number| store.put(id(number), &summed(number, 100_000), Cache::Bypass).unwrap());
        assert_matches!(whole(&store, id(1)), Err(SliceError::Damaged { .. }));
        store.replace(id(1), &summed(1, 90_000)).unwrap();
        assert!(store.is_good(id(1)));
        let slices = store.stats().slices;
        drop(store);
        File::options().write(true).open(&path).unwrap().write_all_at(&damaged, location.offset()).unwrap();
        for _ in 0..2 {
            let (store, report) = open(dir.path());
            assert_eq!(whole(&store, id(1)).unwrap(), data(1, 90_000), "{between} slices between them");
            assert_eq!((report.slices, report.damaged), (slices, vec![]));
        }
    }
}

/// The replaced record is the only one in its segment. If it comes back, its segment is removed.
#[test]
fn a_segment_in_which_only_a_replaced_slice_came_back_goes() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, SMALL as usize - 9000), Cache::Bypass).unwrap();
    let first = fs::read(segment(dir.path(), 1)).unwrap();
    store.put(id(2), &summed(2, 100_000), Cache::Bypass).unwrap();
    store.replace(id(1), &summed(1, SMALL as usize - 9000)).unwrap();
    assert!(!segment(dir.path(), 1).exists());
    drop(store);
    fs::write(segment(dir.path(), 1), first).unwrap();
    let (store, report) = open(dir.path());
    assert_eq!((report.slices, report.segments, store.tail.segments()), (2, 2, 2));
    assert!(!segment(dir.path(), 1).exists());
    assert_eq!(whole(&store, id(1)).unwrap(), data(1, SMALL as usize - 9000));
}

#[test]
fn a_damaged_header_in_an_older_segment_costs_one_slice_and_is_told() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for number in 0..30 {
        store.put(id(number), &summed(number, 100_000), Cache::Bypass).unwrap();
    }
    let location = store.location(id(2)).unwrap();
    drop(store);
    flip(&segment(dir.path(), location.segment), location.offset() + 20);
    let (store, report) = open(dir.path());
    let range = DamagedRange {
        path: segment(dir.path(), location.segment),
        offset: location.offset(),
        len: record::room(location.len),
    };
    assert_eq!((report.slices, report.cut, report.damaged), (29, vec![], vec![range]));
    assert!(!store.contains(id(2)));
    assert_eq!(whole(&store, id(3)).unwrap(), data(3, 100_000));
}

/// A kill may come between the two steps of a deletion.
#[test]
fn the_rest_of_a_deleted_slice_is_not_taken_for_damage() {
    for flipped_byte in [0, 20, 32] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        (0..12).for_each(|number| store.put(id(number), &summed(number, 100_000), Cache::Bypass).unwrap());
        let [deleted, flipped] = [2, 3].map(|number| store.location(id(number)).unwrap().offset());
        drop(store);
        let path = segment(dir.path(), 1);
        punch(&File::options().write(true).open(&path).unwrap(), deleted, ALIGN).unwrap();
        flip(&path, flipped + flipped_byte);
        let (_, report) = open(dir.path());
        let damaged = DamagedRange { path, offset: flipped, len: record::room(100_000) };
        assert_eq!((report.slices, report.damaged), (10, vec![damaged]));
    }
}

#[test]
fn a_slice_whose_segment_is_gone_counts_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    store.files.remove(1).unwrap();
    assert_matches!(store.get(id(1), 0, 1), Err(SliceError::Damaged { .. }));
    assert!(!store.is_good(id(1)));
}

#[test]
fn a_damaged_header_in_the_newest_segment_is_reported_once() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    (0..2).for_each(|number| store.put(id(number), &summed(number, 50_000), Cache::Bypass).unwrap());
    drop(store);
    flip(&segment(dir.path(), 1), 20);
    for bytes in [record::room(50_000), 0] {
        let (store, report) = open(dir.path());
        assert_eq!((store.ids(), report.cut_without_header), (vec![id(1)], bytes));
    }
}

#[test]
fn a_tail_torn_anywhere_is_cut_and_written_over() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 5000), Cache::Bypass).unwrap();
    store.put(id(2), &summed(2, 300), Cache::Bypass).unwrap();
    let location = store.location(id(2)).unwrap();
    let bytes = fs::read(segment(dir.path(), 1)).unwrap();
    let end = location.offset() + record::data_start(location.len) + 300;
    for cut in location.offset()..end {
        // The bytes after the cut never reached the disk. If the file was filled ahead there are zeros, else the file
        // ends.
        for zeros in [0, 9000] {
            let torn = tempfile::tempdir().unwrap();
            let mut left = bytes[..cut as usize].to_vec();
            left.resize(cut as usize + zeros, 0);
            fs::write(segment(torn.path(), 1), left).unwrap();
            let (store, report) = open(torn.path());
            assert_eq!((store.ids(), report.damaged), (vec![id(1)], vec![]), "cut at {cut}");
            assert_eq!(whole(&store, id(1)).unwrap(), data(1, 5000));
            store.put(id(3), &summed(3, 700), Cache::Bypass).unwrap();
            assert_eq!(store.location(id(3)).unwrap(), Location { len: 700, ..location });
            drop(store);
            let (store, report) = open(torn.path());
            assert_eq!((report.slices, report.cut, report.damaged), (2, vec![], vec![]), "cut at {cut}");
            assert_eq!(whole(&store, id(3)).unwrap(), data(3, 700));
        }
    }
}

#[test]
fn a_hole_in_the_newest_segment_costs_only_what_stood_there() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    for number in 0..4 {
        store.put(id(number), &summed(number, 50_000), Cache::Bypass).unwrap();
    }
    let location = store.location(id(2)).unwrap();
    drop(store);
    // If two writes run at once, the later one may reach the disk and the earlier one not.
    let file = File::options().write(true).open(segment(dir.path(), 1)).unwrap();
    file.write_all_at(&[0; 8192], location.offset() + 16_384).unwrap();
    let (store, report) = open(dir.path());
    assert_eq!((report.cut, report.damaged), (vec![id(2)], vec![]));
    for number in [0, 1, 3] {
        assert_eq!(whole(&store, id(number)).unwrap(), data(number, 50_000));
    }
}

#[test]
fn a_copy_of_a_segment_stored_as_a_slice_is_not_taken_for_records() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 5000), Cache::Bypass).unwrap();
    let bytes = fs::read(segment(dir.path(), 1)).unwrap();
    store.delete(id(1));
    // Shifted, so that its headers stand where records begin.
    let shift = 4096 - record::data_start(20_000) as usize;
    let mut copy = vec![9; shift];
    copy.extend(&bytes[..20_000 - shift]);
    store.put(id(2), &Summed::new(copy.into()), Cache::Bypass).unwrap();
    let location = store.location(id(2)).unwrap();
    drop(store);
    flip(&segment(dir.path(), 1), location.offset() + 1);
    let (store, _) = open(dir.path());
    assert_eq!(store.ids(), []);
}

/// A writer knows the format, and can guess where its slice is going to lie.
#[test]
fn records_that_a_writer_has_forged_inside_its_slice_replace_nothing() {
    for (len, cache) in [(20_000, Cache::Keep), (SMALL as u32 / 2, Cache::Bypass)] {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = open(dir.path());
        store.put(id(1), &summed(1, 100), Cache::Bypass).unwrap();
        let (mut forged, other) = (data(2, len as usize), summed(3, 100));
        // Page 1 of the record guesses that the record begins at page 1 of the segment, page 2 at page 2, and so on.
        for page in 1..=3 {
            let header = record::encode(id(1), Location::new(1, 2 * page * ALIGN, 100), other.sums());
            let mut place = &mut forged[(page * ALIGN - record::data_start(len)) as usize..];
            place.write_all(&[&header, &other.data()[..]].concat()).unwrap();
        }
        store.put(id(2), &Summed::new(forged.clone().into()), cache).unwrap();
        let location = store.location(id(2)).unwrap();
        drop(store);
        assert_eq!(whole(&open(dir.path()).0, id(2)).unwrap(), forged);
        // A kill in the middle of a write or of a deletion leaves the data without its header.
        punch(&File::options().write(true).open(segment(dir.path(), 1)).unwrap(), location.offset(), ALIGN).unwrap();
        assert_eq!(whole(&open(dir.path()).0, id(1)).unwrap(), data(1, 100));
    }
}

/// The failed attempt may leave its file behind, and a start looks for torn records only in the last file.
#[test]
fn a_segment_gets_no_more_slices_after_an_attempt_to_create_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 100), Cache::Bypass).unwrap();
    fs::create_dir(segment(dir.path(), 2)).unwrap();
    assert_matches!(store.put(id(2), &summed(2, SMALL as usize), Cache::Bypass), Err(SliceError::Io { .. }));
    fs::remove_dir(segment(dir.path(), 2)).unwrap();
    store.put(id(3), &summed(3, 100), Cache::Bypass).unwrap();
    assert_eq!(store.location(id(3)).unwrap().segment, 2);
}
