//! The pace at which a leader frees removed files.

use super::*;
use crate::limits::{INLINE_EXTENT_MAX, REAPED_KEYS};
use crate::meta::ops::{Mknod, SetXattr, Unlink, XattrHow};
use crate::meta::testing::name;
use crate::types::{Kind, XattrName};

const FILES: u64 = REAPED_KEYS as u64 / 8;

/// Makes files, changes each with these operations, and removes it. Returns the most that were freed in one tick.
fn freed_at_once(files: u64, fill: impl Fn(Ino) -> Vec<Op>) -> u64 {
    let mut cluster = Cluster::delegating();
    let leader = cluster.leader();
    let session = cluster.greet(leader);
    let ops = (0..files).flat_map(|file| {
        let make = Mknod { dir: Ino::ROOT, name: name("file"), kind: Kind::File, mode: 0o644, rdev: 0 };
        let remove = Unlink { dir: Ino::ROOT, name: name("file") };
        [vec![make.into()], fill(Ino(2 + file)), vec![remove.into()]].concat()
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
    assert_eq!((inodes.first(), inodes.last()), (Some(&(files + 1)), Some(&1)));
    inodes.array_windows().map(|[before, after]| before - after).max().unwrap()
}

#[test]
fn a_tick_frees_only_some_files_and_fewer_with_long_extents() {
    let [short, long] = [1, INLINE_EXTENT_MAX].map(|length| {
        let data = WriteData::Inline(vec![1; length as usize].into());
        let write = |ino| Write { ino, at: WriteAt::Offset(0), data: data.clone(), kill_suid: false };
        freed_at_once(FILES, |ino| vec![write(ino).into()])
    });
    assert!(long < short && short < FILES, "{long} with long extents and {short} with short ones, of {FILES}");
}

#[test]
fn extended_attributes_count_towards_the_work_of_a_tick() {
    let set = |ino, number| {
        let name = XattrName::new(format!("user.{number}").as_bytes()).unwrap();
        Op::from(SetXattr { ino, name, value: Default::default(), how: XattrHow::Either })
    };
    let freed = freed_at_once(200, |ino| (0..50).map(|number| set(ino, number)).collect());
    assert!(freed * 50 < REAPED_KEYS as u64, "{freed} files");
}

#[test]
fn a_backlog_is_freed_faster() {
    let [usual, hurried] = [FILES, 9 * FILES].map(|files| freed_at_once(files, |_| Vec::new()));
    assert!(hurried > usual * 3 / 2, "{hurried} files in one tick, and {usual} without a backlog");
}
