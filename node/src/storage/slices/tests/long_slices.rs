//! Long slices, which may go past the page cache.

use super::*;

/// Returns a folder on a disk. The temporary folder may lie in memory, and the build folder does not.
fn on_a_disk() -> TempDir {
    tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap()
}

const LONG: usize = DIRECT_MIN as usize;

/// Returns the number of bytes that this thread has read from disks.
fn read_from_disk() -> usize {
    let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
    counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
}

#[test]
fn a_long_slice_is_cached_if_its_writer_wants_that_or_from_its_second_read_on() {
    let reads_use_disk = |cache| {
        let dir = on_a_disk();
        let (store, _) = open(dir.path());
        store.put(id(1), &summed(1, LONG), cache).unwrap();
        [(); 3].map(|()| {
            let before = read_from_disk();
            assert!(whole(&store, id(1)).unwrap() == data(1, LONG));
            read_from_disk() - before >= LONG / 2
        })
    };
    // The kernel may drop any page at any time.
    assert!((0..3).any(|_| reads_use_disk(Cache::Bypass) == [true, true, false]));
    assert!((0..3).any(|_| reads_use_disk(Cache::Keep) == [false; 3]));
}

/// A reader's windows cut a slice into such parts, unless the file was written in whole, aligned MiB.
#[test]
fn a_slice_that_is_read_in_parts_is_cached_from_the_second_pass_on() {
    const PART: usize = LONG + 5_000;
    let passes_use_disk = || {
        let (dir, all) = (on_a_disk(), data(1, 4 * PART));
        let (store, _) = open(dir.path());
        store.put(id(1), &summed(1, all.len()), Cache::Bypass).unwrap();
        [(); 3].map(|()| {
            let before = read_from_disk();
            for at in (0..all.len()).step_by(PART) {
                let part = store.get(id(1), at as u32, PART as u32).unwrap();
                assert!(part.is_whole() && part.data() == &all[at..at + PART]);
            }
            read_from_disk() - before >= all.len() / 2
        })
    };
    // The kernel may drop any page at any time.
    assert!((0..3).any(|_| passes_use_disk() == [true, true, false]));
}

#[test]
fn a_direct_read_returns_any_range_unless_its_header_or_its_blocks_are_damaged() {
    const LEN: usize = SLICE_MAX - 7;
    let (dir, all) = (on_a_disk(), data(1, LEN));
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, LEN), Cache::Keep).unwrap();
    let (path, location) = (segment(dir.path(), 1), store.location(id(1)).unwrap());
    let read = |from: usize, to: usize| {
        let part = direct::read(&path, id(1), location, from as u32, (to - from) as u32, &store.reads).unwrap();
        part.inspect(|part| assert!(part.is_whole() && part.data() == &all[from..to], "{from}..{to}")).is_ok()
    };
    let edges = [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 9 * BLOCK, LEN - 1, LEN];
    for (number, from) in edges.into_iter().enumerate() {
        assert!(edges[number + 1..].iter().all(|to| read(from, *to)), "from {from}");
    }
    flip(&path, record::data_start(LEN as u32) + 5 * BLOCK as u64);
    assert!(read(0, 5 * BLOCK) && read(6 * BLOCK, LEN));
    assert!(!read(0, 5 * BLOCK + 1) && !read(6 * BLOCK - 1, LEN));
    flip(&path, 20);
    assert!(!read(6 * BLOCK, LEN));
}

#[test]
fn a_cached_read_declines_a_first_read_a_miss_and_damage() {
    let dir = on_a_disk();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, LONG), Cache::Bypass).unwrap();
    let path = segment(dir.path(), 1);
    // The kernel may drop any page at any time.
    let cached = || (0..3).find_map(|_| fs::read(&path).map(|_| store.get_cached(id(1), 0, LONG as u32)).unwrap());
    assert!(cached().is_none());
    whole(&store, id(1)).unwrap();
    let file = File::open(&path).unwrap();
    let can_tell = read_cached(&file, 1, SMALL).is_ok();
    assert!(cached() == can_tell.then(|| summed(1, LONG)));
    // A miss starts a read, which may end before the kernel looks again.
    assert!((0..20).any(|_| {
        files::drop_pages(&file, 0, SMALL);
        store.get_cached(id(1), 0, LONG as u32).is_none()
    }));
    flip(&path, 9_000);
    assert!(cached().is_none() && store.is_good(id(1)));
}

