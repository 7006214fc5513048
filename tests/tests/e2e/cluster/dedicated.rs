//! Dedicated servers for files and for both kinds of computation: requirement D6.

use baton_proto::v1::StatusReply;
use baton_tests::harness::{Cluster, Place, eventually, eventually_ok, folder, without_late_replicas};
use serde_json::Value;
use std::time::Duration;

/// A busy machine may take this long for something that is done at once otherwise.
const SOON: Duration = Duration::from_secs(30);
/// The time for some walks over all slices, and for the replicas that they make.
const MOVES_WITHIN: Duration = Duration::from_secs(90);

/// Starts a node for each of these settings of `--serve`. An empty one is not said.
fn serving(services: &[&str]) -> Cluster {
    let mut cluster = Cluster::plan(&services.iter().map(|_| folder("node")).collect::<Vec<_>>());
    for (id, serve) in (1..).zip(services).filter(|(_, serve)| !serve.is_empty()) {
        cluster.tell(id, &["--serve", serve]);
    }
    cluster.start_all();
    cluster
}

fn place(cluster: &Cluster, name: &str) -> Place {
    let place = Place::new(cluster, name);
    place.sh("baton mkdir $T");
    place
}

fn services(status: &StatusReply) -> Vec<String> {
    status.nodes.iter().map(|node| node.services().to_string()).collect()
}

/// Waits until every node knows that the nodes serve this.
fn wait_until_known(cluster: &Cluster, expected: &[&str]) {
    for id in cluster.ids() {
        eventually_ok(SOON, || {
            let known = services(&cluster.status(id));
            if known == expected { Ok(()) } else { Err(format!("node {id} knows {known:?}, and not {expected:?}")) }
        });
    }
}

/// Returns the nodes that have a replica of any part of a file.
fn nodes_with(place: &Place, path: &str) -> Vec<u64> {
    let said: Value = serde_json::from_str(&place.sh(&format!("baton where --json {path}"))).unwrap();
    let rows = said["on"].as_array().unwrap().iter();
    let mut nodes: Vec<u64> = rows.flat_map(|row| row["nodes"].as_array().unwrap()).filter_map(Value::as_u64).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn wait_for_job(place: &Place, number: &str, state: &str) -> Value {
    eventually_ok(SOON, || {
        let said = place.sh("baton job ls --json");
        let mut jobs = said.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let is_it = |job: &Value| job["job"] == number.trim_end().parse::<u32>().unwrap() && job["state"] == state;
        jobs.find(is_it).ok_or_else(|| format!("job {number} is in state {state}, and not {said}"))
    })
}

#[test]
fn d6_each_server_does_what_it_is_there_for_and_nothing_else() {
    let mut cluster = serving(&["files", "files", "files", "foreground", "background"]);
    wait_until_known(&cluster, &["files", "files", "files", "foreground", "background"]);
    let place = place(&cluster, "d6");
    assert!(place.sh("baton status $BATON_CLUSTER").contains("  foreground\n"));

    // The node that takes a file in does not keep it.
    let at = |id| format!("BATON_CLUSTER={}", cluster.address(id));
    place.sh(&format!(
        "head -c 9000000 /dev/urandom > film; {} baton put film $T; baton cat $T/film | cmp - film",
        at(4)
    ));
    let nodes = nodes_with(&place, "$T/film");
    assert!(nodes.len() >= 2 && nodes.iter().all(|node| *node <= 3), "{nodes:?}");
    assert_eq!([4, 5].map(|id| cluster.state(id).unwrap().slices), [0, 0]);

    // Each kind of computation has its server, whichever node is asked.
    for id in [1, 5] {
        let said = place.sh(&format!("{} baton compute count $T/film --json", at(id)));
        assert_eq!(serde_json::from_str::<Value>(&said).unwrap()["node"], 4, "{said}");
    }
    let number = place.sh(&format!("{} baton compute count $T/film --background", at(4)));
    assert_eq!(wait_for_job(&place, &number, "done")["node"], 5);

    // No other server steps in for one that is lost. Its jobs wait, and say for what.
    cluster.kill(5);
    let number = place.sh("baton compute add 3 4 --background");
    eventually_ok(SOON, || {
        let why = wait_for_job(&place, &number, "waits")["why"].to_string();
        if why.contains("only node 5 carries out such jobs") { Ok(()) } else { Err(why) }
    });
    assert_eq!(place.sh("baton compute add 1 2"), "3\n");
    assert_eq!(wait_for_job(&place, &number, "waits")["attempt"], 0);
    cluster.restart(5);
    assert_eq!(wait_for_job(&place, &number, "done")["node"], 5);
    cluster.kill(4);
    let mut caller = place.begin("baton compute add 5 6");
    eventually("the caller knows why it waits", SOON, || {
        caller.said().contains("only node 4 carries out such jobs").then_some(())
    });
    cluster.restart(4);
    assert!(caller.wait_for_end(SOON).success());
    assert!(caller.said().contains("11\n"), "{}", caller.said());
}

#[test]
fn d6_a_node_that_serves_files_no_longer_gives_them_to_the_others() {
    let mut cluster = serving(&[""; 4]);
    let place = place(&cluster, "d6-moves");
    let put = |cluster: &Cluster, name: &str| {
        let at = cluster.address(2);
        let lines = format!("head -c 9000000 /dev/urandom > {name}; BATON_CLUSTER={at} baton put {name} $T");
        without_late_replicas(cluster, || place.sh(&lines));
    };
    put(&cluster, "film");
    assert!(nodes_with(&place, "$T/film").contains(&2), "the node that takes a file in keeps it");

    cluster.tell(2, &["--serve", "compute"]);
    cluster.restart_in_good_order(2);
    eventually_ok(MOVES_WITHIN, || {
        let (nodes, left) = (nodes_with(&place, "$T/film"), cluster.state(2).map(|state| state.slices));
        let moved = nodes == [1, 3, 4] && left == Some(0);
        if moved { Ok(()) } else { Err(format!("the file lies on {nodes:?}, and node 2 has {left:?} slices")) }
    });
    place.sh("baton cat $T/film | cmp - film");
    eventually_ok(SOON, || cluster.deep_check(&[]));

    cluster.tell(2, &[]);
    cluster.restart_in_good_order(2);
    wait_until_known(&cluster, &["files, compute"; 4]);
    put(&cluster, "new");
    assert!(nodes_with(&place, "$T/new").contains(&2), "it serves files again");
}

#[test]
fn d6_a_node_goes_on_keeping_files_while_too_few_others_do() {
    let mut cluster = serving(&["files", "files", "background"]);
    wait_until_known(&cluster, &["files", "files", "files, background"]);
    let place = place(&cluster, "d6-few");
    let goes_on = "! node 3 goes on keeping files, because fewer than 3 others do";
    assert!(place.sh("baton status $BATON_CLUSTER").contains(goes_on));
    place.fails("baton compute add 1 2", 1, "no node of this cluster carries out computations while you wait");
    let number = place.sh("baton compute add 1 2 --background");
    assert_eq!(wait_for_job(&place, &number, "done")["node"], 3);

    // The new node serves everything.
    cluster.join();
    wait_until_known(&cluster, &["files", "files", "background", "files, compute"]);
    assert!(!place.sh("baton status $BATON_CLUSTER").contains(goes_on));
    assert_eq!(place.sh("baton compute add 1 2"), "3\n");
}
