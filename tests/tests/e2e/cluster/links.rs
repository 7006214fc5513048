//! Large files on a network in which each machine has one link of a limited rate. The tests count bytes, and not seconds.

use baton_tests::harness::{
    Cluster, Mount, Net, Process, eventually, eventually_ok, folder, random, without_late_replicas,
};
use rustix::process::Signal;
use std::fs::{self, File};
use std::io::Write;
use std::time::Duration;

/// The rate of the nodes' links. It is low enough for a busy test machine to fill them.
const MBIT: u32 = 100;
const SIZE: usize = 32 << 20;
/// The places of two machines without a node. Their links have no limit.
const CLIENTS: [usize; 2] = [3, 4];

struct Lan {
    cluster: Cluster,
    net: Net,
    /// The places of the nodes, the leader's first.
    places: [usize; 3],
    film: Vec<u8>,
}

impl Lan {
    fn start() -> Option<Lan> {
        let net = Net::start(5).filter(|net| (0..3).all(|place| net.limit(place, MBIT)))?;
        net.enter();
        let cluster = Cluster::start_on(&net, &[(); 3].map(|()| folder("node")), &[]);
        let leader = cluster.leader() as usize - 1;
        Some(Lan { cluster, net, places: [0, 1, 2].map(|next| (leader + next) % 3), film: random(1, SIZE) })
    }

    fn leader(&self) -> &str {
        self.cluster.address(self.places[0] as u64 + 1)
    }

    fn mount(&self, place: usize, options: &[&str]) -> Mount {
        Mount::start_at_with(&self.net, place, self.leader(), options)
    }

    fn write(&self, mount: &Mount, name: &str) {
        let mut file = File::create(mount.path(name)).unwrap();
        file.write_all(&self.film).and_then(|()| file.sync_all()).unwrap();
    }

    fn read(&self, mount: &Mount, name: &str) {
        assert!(fs::read(mount.path(name)).unwrap() == self.film, "{name} has other bytes");
    }

    /// Returns the bytes that the nodes receive meanwhile, and those that they send, in percent of a file.
    fn traffic_of(&self, act: impl FnOnce()) -> [[usize; 3]; 2] {
        let before = self.places.map(|place| self.net.traffic(place));
        act();
        let percent = |node: usize, way: usize| (self.net.traffic(self.places[node])[way] - before[node][way]) * 100;
        [0, 1].map(|way| [0, 1, 2].map(|node| percent(node, way) as usize / SIZE))
    }

    /// Writes a file that has all its replicas, and returns the traffic. Each attempt has a new mount, because a mount
    /// avoids the nodes at which a replica was late.
    fn store(&self, name: &str) -> [[usize; 3]; 2] {
        without_late_replicas(&self.cluster, || {
            let writer = self.mount(CLIENTS[0], &[]);
            self.traffic_of(|| self.write(&writer, name))
        })
    }

    /// Runs a transfer, and something else as soon as the last node takes part in it.
    fn disturb(&self, transfer: impl FnOnce() + Send, disturbance: impl FnOnce()) {
        let sent = || self.net.traffic(self.places[2])[1];
        let before = sent();
        std::thread::scope(|scope| {
            let transfer = scope.spawn(transfer);
            eventually("a detour", Duration::from_secs(60), || (sent() > before + (1 << 20)).then_some(()));
            disturbance();
            transfer.join().unwrap();
        });
    }
}

/// Both other replicas cross the primary's link, and TCP favours one of them.
#[test]
fn a_full_link_costs_no_replica() {
    let Some(lan) = Lan::start() else { return };
    let writer = lan.mount(CLIENTS[0], &["-o", "stay"]);
    let [received, sent] = without_late_replicas(&lan.cluster, || lan.traffic_of(|| lan.write(&writer, "film")));
    assert!(received.iter().all(|percent| *percent >= 100), "{received:?}");
    assert!(sent[1] + sent[2] < 10, "a mount that stays has taken detours: {sent:?}");
}

#[test]
fn a_much_slower_node_holds_up_no_write() {
    let Some(lan) = Lan::start().filter(|lan| lan.net.limit(lan.places[2], MBIT / 50)) else { return };
    let writer = lan.mount(CLIENTS[0], &[]);
    let [received, _] = lan.traffic_of(|| lan.write(&writer, "film"));
    assert!(received[2] < 50, "{received:?}");
}

#[test]
fn writes_and_reads_use_the_links_of_all_nodes() {
    let Some(lan) = Lan::start() else { return };
    let [_, sent] = lan.store("film");
    assert!(sent[1] + sent[2] > 40, "the write: {sent:?}");
    let reader = lan.mount(CLIENTS[1], &[]);
    let [_, sent] = lan.traffic_of(|| lan.read(&reader, "film"));
    assert!(sent[1] + sent[2] > 30 && sent.iter().sum::<usize>() < 150, "the read: {sent:?}");
}

#[test]
fn a_mount_beside_a_follower_reads_mostly_from_its_own_machine() {
    let Some(lan) = Lan::start() else { return };
    lan.store("film");
    // Even a busy machine is faster than this link, unless its disk stalls during the first read.
    lan.net.limit(lan.places[1], MBIT / 5);
    eventually_ok(Duration::from_secs(60), || {
        let reader = lan.mount(lan.places[1], &[]);
        let [received, _] = lan.traffic_of(|| lan.read(&reader, "film"));
        (received[1] < 50).then_some(()).ok_or(format!("{received:?}"))
    });
}

#[test]
fn new_slices_go_to_the_leader_while_the_cluster_has_rules() {
    let Some(lan) = Lan::start() else { return };
    let mut place = lan.net.baton(CLIENTS[0]);
    place.args(["place", "set", "/", "--on", "1", "--cluster", lan.leader()]);
    let mut place = Process::start("place", place);
    assert!(place.wait_for_end(Duration::from_secs(60)).success(), "{}", place.said());
    let [_, sent] = lan.store("film");
    assert!(sent[1] + sent[2] < 10, "{sent:?}");
}

/// The leader goes on offering that node, because it still hears from it.
#[test]
fn transfers_go_on_if_a_mount_loses_the_node_of_its_detours() {
    let Some(lan) = Lan::start() else { return };
    lan.store("first");
    let [writer, reader] = CLIENTS.map(|place| lan.mount(place, &[]));
    lan.disturb(|| lan.read(&reader, "first"), || lan.net.cut(CLIENTS[1], lan.places[2]));
    lan.disturb(|| lan.write(&writer, "second"), || lan.net.cut(CLIENTS[0], lan.places[2]));
    lan.read(&reader, "second");
}

#[test]
fn a_write_is_whole_if_the_primary_of_its_detours_dies() {
    let Some(mut lan) = Lan::start() else { return };
    let [writer, reader] = CLIENTS.map(|place| lan.mount(place, &[]));
    let victim = lan.places[2] as u64 + 1;
    let process = rustix::process::Pid::from_raw(lan.cluster.process(victim).id() as i32).unwrap();
    lan.disturb(|| lan.write(&writer, "film"), || rustix::process::kill_process(process, Signal::KILL).unwrap());
    lan.read(&reader, "film");
    lan.cluster.kill(victim);
    lan.cluster.restart(victim);
    lan.cluster.assert_sound();
}
