//! Disks without room.

use baton_core::types::{SessionId, SliceId};
use baton_node::storage::{Cache, LogWrite, RaftLog, SliceError, SliceStore, State, StorageError};
use baton_proto::Summed;
use baton_tests::harness::load::{assert_kept, longest_gap, under_load};
use baton_tests::harness::{
    Cluster, Mount, Place, SmallDisk, ThinDisk, eventually, folder, program, ran_alone, random, sh, sized, try_sh,
    with_baton,
};
use raft::eraftpb::Entry;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::assert_matches;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

#[test]
fn a_full_disk_is_enospc_until_something_is_deleted_and_reading_goes_on() {
    let Some(disk) = SmallDisk::new(560) else { return };
    let cluster = Cluster::start_in(&[1, 2, 3].map(|id| disk.path().join(format!("node-{id}"))));
    let mount = cluster.mount();
    let dir = mount.folder("full");
    let mut kept = Vec::new();
    let refused = (0..500).find_map(|number| {
        let (path, bytes) = (dir.join(format!("{number}")), random(number, 1 << 20));
        match std::fs::write(&path, &bytes) {
            Ok(()) => kept.push((path, bytes)),
            Err(error) => return Some(error),
        }
        None
    });
    let refused = refused.expect("a disk of 560 MiB takes three times 500 MiB");
    assert_eq!(refused.raw_os_error(), Some(rustix::io::Errno::NOSPC.raw_os_error()), "{refused}");
    println!("full after {} MiB", kept.len());
    assert!(kept.len() >= 5, "full after {} MiB already", kept.len());
    // The rest of the room is for small things, as long as there is some.
    disk.fill_up_to(200);
    eventually("small files are refused too", Duration::from_secs(10), || {
        std::fs::write(dir.join("small"), "small").err().filter(|error| error.kind() == std::io::ErrorKind::StorageFull)
    });
    for (path, bytes) in &kept {
        assert!(std::fs::read(path).unwrap() == *bytes, "{}", path.display());
    }
    sh(&dir, "mv 0 zero; chmod 600 zero; ls | wc -l");
    sh(&dir, "fallocate --punch-hole --length 1M 1; head -c 1M /dev/zero | cmp - 1");
    sh(&dir, "rm -f [1-9]*");
    disk.make_room();
    eventually("the deletion has made room", Duration::from_secs(60), || {
        let again = std::fs::write(dir.join("again"), random(7, 3 << 20));
        again.inspect_err(|error| assert_eq!(error.kind(), std::io::ErrorKind::StorageFull)).ok()
    });
    assert!(std::fs::read(dir.join("again")).unwrap() == random(7, 3 << 20));
    assert!(std::fs::read(dir.join("zero")).unwrap() == kept[0].1);
    cluster.assert_sound();
}

#[test]
fn a_node_takes_its_ballast_if_there_is_just_room_enough_to_work_ahead() {
    let Some(disk) = SmallDisk::new(3_300) else { return };
    disk.shrink_to(2_280);
    let _cluster = Cluster::start_in(&[disk.path().join("node")]);
    let free = || rustix::fs::statvfs(disk.path()).map(|disk| disk.f_bavail * disk.f_frsize).unwrap();
    eventually("the ballast takes 256 MiB", Duration::from_secs(30), || (free() < 2_030 << 20).then_some(()));
}

