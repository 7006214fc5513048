//! Counts the messages between a node and its mounts.

use super::second::{Second, Work, ranked};
use super::waits::LockWait;
use crate::unpoisoned::unpoisoned;
use baton_core::meta::{Op, Query};
use baton_core::node::Conn;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{Ino, SessionId};
use baton_proto::v1::Sample;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Ten minutes of samples.
const SAMPLES_MAX: usize = 600;
const BUSIEST_FILES: usize = 10;
/// The most commands of one mount that are timed at once.
const TIMED_MAX: usize = 256;
const ONE_OPERATION: Work = Work { operations: 1, read: 0, written: 0 };

/// The counters of a node. Any thread may count.
#[derive(Default)]
pub struct Meter(Mutex<Counts>);

/// The rates of the last ten minutes, and the mounts and files of the last second.
#[derive(Clone, Default)]
pub(crate) struct Recent {
    pub(crate) samples: VecDeque<Sample>,
    pub(crate) mounts: Vec<(SessionId, Work)>,
    pub(crate) files: Vec<(Ino, Work)>,
}

#[derive(Default)]
struct Counts {
    total: Work,
    second: Second,
    recent: Recent,
    waits: Vec<LockWait>,
    mounts: BTreeMap<Conn, Mount>,
}

#[derive(Default)]
struct Mount {
    session: Option<SessionId>,
    /// The number of the newest command. A command that is sent again does not count again.
    newest: u64,
    /// The numbers of unanswered commands, with their times of arrival.
    timed: VecDeque<(u64, Instant)>,
}

impl Meter {
    /// Returns all work since the node's start.
    pub fn total(&self) -> Work {
        self.lock().total
    }

    /// Returns the age of the oldest request for a file lock in the cluster.
    pub fn longest_wait(&self) -> Duration {
        self.lock().waits.iter().map(|wait| wait.since.elapsed()).max().unwrap_or_default()
    }

    /// Counts bytes of slices that a mount asks for.
    pub fn read(&self, bytes: u32) {
        self.lock().count(None, None, Work { read: bytes.into(), ..Work::default() });
    }

    pub(crate) fn asked(&self, conn: Conn, query: &Query) {
        let mut counts = self.lock();
        let session = counts.mounts.get(&conn).and_then(|mount| mount.session);
        counts.count(session, query.subject(), ONE_OPERATION);
    }

    pub(crate) fn attached(&self, conn: Conn) {
        self.lock().mounts.insert(conn, Mount::default());
    }

    pub(crate) fn lost(&self, conn: Conn) {
        self.lock().mounts.remove(&conn);
    }

    pub(crate) fn received(&self, conn: Conn, message: &ToNode) {
        let commands = match message {
            ToNode::Commands(commands) => commands,
            ToNode::Ask { query, .. } | ToNode::Guess { query, .. } => return self.asked(conn, query),
            _ => return,
        };
        let (now, mut counts) = (Instant::now(), self.lock());
        for command in commands {
            let Some(mount) = counts.mounts.get_mut(&conn).filter(|mount| command.number > mount.newest) else {
                continue;
            };
            mount.newest = command.number;
            if mount.timed.len() < TIMED_MAX {
                mount.timed.push_back((command.number, now));
            }
            let session = mount.session;
            for (file, written) in command.op.parts().map(target) {
                counts.count(session, file, Work { written, ..ONE_OPERATION });
            }
        }
    }

    pub(crate) fn sent(&self, conn: Conn, message: &ToMount) {
        let Counts { mounts, second, .. } = &mut *self.lock();
        let Some(mount) = mounts.get_mut(&conn) else { return };
        match message {
            ToMount::Welcome { session, .. } => *mount = Mount { session: Some(*session), ..Mount::default() },
            ToMount::Replies(replies) => {
                let last = replies.last().map_or(0, |(number, _)| *number);
                let answered = mount.timed.partition_point(|(number, _)| *number <= last);
                mount.timed.drain(..answered).for_each(|(_, arrived)| second.took(arrived.elapsed()));
            }
            _ => {}
        }
    }

    pub(crate) fn recent(&self) -> Recent {
        self.lock().recent.clone()
    }

    pub(crate) fn waits(&self) -> Vec<LockWait> {
        self.lock().waits.clone()
    }

    pub(super) fn end_second(&self, lasted: Duration, allocated: u64, waits: Vec<LockWait>) {
        let mut second = std::mem::take(&mut self.lock().second);
        let sample = second.sample(lasted, allocated);
        let (mounts, mut files) = (ranked(second.mounts, lasted), ranked(second.files, lasted));
        files.truncate(BUSIEST_FILES);
        let mut counts = self.lock();
        if counts.recent.samples.len() == SAMPLES_MAX {
            counts.recent.samples.pop_front();
        }
        counts.recent.samples.push_back(sample);
        (counts.recent.mounts, counts.recent.files, counts.waits) = (mounts, files, waits);
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        unpoisoned(self.0.lock())
    }
}

impl Counts {
    fn count(&mut self, mount: Option<SessionId>, file: Option<Ino>, work: Work) {
        self.total.add(work);
        self.second.count(mount, file, work);
    }
}

/// Returns the file or folder that an operation works on, and the bytes that it writes.
fn target(op: &Op) -> (Option<Ino>, u64) {
    match op {
        Op::Write(write) => (Some(write.ino), write.data.size()),
        Op::CreateWhole(create) => (Some(create.dir), create.data.len() as u64),
        Op::SetAttr(set) => (Some(set.ino), 0),
        Op::Lock(lock) => (Some(lock.ino), 0),
        Op::Unlock(unlock) => (Some(unlock.ino), 0),
        op => (op.names().first().map(|(dir, _)| *dir), 0),
    }
}
