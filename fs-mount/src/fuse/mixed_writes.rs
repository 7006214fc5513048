//! # Writes beside a mapping of the same page
//!
//! A `write` bypasses the kernel's pages, and the kernel drops those in its range first. But another thread may fetch such
//! a page again and change it, before the write has taken effect. The kernel then writes the whole page, with its old bytes:
//!
//! ```text
//!   thread 1:  drop the page, WRITE x ..................................... reply
//!   thread 2:               READ the page without x, store y
//!   mount:                                      x is written, notice ... the kernel writes the page: x goes into it
//! ```
//! So the mount puts the bytes of a write into the mapped pages that pass meanwhile, and has the kernel drop the pages once
//! more before the reply. Usually the [`Caller`] has the pages dropped before the write, and that is enough. The second
//! notice is sent only if the caller keeps the file's pages, or if the kernel has read one during the write.
//!
//! Invariants:
//! * a mapped page that the kernel has read before a write, and sends before its reply, takes effect first or has its bytes;
//! * the kernel has no such page after the reply;
//! * a mapped page waits for nothing here, because a write may wait for it;
//! * a write has no [room](super::room) during its notice, which may wait for further requests of the kernel.

use super::hold::hold;
use super::refresh::Refresher;
use super::room::{Permit, Room};
use super::{Caller, Kept, OnDone, Who};
use crate::poison::unpoisoned;
use baton_core::meta::ops::WriteAt;
use baton_core::mount::{Call, Done, Part};
use baton_core::types::{Errno, Ino};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};

pub(super) struct MixedWrites {
    caller: Arc<dyn Caller>,
    refresher: Arc<Refresher>,
    room: Arc<Room>,
    writes: Mutex<Writes<Waiting>>,
}

type Waiting = (Key, Who, Call, OnDone);

impl MixedWrites {
    pub(super) fn new(caller: Arc<dyn Caller>, refresher: Arc<Refresher>, room: Arc<Room>) -> MixedWrites {
        MixedWrites { caller, refresher, room, writes: Mutex::new(Writes::new()) }
    }

    /// Passes a read or a write on. Mapped pages get the bytes of the programs' writes that are under way, and other
    /// writes wait for room.
    pub(super) fn call(self: &Arc<Self>, who: Who, mut call: Call, done: OnDone) {
        let Call::Write { ino, at, data, mapped, .. } = &mut call else {
            if let Call::Read { ino, pages: true, .. } = call {
                self.writes().note_read(ino);
            }
            return self.refresher.call(who, call, done);
        };
        let Some(room) = self.room.take(if *mapped { 0 } else { data.len() }) else {
            return done(Err(Errno::EIO), Kept::default());
        };
        let mut writes = self.writes();
        let key = writes.begin(*ino, *at, data, *mapped);
        self.pass_on(writes, (key, who, call, self.clone().end_with(key, room, done)));
    }

    fn pass_on(&self, mut writes: MutexGuard<'_, Writes<Waiting>>, write: Waiting) {
        if let Some((_, who, call, done)) = writes.unless_after_pages(write.0, write) {
            drop(writes);
            self.refresher.call(who, call, done);
        }
    }

    /// Returns the function for the end of a write, which calls `done` when the kernel has no older page.
    fn end_with(self: Arc<Self>, key: Key, room: Permit, done: OnDone) -> OnDone {
        Box::new(move |outcome, kept| {
            drop(room);
            let offset = if let Ok(Done::Written { offset, .. }) = &outcome { Some(*offset) } else { None };
            let keeps_pages = self.caller.keeps_pages(key.0);
            let ended = self.writes().end(key, offset, keeps_pages);
            match ended {
                Ended::Frees(waiting) => {
                    done(outcome, kept);
                    waiting.into_iter().for_each(|write| self.pass_on(self.writes(), write));
                }
                Ended::Outdates(part) => hold(move |may_wait| {
                    if may_wait {
                        self.caller.write_back(key.0, part);
                    }
                    self.writes().under_way.remove(&key);
                    done(outcome, kept);
                }),
            }
        })
    }

    fn writes(&self) -> MutexGuard<'_, Writes<Waiting>> {
        unpoisoned(self.writes.lock())
    }
}

/// A write's file, and its number in the order of arrival.
type Key = (Ino, u64);

fn of_file(ino: Ino) -> RangeInclusive<Key> {
    (ino, 0)..=(ino, u64::MAX)
}

/// The writes that have no reply yet. `W` is one that waits.
struct Writes<W> {
    under_way: BTreeMap<Key, Write<W>>,
    arrived: u64,
}

struct Write<W> {
    /// The position, which an append has only at its end.
    offset: Option<u64>,
    data: Bytes,
    is_mapped: bool,
    /// Whether the kernel has read pages of the file meanwhile.
    is_beside_read: bool,
    /// For mapped pages: the later writes to their bytes.
    waiting: Vec<W>,
}

#[derive(Debug, PartialEq)]
enum Ended<W> {
    /// The write is over, and these may go on.
    Frees(Vec<W>),
    /// The write stays under way until the kernel has dropped this part.
    Outdates(Part),
}

impl<W> Write<W> {
    fn part(&self) -> Option<Part> {
        self.offset.map(|offset| (offset, offset + self.data.len() as u64))
    }

    fn overlap(&self, (from, to): Part) -> Option<Part> {
        self.part().map(|(start, end)| (start.max(from), end.min(to))).filter(|(from, to)| from < to)
    }
}

