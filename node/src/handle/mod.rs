//! The interface of a running node for the rest of the process.

mod conn;
mod jobs;

use crate::activity::Meter;
use crate::events::{Event, Events, NotBroken, NotChanged, NotFrozen, Used, User};
use crate::random::drawn;
use crate::run::Clock;
use crate::slices::Slices;
use baton_core::meta::locks::FileLock;
use baton_core::meta::ops::BreakLocks;
use baton_core::meta::{Answer, Key, Query, Value};
use baton_core::node::{Conn, CopyRow, Input, Kept, Status, in_force};
use baton_core::protocol::{KNOWS_GUESTS, LIMITS_BYTES};
use baton_core::session::{Reply, ToMount};
use baton_core::token::Row;
use baton_core::types::{
    AccessChange, AccessError, AccessOrder, Cred, Errno, Ino, Invite, MemberChange, Members, NodeId, Principal,
    SessionId,
};
use baton_core::view::{Frozen, Reader};
pub use conn::MountConn;
pub use jobs::{JobStream, Jobs};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The time limit for an order. A leader that cannot commit steps down much earlier.
const ORDER_WITHIN: Duration = Duration::from_secs(10);
/// The pause before an order about a delegated object is repeated. The first order has recalled the delegation.
const RETURN_WITHIN: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct NodeHandle {
    id: NodeId,
    events: Events,
    reader: Reader,
    clock: Clock,
    slices: Arc<Slices>,
    /// The number of the next connection.
    conns: Arc<AtomicU64>,
    jobs: Arc<OnceLock<Arc<Jobs>>>,
    meter: Arc<Meter>,
    page_link: Arc<OnceLock<String>>,
}

