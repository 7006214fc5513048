//! Checks that every call gets its turn while other programs keep running.

use super::history::{History, Record};

/// Checks that no call of a run without faults has taken longer than `limit`.
pub fn turns(history: &History, limit: u64) -> Result<(), String> {
    let took = |record: &&Record| record.ended - record.began;
    match history.records.iter().max_by_key(took).filter(|longest| took(longest) > limit) {
        Some(record) => Err(format!("a call does not get its turn: {record}")),
        None => Ok(()),
    }
}