/// A linker fills its output through a mapping, and renames it without an `fsync`.
#[test]
fn a_file_whose_mapped_pages_found_no_room_replaces_no_good_one() {
    const LINKER: &str = "
import ctypes, os
file, libc = os.open('new', os.O_RDWR), ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
at = ctypes.c_void_p(libc.mmap(None, 8192, 3, 1, file, 0))
os.close(file)
ctypes.memset(at, 1, 8192)
libc.munmap(at, 8192)
os.rename('new', 'good')";
    // The kernel reports the loss only to the first close.
    const WRITER: &str = "
import ctypes, mmap, os
file = os.open('new', os.O_RDWR)
with mmap.mmap(file, 8192) as pages:
    pages[0] = 1
ctypes.CDLL(None).close(os.dup(file))
os.close(file)";
    let (Some(disk), Some(python)) = (SmallDisk::new(600), program("python3")) else { return };
    let cluster = Cluster::start_in(&[disk.path().join("node")]);
    let mut mounts =
        ["fsync", "op"].map(|when| Mount::start_with(&cluster.addresses(), &[&format!("-odurable={when}")]));
    sh(mounts[1].dir(), "echo good > good; truncate -s 8192 new");
    disk.fill_up_to(200);
    let probe = mounts[1].path("probe");
    eventually("writes are refused", Duration::from_secs(10), || std::fs::write(&probe, "x").err());
    for mount in &mut mounts {
        let linked = try_sh(mount.dir(), &format!("{} - <<'END'{LINKER}\nEND", python.display()));
        assert!(linked.err.contains("Input/output error: 'new' -> 'good'"), "{linked:?}");
        assert_eq!(sh(mount.dir(), "cat good"), "good\n");
        assert!(mount.process().said().contains("through a mapping cannot be written"));
        let closed = try_sh(mount.dir(), &format!("{} - <<'END'{WRITER}\nEND", python.display()));
        assert!(closed.err.contains("Input/output error"), "{closed:?}");
        sh(mount.dir(), &format!("{} -c \"import os; os.close(os.open('new', os.O_RDWR))\"", python.display()));
    }
}