impl NodeHandle {
    pub(crate) fn new(id: NodeId, events: Events, reader: Reader, clock: Clock, slices: Arc<Slices>) -> NodeHandle {
        let (jobs, meter, page_link) = Default::default();
        NodeHandle { id, events, reader, clock, slices, conns: Arc::new(AtomicU64::new(1)), jobs, meter, page_link }
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Sets the service that carries out the jobs of this node's callers. Only the first call counts.
    pub fn offer(&self, jobs: Arc<Jobs>) {
        let _already = self.jobs.set(jobs);
    }

    /// Returns the service that carries out jobs, or `None` before [`Self::offer`] was called.
    pub(crate) fn jobs(&self) -> Option<&Jobs> {
        self.jobs.get().map(|jobs| &**jobs)
    }

    pub fn meter(&self) -> &Arc<Meter> {
        &self.meter
    }

    /// Sets the link that operators get for this node's page. Only the first call counts.
    pub fn set_page_link(&self, link: String) {
        let _already = self.page_link.set(link);
    }

    pub(crate) fn page_link(&self) -> Option<String> {
        self.page_link.get().cloned()
    }

    /// Returns the commands that wait for a mount of this node to give a copy back.
    pub(crate) async fn kept(&self) -> Option<Vec<Kept>> {
        let (tell, told) = oneshot::channel();
        self.tell(Event::Kept(tell));
        told.await.ok()
    }

    /// Connects an operator's mount. The connection ends when the returned value is dropped.
    pub fn attach(&self, sink: impl Fn(ToMount) + Send + 'static) -> MountConn {
        self.attach_as(Principal::Operator, sink)
    }

    pub(crate) fn attach_as(&self, who: Principal, sink: impl Fn(ToMount) + Send + 'static) -> MountConn {
        let conn = Conn(self.conns.fetch_add(1, Ordering::Relaxed));
        let meter = self.meter.clone();
        let sink = move |message| {
            meter.sent(conn, &message);
            sink(message);
        };
        self.tell(Event::Attach { conn, sink: Box::new(sink) });
        self.tell(Event::Input(Input::MountIs(conn, who)));
        MountConn::new(conn, self.events.clone(), self.meter.clone())
    }

    /// Answers a query at once, if this node is sure to have the latest state.
    pub fn ask_now(&self, cred: &Cred, query: &Query) -> Option<Reply> {
        self.reader.ask(|| self.clock.mono(), cred, query)
    }

    /// Returns this node's token records, beginning with this object.
    pub async fn tokens(&self, from: Ino, max: usize) -> Option<Vec<Row<NodeId>>> {
        let (tell, told) = oneshot::channel();
        self.tell(Event::Tokens { from, max, tell });
        told.await.ok()
    }

    /// Returns this node's mounts that have copies of an object, or of any object.
    pub async fn copies(&self, of: Option<Ino>, max: usize) -> Option<Vec<CopyRow>> {
        let (tell, told) = oneshot::channel();
        self.tell(Event::Copies { of, max, tell });
        told.await.ok()
    }

    /// Returns this node's mounts that have an object open, and the number of mounts that did not answer.
    pub async fn users(&self, ino: Ino) -> (Vec<User>, usize) {
        const WITHIN: Duration = Duration::from_millis(500);
        let question = drawn();
        let (tell, mut told) = mpsc::unbounded_channel();
        self.tell(Event::WhoUses { question, ino, tell });
        let (mut users, mut silent) = (Vec::new(), 0);
        let listen = async {
            while let Some(used) = told.recv().await {
                match used {
                    Used::Asked(mounts) => silent = mounts,
                    Used::By(user) => {
                        silent = silent.saturating_sub(1);
                        users.extend(Some(user).filter(|user| user.open));
                    }
                }
                if silent == 0 {
                    return;
                }
            }
        };
        let _in_time = tokio::time::timeout(WITHIN, listen).await;
        (users, silent)
    }

    /// Returns a consistent snapshot of the state after this entry, or of the current state.
    pub async fn freeze(&self, at: Option<u64>) -> Result<Frozen, NotFrozen> {
        let request = drawn();
        let (tell, told) = oneshot::channel();
        self.tell(Event::Freeze { request, at, tell });
        let frozen = tokio::time::timeout(ORDER_WITHIN, told).await;
        frozen.map_err(|_| NotFrozen::TooLong)?.map_err(|_| NotFrozen::Stopped)?.ok_or(NotFrozen::Passed)
    }

    /// Breaks all locks on an object, or only those of one session. Returns the broken locks once the order is
    /// committed.
    pub async fn break_locks(&self, ino: Ino, session: Option<SessionId>) -> Result<Vec<FileLock>, NotBroken> {
        tokio::time::timeout(ORDER_WITHIN, self.break_present_locks(ino, session))
            .await
            .map_err(|_| NotBroken::TooLong)?
    }

    /// Breaks the locks of those who hold them now. If a delegation has to return first, the lock may pass on meanwhile,
    /// and its next holder keeps it.
    async fn break_present_locks(&self, ino: Ino, only: Option<SessionId>) -> Result<Vec<FileLock>, NotBroken> {
        let holders = match self.reader().with_state(|state| state.get(&Key::Locks(ino))) {
            Ok(Some(Value::Locks(locks))) => locks.holders(),
            Ok(_) => BTreeSet::new(),
            Err(_) => return Err(NotBroken::Refused(Errno::EIO)),
        };
        if let Some(broken) = self.order_break(ino, only).await? {
            return Ok(broken);
        }
        let mut broken = Vec::new();
        for holder in holders.into_iter().filter(|holder| only.is_none_or(|only| only == *holder)) {
            broken.extend(loop {
                tokio::time::sleep(RETURN_WITHIN).await;
                if let Some(locks) = self.order_break(ino, Some(holder)).await? {
                    break locks;
                }
            });
        }
        Ok(broken)
    }

    /// Returns the broken locks, or `None` if the object is delegated.
    async fn order_break(&self, ino: Ino, session: Option<SessionId>) -> Result<Option<Vec<FileLock>>, NotBroken> {
        let (tell, told) = oneshot::channel();
        self.tell(Event::BreakLocks { order: BreakLocks { ino, session, request: drawn() }, tell });
        match told.await.map_err(|_| NotBroken::Stopped)?? {
            Reply::Done(Answer::Broken(locks)) => Ok(Some(locks)),
            Reply::Done(Answer::Delegated(_)) => Ok(None),
            Reply::Failed(Errno::ESTALE) => Err(NotBroken::NoSuchObject),
            Reply::Failed(errno) => Err(NotBroken::Refused(errno)),
            Reply::Done(_) | Reply::NeedGroups => Err(NotBroken::Refused(Errno::EIO)),
        }
    }

    /// Changes the list of the cluster's nodes. Once the change is committed, returns the number of the node that was
    /// changed, and the new list as this node has it.
    pub async fn change_members(&self, change: MemberChange) -> Result<(NodeId, Members), NotChanged> {
        let request = drawn();
        let (tell, told) = oneshot::channel();
        self.tell(Event::ChangeMembers { request, change, tell });
        let outcome = tokio::time::timeout(ORDER_WITHIN, told).await;
        let node = outcome.map_err(|_| NotChanged::TooLong)?.map_err(|_| NotChanged::Stopped)??;
        let listed = self.reader.with_state(|state| state.get(&Key::Members));
        match listed {
            Ok(Some(Value::Members(members))) => Ok((node, members)),
            _ => Err(NotChanged::Stopped),
        }
    }

    /// Fails unless every node can tell principals apart. An older build would take everybody for an operator.
    pub(crate) fn knows_guests(&self) -> Result<(), tonic::Status> {
        self.is_in_force(KNOWS_GUESTS)
    }

    /// Fails unless this version is in force, or a later one.
    fn is_in_force(&self, version: u32) -> Result<(), tonic::Status> {
        match self.reader.with_state(|state| in_force(state)) {
            Ok(Some(in_force)) if in_force >= version => Ok(()),
            Ok(None) => Err(tonic::Status::unavailable("the cluster has not been formed yet; see `baton status`")),
            _ => Err(tonic::Status::unavailable("not all nodes are running with this version yet; see `baton status`")),
        }
    }

    /// Changes the access list, and returns when this node has applied the change. The change waits for the version
    /// that knows it, because a new cluster has no version until it is formed.
    pub(crate) async fn change_access(&self, change: AccessChange) -> Result<(), tonic::Status> {
        const AGAIN: Duration = Duration::from_millis(500);
        let version = version_for(&change);
        let decided = async {
            loop {
                while self.is_in_force(version).is_err() {
                    tokio::time::sleep(AGAIN).await;
                }
                let order =
                    AccessOrder { request: drawn(), revision: self.reader.access().revision, change: change.clone() };
                let (tell, mut told) = oneshot::channel();
                self.tell(Event::AwaitAccess { request: order.request, tell });
                let outcome = loop {
                    self.tell(Event::Input(Input::Access(order.clone())));
                    if let Ok(outcome) = tokio::time::timeout(AGAIN, &mut told).await {
                        break outcome;
                    }
                };
                if outcome != Ok(Err(AccessError::Overtaken)) {
                    return outcome;
                }
            }
        };
        match tokio::time::timeout(ORDER_WITHIN, decided).await {
            Ok(Ok(outcome)) => outcome.map_err(|why| tonic::Status::failed_precondition(why.to_string())),
            _ => self
                .is_in_force(version)
                .and(Err(tonic::Status::unavailable("no leader has answered within 10 s; see `baton status`"))),
        }
    }

    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Returns the number of slices on this node's disk, and the number of bytes in them.
    pub fn slice_stats(&self) -> (u64, u64) {
        let stats = self.slices.stats();
        (stats.slices as u64, stats.bytes)
    }

    /// Returns the number of bytes that this node has fetched from other nodes for its own readers.
    pub fn fetched_bytes(&self) -> u64 {
        self.slices.fetched_bytes()
    }

    pub fn slices(&self) -> &Arc<Slices> {
        &self.slices
    }

    /// Returns the node's status; `None` if the node has stopped.
    pub async fn status(&self) -> Option<Status> {
        let (tell, told) = oneshot::channel();
        self.tell(Event::Status(tell));
        told.await.ok()
    }

    /// Whether the node's own task still runs.
    pub fn is_running(&self) -> bool {
        !self.events.is_closed()
    }

    pub(crate) fn tell(&self, event: Event) {
        // A stopped node ignores events; a caller that waits for an answer sees its channel closed.
        let _stopped = self.events.send(event);
    }
}

/// Returns the first version that knows this change of the access list.
fn version_for(change: &AccessChange) -> u32 {
    match change {
        AccessChange::Invite(Invite { rights, .. }) | AccessChange::Set { rights, .. }
            if rights.mebibytes.is_some() =>
        {
            LIMITS_BYTES
        }
        _ => KNOWS_GUESTS,
    }
}
