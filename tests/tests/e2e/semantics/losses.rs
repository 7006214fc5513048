//! Mounts that work ahead and end, fail or lose their nodes: a loss is rare, small and loud.

use super::ahead::{PATIENCE, cluster_with_metrics, count_joint_writes, held_file, mount, signal_all};
use baton_core::limits::MERGED_BYTES_MAX;
use baton_tests::harness::{
    Cluster, Dice, Mount, Net, Process, SmallDisk, baton, catch, eventually, folder, go_first, is_root,
    number_from_env, ran_alone, random, sh, sized,
};
use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::Errno;
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Leaves the nodes stopped, and a write of `x`s in the mount's journal: a long write stays there until its slice is
/// stored. Returns the file that was written, and a second open of it.
pub(crate) fn stop_nodes_and_write(cluster: &mut Cluster, mount: &Mount) -> [File; 2] {
    stop_nodes_and_write_to(cluster, mount, "file")
}

fn stop_nodes_and_write_to(cluster: &mut Cluster, mount: &Mount, name: &str) -> [File; 2] {
    // On a busy machine a lease may run out, and then the write waits.
    eventually("a write returns while all nodes are stopped", PATIENCE, || {
        let mut file = held_file(cluster, mount, name, OFlags::empty());
        let second = File::open(mount.path(name)).unwrap();
        signal_all(cluster, Signal::STOP);
        let writer = std::thread::spawn(move || file.write_all(&[b'x'; 100_000]).map(|()| file));
        std::thread::sleep(Duration::from_millis(500));
        if writer.is_finished() {
            return Some([writer.join().unwrap().unwrap(), second]);
        }
        signal_all(cluster, Signal::CONT);
        writer.join().unwrap().unwrap().set_len(0).unwrap();
        None
    })
}

/// Lets the nodes go on while the holder is frozen, and reads its file elsewhere. The holder loses its write.
fn read_past_frozen_holder(cluster: &mut Cluster, holder: &mut Mount, file: &Path) -> Vec<u8> {
    holder.process().signal(Signal::STOP);
    signal_all(cluster, Signal::CONT);
    let began = Instant::now();
    let seen = fs::read(file);
    println!("the other mount waited for {:?}", began.elapsed());
    holder.process().signal(Signal::CONT);
    let seen = seen.unwrap();
    assert!(seen.contains(&b'.') && !seen.contains(&b'x'));
    seen
}

fn fails(outcome: io::Result<()>) -> bool {
    outcome.is_err_and(|error| Errno::from_io_error(&error) == Some(Errno::IO))
}

#[test]
fn changes_outlast_all_nodes_and_an_unmount_waits_for_them() {
    let mut cluster = Cluster::start();
    let mut a = mount(&cluster.addresses(), "fsync");
    let mut file = held_file(&cluster, &a, "file", OFlags::empty());
    cluster.kill_all();
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.start_all());
        file.write_all(&[b'x'; 300_000]).unwrap();
        drop(file);
        a.process().signal(Signal::TERM);
    });
    assert!(a.process().wait_for_end(PATIENCE).success(), "{}", a.process().said());
    assert_eq!(sh(cluster.mount().dir(), "tr -d . < file | wc -c"), "300000\n");
}

