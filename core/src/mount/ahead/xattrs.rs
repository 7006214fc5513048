//! # The extended attributes of neighbours
//!
//! `cp -a`, `rsync -X` and newer versions of `ls -l` ask the same questions about the extended attributes of each file,
//! and a listing brings none of them. If one question goes to the node for two files of a [`GROUP`], the mount asks it
//! for all others too. These guesses go out before the program's question, so their answers are here with its answer.
//!
//! Invariant: a pattern has each question guessed once for a group, even if the guesses bring no copies.

use crate::meta::Query;
use crate::meta::ops::{GetXattr, ListXattr};
use crate::mount::copies::Copies;
use crate::types::Ino;
use std::collections::VecDeque;

/// The number of inodes in a group.
const GROUP: u64 = 32;
/// The longest answer that is worth guessing.
const SHORT_MAX: usize = 4_096;
/// The most patterns, and the pause that ends one.
const PATTERNS_MAX: usize = 128;
const PATTERN_US: u64 = 1_000_000;

#[derive(Default)]
pub(crate) struct Xattrs(VecDeque<Pattern>);

struct Pattern {
    /// The question, as it would be for the first number of the group.
    query: Query,
    /// The file that the program has asked about, until the others are guessed.
    first: Option<Ino>,
    until: u64,
}

impl Xattrs {
    /// Notes that a program's question goes to the node, and returns the guesses.
    pub(crate) fn missed(&mut self, query: &Query, copies: &Copies, now: u64) -> Vec<Query> {
        let (ino, name) = match query {
            Query::GetXattr(get) => (get.ino, Some(&get.name)),
            Query::ListXattr(list) => (list.ino, None),
            _ => return Vec::new(),
        };
        let about = |ino| name.cloned().map_or(ListXattr { ino }.into(), |name| GetXattr { ino, name }.into());
        let group = Ino(ino.0 - ino.0 % GROUP);
        let new = Pattern { query: about(group), first: Some(ino), until: now + PATTERN_US };
        if !self.is_second(new, now) || !copies.have_room_for_guess() {
            return Vec::new();
        }
        let others = copies.cache.inodes(group..Ino(group.0.saturating_add(GROUP))).filter(|(other, _)| *other != ino);
        others.map(|(other, _)| about(other)).filter(|guess| !copies.have_answer(guess)).collect()
    }

    /// Notes the node's answer. A long one ends all patterns, because a group of them would hold up all other answers.
    pub(super) fn answered(&mut self, bytes: &[u8]) {
        if bytes.len() > SHORT_MAX {
            self.0.clear();
        }
    }

    fn is_second(&mut self, new: Pattern, now: u64) -> bool {
        self.0.retain(|pattern| now < pattern.until);
        let Some(pattern) = self.0.iter_mut().find(|pattern| pattern.query == new.query) else {
            self.0.push_front(new);
            self.0.truncate(PATTERNS_MAX);
            return false;
        };
        pattern.until = new.until;
        pattern.first.take_if(|first| Some(*first) != new.first).is_some()
    }
}
