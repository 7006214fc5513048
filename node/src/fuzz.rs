//! Damages everything that a node reads from a disk. Each reader refuses or returns the true data, and none panics.
//! `.ci/fuzz` runs each of these tests for as long as wished.

use crate::storage::state::snapshot::{Import, Part};
use crate::storage::{Cache, DataFolder, LogWrite, Mark, RaftLog, SliceStore, State};
use crate::{ConfigFile, IpList, topology};
use baton_core::meta::{Store, format};
use baton_core::types::{Members, NodeId, Owner, SessionId, SliceId, Stamp};
use baton_proto::Summed;
use proptest::prelude::*;
use proptest::sample::Index;
use raft::eraftpb::Entry;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

const CACHE: usize = 1 << 20;

/// Bytes to overwrite, and perhaps a place at which to cut.
type Damage = (Vec<(Index, u8)>, Option<Index>);

fn damage() -> impl Strategy<Value = Damage> {
    (prop::collection::vec(any::<(Index, u8)>(), 1..4), prop::option::weighted(0.2, any::<Index>()))
}

/// Damages the bytes that are in use, and their neighbours. Most bytes of these files are zeros that nobody reads.
fn damaged(mut bytes: Vec<u8>, (changes, cut): &Damage) -> Vec<u8> {
    let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] | bytes[at.saturating_sub(1)] != 0).collect();
    if !used.is_empty() {
        changes.iter().for_each(|(at, value)| bytes[*at.get(&used)] = *value);
        bytes.truncate(cut.map_or(usize::MAX, |cut| *cut.get(&used)));
    }
    bytes
}

/// Returns a folder that was filled, and whose files were damaged afterwards.
fn folder<T>(how: &Damage, fill: impl FnOnce(&Path) -> T) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    for file in fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path()).filter(|file| file.is_file()) {
        fs::write(&file, damaged(fs::read(&file).unwrap(), how)).unwrap();
    }
    dir
}

fn state(dir: &Path) -> State {
    let state = State::open(&dir.join("state"), CACHE).unwrap();
    state.apply(Mark { index: 1, term: 1 }, format(Stamp::default(), Owner::ROOT)).unwrap();
    state.checkpoint().unwrap();
    state
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn slice_segments(how in damage()) {
        let ids = [1, 2, 3].map(|number| SliceId { session: SessionId(1), number });
        let dir = folder(&how, |dir| {
            let (store, _) = SliceStore::open(dir).unwrap();
            ids.map(|id| store.put(id, &Summed::new(id.to_string().into()), Cache::Bypass).unwrap())
        });
        let Ok((store, _)) = SliceStore::open(dir.path()) else { return Ok(()) };
        for id in ids {
            assert!(store.get(id, 0, 3).ok().is_none_or(|read| *read.data() == id.to_string()));
        }
    }

    #[test]
    fn the_log(how in damage()) {
        let entries = [1, 2, 3].map(|index| Entry { index, term: 1, data: "entry".into(), ..Entry::default() });
        let dir = folder(&how, |dir| {
            let (log, _) = RaftLog::open(dir).unwrap();
            for entry in entries.clone() {
                log.append(&LogWrite { entries: vec![entry], ..LogWrite::default() }, true).unwrap();
            }
        });
        assert!(RaftLog::open(dir.path()).ok().is_none_or(|(_, found)| entries.starts_with(&found.entries)));
    }

    #[test]
    fn the_state(how in damage()) {
        let dir = folder(&how, state);
        let Ok(state) = State::open(&dir.path().join("state"), CACHE) else { return Ok(()) };
        for (key, value) in format(Stamp::default(), Owner::ROOT) {
            assert!(state.applied().index == 0 || state.get(&key).ok().is_none_or(|found| found == value));
        }
    }

    #[test]
    fn a_snapshot(how in damage()) {
        let dir = tempfile::tempdir().unwrap();
        let parts: Vec<Part> = state(dir.path()).export().map(Result::unwrap).collect();
        let parts = postcard::from_bytes::<Vec<Part>>(&damaged(postcard::to_vec(&parts).unwrap(), &how));
        let mut import = Import::begin(&dir.path().join("copy")).unwrap();
        if parts.into_iter().flatten().all(|part| import.add(part).is_ok()) {
            let _refused_or_taken = import.seal(None).and_then(|sealed| sealed.take_its_place(CACHE));
        }
    }

    #[test]
    fn text_files(how in damage()) {
        let members = Members::founding([(NodeId(1), "a:1".to_owned())]);
        let config = "id = 1\nlisten = 'a:1'\ndata = '/d'\ntree = [[1, 2]]\n[peers]\n1 = 'a:1'\n2 = 'b:1'";
        let dir = folder(&how, |dir| {
            DataFolder::open(dir, NodeId(1)).unwrap().set_members(&members).unwrap();
            fs::write(dir.join("node.toml"), config).unwrap();
        });
        let _refused_or_read = DataFolder::open(dir.path(), NodeId(1)).and_then(|folder| folder.members());
        let _refused_or_read = ConfigFile::read(&dir.path().join("node.toml")).and_then(ConfigFile::node);
        let text = |good: &str| String::from_utf8_lossy(&damaged(good.into(), &how)).into_owned();
        let _refused_or_read = (IpList::parse(&text("1 a 1 west\n2 b 1")), topology::parse_tree(&text("1: 2 3\n2 4")));
    }
}
