//! # The allocated ranges of a delegated file
//!
//! A write makes a file's allocated size grow by the holes that it fills, so a holder has to know these. The inode shows
//! whether a file has none. Otherwise a node lists its ranges. From there, the holder follows the holes that its own writes,
//! truncations and calls of `fallocate` leave. Assemblers and linkers write every file in this way, and RocksDB reserves room
//! beyond the end of its log.
//!
//! Operations see each range as one extent, whatever pieces the nodes have there.
//!
//! Invariant: the ranges do not touch each other, and they count for one version of the content only.

use crate::meta::ops::{FallocateHow, SetAttr, Write, WriteAt};
use crate::meta::{Answer, Content, Extent, Inode, Key, Op, Value};
use crate::types::{Ino, Version};
use std::collections::BTreeMap;

/// Whether an operation leaves a hole at the end of a file that has none so far.
pub(super) fn makes_first_hole(op: &Op, file: &Inode) -> bool {
    let start = match *op {
        Op::Write(Write { at: WriteAt::Offset(offset), .. }) => Some(offset),
        Op::SetAttr(SetAttr { size, .. }) => size,
        _ => None,
    };
    file.is_dense() && start.is_some_and(|start| start > file.size)
}

/// The range that the nodes have allocated or freed for a holder. They send no extents with their reply.
pub(super) struct Forwarded {
    pub(super) ino: Ino,
    from: u64,
    to: u64,
    frees: bool,
}

impl Forwarded {
    pub(super) fn of(op: &Op, answer: &Answer) -> Option<Forwarded> {
        let (ino, from, len, frees) = match (op, answer) {
            (Op::Fallocate(op), Answer::Attr(_)) => (op.ino, op.offset, op.len, op.how == FallocateHow::PunchHole),
            (Op::Write(Write { at: WriteAt::Whole { .. }, .. }), _) => return None,
            (Op::Write(op), Answer::Written { offset, attr }) => (op.ino, *offset, op.len_in(attr.size), false),
            _ => return None,
        };
        (len > 0).then_some(Forwarded { ino, from, to: from.saturating_add(len), frees })
    }
}

#[derive(Clone, Default)]
pub(super) struct Allocation {
    content: Version,
    allocated: u64,
    /// The start of each range, by its end.
    starts: BTreeMap<u64, u64>,
}

impl Allocation {
    pub(super) fn of_dense(file: &Inode) -> Allocation {
        Allocation {
            content: file.content,
            allocated: file.size,
            starts: (file.size > 0).then_some((file.size, 0)).into_iter().collect(),
        }
    }

    /// Begins a list of a file's ranges. It [is of](Self::is_of) the file once it has them all.
    pub(super) fn none_of(file: &Inode) -> Allocation {
        Allocation { content: file.content, allocated: 0, starts: BTreeMap::new() }
    }

    /// Returns the end of the last range.
    pub(super) fn end(&self) -> u64 {
        self.starts.last_key_value().map_or(0, |(end, _)| *end)
    }

    /// Adds a range behind all others. Returns `false` if it does not lie there.
    pub(super) fn push(&mut self, (start, end): (u64, u64)) -> bool {
        let is_next = self.end() <= start && start < end;
        if is_next {
            self.set((start, end), true);
        }
        is_next
    }

    pub(super) fn is_of(&self, file: &Inode) -> bool {
        (self.content, self.allocated) == (file.content, file.allocated) && file.covers == 0
    }

    pub(super) fn count(&self) -> usize {
        self.starts.len()
    }

    /// Returns the ranges that end at this offset or later, as extents.
    pub(super) fn extents(&self, ino: Ino, first_end: u64) -> impl Iterator<Item = (Key, Value)> {
        let extent = |start| Value::Extent(Extent { start, content: Content::Zero });
        self.starts.range(first_end..).map(move |(end, start)| (Key::Extent(ino, *end), extent(*start)))
    }

    /// Applies the changes that an operation has made to these extents. They have led to this inode.
    pub(super) fn follow(&mut self, changes: &BTreeMap<Key, Option<Value>>, file: &Inode) {
        let mut new = Vec::new();
        for (key, value) in changes {
            let Key::Extent(_, end) = key else { continue };
            self.starts.remove(end);
            if let Some(Value::Extent(extent)) = value {
                new.push((extent.start, *end));
            }
        }
        for (start, end) in new {
            let start = self.starts.remove(&start).unwrap_or(start);
            let adjacent = self.starts.range(end..).next().filter(|(_, start)| **start == end);
            self.starts.insert(adjacent.map_or(end, |(end, _)| *end), start);
        }
        (self.content, self.allocated) = (file.content, file.allocated);
    }

    /// Applies a change that the nodes have made.
    pub(super) fn follow_forwarded(&mut self, &Forwarded { from, to, frees, .. }: &Forwarded) {
        self.set((from, to), !frees);
        self.content = self.content.next();
    }

    /// Allocates or frees a range.
    fn set(&mut self, (from, to): (u64, u64), is_allocated: bool) {
        let (mut first, mut last) = (from, to);
        while let Some((&end, &start)) = self.starts.range(from..).next().filter(|(_, start)| **start <= to) {
            self.starts.remove(&end);
            self.allocated -= end - start;
            (first, last) = (first.min(start), last.max(end));
        }
        let left = if is_allocated { &[(first, last)][..] } else { &[(first, from), (to, last)] };
        for &(start, end) in left.iter().filter(|(start, end)| start < end) {
            self.starts.insert(end, start);
            self.allocated += end - start;
        }
    }
}
