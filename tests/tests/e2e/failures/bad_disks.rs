//! Disks that lie: damaged slices, a damaged log, and a damaged state.

use baton_tests::harness::{Cluster, Mount, Process, baton, eventually, folder, number_from_env, random, sh, sized};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the files in a folder whose names end like this.
fn files(folder: &Path, end: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.to_str().unwrap().ends_with(end)).collect();
    files.sort();
    assert!(!files.is_empty(), "no *{end} in {}", folder.display());
    files
}

/// Finds a piece of a file's data in a node's segment files.
pub(super) fn find(node: &Path, piece: &[u8]) -> Option<(PathBuf, u64)> {
    files(&node.join("slices"), ".slices").into_iter().find_map(|path| {
        let bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(piece.len()).position(|window| window[0] == piece[0] && window == piece)?;
        Some((path, at as u64))
    })
}

pub(super) fn flip(path: &Path, at: u64) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x55], at).unwrap();
}

/// Six files of several slices, and pieces of them by which they are found on a disk.
pub(super) struct Contents {
    files: Vec<Vec<u8>>,
}

impl Contents {
    pub(super) fn write(mount: &Mount) -> Contents {
        let files: Vec<Vec<u8>> = (1..=6).map(|seed| random(seed, 700_000)).collect();
        for (number, bytes) in files.iter().enumerate() {
            std::fs::write(mount.path(&format!("file-{number}")), bytes).unwrap();
        }
        mount.sync();
        Contents { files }
    }

    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        self.files.iter().flat_map(|bytes| [0, 333_333, 699_000].map(|at| &bytes[at..at + 64]))
    }

    /// Flips a bit in each piece on this node's disk.
    pub(super) fn damage(&self, node: &Path) {
        for piece in self.pieces() {
            // A write does not wait for a third replica that is late.
            let (path, at) = eventually("a replica on every node", Duration::from_secs(60), || find(node, piece));
            flip(&path, at + 32);
        }
    }

    fn assert_read(&self, mount: &Mount) {
        for (number, bytes) in self.files.iter().enumerate() {
            let found = std::fs::read(mount.path(&format!("file-{number}"))).unwrap();
            assert!(found == *bytes, "file {number} has other bytes");
        }
    }

    /// Whether this node's disk has all pieces undamaged.
    pub(super) fn are_whole(&self, node: &Path) -> bool {
        self.pieces().all(|piece| find(node, piece).is_some())
    }

    pub(super) fn wait_repaired(&self, node: &Path) {
        eventually("good replicas of all damaged pieces are on the disk", Duration::from_secs(60), || {
            self.are_whole(node).then_some(())
        });
    }
}

#[test]
fn slices_damaged_while_a_node_is_down_are_never_served_and_are_repaired() {
    let mut cluster = Cluster::start();
    let contents = Contents::write(&cluster.mount());
    let victim = cluster.follower();
    contents.wait_repaired(cluster.data(victim));
    cluster.kill(victim);
    contents.damage(cluster.data(victim));
    cluster.restart(victim);
    cluster.leader();
    // This mount begins at the damaged node, and nothing is cached anywhere.
    contents.assert_read(&cluster.mount_by(&[victim]));
    let said = cluster.process(victim).said();
    assert!(said.contains("torn by a crash, or damaged"), "the damage was not logged:\n{said}");
    contents.wait_repaired(cluster.data(victim));
    cluster.assert_sound();
}

#[test]
fn slices_damaged_under_a_running_node_are_never_served_and_are_repaired() {
    let mut cluster = Cluster::start();
    let contents = Contents::write(&cluster.mount());
    let victim = cluster.leader();
    contents.damage(cluster.data(victim));
    contents.assert_read(&cluster.mount_by(&[victim]));
    let said = cluster.process(victim).said();
    assert!(said.contains("is damaged"), "the damage was not logged:\n{said}");
    contents.wait_repaired(cluster.data(victim));
    eventually("the repair is logged", Duration::from_secs(5), || {
        cluster.process(victim).said().contains("a damaged slice was replaced").then_some(())
    });
    cluster.assert_sound();
}