#[test]
fn put_to_disks_that_fill_up_says_so_leaves_nothing_half_there_and_goes_on_when_there_is_room() {
    let Some(disk) = SmallDisk::new(sized(1200, 1500)) else { return };
    let cluster = Cluster::start_in(&[1, 2, 3].map(|id| disk.path().join(format!("node-{id}"))));
    let (here, head) = (folder("put"), with_baton(&cluster.addresses()));
    let sh = |lines: &str| sh(&here, &(head.clone() + lines));
    sh("mkdir -p tree/few; for n in 1 2; do head -c 80000000 /dev/urandom > tree/film$n; done
        for n in $(seq 40); do head -c 1000000 /dev/urandom > tree/$n; echo $n > tree/few/$n; done");
    // Nodes take no more with 256 MiB left: there is room for three replicas of half of it.
    disk.fill_up_to(256 + 300);
    let full = try_sh(&here, &(head.clone() + "baton put tree /up"));
    assert_eq!(full.code, Some(1), "{full:?}");
    // On a slow disk the command says besides that something is waited for.
    let told: Vec<&str> = full
        .err
        .lines()
        .filter(|line| line.starts_with("baton: ") && !line.starts_with("baton: waiting for "))
        .collect();
    assert!(told.len() == 1 && told[0].contains("disks are full") && told[0].contains("same line again"), "{full:?}");
    sh("baton get /up/tree half; cd half/tree; find . -type f | while read file; do cmp $file ../../tree/$file; done");
    disk.make_room();
    let again = eventually("the nodes see that there is room", Duration::from_secs(30), || {
        let again = try_sh(&here, &(head.clone() + "baton put tree /up"));
        again.is_ok().then_some(again.out)
    });
    assert!(again.contains("unchanged") || again.contains("from before"), "{again}");
    sh("baton get /up/tree whole; diff -r tree whole/tree; test -z \"$(baton find /up -name '*.part')\"");
    cluster.assert_sound();
}

/// Small writes lie in the state of every node, in a file that does not get smaller by itself.
#[test]
fn small_files_that_are_deleted_make_room() {
    let disks = [(); 3].map(|()| SmallDisk::new(sized(560, 700)));
    let [Some(_), Some(_), Some(_)] = &disks else { return };
    let cluster = Cluster::start_in(&disks.iter().flatten().map(|disk| disk.path().join("node")).collect::<Vec<_>>());
    let mount = cluster.mount();
    let place = Place::new(&cluster, "small");
    for numbers in [0..1000, 1000..1200] {
        for number in numbers {
            std::fs::write(place.here.join(format!("small-{number}")), random(number, 60_000)).unwrap();
        }
        place.sh("baton put . /; rm small-*");
    }
    // Something else takes part of the room, so that the state's own file fills these disks.
    disks.iter().flatten().for_each(|disk| disk.fill_up_to(240));
    let refused = eventually("no disk takes more", Duration::from_secs(10), || {
        std::fs::write(mount.path("more"), random(1, 60_000)).err()
    });
    assert_eq!(refused.kind(), std::io::ErrorKind::StorageFull);
    // The last files stay, at the end of the state's file.
    sh(mount.dir(), "rm -f small-? small-?? small-??? more");
    eventually("there is room again", Duration::from_secs(60), || {
        std::fs::write(mount.path("more"), random(2, 60_000)).ok()
    });
    assert!(std::fs::read(mount.path("more")).unwrap() == random(2, 60_000));
    for number in 1000..1200 {
        assert!(std::fs::read(mount.path(&format!("small-{number}"))).unwrap() == random(number, 60_000));
    }
    cluster.assert_sound();
}

#[test]
fn a_state_that_has_no_room_for_a_copy_shrinks_at_a_restart() {
    let Some(disk) = SmallDisk::new(900) else { return };
    let mut cluster = Cluster::start_in(&[disk.path().join("node")]);
    let place = Place::new(&cluster, "small");
    // The later files stay, at the end of the state's file.
    for (name, count) in [("gone", 1_500), ("kept", 300)] {
        place.sh(&format!("mkdir {name}; head -c {} /dev/urandom | split -b 60000 - {name}/", count * 60_000));
        place.sh(&format!("baton put {name} /"));
    }
    // A copy of the 18 MB that stay would leave the node too little.
    disk.fill_up_to(140);
    place.sh("baton rm -r /gone");
    eventually("the node asks for a restart", Duration::from_secs(60), || {
        cluster.process(1).said().contains("Restart this node").then_some(())
    });
    let state = cluster.data(1).join("state.redb");
    let mib = || std::fs::metadata(&state).unwrap().blocks() >> 11;
    let before = mib();
    cluster.restart_in_good_order(1);
    assert!(before > 90 && mib() < 40, "{before} MiB, then {}", mib());
    place.sh("mkdir again; baton get /kept again; diff -r kept again/kept");
    cluster.assert_sound();
}

/// One node has no room and one is away. That passes, so programs wait, and do not hear that the file system is full.
#[test]
fn a_full_disk_beside_a_dead_node_is_waiting_and_no_enospc() {
    let Some(disk) = SmallDisk::new(600) else { return };
    let mut cluster = Cluster::start_in(&[folder("node"), folder("node"), disk.path().join("node")]);
    cluster.lead_from(&[1, 2]);
    let leader = cluster.leader();
    let other = 3 - leader;
    let mount = Mount::start(cluster.address(leader));
    disk.fill_up_to(150);
    std::fs::write(mount.path("two-have-room"), random(1, 300_000)).unwrap();
    cluster.kill(other);
    std::thread::scope(|scope| {
        let write = scope.spawn(|| std::fs::write(mount.path("one-has-room"), random(2, 300_000)));
        std::thread::sleep(Duration::from_secs(4));
        assert!(!write.is_finished(), "one replica is not enough: {:?}", write.join());
        cluster.restart(other);
        write.join().unwrap().unwrap();
    });
    assert!(std::fs::read(mount.path("one-has-room")).unwrap() == random(2, 300_000));
}

/// Something else fills disks to the brim: first the leader's, then those of two nodes. The others go on without the
/// one. Without the two nothing can be decided, but everything can be read. All goes on when there is room.
#[test]
fn disks_filled_to_the_brim_stop_no_program_while_a_majority_has_room_and_reading_goes_on() {
    let [Some(one), Some(two), Some(three)] = [(); 3].map(|()| SmallDisk::new(sized(400, 1000))) else { return };
    let disks = [one, two, three];
    let cluster = Cluster::start_in(&[0, 1, 2].map(|at| disks[at].path().join("node")));
    let (a, b) = (cluster.mount(), cluster.mount());
    let disk = |id: u64| &disks[id as usize - 1];
    let says = |what: &str| {
        eventually(what, Duration::from_secs(15), || {
            let status = cluster.ids().into_iter().map(|id| cluster.status(id).health).collect::<Vec<_>>().concat();
            status.iter().any(|line| line.contains(what)).then_some(())
        });
    };
    let full = cluster.leader();
    let folders = [a.folder("load"), b.path("load")];
    let promised = under_load(&folders, || {
        disk(full).fill_up_to(0);
        says("it writes nothing until there is room");
        std::thread::sleep(Duration::from_secs(6));
        disk(full).make_room();
        std::thread::sleep(Duration::from_secs(2));
    });
    let gap = longest_gap(&promised);
    println!("the leader's disk full to the brim: longest operation {gap:?}");
    assert!(gap < Duration::from_secs(10), "{gap:?}");
    assert_kept(&promised, &folders[1]);

    // Two of three take nothing more, except changes that make room.
    let two = [1, 2];
    let dir = a.folder("full");
    two.iter().for_each(|id| disk(*id).fill_up_to(150));
    let refused = || std::fs::write(dir.join("small"), "x").err().and_then(|error| error.raw_os_error());
    eventually("ENOSPC", Duration::from_secs(15), || {
        (refused() == Some(rustix::io::Errno::NOSPC.raw_os_error())).then_some(())
    });
    assert_kept(&promised, &folders[1]);
    std::fs::rename(a.path("full"), a.path("renamed")).unwrap();
    std::fs::rename(a.path("renamed"), a.path("full")).unwrap();

    // The disks are full to the brim: writers wait, and readers do not.
    two.iter().for_each(|id| disk(*id).fill_up_to(0));
    says("it writes nothing until there is room");
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| std::fs::rename(b.path("full"), b.path("moved")));
        std::thread::sleep(Duration::from_secs(5));
        assert_kept(&promised, &folders[0]);
        assert!(!waits.is_finished(), "nobody can have decided it");
        two.iter().for_each(|id| disk(*id).make_room());
        waits.join().unwrap().unwrap();
    });
    eventually("room again", Duration::from_secs(15), || std::fs::write(a.path("moved/small"), "x").ok());
    let caught_up = |id: &u64| cluster.wait_caught_up_in_log(*id, Duration::from_secs(60));
    cluster.ids().iter().for_each(caught_up);
    assert_kept(&promised, &folders[0]);
    cluster.assert_sound();
    eventually("a deep check finds nothing", Duration::from_secs(60), || cluster.deep_check(&[]).ok());
}

