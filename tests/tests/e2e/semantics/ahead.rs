//! Mounts that work ahead: their programs do not wait, and others see everything.

use baton_tests::harness::{
    Cluster, Delay, Mount, eventually, eventually_ok, folder, go_first, is_root, program, ran_alone, random, sh, skip,
    with_baton,
};
use rustix::fs::{FallocateFlags, FlockOperation, OFlags, fallocate, fcntl_lock, flock};
use rustix::io::{Errno, ReadWriteFlags, pwritev2};
use rustix::process::{FlockType, Signal, fcntl_getlk};
use std::fs::{self, File};
use std::io::{self, IoSlice, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// The kernel's flag. That of rustix is `O_SYNC`.
const O_DSYNC: OFlags = OFlags::from_bits_retain(0o10000);

pub(super) fn mount(addresses: &str, durable: &str) -> Mount {
    Mount::start_with(addresses, &["-o", &format!("durable={durable}"), "--metrics", "127.0.0.1:0"])
}

pub(crate) fn is_delegated(cluster: &Cluster, mount: &Mount, name: &str) -> bool {
    sh(mount.dir(), &format!("{}baton who {name}", with_baton(&cluster.addresses()))).contains("delegated (exclusive)")
}

/// Changes a file until it is delegated, and returns it.
pub(crate) fn held_file(cluster: &Cluster, mount: &Mount, name: &str, flags: OFlags) -> File {
    let mut options = File::options();
    let mut file = options.create(true).append(true).custom_flags(flags.bits() as i32).open(mount.path(name)).unwrap();
    eventually("the file is delegated", PATIENCE, || {
        file.write_all(b".").unwrap();
        is_delegated(cluster, mount, name).then_some(())
    });
    file.sync_all().unwrap();
    file
}

pub(super) fn signal_all(cluster: &mut Cluster, signal: Signal) {
    cluster.ids().into_iter().for_each(|id| cluster.process(id).signal(signal));
}

#[test]
fn a_tree_is_unpacked_far_from_the_nodes_and_the_other_mount_sees_all_of_it() {
    let (cluster, local) = (Cluster::start(), folder("tree"));
    sh(&local, "for d in $(seq 10); do mkdir -p t/$d; for f in $(seq 20); do echo $f > t/$d/$f; done; done");
    sh(&local, "seq 200000 > t/long; ln t/1/1 t/2/hard; ln -s long t/soft; tar cf t.tar t");
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(25)).address();
    let (a, b) = (mount(&far, "fsync"), cluster.mount());
    let began = Instant::now();
    sh(a.dir(), &format!("tar xf {}/t.tar", local.display()));
    println!("tar took {:?}", began.elapsed());
    assert!(a.metric("delegated") > 0);
    let list = "find t -printf '%p %i %n %m %s %b %T@ %C@\\n'";
    assert_eq!(sh(a.dir(), list), sh(b.dir(), list));
    sh(b.dir(), &format!("tar df {}/t.tar", local.display()));
    sh(a.dir(), "rm -r t");
    assert_eq!(sh(b.dir(), "ls"), "");
    cluster.assert_sound();
}

#[test]
fn another_mount_opens_a_new_file_by_its_handle() {
    const PROGRAM: &str = "
import ctypes, errno, os, struct, sys
libc, other = ctypes.CDLL(None, use_errno=True), os.open(sys.argv[1], os.O_RDONLY)
for dir in map(str, range(20)):
    os.mkdir(dir)
    for name in 'ab':
        with open(f'{dir}/{name}', 'w') as file: file.write(dir)
    handle, mount = ctypes.create_string_buffer(struct.pack('I', 128), 136), ctypes.c_int()
    assert libc.name_to_handle_at(-100, f'{dir}/b'.encode(), handle, ctypes.byref(mount), 0) == 0
    fd = libc.open_by_handle_at(other, handle, os.O_RDONLY)
    assert fd >= 0, os.strerror(ctypes.get_errno())
    assert os.read(fd, 9) == dir.encode()
struct.pack_into('I', handle, 12, os.fstat(fd).st_ino + 100)
assert libc.open_by_handle_at(other, handle, os.O_RDONLY) < 0 and ctypes.get_errno() == errno.ESTALE, 'an unused number'
";
    if !is_root() {
        return skip("only root opens files by their handles");
    }
    if program("python3").is_none() {
        return;
    }
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    sh(a.dir(), &format!("python3 -c \"{PROGRAM}\" {}", b.dir().display()));
    cluster.assert_sound();
}

