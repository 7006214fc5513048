//! The search for small writes that can be merged into a slice, and the numbers of merged slices. The leader decides
//! when and where to search.

use crate::limits::EXTENTS_AT_ONCE;
use crate::meta::digest::Algorithm;
use crate::meta::ops::{Merge, SliceRef};
use crate::meta::{Fault, FilePosition, Gather, Gathered, InlineRun, RunSizes};
use crate::types::{NodeId, SessionId, SliceId};
use crate::view::Reader;

/// The time, in multiples of `quiet_us`, for which a leader must have led before it searches all files.
const LED: u64 = 6;
/// The most steps of the search for one order. So many steps cover some thousand extents.
const STEPS: usize = 64;

/// The rule that says which small writes are merged.
#[derive(Clone, Copy, Debug)]
pub struct MergeRule {
    pub sizes: RunSizes,
    /// The time without writes after which a file counts as quiet.
    pub quiet_us: u64,
}

impl Default for MergeRule {
    /// Returns the usual rule. The shortest runs are as long as the largest inline write. The longest runs consist of
    /// some hundred extents, and an entry that replaces so many is applied in a few milliseconds.
    fn default() -> MergeRule {
        MergeRule { sizes: RunSizes { least: 64 << 10, most: 1 << 20, extents: EXTENTS_AT_ONCE }, quiet_us: 5_000_000 }
    }
}

impl MergeRule {
    pub(crate) fn led_us(self) -> u64 {
        LED * self.quiet_us
    }
}

/// An order to the shell: look for a run of small writes between these positions ([`Reader::look_for_run`]), store it
/// as this slice if there is one, and answer with `Input::Looked`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeOrder {
    pub slice: SliceId,
    pub from: FilePosition,
    pub to: FilePosition,
    pub(crate) sizes: RunSizes,
    /// If a newer version brings another algorithm meanwhile, the merge is refused and ordered again.
    pub(crate) algorithm: Algorithm,
}

impl MergeOrder {
    /// Returns the command for a run that these nodes have stored.
    pub fn merge(&self, run: &InlineRun, nodes: Vec<NodeId>) -> Merge {
        run.merge(SliceRef { id: self.slice, len: run.bytes.len() as u32, nodes }, self.algorithm)
    }
}

/// The run that was found for an order, if any, and the position from which there may be more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Looked {
    pub run: Option<InlineRun>,
    pub next: Option<FilePosition>,
}

/// The outcome of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Merged {
    /// The search has ended. `merge` is the run that was found and stored, if any; there may be more from `next` on.
    Looked { merge: Option<Merge>, next: Option<FilePosition> },
    /// The run could not be stored, or the search failed.
    Failed,
}

/// Returns the id of the slice for an order of this term's leader.
pub(crate) fn merged_slice(term: u64, order: u64) -> SliceId {
    SliceId { session: SessionId::CLUSTER, number: term << 32 | order }
}

/// Returns whether it is certain that a merged slice's merge was applied or never will be. `applied_term` is the term
/// of the last applied entry, and `merged` the number of the last slice whose merge was applied. Returns `None` for a
/// slice that belongs to a session.
pub(super) fn is_decided(id: SliceId, applied_term: u64, merged: u64) -> Option<bool> {
    let is_decided = || id.number >> 32 < applied_term || id.number <= merged;
    (id.session == SessionId::CLUSTER).then(is_decided)
}

impl Reader {
    /// Looks for the first run of small writes in an order's range.
    pub fn look_for_run(&self, order: &MergeOrder) -> Result<Looked, Fault> {
        let mut gather = Gather::new(order.sizes, order.from, order.to);
        for _ in 0..STEPS {
            match self.with_state(|state| gather.step(state))? {
                Gathered::Run(run) => return Ok(Looked { run: Some(run), next: gather.rest() }),
                Gathered::More => {}
                Gathered::End => return Ok(Looked { run: None, next: None }),
            }
        }
        Ok(Looked { run: None, next: gather.rest() })
    }
}
