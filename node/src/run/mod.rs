//! The task that owns the machine: takes events, steps the machine, and carries out the outputs.

mod callers;
mod changes;
mod clock;
mod record;
mod stopped;
mod troubles;
mod waits;

use crate::audit;
use crate::disk::{Disk, OwnSlices};
use crate::events::{Event, Events, NotBroken, NotChanged, Sink, Used, User};
use crate::peers::{Identity, Peers};
use crate::slices::{Slices, merge};
use crate::storage::DataFolder;
use baton_core::node::{Conn, Input, NodeMachine, Output, TICK_US};
use baton_core::types::NodeId;
pub(crate) use callers::Callers;
pub(crate) use changes::Changes;
pub use clock::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
pub(crate) use stopped::Stopped;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use troubles::Troubles;
pub(crate) use troubles::troubles_of;
use waits::Watch;

/// The most events that one step takes. Events that arrive together are processed, logged and sent as one batch.
const EVENTS_AT_ONCE: usize = 1024;
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The time after which a busy runner gives way between two steps. The node's connections and timers run on the same
/// thread, and the runner never waits by itself while events or entries are left.
const BUSY_MAX: Duration = Duration::from_millis(10);

pub(crate) struct Runner {
    pub(crate) id: NodeId,
    pub(crate) machine: NodeMachine,
    pub(crate) events: mpsc::UnboundedReceiver<Event>,
    /// The sending end of `events`, for tasks that work for the machine and report back.
    pub(crate) tell: Events,
    pub(crate) disk: Disk,
    pub(crate) peers: Arc<dyn Peers>,
    /// Whether a message has reached its receiver when `send` returns, because all nodes are in this process.
    pub(crate) sends_at_once: bool,
    pub(crate) slices: Arc<Slices>,
    pub(crate) own: Arc<OwnSlices>,
    /// The runtime for work that would hold up this task.
    pub(crate) bulk: tokio::runtime::Handle,
    pub(crate) mounts: BTreeMap<Conn, Sink>,
    pub(crate) callers: Callers,
    pub(crate) changes: Arc<Changes>,
    pub(crate) clock: Clock,
    pub(crate) folder: DataFolder,
    pub(crate) identity: Identity,
    /// Whether the node was told to stop from outside, and not by a failing disk.
    pub(crate) asked_to_stop: Arc<AtomicBool>,
}

