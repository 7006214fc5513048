//! The change stream: `baton watch` shows what anybody changes anywhere.

use baton_tests::harness::{Cluster, Mount, Process, baton, eventually, folder, go_first, need_fuse, sh, sized};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(20);

/// Starts `baton watch --json` with these arguments, and returns when it watches.
fn watch(cluster: &Cluster, arguments: &[&str]) -> Process {
    watch_at(&cluster.addresses(), arguments)
}

fn watch_at(addresses: &str, arguments: &[&str]) -> Process {
    let mut command = baton();
    command.args(["watch", "--json", "--cluster", addresses]).args(arguments);
    let mut process = Process::start("watch", command);
    process.wait_for_line("{", SOON);
    process
}

/// Returns the lines that it showed so far, without the first one.
fn shown(watch: &Process) -> Vec<Value> {
    let said = watch.said();
    // The last line may not be complete yet.
    let whole = said.rsplit_once('\n').map_or("", |(whole, _)| whole);
    let lines = whole.lines().filter(|line| line.starts_with('{')).skip(1);
    lines.map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"))).collect()
}

fn in_words(lines: &[Value]) -> Vec<String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    lines
        .iter()
        .map(|line| [&line["change"], &line["path"], &line["to"]].map(text).join(" ").trim().to_owned())
        .collect()
}

fn wait_for(watch: &Process, words: &[&str]) -> Vec<Value> {
    eventually(&format!("{words:?} instead of {:?}", in_words(&shown(watch))), SOON, || {
        let lines = shown(watch);
        (in_words(&lines) == words).then_some(lines)
    })
}

#[test]
fn a_watcher_anywhere_sees_every_mount_and_command() {
    need_fuse();
    let cluster = Cluster::start();
    let (one, two) = (cluster.mount_by(&[1, 2, 3]), cluster.mount_by(&[3, 2, 1]));
    sh(one.dir(), "mkdir here there");
    let (all, here) = (watch(&cluster, &[]), watch(&cluster, &["/here"]));
    sh(one.dir(), "echo hello > here/a; mv here/a there/b");
    sh(two.dir(), "chmod 600 there/b; ln -s b there/link; rm there/b; mv here elsewhere; mkdir elsewhere/unseen");
    let everything = [
        "created /here/a",
        "written /here/a",
        "renamed /here/a /there/b",
        "attributes /there/b",
        "created /there/link",
        "removed /there/b",
        "renamed /here /elsewhere",
        "created /elsewhere/unseen",
    ];
    let lines = wait_for(&all, &everything);
    let by = |at: usize| lines[at]["by"].as_str().unwrap().to_owned();
    assert!(by(0).ends_with(one.dir().to_str().unwrap()) && by(3).ends_with(two.dir().to_str().unwrap()), "{lines:#?}");
    let in_folder = [everything[0], everything[1], everything[2], everything[6]];
    assert_eq!(wait_for(&here, &in_folder).len(), 4, "changes below the new name belong to another folder");
    // A watcher can go on after any line.
    let after = lines[4]["at"].as_str().unwrap();
    wait_for(&watch(&cluster, &["--after", after]), &everything[5..]);
}

#[test]
fn a_change_is_shown_within_milliseconds() {
    go_first();
    need_fuse();
    let cluster = Cluster::start();
    let mount = cluster.mount();
    let watch = watch(&cluster, &[]);
    let mut took: Vec<Duration> = (0..20)
        .map(|number| {
            let began = Instant::now();
            std::fs::create_dir(mount.dir().join(number.to_string())).unwrap();
            let word = format!("\"/{number}\"");
            while !watch.said().contains(&word) {
                assert!(began.elapsed() < SOON, "{}", watch.said());
                std::thread::sleep(Duration::from_millis(1));
            }
            began.elapsed()
        })
        .collect();
    took.sort();
    assert!(took[10] < Duration::from_millis(100), "half of the changes took longer than {:?}: {took:?}", took[10]);
}