/// Runs a script, and returns the number of messages with replies that the mount got: one for each commit at least.
fn commits_during(mount: &Mount, script: &str) -> u64 {
    let before = mount.received("replies");
    sh(mount.dir(), script);
    mount.received("replies") - before
}

pub(super) fn cluster_with_metrics() -> Cluster {
    Cluster::start_told(&[(); 3].map(|()| folder("node")), &["--metrics", "127.0.0.1:0"])
}

/// Returns the number of commands with joint writes that the first node has applied.
pub(super) fn count_joint_writes(cluster: &Cluster) -> u64 {
    let page = cluster.metrics(1);
    page.lines()
        .filter(|line| line.contains("ReplayWrites"))
        .filter_map(|line| line.rsplit(' ').next()?.parse().ok())
        .max()
        .unwrap_or(0)
}

#[test]
fn writes_to_several_files_in_turns_are_merged() {
    let cluster = cluster_with_metrics();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut files = [100, 10_000, 50_000, 131_072].map(|len: usize| {
        let (name, file) = (len.to_string(), held_file(&cluster, &a, &len.to_string(), OFlags::empty()));
        (fs::read(a.path(&name)).unwrap(), name, file, len)
    });
    // On a busy machine a lease may run out, and then each change waits.
    eventually("the nodes have applied joint writes", PATIENCE, || {
        for round in 0..100 {
            for (bytes, _, file, len) in &mut files {
                let piece = vec![round; *len];
                file.write_all(&piece).unwrap();
                bytes.extend(piece);
            }
        }
        (count_joint_writes(&cluster) > 0).then_some(())
    });
    for mount in [&a, &b] {
        assert!(files.iter().all(|(bytes, name, ..)| fs::read(mount.path(name)).unwrap() == *bytes));
    }
    cluster.assert_sound();
}

/// Assemblers and linkers leave holes, and `tmpfile` removes its file before the first write.
#[test]
fn files_with_holes_or_without_a_name_are_written_ahead() {
    const WRITES: u64 = 200;
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut names = (0..).map(|number| number.to_string());
    for is_removed in [false, true] {
        // On a busy machine a lease may run out, and then each change waits.
        eventually_ok(PATIENCE, || {
            let name = names.next().unwrap();
            let (file, mut bytes) = (File::create_new(a.path(&name)).unwrap(), vec![0; 300_000]);
            if is_removed {
                fs::remove_file(a.path(&name)).unwrap();
            }
            let before = a.received("replies");
            file.set_len(bytes.len() as u64).unwrap();
            for number in 0..WRITES {
                let (at, mut found) = (number * 77_777 % 290_000, [0; 2_000]);
                file.read_exact_at(&mut found, at).unwrap();
                assert!(bytes[at as usize..].starts_with(&found));
                file.write_all_at(&[number as u8; 1_000], at).unwrap();
                bytes[at as usize..][..1_000].fill(number as u8);
            }
            let (commits, blocks) = (a.received("replies") - before, file.metadata().unwrap().blocks());
            if !is_removed {
                assert!(fs::read(b.path(&name)).unwrap() == bytes);
                assert_eq!(fs::metadata(b.path(&name)).unwrap().blocks(), blocks);
            }
            file.sync_all().unwrap();
            if commits < WRITES / 4 { Ok(()) } else { Err(format!("{commits} commits")) }
        });
    }
    cluster.assert_sound();
}