/// Returns a write of one entry with 1 MiB of data.
fn write(index: u64) -> LogWrite {
    write_of(index, 1 << 20)
}

fn write_of(index: u64, len: usize) -> LogWrite {
    let data = random(index, len).into();
    LogWrite { entries: vec![Entry { index, term: 1, data, ..Entry::default() }], ..LogWrite::default() }
}

/// Without room the log takes nothing and loses nothing, and it goes on when there is some.
#[test]
fn a_log_without_room_is_the_log_it_was() {
    if ran_alone() {
        return;
    }
    let Some(disk) = SmallDisk::new(120) else { return };
    let dir = disk.path().join("log");
    let (log, _) = RaftLog::open(&dir).unwrap();
    let mut next = 1;
    for size in [200, 300] {
        let refused = loop {
            match log.append(&write(next), true) {
                Ok(()) => next += 1,
                Err(error) => break error,
            }
        };
        assert!(refused.is_full(), "{refused}");
        assert!(log.append(&write(next), true).unwrap_err().is_full(), "and again");
        disk.resize(size);
    }
    log.append(&write(next), true).unwrap();
    drop(log);
    let (_log, found) = RaftLog::open(&dir).unwrap();
    assert!(next > 100, "{next} entries");
    assert_eq!(found.entries.len() as u64, next);
    assert!(found.entries.iter().zip(1..).all(|(entry, index)| *entry == write(index).entries[0]));
}

/// After a failed sync, the page cache shows the unwritten bytes until the machine is restarted.
#[test]
fn an_entry_whose_sync_has_failed_is_not_in_the_log_after_a_restart() {
    let Some(disk) = ThinDisk::new() else { return };
    let (log, _) = RaftLog::open(disk.path()).unwrap();
    log.append(&write(1), true).unwrap();
    disk.while_full(|| log.append(&write(2), true).unwrap_err());
    drop(log);
    let (_log, found) = RaftLog::open(disk.path()).unwrap();
    assert_eq!((found.last_index(), found.has_lost_writes), (1, false));
}

/// Short entries put zeros ahead of themselves. The sync may fail for these alone, and leave its entry whole.
#[test]
fn short_entries_before_a_failed_sync_are_in_the_log_after_a_restart() {
    let Some(disk) = ThinDisk::new() else { return };
    let (log, _) = RaftLog::open(disk.path()).unwrap();
    let append = |index| log.append(&write_of(index, 8_000), true);
    (1..=20).try_for_each(append).unwrap();
    let failed = disk.while_full(|| (21..1_000).find(|index| append(*index).is_err())).unwrap();
    drop(log);
    let (_log, found) = RaftLog::open(disk.path()).unwrap();
    assert!((failed - 1..=failed).contains(&found.last_index()) && !found.has_lost_writes);
}

