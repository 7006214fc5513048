//! Carries out the steps of one plan.
//!
//! Neither side is looked at during a pass. A step compares the thing that it removes with the state from which it was
//! planned: after a newer look, somebody's change would pass for the old thing.

use super::hands::{Done, Sides};
use super::location::{Outcome, Overtaken};
use super::plan::{Side, States, Step};
use super::report::Report;
use crate::interrupt;
use baton_fs_mount::tree::Why;
use std::io;

/// The maximum number of steps between two flushes of the journal.
const AT_ONCE: usize = 1_024;

pub(super) struct Pass<'p, S> {
    pub(super) sides: &'p S,
    pub(super) states: &'p mut States,
    pub(super) report: &'p dyn Report,
    /// Whether the step's file is copied even if it changes meanwhile.
    pub(super) may_grow: &'p (dyn Fn(&Step) -> bool + Sync),
}

/// The way in which a step ended.
pub(super) enum End {
    Done,
    /// Somebody changed the same thing.
    Overtaken,
    /// The step may have happened nevertheless, or a part of it.
    Failed(Why),
}

impl<S: Sides> Pass<'_, S> {
    /// Carries out the steps, and returns how they ended. Fails if the journal cannot be written.
    pub(super) fn run(mut self, steps: &[Step]) -> io::Result<Vec<(&Step, End)>> {
        self.sides.record_session()?;
        let (agreed, steps): (Vec<&Step>, Vec<&Step>) = steps.iter().partition(|step| step.on().is_none());
        let mut ends = Vec::new();
        for step in agreed {
            ends.push((step, self.record(step, Ok(Ok(Done::So)))?));
        }
        self.sides.journal().flush()?;
        for batch in self.batches(&steps).iter().take_while(|_| !interrupt::came()) {
            let (sides, states, may_grow) = (self.sides, &*self.states, self.may_grow);
            let carry_out = |step: &Step| on_its_disk(sides, step, states, may_grow(step));
            for (step, outcome) in sides.at_once(batch, |step| (step, carry_out(step))) {
                ends.push((step, self.record(step, outcome)?));
            }
            sides.journal().flush()?;
        }
        Ok(ends)
    }

    /// Groups the steps that may run at the same time. Folders and renames need their order, so each is alone.
    fn batches<'s>(&self, steps: &[&'s Step]) -> Vec<Vec<&'s Step>> {
        if steps.iter().any(|step| step.to().is_some()) {
            return steps.chunks(1).map(<[_]>::to_vec).collect();
        }
        let is_removal = |step: &Step| matches!(step, Step::Remove { .. });
        let mut batches = Vec::new();
        for group in steps.chunk_by(|one, next| is_removal(one) == is_removal(next)) {
            let (folders, files): (Vec<&Step>, Vec<&Step>) = group.iter().partition(|step| self.is_for_folder(step));
            let (folders, files) = (folders.chunks(1), files.chunks(AT_ONCE));
            let in_order = if is_removal(group[0]) { files.chain(folders) } else { folders.chain(files) };
            batches.extend(in_order.map(<[_]>::to_vec));
        }
        batches
    }

    fn is_for_folder(&self, step: &Step) -> bool {
        let has_folder = |side: Side| self.states.on(side).get(step.path()).is_some_and(|thing| thing.is_folder());
        match step {
            Step::Remove { on, .. } => has_folder(*on),
            Step::Copy { on, .. } => has_folder(on.other()),
            _ => false,
        }
    }

    fn record(&mut self, step: &Step, outcome: Outcome<Done>) -> io::Result<End> {
        let done = match outcome {
            Ok(Ok(done)) => done,
            Ok(Err(_overtaken)) => return Ok(End::Overtaken),
            Err(why) => return Ok(End::Failed(why)),
        };
        self.report.did(step, self.states);
        for path in self.states.follow(step, done) {
            self.sides.journal().note(&path, self.states.last.get(&path))?;
        }
        Ok(End::Done)
    }
}

/// Carries out a step. It does not count if its local disk is gone afterwards: a file that landed in the bare mount
/// point would seem removed when the disk is back.
fn on_its_disk(sides: &impl Sides, step: &Step, states: &States, may_grow: bool) -> Outcome<Done> {
    let done = sides.carry_out(step, states, may_grow)?;
    if step.on() != Some(Side::Here) {
        return Ok(done);
    }
    let Some((path, disk)) = states.mount_point_above(step.to().unwrap_or(step.path())) else { return Ok(done) };
    let is_there = sides.on(Side::Here).look(path)?.is_some_and(|now| now.id == disk.id);
    Ok(if is_there { done } else { Err(Overtaken) })
}