#[test]
fn elections_do_not_keep_others_waiting_for_a_holder_that_died_with_the_leader() {
    /// An election and a term, which is much shorter than a session's lease.
    const TERM: Duration = Duration::from_secs(5);
    let mut cluster = Cluster::start();
    let (a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let _file = held_file(&cluster, &a, "file", OFlags::empty());
    a.kill();
    let (path, (tell, told)) = (b.path("file"), std::sync::mpsc::channel());
    let found = (0..6).find_map(|election| {
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.restart(leader);
        if election == 0 {
            let (path, tell) = (path.clone(), tell.clone());
            std::thread::spawn(move || _ = tell.send(fs::metadata(path)));
        }
        told.recv_timeout(TERM).ok()
    });
    found.expect("an answer within six terms").unwrap();
}

#[test]
fn a_holder_whose_changes_are_synced_ends_without_nodes_and_reports_no_loss() {
    let mut cluster = Cluster::start();
    let mut a = mount(&cluster.addresses(), "fsync");
    drop(held_file(&cluster, &a, "file", OFlags::empty()));
    cluster.kill_all();
    a.process().signal(Signal::TERM);
    assert!(a.process().wait_for_end(PATIENCE).success(), "{}", a.process().said());
}

#[test]
fn a_mount_says_that_it_waits_for_its_last_changes_and_another_signal_gives_them_up() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let mut a = mount(&cluster.addresses(), "fsync");
    drop(stop_nodes_and_write(&mut cluster, &a));
    a.process().signal(Signal::TERM);
    a.process().wait_for_line("baton: waiting for the cluster to confirm", PATIENCE);
    assert!(a.process().is_running());
    a.process().signal(Signal::TERM);
    assert!(!a.process().wait_for_end(Duration::from_secs(10)).success());
    assert!(a.process().said().contains("may be lost"));
}

#[test]
fn a_close_that_promises_durability_fails_while_the_mount_ends_with_unsent_changes() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let mut a = mount(&cluster.addresses(), "close");
    let [written, _] = stop_nodes_and_write(&mut cluster, &a);
    a.process().signal(Signal::TERM);
    a.process().wait_for_line("baton: waiting for the cluster to confirm", PATIENCE);
    assert!(a.process().is_running());
    assert_eq!(nix::unistd::close(written), Err(nix::errno::Errno::EIO));
}

#[test]
fn the_helper_of_umount_returns_only_when_the_cluster_has_the_last_changes() {
    if !is_root() || ran_alone() {
        return;
    }
    go_first();
    let (mut cluster, here) = (Cluster::start(), folder("helper"));
    let (mut a, helper) = (mount(&cluster.addresses(), "fsync"), here.join("umount.fuse.baton"));
    std::os::unix::fs::symlink(baton().get_program(), &helper).unwrap();
    let umount = |at: &Path| {
        let mut command = std::process::Command::new(&helper);
        command.arg(at);
        Process::start("umount", command)
    };
    sh(&here, &format!("mkdir bound; mount --bind {} bound", a.dir().display()));
    assert!(umount(&here.join("bound")).wait_for_end(PATIENCE / 2).success(), "the tree is still mounted elsewhere");

    drop(stop_nodes_and_write(&mut cluster, &a));
    let mut waiting = umount(a.dir());
    a.process().wait_for_line("baton: waiting for the cluster to confirm", PATIENCE);
    assert!(waiting.is_running(), "{}", waiting.said());
    signal_all(&mut cluster, Signal::CONT);
    assert!(waiting.wait_for_end(PATIENCE / 2).success());
    a.kill();
    assert!(fs::read(cluster.mount().path("file")).unwrap().ends_with(b"x"));
}

#[test]
fn a_frozen_holder_is_fenced_and_its_programs_hear_of_the_loss() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (mut a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let [mut file, second] = stop_nodes_and_write(&mut cluster, &a);
    let seen = read_past_frozen_holder(&mut cluster, &mut a, &b.path("file"));
    assert!(fails(file.sync_all()) && fails(second.sync_all()));
    assert!(fails(file.write_all(b"x")));
    // git tries a rename if the link fails.
    assert!(fails(fs::hard_link(a.path("file"), a.path("published"))));
    assert!(fails(fs::rename(a.path("file"), a.path("published"))));
    assert_eq!(fs::read(a.path("file")).unwrap(), seen);
    drop((file, second));
    eventually("the error is gone", PATIENCE, || File::open(a.path("file")).unwrap().sync_all().ok());
    a.process().signal(Signal::TERM);
    assert_eq!(a.process().wait_for_end(PATIENCE).code(), Some(1), "the nodes could be reached");
    assert!(a.process().said().contains("may be lost"));
}