#[test]
fn a_slice_that_does_not_fit_leaves_its_segment_as_it_was() {
    let id = |number| SliceId { session: SessionId(1), number };
    let data = |number, len| Summed::new(random(number, len).into());
    for cache in [Cache::Keep, Cache::Bypass] {
        let Some(disk) = SmallDisk::new(2) else { return };
        let (store, _) = SliceStore::open(disk.path()).unwrap();
        store.put(id(1), &data(1, 500_000), cache).unwrap();
        assert_matches!(store.put(id(2), &data(2, 3 << 20), cache), Err(SliceError::Full { .. }));
        store.put(id(3), &data(3, 1 << 20), cache).unwrap();
        drop(store);
        let (store, report) = SliceStore::open(disk.path()).unwrap();
        assert_eq!((report.slices, report.cut, report.damaged), (2, vec![], vec![]));
        assert!(store.get(id(3), 0, 1 << 20).unwrap() == data(3, 1 << 20));
        assert_eq!(sh(disk.path(), "find -size +2M"), "", "the room was used again");
    }
}

/// The mount sends the slice again, and a store that has it would acknowledge it at once.
#[test]
fn a_slice_whose_sync_has_failed_is_not_in_the_store_after_a_restart() {
    let Some(disk) = ThinDisk::new() else { return };
    let id = |number| SliceId { session: SessionId(1), number };
    let data = |number| Summed::new(random(number, 50_000).into());
    let (store, _) = SliceStore::open(disk.path()).unwrap();
    store.put(id(1), &data(1), Cache::Bypass).unwrap();
    disk.while_full(move || store.put(id(2), &data(2), Cache::Bypass).unwrap_err());
    assert_eq!(SliceStore::open(disk.path()).unwrap().0.ids(), [id(1)]);
}

/// ext4 refuses to read the blocks by which a file has grown before a failed sync.
#[test]
fn slices_beside_a_range_that_cannot_be_read_are_served_after_a_restart() {
    let Some(disk) = ThinDisk::new() else { return };
    let id = |number| SliceId { session: SessionId(1), number };
    let data = |number| Summed::new(random(number, 1 << 20).into());
    let (store, _) = SliceStore::open(disk.path()).unwrap();
    store.put(id(1), &data(1), Cache::Bypass).unwrap();
    disk.while_full(move || store.put(id(2), &data(2), Cache::Bypass).unwrap_err());
    // The range is in the newest segment at first, and then in an older one.
    for number in [3, 4] {
        let (store, report) = SliceStore::open(disk.path()).unwrap();
        assert!(!store.contains(id(2)) && !report.damaged.is_empty(), "{report:?}");
        store.put(id(number), &data(number), Cache::Bypass).unwrap();
        for number in [1, 3] {
            assert!(store.get(id(number), 0, 1 << 20).unwrap() == data(number));
        }
    }
}

/// Gives a file an end that ext4 refuses to read.
fn spoil(disk: &ThinDisk, name: &str) {
    let mut file = File::options().append(true).open(disk.path().join(name)).unwrap();
    disk.while_full(|| file.write_all(&random(1, 1 << 20)).and_then(|()| file.sync_all()).unwrap_err());
}

/// A node sets damaged files aside and fetches everything. After any other error it would never start again.
#[test]
fn a_state_that_cannot_be_read_counts_as_damaged() {
    let Some(disk) = ThinDisk::new() else { return };
    let open = || State::open(&disk.path().join("state"), 1 << 20);
    drop(open().unwrap());
    spoil(&disk, "state");
    assert_matches!(open().err(), Some(StorageError::Damaged { why, .. }) if why.contains("cannot read"));
}

#[test]
fn an_old_file_of_the_log_that_cannot_be_read_counts_as_damaged() {
    let Some(disk) = ThinDisk::new() else { return };
    let (log, _) = RaftLog::open(disk.path()).unwrap();
    (1..=34).try_for_each(|index| log.append(&write_of(index, 1 << 20), true)).unwrap();
    drop(log);
    spoil(&disk, sh(disk.path(), "ls *.raftlog | head -n 1").trim());
    let failure = RaftLog::open(disk.path()).err();
    assert_matches!(failure, Some(StorageError::Damaged { why, .. }) if why.contains("cannot read"));
}

