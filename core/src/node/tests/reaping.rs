//! The pace at which a leader frees removed files.

use super::*;
use crate::limits::{INLINE_EXTENT_MAX, REAPED_KEYS};
use crate::meta::ops::{Mknod, Unlink};
use crate::meta::testing::name;
use crate::types::Kind;

const FILES: u64 = REAPED_KEYS as u64 / 8;

/// Removes files that have one extent of this length. Returns the most that were freed in one tick.
fn freed_at_once(length: u64) -> u64 {
    let mut cluster = Cluster::delegating();
    let leader = cluster.leader();
    let session = cluster.greet(leader);
    let ops = (0..FILES).flat_map(|file| {
        let (dir, data) = (Ino::ROOT, WriteData::Inline(vec![1; length as usize].into()));
        [
            Op::from(Mknod { dir, name: name("file"), kind: Kind::File, mode: 0o644, rdev: 0 }),
            Write { ino: Ino(2 + file), at: WriteAt::Offset(0), data, kill_suid: false }.into(),
            Unlink { dir, name: name("file") }.into(),
        ]
    });
    for (acked, op) in (0..).zip(ops) {
        let command = Command { session, number: acked + 1, acked, cred: Cred::ROOT, op };
        cluster.mount_says(leader, ToNode::Commands(vec![command]));
    }
    cluster.mount_says(leader, ToNode::Goodbye);

    let mut inodes = Vec::new();
    for _ in 0..5_000_000 / TICK_US {
        inodes.push(cluster.machine(leader).status().inodes);
        cluster.pass(TICK_US);
    }
    assert_eq!((inodes.first(), inodes.last()), (Some(&(FILES + 1)), Some(&1)));
    inodes.windows(2).map(|ticks| ticks[0] - ticks[1]).max().unwrap()
}

#[test]
fn a_tick_frees_only_some_files_and_fewer_with_long_extents() {
    let (short, long) = (freed_at_once(1), freed_at_once(INLINE_EXTENT_MAX));
    assert!(long < short && short < FILES, "{long} with long extents and {short} with short ones, of {FILES}");
}
