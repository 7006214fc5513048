//! Small writes become slices: when the leader orders that, and the outcome.

use super::*;
use crate::meta::Step;
use crate::meta::ops::{Mknod, ReadLayout, Unlink, Write, WriteAt, WriteData};
use crate::meta::testing::name;
use crate::meta::{InlineRun, PieceSource, Txn};
use crate::types::Kind;
use bytes::Bytes;

const PIECE: usize = 32 << 10;
const QUIET_US: u64 = 5_000_000;
/// After this time, all nodes know the commit index.
const HEARD_US: u64 = 200_000;
const CONN: Conn = Conn(9);

/// A program on the leader's mount that writes a file.
struct Writer {
    cluster: Cluster,
    session: SessionId,
    number: u64,
    ino: Ino,
    len: u64,
}

impl Writer {
    fn new() -> Writer {
        Writer::in_cluster(Cluster::formed())
    }

    fn in_cluster(mut cluster: Cluster) -> Writer {
        let leader = cluster.leader();
        let session = cluster.greet(leader);
        let mut writer = Writer { cluster, session, number: 0, ino: Ino(2), len: 0 };
        writer.command(Mknod { dir: Ino::ROOT, name: name("f"), kind: Kind::File, mode: 0o644, rdev: 0 });
        writer
    }

    fn command(&mut self, op: impl Into<Op>) {
        self.number += 1;
        let (session, number) = (self.session, self.number);
        let command = Command { session, number, acked: number - 1, cred: Cred::ROOT, op: op.into() };
        let leader = self.cluster.leader();
        self.cluster.says_at(leader, CONN, ToNode::Commands(vec![command]));
        self.cluster.settle();
        self.cluster.says_at(leader, CONN, ToNode::Alive);
    }

    fn write(&mut self, offset: u64, bytes: Vec<u8>) {
        self.len = self.len.max(offset + bytes.len() as u64);
        let data = WriteData::Inline(Bytes::from(bytes));
        self.command(Write { ino: self.ino, at: WriteAt::Offset(offset), data, kill_suid: false });
    }

    fn append(&mut self, pieces: usize) {
        for _ in 0..pieces {
            self.write(self.len, vec![7; PIECE]);
        }
    }

    /// Lets time pass, while the mount reports that it is alive.
    fn wait(&mut self, us: u64) {
        for _ in 0..us.div_ceil(1_000_000) {
            self.cluster.pass(us.min(1_000_000));
            let leader = self.cluster.leader();
            self.cluster.says_at(leader, CONN, ToNode::Alive);
        }
    }

    /// Acts as a shell that finds a run and stores it.
    fn found(&self, node: NodeId, order: &MergeOrder) -> (InlineRun, Merged) {
        let looked = self.cluster.machine(node).reader().look_for_run(order).unwrap();
        let run = looked.run.expect("something to merge");
        let merge = Some(order.merge(&run, vec![NodeId(1), NodeId(2)]));
        (run, Merged::Looked { merge, next: looked.next })
    }

    fn looked(&mut self, node: NodeId, slice: SliceId, merged: Merged) {
        self.cluster.peers.get_mut(&node).unwrap().inbox.push(Input::Looked { slice, merged });
        self.cluster.settle();
    }

    /// Lets time pass until there is an order, but no longer than this.
    fn next_order(&mut self, us: u64) -> Option<(NodeId, MergeOrder)> {
        let until = self.cluster.now + us;
        while self.cluster.orders.is_empty() && self.cluster.now < until {
            self.wait(TICK_US);
        }
        self.cluster.orders.pop()
    }

    /// Carries out orders as a shell does, until no further one follows soon.
    fn merge_all(&mut self) -> Vec<(u64, usize)> {
        let mut runs = Vec::new();
        while let Some((node, order)) = self.next_order(4 * TICK_US) {
            let looked = self.cluster.machine(node).reader().look_for_run(&order).unwrap();
            let merged = match looked.run {
                Some(_) => {
                    let (run, merged) = self.found(node, &order);
                    runs.push((run.offset, run.bytes.len()));
                    merged
                }
                None => Merged::Looked { merge: None, next: looked.next },
            };
            self.looked(node, order.slice, merged);
        }
        self.cluster.pass(HEARD_US);
        runs
    }

