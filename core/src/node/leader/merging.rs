//! # Merging: small writes leave the state
//!
//! Small writes lie inline in the state, on every node. The leader has those that lie next to each other stored as
//! slices, which three nodes keep.
//!
//! ```text
//!   apply: inline bytes in a file  --noted-->  the file was quiet for a while, or much was written
//!                                                  |
//!   Output::Merge (this range, into this slice) <--+          the leader's shell looks, stores the slice
//!   Input::Looked --> Own(Merge) into the log --> every node: the same bytes still? then they are the slice's
//!                                                             else nothing, and the slice goes
//! ```
//!
//! * A leader searches all files once, after it has led for a while. Later it searches only where it saw inline bytes
//!   being written. If there are more such files than it can remember, it searches all files again.
//! * Only one order is under way at a time. After each, the leader rests for as long as the order took, because
//!   programs come first. While much waits for the state store, or to be proposed, the leader gives no order.
//! * Inline bytes are on all nodes, and merged ones on three, never on fewer. If not enough nodes are there, the bytes
//!   stay inline.
//! * Whether a merge takes effect is decided when it is applied ([`Merge`]). A merge changes nothing that anybody
//!   reads, so no copy is recalled and no token moves.
//!
//! **The numbers of merged slices.** A merged slice belongs to no session. Its number consists of the term of the
//! leader that ordered it, and that leader's count. A leader proposes the merges of its term one after the other, in
//! the order of their slices. So a merged slice without references is garbage once a later merge was applied, or any
//! entry of a later term: its own merge came before that, or never will
//! ([`Reader::garbage`](crate::view::Reader::garbage)). If its merge was refused, the slice is dropped at once.

use crate::meta::FilePosition;
use crate::meta::ops::Merge;
use crate::node::here::Here;
use crate::node::state::STORE_AT;
use crate::types::{Ino, SliceId};
use crate::upkeep::{MergeOrder, MergeRule, Merged, merged_slice};
use std::collections::{BTreeMap, VecDeque};

/// A file that is still written to is merged once its inline bytes would fill this many slices of the largest size.
const MUCH: u64 = 4;
/// The most files that are remembered.
const NOTED_MAX: usize = 4_096;
/// After a slice could not be stored, no order is given for this long. The time doubles with each further failure in a
/// row, up to `AGAIN_TWICE` times.
const AGAIN_US: u64 = 5_000_000;
const AGAIN_TWICE: u32 = 6;
/// An order without an answer for this long counts as lost.
const ANSWERED_US: u64 = 120_000_000;
/// In a file that is still written to, at least one byte in `DENSE` of the range must have been written. Otherwise a
/// search for runs would be in vain.
const DENSE: u64 = 4;

#[derive(Default)]
pub(super) struct Merging {
    noted: BTreeMap<Ino, Noted>,
    /// The remaining ranges of files that were searched in part.
    rests: VecDeque<(FilePosition, FilePosition)>,
    /// Whether remaining ranges come before new files in the next choice. The two alternate.
    rests_first: bool,
    /// The last new file that was chosen.
    last: Ino,
    walk: Option<Walk>,
    order: Option<Order>,
    orders: u64,
    /// No order is given before this time.
    pause_until: u64,
    /// How many times in a row a slice could not be stored.
    failures: u32,
    rule: MergeRule,
}

/// The search through all files.
struct Walk {
    at: FilePosition,
    /// The search continues at this time at the earliest.
    from: u64,
    /// The search has to be repeated, because some writes were not noted meanwhile.
    again: bool,
}

/// The range of a file in which inline bytes were written, how many, and when last.
struct Noted {
    from: u64,
    to: u64,
    bytes: u64,
    at: u64,
}

/// The order that is under way.
struct Order {
    slice: SliceId,
    from: FilePosition,
    to: FilePosition,
    since: u64,
    walks: bool,
}

impl Walk {
    fn begins(from: u64) -> Walk {
        Walk { at: FilePosition::FIRST, from, again: false }
    }
}

impl Merging {
    pub(super) fn new(rule: MergeRule, now: u64) -> Merging {
        let walk = Some(Walk::begins(now + rule.led_us()));
        Merging { walk, rule, ..Merging::default() }
    }

    fn note(&mut self, ino: Ino, start: u64, end: u64, now: u64) {
        if self.noted.len() >= NOTED_MAX && !self.noted.contains_key(&ino) {
            match &mut self.walk {
                Some(walk) => walk.again |= walk.at > FilePosition::FIRST,
                None => self.walk = Some(Walk::begins(now + self.rule.led_us())),
            }
            return;
        }
        let noted = self.noted.entry(ino).or_insert(Noted { from: start, to: end, bytes: 0, at: now });
        noted.from = noted.from.min(start);
        noted.to = noted.to.max(end);
        noted.bytes += end - start;
        noted.at = now;
    }