/// The file has more ranges than the mount lists at its first attempt.
#[test]
fn a_disk_image_of_another_mount_is_written_ahead() {
    const RANGES: u64 = 3_000;
    const WRITES: u64 = 1_000;
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut names = (0..).map(|number| number.to_string());
    // On a busy machine a lease may run out, and then each change waits.
    eventually_ok(PATIENCE, || {
        let (name, mut bytes) = (names.next().unwrap(), vec![0; RANGES as usize * 1_000]);
        let mut write = |file: &File, at: u64, byte: u8| {
            file.write_all_at(&[byte; 400], at).unwrap();
            bytes[at as usize..][..400].fill(byte);
        };
        let image = File::create_new(b.path(&name)).unwrap();
        (0..RANGES).for_each(|range| write(&image, range * 1_000 + 600, 1));
        let (image, before) = (File::options().write(true).open(a.path(&name)).unwrap(), a.received("replies"));
        (0..WRITES).for_each(|number| write(&image, number * 77_777 % 2_999_000, 2));
        let (commits, blocks) = (a.received("replies") - before, image.metadata().unwrap().blocks());
        let allocated = bytes.iter().filter(|byte| **byte != 0).count() as u64;
        assert!(fs::read(b.path(&name)).unwrap() == bytes);
        assert_eq!([blocks, fs::metadata(b.path(&name)).unwrap().blocks()], [allocated.div_ceil(512); 2]);
        if commits < WRITES / 4 { Ok(()) } else { Err(format!("{commits} commits")) }
    });
    cluster.assert_sound();
}

/// RocksDB reserves room beyond the end of its log, and `mkfs` punches holes into a new image.
#[test]
fn a_file_is_written_ahead_after_an_fallocate() {
    const WRITES: u64 = 200;
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut names = (0..).map(|number| number.to_string());
    // On a busy machine a lease may run out, and then each change waits.
    eventually_ok(PATIENCE, || {
        let name = names.next().unwrap();
        let (mut file, before) = (File::create_new(a.path(&name)).unwrap(), a.received("replies"));
        for (offset, how) in [(0, FallocateFlags::empty()), (1 << 19, FallocateFlags::PUNCH_HOLE)] {
            fallocate(&file, how | FallocateFlags::KEEP_SIZE, offset, 1 << 20).unwrap();
            (0..WRITES).for_each(|_| file.write_all(b"entry").unwrap());
        }
        let (commits, blocks) = (a.received("replies") - before, file.metadata().unwrap().blocks());
        assert!(fs::read(b.path(&name)).unwrap() == b"entry".repeat(2 * WRITES as usize));
        assert_eq!([blocks, fs::metadata(b.path(&name)).unwrap().blocks()], [(1 << 19) / 512; 2]);
        if commits < WRITES / 2 { Ok(()) } else { Err(format!("{commits} commits")) }
    });
    cluster.assert_sound();
}

#[test]
fn new_files_are_copied_ahead_and_the_copies_outlive_them() {
    const COPIES: u64 = 100;
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut dirs = (0..).map(|number| number.to_string());
    for len in [3_000, 100_000] {
        // On a busy machine a lease may run out, and then each change waits.
        eventually_ok(PATIENCE, || {
            let (dir, bytes) = (dirs.next().unwrap(), random(1, len));
            let (here, there) = (a.folder(&dir), b.path(&dir));
            fs::write(here.join("0"), &bytes).unwrap();
            let before = a.received("replies");
            for number in 0..COPIES {
                let [from, to] = [number, number + 1].map(|number| here.join(number.to_string()));
                fs::copy(&from, &to).unwrap();
                fs::write(&from, "gone").unwrap();
                // The mount knows the bytes of a short copy.
                assert!(len > 65_536 || fs::read(&to).unwrap() == bytes);
            }
            let commits = a.received("replies") - before;
            assert!([here, there].iter().all(|dir| fs::read(dir.join(COPIES.to_string())).unwrap() == bytes));
            if commits < COPIES / 2 { Ok(()) } else { Err(format!("{commits} commits")) }
        });
    }
    assert!(a.calls("CopyRange") >= 2 * COPIES);
    cluster.assert_sound();
}

