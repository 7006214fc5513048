//! # The journal: all commands of the mount, in one order
//!
//! A command gets its position when it enters, and is sent when all earlier ones were. If a program waits for it, it is
//! due at once. Changes that the mount has made ahead gather for a while: see [`pace`].
//!
//! ```text
//!   applied | sent, without a reply | due: waits for its slice, or for the window | gathering
//! ```
//! Only writes with no other change between them are merged: see [`tail`].
//!
//! Invariants:
//! * the state has a prefix of the mount's changes. So names never get ahead of bytes, whenever the mount dies;
//! * the reply to a command shows that all earlier ones were applied as predicted.

mod changed;
mod pace;
mod tail;
mod uploads;

use super::call::CallId;
use super::io::{Output, SliceFault};
use super::under_way::JOURNAL;
use crate::limits::{INLINE_WRITE_MAX, REPLAYED_WRITE_MAX, SESSION_WINDOW, SESSION_WINDOW_BYTES};
use crate::meta::ops::{Replay, ReplayWrites, WriteData};
use crate::meta::{Op, Terms};
use crate::types::{Cred, Ino, NodeId, SliceId};
use bytes::Bytes;
use changed::{Changed, Written};
use pace::{Load, Pace};
use std::collections::{BTreeSet, VecDeque};
use tail::{Open, Tail};
use uploads::{Upload, Uploads};

/// The weight that takes the place of one command in the window.
const COMMAND_WEIGHT: usize = SESSION_WINDOW_BYTES / SESSION_WINDOW;
/// A slice that is stored in turn takes two round trips alone. The journal takes about 16 of them, and 5 far away.
const FOR_AN_UPLOAD_IN_TURN: usize = SESSION_WINDOW / 4;

#[derive(Default)]
pub(super) struct Journal {
    unsent: VecDeque<Entry>,
    /// The writes after all those entries.
    tail: Tail,
    /// Whether the nodes know joint writes, and merged writes that fill a slice.
    may_join: bool,
    may_fill_slices: bool,
    uploads: Uploads,
    sent: VecDeque<Sent>,
    /// The positions of the last entry, the last one that no program waits for, the last due and the last applied one.
    last: u64,
    last_own: u64,
    due: u64,
    applied: u64,
    pace: Pace,
    /// The data of the writes and extended attributes that were made ahead and are not applied yet.
    bytes: usize,
    /// The further commands that the other such changes count as. Truncations and copies carry no data, but fill the window.
    extra: usize,
    /// Whether a slice is stored only when everything before it is applied.
    uploads_in_turn: bool,
    changed: Changed,
    /// The calls that wait until a position is applied.
    waiting: BTreeSet<(u64, CallId)>,
}

pub(super) struct Entry {
    pub(super) call: CallId,
    pub(super) cred: Cred,
    pub(super) op: Op,
    position: u64,
    load: Load,
    missing_slices: usize,
}

struct Sent {
    number: u64,
    position: u64,
    load: Load,
    /// Whether this is a change that was made ahead, which tells the link's speed.
    is_timed: bool,
}

impl Entry {
    fn set_data(&mut self, file: Ino, data: WriteData) {
        let mut ops = self.op.replays_mut().iter_mut().map(|replay| &mut *replay.op);
        if let Some(Op::Write(write)) = ops.find(|op| op.changes_bytes_of() == Some(file)) {
            write.data = data;
        }
    }
}

/// Entering.
impl Journal {
    /// Merges writes from now on as far as these terms allow.
    pub(super) fn merges_by(&mut self, terms: &Terms) {
        (self.may_join, self.may_fill_slices) = (terms.has_joint_writes, terms.has_long_writes);
    }

    pub(super) fn is_full(&self) -> bool {
        self.pace.is_full(self.tail.count() + self.unsent.len() + self.sent.len() + self.surcharge(), self.bytes)
    }

    /// Returns the number of further commands that the slow ones count as.
    fn surcharge(&self) -> usize {
        let in_turn = if self.uploads_in_turn { self.uploads.count() + self.tail.count_long() } else { 0 };
        self.extra + in_turn * FOR_AN_UPLOAD_IN_TURN
    }

