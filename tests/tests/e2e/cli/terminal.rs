//! Commands as a person at the terminal meets them: their messages, their exit codes, and the things that they leave behind.

use baton_tests::harness::{
    Cluster, Mount, Process, baton, eventually, folder, free_address, is_root, need_fuse, sh, sized, try_sh,
};
use rustix::process::Signal;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Three nodes and a mount, for all tests that change nothing about them.
fn cluster() -> &'static (Cluster, Mount) {
    static CLUSTER: OnceLock<(Cluster, Mount)> = OnceLock::new();
    CLUSTER.get_or_init(|| {
        let cluster = Cluster::start();
        let mount = cluster.mount();
        (cluster, mount)
    })
}

/// Runs a command. Returns its exit code, and everything that it said.
fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let Output { status, stdout, stderr } = baton().args(arguments).output().unwrap();
    (status.code(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

#[track_caller]
fn says(arguments: &[&str], code: i32, words: &str) {
    let (found, said) = run(arguments);
    assert!(found == Some(code) && said.contains(words), "baton {}: {found:?}\n{said}", arguments.join(" "));
}

/// Whether the kernel has a mount there, dead or alive.
fn is_mounted(at: &Path) -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    mounts.lines().any(|line| line.split(' ').nth(1) == at.to_str())
}

/// Starts a mount as a terminal does. A shell that runs the tests in the background has them, and everything that they
/// start, ignore SIGINT.
fn begin_mount(cluster: &str, at: &Path) -> Process {
    let mut command = Command::new("env");
    command.arg("--default-signal=HUP,INT,TERM").arg(baton().get_program()).arg("mount").arg(cluster).arg(at);
    Process::start("mount", command)
}

#[test]
fn a_mount_that_is_ended_while_it_waits_for_a_node_was_never_there() {
    need_fuse();
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        // This server takes connections, and says nothing.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = folder("point");
        let mut mount = begin_mount(&silent.local_addr().unwrap().to_string(), &at);
        let _asked = silent.accept().unwrap();
        assert!(!is_mounted(&at), "nothing is mounted while no node answers");
        mount.signal(signal);
        assert_eq!(mount.wait_for_end(Duration::from_secs(5)).code(), Some(1), "{}", mount.said());
        assert!(!is_mounted(&at) && mount.said().contains("nothing was mounted"), "{}", mount.said());
    }
}

#[test]
fn a_mount_that_is_ended_at_any_moment_leaves_no_mount_point() {
    let (cluster, _) = cluster();
    let took = {
        let began = std::time::Instant::now();
        let _mount = cluster.mount();
        began.elapsed()
    };
    const MOMENTS: u32 = 12;
    for moment in 0..MOMENTS {
        let at = folder("point");
        let mut mount = begin_mount(&cluster.addresses(), &at);
        std::thread::sleep(took * moment / MOMENTS);
        mount.signal(Signal::TERM);
        mount.wait_for_end(Duration::from_secs(10));
        assert!(!is_mounted(&at), "at moment {moment} of {MOMENTS} in {took:?}:\n{}", mount.said());
    }
}

#[test]
fn a_dead_mount_is_removed_by_the_next_one() {
    let (cluster, _) = cluster();
    let (at, link) = (folder("point"), folder("links").join("point"));
    std::os::unix::fs::symlink(&at, &link).unwrap();
    for named in [&at, &link] {
        let mut mount = ready_mount(cluster, named);
        // The kernel answers the next `stat` by itself, also after the kill.
        sh(&at, "stat . . . .");
        mount.kill();
        let mount = ready_mount(cluster, named);
        assert!(std::fs::read_dir(&at).is_ok());
        ends_and_leaves_no_mount(mount, &at);
    }
}

fn ready_mount(cluster: &Cluster, at: &Path) -> Process {
    let mut mount = begin_mount(cluster.address(1), at);
    mount.wait_for_line("ready", Duration::from_secs(30));
    mount
}

