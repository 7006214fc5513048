//! Folders that nodes share by themselves: requirement B2.

use baton_tests::harness::{Cluster, Process, baton, eventually, folder, sh, try_sh, with_baton};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);

/// Returns the text of a file of the tree, if it is there.
fn content(addresses: &str, path: &str) -> Option<String> {
    let binary = baton().get_program().to_str().unwrap().to_owned();
    let outcome = try_sh(Path::new("/"), &format!("'{binary}' cat --cluster {addresses} {path}"));
    outcome.is_ok().then_some(outcome.out)
}

fn put(addresses: &str, text: &str, path: &str) {
    let binary = baton().get_program().to_str().unwrap().to_owned();
    sh(Path::new("/"), &format!("echo {text} | '{binary}' put --cluster {addresses} - {path}"));
}

/// Starts three nodes, the first of which shares these folders as `/host1`.
fn sharing(locals: &[&Path]) -> Cluster {
    let mut cluster = Cluster::plan(&[(); 3].map(|()| folder("node")));
    let options = Vec::from_iter(locals.iter().map(|local| format!("--share={}=/host1", local.display())));
    cluster.tell(1, &Vec::from_iter(options.iter().map(String::as_str)));
    cluster.start_all();
    cluster
}

#[test]
fn b2_a_shared_folder_is_in_the_tree_when_its_node_runs() {
    let local = folder("shared");
    std::fs::create_dir(local.join("sub")).unwrap();
    std::fs::write(local.join("sub/song"), "la").unwrap();
    let mut cluster = sharing(&[&local]);
    let addresses = cluster.addresses();
    let has = |path: &str, text: &str| {
        let what = format!("{path} has {text:?}");
        eventually(&what, SOON, || content(&addresses, path).filter(|found| found == text));
    };
    has("/host1/sub/song", "la");
    // The folder is kept in step, both ways.
    std::fs::write(local.join("later"), "more").unwrap();
    has("/host1/later", "more");
    put(&addresses, "theirs", "/host1/theirs");
    let came = || std::fs::read_to_string(local.join("theirs")).ok().filter(|text| text == "theirs\n");
    eventually("the other way too", SOON, came);
    // Changes that were made while the node was down follow when it is back, and nothing comes twice.
    cluster.kill(1);
    std::fs::write(local.join("later"), "changed").unwrap();
    std::fs::remove_file(local.join("sub/song")).unwrap();
    cluster.restart(1);
    has("/host1/later", "changed");
    eventually("the removed file is gone", SOON, || content(&addresses, "/host1/sub/song").is_none().then_some(()));
    let mut names: Vec<PathBuf> = std::fs::read_dir(&local).unwrap().map(|entry| entry.unwrap().path()).collect();
    names.sort();
    assert_eq!(names, ["later", "sub", "theirs"].map(|name| local.join(name)));
}

#[test]
fn b2_a_share_that_fails_is_told_of_and_tried_again_and_its_node_goes_on() {
    let local = folder("shared").join("not-there-yet");
    let mut cluster = sharing(&[&local]);
    let told = format!("baton: the folder {} is not shared as /host1", local.display());
    cluster.process(1).wait_for_line(&told, SOON);
    assert!(cluster.state(1).is_some(), "the node runs");
    std::fs::create_dir(&local).unwrap();
    std::fs::write(local.join("song"), "la").unwrap();
    let addresses = cluster.addresses();
    eventually("it is shared now", SOON, || content(&addresses, "/host1/song").filter(|text| text == "la"));
}

#[test]
fn b2_a_configuration_file_says_what_a_node_shares_and_serves() {
    let (local, place) = (folder("shared"), folder("configured"));
    std::fs::write(local.join("song"), "la").unwrap();
    // The plan is there only to find a free address.
    let plan = Cluster::plan(&[folder("node")]);
    let (address, data) = (plan.address(1), plan.data(1).display());
    let text = format!(
        "id = 1\nlisten = \"{address}\"\ndata = \"{data}\"\nserve = [\"files\"]\n[peers]\n1 = \"{address}\"\n\
         [[share]]\nlocal = \"{}\"\npath = \"/host1\"\n",
        local.display()
    );
    std::fs::write(place.join("baton.toml"), text).unwrap();
    let mut command = baton();
    command.args(["node", "--metrics", "none", "--config"]).arg(place.join("baton.toml"));
    let mut node = Process::start("configured", command);
    node.wait_for_line("node ", SOON);
    eventually("it is shared", SOON, || content(address, "/host1/song").filter(|text| text == "la"));
    // The node carries out no jobs, and there is no other.
    let head = with_baton(address);
    eventually("the cluster knows what its node serves", SOON, || {
        sh(&place, &format!("{head}baton status --json $BATON_CLUSTER"))
            .contains("\"serves\":[\"files\"]")
            .then_some(())
    });
    let refused = try_sh(&place, &format!("{head}baton compute add 1 2 --background"));
    assert!(refused.err.contains("no node of this cluster carries out jobs in the background"), "{refused:?}");
}

#[test]
fn two_shares_of_one_node_hear_each_other() {
    let [one, other] = ["one", "other"].map(folder);
    let _cluster = sharing(&[&one, &other]);
    // The first look of a share may find the first file.
    for name in ["first", "second"] {
        std::fs::write(one.join(name), "text").unwrap();
        eventually(name, SOON, || other.join(name).exists().then_some(()));
    }
}
