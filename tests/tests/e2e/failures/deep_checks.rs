//! `baton fsck --deep` on a cluster that is damaged, busy or silent.

use super::bad_disks::{Contents, flip};
use baton_tests::harness::load::Stops;
use baton_tests::harness::{Cluster, HangingDisk, Process, ThinDisk, eventually, random, sh};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Damages the replicas of a follower in a sound cluster, until `finds_damage` says that its check has found that.
/// A check may find nothing only if the node has repaired everything by itself before the check ends. Returns that
/// follower.
fn damage_follower(cluster: &Cluster, finds_damage: impl Fn(u64) -> bool) -> (u64, Contents) {
    let contents = Contents::write(&cluster.mount());
    eventually("a deep check finds nothing", Duration::from_secs(30), || cluster.deep_check(&[]).ok());
    let victim = cluster.follower();
    let is_found = (0..3).any(|_| {
        contents.damage(cluster.data(victim));
        let is_found = finds_damage(victim);
        assert!(is_found || contents.are_whole(cluster.data(victim)), "a check has missed the damage");
        is_found
    });
    assert!(is_found, "no check has found the damage");
    (victim, contents)
}

#[test]
fn a_deep_check_finds_a_damaged_replica() {
    let cluster = Cluster::start();
    damage_follower(&cluster, |victim| {
        let Err(said) = cluster.deep_check(&[]) else { return false };
        assert!(said.contains(&format!("node {victim}'s replica of slice")) && said.contains("is damaged"), "{said}");
        true
    });
}

#[test]
fn a_deep_check_reads_the_disk_and_not_the_page_cache() {
    let Some(disk) = ThinDisk::new() else { return };
    let cluster = Cluster::start_in(&[disk.path().join("node")]);
    let (mount, bytes) = (cluster.mount(), random(1, 1_000_000));
    std::fs::write(mount.path("file"), &bytes).unwrap();
    mount.sync();
    cluster.deep_check(&[]).unwrap();
    assert!(std::fs::read(cluster.mount().path("file")).unwrap() == bytes);
    let _cached = keep_cached(&disk.path().join("node/slices/00000001.slices"));
    let image = std::fs::read(disk.image()).unwrap();
    let at = image.windows(16).position(|window| window[0] == bytes[0] && *window == bytes[..16]).unwrap();
    flip(&disk.image(), at as u64);
    let said = cluster.deep_check(&[]).expect_err("the disk has other bytes than the page cache");
    assert!(said.contains("is damaged"), "{said}");
}

/// Maps a file, so that the kernel keeps its pages against any advice.
fn keep_cached(file: &Path) -> Process {
    let script = "
import mmap, signal, sys
file = open(sys.argv[1])
pages = mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | mmap.MAP_POPULATE, mmap.PROT_READ)
print('mapped', flush=True)
signal.pause()";
    let mut command = Command::new("python3");
    command.args(["-c", script]).arg(file);
    let mut mapping = Process::start("mapping", command);
    mapping.wait_for_line("mapped", Duration::from_secs(30));
    mapping
}

/// No check comes before this one, because the node would then repair the damage by itself.
#[test]
fn a_deep_check_mends_a_damaged_replica() {
    let cluster = Cluster::start();
    let (victim, contents) = damage_follower(&cluster, |_| {
        let said = cluster.deep_check(&["--mend"]).unwrap_or_else(|said| panic!("{said}"));
        said.contains(" mended") && !said.contains(" 0 mended")
    });
    eventually("a deep check finds nothing", Duration::from_secs(10), || cluster.deep_check(&[]).ok());
    contents.wait_repaired(cluster.data(victim));
}

#[test]
fn a_deep_check_compares_states_that_go_on_and_takes_the_lead_from_nobody() {
    // A busy machine can cause an election too, but not each time.
    assert!((0..3).any(|_| leader_stays_during_checks_under_load()), "the nodes have elected another leader");
}

fn leader_stays_during_checks_under_load() -> bool {
    let cluster = Cluster::start();
    let mount = cluster.mount();
    let term = |cluster: &Cluster| cluster.status(1).term;
    let (before, stop) = (term(&cluster), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let write = scope.spawn(|| {
            let until_stopped = (0..).take_while(|_| !stop.load(Ordering::SeqCst));
            until_stopped.map(|number| std::fs::write(mount.path(&format!("f{number}")), b"x").unwrap()).count()
        });
        let stops = Stops(&stop);
        let checks: Vec<Result<String, String>> = (0..5).map(|_| cluster.deep_check(&[])).collect();
        drop(stops);
        let written = write.join().unwrap();
        assert!(checks.iter().all(Result::is_ok), "{checks:?}");
        assert!(written > 20, "{written} files are too little load");
    });
    term(&cluster) == before
}

/// The disk holds the check up, so that a program is sure to free the slice meanwhile.
#[test]
fn a_deep_check_does_not_complain_of_a_slice_that_is_freed_meanwhile() {
    let disk = HangingDisk::new();
    let mut cluster = Cluster::start_in(&[disk.path().join("node")]);
    let (mount, threads) = (cluster.mount(), format!("/proc/{}/task", cluster.process(1).id()));
    sh(mount.dir(), "dd if=/dev/urandom of=file bs=100K count=1 conv=fsync");
    let waits_for_disk = |thread: PathBuf| {
        let read = |file| std::fs::read_to_string(thread.join(file)).unwrap_or_default();
        read("comm").contains("bulk") && (read("wchan").contains("answer") || read("wchan").contains("fuse"))
    };
    let _held = disk.hold();
    std::thread::scope(|scope| {
        let check = scope.spawn(|| cluster.deep_check(&[]));
        let is_reading = || std::fs::read_dir(&threads).unwrap().flatten().any(|thread| waits_for_disk(thread.path()));
        eventually("the node reads the slice", Duration::from_secs(30), || is_reading().then_some(()));
        sh(mount.dir(), ": > file; sync file");
        check.join().unwrap().unwrap();
    });
}

/// The check names an entry that the cluster would reach at its pace of a moment ago, and the cluster does not get there.
#[test]
fn a_deep_check_of_a_cluster_that_falls_silent_looks_again() {
    let cluster = Cluster::start();
    let mount = cluster.mount();
    std::thread::scope(|scope| {
        let check = scope.spawn(|| cluster.deep_check(&[]));
        let began = Instant::now();
        for number in (0..).take_while(|_| began.elapsed() < Duration::from_millis(250)) {
            std::fs::write(mount.path(&format!("f{number}")), b"x").unwrap();
        }
        check.join().unwrap().unwrap();
    });
}