#[test]
fn direct_and_cached_records_of_many_threads_do_not_disturb_each_other() {
    let dir = on_a_disk();
    let (store, _) = SliceStore::open_with_segments_of(dir.path(), 16 * SMALL).unwrap();
    let len = |number: u64| [100, LONG + 1, 70_000, 4 * LONG - 9, LONG][number as usize % 5];
    let is_right = |store: &SliceStore, number| {
        // The second read goes through the page cache, which reads ahead into the records that are being written.
        (0..2).all(|_| whole(store, id(number)).unwrap() == data(number, len(number)))
    };
    std::thread::scope(|scope| {
        for thread in 0..16 {
            let store = &store;
            scope.spawn(move || {
                for number in (thread..160).step_by(16) {
                    let cache = if number % 3 == 0 { Cache::Keep } else { Cache::Bypass };
                    store.put(id(number), &summed(number, len(number)), cache).unwrap();
                    assert!(is_right(store, number));
                    if number % 4 == 0 {
                        store.delete(id(number));
                    }
                }
            });
        }
    });
    assert_eq!(store.scrub(ScrubPosition::default(), u64::MAX).unwrap().damaged, []);
    drop(store);
    let (store, report) = open(dir.path());
    assert_eq!((report.slices, report.cut, report.damaged), (120, vec![], vec![]));
    assert!(store.ids().iter().all(|id| is_right(&store, id.number)));
}

#[test]
fn readers_that_keep_their_bytes_hold_up_no_others() {
    let (dir, numbers) = (on_a_disk(), 0..direct::READS_MAX as u64 + 2);
    let (store, _) = open(dir.path());
    numbers.clone().for_each(|number| store.put(id(number), &summed(number, LONG), Cache::Bypass).unwrap());
    let kept = Vec::from_iter(numbers.clone().map(|number| whole(&store, id(number)).unwrap()));
    assert!(store.reads.take().is_none());
    assert!(numbers.zip(kept).all(|(number, bytes)| bytes == data(number, LONG)));
    assert!(store.reads.take().is_some());
}

#[test]
fn a_record_that_was_cut_off_is_not_completed_from_an_old_buffer() {
    let dir = on_a_disk();
    let (store, _) = open(dir.path());
    store.put(id(1), &summed(1, LONG), Cache::Bypass).unwrap();
    let damaged = || store.scrub(ScrubPosition::default(), u64::MAX).unwrap().damaged;
    assert_eq!(damaged(), []);
    File::options().write(true).open(segment(dir.path(), 1)).unwrap().set_len(8_192).unwrap();
    assert_eq!(damaged(), [id(1)]);
}

#[test]
fn one_direct_write_takes_slices_from_aligned_memory_and_from_any_other() {
    let (dir, arrivals) = (on_a_disk(), Buffers::new(3).unwrap());
    let files = Files::new(dir.path());
    files.create(1).unwrap();
    // The second record ends with its page, and the last two find no aligned memory.
    let lens = [LONG, 2 * LONG - record::data_start(2 * LONG as u32) as usize, 3 * LONG + 1, LONG + 5, LONG];
    let arrived = |(number, len)| {
        let Some(mut memory) = direct::memory_for(len, &arrivals) else { return summed(number, len) };
        memory.as_mut().copy_from_slice(&data(number, len));
        Summed::new(Bytes::from_owner(memory))
    };
    let (slices, mut end) = (Vec::from_iter((0..).zip(lens).map(arrived)), 0);
    let records = (0..).zip(&slices).map(|(number, slice)| {
        let location = Location::new(1, end, slice.data().len() as u32);
        end += record::room(location.len);
        (id(number), location, slice)
    });
    direct::write(&files.path(1), 0, records, &Buffers::new(1).unwrap()).unwrap();
    let (store, report) = open(dir.path());
    assert_eq!((report.slices, report.cut, report.damaged), (5, vec![], vec![]));
    assert!((0..).zip(lens).all(|(number, len)| whole(&store, id(number)).unwrap() == data(number, len)));
}

#[test]
fn slices_are_written_though_direct_io_fails() {
    let dir = on_a_disk();
    let mut segment = segment::Segment::new(1, Files::new(dir.path()).create(1).unwrap(), 0);
    let slices = [1, 2].map(|number| Unwritten::new(id(number), summed(number, LONG), true));
    let written = segment.append(&slices, "/dev/full".as_ref(), &Buffers::new(1).unwrap());
    assert_eq!(Vec::from_iter(written.into_iter().map(|at| at.unwrap().offset())), [0, slices[0].room()]);
    segment.sync().unwrap();
    let (store, _) = open(dir.path());
    assert!([1, 2].into_iter().all(|number| whole(&store, id(number)).unwrap() == data(number, LONG)));
}
