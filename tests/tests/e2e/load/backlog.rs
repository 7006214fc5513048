//! Nodes that have seconds of committed entries to apply.

use baton_tests::harness::{Cluster, heavy_turn, sh};

/// For each rename of a folder, every node follows the whole path to tell watchers of it. The mount does not.
const COSTLY_RENAMES: &str = r#"python3 -c '
import os
for _ in range(2_000): os.mkdir("d"); os.chdir("d")
os.mkdir("0")
for n in range(1_000): os.rename(str(n), str(n + 1))
os.fsync(os.open(".", os.O_RDONLY))'"#;

#[test]
fn nodes_hear_each_other_while_they_apply_a_long_backlog() {
    let _turn = heavy_turn();
    let cluster = Cluster::start();
    let mount = cluster.mount();
    let term = || cluster.status(cluster.leader()).term;
    let before = term();
    sh(mount.dir(), COSTLY_RENAMES);
    assert_eq!(term(), before, "a leader was elected meanwhile");
}
