//! The last state in which both sides were in step, kept in a file. From it, a run knows what changed while none was
//! active.
//!
//! The file begins with the folders that it belongs to ([`Whose`]), followed by a record for each change of that state.
//! The file grows during a run. A later run writes the file anew when most of its records are obsolete. Reading ends at
//! the first record that is cut off or has a wrong checksum. Names that are only in later records count as never in
//! step: both sides are compared there, and nothing is removed.
//!
//! The file also says what a run had begun: the things that it hid ([`Hidden`]), and its session with the cluster. If
//! the run was killed, the next one settles those things and ends the session. Further records have the checksums of
//! local files ([`Known`]).

use super::hidden::Hidden;
use super::inode::Known;
use super::plan::{Below, Pair, Side, States, Thing};
use crate::failure::Failure;
use crate::poison::unpoisoned;
use baton_proto::checksum::crc32c;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// The version of the file's format, which increases when an older program could misunderstand a newer file.
const FORMAT: u32 = 4;

/// The two folders that a journal belongs to. If one of them was replaced by another folder of the same name, the
/// journal says nothing about the new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Whose {
    pub(super) cluster: u64,
    pub(super) here: (PathBuf, u64),
    pub(super) there: (Vec<u8>, u64),
}

/// A session, and the nonce with which it was opened.
pub(super) type Session = (u64, u64);

#[derive(Serialize, Deserialize)]
enum Record {
    /// Both sides have this pair under a name, or nothing.
    InStep(Below, Option<Pair>),
    /// From now on, the run uses this session with the cluster.
    Speaks(Session),
    Hides(Hidden),
    HidesNoMore(Side, Below),
    /// No pair names a file any more that an earlier step removed.
    ForgotDoomed,
    /// The local file with this id had this state.
    Knows(u64, Known),
}

/// The content of a journal: everything that is known of earlier runs.
#[derive(Default)]
pub(super) struct Past {
    pub(super) last: BTreeMap<Below, Pair>,
    pub(super) begun: Begun,
    known: HashMap<u64, Known>,
    records: usize,
    /// The length of the file up to the first damaged record, in bytes.
    pub(super) len: u64,
}

/// The work that a run has begun, and that the next one finishes after a kill.
#[derive(Clone, Default)]
pub(super) struct Begun {
    pub(super) session: Option<Session>,
    hidden: BTreeMap<(Side, Below), Hidden>,
    doomed: HashSet<(Side, u64)>,
}

impl Begun {
    fn take_in(&mut self, record: Record) {
        match record {
            Record::InStep(..) | Record::Knows(..) => {}
            Record::Speaks(session) => self.session = Some(session),
            Record::Hides(hidden) => {
                self.doomed.extend(hidden.known.last().map(|old| (hidden.on, old.id)));
                self.hidden.insert((hidden.on, hidden.at.clone()), hidden);
            }
            Record::HidesNoMore(on, at) => _ = self.hidden.remove(&(on, at)),
            Record::ForgotDoomed => self.doomed.clear(),
        }
    }
}

impl Past {
    /// Reads records up to the first damaged one.
    pub(super) fn of(records: &[u8]) -> Past {
        let (mut past, mut rest) = (Past::default(), records);
        while let Some(Ok(record)) = next(&mut rest).map(postcard::from_bytes) {
            match record {
                Record::InStep(path, Some(pair)) => _ = past.last.insert(path, pair),
                Record::InStep(path, None) => _ = past.last.remove(&path),
                Record::Knows(id, known) => _ = past.known.insert(id, known),
                record => past.begun.take_in(record),
            }
            past.records += 1;
            past.len = (records.len() - rest.len()) as u64;
        }
        past
    }

    /// Whether a run can append to this file. Otherwise the file is written anew.
    fn is_worth_keeping(&self) -> bool {
        let of_use = self.last.len() + self.known.len().min(self.last.len());
        self.len > 0 && (self.records <= 2 * of_use || !self.begun.doomed.is_empty())
    }
}

pub(super) struct Journal {
    writing: Mutex<Writing>,
    /// The lock that a run holds until it ends. Two runs at a time would undo each other's work.
    _lock: Option<File>,
}

struct Writing {
    file: Box<dyn Write + Send>,
    begun: Begun,
    known: HashMap<u64, Known>,
}

