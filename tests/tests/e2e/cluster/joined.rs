//! Nodes that were begun with `--new` or `--join` have no list of the others but the one in their data folder.

use baton_core::meta::{Key, Store};
use baton_core::types::{Ino, Name};
use baton_node::storage::State;
use baton_proto::v1::Role;
use baton_tests::harness::{Admin, Mount, Process, baton, eventually, folder, free_address};
use std::path::PathBuf;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

struct Node {
    address: String,
    data: PathBuf,
    process: Process,
}

impl Node {
    /// Starts a node at a new address.
    fn start(data: PathBuf, words: &[&str]) -> Node {
        let (address, mut command) = (free_address(), baton());
        command.args(["node", "--listen", &address, "--advertise", &address, "--metrics", "none"]).args(words);
        command.arg("--data").arg(&data).env("BATON_PREFILL", "0");
        let mut process = Process::start("node", command);
        process.wait_for_line("node ", PATIENCE);
        Node { address, data, process }
    }

    fn stop(&mut self) {
        self.process.signal(rustix::process::Signal::TERM);
        assert!(self.process.wait_for_end(PATIENCE).success());
    }

    fn moved(mut self) -> Node {
        self.process.kill();
        Node::start(self.data, &[])
    }

    /// Waits until this node has found the others at their addresses, and knows that they vote.
    fn finds(&self, others: &[&Node]) {
        eventually("a node finds the others", PATIENCE, || {
            let rows = Admin::new(&self.address).status()?.nodes;
            let votes =
                |other: &&Node| rows.iter().any(|row| row.address == other.address && row.role() != Role::Learner);
            others.iter().all(votes).then_some(())
        });
    }
}

#[test]
fn nodes_that_have_moved_one_after_the_other_find_each_other() {
    let mut first = Node::start(folder("node"), &["--new"]);
    let [second, third] = [(); 2].map(|()| Node::start(folder("node"), &["--join", &first.address]));
    third.finds(&[&first, &second, &third]);
    let second = second.moved();
    let recorded = || std::fs::read_to_string(third.data.join("members.toml")).ok();
    eventually("the address is recorded", PATIENCE, || recorded().filter(|list| list.contains(&second.address)));
    let third = third.moved();
    [&second, &third].into_iter().for_each(|node| node.finds(&[&first, &second, &third]));
    first.process.kill();
    std::fs::write(Mount::start(&third.address).path("file"), "two of three are a majority").unwrap();
}

#[test]
fn a_damaged_list_of_nodes_is_taken_from_the_state() {
    let mut node = Node::start(folder("node"), &["--new"]);
    std::fs::write(Mount::start(&node.address).path("file"), "kept").unwrap();
    node.stop();
    std::fs::write(node.data.join("members.toml"), "damage").unwrap();
    let node = node.moved();
    assert_eq!(std::fs::read_to_string(Mount::start(&node.address).path("file")).unwrap(), "kept");
}

#[test]
fn the_state_has_the_last_changes_after_a_stop_in_good_order() {
    let mut node = Node::start(folder("node"), &["--new"]);
    std::fs::write(Mount::start(&node.address).path("file"), "kept").unwrap();
    node.stop();
    let state = State::open(&node.data.join("state.redb"), 1 << 20).unwrap();
    assert!(state.get(&Key::Entry(Ino::ROOT, Name::new(b"file").unwrap())).unwrap().is_some());
}
