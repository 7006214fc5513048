//! Programs on two mounts that work on the same names get their turns, and seldom wait for the end of their kernels' times.

use super::TRIES_FOR;
use super::ahead::{cluster_with_metrics, held_file, mount};
use super::editing::{FILES, existing_files};
use baton_tests::harness::load::Stops;
use baton_tests::harness::{Cluster, Delay, Dice, Mount, eventually, eventually_ok, go_first, sh};
use rustix::fs::OFlags;
use std::fs::{self, File, Permissions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The kernel keeps a name for a little longer than this, at the least.
const STALL: Duration = Duration::from_millis(80);

/// Tries to take each of the first jobs together with another worker. Returns the numbers of its jobs and of its stalls.
fn take_jobs(queue: &Path, worker: usize, jobs: usize, together: &Barrier) -> [usize; 2] {
    let attempts = Vec::from_iter((1..=jobs).map(|job| {
        together.wait();
        let began = Instant::now();
        let outcome = fs::rename(queue.join(job.to_string()), queue.join(format!("{job}.{worker}")));
        (outcome.map_err(|error| error.kind()), began.elapsed())
    }));
    assert!(attempts.iter().all(|(outcome, _)| matches!(outcome, Ok(()) | Err(ErrorKind::NotFound))), "{attempts:?}");
    let taken = attempts.iter().filter(|(outcome, _)| outcome.is_ok()).count();
    [taken, attempts.iter().filter(|(_, took)| *took > STALL).count()]
}

#[test]
fn workers_take_each_job_of_a_queue_once_and_seldom_stall() {
    const JOBS: usize = 60;
    go_first();
    let cluster = Cluster::start();
    let (maker, together) = (cluster.mount(), &Barrier::new(2));
    for other in [cluster.leader(), cluster.follower()] {
        let mounts = [cluster.leader(), other].map(|node| mount(cluster.address(node), "fsync,stay"));
        eventually_ok(TRIES_FOR, || {
            let dir = existing_files(&cluster, &maker);
            let queues = &mounts.each_ref().map(|mount| mount.path(&dir));
            queues.iter().for_each(|queue| assert_eq!(fs::read_dir(queue).unwrap().count() as u64, FILES));
            let [[taken, stalls], [taken_by_other, _]] = std::thread::scope(|scope| {
                let workers =
                    [0, 1].map(|worker| scope.spawn(move || take_jobs(&queues[worker], worker, JOBS, together)));
                workers.map(|worker| worker.join().unwrap())
            });
            assert_eq!(taken + taken_by_other, JOBS);
            (stalls <= 3).then_some(()).ok_or(format!("{stalls} stalls"))
        });
    }
    cluster.assert_sound();
}

#[test]
fn a_change_that_gives_way_to_a_return_is_made_afterwards() {
    go_first();
    let cluster = cluster_with_metrics();
    for node in [cluster.leader(), cluster.follower()] {
        let [editor, reader] = [node, cluster.leader()].map(|node| mount(cluster.address(node), "fsync,stay"));
        eventually_ok(TRIES_FOR, || {
            let (dir, leader) = (existing_files(&cluster, &reader), cluster.leader());
            let given_way =
                || String::from_iter(cluster.metrics(leader).lines().filter(|line| line.contains("GiveWay")));
            let before = given_way();
            let [edited, read] = [&editor, &reader].map(|mount| mount.path(&dir));
            [&edited, &read].iter().for_each(|dir| assert_eq!(fs::read_dir(dir).unwrap().count() as u64, FILES));
            let chmod = |file: u64| fs::set_permissions(edited.join(file.to_string()), Permissions::from_mode(0o600));
            let mode = |file: u64| fs::metadata(read.join(file.to_string())).unwrap().permissions().mode() & 0o777;
            std::thread::scope(|scope| {
                let editing = scope.spawn(|| (1..=FILES).try_for_each(chmod).unwrap());
                (0..).take_while(|_| !editing.is_finished()).for_each(|turn| _ = mode(1 + turn * 77 % FILES));
            });
            assert_eq!((1..=FILES).find(|file| mode(*file) != 0o600), None);
            (given_way() != before).then_some(()).ok_or("no command has given way".to_owned())
        });
    }
    cluster.assert_sound();
}

#[test]
fn a_far_mount_gets_its_turn_at_a_file_that_a_near_one_writes_without_a_pause() {
    const LINES: usize = 4;
    go_first();
    let cluster = Cluster::start();
    let way = Delay::to(cluster.address(cluster.follower()), Duration::from_millis(150)).address();
    let (near, far) = (mount(cluster.address(cluster.leader()), "fsync"), mount(&way, "op,stay,soft,timeout=15"));
    let mut log = held_file(&cluster, &near, "log", OFlags::empty());
    let append = || {
        let mut log = File::options().append(true).open(far.path("log"))?;
        (0..LINES).try_for_each(|_| log.write_all(b"\n"))
    };
    std::thread::scope(|scope| {
        let appending = scope.spawn(append);
        while !appending.is_finished() {
            log.write_all(b".").unwrap();
        }
        appending.join().unwrap().unwrap();
    });
    assert_eq!(fs::read_to_string(near.path("log")).unwrap().matches('\n').count(), LINES);
}

/// Has the far mount change `d/file`, while the near one keeps renaming `new` to that name.
fn change_a_replaced_name(
    [near, far]: [&Mount; 2],
    (new, pause): (&str, Duration),
    change: impl Fn(&Path) -> std::io::Result<()> + Sync,
) {
    let publish = || {
        fs::write(near.path(new), "x").and_then(|()| fs::rename(near.path(new), near.path("d/file"))).unwrap();
        std::thread::sleep(pause);
    };
    fs::create_dir(far.path("d")).unwrap();
    (0..100).for_each(|_| publish());
    std::thread::scope(|scope| {
        let changing = scope.spawn(|| change(&far.path("d/file")));
        while !changing.is_finished() {
            publish();
        }
        changing.join().unwrap().unwrap();
    });
}

/// Returns a mount at the leader, and one that is far from this node.
fn near_and_far(cluster: &Cluster, node: u64) -> [Mount; 2] {
    let way = Delay::to(cluster.address(node), Duration::from_millis(100)).address();
    [mount(cluster.address(cluster.leader()), "fsync"), mount(&way, "op,stay,soft,timeout=20")]
}

#[test]
fn a_far_mount_removes_a_name_that_a_near_one_keeps_replacing() {
    go_first();
    let cluster = Cluster::start();
    let [near, far] = &near_and_far(&cluster, cluster.follower());
    change_a_replaced_name([near, far], ("new", Duration::ZERO), |file| fs::remove_file(file));
}

#[test]
fn a_far_mount_renames_a_file_that_the_holder_of_its_directory_keeps_replacing() {
    go_first();
    let cluster = Cluster::start();
    let [near, far] = &near_and_far(&cluster, cluster.leader());
    // A refusal names the object with the lowest number. The near mount reserves its numbers before the directory gets
    // one, and does not use them up at this pace.
    held_file(&cluster, near, "first", OFlags::empty());
    let slowly = ("d/new", Duration::from_millis(10));
    change_a_replaced_name([near, far], slowly, |file| fs::rename(file, file.with_file_name("taken")));
}

#[test]
fn a_mount_at_a_far_node_returns_many_directories_without_a_round_trip_for_each() {
    const DIRECTORIES: usize = 800;
    go_first();
    let cluster = Cluster::start_all_apart(Duration::from_millis(30), &[]);
    let maker = mount(cluster.address(cluster.follower()), "fsync,stay");
    let reader = mount(cluster.address(cluster.leader()), "op,stay,soft,timeout=10");
    held_file(&cluster, &maker, "first", OFlags::empty());
    // The listings usually bring a token to the follower, which then admits the return itself.
    sh(maker.dir(), &format!("mkdir d; cd d; seq {DIRECTORIES} | xargs mkdir; sync .; ls -lR; ls -lR"));
    assert_eq!(fs::read_dir(reader.path("d")).unwrap().map(Result::unwrap).count(), DIRECTORIES);
}

#[test]
fn a_directory_is_listed_while_a_far_mount_keeps_taking_its_files() {
    const WRITERS: u64 = 32;
    go_first();
    let cluster = Cluster::start();
    let way = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(100)).address();
    let (near, far) = (mount(&cluster.addresses(), "op,soft,timeout=20"), mount(&way, "fsync,stay"));
    sh(near.dir(), "mkdir d; cd d; seq 0 999 | xargs touch");
    let (stop, written) = (AtomicBool::new(false), AtomicU64::new(0));
    let write = |first: u64| {
        let mut dice = Dice::new(first);
        for file in (first..1_000).step_by(WRITERS as usize).cycle().take_while(|_| !stop.load(Ordering::SeqCst)) {
            std::thread::sleep(dice.ms(0, 200));
            let mut file = File::options().append(true).open(far.path(&format!("d/{file}"))).unwrap();
            (0..2).try_for_each(|_| file.write_all(b".")).unwrap();
            written.fetch_add(1, Ordering::SeqCst);
        }
    };
    std::thread::scope(|scope| {
        let _stops = Stops(&stop);
        (0..WRITERS).for_each(|first| _ = scope.spawn(move || write(first)));
        eventually("the writers are busy", TRIES_FOR, || (written.load(Ordering::SeqCst) > 2 * WRITERS).then_some(()));
        assert_eq!(fs::read_dir(near.path("d")).unwrap().map(Result::unwrap).count(), 1_000);
    });
}
