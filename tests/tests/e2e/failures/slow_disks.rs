//! A node's own disk does not answer: its mounts read from other nodes, and nobody writes more slowly for it.

use baton_tests::harness::load::{assert_kept, contents, longest_gap, under_load};
use baton_tests::harness::{Cluster, HangingDisk, Mount, Up, eventually, folder, heavy_turn, sh};
use std::time::{Duration, Instant};

const SIZE: usize = 32 << 20;

fn read_within(limit: Duration, path: &std::path::Path, of: u8) -> Duration {
    let started = Instant::now();
    let path = path.to_owned();
    // A read that hangs is reported, not waited for.
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || tell.send(std::fs::read(path)));
    let read = told.recv_timeout(limit).unwrap_or_else(|_| panic!("not read within {limit:?}"));
    assert!(read.unwrap() == contents(of, SIZE), "other bytes");
    started.elapsed()
}

#[test]
fn data_that_a_nodes_own_disk_does_not_give_is_read_from_others() {
    let _turn = heavy_turn();
    let disk = HangingDisk::new();
    let mut cluster = Cluster::start_in(&[folder("node"), folder("node"), disk.path().join("node")]);
    cluster.lead_from(&[1, 2]);
    let writer = cluster.mount_by(&[1]);
    // The mount stays with this node, and has nothing cached.
    let reader = || cluster.mount_by(&[3]);
    for of in 0..3 {
        std::fs::write(writer.path(&format!("file-{of}")), contents(of, SIZE)).unwrap();
    }
    writer.sync();
    cluster.wait_has_its_slices(3, Duration::from_secs(30));
    let through = {
        let _held = disk.hold();
        let through = reader();
        eventually("its mount works with it", Duration::from_secs(2), || {
            cluster.status(3).mounts.iter().any(|mount| mount.node == 3).then_some(())
        });
        let took = read_within(Duration::from_secs(5), &through.path("file-0"), 0);
        // Many mounts read at once, more than there are threads. No thread is lost to the disk for good.
        let many: Vec<Mount> = (0..4).map(|_| reader()).collect();
        std::thread::scope(|scope| {
            let read = |of: u8| {
                let many = &many;
                move || {
                    read_within(Duration::from_secs(20), &many[of as usize].path(&format!("file-{}", of % 3)), of % 3)
                }
            };
            let each: Vec<_> = (0..4).map(|of| scope.spawn(read(of))).collect();
            each.into_iter().for_each(|each| assert!(each.join().unwrap() < Duration::from_secs(20)));
        });
        let folders = [through.folder("load"), writer.path("load")];
        let promised = under_load(&folders, || std::thread::sleep(Duration::from_secs(3)));
        let gap = longest_gap(&promised);
        println!("32 MiB that its node could not read: {took:?}; longest operation of programs beside it {gap:?}");
        assert!(gap < Duration::from_secs(3), "{gap:?}");
        assert_kept(&promised, &folders[0]);
        through
    };
    read_within(Duration::from_secs(10), &through.path("file-1"), 1);
    cluster.wait_has_its_slices(3, Duration::from_secs(60));
    cluster.assert_sound();
    // A deep check reads every node's own replicas.
    eventually("a deep check finds nothing", Duration::from_secs(30), || cluster.deep_check(&[]).ok());
}

#[test]
fn repair_does_not_ask_a_hanging_disk_for_each_slice() {
    let disk = HangingDisk::new();
    let mut cluster = Cluster::start_in(&[disk.path().join("node"), folder("node"), folder("node")]);
    // The writer's node comes first among each slice's nodes.
    sh(cluster.mount_by(&[1]).dir(), "head -c 10M /dev/zero | split -b 100K && sync .");
    cluster.wait_caught_up(2, Duration::from_secs(60));
    cluster.kill(3);
    cluster.wipe(3);
    let _held = disk.hold();
    cluster.restart(3);
    cluster.wait_caught_up(3, Duration::from_secs(45));
}

/// Starts `baton up` with two mounts. These disks cannot hold the nodes' sockets, so only the nodes' folders are on them.
fn up_on(disks: [&HangingDisk; 3]) -> Up {
    let data = folder("data");
    for (node, disk) in (1..).zip(disks) {
        sh(&data, &format!("mkdir {0}/{node} && ln -s {0}/{node} node-{node}", disk.path().display()));
    }
    Up::start(&data, 2)
}

#[test]
fn baton_up_reads_from_other_nodes_whichever_disk_hangs() {
    let _turn = heavy_turn();
    let disks = [(); 3].map(|()| HangingDisk::new());
    let up = up_on(disks.each_ref());
    for (of, disk) in (0..).zip(&disks) {
        let name = format!("file-{of}");
        std::fs::write(up.dir(0).join(&name), contents(of, SIZE)).unwrap();
        sh(up.dir(0), &format!("sync {name}"));
        let _held = disk.hold();
        read_within(Duration::from_secs(20), &up.dir(1).join(name), of);
    }
}

/// In `baton up`, the leader's thread gives a mount the layout of a file, and the mount reads the slices next.
#[test]
fn a_read_that_hangs_in_baton_up_does_not_hold_up_the_leader() {
    let _turn = heavy_turn();
    // A busy machine can cause an election too, but not each time.
    assert!((0..3).any(|_| leader_stays_while_a_read_hangs()), "the nodes have elected another leader");
}

fn leader_stays_while_a_read_hangs() -> bool {
    let disk = HangingDisk::new();
    let up = up_on([&disk; 3]);
    std::fs::write(up.dir(0).join("file"), contents(0, SIZE)).unwrap();
    sh(up.dir(0), "sync file && mkdir load");
    // Only the node's thread gives the copies that let the kernel cache a file, and only for a file that is quiet.
    std::thread::sleep(Duration::from_secs(5));
    sh(up.dir(1), "for i in 1 2 3; do stat file; done");
    let term = || up.metrics().lines().find(|line| line.starts_with("baton_raft_term")).unwrap().to_owned();
    let before = term();
    std::thread::scope(|scope| {
        let held = disk.hold();
        let reader = scope.spawn(|| std::fs::read(up.dir(1).join("file")).unwrap());
        let promised = under_load(&[up.dir(0).join("load")], || std::thread::sleep(Duration::from_secs(3)));
        assert!(!reader.is_finished(), "the disk has answered");
        drop(held);
        assert!(reader.join().unwrap() == contents(0, SIZE), "other bytes");
        assert_kept(&promised, &up.dir(1).join("load"));
    });
    term() == before
}
