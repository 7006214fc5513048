//! # The search for tokens that can go back
//!
//! The search goes through the objects in the order of their numbers, some in each tick. A node that holds more tokens is
//! less patient, so that there is room for those that its mounts need next:
//!
//! | tokens held | these go back |
//! |---|---|
//! | up to [`tokens_kept`](crate::node::Config::tokens_kept) | those without copies that were not used for 10 s |
//! | more | those without copies that were not used for 1 s |
//! | over 7/6 of that | those with copies too, after a recall, except for directories whose names have copies |
//!
//! The node does not see which copies its mounts use, so it may recall those of a busy file.
//!
//! Invariant: a token goes back only if no mount here has a copy of its object.

use super::Tokens;
use crate::limits::SWEPT_AT_ONCE;
use crate::node::gate::copies::Copies;
use crate::types::Ino;

/// A token counts as used for this long, and for less on a crowded node.
const IDLE_US: u64 = 10_000_000;
const CROWDED_IDLE_US: u64 = 1_000_000;
/// The pause after each round through all objects. A crowded node does not pause.
const PAUSE_US: u64 = 1_000_000;

impl Tokens {
    /// Lets go of unused tokens. Returns the files whose copies have to be recalled.
    pub(in crate::node::gate) fn sweep(&mut self, copies: &Copies, kept: usize, stamp: u64, now: u64) -> Vec<Ino> {
        self.forget_quiet(now);
        self.let_go_of_recalled(copies, stamp, now);
        if now < self.sweep.ended + PAUSE_US && self.staying() <= kept {
            return Vec::new();
        }
        let known = Vec::from_iter(self.vertex.known_from(self.sweep.from).take(SWEPT_AT_ONCE));
        let (mut to_recall, mut work) = (Vec::new(), 0);
        for &(ino, held) in &known {
            let idle = if self.staying() > kept { CROWDED_IDLE_US } else { IDLE_US };
            if held.is_none() {
                self.vertex.tidy(ino);
            } else if self.was_used(ino, idle, now) {
                continue;
            } else if !copies.are_given(ino) {
                self.let_go(ino, stamp);
                self.vertex.tidy(ino);
            } else if self.staying() > kept + kept / 6 && work < SWEPT_AT_ONCE && self.may_recall(ino, copies) {
                work += copies.count_mounts_with(ino);
                to_recall.extend(self.sweep.recalled.insert(ino).then_some(ino));
            }
        }
        match known.last() {
            Some((last, _)) if known.len() == SWEPT_AT_ONCE => self.sweep.from = Ino(last.0 + 1),
            _ => (self.sweep.ended, self.sweep.from) = (now, Ino(0)),
        }
        to_recall
    }

    /// Lets go of the tokens whose copies have come back. A file that is used again stays.
    fn let_go_of_recalled(&mut self, copies: &Copies, stamp: u64, now: u64) {
        for ino in std::mem::take(&mut self.sweep.recalled) {
            if !self.holds(ino) || self.was_used(ino, CROWDED_IDLE_US, now) {
                continue;
            } else if copies.are_given(ino) {
                self.sweep.recalled.insert(ino);
            } else {
                self.let_go(ino, stamp);
                self.vertex.tidy(ino);
            }
        }
    }

    /// Whether the copies of an object may be recalled now. A directory whose names have copies stays, because paths lead through it.
    fn may_recall(&self, ino: Ino, copies: &Copies) -> bool {
        self.sweep.recalled.len() < SWEPT_AT_ONCE && !copies.are_names_given(ino)
    }

    fn was_used(&self, ino: Ino, within: u64, now: u64) -> bool {
        self.used.get(&ino).is_some_and(|at| now < at + within)
    }

    /// Returns the number of tokens that are held, and not about to go.
    fn staying(&self) -> usize {
        self.used.len().saturating_sub(self.sweep.recalled.len())
    }
}
