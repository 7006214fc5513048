//! # The extended attributes of neighbours
//!
//! `cp -a`, `rsync -X` and newer versions of `ls -l` ask the same questions about the extended attributes of each file,
//! and a listing brings none of them. If one question goes to the node for two files of a [`GROUP`], the mount asks it
//! for all known others. These guesses go out before the program's question, so their answers are here with its answer.
//!
//! Invariants:
//! * a pattern has each question guessed once for a file, even if the guesses bring no copies;
//! * at most [`UNDER_WAY_MAX`] guesses are unanswered.

use crate::limits::PATTERN_US;
use crate::meta::ops::{GetXattr, ListXattr};
use crate::meta::{Answer, Query};
use crate::mount::copies::Copies;
use crate::session::Reply;
use crate::types::Ino;
use std::collections::VecDeque;

/// The number of inodes in a group.
const GROUP: u64 = u32::BITS as u64;
/// The longest answer that is worth guessing.
const SHORT_MAX: usize = 4_096;
const PATTERNS_MAX: usize = 128;
const UNDER_WAY_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct Xattrs {
    patterns: VecDeque<Pattern>,
    under_way: usize,
}

struct Pattern {
    /// The question, as it would be for the first number of the group.
    query: Query,
    /// One bit for each file of the group that the question was asked or guessed for.
    asked: u32,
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
        let bit = |ino: Ino| 1 << (ino.0 % GROUP);
        let has_room = self.under_way + GROUP as usize <= UNDER_WAY_MAX && copies.have_room_for_guess();
        let Pattern { asked, until, .. } = self.pattern(about(group), now);
        (*asked, *until) = (*asked | bit(ino), now + PATTERN_US);
        if *asked == bit(ino) || !has_room {
            return Vec::new();
        }
        let mut guesses = Vec::new();
        for (other, _) in copies.cache.inodes(group..Ino(group.0.saturating_add(GROUP))) {
            if *asked & bit(other) == 0 {
                *asked |= bit(other);
                guesses.extend(Some(about(other)).filter(|guess| !copies.have_answer(guess)));
            }
        }
        self.under_way += guesses.len();
        guesses
    }

    /// Notes the node's answer. A long one ends all patterns, because a group of them would hold up all other answers.
    pub(super) fn answered(&mut self, reply: &Reply, was_guess: bool) {
        self.under_way -= usize::from(was_guess);
        if matches!(reply, Reply::Done(Answer::Xattr(bytes) | Answer::XattrNames(bytes)) if bytes.len() > SHORT_MAX) {
            self.patterns.clear();
        }
    }

    /// Returns the pattern of a question, which may be a new one.
    fn pattern(&mut self, query: Query, now: u64) -> &mut Pattern {
        self.patterns.retain(|pattern| now < pattern.until);
        let at = self.patterns.iter().position(|pattern| pattern.query == query);
        if at.is_none() {
            self.patterns.push_front(Pattern { query, asked: 0, until: now });
            self.patterns.truncate(PATTERNS_MAX);
        }
        &mut self.patterns[at.unwrap_or(0)]
    }
}
