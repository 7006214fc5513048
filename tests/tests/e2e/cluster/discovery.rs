//! Clusters that are formed and found without an address, each on a network of the test's own.

use baton_proto::v1::{NodeStatus, Role};
use baton_tests::harness::{Admin, Cluster, Mount, Net, Process, eventually, eventually_ok, folder, go_first};
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;
use std::time::{Duration, Instant};

/// The time limit from the first start to three nodes that vote and a mount on a fourth machine.
const READY_WITHIN: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(20);

/// Starts a node and does not wait for it.
fn node(net: &Net, place: usize, words: &[&str], data: &Path) -> Process {
    let mut command = net.baton(place);
    command.arg("node").args(words).args(["--metrics", "none", "--data"]).arg(data).env("BATON_LOG", "info");
    Process::start(&format!("node-at-{place}"), command)
}

/// Runs a command at a place. Returns its exit code, and everything that it said.
fn run(net: &Net, place: usize, words: &[&str]) -> (Option<i32>, String) {
    let output = net.baton(place).args(words).output().expect("baton starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Returns the clusters that `baton discover` finds from a place, by the addresses of their nodes.
fn found_from(net: &Net, place: usize) -> Vec<Vec<String>> {
    let (_, said) = run(net, place, &["discover", "--json"]);
    let address = |node: &Value| node["address"].as_str().expect("an address").to_owned();
    let cluster = |line: &str| {
        let cluster: Value = serde_json::from_str(line).ok()?;
        let mut nodes: Vec<String> = cluster["nodes"].as_array()?.iter().map(address).collect();
        nodes.sort();
        Some(nodes)
    };
    let mut clusters: Vec<Vec<String>> = said.lines().filter_map(cluster).collect();
    clusters.sort();
    clusters
}

fn nodes_known_at(address: &str) -> Vec<NodeStatus> {
    Admin::new(address).status().map(|status| status.nodes).unwrap_or_default()
}

fn voters(address: &str) -> usize {
    nodes_known_at(address).iter().filter(|node| [Role::Leader, Role::Voter].contains(&node.role())).count()
}

fn wait_for_voters(address: &str, wanted: usize, within: Duration) {
    eventually_ok(within, || {
        let found = voters(address);
        (found == wanted).then_some(()).ok_or_else(|| format!("{wanted} nodes vote, and not {found}"))
    });
}

#[test]
fn b1_three_machines_become_a_cluster_and_a_fourth_mounts_it_without_an_address() {
    go_first();
    let Some(net) = Net::start(4) else { return };
    net.enter();
    let folders = [(); 3].map(|()| folder("node"));
    let lines = [&["--new"][..], &["--join"], &["--join"]];
    let began = Instant::now();
    let mut nodes: Vec<Process> = (0..3).map(|at| node(&net, at, lines[at], &folders[at])).collect();
    let mount = Mount::find_at(&net, 3);
    std::fs::write(mount.path("greeting"), "hello").unwrap();
    let first = format!("{}:7400", net.address(0));
    wait_for_voters(&first, 3, PATIENCE);
    let took = began.elapsed();
    println!("three voting nodes and a mount after {took:?}");
    assert!(took < READY_WITHIN, "it took {took:?}");
    let mut all: Vec<String> = (0..3).map(|at| format!("{}:7400", net.address(at))).collect();
    all.sort();
    eventually("all nodes have announced themselves", PATIENCE, || {
        (found_from(&net, 3) == [all.clone()]).then_some(())
    });
    assert!(run(&net, 3, &["ls", "/"]).1.contains("greeting"), "commands find it too");

    // The same command line starts the same node again.
    for at in 0..3 {
        nodes[at].signal(Signal::TERM);
        assert!(nodes[at].wait_for_end(PATIENCE).success(), "{}", nodes[at].said());
        nodes[at] = node(&net, at, lines[at], &folders[at]);
        nodes[at].wait_for_line("node ", PATIENCE);
        let said = nodes[at].said();
        assert!(!said.contains("took this node in"), "{said}");
        let all_there = || {
            let leader = nodes_known_at(&first).into_iter().find(|node| node.role() == Role::Leader);
            let nodes = leader.map(|leader| nodes_known_at(&leader.address)).unwrap_or_default();
            let there = nodes.iter().filter(|node| node.reachable && node.lag == 0).count();
            (nodes.len() == 3 && there == 3).then_some(()).ok_or_else(|| format!("three nodes are there: {nodes:?}"))
        };
        eventually_ok(PATIENCE, all_there);
    }
    assert_eq!(std::fs::read_to_string(mount.path("greeting")).unwrap(), "hello");
}

#[test]
fn of_two_clusters_none_is_chosen_for_anybody() {
    go_first();
    let Some(net) = Net::start(3) else { return };
    net.enter();
    let folders = [(); 3].map(|()| folder("node"));
    let addresses = [0, 1].map(|at| format!("{}:7400", net.address(at)));
    let begin = |at: usize| {
        let mut founder = node(&net, at, &["--new"], &folders[at]);
        founder.wait_for_line("node ", PATIENCE);
        wait_for_voters(&addresses[at], 1, PATIENCE);
        founder
    };
    let _first = begin(0);
    eventually("the first cluster is found", PATIENCE, || {
        (found_from(&net, 2) == [[addresses[0].clone()]]).then_some(())
    });
    // The second one has just announced itself, and is silent for a moment.
    let _second = begin(1);
    let data = folders[2].to_str().unwrap();
    for words in [&["node", "--join", "--data", data][..], &["ls", "/"], &["mount", data]] {
        let (code, said) = run(&net, 2, words);
        assert_eq!(code, Some(2), "baton {words:?}: {said}");
        let lists_both = addresses.iter().all(|address| said.contains(address.as_str()));
        assert!(said.contains("2 clusters answer") && lists_both, "baton {words:?}: {said}");
    }
    // This node joins the cluster that it names, without a port.
    let mut third = node(&net, 2, &["--join", &net.address(1)], &folders[2]);
    third.wait_for_line("node 2 listens", PATIENCE);
    wait_for_voters(&addresses[1], 2, PATIENCE);
    assert_eq!(voters(&addresses[0]), 1);
}

#[test]
fn an_empty_folder_starts_nothing_and_says_what_could_be_typed() {
    let Some(net) = Net::start(2) else { return };
    net.enter();
    let (first, empty) = (folder("node"), folder("empty"));
    let mut quiet = node(&net, 0, &["--new", "--no-announce"], &first);
    quiet.wait_for_line("node 1 listens", PATIENCE);
    let start = || run(&net, 1, &["node", "--data", empty.to_str().unwrap()]);
    let (code, said) = start();
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("No cluster answers") && said.contains("--new") && said.contains("--join"), "{said}");
    assert_eq!(run(&net, 1, &["discover"]).0, Some(3), "it does not want to be found");

    quiet.signal(Signal::TERM);
    assert!(quiet.wait_for_end(PATIENCE).success(), "{}", quiet.said());
    // The folder of a node needs no further word.
    let mut node = node(&net, 0, &[], &first);
    node.wait_for_line("node 1 listens", PATIENCE);
    let address = format!("{}:7400", net.address(0));
    eventually_ok(PATIENCE, || {
        let said = start().1;
        if said.contains(&address) { Ok(()) } else { Err(format!("it says what it found: {said}")) }
    });
    assert!(std::fs::read_dir(&empty).unwrap().next().is_none(), "the folder is as it was");
}

#[test]
fn b3_a_client_finds_a_server_by_multicast_and_any_server_will_do() {
    let Some(net) = Net::start(3) else { return };
    net.enter();
    let _nodes = [node(&net, 0, &["--new"], &folder("node")), node(&net, 1, &["--join"], &folder("node"))];
    wait_for_voters(&format!("{}:7400", net.address(0)), 2, PATIENCE);
    assert_eq!(run(&net, 2, &["append", "/log", "found"]).0, Some(0));
    let follower = format!("{}:7400", net.address(1));
    assert_eq!(run(&net, 2, &["append", "/log", "passed on", "--cluster", &follower]).0, Some(0));
    assert_eq!(run(&net, 2, &["cat", "/log"]).1, "found\npassed on\n");
}

#[test]
fn e4_client_server_and_storage_nodes_are_different_machines() {
    let Some(net) = Net::start(5) else { return };
    net.enter();
    let mut cluster = Cluster::start_on(&net, &[(); 4].map(|()| folder("node")), &[]);
    cluster.tell(4, &["--serve", "compute"]);
    cluster.restart_in_good_order(4);
    let is_server = || cluster.status(4).nodes.iter().any(|node| node.id == 4 && !node.keeps_files()).then_some(());
    eventually("node 4 keeps no files", PATIENCE, is_server);
    (0..3).for_each(|storage| net.cut(storage, 4));
    let (local, text) = (folder("client").join("song.mp3"), "la ".repeat(100_000));
    std::fs::write(&local, &text).unwrap();
    let client = |words: &[&str]| run(&net, 4, &[words, &["--cluster", cluster.address(4)]].concat());
    assert_eq!(client(&["put", local.to_str().unwrap(), "/"]).0, Some(0));
    assert!(client(&["cat", "/song.mp3"]).1.contains(&text));
    assert_eq!(cluster.state(4).unwrap().slices, 0);
}