    /// Adds a command that is due at once.
    pub(super) fn push(&mut self, call: CallId, cred: Cred, op: Op) {
        self.append(call, cred, op, Load::default());
        self.due = self.last;
    }

    /// Adds a change of these objects that the mount has made ahead.
    pub(super) fn record(&mut self, cred: Cred, replay: Replay, inos: impl Iterator<Item = Ino>, now: u64) {
        let write = Open::new(cred, replay, self.last + 1, now);
        let is_write = write.is_ok();
        match write {
            Ok(write) => self.record_write(write),
            Err((cred, other)) => self.record_other(cred, other, now),
        }
        inos.for_each(|ino| self.changed.note(ino, self.last, is_write));
    }

    fn record_write(&mut self, write: Open) {
        let bytes_max = self.pace.merged_bytes_max(write.since);
        let file_max = if self.may_fill_slices { bytes_max } else { REPLAYED_WRITE_MAX };
        if !self.tail.takes(&write, file_max, if self.may_join { bytes_max } else { 0 }) {
            self.close_tail();
        }
        self.bytes += write.len();
        self.last = self.tail.add(write);
        self.last_own = self.last;
    }

    fn record_other(&mut self, cred: Cred, replay: Replay, now: u64) {
        let (bytes, extra) = match &*replay.op {
            Op::SetXattr(set) => (set.value.len(), 0),
            other => (0, other.weight() / COMMAND_WEIGHT),
        };
        self.bytes += bytes;
        self.extra += extra;
        self.append(JOURNAL, cred, replay.into(), self.pace.load(bytes, extra, now));
    }

    fn append(&mut self, call: CallId, cred: Cred, op: Op, load: Load) {
        self.close_tail();
        self.last += 1;
        if call == JOURNAL {
            self.last_own = self.last;
        }
        self.unsent.push_back(Entry { call, cred, op, position: self.last, load, missing_slices: 0 });
    }

    fn close_tail(&mut self) {
        self.tail.close().into_iter().for_each(|writes| self.enter_writes(writes));
    }

    /// Makes one entry of these writes, and has the data of the long ones stored.
    fn enter_writes(&mut self, writes: Vec<Open>) {
        let Some(Open { cred, since, .. }) = writes.first() else { return };
        let (cred, load) = (cred.clone(), self.pace.load(writes.iter().map(Open::len).sum(), 0, *since));
        let position = writes.iter().map(|write| write.position).max().unwrap_or(self.last);
        let (mut replays, mut missing_slices) = (Vec::new(), 0);
        for mut write in writes {
            let (ino, data) = (write.ino, write.data());
            self.changed.keep(Written { position, ino, offset: write.offset, data: data.clone() });
            if data.len() > INLINE_WRITE_MAX {
                self.uploads.add(Upload { position, file: ino, data });
                missing_slices += 1;
            } else if let Op::Write(short) = &mut *write.replay.op {
                short.data = WriteData::Inline(data);
            }
            replays.push(write.replay);
        }
        let op = if replays.len() == 1 { replays.remove(0).into() } else { ReplayWrites { writes: replays }.into() };
        self.unsent.push_back(Entry { call: JOURNAL, cred, op, position, load, missing_slices });
    }
}

/// Sending.
impl Journal {
    pub(super) fn is_gathering(&self) -> bool {
        self.due < self.last
    }

    /// Makes everything due.
    pub(super) fn flush(&mut self) {
        self.close_tail();
        self.due = self.last;
    }

    pub(super) fn flush_if_due(&mut self, now: u64) {
        if self.is_gathering() && self.pace.sends(self.last - self.due + self.surcharge() as u64, self.bytes, now) {
            self.flush();
        }
    }

    /// Has the data of due writes stored. `in_turn`: a write waits until everything before it is applied.
    pub(super) fn upload(&mut self, in_turn: bool, name: impl FnMut() -> SliceId, now: u64, out: &mut Vec<Output>) {
        self.uploads_in_turn = in_turn;
        let first = || self.unsent.front().filter(|_| self.sent.is_empty()).map_or(0, |first| first.position);
        self.uploads.begin(if in_turn { first() } else { self.due }, name, now, out);
    }

