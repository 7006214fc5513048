//! The records that a start finds after crashes and damage.

use super::*;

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
            assert_eq!((report.slices, report.damaged, store.is_good(id(1))), (slices, vec![], true));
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
fn a_changed_bit_in_the_newest_segment_costs_only_its_block() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 2 * BLOCK), Cache::Bypass).unwrap();
    let location = store.location(id(1)).unwrap();
    drop(store);
    flip(&segment(dir.path(), 1), location.offset() + record::data_start(location.len) + BLOCK as u64);
    let (store, report) = open(dir.path());
    assert!(report.cut.is_empty() && !store.is_good(id(1)));
    assert_eq!(get(&store, id(1), 0, BLOCK as u32).unwrap(), data(1, BLOCK));
    assert_matches!(whole(&store, id(1)), Err(SliceError::Damaged { part: Part::Block(1), .. }));
}

/// The second record may be torn, and the first one was acknowledged.
#[test]
fn a_damaged_record_does_not_replace_an_earlier_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, 90_000), Cache::Bypass).unwrap();
    let second = store.write(id(1), &summed(1, 90_000), Cache::Bypass).unwrap();
    drop(store);
    flip(&segment(dir.path(), 1), second.offset() + 5000);
    let (store, _) = open(dir.path());
    assert!(store.is_good(id(1)));
    assert_eq!(whole(&store, id(1)).unwrap(), data(1, 90_000));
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