#[test]
fn a_large_directory_is_delegated_with_all_its_names() {
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    sh(b.dir(), "mkdir d; cd d; seq 2500 | xargs touch");
    let mut new = (0..).map(|number| a.path(&format!("d/new {number}")));
    eventually("the directory is delegated", PATIENCE, || {
        assert_eq!(fs::read_dir(a.path("d")).unwrap().take(2_500).count(), 2_500);
        new.by_ref().take(100).for_each(|path| fs::write(path, "").unwrap());
        is_delegated(&cluster, &a, "d").then_some(())
    });
    for old in [1, 1_200, 2_500] {
        let refusal = File::create_new(a.path(&format!("d/{old}"))).unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::AlreadyExists);
    }
    sh(&a.path("d"), "seq 1 2 2500 | xargs rm; mv 2 4; mv 6 renamed; mkdir 1");
    let list = "find d -printf '%p %i %n %s %T@\\n'";
    let (here, there) = (sh(a.dir(), list), sh(b.dir(), list));
    assert!(here == there && here.contains("d/renamed ") && here.contains("d/8 ") && !here.contains("d/3 "));
    cluster.assert_sound();
}

#[test]
fn removing_a_tree_waits_for_few_commits() {
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let small = "for d in $(seq 300); do mkdir t/$d; : > t/$d/f; : > t/$d/g; done";
    let large = "cd t; seq 6000 | xargs touch";
    // On a busy machine a lease may run out, and then each change waits.
    for (make, most) in [(small, 150), (large, 600)] {
        eventually_ok(2 * PATIENCE, || {
            sh(b.dir(), &format!("mkdir -p top; cd top; mkdir t; {make}"));
            sh(a.dir(), "ls -lR top");
            let commits = commits_during(&a, "rm -r top/t");
            assert_eq!(sh(b.dir(), "ls top"), "");
            if commits <= most { Ok(()) } else { Err(format!("{commits} commits after {make}")) }
        });
    }
    cluster.assert_sound();
}

#[test]
fn changing_all_modes_in_a_tree_waits_for_few_commits() {
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut trees = 0..;
    // On a busy machine a lease may run out, and then each change waits.
    eventually_ok(2 * PATIENCE, || {
        let tree = trees.next().unwrap();
        sh(b.dir(), &format!("for d in a b c; do mkdir -p {tree}/$d; (cd {tree}/$d; seq 200 | xargs touch); done"));
        sh(a.dir(), &format!("ls -lR {tree}"));
        let commits = commits_during(&a, &format!("chmod -R 751 {tree}"));
        assert_eq!(sh(b.dir(), &format!("find {tree} ! -perm 751")), "");
        if commits <= 150 { Ok(()) } else { Err(format!("{commits} commits")) }
    });
    cluster.assert_sound();
}

#[test]
fn the_kernel_keeps_what_a_holder_has_made_until_another_mount_changes_it() {
    const ROUNDS: u64 = 100;
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    a.folder("d");
    let mut names = (0..).map(|number| format!("d/{number}"));
    // On a busy machine a lease may run out, and then the kernel keeps nothing.
    eventually_ok(PATIENCE, || {
        let before = a.calls("Lookup");
        for name in names.by_ref().take(ROUNDS as usize) {
            File::create_new(a.path(&name)).unwrap();
            fs::metadata(a.path(&name)).unwrap();
        }
        // The kernel looks each name up once, before it makes the file.
        let asked = a.calls("Lookup") - before;
        if asked < ROUNDS * 3 / 2 { Ok(()) } else { Err(format!("{asked} lookups")) }
    });
    for dir in names.take(10) {
        let (here, there) = (a.folder(&dir).join("file"), b.path(&dir).join("file"));
        File::create_new(&here).unwrap();
        fs::write(&there, "four").unwrap();
        assert_eq!(fs::metadata(&here).unwrap().len(), 4);
        fs::remove_file(there).unwrap();
        assert!(!here.exists());
    }
}

