//! # Turns: the order in which commands are proposed
//!
//! Admitted commands wait here until the log has room for them. A mount may send many at once, and the log takes one
//! entry after the other. If commands were taken in the order in which they came, all mounts would wait for the one
//! that sends most. So each session has its own line, and the lines take turns:
//!
//! ```text
//!   own     Form, Members, Replicated, Reap ...  --first-->+
//!   s1      a b c d e f g ...                --turn--->+--> take() --> one entry of the log
//!   s2      x                                --turn--->+
//! ```
//! This helps only if commands wait here, and not in the log: see [`Ahead`].
//!
//! Invariants:
//! * a session's commands stay in their order, and its end or a revocation keeps its place among them;
//! * a mount that repeats its greeting or its goodbye cannot make a line grow without bound;
//! * a session whose line is not empty is in `order` exactly once;
//! * a turn takes [`TURN_BYTES`] at most, or one command. So a new command waits for one turn of each other session.

use crate::limits::{AHEAD_BYTES_MAX, AHEAD_COMMANDS_MAX, BATCH_BYTES_MAX, BATCH_COMMANDS_MAX, TURN_BYTES};
use crate::protocol::Item;
use crate::types::SessionId;
use std::collections::{BTreeMap, VecDeque};

/// The most requests for a session of one guest or user that wait. A node repeats a request that was dropped.
const OPENINGS_MAX: usize = 32;

/// Everything that waits to be proposed.
#[derive(Default)]
pub(super) struct Turns {
    /// The cluster's own items.
    own: VecDeque<Item>,
    lines: BTreeMap<SessionId, VecDeque<Item>>,
    /// The sessions in the order of their turns.
    order: VecDeque<SessionId>,
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.own.is_empty() && self.lines.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.own.len() + self.lines.values().map(VecDeque::len).sum::<usize>()
    }

    /// Whether any of the cluster's own items wait. If so, further ones can be put off until those are done.
    pub(super) fn own_waits(&self) -> bool {
        !self.own.is_empty()
    }

    pub(super) fn push(&mut self, item: Item) {
        match &item {
            Item::Command { command, .. } => {
                let session = command.session;
                let line = self.lines.entry(session).or_default();
                if line.is_empty() {
                    self.order.push_back(session);
                }
                line.push_back(item);
            }
            Item::EndSession(session) if self.line_of(*session).contains(&item) => {}
            Item::EndSession(session) | Item::RevokeSome { session, .. } => self.line_of(*session).push_back(item),
            Item::OpenSessionOf { who, .. } => {
                let is_theirs = |queued: &&Item| matches!(queued, Item::OpenSessionOf { who: of, .. } if of == who);
                if self.own.iter().filter(is_theirs).count() < OPENINGS_MAX {
                    self.own.push_back(item);
                }
            }
            _ => self.own.push_back(item),
        }
    }

    /// Returns the line in which an item about a session comes after all its commands.
    fn line_of(&mut self, session: SessionId) -> &mut VecDeque<Item> {
        self.lines.get_mut(&session).unwrap_or(&mut self.own)
    }

    /// Takes as many items as go into one entry.
    pub(super) fn take(&mut self) -> Vec<Item> {
        let mut entry = Entry::default();
        entry.take_from(&mut self.own, BATCH_BYTES_MAX);
        while !entry.is_full()
            && let Some(session) = self.order.pop_front()
        {
            let Some(line) = self.lines.get_mut(&session) else { continue };
            entry.take_from(line, TURN_BYTES);
            if line.is_empty() {
                self.lines.remove(&session);
            } else {
                self.order.push_back(session);
            }
        }
        entry.items
    }

    /// Takes everything that waits. Each session's commands stay in their order.
    pub(super) fn take_all(&mut self) -> Vec<Item> {
        let Turns { own, lines, .. } = std::mem::take(self);
        own.into_iter().chain(lines.into_values().flatten()).collect()
    }
}

#[derive(Default)]
struct Entry {
    items: Vec<Item>,
    bytes: usize,
}

impl Entry {
    fn is_full(&self) -> bool {
        self.items.len() >= BATCH_COMMANDS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// Takes the first item of the line, and further ones up to `most` bytes in all. The entry may exceed its bound by
    /// one command.
    fn take_from(&mut self, line: &mut VecDeque<Item>, most: usize) {
        let mut taken = 0;
        while !self.is_full()
            && let Some(weight) = line.front().map(weight_of)
            && (taken == 0 || taken + weight <= most)
        {
            taken += weight;
            self.bytes += weight;
            self.items.extend(line.pop_front());
        }
    }
}

fn weight_of(item: &Item) -> usize {
    match item {
        Item::Command { command, .. } => command.weight(),
        Item::RevokeSome { inos, .. } => 128 + 16 * inos.len(),
        _ => 128,
    }
}

/// Entries that a leader has proposed and that are not known to be committed. All commands share the log, so this part
/// of it is kept short. While it is full, commands wait in their [`Turns`], and so do their senders.
#[derive(Default)]
pub(super) struct Ahead(VecDeque<Proposed>);

struct Proposed {
    index: u64,
    bytes: usize,
    commands: usize,
}

impl Ahead {
    pub(super) fn proposed(&mut self, index: u64, items: &[Item]) {
        let bytes = items.iter().map(weight_of).sum();
        self.0.push_back(Proposed { index, bytes, commands: items.len() });
    }

    /// Whether there is room for another entry. `committed` is the last committed one.
    pub(super) fn has_room(&mut self, committed: u64) -> bool {
        while self.0.front().is_some_and(|first| first.index <= committed) {
            self.0.pop_front();
        }
        let (bytes, commands) = self.0.iter().fold((0, 0), |(b, c), next| (b + next.bytes, c + next.commands));
        bytes < AHEAD_BYTES_MAX && commands < AHEAD_COMMANDS_MAX
    }
}
