//! # Reaping: unused extents are freed in small steps
//!
//! Removing a file, truncating it or punching a hole takes effect at once, however many extents the file had. The
//! extents themselves are freed here. The leader puts its own commands into the log: [`Reap`] for an orphan that no
//! program has open, and [`Settle`] for extents below a file's covers. Each frees as much as one operation may.
//!
//! All other commands wait for these in the log, and every node's state store has to keep up. So each tick queues only
//! commands that touch [`REAPED_KEYS`] keys together, and none before those of the last tick were applied. With a
//! backlog, a tick queues up to four times as much. That slows down programs that remove files faster than they are freed.

use crate::limits::{LOADED_KEYS, REAPED_KEYS, WAITING_CHANGES_MAX, WAITING_CHANGES_SOON};
use crate::meta::ops::{Reap, Settle};
use crate::meta::{Fault, Key, Op, Store, Value};
use crate::node::here::Here;
use crate::node::state::Waste;
use crate::types::Ino;
use std::collections::{BTreeMap, VecDeque};

/// About how many keys it takes to free an object, and each of its extents.
const KEYS_OF_OBJECT: usize = 12;
const KEYS_OF_EXTENT: usize = 4;
/// The least room that an attribute takes in its object's list: `user.a`, and a zero.
const XATTR_NAME_MIN: usize = 7;
/// For every `BACKLOG` objects that are due, a tick frees another [`REAPED_KEYS`], up to [`EXTRA_SHARES_MAX`] times.
const BACKLOG: usize = 8_192;
const EXTRA_SHARES_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Reaping {
    /// Everything that is due, and whether one command was not enough to free it.
    due: BTreeMap<(Ino, Waste), bool>,
    /// The last element of `due` that was chosen.
    last: Option<(Ino, Waste)>,
    /// The number of commands that were queued and not applied yet.
    under_way: usize,
    /// Parts of the state that a new leader has not searched yet.
    unread: VecDeque<(Key, Key)>,
}

impl Reaping {
    /// Begins a new leader's record. The leader has to search the state for orphans and covers.
    pub(super) fn new() -> Reaping {
        let orphans = (Key::Orphan(Ino(0)), Key::Orphan(Ino(u64::MAX)));
        let covers = (Key::Cover(Ino(0), 0), Key::Cover(Ino(u64::MAX), 0));
        Reaping { unread: VecDeque::from([orphans, covers]), ..Reaping::default() }
    }

    pub(super) fn is_due(&mut self, ino: Ino, waste: Waste) {
        self.due.entry((ino, waste)).or_default();
    }

    /// Returns the next element of `due` after the last one that was chosen, or the first again.
    fn next(&mut self) -> Option<((Ino, Waste), bool)> {
        let following = self.last.and_then(|last| self.due.range(last..).find(|(next, _)| **next != last));
        let (next, is_large) = following.or_else(|| self.due.first_key_value()).map(|(next, large)| (*next, *large))?;
        self.last = Some(next);
        Some((next, is_large))
    }

    /// Returns the commands for this tick.
    pub(super) fn tick(&mut self, here: &Here) -> Vec<Op> {
        let mut ops = Vec::new();
        if self.under_way > 0 || !here.is_settled() {
            return ops;
        }
        // If the state store lags, each tick still queues one command, so that the work comes to an end.
        let waiting = here.state.read().waiting();
        let usual = if waiting > WAITING_CHANGES_SOON { 1 } else { REAPED_KEYS };
        // A backlog is freed even then, but only up to half of the lag at which the leader stops proposing.
        let extra = if waiting > WAITING_CHANGES_MAX / 2 { 0 } else { EXTRA_SHARES_MAX.min(self.due.len() / BACKLOG) };
        let most = usual + extra * REAPED_KEYS;
        let mut keys = 0;
        while keys < most
            && let Some(((ino, waste), is_large)) = self.next()
        {
            keys += KEYS_OF_OBJECT + keys_of_xattrs(ino, here);
            keys += if is_large { KEYS_OF_EXTENT * here.state.extents_at_once() } else { keys_of_extents(ino, here) };
            if !is_large {
                self.due.remove(&(ino, waste));
            }
            self.under_way += 1;
            ops.push(match waste {
                Waste::Orphan => Op::from(Reap { ino }),
                Waste::Covered => Op::from(Settle { ino }),
            });
        }
        ops
    }

    /// Notes that one of these commands was applied, or could not be proposed.
    pub(super) fn was_freed(&mut self, ino: Ino, waste: Waste, is_unfinished: bool) {
        self.under_way = self.under_way.saturating_sub(1);
        if is_unfinished {
            self.due.insert((ino, waste), true);
        } else {
            self.due.remove(&(ino, waste));
        }
    }

    /// Searches the state's lists of orphans and covers for a new leader, some keys with each tick. Returns the
    /// orphans.
    pub(super) fn look_what_there_is(&mut self, here: &Here) -> Result<Vec<Ino>, Fault> {
        let mut orphans = Vec::new();
        let Some((from, to)) = self.unread.pop_front() else { return Ok(orphans) };
        let found = here.state.read().range(&from, &to, LOADED_KEYS)?;
        let mut next = None;
        for (key, _) in &found {
            match key {
                Key::Orphan(ino) => {
                    orphans.push(*ino);
                    next = Some(Key::Orphan(Ino(ino.0 + 1)));
                }
                Key::Cover(ino, _) => {
                    self.is_due(*ino, Waste::Covered);
                    next = Some(Key::Cover(Ino(ino.0 + 1), 0));
                }
                _ => {}
            }
        }
        if let Some(next) = next.filter(|_| found.len() == LOADED_KEYS) {
            self.unread.push_front((next, to));
        }
        Ok(orphans)
    }
}

/// Returns the keys that it takes to free a file's extents, as far as one command frees them.
fn keys_of_extents(ino: Ino, here: &Here) -> usize {
    let (from, to) = (Key::Extent(ino, 0), Key::Extent(Ino(ino.0 + 1), 0));
    let extents = here.state.read().range(&from, &to, here.state.extents_at_once()).unwrap_or_default();
    extents.iter().map(|(_, extent)| KEYS_OF_EXTENT + extent.extra_keys()).sum()
}

/// Returns the most keys that one command takes to free an object's extended attributes.
fn keys_of_xattrs(ino: Ino, here: &Here) -> usize {
    let Ok(Some(Value::Inode(inode))) = here.state.read().get(&Key::Inode(ino)) else { return 0 };
    (inode.xattr_names as usize / XATTR_NAME_MIN).min(here.state.extents_at_once())
}