    /// Returns how many bytes of the file are inline and how many are in slices, in a node's state.
    fn layout(&self, node: NodeId) -> (u64, u64) {
        self.cluster.machine(node).reader().with_state(|state| {
            let read = ReadLayout { ino: self.ino, offset: 0, len: u32::MAX };
            let Ok(Answer::Layout(layout)) = Query::from(read).run(&mut Txn::new(state, Stamp::default()), &Cred::ROOT)
            else {
                panic!("no layout")
            };
            let sum = |slices: bool| {
                let is_slice = |source: &PieceSource| matches!(source, PieceSource::Slice { .. });
                layout.pieces.iter().filter(|piece| is_slice(&piece.source) == slices).map(|piece| piece.len).sum()
            };
            (sum(false), sum(true))
        })
    }
}

#[test]
fn a_file_that_is_quiet_is_merged_on_all_nodes_and_once() {
    let mut writer = Writer::new();
    writer.append(4);
    writer.wait(QUIET_US - 1_000_000);
    assert_eq!(writer.cluster.orders, []);
    let (node, order) = writer.next_order(1_500_000).expect("an order");
    let (run, merged) = writer.found(node, &order);
    assert_eq!((run.offset, run.bytes.len()), (0, 4 * PIECE));
    writer.looked(node, order.slice, merged);
    assert_eq!(writer.merge_all(), [], "nothing is left");
    for node in 1..=3 {
        assert_eq!(writer.layout(NodeId(node)), (0, 4 * PIECE as u64));
    }
    writer.wait(2 * QUIET_US);
    assert_eq!((writer.cluster.orders.len(), writer.cluster.dropped.len()), (0, 0));
}

#[test]
fn a_short_file_stays_where_it_is() {
    let mut writer = Writer::new();
    writer.write(0, vec![1; (64 << 10) - 1]);
    writer.wait(2 * QUIET_US);
    assert_eq!(writer.cluster.orders, []);
}

#[test]
fn bytes_that_change_while_they_are_stored_stay_and_the_slice_goes_everywhere() {
    let mut writer = Writer::new();
    writer.append(4);
    let (node, order) = writer.next_order(QUIET_US + 500_000).expect("an order");
    let (_, merged) = writer.found(node, &order);
    writer.write(5_000, vec![9]);
    writer.looked(node, order.slice, merged);
    writer.cluster.pass(HEARD_US);
    let mut dropped = std::mem::take(&mut writer.cluster.dropped);
    dropped.sort();
    assert_eq!(dropped, [1, 2, 3].map(|node| (NodeId(node), order.slice)));
    assert_eq!(writer.layout(node), (4 * PIECE as u64, 0));
    assert_eq!(writer.merge_all(), [], "the rest of the file");
    writer.wait(QUIET_US - 1_000_000);
    assert_eq!(writer.merge_all(), []);
    writer.wait(1_000_000);
    assert_eq!(writer.merge_all(), [(0, 4 * PIECE)]);
}

#[test]
fn a_file_that_is_written_without_end_is_merged_except_for_its_end() {
    let mut writer = Writer::new();
    writer.append((4 << 20) / PIECE + 2);
    writer.wait(TICK_US);
    let merged: usize = writer.merge_all().iter().map(|(_, len)| len).sum();
    assert!((2 << 20..=writer.len as usize - (1 << 20)).contains(&merged), "{merged}");
    writer.append(1);
    writer.wait(TICK_US);
    assert_eq!(writer.cluster.orders, [], "not again before as much was written");
    writer.wait(QUIET_US + 500_000);
    writer.merge_all();
    let (inline, slices) = writer.layout(writer.cluster.leader());
    assert!(inline < 64 << 10 && inline + slices == writer.len, "{inline}");
}