impl<W> Writes<W> {
    fn new() -> Writes<W> {
        Writes { under_way: BTreeMap::new(), arrived: 0 }
    }

    /// Notes a write. The `data` of mapped pages get the bytes of the programs' writes.
    fn begin(&mut self, ino: Ino, at: WriteAt, data: &mut Bytes, is_mapped: bool) -> Key {
        let offset = if let WriteAt::Offset(offset) = at { Some(offset) } else { None };
        if let Some(offset) = offset.filter(|_| is_mapped) {
            self.update(ino, offset, data);
        }
        self.arrived += 1;
        let write = Write { offset, data: data.clone(), is_mapped, is_beside_read: false, waiting: Vec::new() };
        self.under_way.insert((ino, self.arrived), write);
        (ino, self.arrived)
    }

    fn update(&self, ino: Ino, offset: u64, pages: &mut Bytes) {
        let part = (offset, offset + pages.len() as u64);
        for write in self.under_way.range(of_file(ino)).map(|(_, write)| write).filter(|write| !write.is_mapped) {
            let Some((start, (from, to))) = write.offset.zip(write.overlap(part)) else { continue };
            let within = |base: u64| (from - base) as usize..(to - base) as usize;
            let mut updated = Vec::from(std::mem::take(pages));
            updated[within(offset)].copy_from_slice(&write.data[within(start)]);
            *pages = updated.into();
        }
    }

    fn note_read(&mut self, ino: Ino) {
        self.under_way.range_mut(of_file(ino)).for_each(|(_, write)| write.is_beside_read = true);
    }

    /// Returns a write, or keeps it if it could overtake earlier mapped pages with the same bytes.
    fn unless_after_pages(&mut self, key: Key, write: W) -> Option<W> {
        let part = self.under_way.get(&key).filter(|write| !write.is_mapped).and_then(Write::part);
        let mut earlier = self.under_way.range_mut((key.0, 0)..key).map(|(_, earlier)| earlier);
        match part.and_then(|part| earlier.find(|earlier| earlier.is_mapped && earlier.overlap(part).is_some())) {
            Some(pages) => pages.waiting.push(write),
            None => return Some(write),
        }
        None
    }

    /// Notes that a write has taken effect at this offset, or has failed.
    fn end(&mut self, key: Key, offset: Option<u64>, keeps_pages: bool) -> Ended<W> {
        if let Some(write) = self.under_way.get_mut(&key)
            && !write.is_mapped
            && (write.is_beside_read || keeps_pages)
        {
            write.offset = offset;
            if let Some(part) = write.part() {
                return Ended::Outdates(part);
            }
        }
        Ended::Frees(self.under_way.remove(&key).map(|write| write.waiting).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Ino = Ino(2);

    fn write(writes: &mut Writes<u8>, at: WriteAt, text: &'static str) -> Key {
        writes.begin(FILE, at, &mut text.into(), false)
    }

    /// Sends eight mapped bytes. Returns their key, and the bytes that go on.
    fn pages(writes: &mut Writes<u8>, ino: Ino, offset: u64) -> (Key, Bytes) {
        let mut data = Bytes::from("........");
        (writes.begin(ino, WriteAt::Offset(offset), &mut data, true), data)
    }

    #[test]
    fn mapped_pages_get_the_bytes_of_the_writes_to_their_part_of_their_file() {
        let writes = &mut Writes::new();
        for (offset, text) in [(6, "abcd"), (9, "e"), (15, "fg"), (17, "h")] {
            write(writes, WriteAt::Offset(offset), text);
        }
        assert_eq!([0, 8, 24].map(|offset| pages(writes, FILE, offset).1), ["......ab", "ce.....f", "........"]);
        assert_eq!(pages(writes, Ino(3), 8).1, "........");
    }

    #[test]
    fn an_append_goes_into_mapped_pages_once_its_position_is_known() {
        let writes = &mut Writes::new();
        let append = write(writes, WriteAt::End, "ab");
        assert_eq!(pages(writes, FILE, 0).1, "........");
        assert_eq!(writes.end(append, Some(5), true), Ended::Outdates((5, 7)));
        assert_eq!(pages(writes, FILE, 0).1, ".....ab.");
    }

    #[test]
    fn a_write_waits_only_for_earlier_pages_with_its_bytes() {
        let writes = &mut Writes::new();
        let earlier = pages(writes, FILE, 0).0;
        let [inside, beside] = [7, 8].map(|offset| write(writes, WriteAt::Offset(offset), "a"));
        let later = pages(writes, FILE, 0).0;
        assert_eq!([inside, beside, later].map(|key| writes.unless_after_pages(key, 1)), [None, Some(1), Some(1)]);
        assert_eq!(writes.end(earlier, Some(0), true), Ended::Frees(vec![1]));
        assert_eq!(writes.unless_after_pages(inside, 1), Some(1));
    }

    #[test]
    fn a_write_needs_no_notice_without_kept_pages_and_without_a_read_beside_it() {
        let writes = &mut Writes::new();
        writes.note_read(FILE);
        let alone = write(writes, WriteAt::Offset(0), "a");
        assert_eq!(writes.end(alone, Some(0), false), Ended::Frees(vec![]));
        let [beside, failed] = [0, 1].map(|offset| write(writes, WriteAt::Offset(offset), "a"));
        writes.note_read(FILE);
        assert_eq!(writes.end(failed, None, true), Ended::Frees(vec![]));
        assert_eq!(writes.end(beside, Some(0), false), Ended::Outdates((0, 1)));
        assert_eq!(pages(writes, FILE, 0).1, "a.......");
    }
}
