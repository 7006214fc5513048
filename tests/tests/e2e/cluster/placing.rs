//! Placement rules on real nodes: of four, three have a replica of each slice.

use baton_tests::harness::{Cluster, baton, eventually, eventually_ok, folder, sh, without_late_replicas};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The replicas for which a write waits. If a disk is slow, the third is made a moment later.
const ENOUGH: usize = 2;
const SIZE: usize = 2_000_000;
/// The time for two walks over all slices, and for the replicas that they make.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(60);

fn cluster() -> Cluster {
    let folders = [(); 4].map(|()| folder("node"));
    Cluster::start_told(&folders, &["--regions", "1=us,2=us,3=eu,4=eu"])
}

fn run(cluster: &Cluster, words: &[&str]) -> (Option<i32>, String) {
    let output = baton().args(words).args(["--cluster", &cluster.addresses()]).output().expect("baton starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Sets a rule, and waits until every node knows it.
fn place(cluster: &Cluster, words: &[&str]) {
    let (code, said) = run(cluster, &[&["place", "set"], words].concat());
    assert_eq!(code, Some(0), "baton place set {words:?}: {said}");
    for id in cluster.ids() {
        if cluster.state(id).is_some() {
            cluster.wait_caught_up_in_log(id, Duration::from_secs(20));
        }
    }
}

/// Returns the nodes that have all bytes of a file, and the rule that counts for it. No byte ever has fewer replicas than were promised.
fn lies(cluster: &Cluster, path: &str) -> (BTreeSet<u64>, Option<String>) {
    let (_, said) = run(cluster, &["where", "--json", path]);
    let found: Value = serde_json::from_str(&said).unwrap_or_else(|_| panic!("baton where {path}: {said}"));
    let rows = found["on"].as_array().expect("a list");
    let nodes = |row: &Value| -> BTreeSet<u64> {
        row["nodes"].as_array().expect("nodes").iter().filter_map(Value::as_u64).collect()
    };
    let each: Vec<BTreeSet<u64>> = rows.iter().map(nodes).collect();
    assert!(!each.is_empty() && each.iter().all(|nodes| nodes.len() >= ENOUGH), "{path} has too few replicas: {said}");
    let all = each.into_iter().reduce(|some, others| &some & &others).unwrap_or_default();
    (all, found["rule"].as_str().map(str::to_owned))
}

fn is_on(cluster: &Cluster, path: &str, wanted: &[u64]) -> Result<(), String> {
    let (nodes, rule) = lies(cluster, path);
    let there = wanted.iter().all(|node| nodes.contains(node));
    there.then_some(()).ok_or_else(|| format!("{path} is to lie on {wanted:?}, by {rule:?}, and not on {nodes:?}"))
}

/// Waits until every slice has as many replicas as it should have, by the leader's last walk.
fn wait_for_all_replicas(cluster: &Cluster) {
    let short = || cluster.status(cluster.leader()).slices_short.filter(|short| *short == 0);
    eventually("every slice has its replicas", FOLLOWS_WITHIN, short);
}

#[test]
fn e2_files_lie_where_the_most_specific_rule_says() {
    let mut cluster = cluster();
    // This mount works with the leader, which knows a rule as soon as the file is there.
    let mount = cluster.mount_by(&[cluster.leader()]);
    let write = |name: &str| std::fs::write(mount.path(name), vec![7; SIZE]).unwrap();
    sh(mount.dir(), "mkdir archive");
    ["old.mp3", "old.txt", "archive/old.txt"].into_iter().for_each(write);
    place(&cluster, &["*.mp3", "--on", "4,3"]);
    place(&cluster, &["/archive", "--region", "us", "--replicas", "2"]);

    // New files are in their place at once. The old mount may need a moment to hear that there are rules at all.
    let later = cluster.mount_by(&[cluster.leader()]);
    for (path, nodes, rule) in [
        ("/new.mp3", &[3, 4][..], Some("*.mp3")),
        ("/new.txt", &[], None),
        ("/archive/new.txt", &[1, 2], Some("/archive")),
        ("/archive/new.mp3", &[1, 2], Some("/archive")),
    ] {
        let at_once = without_late_replicas(&cluster, || {
            std::fs::write(later.path(&path[1..]), vec![7; SIZE]).unwrap();
            is_on(&cluster, path, nodes)
        });
        assert_eq!(at_once, Ok(()));
        assert_eq!(lies(&cluster, path).1.as_deref(), rule, "{path}");
    }
    // Old files follow, and so do files that get another name.
    sh(mount.dir(), "mv old.txt renamed.mp3");
    for (path, nodes) in [("/old.mp3", [3, 4]), ("/archive/old.txt", [1, 2]), ("/renamed.mp3", [3, 4])] {
        eventually_ok(FOLLOWS_WITHIN, || is_on(&cluster, path, &nodes));
    }
    // Files under different rules share no slices, and cp does not notice.
    for (from, to) in [("new.txt", "copy.mp3"), ("new.mp3", "twin.mp3")] {
        let at_once = without_late_replicas(&cluster, || {
            sh(mount.dir(), &format!("cp {from} {to}; cmp {from} {to}"));
            is_on(&cluster, &format!("/{to}"), &[3, 4])
        });
        assert_eq!(at_once, Ok(()));
    }

    let rules = || run(&cluster, &["place", "ls", "--json"]).1;
    let before = rules();
    assert_eq!(before.lines().count(), 2, "{before}");
    for id in cluster.ids() {
        cluster.restart_in_good_order(id);
        cluster.wait_caught_up_in_log(id, Duration::from_secs(60));
    }
    assert_eq!(run(&cluster, &["place", "ls", "--json"]).1, before, "they survive a restart");
    let (code, said) = run(&cluster, &["place", "rm", "*.mp3"]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(lies(&cluster, "/new.mp3").1, None);
    wait_for_all_replicas(&cluster);
    cluster.assert_sound();
}

#[test]
fn a_node_that_is_late_for_a_write_gets_its_replicas_afterwards() {
    let mut cluster = cluster();
    let leader = cluster.leader();
    let late = cluster.ids().into_iter().rfind(|id| *id != leader).unwrap();
    place(&cluster, &["/", "--on", &late.to_string()]);
    let mount = cluster.mount_by(&[leader]);
    cluster.process(late).signal(Signal::STOP);
    std::fs::write(mount.path("file"), vec![7; SIZE]).unwrap();
    mount.sync();
    cluster.process(late).signal(Signal::CONT);
    assert!(cluster.process(leader).said().contains(&format!("node {late} answers slowly")));
    eventually_ok(FOLLOWS_WITHIN, || is_on(&cluster, "/file", &[late]));
}

#[test]
fn a_rule_for_a_node_that_is_down_costs_no_replica_and_nobody_waits() {
    let mut cluster = cluster();
    let leader = cluster.leader();
    let down = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let mount = cluster.mount_by(&[leader]);
    cluster.kill(down);
    place(&cluster, &["/", "--on", &down.to_string()]);
    std::fs::write(mount.path("file"), vec![7; SIZE]).unwrap();
    assert!(!lies(&cluster, "/file").0.contains(&down), "three others have it");
    let line = format!("/ is to lie on node {down}, and node {down} cannot be reached");
    eventually("the status says so", Duration::from_secs(20), || {
        cluster.status(cluster.leader()).health.iter().any(|said| said.starts_with(&line)).then_some(())
    });
    cluster.restart(down);
    eventually_ok(FOLLOWS_WITHIN, || is_on(&cluster, "/file", &[down]));
    wait_for_all_replicas(&cluster);
    assert_eq!(std::fs::read(mount.path("file")).unwrap(), vec![7; SIZE]);
}

#[test]
fn rules_that_cannot_be_met_by_anybody_are_refused() {
    let cluster = cluster();
    for (words, code, says) in [
        (&["set", "*.mp3", "--on", "9"][..], 1, "node 9 is not one of the cluster's nodes: 1, 2, 3, 4"),
        (&["set", "*.mp3", "--region", "mars"], 1, "the cluster has eu, us"),
        (&["set", "*.mp3", "--on", "1", "--replicas", "2"], 2, "only 1 of the nodes"),
        (&["set", "/a*/b", "--on", "1"], 2, "only the last name"),
        (&["set", "*.mp3"], 2, "--on"),
        (&["rm", "*.mp3"], 1, "there is no rule for *.mp3"),
    ] {
        let (found, said) = run(&cluster, &[&["place"], words].concat());
        assert!(found == Some(code) && said.contains(says), "baton place {words:?}: {found:?}\n{said}");
    }
    assert_eq!(run(&cluster, &["place", "ls"]), (Some(0), String::new()));
}
