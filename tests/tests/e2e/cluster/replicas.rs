//! Primaries, replicas and clients whose server is lost: requirements B6 to B8, C2 and C4.

use baton_tests::harness::{Cluster, Mount, Place, SmallDisk, eventually_ok, folder, without_late_replicas};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

/// Sends a file of one slice through a node. Returns its three holders, the primary first.
fn put_film(cluster: &Cluster, through: u64) -> (Place, Vec<u64>) {
    let place = Place::new(cluster, "film");
    let lines = format!("head -c 500000 /dev/urandom > film; baton put film $T --cluster {}", cluster.address(through));
    without_late_replicas(cluster, || place.sh(&lines));
    let holders = holders(&place);
    (place, holders)
}

fn holders(place: &Place) -> Vec<u64> {
    eventually_ok(SOON, || {
        let said: Value = serde_json::from_str(&place.sh("baton where --json $T")).unwrap();
        let nodes: Vec<u64> = serde_json::from_value(said["on"][0]["nodes"].clone()).unwrap();
        if nodes.len() == 3 { Ok(nodes) } else { Err(format!("the file has three replicas: {said}")) }
    })
}

#[test]
fn b6_the_primary_is_the_writers_node_and_the_replicas_go_to_those_with_room() {
    let Some(small) = SmallDisk::new(330) else { return };
    let mut cluster = Cluster::start_in(&[folder("node"), small.path().join("node"), folder("node"), folder("node")]);
    // The leader knows of a disk at once, and the other nodes only from their next report on.
    cluster.lead_from(&[1, 3, 4]);
    let writer = cluster.leader();
    eventually_ok(SOON, || {
        let nodes = cluster.status(writer).nodes;
        nodes.iter().all(|node| node.disk_total > 0).then_some(()).ok_or("the leader knows the room of all")
    });
    let (_, holders) = put_film(&cluster, writer);
    assert!(holders[0] == writer && !holders.contains(&2), "{holders:?}");
}

#[test]
fn b7_the_list_of_replicas_survives_the_crash_of_all_their_holders() {
    let mut cluster = Cluster::start();
    let (place, before) = put_film(&cluster, 2);
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(holders(&place), before);
    place.sh("baton cat $T | cmp - film");
}

#[test]
fn b8_a_request_to_a_server_that_dies_is_replayed_at_another_one() {
    let mut cluster = Cluster::start();
    let place = Place::new(&cluster, "log");
    let server = cluster.leader();
    let others = cluster.addresses();
    place.sh("mkfifo typed");
    let mut shell = place.begin(&format!("baton sh --cluster {},{others} 0<> typed", cluster.address(server)));
    place.sh("printf 'append log one\\ncat log\\n' > typed");
    shell.wait_for_line("one", SOON);
    cluster.process(server).signal(Signal::STOP);
    place.sh("printf 'append log two\\nbye\\n' > typed");
    cluster.kill(server);
    assert!(shell.wait_for_end(SOON).success(), "{}", shell.said());
    assert_eq!(place.sh("baton cat $T"), "one\ntwo\n");
    cluster.kill_all();
    place.fails("baton status", 3, "no node could be reached");
}

#[test]
fn c2_the_primary_copies_a_write_to_the_replicas_and_these_serve_reads() {
    let mut cluster = Cluster::start();
    let (place, holders) = put_film(&cluster, 3);
    assert_eq!(holders[0], 3);
    cluster.kill(3);
    for replica in &holders[1..] {
        place.sh(&format!("baton cat $T --cluster {} | cmp - film", cluster.address(*replica)));
    }
}

#[test]
fn c4_a_client_reads_the_same_version_from_its_cache_and_fetches_a_newer_one() {
    let cluster = Cluster::start();
    let mount = Mount::start_with(&cluster.addresses(), &["--metrics", "127.0.0.1:0"]);
    let (place, _) = put_film(&cluster, 1);
    let is_right = || fs::read(mount.path("film")).unwrap() == fs::read(place.here.join("film")).unwrap();
    let questions = || mount.metrics().lines().find(|line| line.contains("kind=\"ask\"")).expect("a count").to_owned();
    eventually_ok(SOON, || {
        assert!(is_right());
        let before = questions();
        assert!(is_right());
        (questions() == before).then_some(()).ok_or("a read asks no node")
    });
    place.sh("echo more | tee -a film | baton append $T");
    assert!(is_right());
}

/// A machine without power refuses no connection, so each request to it waits for seconds.
#[test]
fn repair_does_not_wait_for_a_silent_primary() {
    const FILES: u64 = 200;
    let mut cluster = Cluster::start_told(&[(); 4].map(|()| folder("node")), &["--away-after", "3"]);
    let (place, silent) = (Place::new(&cluster, "films"), cluster.follower());
    let make = format!("mkdir films; for i in $(seq {FILES}); do head -c 70000 /dev/urandom > films/$i; done");
    place.sh(&format!("{make}; baton put films $T --cluster {}", cluster.address(silent)));
    cluster.process(silent).signal(Signal::STOP);
    eventually_ok(SOON, || {
        let others = cluster.ids().into_iter().filter(|id| *id != silent);
        let held = Vec::from_iter(others.map(|id| cluster.state(id).map_or(0, |state| state.slices)));
        held.iter().all(|each| *each >= FILES).then_some(()).ok_or(format!("{held:?} replicas"))
    });
}