impl Journal {
    /// Opens a journal, and returns it with everything that is known of earlier runs with these folders.
    pub(super) fn open(path: &Path, whose: &Whose) -> Result<(Journal, Past), Failure> {
        let cannot = |error| Failure::io(format!("keep the state of both folders in {}", path.display()))(error);
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder).map_err(cannot)?;
        }
        let lock = File::create(path.with_extension("lock")).map_err(cannot)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let here = whose.here.0.display();
                return Err(Failure::Failed(format!("another baton sync keeps {here} in step already")));
            }
            Err(TryLockError::Error(error)) => return Err(cannot(error)),
        }
        let past = fs::read(path).map_or_else(|_| Past::default(), |bytes| read(&bytes, whose));
        let file = if past.is_worth_keeping() {
            let file = File::options().append(true).open(path).map_err(cannot)?;
            file.set_len(past.len).map_err(cannot)?;
            BufWriter::new(file)
        } else {
            anew(path, whose, &past).map_err(cannot)?
        };
        Ok((Journal { _lock: Some(lock), ..Journal::after(&past, file) }, past))
    }

    /// Returns a journal that continues `past` in a file.
    pub(super) fn after(past: &Past, file: impl Write + Send + 'static) -> Journal {
        let writing = Writing { file: Box::new(file), begun: past.begun.clone(), known: past.known.clone() };
        Journal { writing: Mutex::new(writing), _lock: None }
    }

    #[cfg(test)]
    pub(super) fn in_memory() -> std::sync::Arc<Journal> {
        Journal::after(&Past::default(), Vec::new()).into()
    }

    fn writing(&self) -> MutexGuard<'_, Writing> {
        unpoisoned(self.writing.lock())
    }

    fn append(&self, one: Record) -> io::Result<()> {
        let mut writing = self.writing();
        record(&mut writing.file, &one)?;
        writing.begun.take_in(one);
        Ok(())
    }

    pub(super) fn flush(&self) -> io::Result<()> {
        self.writing().file.flush()
    }

    /// Records that both sides have this pair under a name from now on, or nothing.
    pub(super) fn note(&self, path: &[u8], pair: Option<&Pair>) -> io::Result<()> {
        self.append(Record::InStep(path.to_vec(), pair.cloned()))
    }

    /// Returns the last recorded state of a local file.
    pub(super) fn known(&self, id: u64) -> Option<Known> {
        self.writing().known.get(&id).copied()
    }

    pub(super) fn knows(&self, id: u64, known: Known) -> io::Result<()> {
        let mut writing = self.writing();
        writing.known.insert(id, known);
        record(&mut writing.file, &Record::Knows(id, known))
    }

    /// Forgets the local files that are gone, once they are the majority.
    pub(super) fn forget_files_outside(&self, States { last, here, .. }: &States) {
        let known = &mut self.writing().known;
        if known.len() > 2 * last.len().max(here.len()) {
            *known = known_of(last.values().map(|pair| &pair.here).chain(here.values()), known).collect();
        }
    }

    /// Records the session with the cluster. Has to be called before the session's first change.
    pub(super) fn speaks(&self, session: Session) -> io::Result<()> {
        if self.writing().begun.session != Some(session) {
            self.append(Record::Speaks(session))?;
        }
        self.flush()
    }

    /// Records that a thing is about to be hidden. The next run knows of it even if this process is killed.
    pub(super) fn hides(&self, hidden: &Hidden) -> io::Result<()> {
        self.append(Record::Hides(hidden.clone()))?;
        self.flush()
    }

    pub(super) fn hides_no_more(&self, hidden: &Hidden) -> io::Result<()> {
        self.append(Record::HidesNoMore(hidden.on, hidden.at.clone()))
    }

    /// Returns the things that may be hidden. Unless a step is under way, they are to be settled.
    pub(super) fn hidden(&self) -> Vec<Hidden> {
        self.writing().begun.hidden.values().cloned().collect()
    }

    /// Returns the ids of the things that steps have tried to remove or replace since [`Journal::forgot_doomed`].
    pub(super) fn doomed(&self) -> HashSet<(Side, u64)> {
        self.writing().begun.doomed.clone()
    }

    pub(super) fn forgot_doomed(&self) -> io::Result<()> {
        self.append(Record::ForgotDoomed)?;
        self.flush()
    }
}

/// Returns the recorded states of these local files, with their ids.
fn known_of<'t>(
    files: impl Iterator<Item = &'t Thing>,
    known: &HashMap<u64, Known>,
) -> impl Iterator<Item = (u64, Known)> {
    files.filter_map(|file| Some((file.id, *known.get(&file.id)?)))
}

/// Writes the file anew, with only the records that are of use.
fn anew(path: &Path, whose: &Whose, past: &Past) -> io::Result<BufWriter<File>> {
    let fresh = path.with_extension("new");
    let mut file = BufWriter::new(File::create(&fresh)?);
    record(&mut file, &(FORMAT, whose))?;
    let speaks = past.begun.session.map(Record::Speaks);
    let hides = past.begun.hidden.values().cloned().map(Record::Hides);
    let in_step = past.last.iter().map(|(path, pair)| Record::InStep(path.clone(), Some(pair.clone())));
    let knows = known_of(past.last.values().map(|pair| &pair.here), &past.known);
    let knows = knows.map(|(id, known)| Record::Knows(id, known));
    speaks.into_iter().chain(hides).chain(knows).chain(in_step).try_for_each(|one| record(&mut file, &one))?;
    file.flush()?;
    file.get_ref().sync_data()?;
    fs::rename(&fresh, path)?;
    Ok(file)
}

