use super::*;
use crate::limits::COVERS_MAX;
use crate::limits::INLINE_EXTENT_MAX;
use crate::meta::ops::{Write, WriteAt, WriteData};
use crate::meta::testing::{World, slice};
use crate::meta::{Answer, Inode, Key, Memory, Run, Txn};
use crate::types::{Cred, Ino};
use bytes::Bytes;

struct File {
    world: World,
    ino: Ino,
}

impl File {
    fn new() -> File {
        let mut world = World::new();
        let ino = world.file("f");
        File { world, ino }
    }

    fn change(&mut self, change: impl FnOnce(&mut Txn<'_, Memory>, Ino, &mut Inode) -> Run<()>) {
        let ino = self.ino;
        self.world.change(|txn| {
            let mut inode = txn.inode(ino)?;
            change(txn, ino, &mut inode)?;
            inode.size = inode.size.max(100_000);
            txn.put_inode(ino, inode)
        });
        self.world.check();
    }

    fn inline(&mut self, at: u64, data: &[u8]) {
        let data = Bytes::copy_from_slice(data);
        self.change(|txn, ino, inode| write_inline(txn, ino, inode, at, &data));
    }

    fn slice(&mut self, at: u64, number: u64, len: u32) {
        self.change(|txn, ino, inode| write_slice(txn, ino, inode, (at, at + u64::from(len)), &slice(number, len)));
    }

    fn cut(&mut self, from: u64, to: u64) {
        self.change(|txn, ino, inode| cut(txn, ino, inode, from, to));
    }

    fn ends(&self) -> Vec<(u64, u64)> {
        let txn = Txn::new(&self.world.store, World::NOW);
        let file = (self.ino, &self.world.inode(self.ino));
        spans(&txn, file, 0, FAR, 100).unwrap().iter().map(|s| (s.start, s.end)).collect()
    }

    fn refs(&self, number: u64) -> u32 {
        let txn = Txn::new(&self.world.store, World::NOW);
        slice_info(&txn, slice(number, 1).id).unwrap().map_or(0, |info| info.refs)
    }
}

#[test]
fn short_writes_are_joined_within_their_piece() {
    let mut file = File::new();
    file.inline(10, b"abc");
    file.inline(13, b"def");
    assert_eq!(file.ends(), [(10, 16)]);
    file.inline(4000, &[1; 200]);
    assert_eq!(file.ends(), [(10, 16), (4000, 4200)]);
    file.inline(16, &[2; 3984]);
    assert_eq!(file.ends(), [(10, 4096), (4096, 4200)]);
    file.inline(12, b"Z");
    assert_eq!(file.ends(), [(10, 4096), (4096, 4200)]);
}

#[test]
fn a_long_write_takes_few_extents_and_a_later_write_cuts_out_its_piece() {
    const LONG: u64 = INLINE_EXTENT_MAX;
    let mut file = File::new();
    file.inline(0, &[1; 40_000]);
    assert_eq!(file.ends(), [(0, LONG), (LONG, 2 * LONG), (2 * LONG, 40_000)]);
    for at in 5_000..5_100 {
        file.inline(at, b"x");
    }
    assert_eq!(file.ends()[..3], [(0, 4096), (4096, 8192), (8192, LONG)]);
}

#[test]
fn no_extent_crosses_a_piece_while_older_nodes_may_apply_the_log() {
    let mut file = File::new();
    file.change(|txn, ino, inode| {
        txn.has_long_extents = false;
        write_inline(txn, ino, inode, 4000, &Bytes::from(vec![1; 5_000]))
    });
    assert_eq!(file.ends(), [(4000, 4096), (4096, 8192), (8192, 9000)]);
}

#[test]
fn a_cut_slice_is_named_once_for_each_part_and_forgotten_with_the_last() {
    let mut file = File::new();
    file.slice(0, 1, 100);
    assert_eq!(file.refs(1), 1);
    file.cut(40, 60);
    assert_eq!((file.refs(1), file.ends()), (2, vec![(0, 40), (60, 100)]));
    file.cut(0, 10);
    assert_eq!((file.refs(1), file.ends()), (2, vec![(10, 40), (60, 100)]));
    file.cut(0, 50);
    assert_eq!((file.refs(1), file.ends()), (1, vec![(60, 100)]));
    file.slice(60, 2, 40);
    assert_eq!((file.refs(1), file.refs(2)), (0, 1));
}

#[test]
fn a_slice_written_over_itself_stays_known() {
    let mut file = File::new();
    file.slice(0, 1, 100);
    file.slice(0, 1, 100);
    file.slice(50, 1, 100);
    assert_eq!((file.refs(1), file.ends()), (2, vec![(0, 50), (50, 150)]));
}

#[test]
fn allocation_fills_only_the_holes() {
    let mut file = File::new();
    file.slice(10, 1, 10);
    file.change(|txn, ino, inode| allocate(txn, ino, inode, 0, 30).map(drop));
    assert_eq!(file.ends(), [(0, 10), (10, 20), (20, 30)]);
    assert_eq!(file.world.inode(file.ino).allocated, 30);
}

#[test]
fn truncated_bytes_do_not_come_back() {
    let mut file = File::new();
    file.inline(0, b"abcdef");
    file.change(|txn, ino, inode| {
        truncate(txn, ino, inode, 3)?;
        truncate(txn, ino, inode, 6)
    });
    assert_eq!(file.ends(), [(0, 3)]);
}

/// A file of `extents` extents of four bytes, one every 16 bytes. One step may free only two.
fn long(extents: u64) -> File {
    let mut file = File::new();
    for at in 0..extents {
        file.inline(at * 16, &[7; 4]);
    }
    file.world.extents_at_once = 2;
    file
}

/// The visible ranges, and the numbers of extents and covers.
fn shows(file: &File) -> (Vec<(u64, u64)>, usize, u32) {
    let extents = file.world.store.0.keys().filter(|key| matches!(key, Key::Extent(..))).count();
    (file.ends(), extents, file.world.inode(file.ino).covers)
}

fn settle_one_step(file: &mut File) {
    let ino = file.ino;
    file.world.change(|txn| settle(txn, ino, txn.inode(ino)?));
    file.world.check();
}

#[test]
fn a_range_with_too_many_extents_is_cut_at_once_and_freed_in_steps() {
    let mut file = long(6);
    file.cut(18, FAR);
    assert_eq!(shows(&file), (vec![(0, 4), (16, 18)], 6, 1));
    for (extents, covers) in [(5, 1), (3, 1), (2, 0)] {
        settle_one_step(&mut file);
        assert_eq!(shows(&file), (vec![(0, 4), (16, 18)], extents, covers));
    }
    assert_eq!(file.world.inode(file.ino).allocated, 6);
}

#[test]
fn a_slice_over_too_many_extents_takes_their_place_when_they_are_freed() {
    let mut file = long(5);
    file.slice(2, 1, 60);
    let all = vec![(0, 2), (2, 62), (64, 68)];
    assert_eq!((shows(&file), file.refs(1)), ((all.clone(), 5, 1), 1));
    file.inline(10, b"over");
    let all = vec![(0, 2), (2, 10), (10, 14), (14, 62), (64, 68)];
    assert_eq!((shows(&file), file.refs(1)), ((all.clone(), 6, 2), 2));
    while file.world.inode(file.ino).covers > 0 {
        settle_one_step(&mut file);
        assert_eq!(file.ends(), all);
    }
    assert_eq!((shows(&file).1, file.refs(1)), (5, 2));
}

#[test]
fn writing_to_a_truncated_range_needs_no_settling_first() {
    let mut file = long(8);
    file.cut(0, FAR);
    for at in 0..4 {
        file.inline(at * 20, &[1; 20]);
    }
    assert_eq!(file.ends(), [(0, 80)]);
    assert_eq!(file.world.inode(file.ino).covers, 1, "it begins after what was written");
}

#[test]
fn all_of_a_long_file_is_replaced_at_once() {
    let mut file = long(6);
    let (ino, was) = (file.ino, file.world.attr(file.ino).content);
    let data = WriteData::Inline(Bytes::from_static(b"new"));
    file.world.run(&Cred::ROOT, Write { ino, at: WriteAt::Whole { was }, data, kill_suid: false }).unwrap();
    assert_eq!((file.ends(), file.world.attr(ino).size), (vec![(0, 3)], 3));
    while file.world.inode(ino).covers > 0 {
        settle_one_step(&mut file);
    }
    assert_eq!(shows(&file), (vec![(0, 3)], 1, 0));
}

#[test]
fn a_crowded_file_settles_before_it_takes_more() {
    let mut file = long(400);
    file.cut(0, FAR);
    let write = |at| {
        let data = WriteData::Inline(Bytes::from_static(b"x"));
        Write { ino: Ino(2), at: WriteAt::Offset(at), data, kill_suid: false }
    };
    let mut unfinished = 0;
    for at in 0..100 {
        while file.world.run(&Cred::ROOT, write(at * 64 + 8)) == Ok(Answer::Unfinished) {
            unfinished += 1;
        }
        assert!(file.world.inode(file.ino).covers as usize <= COVERS_MAX);
    }
    assert!(unfinished > 0);
    assert_eq!(file.ends().len(), 100);
}

#[test]
fn one_step_settles_as_many_covers_as_it_may_free_extents() {
    let mut file = long(6);
    file.cut(0, FAR);
    (1..=20).for_each(|at| file.inline(at * 1_000, b"x"));
    file.world.extents_at_once = 30;
    for covers in [9, 0] {
        settle_one_step(&mut file);
        assert_eq!(file.world.inode(file.ino).covers, covers);
    }
    assert_eq!(shows(&file).1, 20);
}
