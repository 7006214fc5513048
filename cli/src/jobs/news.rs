//! Tells a caller about a job, until the job has ended.

use super::host::Host;
use super::records::{self, Records, has_ended, is_for, row};
use super::trouble::{Trouble, cannot};
use baton_core::meta::{Key, Value};
use baton_core::types::{Ino, Version};
use baton_fs_mount::tree::Why;
use baton_proto::v1::{JobCaller, JobNews, JobState};
use bytes::Bytes;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::Sender;
use tonic::Status;

/// The longest silence between two messages to a caller. After a longer one, the caller goes to another node.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// The interval at which the node looks whether the record has changed.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The size of the parts in which the result is read and sent.
const PART: u32 = 256 << 10;

pub(super) type Tell = Sender<Result<JobNews, Status>>;

/// Tells a caller about a job, until the job has ended or nobody listens any more. The caller already has `skip` bytes
/// of the result.
pub(super) fn tell(
    host: &Host,
    records: &Records,
    (number, caller): (u32, &JobCaller),
    skip: u64,
    tell: &Tell,
) -> Result<(), Trouble> {
    loop {
        let (file, record) = records.read(number)?;
        if !is_for(caller, &record) {
            return Err(Trouble::NoJob(number));
        }
        let ended = has_ended(record.state());
        if record.state() == JobState::Done && record.job.as_ref().is_some_and(|job| job.output.is_empty()) {
            tell_result(records, number, skip, tell)?;
        }
        let news = JobNews { job: Some(row(number, &record)), result: Bytes::new() };
        if tell.blocking_send(Ok(news)).is_err() || ended {
            return Ok(());
        }
        let (ino, known) = (file.attr.ino, file.attr.content);
        // Do not keep the file open during the wait.
        drop(file);
        wait_for_change(host, ino, known, tell);
    }
}

/// Waits until this node sees a newer record than the known one, or until it is time to say something.
fn wait_for_change(host: &Host, ino: Ino, known: Version, tell: &Tell) {
    let began = Instant::now();
    // This node may lag behind: an older record is no change.
    let is_new = || {
        let now = host.node.reader().with_state(|state| state.get(&Key::Inode(ino)));
        matches!(now, Ok(Some(Value::Inode(inode))) if inode.content > known)
    };
    while began.elapsed() < TELL_EVERY && !tell.is_closed() && !is_new() {
        std::thread::sleep(LOOK_EVERY);
    }
}

fn tell_result(records: &Records, number: u32, skip: u64, tell: &Tell) -> Result<(), Trouble> {
    let folder = records.folder()?.ok_or(Trouble::NoJob(number))?;
    let tree = records.tree();
    let read = || -> Result<(), Why> {
        let found = tree.look_in(folder, &records::result_name(number))?;
        let file = tree.open(found.ino)?;
        for offset in (skip..file.attr.size).step_by(PART as usize) {
            let result = file.read_at(offset, PART)?.concat().into();
            if tell.blocking_send(Ok(JobNews { job: None, result })).is_err() {
                break;
            }
        }
        Ok(())
    };
    read().map_err(cannot("read the result of job", number))
}