fn record<T: Serialize>(file: &mut impl Write, record: &T) -> io::Result<()> {
    let bytes = postcard::to_vec(record).map_err(io::Error::other)?;
    file.write_all(&(bytes.len() as u32).to_le_bytes())?;
    file.write_all(&crc32c(&bytes).to_le_bytes())?;
    file.write_all(&bytes)
}

fn read(bytes: &[u8], whose: &Whose) -> Past {
    let mut records = bytes;
    match next(&mut records).map(postcard::from_bytes::<(u32, Whose)>) {
        Some(Ok((FORMAT, of))) if of == *whose => {
            let past = Past::of(records);
            Past { len: past.len + (bytes.len() - records.len()) as u64, ..past }
        }
        _ => Past::default(),
    }
}

fn next<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let (len, rest) = bytes.split_first_chunk()?;
    let (sum, rest) = rest.split_first_chunk()?;
    let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *bytes = rest;
    (crc32c(record) == u32::from_le_bytes(*sum)).then_some(record)
}

#[cfg(test)]
mod tests {
    use super::super::plan::Body;
    use super::*;

    #[test]
    fn the_last_common_state_is_known_to_the_next_run_of_the_same_folders() {
        let folder = std::env::temp_dir().join(format!("baton-journal-{}", std::process::id()));
        let path = folder.join("state");
        let whose = Whose { cluster: 7, here: ("/home/me".into(), 1), there: (b"/me".to_vec(), 2) };
        let thing = |id| Thing { id, mode: 0o644, time: -5, body: Body::Link(b"a".to_vec()) };
        let pair = |id| Pair { here: thing(id), there: thing(id + 1) };
        let open = |whose: &Whose| Journal::open(&path, whose);
        let (journal, past) = open(&whose).unwrap();
        assert!(past.last.is_empty() && open(&whose).is_err(), "one run at a time");
        journal.note(b"a", Some(&pair(1))).unwrap();
        journal.note(b"b", Some(&pair(2))).unwrap();
        journal.note(b"a", None).unwrap();
        journal.note(b"c", Some(&pair(3))).unwrap();
        drop(journal);
        // The last record was not written completely.
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
        let only = BTreeMap::from([(b"b".to_vec(), pair(2))]);
        assert_eq!(open(&whose).unwrap().1.last, only);
        let anew = fs::read(&path).unwrap();
        assert!(anew.len() < bytes.len(), "written anew");
        // Now most records are of use, so the file stays. The next record takes the place of the damaged end.
        fs::write(&path, [&anew[..], b"torn"].concat()).unwrap();
        let (journal, past) = open(&whose).unwrap();
        assert_eq!((past.last, fs::read(&path).unwrap()), (only, anew));
        journal.note(b"d", Some(&pair(4))).unwrap();
        drop(journal);
        assert_eq!(open(&whose).unwrap().1.last.into_keys().collect::<Vec<_>>(), [b"b", b"d"]);
        assert_eq!(open(&Whose { there: (b"/me".to_vec(), 3), ..whose }).unwrap().1.last, BTreeMap::new());
        fs::remove_dir_all(folder).unwrap();
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(16))]

        #[test]
        fn fuzz_a_damaged_journal_invents_nothing(at: proptest::sample::Index, byte: u8) {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("state");
            let whose = Whose { cluster: 7, here: ("/home/me".into(), 1), there: (b"/me".to_vec(), 2) };
            let thing = |id| Thing { id, mode: 0o644, time: -5, body: Body::Link(b"a".to_vec()) };
            let pair = Pair { here: thing(1), there: thing(2) };
            Journal::open(&path, &whose).unwrap().0.note(b"a", Some(&pair)).unwrap();
            let mut bytes = fs::read(&path).unwrap();
            *at.get_mut(&mut bytes) = byte;
            fs::write(&path, bytes).unwrap();
            if let Ok((_, past)) = Journal::open(&path, &whose) {
                assert!(past.last.iter().all(|(name, found)| name == b"a" && *found == pair));
            }
        }
    }

    #[test]
    fn the_unfinished_steps_of_a_run_are_known_to_the_next_one() {
        let folder = std::env::temp_dir().join(format!("baton-begun-{}", std::process::id()));
        let whose = Whose { cluster: 7, here: ("/home/me".into(), 1), there: (b"/me".to_vec(), 2) };
        let open = || Journal::open(&folder.join("state"), &whose).unwrap();
        let hidden = |at: &str| Hidden { on: Side::There, at: at.into(), name: b"a".to_vec(), known: Vec::new() };
        let journal = open().0;
        journal.speaks((5, 6)).unwrap();
        journal.hides(&hidden("x")).unwrap();
        journal.hides(&hidden("y")).unwrap();
        journal.hides_no_more(&hidden("x")).unwrap();
        drop(journal);
        // The second run reads the file that the first one wrote anew.
        for _ in 0..2 {
            let (journal, past) = open();
            assert_eq!((past.begun.session, journal.hidden()), (Some((5, 6)), vec![hidden("y")]));
        }
        fs::remove_dir_all(folder).unwrap();
    }
}