#[test]
fn the_top_of_a_mounted_sub_folder_reports_a_loss_far_below() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let b = cluster.mount();
    sh(b.dir(), "mkdir -p top/sub; touch top/sub/file");
    let mut a = mount(&format!("{}:/top", cluster.addresses()), "fsync");
    let [file, _] = stop_nodes_and_write_to(&mut cluster, &a, "sub/file");
    read_past_frozen_holder(&mut cluster, &mut a, &b.path("top/sub/file"));
    // Every call fails that is under way when the mount hears of the loss.
    assert!(fails(file.sync_all()));
    assert!(fails(File::open(a.dir()).unwrap().sync_all()));
    eventually("the error is gone", PATIENCE, || File::open(a.dir()).unwrap().sync_all().ok());
}

/// The kernel finds the old name before the loss, and sends the rename after it.
#[test]
fn a_rename_that_waits_through_a_loss_replaces_no_good_file() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (mut a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    fs::write(b.path("published"), "good").unwrap();
    let _open = stop_nodes_and_write(&mut cluster, &a);
    let ([old, new], (tell, told)) = (["file", "published"].map(|name| a.path(name)), std::sync::mpsc::channel());
    let renamer = std::thread::spawn(move || {
        tell.send(format!("/proc/self/task/{}/wchan", rustix::thread::gettid().as_raw_nonzero())).unwrap();
        fs::rename(old, new)
    });
    let wchan = told.recv().unwrap();
    let waits = || fs::read_to_string(&wchan).is_ok_and(|place| place.contains("answer") || place.contains("fuse"));
    eventually("a lookup waits for the nodes", PATIENCE, || waits().then_some(()));
    a.process().signal(Signal::STOP);
    signal_all(&mut cluster, Signal::CONT);
    // A rename that is sent in the old session would fail anyway.
    eventually("the session is over", PATIENCE, || (cluster.status(cluster.leader()).mounts.len() == 1).then_some(()));
    a.process().signal(Signal::CONT);
    assert_eq!(renamer.join().unwrap().map_err(|error| Errno::from_io_error(&error)), Err(Some(Errno::IO)));
    assert_eq!(fs::read(b.path("published")).unwrap(), b"good");
}

