//! Checks that every call gets its turn while other programs keep running.
//!
//! A call that keeps losing a race still wins by chance, and often in time. So refusals are counted too.

use super::history::{History, Record};
use baton_core::meta::Answer;
use baton_core::session::Reply;
use std::collections::{BTreeMap, BTreeSet};

/// The longest time that a call may take, and the most refusals that it may get.
const TURN_US: u64 = 8_000_000;
const REFUSALS_MAX: usize = 4;

#[derive(Default)]
pub(crate) struct Turns {
    /// The numbers of each mount's commands that were refused since one of its calls has ended.
    refused: BTreeMap<usize, BTreeSet<u64>>,
    /// The most such commands so far, and the entry of the call that ended after them.
    most: (usize, usize),
}

impl Turns {
    pub(crate) fn replied(&mut self, mount: usize, replies: &[(u64, Reply)]) {
        let refusals = replies.iter().filter(|(_, reply)| matches!(reply, Reply::Done(Answer::Delegated(_))));
        self.refused.entry(mount).or_default().extend(refusals.map(|(number, _)| number));
    }

    pub(crate) fn call_ended(&mut self, mount: usize, entry: usize) {
        self.most = self.most.max((self.refused.remove(&mount).unwrap_or_default().len(), entry));
    }

    /// Checks a run without faults, in which each mount has this many processes.
    pub(crate) fn check(&self, history: &History, processes: usize) -> Result<(), String> {
        let (refusals, entry) = self.most;
        if refusals > REFUSALS_MAX * processes {
            return Err(format!("a call gets its turn only after {refusals} refusals: {}", history.records[entry]));
        }
        let took = |record: &&Record| record.ended - record.began;
        match history.records.iter().max_by_key(took).filter(|longest| took(longest) > TURN_US) {
            Some(record) => Err(format!("a call does not get its turn: {record}")),
            None => Ok(()),
        }
    }
}
