//! Copied data folders and cloned machines: two processes never take part as one node.

use baton_tests::harness::{Cluster, Process, baton, eventually, folder, sh};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Copies a node's folder, as it is at this moment.
fn copy(data: &Path) -> PathBuf {
    let copy = folder("copy");
    let copied = std::process::Command::new("cp").arg("-a").arg(data.join(".")).arg(&copy).status().unwrap();
    assert!(copied.success());
    copy
}

/// Starts another process for node 2, at a port of its own.
fn start(cluster: &Cluster, data: &Path, more: &[&str]) -> Process {
    let mut command = baton();
    command.args(["node", "--id", "2", "--listen", "127.0.0.1:0", "--metrics", "none"]);
    command.args(["--peers", &cluster.peers(), "--data"]).arg(data).args(more);
    command.env("BATON_LOG", "info").env("NO_COLOR", "1");
    Process::start("copy", command)
}

#[test]
fn a_copied_data_folder_is_refused_and_the_message_says_what_to_do() {
    let mut cluster = Cluster::start();
    cluster.kill(2);
    let mut second = start(&cluster, &copy(cluster.data(2)), &[]);
    assert!(!second.wait_for_end(Duration::from_secs(20)).success());
    let said = second.said();
    assert!(said.contains("it was copied or restored") && said.contains("--moved"), "{said}");
}

/// A cloned disk has everything that the original has.
#[test]
fn a_second_process_of_a_number_takes_no_part_and_ends_while_the_first_goes_on() {
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    std::fs::write(mount.path("before"), "1").unwrap();
    let mut second = start(&cluster, &copy(cluster.data(2)), &["--moved"]);
    for number in 0..50 {
        std::fs::write(mount.path(&format!("file-{number}")), vec![number; 100_000]).unwrap();
    }
    assert!(!second.wait_for_end(Duration::from_secs(60)).success());
    let said = second.said();
    assert!(said.contains("another process is node 2") && said.contains("--join"), "{said}");
    assert!(cluster.process(2).is_running());
    cluster.wait_caught_up(2, Duration::from_secs(30));
    cluster.deep_check(&[]).unwrap();
    // The original is no copy: it starts again as always.
    cluster.kill(2);
    cluster.restart(2);
    cluster.wait_caught_up(2, Duration::from_secs(30));
}

#[test]
fn a_node_goes_on_while_one_peer_after_the_other_is_started_with_a_wrong_folder() {
    let (mut cluster, mut other) = (Cluster::start(), Cluster::start());
    for formed in [&cluster, &other] {
        sh(formed.mount().dir(), "touch file; sync file");
        formed.ids().into_iter().for_each(|id| formed.wait_caught_up(id, Duration::from_secs(30)));
    }
    other.kill_all();
    let swap = |cluster: &mut Cluster, id, peers: String| {
        cluster.kill(id);
        cluster.tell_peers(id, &peers);
        renameat_with(CWD, cluster.data(id), CWD, other.data(id), RenameFlags::EXCHANGE).unwrap();
        cluster.restart(id);
    };
    for id in [2, 3] {
        let (right, wrong) = (cluster.peers(), other.peers().replace(other.address(id), cluster.address(id)));
        swap(&mut cluster, id, wrong);
        let refusal = format!("node {id} refuses this node");
        eventually(&refusal, Duration::from_secs(30), || cluster.process(1).said().contains(&refusal).then_some(()));
        swap(&mut cluster, id, right);
        // A follower gets a new entry only after its leader has greeted it.
        cluster.lead_from(&[1]);
        sh(cluster.mount().dir(), &format!("touch {id}; sync {id}"));
        cluster.wait_caught_up(id, Duration::from_secs(30));
    }
    assert!(cluster.is_running(1));
}
