//! The other end of a connection freezes, is of no use, or is not the expected node.

use baton_core::types::{ClusterId, NodeId, SessionId, SliceId};
use baton_proto::connection::connect_impatiently;
use baton_proto::v1::peers_client::PeersClient;
use baton_proto::{Addressee, PutSlice, SlicesClient, SnapshotRequest, Summed};
use baton_tests::harness::{Cluster, Delay, Mount, Process, baton, eventually, folder, free_address, operator, random};
use rustix::process::Signal;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant};

const MIB: usize = 1 << 20;

/// Freezes a mount's node, and writes more than a socket takes. The writes have to end at another node.
fn writes_beside_a_frozen_node(has_sent_slices: bool) {
    const WITHIN: Duration = Duration::from_secs(15);
    let mut cluster = Cluster::start();
    let addresses = format!("{},{}", cluster.address(cluster.follower()), cluster.addresses());
    let mount = Mount::start_with(&addresses, &["-o", "stay,durable=op"]);
    let (files, bytes) = (Vec::from_iter((0..16).map(|file| mount.path(&file.to_string()))), random(1, MIB));
    let opened = Vec::from_iter(files.iter().map(|file| File::create(file).unwrap()));
    if has_sent_slices {
        opened[0].write_all_at(&[0; 100_000], 0).unwrap();
    }
    let node = cluster.node_of(&mount);
    cluster.process(node).signal(Signal::STOP);
    let ((tell, told), until) = (std::sync::mpsc::channel(), Instant::now() + WITHIN);
    let in_time = std::thread::scope(|scope| {
        for file in &opened {
            scope.spawn(|| tell.send(file.write_all_at(&bytes, 0)));
        }
        let next = || told.recv_timeout(until.saturating_duration_since(Instant::now())).ok()?.ok();
        let in_time = std::iter::from_fn(next).take(files.len()).count();
        cluster.process(node).signal(Signal::CONT);
        in_time
    });
    assert_eq!(in_time, files.len(), "the writes that have succeeded within {WITHIN:?}");
    assert!(files.iter().all(|file| std::fs::read(file).unwrap() == bytes));
}

#[test]
fn writes_that_have_filled_the_socket_to_a_frozen_node_go_to_another_one() {
    writes_beside_a_frozen_node(true);
}

#[test]
fn writes_that_wait_for_a_connection_to_a_frozen_node_give_it_up_together() {
    writes_beside_a_frozen_node(false);
}

#[test]
fn a_node_refuses_requests_that_are_meant_for_another_one() {
    let (cluster, runtime) = (Cluster::start(), tokio::runtime::Runtime::new().unwrap());
    let me = operator();
    let channel = runtime.block_on(connect_impatiently(cluster.address(2), Duration::from_secs(20), &me)).unwrap();
    let is_stored = |addressee| {
        let (id, data) = (SliceId { session: SessionId(1), number: 1 }, Summed::new("bytes".into()));
        let client = SlicesClient::new(channel.clone()).only_for(addressee);
        runtime.block_on(client.put(PutSlice { id, data, replica_only: true, file: None })).is_ok()
    };
    let gives_state = |addressee: Addressee| {
        let mut request =
            tonic::Request::new(SnapshotRequest { cluster: ClusterId(1), node: NodeId(1), index: 1 }.into());
        addressee.put_in(request.metadata_mut());
        runtime.block_on(PeersClient::new(channel.clone()).snapshot(request)).is_ok()
    };
    let meant = [(3, None), (2, Some(ClusterId(7))), (2, None)]
        .map(|(node, cluster)| Addressee { node: Some(NodeId(node)), cluster });
    assert_eq!([meant.map(is_stored), meant.map(gives_state)], [[false, false, true]; 2]);
}

#[test]
fn a_mount_does_not_move_to_a_near_node_without_a_leader() {
    let mut cluster = Cluster::plan(&[(); 3].map(|()| folder("node")));
    let [one, two] = [1, 2].map(|id| Delay::to(cluster.address(id), Duration::from_millis(20)).address());
    let near = cluster.address(3).to_owned();
    (1..=3).for_each(|id| cluster.tell_peers(id, &format!("1={one},2={two},3={near}")));
    cluster.start_all();
    cluster.kill(3);
    let mut command = baton();
    command.args(["node", "--id", "4", "--listen", &near, "--metrics", "none", "--data"]).arg(folder("node"));
    command.args(["--peers", &format!("4={near},5={},6={}", free_address(), free_address())]);
    let _cut_off = Process::start("cut-off", command);
    eventually("the near node answers", Duration::from_secs(20), || std::net::TcpStream::connect(&near).ok());

    // A mount looks for a better node every 3 s.
    let mut mount = Mount::start(&cluster.way(1, cluster.leader()));
    std::thread::sleep(Duration::from_secs(6));
    let said = mount.process().said();
    assert!(said.contains("connected to") && !said.contains(&format!("connected to {near}")), "{said}");
}

/// A new cluster gives out the same inode numbers again.
#[test]
fn an_open_file_of_a_lost_cluster_reaches_no_file_of_a_new_one_at_the_same_addresses() {
    let mut cluster = Cluster::start();
    let options = ["-o", "durable=op,soft,timeout=2"];
    let mut old = Mount::start_with(&cluster.addresses(), &options);
    let log = File::create(old.path("log")).unwrap();
    let number = log.metadata().unwrap().ino();
    cluster.kill_all();
    cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
    cluster.start_all();

    let new = Mount::start_with(&cluster.addresses(), &["-o", "durable=op"]);
    std::fs::write(new.path("restored"), "precious").unwrap();
    assert_eq!(std::fs::metadata(new.path("restored")).unwrap().ino(), number);
    eventually("the old mount has met a new node", Duration::from_secs(30), || {
        let said = old.process().said();
        (said.contains("another cluster") || said.contains("a new session begins")).then_some(())
    });
    let outcome = log.write_all_at(b"line", 0).map_err(|error| error.kind());
    assert_eq!(std::fs::read_to_string(new.path("restored")).unwrap(), "precious");
    assert_eq!(outcome, Err(std::io::ErrorKind::TimedOut));
}