    pub(super) fn uploaded(&mut self, id: SliceId, outcome: Result<Vec<NodeId>, SliceFault>, now: u64) {
        if let Some((position, file, data)) = self.uploads.ended(id, outcome, now)
            && let Ok(at) = self.unsent.binary_search_by_key(&position, |entry| entry.position)
        {
            self.unsent[at].set_data(file, data);
            self.unsent[at].missing_slices -= 1;
        }
    }

    /// Takes the next command to send, if the window has room for its weight.
    pub(super) fn next(&mut self, has_room: impl FnOnce(usize) -> bool) -> Option<Entry> {
        let next = self.unsent.front().filter(|next| next.position <= self.due && next.missing_slices == 0)?;
        if has_room(next.op.weight() + next.cred.weight()) { self.unsent.pop_front() } else { None }
    }

    pub(super) fn sends(&mut self, &Entry { position, load, ref op, .. }: &Entry, number: u64) {
        self.sent.push_back(Sent { number, position, load, is_timed: op.is_replay() });
    }

    pub(super) fn replied(&mut self, number: u64, now: u64) {
        for sent in self.sent.drain(..self.sent.partition_point(|sent| sent.number <= number)) {
            self.applied = sent.position;
            self.bytes -= sent.load.bytes;
            self.extra -= sent.load.extra;
            if sent.is_timed {
                self.pace.applied(sent.load, now);
            }
        }
        self.changed.forget_writes(self.applied);
    }
}

/// Reading.
impl Journal {
    /// Returns the unapplied writes to a file since its last other change, each with its offset, the newest first.
    pub(super) fn writes_to(&self, ino: Ino) -> impl Iterator<Item = (u64, &Bytes)> {
        self.tail.writes_to(ino).chain(self.changed.writes_to(ino))
    }

    /// Whether the state lacks writes to a file, and none of its other changes.
    pub(super) fn has_only_writes_to(&self, ino: Ino) -> bool {
        self.has_changes_of(ino) && self.changed.last_of(ino).other <= self.applied
    }
}

/// Waiting.
impl Journal {
    /// Whether the state has everything that no program waits for.
    pub(super) fn is_applied(&self) -> bool {
        self.last_own <= self.applied
    }

    /// Whether the state lacks a change that a program has made. Locks and the commands about delegations do not count.
    pub(super) fn has_changes(&self) -> bool {
        self.changed.after(self.applied).next().is_some()
    }

    pub(super) fn has_changes_of(&self, ino: Ino) -> bool {
        self.changed.last_of(ino).change > self.applied
    }

    /// Has a call wait until the changes of an object are applied, or all changes. Returns `false` if they are.
    pub(super) fn wait(&mut self, call: CallId, of: Option<Ino>) -> bool {
        let position = of.map_or(self.last_own, |ino| self.changed.last_of(ino).change);
        if position > self.applied {
            self.flush();
            self.waiting.insert((position, call));
        }
        position > self.applied
    }

    /// Takes a call whose wait is over.
    pub(super) fn next_waiting(&mut self) -> Option<CallId> {
        self.waiting.first().filter(|(position, _)| *position <= self.applied)?;
        self.waiting.pop_first().map(|(_, call)| call)
    }

    pub(super) fn sweep(&mut self) {
        self.changed.forget_objects(self.applied);
    }

    pub(super) fn unsent(&self) -> impl Iterator<Item = &Op> {
        self.unsent.iter().map(|entry| &entry.op)
    }

    /// Drops everything, because the session is over. Returns the objects whose changes may be lost, and the calls
    /// that waited here.
    pub(super) fn end(&mut self) -> (Vec<Ino>, Vec<CallId>) {
        let Journal { changed, applied, unsent, waiting, .. } = std::mem::take(self);
        let calls = unsent.iter().map(|entry| entry.call).chain(waiting.into_iter().map(|(_, call)| call));
        (changed.after(applied).collect(), calls.filter(|call| *call != JOURNAL).collect())
    }
}

#[cfg(test)]
mod tests;
