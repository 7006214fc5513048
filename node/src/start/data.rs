//! Opens the data folder, and makes sure that the log and the state in it go together.

use super::error::NodeError;
use crate::config::NodeConfig;
use crate::disk::{Room, STATE_CACHE_BYTES, shrink_if_short};
use crate::storage::{DataFolder, LogWrite, RaftLog, Recovered, SliceStore, State, StorageError};
use baton_core::meta::Memory;
use baton_core::node::{Fit, Recovered as Found, Unfit, spoken_in_force};
use baton_core::protocol::all_spoken;
use baton_core::types::Members;
use baton_core::view::listed;
use baton_proto::SPEAKS;
use std::sync::Arc;

/// The opened contents of a data folder.
pub(super) struct Opened {
    pub(super) folder: DataFolder,
    pub(super) log: RaftLog,
    pub(super) recovered: Recovered,
    pub(super) state: State,
    pub(super) slices: SliceStore,
}

/// Opens the data folder. Data that another build wrote is left as it is. A damaged log or state is moved aside if
/// there are other nodes from which to rebuild it. This node is then like one that lost its disk, and does not vote
/// until it has caught up.
pub(super) fn open(config: &NodeConfig) -> Result<Opened, NodeError> {
    let mut folder = DataFolder::open(&config.data, config.id)?;
    if folder.wants_rebuild() && has_others(&folder, config)? {
        let aside = folder.set_aside()?;
        tracing::error!("the state is damaged: it was moved to {}, and this node fetches another one", aside.display());
    }
    let (log, recovered, state) = match open_log_and_state(&folder) {
        Err(error) if error.is_damage() && has_others(&folder, config)? => {
            let aside = folder.set_aside()?;
            tracing::error!("{error}");
            tracing::error!(
                "the log and the state were moved to {}; this node fetches everything from the others",
                aside.display()
            );
            open_log_and_state(&folder)?
        }
        // The state's file is valid only after its second write, and nothing was acknowledged so far.
        Err(error) if error.is_damage() && !folder.is_member() && folder.cluster().is_none() => {
            let aside = folder.set_aside()?;
            tracing::warn!("the first start was cut short: its files were moved to {}", aside.display());
            open_log_and_state(&folder)?
        }
        opened => opened?,
    };
    // A single node goes on if its state passes the checks. It must not be rebuilt later, when others have joined.
    folder.forget_rebuild()?;
    if recovered.has_lost_writes {
        give_up_vote(&mut folder, config)?;
    }
    let (log, recovered, state) = settle(&mut folder, config, log, recovered, state)?;
    // An empty node could help to elect another empty one.
    if folder.take_vote_anyway() && recovered.last_index() > 0 {
        tracing::warn!("this node votes as its operator has asked, although it may lack acknowledged changes");
        folder.set_member()?;
    }
    let (slices, report) = SliceStore::open(&folder.slices())?;
    for damaged in &report.damaged {
        tracing::error!("slices on this disk are damaged ({damaged:?}); this node fetches them again from the others");
    }
    for path in &report.unreadable {
        let path = path.display();
        tracing::error!(
            "{path} cannot be read; this node fetches its slices again from the others. Check the file system"
        );
    }
    if !report.cut.is_empty() || !report.partly_good.is_empty() || report.cut_without_header > 0 {
        tracing::warn!(
            dropped = ?report.cut,
            partly_good = ?report.partly_good,
            bytes_without_header = report.cut_without_header,
            "found slices that were half deleted, torn by a crash, or damaged; this node fetches again those that files still need"
        );
    }
    Ok(Opened { folder, log, recovered, state, slices })
}

/// Whether there are other nodes from which to fetch everything. The cluster's own list decides, or the configuration
/// if there is no list.
fn has_others(folder: &DataFolder, config: &NodeConfig) -> Result<bool, NodeError> {
    Ok(folder.members()?.map_or(config.peers.len(), |members| members.nodes.len()) > 1)
}

/// Reports that the log has lost its end, and keeps the node from voting until the others have filled the log again.
fn give_up_vote(folder: &mut DataFolder, config: &NodeConfig) -> Result<(), NodeError> {
    const LOST: &str = "the disk has lost or damaged the last writes to the log, after it had synced them";
    if has_others(folder, config)? {
        tracing::error!(
            "{LOST}: this node votes again when it has caught up. Check the disk. If a majority of the nodes says this, see \"Lost majority\" in docs/operations.md"
        );
        folder.unset_member()?;
    } else {
        tracing::error!("{LOST}: the last changes may be gone, because no other node has them. Check the disk");
    }
    Ok(())
}

