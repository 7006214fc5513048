//! # Lookups of objects that may still be in their maker's journal
//!
//! A file handle names an object by its number, so the lookup meets no delegated directory. If that number is reserved
//! and the state has no such object, the lookup waits for one. The leader recalls nothing: the maker sends its journal
//! anyway, and may never have used the number.
//!
//! Invariants:
//! * a lookup waits here for [`PATIENCE_US`] at most;
//! * it fails only by the latest state. If the node loses its lease, the lookup begins anew.

use super::Here;
use super::questions::{Question, WAITING_MAX};
use crate::meta::{Key, Store};

/// A journal is usually applied within a tenth of this time.
const PATIENCE_US: u64 = 2_000_000;

/// The lookups, each with the end of its wait.
#[derive(Default)]
pub(super) struct Reserved(Vec<(Question, u64)>);

impl Reserved {
    pub(super) fn wait(&mut self, question: Question, now: u64) {
        if self.0.len() < WAITING_MAX {
            self.0.push((question, now + PATIENCE_US));
        }
    }

    /// Returns the lookups that are to be tried again, and those that have waited in vain.
    pub(super) fn tick(&mut self, here: &Here) -> (Vec<Question>, Vec<Question>) {
        let again = self.0.extract_if(.., |(question, _)| !here.may_read() || !lacks_subject(question, here));
        let again = again.map(|(question, _)| question).collect();
        let missing = self.0.extract_if(.., |(_, until)| here.mono() >= *until);
        (again, missing.map(|(question, _)| question).collect())
    }
}

/// Whether the state lacks the object that a question names.
fn lacks_subject(question: &Question, here: &Here) -> bool {
    question.query.subject().is_some_and(|ino| here.state.read().get(&Key::Inode(ino)) == Ok(None))
}