#[test]
fn damage_that_nobody_reads_is_found_and_repaired() {
    let mut cluster = Cluster::start();
    let contents = Contents::write(&cluster.mount());
    let victim = cluster.follower();
    contents.damage(cluster.data(victim));
    contents.wait_repaired(cluster.data(victim));
    eventually("the damage and the repair are logged", Duration::from_secs(5), || {
        let said = cluster.process(victim).said();
        (said.contains("is damaged") && said.contains("a damaged slice was replaced")).then_some(())
    });
    cluster.assert_sound();
}

/// An idle node brings its state to the disk within this time.
const CHECKPOINT: Duration = Duration::from_secs(7);

/// Damages the log or the state of a node that was killed after an idle time. The node must say so, come back with
/// everything, and serve.
fn damaged_while_down(idle: Duration, damage: impl FnOnce(&Path), must_say: &str) {
    let mut cluster = Cluster::start();
    let lines = "for n in $(seq 60); do echo $n > $n; done; mkdir d; mv 7 d; rm 8; head -c 200000 /dev/zero > large";
    let all = "ls | sort | md5sum; cat $(ls -p | grep -v /) d/7 | md5sum";
    let mount = cluster.mount();
    sh(mount.dir(), lines);
    sh(mount.dir(), "echo back > back");
    let before = sh(mount.dir(), all);
    let victim = cluster.follower();
    mount.sync();
    cluster.wait_caught_up_in_log(victim, Duration::from_secs(30));
    std::thread::sleep(idle);
    cluster.kill(victim);
    damage(cluster.data(victim));
    cluster.restart(victim);
    cluster.wait_caught_up(victim, Duration::from_secs(30));
    let said = cluster.process(victim).said();
    assert!(said.contains(must_say), "the damage was not logged:\n{said}");
    assert!(cluster.process(victim).is_running());
    cluster.assert_sound();
    let other = cluster.ids().into_iter().find(|id| *id != victim).unwrap();
    cluster.kill(other);
    cluster.leader();
    let through = cluster.mount_by(&[victim]);
    assert_eq!(sh(through.dir(), all), before);
    sh(mount.dir(), "echo on > on");
    assert_eq!(sh(through.dir(), "cat on"), "on\n");
}

/// Returns where the written part of the last log file ends. The rest is zeros, made in advance.
fn log_end(node: &Path) -> (PathBuf, u64) {
    let path = files(&node.join("log"), ".raftlog").pop().unwrap();
    let bytes = std::fs::read(&path).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).expect("a log that was written to");
    (path, end as u64 + 1)
}

#[test]
fn a_damaged_tail_of_the_log_is_told_and_filled_again() {
    let damage = |node: &Path| {
        let (path, end) = log_end(node);
        (1..40).for_each(|step| flip(&path, end - 50 * step));
    };
    damaged_while_down(Duration::ZERO, damage, "has lost or damaged the last writes to the log");
}

#[test]
fn a_log_that_was_cut_short_is_told_and_filled_again() {
    let damage = |node: &Path| {
        let (path, end) = log_end(node);
        File::options().write(true).open(path).unwrap().set_len(end / 2).unwrap();
    };
    damaged_while_down(CHECKPOINT, damage, "after the state, and this node votes again");
}

#[test]
fn a_majority_whose_logs_have_lost_their_end_waits_for_an_operator() {
    let mut cluster = Cluster::start();
    sh(cluster.mount().dir(), "echo kept > file; sync file");
    for id in cluster.ids() {
        cluster.wait_caught_up_in_log(id, Duration::from_secs(30));
    }
    cluster.kill_all();
    for id in [1, 2] {
        let (path, end) = log_end(cluster.data(id));
        (1..40).for_each(|step| flip(&path, end - 10 * step));
        cluster.restart(id);
        assert!(cluster.process(id).said().contains("Lost majority") && !cluster.state(id).unwrap().votes);
        cluster.kill(id);
    }
    // With two such votes, the damaged nodes could elect one of themselves.
    std::fs::write(cluster.data(1).join("vote-anyway"), "").unwrap();
    cluster.start_all();
    assert_eq!(sh(cluster.mount().dir(), "cat file; touch more"), "kept\n");
    cluster.assert_sound();
}

