//! The calls under way.

use super::call::{Call, CallId, Running, Want};
use super::io::Output;
use crate::meta::Query;
use crate::meta::ops::AwaitsLock;
use crate::types::{Cred, Ino, SessionId, SliceId};
use std::collections::{BTreeMap, BTreeSet};

/// The mount's own calls are numbered from here; programs' never get that far.
const OWN_CALLS: u64 = 1 << 62;

/// The call of the listings that are asked for ahead. No such call runs.
pub(super) const NOBODY: CallId = CallId(u64::MAX);
/// The calls of the commands that no program waits for, and of the renewals of delegations. No such calls run.
pub(super) const JOURNAL: CallId = CallId(u64::MAX - 1);
pub(super) const RENEWAL: CallId = CallId(u64::MAX - 2);
/// The call of the layouts that are asked for ahead.
pub(super) const READ_AHEAD: CallId = CallId(u64::MAX - 3);
/// The call that lists a large directory for its holder.
pub(super) const LOADING: CallId = CallId(u64::MAX - 4);

/// Whether a program made this call and waits for its outcome.
pub(super) fn is_a_programs(id: CallId) -> bool {
    id.0 < OWN_CALLS
}

#[derive(Default)]
pub(super) struct Calls {
    /// Most calls end at once, and the map would copy each of them several times.
    running: BTreeMap<CallId, Box<Running>>,
    /// The last call that a program made.
    last: CallId,
    /// The numbers of the mount's own calls, and of slices.
    own: u64,
    slices: u64,
    /// The calls that wait for a delegated object, or for room in the journal. They try again when something has changed.
    pub(super) parked: BTreeSet<CallId>,
}

impl Calls {
    /// Notes that a program made this call, which may end at once.
    pub(super) fn made(&mut self, id: CallId) {
        self.last = self.last.max(id);
    }

    pub(super) fn begin(&mut self, id: CallId, running: Box<Running>) {
        self.running.insert(id, running);
    }

    /// Begins a call that no program made and nobody waits for.
    pub(super) fn begin_own(&mut self, call: Call, now: u64) -> CallId {
        let id = CallId(OWN_CALLS + self.own);
        self.own += 1;
        self.begin(id, Box::new(Running::new(Cred::ROOT, None, call, now)));
        id
    }

    pub(super) fn end(&mut self, id: CallId) -> Option<Box<Running>> {
        self.running.remove(&id)
    }

    pub(super) fn get(&self, id: CallId) -> Option<&Running> {
        self.running.get(&id).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, id: CallId) -> Option<&mut Running> {
        self.running.get_mut(&id).map(Box::as_mut)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (CallId, &Running)> {
        self.running.iter().map(|(id, running)| (*id, &**running))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Running> {
        self.running.values_mut().map(Box::as_mut)
    }

    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    pub(super) fn last(&self) -> CallId {
        self.last
    }

    pub(super) fn those(&self, are: impl Fn(&Running) -> bool) -> Vec<CallId> {
        self.iter().filter(|(_, running)| are(running)).map(|(id, _)| id).collect()
    }

    /// Has the shell store the slice that a call needs. Without a session the slice has no name yet, and the call tries
    /// again later.
    pub(super) fn put(&mut self, id: CallId, session: Option<SessionId>, now: u64) -> Option<Output> {
        let running = self.running.get_mut(&id)?;
        let Some(session) = session else {
            running.try_later(now);
            return None;
        };
        let slice = running.slice(|| {
            self.slices += 1;
            SliceId { session, number: self.slices }
        });
        let Some(Want::Put(data)) = &running.want else { return None };
        Some(Output::Put { call: id, id: slice, data: data.clone(), file: running.call.about() })
    }

    /// Whether a call is under way for which the kernel has this directory locked.
    pub(super) fn are_in(&self, dir: Ino) -> bool {
        self.running.values().any(|running| running.call.is_in(dir))
    }

    /// Whether a call is under way that changes names in this directory. The kernel has the directory locked for it
    /// alone.
    pub(super) fn change(&self, dir: Ino) -> bool {
        self.running.values().any(|running| running.call.changes_names_in(dir))
    }

    /// Whether this call or an earlier one is reading pages of a file.
    pub(super) fn read_pages(&self, ino: Ino, up_to: CallId) -> bool {
        let reads = |call: &Call| call.reads_pages().is_some_and(|(of, _)| of == ino);
        self.running.range(..=up_to).any(|(_, running)| reads(&running.call))
    }

    pub(super) fn files_being_read(&self) -> impl Iterator<Item = Ino> {
        self.running.values().filter_map(|running| running.call.reads_pages()).map(|(ino, _)| ino)
    }

    /// Whether the kernel is writing a mapped page of a file back.
    pub(super) fn is_writing_back(&self, ino: Ino) -> bool {
        self.running.values().any(|running| running.call.writes_mapped() == Some(ino))
    }

    /// Returns the beginning of the oldest lookup or listing.
    pub(super) fn finding_names_since(&self) -> Option<u64> {
        self.running.values().filter(|running| running.call.finds_names()).map(|running| running.began).min()
    }

    /// Returns the oldest call that may still open an object.
    pub(super) fn oldest_open(&self) -> Option<CallId> {
        self.iter().find(|(_, running)| running.call.opens()).map(|(id, _)| id)
    }

    /// Returns the question whether the lock that a call waits for was given out.
    pub(super) fn grant(&self, id: CallId) -> Option<Query> {
        match self.running.get(&id)?.want {
            Some(Want::Grant { ino, by, ticket }) => Some(AwaitsLock { ino, by, ticket }.into()),
            _ => None,
        }
    }

    pub(super) fn next_slice(&mut self, session: SessionId) -> SliceId {
        self.slices += 1;
        SliceId { session, number: self.slices }
    }
}