pub(super) fn open_log_and_state(folder: &DataFolder) -> Result<(RaftLog, Recovered, State), StorageError> {
    let unspoken = |path| move |why| StorageError::Unspoken { path, why };
    let (log, recovered) = RaftLog::open(&folder.log())?;
    // This check comes before the state is opened, because opening writes to it. Entries that are too old are judged
    // below, when it is known which entries the state has.
    all_spoken(&recovered.entries, u64::MAX, SPEAKS).map_err(unspoken(folder.log()))?;
    let state = State::open(&folder.state(), STATE_CACHE_BYTES)?;
    // If the state cannot be read, the machine reports that later.
    if let Err(Unfit::Unspoken(why)) = spoken_in_force(&state, SPEAKS) {
        return Err(unspoken(folder.state())(why));
    }
    if let Some(error) = state.of_another_build() {
        return Err(error);
    }
    all_spoken(&recovered.entries, state.applied().index, SPEAKS).map_err(unspoken(folder.log()))?;
    Ok((log, recovered, shrink_if_short(state, &Room::new(folder.state()))?))
}

/// Makes sure that the log and the state go together.
fn settle(
    folder: &mut DataFolder,
    config: &NodeConfig,
    log: RaftLog,
    mut recovered: Recovered,
    state: State,
) -> Result<(RaftLog, Recovered, State), NodeError> {
    let found = Found {
        member: folder.is_member(),
        hard_state: recovered.hard_state.clone(),
        start: (recovered.base.index, recovered.base.term),
        entries: recovered.entries.clone(),
        base: Arc::new(Memory::default()),
        stored: (state.applied().index, state.applied().term),
        imported_over: state.imported_over(),
    };
    match found.fit() {
        Fit::Good => Ok((log, recovered, state)),
        Fit::Reset { why, votes_on } => {
            if votes_on || !has_others(folder, config)? {
                tracing::info!("{why}: the log continues after the state");
            } else {
                tracing::warn!(
                    "{why}: the log continues after the state, and this node votes again when it has caught up"
                );
                folder.unset_member()?;
            }
            recovered.base = state.applied();
            recovered.entries.clear();
            recovered.hard_state.commit = recovered.base.index;
            let reset = LogWrite {
                hard_state: Some(recovered.hard_state.clone()),
                reset_to: Some(recovered.base),
                ..Default::default()
            };
            log.append(&reset, true)?;
            Ok((log, recovered, state))
        }
        Fit::Damaged(why) if has_others(folder, config)? => {
            drop((log, state));
            let aside = folder.set_aside()?;
            tracing::error!(
                "the log and the state contradict each other ({why}): both were moved to {}; this node fetches everything from the others",
                aside.display()
            );
            Ok(open_log_and_state(folder)?)
        }
        Fit::Damaged(why) => Err(NodeError::State(why)),
    }
}

/// Returns the cluster's nodes, or `None` if this node was never in a cluster. The source is the list in the data
/// folder, or the state if that list is damaged.
pub(super) fn members_known(folder: &DataFolder, state: &State) -> Result<Option<Members>, NodeError> {
    let error = match folder.members() {
        Err(error) if error.is_damage() => error,
        known => return Ok(known?),
    };
    let Ok(Some(members)) = listed(state) else { return Err(error.into()) };
    tracing::warn!("{error}");
    tracing::warn!("took the list of the cluster's nodes from the state, and wrote it anew: node {}", named(&members));
    folder.set_members(&members)?;
    Ok(Some(members))
}