/// A torn write was never acknowledged, so nobody has to do anything about it. If more is missing, the node says so itself, as above.
#[test]
fn a_write_to_the_log_that_was_torn_by_a_kill_is_no_news() {
    let mut cluster = Cluster::start_in(&[folder("one").join("node")]);
    cluster.kill(1);
    let start = |log: Option<&str>| {
        let (path, end) = log_end(cluster.data(1));
        let torn = [&[0; 6][..], &[5, 1], &[0xEE; 400]].concat();
        File::options().write(true).open(path).unwrap().write_all_at(&torn, end + 8).unwrap();
        let mut command = baton();
        command.args(["node", "--id", "1", "--listen", cluster.address(1), "--peers", &cluster.peers()]);
        command.args(["--metrics", "none", "--data"]).arg(cluster.data(1)).env("NO_COLOR", "1").env_remove("BATON_LOG");
        command.envs(log.map(|log| ("BATON_LOG", log)));
        let mut node = Process::start("node-1", command);
        node.wait_for_line("node 1 listens", Duration::from_secs(20));
        node.kill();
        node.said()
    };
    for (log, is_news) in [(None, false), (Some("warn"), true)] {
        let said = start(log);
        assert_eq!(said.contains("Truncating log file"), is_news, "with BATON_LOG {log:?}:\n{said}");
    }
}

#[test]
fn a_damaged_state_is_told_and_fetched_again() {
    let damage = |node: &Path| {
        let path = node.join("state.redb");
        let size = path.metadata().unwrap().len();
        (0..size / 512).for_each(|step| flip(&path, step * 512 + 17));
    };
    damaged_while_down(CHECKPOINT, damage, "fetches everything from the others");
}

#[test]
fn a_state_that_was_cut_short_is_told_and_fetched_again() {
    let damage = |node: &Path| {
        let path = node.join("state.redb");
        let size = path.metadata().unwrap().len();
        File::options().write(true).open(path).unwrap().set_len(size / 3).unwrap();
    };
    damaged_while_down(CHECKPOINT, damage, "fetches everything from the others");
}

/// Flips one bit of one file, or cuts the file off somewhere. The seed decides which.
fn spoil(node: &Path, seed: u64, runs: bool) -> String {
    let draw = |salt: u64, n: u64| u64::from_le_bytes(random(seed * 31 + salt, 8).try_into().unwrap()) % n;
    let all = ["log", "slices", "."].iter().flat_map(|folder| std::fs::read_dir(node.join(folder)).unwrap());
    let all = all.map(|entry| entry.unwrap().path());
    // While the node runs, only its slices and its state are damaged.
    let fits = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        let kept = ["lock", "LOCK"].iter().all(|lock| name != *lock);
        path.is_file() && kept && (!runs || name.ends_with(".slices") || name.ends_with(".redb"))
    };
    let mut files: Vec<PathBuf> = all.filter(fits).filter(|path| path.metadata().unwrap().len() > 0).collect();
    files.sort();
    let path = files[draw(1, files.len() as u64) as usize].clone();
    let at = draw(2, path.metadata().unwrap().len());
    if !runs && draw(3, 8) == 0 {
        File::options().write(true).open(&path).unwrap().set_len(at).unwrap();
        return format!("{} cut at {at}", path.display());
    }
    let file = File::options().read(true).write(true).open(&path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1 << draw(4, 8)], at).unwrap();
    format!("a bit of {} at {at}", path.display())
}