    /// Returns the range to search next, and whether it belongs to the search through all files.
    fn next(&mut self, now: u64) -> Option<(FilePosition, FilePosition, bool)> {
        self.rests_first = !self.rests_first;
        if self.rests_first
            && let Some((from, to)) = self.rests.pop_front()
        {
            return Some((from, to, false));
        }
        if let Some(ino) = self.due(now)
            && let Some((from, to)) = self.begin(ino, now)
        {
            self.last = ino;
            return Some((from, to, false));
        }
        if let Some((from, to)) = self.rests.pop_front() {
            return Some((from, to, false));
        }
        let walk = self.walk.as_ref().filter(|walk| now >= walk.from)?;
        Some((walk.at, FilePosition::LAST, true))
    }

    fn is_quiet(&self, noted: &Noted, now: u64) -> bool {
        now >= noted.at + self.rule.quiet_us
    }

    /// Returns the file that is due next.
    fn due(&self, now: u64) -> Option<Ino> {
        let is_much =
            |noted: &Noted| noted.bytes >= MUCH * self.rule.sizes.most && noted.bytes * DENSE >= noted.to - noted.from;
        let is_due = |(_, noted): &(&Ino, &Noted)| self.is_quiet(noted, now) || is_much(noted);
        let (before, after) = (self.noted.range(..=self.last), self.noted.range(Ino(self.last.0 + 1)..));
        after.chain(before).find(is_due).map(|(ino, _)| *ino)
    }

    /// Returns the range of this file that has to be searched now.
    fn begin(&mut self, ino: Ino, now: u64) -> Option<(FilePosition, FilePosition)> {
        let sizes = self.rule.sizes;
        let is_quiet = self.is_quiet(self.noted.get(&ino)?, now);
        let noted = self.noted.get_mut(&ino)?;
        // Bytes that were too few for a slice the last time may be enough together with these.
        let from = FilePosition { ino, offset: noted.from.saturating_sub(sizes.least) };
        let mut to = noted.to;
        if is_quiet {
            self.noted.remove(&ino);
        } else {
            // The end of the range is left out, because it is probably still being written.
            to = noted.to.saturating_sub(sizes.most).max(noted.from);
            (noted.from, noted.bytes) = (to, 0);
        }
        Some((from, FilePosition { ino, offset: to.saturating_add(1) }))
    }

    /// Handles the end of an order. `next`: the position from which the rest of its range has to be searched, if there
    /// is a rest.
    fn goes_on(&mut self, order: &Order, next: Option<FilePosition>, now: u64) {
        match (next, &mut self.walk) {
            (next, _) if !order.walks => self.rests.extend(next.map(|at| (at, order.to))),
            (Some(at), Some(walk)) => walk.at = at,
            (None, Some(Walk { again: true, .. })) => self.walk = Some(Walk::begins(now + self.rule.led_us())),
            (None, _) => self.walk = None,
            (Some(_), None) => {}
        }
    }

    /// Notes inline bytes that were written to a file, because they may be merged later. Files that are shorter than
    /// the smallest merged slice stay as they are.
    pub(super) fn note_inline(&mut self, ino: Ino, start: u64, end: u64, now: u64) {
        if end >= self.rule.sizes.least {
            self.note(ino, start, end, now);
        }
    }

    /// Notes the bytes of a merge that was refused or not proposed.
    pub(super) fn note_again(&mut self, merge: &Merge, now: u64) {
        self.note(merge.ino, merge.offset, merge.offset + u64::from(merge.slice.len), now);
    }

    /// Returns the next order to the shell, if one is due. `is_busy`: much else waits for the log or the state store.
    pub(super) fn tick(&mut self, is_busy: bool, here: &Here) -> Option<MergeOrder> {
        let now = here.mono();
        if let Some(lost) = self.order.take_if(|order| now >= order.since + ANSWERED_US) {
            self.goes_on(&lost, Some(lost.from), now);
        }
        if self.order.is_some() || now < self.pause_until || !here.is_settled() {
            return None;
        }
        if is_busy || here.state.read().waiting() > STORE_AT {
            return None;
        }
        let (from, to, walks) = self.next(now)?;
        self.orders += 1;
        let slice = merged_slice(here.consensus.term(), self.orders);
        self.order = Some(Order { slice, from, to, since: now, walks });
        Some(MergeOrder { slice, from, to, sizes: self.rule.sizes, algorithm: here.state.merges_by() })
    }

    /// Handles the outcome of an order, unless the order is from an earlier leadership. Returns the merge to propose.
    pub(super) fn looked(&mut self, slice: SliceId, merged: Merged, now: u64) -> Option<Merge> {
        let order = self.order.take_if(|order| order.slice == slice)?;
        self.pause_until = now + (now - order.since);
        let (merge, next) = match merged {
            Merged::Looked { merge, next } => {
                if merge.is_some() {
                    self.failures = 0;
                }
                (merge, next)
            }
            Merged::Failed => {
                self.pause_until = now + (AGAIN_US << self.failures.min(AGAIN_TWICE));
                self.failures += 1;
                (None, Some(order.from))
            }
        };
        self.goes_on(&order, next, now);
        merge
    }
}
