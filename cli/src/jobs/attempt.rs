//! One node's attempt to carry out a job.

use super::beat::Beat;
use super::compute::bytes_of;
use super::host::Host;
use super::inside::Inside;
use super::output::Output;
use super::records::{Records, has_ended};
use super::task::Task;
use super::trouble::Trouble;
use baton_core::types::{Ino, Name};
use baton_fs_mount::tree::unique_part_name;
use baton_proto::v1::{JobRecord, JobState};
use std::io;
use std::sync::Arc;

/// The most attempts at one job. Otherwise a job that crashes its nodes would crash all of them, one after the other,
/// forever.
const ATTEMPTS_MAX: u32 = 5;

/// Begins to carry out a job on a thread of its own, if this node serves such jobs and has a free permit. Returns
/// whether it does.
pub(super) fn take(host: &Arc<Host>, number: u32, in_background: bool) -> bool {
    let Some(permit) = host.permit(in_background) else { return false };
    let host = host.clone();
    let work = move || {
        if let Err(why) = carry_out(&host, number) {
            tracing::warn!("job {number} will be tried again: {why}");
        }
        drop(permit);
    };
    std::thread::Builder::new().name(format!("baton-job-{number}")).spawn(work).is_ok()
}

/// Carries out a job, unless another node does or the job has ended. After an error, another node may do better.
fn carry_out(host: &Host, number: u32) -> Result<(), Trouble> {
    let inside = host.inside(&format!("baton[job {number}]"))?;
    let records = Records::new(inside.as_root());
    let Some(_locked) = records.lock(number)? else { return Ok(()) };
    let Some((before, record)) = begin(host, &records, number)? else { return Ok(()) };
    let part = Name::new(&record.part).map_err(|_| Trouble::Fails("the job's record is damaged".into()))?;
    let attempt = Attempt { host, number, records: &records, part };
    match attempt.work(&inside, &before, &record) {
        Ok(()) => attempt.note(|record| record.state = JobState::Done.into())?,
        Err(Trouble::Passes(why)) => return Err(Trouble::Passes(why)),
        Err(trouble) => attempt.note(|record| fail(record, &trouble.to_string()))?,
    };
    Ok(())
}

fn fail(record: &mut JobRecord, why: &str) {
    const WHY_MAX: usize = 1_000;
    record.state = JobState::Failed.into();
    record.why = why.chars().take(WHY_MAX).collect();
}

/// Notes that this node has the job now. Returns the job's record before and after that, or `None` if there is nothing
/// to do.
fn begin(host: &Host, records: &Records, number: u32) -> Result<Option<(JobRecord, JobRecord)>, Trouble> {
    let mut before = JobRecord::default();
    let now = records.change(number, |record| {
        before = record.clone();
        if has_ended(record.state()) {
            return false;
        }
        record.node = host.node.id().0;
        record.why.clear();
        // A complete result only needs its name.
        if record.state() == JobState::Publishing {
            return true;
        }
        if record.attempt == ATTEMPTS_MAX {
            fail(record, &format!("nodes began the job {ATTEMPTS_MAX} times, and none finished it"));
            return true;
        }
        record.state = JobState::Running.into();
        record.attempt += 1;
        let output = record.job.as_ref().map(|job| &job.output[..]).unwrap_or_default();
        let becomes = Name::new(output.rsplit(|byte| *byte == b'/').next().unwrap_or_default()).ok();
        record.part = unique_part_name(becomes.as_ref()).as_bytes().to_vec().into();
        true
    })?;
    Ok(now.filter(|now| !has_ended(now.state())).map(|now| (before, now)))
}

struct Attempt<'a> {
    host: &'a Host,
    number: u32,
    records: &'a Records,
    /// The hidden name of this attempt's result. A node that takes over the job draws another one.
    part: Name,
}

impl Attempt<'_> {
    /// Changes the record if the job is still this node's. Returns whether it is.
    fn note(&self, change: impl Fn(&mut JobRecord)) -> Result<bool, Trouble> {
        let noted = self.records.change(self.number, |record| {
            let is_mine = record.part == self.part.as_bytes() && !has_ended(record.state());
            if is_mine {
                change(record);
            }
            is_mine
        });
        match noted {
            Err(Trouble::NoJob(_)) => Ok(false),
            noted => Ok(noted?.is_some()),
        }
    }

    fn work(&self, inside: &Inside, before: &JobRecord, record: &JobRecord) -> Result<(), Trouble> {
        let task = Task::of(record.job.as_ref().unwrap_or(&Default::default()))?;
        let caller = inside.as_caller(&task.caller);
        let output = Output::of(&task, self.number, self.records, &caller)?;
        if record.state() == JobState::Publishing {
            return output.publish(&self.part, (record.inode != 0).then_some(Ino(record.inode)));
        }
        if let Ok(part) = Name::new(&before.part) {
            output.clear(&part)?;
        }
        let all = bytes_of(&task, &caller);
        let note = |done| self.go_on(done, all);
        let result = output.fill(&self.part, (&task, &caller), &self.host.scratch, &Beat::new(&note))?;
        if !self.note(|record| (record.state, record.inode) = (JobState::Publishing.into(), result.0))? {
            return output.clear(&self.part);
        }
        output.publish(&self.part, Some(result))
    }

    /// Notes the progress. Fails if the job is not wanted any more, or if another node has it.
    fn go_on(&self, done: u64, all: u64) -> io::Result<()> {
        let noted = self.note(|record| (record.done, record.all) = (done, all));
        match noted {
            Ok(true) => Ok(()),
            Ok(false) => Err(io::Error::other("it was cancelled, or another node does it")),
            // The cluster cannot be reached, so nobody can cancel the job, either.
            Err(Trouble::Passes(_)) => Ok(()),
            Err(trouble) => Err(io::Error::other(trouble.to_string())),
        }
    }
}