/// Loses a write to `stage/file`, which once had a newer name too, and the removal of `dir`. Then `check` gets the folder
/// of both, on the holder and on another mount.
fn after_a_lost_write_and_removal(check: fn(&Path, &Path)) {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (mut a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut rounds = 0..;
    let (top, _in_use) = eventually("a removal returns while all nodes are stopped", PATIENCE, || {
        let top = rounds.next()?.to_string();
        sh(a.dir(), &format!("mkdir -p {top}/dir {top}/stage"));
        let in_use = File::open(a.path(&top).join("dir")).unwrap();
        let mut file = held_file(&cluster, &a, &format!("{top}/stage/file"), OFlags::empty());
        sh(&a.path(&top), "ln stage/file newer; rm newer; sync .");
        signal_all(&mut cluster, Signal::STOP);
        let (path, (tell, told)) = (a.path(&top).join("dir"), std::sync::mpsc::channel());
        // The removal stays in the journal, after the long write.
        std::thread::spawn(move || tell.send(file.write_all(&[b'x'; 100_000]).and_then(|()| fs::remove_dir(path))));
        if let Ok(removed) = told.recv_timeout(Duration::from_millis(500)) {
            removed.unwrap();
            read_past_frozen_holder(&mut cluster, &mut a, &b.path(&top).join("stage/file"));
            return Some((top, in_use));
        }
        signal_all(&mut cluster, Signal::CONT);
        told.recv().unwrap().unwrap();
        None
    });
    eventually("the mount has a new session", PATIENCE, || fs::metadata(a.path(&top).join("dir")).ok());
    check(&a.path(&top), &b.path(&top));
}

#[test]
fn a_lost_removal_leaves_a_usable_directory() {
    after_a_lost_write_and_removal(|here, there| {
        fs::write(there.join("dir/theirs"), "").unwrap();
        assert_eq!(sh(&here.join("dir"), "mkdir own; ls"), "own\ntheirs\n");
    });
}

#[test]
fn a_lost_write_is_reported_above_an_older_name() {
    after_a_lost_write_and_removal(|here, _| assert!(fails(File::open(here.join("stage")).unwrap().sync_all())));
}

#[test]
fn a_frozen_holder_keeps_its_locks_and_the_changes_that_nobody_waits_for() {
    if ran_alone() {
        return;
    }
    go_first();
    let mut cluster = Cluster::start();
    let (mut a, b) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
    let mut locked = held_file(&cluster, &a, "locked", OFlags::empty());
    locked.lock().and_then(|()| locked.sync_all()).unwrap();
    let [unsent, _] = stop_nodes_and_write(&mut cluster, &a);
    a.process().signal(Signal::STOP);
    signal_all(&mut cluster, Signal::CONT);
    let began = Instant::now();
    let theirs = File::options().append(true).open(b.path("locked")).and_then(|mut theirs| {
        theirs.write_all(b"b")?;
        Ok(flock(&theirs, FlockOperation::NonBlockingLockExclusive))
    });
    println!("the other mount waited for {:?}", began.elapsed());
    a.process().signal(Signal::CONT);
    assert_eq!(theirs.unwrap(), Err(Errno::AGAIN));

    unsent.sync_all().unwrap();
    locked.write_all(b"a").unwrap();
    assert_eq!(sh(b.dir(), "tr -d . < locked; tr -d . < file | wc -c"), "ba100000\n");
    assert_eq!(sh(a.dir(), "tr -d . < locked"), "ba");
    cluster.assert_sound();
}

#[test]
fn a_holder_that_is_cut_off_for_two_seconds_loses_nothing() {
    go_first();
    let Some(net) = Net::start(4) else { return };
    net.enter();
    let cluster = Cluster::start_on(&net, &[(); 3].map(|()| folder("node")), &[]);
    let (b, cut) = (cluster.mount(), Duration::from_millis(number_from_env("BATON_CUT_MS", 2_000)));
    // The machine learns every node's hardware address. The kernel would repeat that question only after a second.
    for id in cluster.ids() {
        assert!(net.baton(3).args(["status", "--cluster", cluster.address(id)]).output().unwrap().status.success());
    }
    let loses_nothing = |name: &str| {
        let a = Mount::start_at(&net, 3, &cluster.addresses());
        let (mut file, path) = (held_file(&cluster, &a, name, OFlags::empty()), b.path(name));
        let reads = net.unplug_while(3, || {
            file.write_all(b"unsent").unwrap();
            let reads = std::thread::spawn(|| fs::read(path).unwrap());
            std::thread::sleep(cut);
            reads
        });
        let has_arrived = reads.join().unwrap().ends_with(b"unsent");
        println!("after a cut of {cut:?}, the change has arrived: {has_arrived}");
        assert_eq!(file.sync_all().is_ok(), has_arrived);
        has_arrived
    };
    // A busy machine may take the 0.4 s that are left for the new connection.
    assert!(["first", "second", "third"].into_iter().any(loses_nothing));
}

/// A laptop is offline for longer than its session lasts.
#[test]
fn writes_that_begin_while_the_mount_is_cut_off_go_on_in_its_next_session() {
    go_first();
    let Some(net) = Net::start(4) else { return };
    net.enter();
    let cluster = Cluster::start_on(&net, &[(); 3].map(|()| folder("node")), &[]);
    let mut a = Mount::start_at(&net, 3, &cluster.addresses());
    let mut file = File::create(a.path("file")).unwrap();
    file.write_all(b"online, ").and_then(|()| file.sync_all()).unwrap();
    let writer = net.unplug_while(3, || {
        eventually("the session is over", PATIENCE, || {
            cluster.status(cluster.leader()).mounts.is_empty().then_some(())
        });
        let writer = std::thread::spawn(move || file.write_all(b"offline").and_then(|()| file.sync_all()));
        eventually("the write waits", PATIENCE, || {
            a.process().said().contains("a node that can be reached").then_some(())
        });
        writer
    });
    writer.join().unwrap().unwrap();
    assert_eq!(fs::read_to_string(cluster.mount().path("file")).unwrap(), "online, offline");
}

/// Another program leaves a part of the reserve, or takes every block.
#[test]
fn disks_that_are_suddenly_full_lose_no_accepted_write() {
    for (left_mib, names) in [(200, &["a"][..]), (200, &["a", "b", "c", "d"]), (0, &["a"])] {
        let Some(disk) = SmallDisk::new(3_300) else { return };
        let cluster = Cluster::start_in(&["1", "2", "3"].map(|node| disk.path().join(node)));
        let a = mount(&cluster.addresses(), "fsync,soft,timeout=60");
        let files = Vec::from_iter(names.iter().map(|name| held_file(&cluster, &a, name, OFlags::empty())));
        let mut accepted: usize = files.iter().map(|file| file.metadata().unwrap().len() as usize).sum();
        disk.shrink_to(left_mib);
        let refusal =
            files.iter().cycle().find_map(|mut file| file.write(&[b'x'; 500_000]).map(|len| accepted += len).err());
        assert_eq!(refusal.unwrap().kind(), io::ErrorKind::StorageFull);
        files.iter().for_each(|file| file.sync_all().unwrap());
        let b = cluster.mount();
        assert_eq!(names.iter().map(|name| fs::read(b.path(name)).unwrap().len()).sum::<usize>(), accepted);
    }
}

/// A mount merges writes into whole slices once its link has proven fast.
#[test]
fn the_longest_merged_writes_go_through_the_log_if_no_disk_takes_their_slices() {
    let logs_a_whole_slice = |seed| {
        let Some(disk) = SmallDisk::new(3_300) else { return true };
        let cluster = Cluster::start_in(&["1", "2", "3"].map(|node| disk.path().join(node)));
        let a = mount(&cluster.addresses(), "fsync,soft,timeout=60");
        let (mut file, data) = (held_file(&cluster, &a, "file", OFlags::empty()), random(seed, 4 * MERGED_BYTES_MAX));
        // The kernel passes whole MiB on only from the start of a page.
        let data = &data[data.as_ptr().align_offset(4_096)..];
        file.write_all(&vec![b'x'; 32 << 20]).and_then(|()| file.sync_all()).unwrap();
        let start = file.metadata().unwrap().len() as usize;
        disk.shrink_to(200);
        if let Err(refusal) = file.write_all(data) {
            assert_eq!(refusal.kind(), io::ErrorKind::StorageFull);
        }
        let accepted = file.stream_position().unwrap() as usize - start;
        file.sync_all().unwrap();
        assert!(fs::read(cluster.mount().path("file")).unwrap()[start..] == data[..accepted]);
        let log = disk.path().join(cluster.leader().to_string()).join("log");
        let mut segments = fs::read_dir(log).unwrap().flat_map(|file| fs::read(file.unwrap().path()));
        segments.any(|segment| has_whole_slice_of(data, &segment))
    };
    // On a busy machine, the link may seem slow, or the mount may hear of the full disks first.
    assert!((1..=10).any(logs_a_whole_slice));
}

/// Whether `bytes` have a piece of `data` that is as long as the longest merged write.
fn has_whole_slice_of(data: &[u8], bytes: &[u8]) -> bool {
    let mut pieces = data.windows(MERGED_BYTES_MAX).step_by(MERGED_BYTES_MAX / 4);
    pieces.any(|piece| bytes.windows(piece.len()).any(|other| other[0] == piece[0] && other == piece))
}

fn text(version: usize) -> String {
    format!("{version:09}\n").repeat(1 + version % 4 * 3_000)
}

/// Replaces a file again and again without an `fsync`, and notes each version in a log that is synced now and then.
fn save_versions(dir: &Path, synced: &AtomicUsize) -> io::Result<()> {
    let mut log = File::create(dir.join("log"))?;
    for version in 1..100_000 {
        let mut new = File::create(dir.join("new"))?;
        text(version).as_bytes().chunks(10_240).try_for_each(|piece| new.write_all(piece))?;
        fs::rename(dir.join("new"), dir.join("text"))?;
        log.write_all(format!("{version}\n").as_bytes())?;
        if version % 16 == 0 {
            log.sync_data()?;
            synced.store(version, Ordering::SeqCst);
        }
    }
    Ok(())
}

/// `BATON_MOUNT_KILLS=200` kills more mounts.
#[test]
fn a_killed_mount_leaves_a_prefix_of_its_changes_with_all_that_were_synced() {
    let (cluster, mut dice) = (Cluster::start(), Dice::new(1));
    let kill_one = |round: u64| {
        let (mut a, synced) = (mount(&cluster.addresses(), "fsync"), AtomicUsize::new(0));
        let dir = a.folder(&round.to_string());
        std::thread::scope(|scope| {
            scope.spawn(|| save_versions(&dir, &synced));
            catch("the first sync", PATIENCE, || (synced.load(Ordering::SeqCst) > 0).then_some(()));
            std::thread::sleep(dice.ms(0, 50));
            a.process().kill();
        });
        synced.into_inner()
    };
    let synced: Vec<usize> = (0..number_from_env("BATON_MOUNT_KILLS", sized(3, 10))).map(kill_one).collect();
    let b = cluster.mount();
    for (round, synced) in synced.into_iter().enumerate() {
        let [log, found] = ["log", "text"].map(|name| fs::read_to_string(b.path(&format!("{round}/{name}"))).unwrap());
        let logged = log.lines().count();
        assert!(logged >= synced && log.lines().map(str::parse).eq((1..=logged).map(Ok)), "{synced} synced: {log}");
        assert!(
            found == text(logged) || found == text(logged + 1),
            "round {round}: {} bytes after {logged}",
            found.len()
        );
    }
    cluster.assert_sound();
}

/// `BATON_MOUNT_KILLS=200` kills more mounts.
#[test]
fn a_killed_mount_leaves_files_that_were_written_in_turns_in_step() {
    // The first file's bytes need no slice, and so could be sent first.
    const PIECES: [usize; 3] = [10, 30_000, 70_000];
    let (cluster, mut dice) = (cluster_with_metrics(), Dice::new(2));
    let b = cluster.mount();
    for round in 0..number_from_env("BATON_MOUNT_KILLS", sized(2, 5)) {
        let (mut a, before) = (mount(&cluster.addresses(), "fsync"), count_joint_writes(&cluster));
        let dir = a.folder(&round.to_string());
        let files = PIECES.map(|len| (File::create(dir.join(len.to_string())).unwrap(), vec![1; len]));
        std::thread::scope(|scope| {
            let mut turns = files.iter().cycle().take(10_000);
            scope.spawn(move || turns.try_for_each(|(file, piece)| (&mut &*file).write_all(piece)));
            catch("joint writes", PATIENCE, || (count_joint_writes(&cluster) > before).then_some(()));
            std::thread::sleep(dice.ms(0, 50));
            a.process().kill();
        });
        let turns = PIECES.map(|len| fs::metadata(b.path(&format!("{round}/{len}"))).unwrap().len() / len as u64);
        assert!(turns.is_sorted_by(|one, next| one >= next) && turns[0] <= turns[2] + 1, "round {round}: {turns:?}");
    }
    cluster.assert_sound();
}