#[test]
fn fsync_o_sync_and_a_durable_close_wait_for_the_nodes_and_a_plain_write_does_not() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), mount(&cluster.addresses(), "close"));
    // On a busy machine a lease may run out, and then the plain write waits too.
    eventually("a plain write returns while all nodes are stopped", PATIENCE, || {
        let none = OFlags::empty();
        let ways = [
            (&a, "plain", none),
            (&a, "fsync", none),
            (&a, "o_sync", OFlags::SYNC),
            (&a, "o_dsync", O_DSYNC),
            (&a, "rwf_dsync", none),
            (&b, "close", none),
        ];
        let files = ways.map(|(mount, name, flags)| (name, held_file(&cluster, mount, name, flags)));
        signal_all(&mut cluster, Signal::STOP);
        let writers = files.map(|(name, mut file)| {
            std::thread::spawn(move || match name {
                "fsync" => file.write_all(b"new").and_then(|()| file.sync_data()),
                "rwf_dsync" => Ok(pwritev2(&file, &[IoSlice::new(b"new")], 0, ReadWriteFlags::DSYNC).map(drop)?),
                _ => file.write_all(b"new"),
            })
        });
        std::thread::sleep(Duration::from_millis(500));
        let [plain, others @ ..] = writers.each_ref().map(|writer| writer.is_finished());
        signal_all(&mut cluster, Signal::CONT);
        writers.into_iter().for_each(|writer| writer.join().unwrap().unwrap());
        assert_eq!(others, [false; 5]);
        plain.then_some(())
    });
}

#[test]
fn a_copy_into_a_synchronous_file_waits_for_the_nodes_and_a_plain_copy_does_not() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (a, mut attempt) = (mount(&cluster.addresses(), "fsync"), 0);
    // On a busy machine a lease may run out, and then the plain copy waits too.
    eventually("a plain copy returns while all nodes are stopped", PATIENCE, || {
        attempt += 1;
        let dir = a.folder(&attempt.to_string());
        fs::write(dir.join("source"), [b'x'; 100_000]).unwrap();
        let pairs = [("plain", OFlags::empty()), ("o_sync", OFlags::SYNC)].map(|(name, flags)| {
            let target =
                File::options().create_new(true).write(true).custom_flags(flags.bits() as i32).open(dir.join(name));
            (File::open(dir.join("source")).unwrap(), target.unwrap())
        });
        signal_all(&mut cluster, Signal::STOP);
        let copiers = pairs
            .map(|(from, to)| std::thread::spawn(move || rustix::fs::copy_file_range(from, None, to, None, 100_000)));
        std::thread::sleep(Duration::from_millis(500));
        let [plain, synchronous] = copiers.each_ref().map(|copier| copier.is_finished());
        signal_all(&mut cluster, Signal::CONT);
        assert_eq!(copiers.map(|copier| copier.join().unwrap()), [Ok(100_000); 2]);
        assert!(!synchronous);
        plain.then_some(())
    });
}

