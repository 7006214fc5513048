//! The records of all remembered jobs: a small file each, in a hidden folder into which only the cluster may look. The
//! folder exists as long as there are jobs.

use super::task::Task;
use super::trouble::{Trouble, cannot};
use baton_core::meta::ops::{Lookup, LookupName, ReadDir, ReadLayout};
use baton_core::meta::{Answer, Key, PieceSource, Query, Step, Txn, Value};
use baton_core::types::{Attr, Cookie, Cred, Errno, Ino, Kind, Name, Stamp, Version};
use baton_core::view::Reader;
use baton_fs_mount::tree::{OpenFile, Tree, Why};
use baton_proto::v1::{Job, JobCaller, JobRecord, JobRow, JobState};
use bytes::Bytes;
use prost::Message;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The name of the folder, in the tree's root.
pub(crate) const FOLDER: &str = ".baton-jobs";
/// The folder's mode. The sticky bit tells it from other private folders of root, which the owner of the tree's root
/// could give this name.
const FOLDER_MODE: u16 = 0o1700;
/// The most jobs that are remembered at once. Every node looks through them each second.
const JOBS_MAX: usize = 256;
/// A job without news for this long is forgotten.
const KEPT: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of attempts at a change, if others keep changing the record first.
const TRIES: usize = 20;
/// The most bytes of a record that are read from the state.
const RECORD_MAX: u32 = 1 << 20;

/// Whether this state is final.
pub(crate) fn has_ended(state: JobState) -> bool {
    match state {
        JobState::Done | JobState::Failed | JobState::Cancelled => true,
        JobState::Unspecified | JobState::Waiting | JobState::Running | JobState::Publishing => false,
    }
}

/// Returns the name of a job's record.
pub(super) fn name(number: u32) -> Name {
    known(&number.to_string())
}

/// Returns the name of a job's result.
pub(super) fn result_name(number: u32) -> Name {
    known(&format!("{number}.result"))
}

/// Makes a name of a text that has only digits, letters, dots and hyphens.
fn known(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap_or_else(|_| Name::first())
}

fn number_of(name: &Name) -> Option<u32> {
    std::str::from_utf8(name.as_bytes()).ok()?.parse().ok()
}

/// Returns the number for a new job: six digits, which a person can type. The number follows from the key, so a job
/// that is sent twice gets one number.
pub(crate) fn number_for(key: u64) -> u32 {
    100_000 + (key % 900_000) as u32
}

pub(super) struct Records {
    tree: Tree,
}

impl Records {
    pub(super) fn new(tree: Tree) -> Records {
        Records { tree }
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns the folder, if there are jobs.
    pub(super) fn folder(&self) -> Result<Option<Ino>, Trouble> {
        let found = match self.tree.look_in(Ino::ROOT, &known(FOLDER)) {
            Err(Errno::ENOENT) => return Ok(None),
            found => found.map_err(cannot("open", FOLDER))?,
        };
        // The records say with whose permissions nodes read files, so nobody else may write here.
        if found.kind != Kind::Directory || found.uid != 0 || found.mode & 0o1777 != FOLDER_MODE {
            return Err(Trouble::Fails(format!("/{FOLDER} is not the cluster's own: rename it or remove it")));
        }
        Ok(Some(found.ino))
    }

    fn folder_made(&self) -> Result<Ino, Trouble> {
        if let Some(folder) = self.folder()? {
            return Ok(folder);
        }
        match self.tree.make_dir(Ino::ROOT, &known(FOLDER), FOLDER_MODE) {
            Ok(made) => Ok(made.ino),
            // Another node was faster.
            Err(Errno::EEXIST) => self.folder()?.ok_or_else(|| busy("begin a job")),
            Err(errno) => Err(cannot("make", FOLDER)(errno)),
        }
    }

    /// Stores a new job. Returns false if the same job is there already.
    pub(super) fn begin(&self, number: u32, job: &Job) -> Result<bool, Trouble> {
        let record = JobRecord { job: Some(job.clone()), state: JobState::Waiting.into(), ..JobRecord::default() };
        let data = Bytes::from(record.encode_to_vec());
        for _ in 0..TRIES {
            let folder = self.folder_made()?;
            self.make_room(folder)?;
            match self.tree.create_whole(folder, &name(number), (0o600, now()), data.clone()) {
                Ok(_) => return Ok(true),
                Err(Errno::EEXIST) => {
                    let there = self.read(number)?.1.job.is_some_and(|there| there.key == job.key);
                    return if there { Ok(false) } else { Err(Trouble::NumberTaken(number)) };
                }
                // The last job was forgotten, and the folder with it.
                Err(Errno::ENOENT | Errno::ESTALE) => {}
                Err(errno) => return Err(cannot("begin job", number)(errno)),
            }
        }
        Err(busy("begin a job"))
    }

    /// Returns a job's present record, and its open file.
    pub(super) fn read(&self, number: u32) -> Result<(OpenFile<'_>, JobRecord), Trouble> {
        let gone = |why: Why| match why.is(Errno::ENOENT) || why.is(Errno::ESTALE) {
            true => Trouble::NoJob(number),
            false => cannot("read the record of job", number)(why),
        };
        let folder = self.folder()?.ok_or(Trouble::NoJob(number))?;
        let found = self.tree.look_in(folder, &name(number)).map_err(|errno| gone(errno.into()))?;
        let file = self.tree.open(found.ino).map_err(gone)?;
        let mut bytes = Vec::new();
        file.read_into(0, &mut bytes, |_| {}).map_err(gone)?;
        let record = JobRecord::decode(&bytes[..]);
        let record = record.map_err(|bad| Trouble::Fails(format!("the record of job {number} is damaged: {bad}")))?;
        Ok((file, record))
    }

    /// Changes a job's present record, if `change` returns true. Returns the record after that.
    pub(super) fn change(
        &self,
        number: u32,
        mut change: impl FnMut(&mut JobRecord) -> bool,
    ) -> Result<Option<JobRecord>, Trouble> {
        for _ in 0..TRIES {
            let (file, mut record) = self.read(number)?;
            if !change(&mut record) {
                return Ok(None);
            }
            if file.replace(record.encode_to_vec().into()).map_err(cannot("record the state of job", number))? {
                return Ok(Some(record));
            }
        }
        Err(busy("record the state of a job"))
    }

    /// Locks a job for as long as the returned file lives. Returns `None` if another node has the job.
    pub(super) fn lock(&self, number: u32) -> Result<Option<OpenFile<'_>>, Trouble> {
        let (file, _) = self.read(number)?;
        let locked = file.try_lock().map_err(cannot("take job", number))?;
        Ok(locked.then_some(file))
    }