#[track_caller]
fn ends_and_leaves_no_mount(mut mount: Process, at: &Path) {
    mount.signal(Signal::TERM);
    assert!(mount.wait_for_end(Duration::from_secs(10)).success() && !is_mounted(at), "{}", mount.said());
}

#[test]
fn a_mount_is_removed_though_a_folder_above_it_was_renamed() {
    let here = folder("above");
    sh(&here, "mkdir -p old/point");
    let mount = ready_mount(&cluster().0, &here.join("old/point"));
    sh(&here, "mv old new");
    ends_and_leaves_no_mount(mount, &here.join("new/point"));
}

#[test]
fn a_hidden_mount_at_the_same_path_is_not_in_the_way() {
    if !is_root() {
        return;
    }
    let here = folder("hidden");
    sh(&here, "mkdir -p over/point; mount -t tmpfs x over/point; mount -t tmpfs y over; mkdir over/point");
    let mut mount = ready_mount(&cluster().0, &here.join("over/point"));
    mount.signal(Signal::TERM);
    assert!(mount.wait_for_end(Duration::from_secs(10)).success(), "{}", mount.said());
    sh(&here, "umount over over/point");
}

/// Returns the processes that were started with this word.
fn processes(word: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir("/proc").unwrap().map(|process| process.unwrap().path());
    let has_it = |process: &PathBuf| {
        let line = std::fs::read(process.join("cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).any(|argument| argument == word.as_bytes())
    };
    all.filter(has_it).collect()
}

#[test]
fn a_mount_in_the_background_keeps_nothing_of_its_parent() {
    let (cluster, _) = cluster();
    let here = folder("background");
    let (binary, addresses) = (baton().get_program().to_str().unwrap().to_owned(), cluster.addresses());
    sh(&here, "mkdir point");
    // The mount point and the log are relative paths. All output goes to a pipe, and the shell waits for its end.
    let line =
        format!("said=$(BATON_LOG=info {binary} mount {addresses} point --background --log log 2>&1); echo \"$said\"");
    assert_eq!(sh(&here, &line), "ready\n");
    let at = here.join("point");
    assert!(is_mounted(&at));
    // Others may have mounts of their own on this machine.
    let of_cluster = processes(&addresses);
    let mut left = processes("--background");
    left.retain(|process| of_cluster.contains(process) && process.join("cwd").exists());
    let [process] = &left[..] else { panic!("one process is left, and not {left:?}") };
    let (pid, link) =
        (process.file_name().unwrap().to_str().unwrap(), |name: &str| std::fs::read_link(process.join(name)).unwrap());
    let stat = std::fs::read_to_string(process.join("stat")).unwrap();
    let session = stat.rsplit(") ").next().unwrap().split(' ').nth(3).unwrap();
    assert_eq!((session, link("cwd")), (pid, PathBuf::from("/")));
    assert_eq!([link("fd/0"), link("fd/2")], ["/dev/null", "/dev/null"].map(PathBuf::from));
    sh(&here, "echo works > point/background; umount point");
    let log = || std::fs::read_to_string(here.join("log")).unwrap();
    assert!(log().contains("connected to ") && !log().contains('\u{1b}'), "{}", log());
    // A process that has ended has no working directory, also if nobody has reaped it yet.
    eventually("it ends", Duration::from_secs(10), || (!process.join("cwd").exists()).then_some(()));
}

#[test]
fn a_mount_in_the_background_that_fails_says_why_and_ends_as_in_the_foreground() {
    need_fuse();
    let (here, nobody) = (folder("background"), free_address());
    let here = here.to_str().unwrap();
    says(&["mount", &nobody, &format!("{here}/none"), "--background"], 1, "does not exist. Create it with: mkdir -p");
    says(&["mount", &nobody, here, "--background"], 3, "no node could be reached: nothing answered");
    assert!(!is_mounted(Path::new(here)));
}

#[test]
fn df_is_right_as_soon_as_a_new_cluster_is_ready_and_names_it() {
    let cluster = Cluster::start();
    let mount = cluster.mount();
    let df = || sh(mount.dir(), "df --output=source,size,iavail . | tail -1");
    let first = df();
    let words: Vec<&str> = first.split_whitespace().collect();
    assert_eq!(words[0], cluster.addresses());
    assert!(words[1..].iter().all(|number| number.parse::<u64>().unwrap() > 0), "{first}");
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(df().split_whitespace().nth(1), Some(words[1]), "the size stays as it is");
}

#[test]
fn commands_take_the_address_and_what_they_are_about_in_both_orders() {
    let (cluster, mount) = cluster();
    let (address, here) = (cluster.address(1), folder("point"));
    std::fs::write(mount.path("both"), "").unwrap();
    let (file, here) = (mount.path("both"), here.to_str().unwrap().to_owned());
    let (file, nobody) = (file.to_str().unwrap(), free_address());
    for (command, about, code, words) in [
        (&["member", "stay"][..], "2", 1, "node 2 was not being removed"),
        (&["member", "rm"], "9", 1, "node 9 is not one of the cluster's nodes"),
        (&["member", "rm"], "two", 2, "\"two\" is no node: expected a number"),
        (&["lock", "break"], "1", 0, "nobody holds a lock on inode 1"),
        (&["who"], file, 0, "is inode"),
        (&["token", "ls"], file, 0, ""),
        (&["who"], "/etc/passwd", 2, "/etc/passwd is no file of this cluster"),
    ] {
        says(&[command, &[address, about]].concat(), code, words);
        says(&[command, &[about, address]].concat(), code, words);
    }
    says(&["mount", &format!("{here}/none"), &nobody], 1, "does not exist");
}

#[test]
fn a_file_of_another_cluster_is_told_apart() {
    let (cluster, _) = cluster();
    let other = Cluster::start_in(&[folder("other").join("node")]);
    let mount = other.mount();
    std::fs::write(mount.path("f"), "").unwrap();
    let words = format!("it belongs to the one at {}", other.address(1));
    says(&["who", cluster.address(1), mount.path("f").to_str().unwrap()], 2, &words);
}

#[test]
fn a_check_ends_with_a_verdict() {
    let (cluster, _) = cluster();
    let (code, said) = run(&["fsck", cluster.address(1)]);
    assert!(code == Some(0) && said.ends_with("no problems found\n"), "{said}");
}

#[test]
fn a_node_at_the_wrong_place_says_which_one_it_should_be_and_ends() {
    let here = folder("wrong");
    let addresses = [free_address(), free_address(), free_address()];
    let ports = addresses.each_ref().map(|address| address.rsplit_once(':').unwrap().1);
    let list = here.join("iplist.txt");
    std::fs::write(&list, format!("1 127.0.0.1 {}\n2 127.0.0.1 {}\n3 127.0.0.1 {}\n", ports[0], ports[1], ports[2]))
        .unwrap();
    let (list, data) = (list.to_str().unwrap(), here.join("data"));
    let node = |id: &str, more: &[&str], words: &str| {
        let line = ["node", "--id", id, "--iplist", list, "--data", data.to_str().unwrap(), "--metrics", "none"];
        says(&[&line[..], more].concat(), 2, words);
    };
    node("9", &[], "node 9 is not in");
    // The command line of node 3 runs on the machine of node 2.
    node("3", &["--listen", &addresses[1]], "this machine is node 2's");
}

/// Returns the lines of a node's log that tell of another leader, from a byte on.
fn new_leaders(cluster: &mut Cluster, id: u64, from: usize) -> Vec<String> {
    let said = cluster.process(id).said();
    said[from..].lines().filter(|line| line.contains(" leads now")).map(str::to_owned).collect()
}

#[test]
fn nodes_are_restarted_one_after_the_other_by_the_book() {
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    let stop = AtomicBool::new(false);
    let addresses = cluster.addresses();
    let waits = || says(&["status", "--wait", "60", &addresses], 0, "leader");
    std::thread::scope(|scope| {
        let _stops = baton_tests::harness::load::Stops(&stop);
        // The cluster is never idle: something is always committed and not yet applied everywhere.
        scope.spawn(|| {
            while !stop.load(Ordering::SeqCst) {
                std::fs::write(mount.path("busy"), "again").unwrap();
                std::thread::sleep(Duration::from_millis(sized(30, 0)));
            }
        });
        waits();
        let looks = (0..9).map(|_| {
            std::thread::sleep(Duration::from_millis(200));
            let status = cluster.status(cluster.leader());
            status.nodes.iter().map(|node| node.lag).max().unwrap()
        });
        let mut lags: Vec<u64> = looks.collect();
        lags.sort();
        assert_eq!(lags[lags.len() / 2], 0, "all keep up, though there is work: {lags:?}");

        let leader = cluster.leader();
        let other = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        let from = cluster.process(other).said().len();
        cluster.restart_in_good_order(leader);
        // A question right after the restart is not answered with the cluster as it was before.
        waits();
        assert!(cluster.state(leader).unwrap().votes);
        let lines = new_leaders(&mut cluster, other, from);
        assert!(lines.len() == 1 && lines[0].contains(&format!("node {leader} was stopped")), "{lines:?}");
    });
    // A node moves to another address, and only that node is told.
    let leader = cluster.leader();
    let moved = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(moved);
    cluster.move_away(moved);
    cluster.restart(moved);
    let (code, said) = run(&["status", "--wait=60", cluster.address(leader)]);
    assert!(code == Some(0) && said.contains(cluster.address(moved)), "{said}");
}

#[test]
fn a_leader_that_dies_is_told_by_the_others_with_the_reason() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    cluster.kill(leader);
    for id in others {
        let why = format!("nothing was heard of node {leader} for ");
        let told = || new_leaders(&mut cluster, id, 0).into_iter().find(|line| line.contains(&why));
        eventually(&format!("node {id} says {why}"), Duration::from_secs(20), told);
    }
}

#[test]
fn a_node_that_waits_for_the_others_says_for_which() {
    let folders = [folder("node"), folder("node"), folder("node")];
    let cluster = Cluster::plan(&folders);
    let mut first = cluster.begin(1);
    let waits = || first.said().contains("waiting to hear from node 2, 3").then_some(());
    eventually("it says for whom it waits", Duration::from_secs(20), waits);
    first.kill();
}

#[test]
fn systemd_does_not_start_a_node_again_that_was_removed_or_is_configured_wrongly() {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/baton-node.service");
    let unit = std::fs::read_to_string(unit).unwrap();
    assert!(unit.contains("\nRestartPreventExitStatus=2 5\n"), "{unit}");
    let (code, help) = run(&["--help"]);
    assert!(code == Some(0) && help.contains("5  this node was removed"), "{help}");
}

#[test]
fn the_end_of_a_terminal_ends_a_mount_in_good_order_unless_it_is_to_stay() {
    let (cluster, _) = cluster();
    let (one, other) = (folder("point"), folder("point"));
    let mut mount = begin_mount(&cluster.addresses(), &one);
    mount.wait_for_line("ready", Duration::from_secs(30));
    mount.signal(Signal::HUP);
    assert!(mount.wait_for_end(Duration::from_secs(10)).success() && !is_mounted(&one), "{}", mount.said());
    let mut command = std::process::Command::new("nohup");
    command.arg(baton().get_program()).arg("mount").arg(cluster.addresses()).arg(&other);
    let mut mount = Process::start("nohup", command);
    mount.wait_for_line("ready", Duration::from_secs(30));
    mount.signal(Signal::HUP);
    std::thread::sleep(Duration::from_millis(300));
    assert!(mount.is_running() && try_sh(&other, "ls").is_ok());
    mount.signal(Signal::TERM);
    assert!(mount.wait_for_end(Duration::from_secs(10)).success() && !is_mounted(&other), "{}", mount.said());
}