impl Runner {
    pub(crate) async fn run(mut self) -> Result<(), Stopped> {
        let mut ticks = tokio::time::interval(Duration::from_micros(TICK_US));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut watch, mut troubles) = (Watch::default(), Troubles::default());
        let mut batch = Vec::with_capacity(EVENTS_AT_ONCE);
        let mut busy_since = None;
        let outcome = loop {
            let (mut inputs, mut tick) = (Vec::new(), None);
            tokio::select! {
                biased;
                _ = looks.tick() => {
                    if self.own.has_failed() {
                        let _ends_anyway = self.hand_lead_over().await;
                        break Err(Stopped::Slices);
                    }
                    inputs.extend(self.space());
                    let status = self.machine.status();
                    self.changes.set_has_leader(status.leader.is_some());
                    watch.look(&self.machine, status.copies, self.clock.mono());
                    for trouble in troubles.look(troubles_of(&status)) {
                        tracing::warn!(node = %self.id, "{trouble}");
                    }
                }
                _ = ticks.tick() => tick = Some(Input::Tick),
                taken = self.events.recv_many(&mut batch, EVENTS_AT_ONCE) => if taken == 0 { break Ok(()) },
                // Continue work that was too much for one step.
                () = std::future::ready(()), if self.machine.is_behind() => {}
            }
            let since = *busy_since.get_or_insert_with(Instant::now);
            // Every step takes the waiting events, and takes them before its tick finds a node silent.
            let room = EVENTS_AT_ONCE - batch.len();
            batch.extend(std::iter::from_fn(|| self.events.try_recv().ok()).take(room));
            if let Some(end) = self.sort(&mut batch, &mut inputs) {
                break end.and(self.hand_lead_over().await);
            }
            inputs.extend(tick);
            if let Err(stopped) = self.step(inputs).await {
                break Err(stopped);
            }
            if since.elapsed() >= BUSY_MAX {
                busy_since = None;
                serve_connections().await;
            } else if self.events.is_empty() && !self.machine.is_behind() {
                busy_since = None;
            }
        };
        if outcome.is_ok()
            && let Some(Output::Store { index, term, changes, soon }) = self.machine.stop()
        {
            self.disk.store(index, term, changes, soon);
        }
        self.disk.stop();
        outcome
    }

    /// Gives up the lead before the node ends. The others then elect a new leader at once, instead of waiting until
    /// they miss this one.
    async fn hand_lead_over(&mut self) -> Result<(), Stopped> {
        const ON_ITS_WAY: Duration = Duration::from_millis(30);
        if self.machine.leads() {
            self.step(vec![Input::StepDown]).await?;
            tokio::time::sleep(ON_ITS_WAY).await;
        }
        Ok(())
    }

    /// Handles a batch of events, and collects those that are inputs for the machine. If an event ends the node,
    /// returns the result with which it ends.
    fn sort(&mut self, batch: &mut Vec<Event>, inputs: &mut Vec<Input>) -> Option<Result<(), Stopped>> {
        let mut end = None;
        for event in batch.drain(..) {
            match event {
                Event::PeerMoved => {
                    if let Err(error) = record::addresses(&self.folder, &*self.peers) {
                        tracing::warn!("cannot write down the new address of a node: {error}");
                    }
                }
                Event::Input(input) => {
                    if let Input::MountLost(conn) = &input {
                        self.mounts.remove(conn);
                    }
                    inputs.push(input);
                }
                Event::Streamed { input, room } => {
                    drop(room);
                    inputs.push(input);
                }
                Event::Attach { conn, sink } => {
                    self.mounts.insert(conn, sink);
                }
                Event::Status(tell) => {
                    let _gone = tell.send(self.machine.status());
                }
                Event::Kept(tell) => {
                    let _gone = tell.send(waits::noticeable(&self.machine));
                }
                Event::Copies { of, max, tell } => {
                    let _gone = tell.send(self.machine.copies(of, max));
                }
                Event::Tokens { from, max, tell } => {
                    let _gone = tell.send(self.machine.tokens(from, max));
                }
                Event::Freeze { request, at, tell } => {
                    self.callers.wait_for_state(request, tell);
                    inputs.push(Input::Freeze { request, at });
                }
                Event::WhoUses { question, ino, tell } => {
                    self.callers.wait_for_users(question, tell);
                    inputs.push(Input::WhoUses { question, ino });
                }
                Event::BreakLocks { order, tell } => {
                    if self.machine.leads() {
                        self.callers.wait_for_locks(order.request, tell);
                        inputs.push(Input::BreakLocks(order));
                    } else {
                        let _gone = tell.send(Err(NotBroken::NotLeading));
                    }
                }
                Event::ChangeMembers { request, change, tell } => {
                    if self.machine.leads() {
                        self.callers.wait_for_members(request, tell);
                        inputs.push(Input::ChangeMembers { request, change });
                    } else {
                        let _gone = tell.send(Err(NotChanged::NotLeading));
                    }
                }
                Event::AwaitAccess { request, tell } => self.callers.wait_for_access(request, tell),
                Event::Overtaken(before) => {
                    let (slices, after) = (self.slices.clone(), self.disk.state());
                    self.bulk.spawn_blocking(move || slices.note_what_went(&*before, &*after));
                }
                Event::AnotherBuild(error) => end = Some(Err(error.into())),
                Event::Removed => end = Some(Err(Stopped::Removed)),
                Event::Misplaced(why) => end = Some(Err(Stopped::Misplaced(why))),
                Event::Stop if self.asked_to_stop.load(Ordering::SeqCst) => end = Some(Ok(())),
                Event::Stop => end = Some(Err(Stopped::Disk)),
            }
        }
        end
    }

    fn space(&self) -> Option<Input> {
        self.disk.room().space().map(Input::Space)
    }

    /// Steps the machine with these inputs and those that follow from them. Then lets the machine apply some of the
    /// entries that it has postponed.
    async fn step(&mut self, mut inputs: Vec<Input>) -> Result<(), Stopped> {
        let (mut has_persisted, mut caught_up) = (false, false);
        loop {
            let outputs = match inputs.is_empty() {
                false => self.machine.step(self.clock.now(), inputs.drain(..)),
                true if caught_up || !self.machine.is_behind() => return Ok(()),
                true => {
                    caught_up = true;
                    // The leader waits for the acknowledgement, which leaves only when this thread is free.
                    if has_persisted && !self.sends_at_once {
                        tokio::task::yield_now().await;
                    }
                    self.machine.catch_up(self.clock.now())
                }
            };
            for output in outputs {
                has_persisted |= matches!(output, Output::Persist(_));
                self.carry_out(output, &mut inputs)?;
            }
            if !self.machine.leads() {
                self.callers.lead_was_lost();
            }
        }
    }

    fn carry_out(&mut self, output: Output, inputs: &mut Vec<Input>) -> Result<(), Stopped> {
        match output {
            Output::Peer { to, message } => self.peers.send(to, message),
            Output::Mount { conn, message } => {
                if let Some(sink) = self.mounts.get(&conn) {
                    sink(message);
                }
            }
            // A follower writes at once, on this thread, because its leader waits for the write. A leader may do the
            // same if its messages have already reached the other nodes, in the same process. Over a network, a
            // leader's messages leave only when this thread is free again. If the leader wrote first, the nodes would
            // sync one after the other.
            Output::Persist(write) => {
                let at_once = self.sends_at_once || !self.machine.leads();
                if !at_once || !self.disk.write_log_now(&write)? {
                    self.disk.queue_log(write);
                } else {
                    inputs.push(Input::Persisted(write.number));
                }
            }
            Output::Store { index, term, changes, soon } => self.disk.store(index, term, changes, soon),
            Output::Free(unneeded) => self.disk.free(unneeded),
            Output::Changed(applied) => self.changes.add(applied),
            Output::Compact { index, term } => self.disk.compact(index, term),
            Output::FetchSnapshot { from } => {
                tracing::info!("this node is far behind: it fetches the whole state from node {from}");
                self.disk.import(self.peers.snapshot(from));
            }
            Output::BecomeMember => {
                self.folder.set_member()?;
                inputs.push(Input::MemberRecorded);
            }
            Output::Cluster(cluster) => {
                self.folder.set_cluster(cluster)?;
                self.identity.set_cluster(cluster);
            }
            Output::DropSlices(ids) => {
                let own = self.own.clone();
                self.bulk.spawn(async move { own.free(ids).await });
            }
            Output::SpareReplica(id) => self.slices.note_spare(id),
            Output::Merge(order) => {
                self.bulk.spawn(merge(order, self.machine.reader(), self.slices.clone(), self.tell.clone()));
            }
            Output::Frozen { request, state } => self.callers.frozen(request, state),
            Output::AskedMounts { question, mounts } => self.callers.uses(question, Used::Asked(mounts)),
            Output::Uses { question, session, open, writes } => {
                self.callers.uses(question, Used::By(User { session, open, writes }));
            }
            Output::Broke { request, reply } => self.callers.broke_locks(request, reply),
            Output::MembersChanged { request, outcome } => self.callers.members_changed(request, outcome),
            Output::AccessChanged { request, outcome, .. } => self.callers.access_changed(request, outcome),
            Output::Refused { who, what } => audit::refused(audit::name(who, &self.machine.reader().access()), what),
            Output::SessionEnded { session, last } => tracing::debug!(%session, last, "a session has ended"),
            Output::Revoked { session, inos } => {
                tracing::info!(%session, objects = inos.len(), "a mount does not answer, and has lost delegations that others wait for");
            }
            Output::CameTooLate { session, ino } => {
                tracing::warn!(%session, %ino, "a mount has changed an object that it had lost while it did not answer, so its session ends");
            }
            Output::Mispredicted { session, what, reply } => {
                tracing::error!(%session, what, ?reply, "a mount's change had another outcome here, so its session ends; please report this bug");
            }
            Output::Members(members) => {
                record::members(&self.folder, members.clone(), &*self.peers)?;
                self.identity.set_members(&members);
                self.peers.members(&members);
                self.slices.set_members(members.clone());
                if members.was_removed(self.id) {
                    return Err(Stopped::Removed);
                }
            }
            Output::Keeps(version) => record::version(&mut self.folder, version, &self.asked_to_stop)?,
            Output::NewLeader(new) if new.before.is_some() => tracing::warn!(node = %self.id, "{new}"),
            Output::NewLeader(new) => tracing::info!(node = %self.id, "{new}"),
            Output::InForce(version) => {
                tracing::info!("version {version} is in force in the cluster");
                self.identity.set_in_force(version);
            }
            Output::StopUnspoken(unspoken) => return Err(Stopped::Unspoken(unspoken)),
            Output::Stop(why) => {
                if let Some(error) = self.disk.state_of_another_build() {
                    return Err(error.into());
                }
                if self.disk.state_failed() {
                    return Err(Stopped::Disk);
                }
                self.folder.ask_for_rebuild()?;
                return Err(Stopped::Machine(why));
            }
        }
        Ok(())
    }
}

/// Lets the connections on this thread send and receive. The runtime polls the sockets at the end of the first yield,
/// so the tasks that read them run only in the second.
async fn serve_connections() {
    tokio::task::yield_now().await;
    tokio::task::yield_now().await;
}