    pub(super) fn forget(&self, number: u32) -> Result<(), Trouble> {
        let Some(folder) = self.folder()? else { return Ok(()) };
        for name in [name(number), result_name(number)] {
            match self.tree.remove(folder, &name, Kind::File) {
                Ok(()) | Err(Errno::ENOENT | Errno::ESTALE) => {}
                Err(errno) => return Err(cannot("forget job", number)(errno)),
            }
        }
        // This works only after the last job, when the folder is empty.
        let _in_use = self.tree.remove(Ino::ROOT, &known(FOLDER), Kind::Directory);
        Ok(())
    }

    /// Returns the jobs that this caller may know of.
    pub(super) fn rows(&self, caller: &JobCaller) -> Result<Vec<JobRow>, Trouble> {
        let mut rows = Vec::new();
        for (number, _) in self.listed()? {
            match self.read(number) {
                Ok((_, record)) if is_for(caller, &record) => rows.push(row(number, &record)),
                Ok(_) | Err(Trouble::NoJob(_)) => {}
                Err(trouble) => return Err(trouble),
            }
        }
        Ok(rows)
    }

    /// Returns all jobs, the oldest first.
    fn listed(&self) -> Result<Vec<(u32, Attr)>, Trouble> {
        let Some(folder) = self.folder()? else { return Ok(Vec::new()) };
        let entries = self.tree.list(folder).map_err(cannot("list", FOLDER))?;
        let numbered = entries.into_iter().filter_map(|entry| Some((number_of(&entry.name)?, entry.attr?)));
        let mut jobs: Vec<(u32, Attr)> = numbered.collect();
        jobs.sort_by_key(|(_, attr)| attr.ino);
        Ok(jobs)
    }

    fn has_ended(&self, number: u32) -> Result<bool, Trouble> {
        match self.read(number) {
            Ok((_, record)) => Ok(has_ended(record.state())),
            Err(Trouble::NoJob(_)) => Ok(true),
            Err(trouble) => Err(trouble),
        }
    }

    /// Forgets old jobs. If there are still many, also forgets the oldest of those that have ended.
    fn make_room(&self, folder: Ino) -> Result<(), Trouble> {
        let remove = |name: &Name| _ = self.tree.remove(folder, name, Kind::File);
        let is_old = |attr: &Attr| now().secs - attr.mtime.secs > KEPT.as_secs() as i64;
        let entries = self.tree.list(folder).map_err(cannot("list", FOLDER))?;
        let old = entries.iter().filter(|entry| entry.attr.as_ref().is_some_and(is_old));
        old.for_each(|entry| remove(&entry.name));
        if entries.len() < JOBS_MAX {
            return Ok(());
        }
        let jobs = self.listed()?;
        let mut count = jobs.len();
        for (number, _) in jobs {
            if count < JOBS_MAX {
                return Ok(());
            }
            if self.has_ended(number)? {
                [name(number), result_name(number)].iter().for_each(remove);
                count -= 1;
            }
        }
        if count < JOBS_MAX {
            Ok(())
        } else {
            Err(Trouble::Fails(format!("{count} jobs wait already: try again later")))
        }
    }
}