#[test]
fn slices_beside_a_segment_that_cannot_be_opened_are_served_after_a_restart() {
    let id = |number| SliceId { session: SessionId(1), number };
    let data = |number| Summed::new(random(number, 50_000).into());
    for (lost, kept) in [(1, 2), (2, 1)] {
        let Some(disk) = ThinDisk::new() else { return };
        let open = || SliceStore::open_with_segments_of(disk.path(), 4096).unwrap();
        for number in [1, 2] {
            open().0.put(id(number), &data(number), Cache::Bypass).unwrap();
        }
        disk.destroy_inode(&format!("{lost:08}.slices"));
        let (store, report) = open();
        assert_eq!((store.ids(), report.unreadable.len()), (vec![id(kept)], 1));
        store.put(id(lost), &data(lost), Cache::Bypass).unwrap();
        drop(store);
        let (store, _) = open();
        assert!([1, 2].into_iter().all(|number| store.get(id(number), 0, 50_000).unwrap() == data(number)));
    }
}

#[test]
fn a_slice_that_the_disk_cannot_read_counts_as_damaged() {
    let Some(disk) = ThinDisk::new() else { return };
    let (store, id) = (SliceStore::open(disk.path()).unwrap().0, SliceId { session: SessionId(1), number: 1 });
    store.put(id, &Summed::new(random(1, 1 << 20).into()), Cache::Bypass).unwrap();
    disk.lose_blocks();
    assert_matches!(store.get(id, 0, 5), Err(SliceError::Damaged { .. }));
    assert!(!store.is_good(id));
}

#[test]
fn a_scrub_that_cannot_open_a_segment_fails() {
    if ran_alone() {
        return;
    }
    let (store, _) = SliceStore::open_with_segments_of(&folder("slices"), 4096).unwrap();
    // These are more segments than the store keeps open.
    for number in 0..200 {
        let id = SliceId { session: SessionId(1), number };
        store.put(id, &Summed::new(random(number, 4000).into()), Cache::Bypass).unwrap();
    }
    let usual = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(0), ..usual }).unwrap();
    let scrubbed = store.scrub(Default::default(), u64::MAX);
    setrlimit(Resource::Nofile, usual).unwrap();
    assert_matches!(scrubbed, Err(SliceError::Io { .. }));
}

#[test]
fn a_node_ends_after_a_failed_sync_of_slices_and_catches_up_after_its_restart() {
    let Some(disk) = ThinDisk::new() else { return };
    let mut cluster = Cluster::start();
    cluster.kill(3);
    // Only the slices lie on the disk that fails.
    sh(cluster.data(3), &format!("rm -r slices; ln -s {} slices", disk.path().display()));
    cluster.restart(3);
    let mount = cluster.mount_by(&[1, 2]);
    disk.while_full(|| {
        sh(mount.dir(), "head -c 3000000 /dev/urandom > file; sync file");
        assert!(!cluster.process(3).wait_for_end(Duration::from_secs(20)).success());
    });
    assert!(cluster.process(3).said().contains("failed to sync file data"));
    cluster.restart(3);
    cluster.wait_has_its_slices(3, Duration::from_secs(60));
    cluster.assert_sound();
}

#[test]
fn small_writes_leave_no_slices_behind_while_a_disk_is_too_full_to_merge_them() {
    let Some(disk) = SmallDisk::new(600) else { return };
    let cluster = Cluster::start_in(&[folder("node"), folder("node"), disk.path().join("node")]);
    disk.fill_up_to(150);
    let mount = Mount::start_with(&cluster.addresses(), &["-o", "durable=op"]);
    sh(mount.dir(), "dd if=/dev/urandom of=file bs=32k count=16");
    let has_slices = || !sh(cluster.data(1), "find slices -name '*.slices'").is_empty();
    // The leader tries to merge a file that has been quiet for 5 s.
    std::thread::sleep(Duration::from_secs(10));
    assert!(!has_slices());
    disk.make_room();
    eventually("the writes are merged", Duration::from_secs(60), || has_slices().then_some(()));
}
