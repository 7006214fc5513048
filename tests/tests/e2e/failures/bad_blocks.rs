//! Slices whose replicas are damaged in single blocks.

use super::bad_disks::{find, flip};
use baton_tests::harness::{Cluster, Place, eventually, random};
use rustix::io::Errno;
use serde_json::Value;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

/// A cluster with a file of one slice.
struct OneSlice {
    cluster: Cluster,
    bytes: Vec<u8>,
}

impl OneSlice {
    fn new() -> OneSlice {
        let (cluster, bytes) = (Cluster::start(), random(1, 1_000_000));
        let mount = cluster.mount();
        fs::write(mount.path("file"), &bytes).unwrap();
        mount.sync();
        OneSlice { cluster, bytes }
    }

    /// Waits until a node has the right bytes from this offset on. Returns their place on its disk.
    fn wait_is_good(&self, &(node, at): &(u64, usize)) -> (PathBuf, u64) {
        let piece = &self.bytes[at..at + 64];
        eventually(&format!("node {node} has the bytes at {at}"), SOON, || find(self.cluster.data(node), piece))
    }

    /// Stops all nodes, flips a bit for each node and offset, and starts only these nodes again.
    fn damage(&mut self, damage: &[(u64, usize)]) {
        let places = Vec::from_iter(damage.iter().map(|one| self.wait_is_good(one)));
        self.cluster.kill_all();
        places.iter().for_each(|(path, at)| flip(path, *at));
        damage.iter().for_each(|(node, _)| self.cluster.restart(*node));
    }

    /// Compares a range on a new mount. A writer's descriptor reads it with one request, and not page by page.
    fn check(&self, range: Range<usize>) -> io::Result<()> {
        let (mount, mut read) = (self.cluster.mount(), vec![0; range.len()]);
        File::options()
            .read(true)
            .write(true)
            .open(mount.path("file"))?
            .read_exact_at(&mut read, range.start as u64)?;
        assert!(read == self.bytes[range]);
        Ok(())
    }
}

#[test]
fn replicas_that_are_all_damaged_in_different_blocks_are_read_and_repaired() {
    let (mut slice, damage) = (OneSlice::new(), [(1, 100_000), (2, 200_000), (3, 300_000)]);
    slice.damage(&damage);
    slice.check(1_000..1_000_000).unwrap();
    damage.iter().for_each(|one| _ = slice.wait_is_good(one));
}

#[test]
fn two_damaged_replicas_repair_each_other_while_the_good_one_is_away() {
    let (mut slice, damage) = (OneSlice::new(), [(1, 100_000), (2, 200_000)]);
    slice.damage(&damage);
    damage.iter().for_each(|one| _ = slice.wait_is_good(one));
    slice.check(0..1_000_000).unwrap();
}

#[test]
fn a_block_that_is_damaged_everywhere_gives_an_error_and_the_others_stay_readable() {
    let mut slice = OneSlice::new();
    slice.damage(&[1, 2, 3].map(|node| (node, 500_000)));
    assert_eq!(Errno::from_io_error(&slice.check(0..1_000_000).unwrap_err()), Some(Errno::IO));
    slice.check(0..7 << 16).unwrap();
    slice.check(8 << 16..1_000_000).unwrap();
}

/// A node has replicas that nobody knows of if they came too late for their writes.
#[test]
fn a_node_does_not_report_a_damaged_replica_that_it_had_already() {
    let mut cluster = Cluster::start();
    let victim = cluster.follower();
    cluster.kill(victim);
    let (mount, place) = (cluster.mount(), Place::new(&cluster, "file"));
    // The scrub would take half a minute for this many bytes.
    fs::write(mount.path("file"), vec![b'x'; 24 << 20]).unwrap();
    mount.sync();
    let segment = |node, number| cluster.data(node).join(format!("slices/{number:08}.slices"));
    fs::copy(segment(cluster.leader(), 1), segment(victim, 1)).unwrap();
    (1..24).for_each(|step| flip(&segment(victim, 1), step * 1_000_003));
    // A start checks the data of the newest segment.
    File::create(segment(victim, 2)).unwrap();
    cluster.restart(victim);
    eventually("each slice has three replicas", SOON, || {
        let said: Value = serde_json::from_str(&place.sh("baton where --json $T")).unwrap();
        said["on"].as_array()?.iter().all(|on| on["nodes"][2].is_number()).then_some(())
    });
    cluster.deep_check(&[]).unwrap();
}