#[test]
fn a_holder_grants_locks_by_itself_and_others_respect_them() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let try_lock = |file: &File| flock(file, FlockOperation::NonBlockingLockExclusive);
    // The other mount has the file open before it is delegated, so that only its lock recalls the delegation.
    let theirs = File::create(b.path("file")).unwrap();
    // On a busy machine a lease may run out, and then the locks wait too.
    let file = eventually("locks are granted and refused while all nodes are stopped", PATIENCE, || {
        let (file, second) = (held_file(&cluster, &a, "file", OFlags::empty()), File::open(a.path("file")).unwrap());
        signal_all(&mut cluster, Signal::STOP);
        let locker = std::thread::spawn(move || {
            assert_eq!((try_lock(&second), try_lock(&file)), (Ok(()), Err(Errno::AGAIN)));
            flock(&second, FlockOperation::Unlock).and_then(|()| try_lock(&file)).map(|()| file)
        });
        std::thread::sleep(Duration::from_millis(500));
        let is_done = locker.is_finished();
        signal_all(&mut cluster, Signal::CONT);
        is_done.then_some(locker.join().unwrap().unwrap())
    });
    assert_eq!(try_lock(&theirs), Err(Errno::AGAIN));

    let order = format!("{}baton lock break {}", with_baton(&cluster.addresses()), theirs.metadata().unwrap().ino());
    drop(held_file(&cluster, &a, "file", OFlags::empty()));
    assert!(sh(Path::new("/"), &order).contains("broken: the exclusive lock"));
    assert_eq!(try_lock(&theirs), Ok(()));
    assert!((&file).write_all(b"late").is_err());
    cluster.assert_sound();
}

#[test]
fn f_getlk_on_another_mount_finds_a_lock_that_the_holder_has_granted() {
    let cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let theirs = File::create(b.path("file")).unwrap();
    let file = held_file(&cluster, &a, "file", OFlags::empty());
    // The holder sends the first of these changes at once, and gathers the others.
    for operation in [FlockOperation::LockExclusive, FlockOperation::Unlock, FlockOperation::LockExclusive] {
        fcntl_lock(&file, operation).unwrap();
    }
    let found = fcntl_getlk(&theirs, &FlockType::ReadLock.into()).unwrap();
    assert_eq!(found.map(|lock| lock.typ), Some(FlockType::WriteLock));
}

#[test]
fn breaking_the_lock_of_a_frozen_holder_spares_the_next_one() {
    if ran_alone() {
        return;
    }
    let cluster = Cluster::start();
    let (mut a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let run = |line: &str| sh(Path::new("/"), &format!("{}{line}", with_baton(&cluster.addresses())));
    let mut theirs = File::create(b.path("file")).unwrap();
    let (ino, ours) = (theirs.metadata().unwrap().ino(), File::open(a.path("file")).unwrap());
    flock(&ours, FlockOperation::LockExclusive).unwrap();
    let waiter = std::thread::spawn(move || {
        flock(&theirs, FlockOperation::LockExclusive).unwrap();
        theirs
    });
    eventually("the other mount waits", PATIENCE, || {
        run("baton lock ls --json").contains("\"waiting\":true").then_some(())
    });
    drop(held_file(&cluster, &a, "file", OFlags::empty()));
    // The shell starts first, because a new process closes the inherited files, and would wait for the frozen mount.
    let pid = a.process().id();
    run(&format!("trap 'kill -CONT {pid}' EXIT; kill -STOP {pid}; baton lock break {ino}"));
    theirs = waiter.join().unwrap();
    theirs.write_all(b"mine").unwrap();
}

/// `git add` makes, links and removes a file in each of many directories.
#[test]
fn a_program_that_goes_through_many_directories_gets_each_with_its_first_change() {
    let cluster = Cluster::start();
    let (maker, a, mut tries) = (mount(&cluster.addresses(), "op"), mount(&cluster.addresses(), "fsync"), 0..);
    // A pause of a second ends the tour, and a busy machine may cause one.
    eventually("the last directory is delegated", PATIENCE, || {
        let top = tries.next().unwrap();
        sh(maker.dir(), &format!("mkdir {top}; cd {top}; mkdir alone last $(seq 6)"));
        let dir = a.path(&top.to_string());
        sh(&dir, ": > alone/new; for dir in $(seq 6); do : > $dir/tmp; mv $dir/tmp $dir/new; done; : > last/new");
        assert!(!is_delegated(&cluster, &a, &format!("{top}/alone")) || top > 0);
        is_delegated(&cluster, &a, &format!("{top}/last")).then_some(())
    });
}
