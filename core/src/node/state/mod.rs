//! # The state: everything that the applied entries add up to
//!
//! The same entries turn the same state into the same state on every node. So this part knows no clock, role or
//! configuration, and answers with [`Effect`]s, which the other parts carry out.
//!
//! ```text
//!   committed entries --> queue --> apply --+--> view --> state store, once the log is on the disk
//!                                           +--> effects: replies, locks that came, members, ...
//! ```
//! The struct is here. `apply` takes entries apart, `items` applies their items, `keep` runs operations and keeps their
//! changes, and `store` hands these to the disk.

mod apply;
mod delegations;
mod effects;
mod freezing;
mod guests;
mod items;
mod keep;
mod store;
mod version;
mod watching;

pub(super) use effects::{Effect, Outcome, Refusal, Waste};
pub(super) use guests::Denied;
pub(super) use store::STORE_AT;
pub use version::{in_force, spoken_in_force};

use super::config::Unfit;
use super::io::Output;
use crate::meta::{Key, Store, Value};
use crate::protocol::{Item, Speaks};
use crate::session::Session;
use crate::types::{ClusterId, SessionId, Stamp};
use crate::view::{Base, Reader, Shared, View, listed};
use raft::eraftpb::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};
use watching::Watching;

pub(super) struct State {
    shared: Arc<Shared>,
    /// The sessions, as in the view. Changed ones are written back to the view at the end of each entry.
    sessions: BTreeMap<SessionId, Session>,
    /// Index and term of the last entry applied to the view.
    applied: (u64, u64),
    cluster: Option<ClusterId>,
    /// The version in force, once there is a cluster.
    in_force: Option<u32>,
    /// Entries that are committed and not applied yet. While a node fetches a snapshot, they stay here, because the
    /// fetched state may replace the state store at any moment.
    queue: VecDeque<Entry>,
    /// The entry that has been applied in part.
    applying: Option<Applying>,
    /// Index and term of the changes that are being stored, and whether the state store has got them. The changes wait
    /// until the log has their entries durably.
    storing: Option<(u64, u64)>,
    handed_over: bool,
    /// The consequences that the other parts have not carried out yet.
    effects: Vec<Effect>,
    /// The entries after which a snapshot is wanted, each with its request.
    freezing: BTreeSet<(u64, u64)>,
    watching: Watching,
    /// The number of commands applied since the process started, by kind.
    counts: BTreeMap<&'static str, u64>,
    /// The bytes of all writes that were applied since the process started.
    written: u64,
    /// The versions that this build speaks. The node stops if any other comes into force.
    speaks: Speaks,
    /// The same on every node: see [`Config`](super::Config).
    extents_at_once: usize,
}

/// An entry that is being applied.
struct Applying {
    at: (u64, u64),
    /// The version in which it was written.
    written_by: u32,
    stamp: Stamp,
    items: std::vec::IntoIter<Item>,
    /// Sessions whose records changed.
    touched: BTreeSet<SessionId>,
}

impl State {
    pub(super) fn new(base: Base, stored: (u64, u64), speaks: Speaks, extents_at_once: usize) -> State {
        State {
            shared: Shared::new(base, stored),
            sessions: BTreeMap::new(),
            applied: stored,
            cluster: None,
            in_force: None,
            queue: VecDeque::new(),
            applying: None,
            storing: None,
            handed_over: false,
            effects: Vec::new(),
            freezing: BTreeSet::new(),
            watching: Watching::starting_after(stored.0),
            counts: BTreeMap::new(),
            written: 0,
            speaks,
            extents_at_once,
        }
    }

    /// Loads the parts of the state that are kept in memory: at the start, and after a snapshot replaced the state.
    pub(super) fn load(&mut self) -> Result<(), Unfit> {
        let unreadable = |_| Unfit::Damaged("the state store cannot be read".into());
        let view = self.shared.read();
        let version = spoken_in_force(&*view, self.speaks)?;
        let volume = view.get(&Key::Volume).map_err(unreadable)?;
        let (from, to) = (Key::Session(SessionId(0)), Key::Session(SessionId(u64::MAX)));
        let sessions = view.range(&from, &to, usize::MAX).map_err(unreadable)?;
        let listed = listed(&*view).map_err(unreadable)?;
        let access = match view.get(&Key::Access).map_err(unreadable)? {
            Some(Value::Access(list)) => list,
            _ => Arc::default(),
        };
        drop(view);
        self.write().access = access;
        self.load_delegations().map_err(unreadable)?;
        self.is_in_force(version);
        if let Some(Value::Volume(volume)) = volume {
            self.cluster = Some(volume.cluster).filter(|c| c.0 != 0);
        }
        self.sessions = sessions
            .into_iter()
            .filter_map(|(key, value)| match (key, value) {
                (Key::Session(id), Value::Session(session)) => Some((id, session)),
                _ => None,
            })
            .collect();
        if let Some(cluster) = self.cluster {
            self.does(Output::Cluster(cluster));
        }
        self.effects.extend(listed.map(Effect::Listed));
        Ok(())
    }

    /// Returns the consequences that were not carried out yet.
    pub(super) fn effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    fn does(&mut self, output: Output) {
        self.effects.push(Effect::Do(output));
    }

    fn stop(&mut self, why: impl Into<String>) {
        self.does(Output::Stop(why.into()));
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, View> {
        self.shared.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.shared.write()
    }

    pub(super) fn reader(&self) -> Reader {
        Reader(self.shared.clone())
    }

    pub(super) fn has_followed_for(&self, micros: u64) {
        self.shared.has_followed_for(micros);
    }

    pub(super) fn allow_reads_until(&self, until: u64) {
        self.shared.allow_reads_until(until);
    }

    pub(super) fn may_read(&self, now: u64) -> bool {
        self.shared.may_read(now)
    }

    /// Returns the index and the term of the last applied entry.
    pub(super) fn applied(&self) -> (u64, u64) {
        self.applied
    }

    /// Returns the timestamp of the entry that is being applied, if it has items left.
    pub(super) fn current_stamp(&self) -> Option<Stamp> {
        self.applying.as_ref().filter(|entry| entry.items.len() > 0).map(|entry| entry.stamp)
    }

    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    pub(super) fn in_force(&self) -> Option<u32> {
        self.in_force
    }

    pub(super) fn extents_at_once(&self) -> usize {
        self.extents_at_once
    }

    pub(super) fn sessions(&self) -> &BTreeMap<SessionId, Session> {
        &self.sessions
    }

    /// Returns the number of commands applied since the process started, by kind.
    pub(super) fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Whether a command was applied already, or its session is over.
    pub(super) fn has_applied(&self, session: SessionId, number: u64) -> bool {
        self.sessions.get(&session).is_none_or(|session| number <= session.last)
    }
}