/// Programs on four mounts make, rename and remove files (10,000 changes at the full size), while the leader is killed twice.
#[test]
fn nothing_is_missed_and_nothing_comes_twice_though_nodes_are_killed() {
    need_fuse();
    let files = sized(30, 625);
    let mut cluster = Cluster::start();
    let mounts: Vec<Mount> = (0..4).map(|_| cluster.mount()).collect();
    let watch = watch(&cluster, &[]);
    let work = |number: usize| {
        let name = |file: usize| format!("{number}-{file}");
        let at = mounts[number].dir();
        for file in 0..files {
            std::fs::write(at.join(name(file)), "x").unwrap();
            std::fs::rename(at.join(name(file)), at.join(name(file) + "-moved")).unwrap();
            std::fs::remove_file(at.join(name(file) + "-moved")).unwrap();
            std::thread::sleep(Duration::from_millis(sized(100, 0)));
        }
    };
    std::thread::scope(|scope| {
        let working: Vec<_> = (0..4).map(|number| scope.spawn(move || work(number))).collect();
        for kill in 1..=2 {
            let goes_on = || (watch.said().lines().count() > kill * 4 * files).then_some(());
            eventually("another quarter of the work is done", Duration::from_secs(60), goes_on);
            let leader = cluster.leader();
            cluster.kill(leader);
            eventually("another leader", SOON, || Some(cluster.leader()).filter(|now| *now != leader));
            cluster.restart(leader);
        }
        working.into_iter().for_each(|work| work.join().unwrap());
    });
    std::fs::write(mounts[0].dir().join("end"), "").unwrap();
    eventually("the last change is shown", SOON, || watch.said().contains("\"/end\"").then_some(()));
    let lines = shown(&watch);
    let mut told: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in &lines {
        let path = line["path"].as_str().unwrap().trim_end_matches("-moved").to_owned();
        told.entry(path).or_default().push(line["change"].as_str().unwrap().to_owned());
    }
    assert_eq!(told.len(), 4 * files + 1);
    let strange =
        told.iter().find(|(path, words)| *path != "/end" && **words != ["created", "written", "renamed", "removed"]);
    assert_eq!(strange, None);
    let positions: Vec<_> = lines.iter().map(|line| position(line["at"].as_str().unwrap())).collect();
    assert!(positions.is_sorted_by(|one, next| one < next), "the positions grow");
}

fn position(text: &str) -> (u64, u32) {
    let (entry, number) = text.split_once('.').unwrap();
    (entry.parse().unwrap(), number.parse().unwrap())
}

#[test]
fn a_watcher_that_comes_back_too_late_is_told_to_compare_anew() {
    need_fuse();
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    let first = watch(&cluster, &[]);
    sh(mount.dir(), "mkdir a b");
    let lines = wait_for(&first, &["created /a", "created /b"]);
    // All nodes begin anew, and none knows what was before.
    cluster.kill_all();
    cluster.ids().into_iter().for_each(|id| cluster.restart(id));
    cluster.leader();
    sh(mount.dir(), "mkdir c");
    eventually("no node reports the old changes any more", Duration::from_secs(60), || {
        cluster.ids().into_iter().for_each(|id| cluster.restart_in_good_order(id));
        let after = lines[0]["at"].as_str().unwrap();
        let mut command = baton();
        command.args(["watch", "--cluster", &cluster.addresses(), "--after", after]);
        let mut late = Process::start("late", command);
        let ended = eventually("it says something", SOON, || {
            let runs = late.is_running();
            (!runs || late.said().contains("/b")).then_some(!runs)
        });
        ended.then(|| {
            assert_eq!(late.wait_for_end(SOON).code(), Some(6), "{}", late.said());
            assert!(late.said().contains("Compare anew"), "{}", late.said());
        })
    });
}

#[test]
fn a_command_runs_for_each_change() {
    need_fuse();
    let cluster = Cluster::start();
    let mount = cluster.mount();
    sh(mount.dir(), "mkdir inbox");
    let mut command = baton();
    let exec = "echo \"$BATON_CHANGE $BATON_KIND $BATON_PATH $BATON_TO.\"";
    command.args(["watch", "/inbox", "--cluster", &cluster.addresses(), "--exec", exec]);
    let mut watch = Process::start("watch", command);
    watch.wait_for_line("baton: watching /inbox", SOON);
    sh(mount.dir(), "mkdir 'inbox/a b'; mv 'inbox/a b' inbox/c");
    watch.wait_for_line("created folder /inbox/a b .", SOON);
    watch.wait_for_line("renamed folder /inbox/a b /inbox/c.", SOON);
    // A file that another command sends comes once, when it is whole.
    let here = folder("sent");
    std::fs::write(here.join("song"), "la").unwrap();
    let put = ["put", "song", "/inbox", "--cluster", &cluster.addresses()].map(str::to_owned);
    for word in ["created", "written"] {
        assert!(baton().args(&put).current_dir(&here).output().unwrap().status.success());
        watch.wait_for_line(&format!("{word} file /inbox/song ."), SOON);
        std::fs::write(here.join("song"), "la la").unwrap();
    }
    assert!(!watch.said().contains(".part"), "{}", watch.said());
}

/// A new cluster has other changes at the same positions.
#[test]
fn a_watcher_ends_when_its_cluster_is_made_anew() {
    let mut cluster = Cluster::start();
    let mut watcher = watch_at(cluster.address(cluster.follower()), &[]);
    cluster.kill_all();
    cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
    cluster.start_all();
    assert!(!watcher.wait_for_end(SOON).success());
    assert!(watcher.said().contains("belongs to another cluster"), "{}", watcher.said());
}

#[test]
fn a_watcher_that_was_given_only_a_follower_goes_on_without_it() {
    need_fuse();
    let mut cluster = Cluster::start();
    let (mount, follower) = (cluster.mount(), cluster.follower());
    cluster.wait_caught_up(follower, SOON);
    let watcher = watch_at(cluster.address(follower), &[]);
    cluster.kill(follower);
    sh(mount.dir(), "mkdir a");
    wait_for(&watcher, &["created /a"]);
}