#[test]
fn a_slice_that_could_not_be_stored_is_tried_again_a_while_later() {
    let mut writer = Writer::new();
    writer.append(4);
    let (node, order) = writer.next_order(QUIET_US + 500_000).expect("an order");
    writer.looked(node, order.slice, Merged::Failed);
    writer.wait(4_000_000);
    assert_eq!(writer.cluster.orders, []);
    let (_, again) = writer.next_order(1_500_000).expect("an order");
    assert!(again.slice != order.slice && again.from == order.from, "{again:?}");
}

#[test]
fn an_order_without_an_answer_is_given_again() {
    let mut writer = Writer::new();
    let (node, walk) = writer.next_order(7 * QUIET_US).expect("the search of all files");
    writer.looked(node, walk.slice, Merged::Looked { merge: None, next: None });
    writer.append(4);
    let (_, lost) = writer.next_order(QUIET_US + 500_000).expect("an order");
    let (_, again) = writer.next_order(121_000_000).expect("the same range again");
    assert!(again.slice != lost.slice && again.from == lost.from, "{again:?}");
}

#[test]
fn a_new_leader_searches_all_files_and_old_orders_have_no_effect() {
    let mut writer = Writer::new();
    writer.append(4);
    let (old, order) = writer.next_order(QUIET_US + 500_000).expect("an order");
    let (_, merged) = writer.found(old, &order);
    let garbage = |writer: &Writer, node| writer.cluster.machine(node).reader().garbage(&[order.slice]).unwrap();
    assert_eq!(garbage(&writer, old), [], "it may be about to be used");
    writer.cluster.cut.insert(old);
    writer.cluster.pass(5_000_000);
    let new = writer.cluster.leader();
    assert_eq!(garbage(&writer, new), [order.slice]);
    writer.cluster.cut.clear();
    writer.cluster.pass(1_000_000);
    assert_eq!(garbage(&writer, old), [order.slice]);
    writer.looked(old, order.slice, merged);
    writer.cluster.pass(20_000_000);
    assert_eq!((writer.layout(new), writer.cluster.orders.len()), ((4 * PIECE as u64, 0), 0));
    let (new, order) = writer.next_order(10_000_000).expect("an order");
    let (_, merged) = writer.found(new, &order);
    writer.looked(new, order.slice, merged);
    assert_eq!((writer.merge_all(), writer.layout(new)), (vec![], (0, 4 * PIECE as u64)));
    writer.cluster.pass(60_000_000);
    assert_eq!(writer.cluster.orders, [], "once");
}

/// The digest of older versions does not tell the two vectors apart.
#[test]
fn a_merge_does_not_undo_the_negation_of_a_vector() {
    let vector = |factor: f32| [1.0, 2.0, 3.0].map(|part| (part * factor).to_le_bytes()).concat();
    let mut writer = Writer::in_cluster(Cluster::delegating());
    writer.append(4);
    writer.write(4, vector(1.0));
    let (node, order) = writer.next_order(QUIET_US + 500_000).expect("an order");
    let (_, merged) = writer.found(node, &order);
    writer.write(4, vector(-1.0));
    writer.looked(node, order.slice, merged);
    assert_eq!((writer.merge_all(), writer.layout(node)), (vec![], (writer.len, 0)));
    writer.wait(QUIET_US);
    writer.merge_all();
    assert_eq!(writer.layout(node), (0, writer.len));
}

#[test]
fn a_file_is_merged_while_others_are_removed_without_a_pause() {
    let mut writer = Writer::new();
    let leader = writer.cluster.leader();
    writer.append(4);
    for _ in 0..2 * QUIET_US / TICK_US {
        writer.command(Mknod { dir: Ino::ROOT, name: name("spool"), kind: Kind::File, mode: 0o644, rdev: 0 });
        writer.command(Unlink { dir: Ino::ROOT, name: name("spool") });
        writer.wait(TICK_US);
        for (_, _, message) in std::mem::take(&mut writer.cluster.mounts) {
            if let ToMount::WhoHolds { round, .. } = message {
                writer.cluster.says_at(leader, CONN, ToNode::Holds { round, inos: Vec::new() });
            }
        }
    }
    assert_eq!(writer.cluster.orders.len(), 1);
}
