mod long_slices;
mod starts;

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

#[test]
fn a_slice_whose_segment_is_gone_counts_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 9000), Cache::Bypass).unwrap();
    store.files.remove(1).unwrap();
    assert_matches!(store.get(id(1), 0, 1), Err(SliceError::Damaged { .. }));
    assert!(!store.is_good(id(1)));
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