fn named(members: &Members) -> String {
    let ids: Vec<String> = members.nodes.keys().map(ToString::to_string).collect();
    ids.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::AWAY_AFTER;
    use crate::storage::Mark;
    use baton_core::meta::{Key, Value};
    use baton_core::types::{NodeId, Services};
    use raft::eraftpb::{Entry, HardState};

    /// Returns a write of all entries up to `last`, of which the first three are committed.
    fn write(last: u64) -> LogWrite {
        let hard_state = Some(HardState { term: 2, vote: 1, commit: last.min(3), ..HardState::default() });
        let entries = (1..=last).map(|index| Entry { index, term: 2, ..Entry::default() }).collect();
        LogWrite { entries, hard_state, ..LogWrite::default() }
    }

    /// Makes a data folder with a state at entry 9, which was imported from another node when the log ended at entry 5.
    /// After that, the log has come to end at entry `last`.
    fn folder(dir: &std::path::Path, last: u64) -> NodeConfig {
        let address = |id| format!("127.0.0.1:{id}");
        let peers = (1..=3).map(|id| (NodeId(id), address(id))).collect();
        let (id, data) = (NodeId(1), dir.join("node"));
        let topology = Default::default();
        let (serves, announce) = (Services::ALL, false);
        let config =
            NodeConfig { id, listen: address(1), data, peers, topology, away_after: AWAY_AFTER, announce, serves };
        let mut folder = DataFolder::open(&config.data, id).unwrap();
        folder.set_member().unwrap();
        let (log, _) = RaftLog::open(&folder.log()).unwrap();
        log.append(&write(5), true).unwrap();
        let giver = State::open(&dir.join("giver"), STATE_CACHE_BYTES).unwrap();
        giver.apply(Mark { index: 9, term: 2 }, [(Key::Rules, None)]).unwrap();
        State::import(&folder.state(), STATE_CACHE_BYTES, log.lasting_index(), giver.export()).unwrap();
        log.append(&write(last), true).unwrap();
        config
    }

    fn alone(config: &NodeConfig) -> NodeConfig {
        NodeConfig { peers: [(config.id, config.listen.clone())].into(), ..config.clone() }
    }

    #[test]
    fn a_node_that_ended_between_a_snapshot_and_the_end_of_its_log_votes_if_nothing_else_is_missing() {
        // Writes that were under way may add entries, or replace those that are not committed.
        for (last, votes) in [(5, true), (7, true), (4, true), (2, false)] {
            let dir = tempfile::tempdir().unwrap();
            let config = folder(dir.path(), last);
            for start in 0..2 {
                let opened = open(&config).unwrap();
                assert_eq!(opened.folder.is_member(), votes, "the log ended at {last}, start {start}");
                assert_eq!((opened.recovered.base, opened.recovered.entries.len()), (Mark { index: 9, term: 2 }, 0));
                assert_eq!((opened.recovered.hard_state.term, opened.recovered.hard_state.vote), (2, 1));
            }
        }
    }

    #[test]
    fn a_node_does_not_vote_if_its_log_has_lost_an_entry_that_the_state_does_not_have_yet() {
        let dir = tempfile::tempdir().unwrap();
        let config = folder(dir.path(), 5);
        let Opened { log, folder, .. } = open(&config).unwrap();
        let file = folder.log().join("0000000000000001.raftlog");
        let before = std::fs::read(&file).unwrap();
        let entries = vec![Entry { index: 10, term: 2, ..Entry::default() }];
        log.append(&LogWrite { entries, ..LogWrite::default() }, true).unwrap();
        assert!(folder.is_member());
        drop((log, folder));
        std::fs::write(&file, before).unwrap();
        assert!(!open(&config).unwrap().folder.is_member());

        std::fs::write(config.data.join("vote-anyway"), "").unwrap();
        assert!(open(&config).unwrap().folder.is_member());
        assert!(!config.data.join("vote-anyway").exists());
    }

    #[test]
    fn a_passing_fault_of_a_single_node_sets_nothing_aside_after_others_have_joined() {
        let dir = tempfile::tempdir().unwrap();
        let three = folder(dir.path(), 5);
        DataFolder::open(&three.data, three.id).unwrap().ask_for_rebuild().unwrap();
        drop(open(&alone(&three)).unwrap());
        assert_eq!(open(&three).unwrap().state.applied().index, 9);
    }

    #[test]
    fn a_single_node_begins_anew_without_a_valid_state_only_if_it_never_was_in_a_cluster() {
        for was_member in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let mut config = alone(&folder(dir.path(), 5));
            if !was_member {
                config.data = dir.path().join("new");
            }
            std::fs::write(DataFolder::open(&config.data, config.id).unwrap().state(), vec![0; 1 << 20]).unwrap();
            assert_eq!(open(&config).is_err(), was_member);
        }
    }

    #[test]
    fn a_damaged_list_of_nodes_is_taken_from_the_state() {
        let dir = tempfile::tempdir().unwrap();
        let config = folder(dir.path(), 5);
        let folder = DataFolder::open(&config.data, config.id).unwrap();
        let state = State::open(&folder.state(), STATE_CACHE_BYTES).unwrap();
        assert_eq!(members_known(&folder, &state).unwrap(), None, "it never had one");
        let two = Members::founding((1..=2).map(|id| (NodeId(id), format!("host:{id}"))));
        folder.set_members(&two).unwrap();
        let list = config.data.join("members.toml");
        std::fs::write(&list, std::fs::read_to_string(&list).unwrap().replace("host:2", "host:3")).unwrap();
        assert!(members_known(&folder, &state).is_err(), "the state has none");
        let in_state = Some(Value::Members(two.clone()));
        state.apply(Mark { index: 10, term: 2 }, [(Key::Members, in_state)]).unwrap();
        std::fs::write(&list, "no").unwrap();
        assert_eq!(members_known(&folder, &state).unwrap(), Some(two.clone()));
        assert_eq!(folder.members().unwrap(), Some(two), "and written anew");
    }
}
