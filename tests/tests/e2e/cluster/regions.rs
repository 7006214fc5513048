//! Three regions in a row, with a node and a mount in each: requirements A2, A4 and A6.

use baton_tests::harness::{Cluster, Mount, baton, eventually_ok, folder, sh};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);

/// Starts the nodes 1 - 2 - 3, of which the first leads. Each mount stays with its node, because the others are far.
fn regions() -> (Cluster, [Mount; 3]) {
    let tree = folder("tree").join("tree.txt");
    fs::write(&tree, "1 2\n2 3\n").unwrap();
    let options = ["--regions", "1=us-west,2=ireland,3=mumbai", "--tree", tree.to_str().unwrap()];
    let mut cluster = Cluster::start_all_apart(Duration::from_millis(30), &options);
    cluster.lead_from(&[1]);
    let mounts = [1, 2, 3].map(|id| cluster.mount_by(&[id]));
    (cluster, mounts)
}

/// Returns the record of a file's token on each node, or `null`. The path is one on the first mount.
fn tokens(file: &Path) -> [Value; 3] {
    let said = baton().args(["who", "--json"]).arg(file).output().unwrap();
    let said: Value = serde_json::from_slice(&said.stdout).unwrap_or_else(|_| panic!("{said:?}"));
    let rows = said["tokens"].as_array().unwrap();
    [1, 2, 3].map(|node| rows.iter().find(|row| row["node"] == node).cloned().unwrap_or_default())
}

/// Reads a file on the last mount until its node shares the token. Returns the records of the token.
fn read_far_away([first, _, last]: &[Mount; 3], name: &str) -> [Value; 3] {
    eventually_ok(SOON, || {
        fs::read(last.path(name)).unwrap();
        let tokens = tokens(&first.path(name));
        if tokens[2]["held"] == "shared" { Ok(tokens) } else { Err(format!("node 3 shares the token: {tokens:?}")) }
    })
}

#[test]
fn a2_each_file_has_a_token_that_passes_from_neighbour_to_neighbour() {
    let (_cluster, mounts) = regions();
    sh(mounts[0].dir(), "echo 1 > read; echo 2 > unread");
    eventually_ok(SOON, || {
        let [first, middle, last] = read_far_away(&mounts, "read");
        let way = json!([first["copies"], middle["copies"], middle["towards"], last["towards"]]);
        (way == json!([[2], [3], 1, 2])).then_some(()).ok_or(format!("node 2 stands between the others: {way}"))
    });
    assert_eq!(tokens(&mounts[0].path("unread"))[2], Value::Null);
}

#[test]
fn a4_all_nodes_know_a_new_file_and_a_change_takes_its_token_from_the_others() {
    let (_cluster, mounts) = regions();
    fs::write(mounts[1].path("f"), "old").unwrap();
    mounts.iter().for_each(|mount| assert_eq!(sh(mount.dir(), "ls"), "f\n"));
    read_far_away(&mounts, "f");
    fs::write(mounts[0].path("f"), "newer").unwrap();
    assert_ne!(tokens(&mounts[0].path("f"))[2]["held"], "shared");
    assert_eq!(fs::read_to_string(mounts[2].path("f")).unwrap(), "newer");
}

#[test]
fn a6_three_regions_work_on_one_file_and_two_go_on_without_the_third() {
    let (mut cluster, mounts) = regions();
    let append = |mounts: &[Mount]| {
        std::thread::scope(|scope| {
            for mount in mounts {
                scope.spawn(|| sh(mount.dir(), "for n in 1 2 3; do echo $n >> log; done"));
            }
        });
    };
    append(&mounts);
    cluster.kill(3);
    append(&mounts[..2]);
    for mount in &mounts[..2] {
        assert_eq!(sh(mount.dir(), "sort log | tr -d '\\n'"), "111112222233333");
    }
}