fn busy(what: &str) -> Trouble {
    Trouble::Passes(format!("cannot {what}: others change the jobs all the time"))
}

fn now() -> Stamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Stamp::new(since.as_secs() as i64, since.subsec_nanos())
}

/// Whether a caller may know of a job. Root may know of all jobs, other users of their own.
pub(super) fn is_for(caller: &JobCaller, record: &JobRecord) -> bool {
    caller.uid == 0 || record.job.as_ref().and_then(|job| job.caller.as_ref()).is_some_and(|own| own.uid == caller.uid)
}

pub(super) fn row(number: u32, record: &JobRecord) -> JobRow {
    let job = record.job.clone().unwrap_or_default();
    JobRow {
        number,
        state: record.state,
        function: job.function,
        about: Task::of(&job).map(|task| task.about()).unwrap_or_default(),
        uid: job.caller.map_or(0, |caller| caller.uid),
        attempt: record.attempt,
        node: record.node,
        done: record.done,
        all: record.all,
        why: record.why.clone(),
    }
}

/// A job in this node's own copy of the state, which may be a moment old.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    pub(super) number: u32,
    pub(super) ino: Ino,
    pub(super) content: Version,
    pub(super) in_background: bool,
}

/// Returns the jobs that have not ended and that nobody has locked, the oldest first.
pub(super) fn unattended(reader: &Reader) -> Vec<Seen> {
    // Ask one question at a time, because the node waits while the state is read.
    let ask =
        |query: Query| reader.with_state(|state| query.run(&mut Txn::new(state, Stamp::default()), &Cred::ROOT)).ok();
    let folder = Lookup { dir: Ino::ROOT, name: LookupName::Name(known(FOLDER)) };
    let Some(Answer::Attr(folder)) = ask(folder.into()) else { return Vec::new() };
    // Each job may have a result beside it.
    let list = ReadDir { ino: folder.ino, after: Cookie(0), max: 2 * JOBS_MAX as u32, attrs: true };
    let Some(Answer::Listing { entries, .. }) = ask(list.into()) else { return Vec::new() };
    let jobs = entries.into_iter().filter_map(|entry| Some((number_of(&entry.name)?, entry.attr?)));
    let is_locked = |ino| {
        let locks = reader.with_state(|state| state.get(&Key::Locks(ino)));
        matches!(locks, Ok(Some(Value::Locks(locks))) if !locks.held.is_empty())
    };
    let record = |ino| {
        let Some(Answer::Layout(layout)) = ask(ReadLayout { ino, offset: 0, len: RECORD_MAX }.into()) else {
            return None;
        };
        let inline = layout.pieces.into_iter().map(|piece| match piece.source {
            PieceSource::Inline(bytes) => Some(bytes),
            PieceSource::Zeros | PieceSource::Slice { .. } => None,
        });
        let bytes = inline.collect::<Option<Vec<Bytes>>>()?.concat();
        JobRecord::decode(&bytes[..]).ok()
    };
    let waiting = jobs.filter(|(_, attr)| !is_locked(attr.ino)).filter_map(|(number, attr)| {
        let record = record(attr.ino).filter(|record| !has_ended(record.state()))?;
        let in_background = record.job.is_some_and(|job| job.background);
        Some(Seen { number, ino: attr.ino, content: attr.content, in_background })
    });
    let mut seen: Vec<Seen> = waiting.collect();
    seen.sort_by_key(|seen| seen.ino);
    seen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_is_sent_twice_has_one_number() {
        assert_eq!(number_for(7), number_for(7));
        for key in [0, 1, 899_999, 900_000, u64::MAX] {
            assert!((100_000..1_000_000).contains(&number_for(key)));
        }
        assert_eq!((number_of(&name(123_456)), number_of(&result_name(123_456))), (Some(123_456), None));
    }

    #[test]
    fn everybody_sees_their_own_jobs_and_root_all() {
        let caller = |uid| JobCaller { uid, ..JobCaller::default() };
        let record =
            JobRecord { job: Some(Job { caller: Some(caller(1000)), ..Job::default() }), ..JobRecord::default() };
        assert_eq!([0, 1000, 1001].map(|uid| is_for(&caller(uid), &record)), [true, true, false]);
        assert!(!is_for(&caller(1000), &JobRecord::default()));
    }
}