/// Starts a node that does not run. Returns whether it caught up; `false` means that it ended instead.
fn comes_back(cluster: &mut Cluster, id: u64) -> bool {
    if !cluster.is_running(id) && !cluster.try_restart(id) {
        return false;
    }
    let applied = cluster.state(cluster.leader()).map_or(0, |state| state.applied);
    eventually("it has caught up, or ended", Duration::from_secs(60), || {
        let caught_up = cluster.state(id).is_some_and(|state| state.votes && state.applied >= applied);
        (caught_up || !cluster.is_running(id)).then_some(caught_up)
    })
}

/// Damages every kind of file of one node, while it is down and while it runs. Wrong bytes are never served, and in the
/// end everything is right. `BATON_FLIPS=1000` for a campaign.
#[test]
fn bits_flipped_all_over_one_nodes_disk_are_never_served_and_are_repaired() {
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    let contents = Contents::write(&mount);
    let all = "for n in $(seq 40); do cat small/$n; done | md5sum; ls -lR --time-style=full-iso small | md5sum";
    sh(mount.dir(), "mkdir small; for n in $(seq 40); do echo $n > small/$n; done");
    let before = sh(mount.dir(), all);
    let victim = cluster.follower();
    let flips = number_from_env("BATON_FLIPS", sized(8, 16));
    let (mut rebuilt, mut refused) = (0, 0);
    for flip in 1..=flips {
        let runs = flip % 3 == 0;
        if !runs {
            cluster.kill(victim);
        }
        let what = spoil(cluster.data(victim), flip, runs);
        if cluster.is_running(victim) && runs {
            std::thread::sleep(Duration::from_millis(200));
        }
        // A node that found damage while it ran has ended, and rebuilds the damaged part when it is started again.
        if !comes_back(&mut cluster, victim) && !comes_back(&mut cluster, victim) {
            // For example, its own name or its cluster's was damaged. Such a node must not run, and says why. Its
            // operator gives it an empty folder.
            refused += 1;
            cluster.kill(victim);
            cluster.wipe(victim);
            cluster.restart(victim);
            cluster.wait_caught_up_in_log(victim, Duration::from_secs(60));
        }
        sh(mount.dir(), &format!("echo {flip} > last; [ $(cat last) = {flip} ]"));
        if flip % 4 == 0 {
            let through = cluster.mount_by(&[victim]);
            contents.assert_read(&through);
            assert_eq!(sh(through.dir(), all), before, "after {flip} flips, the last {what}");
            rebuilt += usize::from(cluster.data(victim).join("damaged-1").exists());
        }
    }
    println!("{flips} flips: {rebuilt} times it had been rebuilt when looked at, {refused} times it would not start");
    cluster.kill(victim);
    assert!(cluster.try_restart(victim));
    cluster.wait_caught_up_in_log(victim, Duration::from_secs(60));
    // Damage that a check finds is repaired without an order.
    eventually("a deep check finds nothing", Duration::from_secs(60), || cluster.deep_check(&[]).ok());
    contents.assert_read(&mount);
    assert_eq!(sh(mount.dir(), all), before);
}

#[test]
fn damage_on_the_last_node_that_stays_is_mended_before_the_others_are_removed() {
    // The scrub would take minutes for this many bytes.
    let content = vec![b'x'; 96 << 20];
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    std::fs::write(mount.path("file"), &content).unwrap();
    mount.sync();
    drop(mount);
    cluster.remove(3, Duration::from_secs(120));
    let mut flips = 0;
    for path in files(&cluster.data(1).join("slices"), ".slices") {
        let bytes = std::fs::read(&path).unwrap();
        let of_the_file = (0..bytes.len()).step_by(1_000_003).filter(|at| bytes[*at..].starts_with(&content[..64]));
        flips += of_the_file.map(|at| flip(&path, at as u64)).count();
    }
    assert!(flips > 90, "{flips}");
    cluster.remove(2, Duration::from_secs(120));
    assert!(std::fs::read(cluster.mount().path("file")).unwrap() == content);
}
