//! Owns the mount's machine and carries out its outputs.
//!
//! The thread that brings an input also steps the machine, under a mutex. A call that needs no waiting is therefore
//! answered on its own thread: waking another thread costs more than most operations. Outputs whose order matters
//! (commands, and the notices that the kernel must get before them) are sent under the mutex, all others after it is
//! released.

mod ending;
mod log;
mod pace;

pub use pace::Pace;

use crate::clock;
use crate::fuse::{Caller, Device, Forgetting, Kept, Kernel, OnDone, Who, groups_of};
use crate::link::{Link, OnParts, OnPlaced};
use crate::metrics::{Counting, Metrics};
use crate::poison::unpoisoned;
use crate::spans;
use baton_core::mount::{
    Caching, Call, CallId, Config, Done, Durable, Forget, Handle, Input, MountMachine, Output, Part, Patience,
    SliceFault, Stats, Valid,
};
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{Errno, Ino, Rights, SessionId, Squash};
use pace::Wait;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once, OnceLock, Weak};
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;
use tracing::Span;

const TICK: Duration = Duration::from_millis(100);
/// The tick while the machine waits for the kernel to forget something.
const SHORT_TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The host and the mount point, to show to people.
    pub client: String,
    /// The time limit for programs' calls while the cluster does not answer.
    pub patience: Patience,
}

/// A call in progress, with a tracing span that lasts as long as the call.
struct Waiting {
    who: Who,
    done: OnDone,
    what: &'static str,
    span: Span,
    began: Instant,
    /// Set if the call waits for the cluster, and somebody observes that.
    wait: Option<Wait>,
    /// Whether a signal to the caller ends the call, because the call may wait for other programs.
    interruptible: bool,
    /// The time of the first such signal. From then on, the call waits only for the cluster.
    interrupted: Option<Instant>,
    /// The transfers of the call's slices. They end if the call fails, because later writes would wait for them.
    transfers: Vec<AbortHandle>,
}

impl Waiting {
    fn needs_cluster_since(&self) -> Option<Instant> {
        if self.interruptible { self.interrupted } else { Some(self.began) }
    }
}

pub struct Client {
    machine: Mutex<MountMachine>,
    link: OnceLock<Arc<dyn Link>>,
    calls: Mutex<BTreeMap<CallId, Box<Waiting>>>,
    next_call: AtomicU64,
    /// The moment when the client was started. The machine's times count from it.
    started: Duration,
    ready: (Mutex<bool>, Condvar),
    /// Whether this side ended the session. Its end is then not logged as an error.
    leaving: AtomicBool,
    /// Whether the mount is about to end. Every call then fails at once instead of waiting for the cluster.
    gave_up: AtomicBool,
    /// Whether the kernel writes mapped pages for the last time.
    writes_back: AtomicBool,
    /// Whether changes were lost that no program has waited for: those made ahead, or mapped pages during the mount's end.
    has_lost: AtomicBool,
    /// Whether the next tick should come sooner than usual.
    hurry: (Mutex<bool>, Condvar),
    counting: Counting,
    pace: OnceLock<Arc<Pace>>,
    /// Makes sure that unreadable groups of programs are logged only once.
    groups_unknown: Once,
    /// The callers' supplementary groups, if the callers are not processes of this computer.
    groups: OnceLock<Vec<u32>>,
    /// The rights that the node has named. The nodes enforce them; they are here so that answers from copies agree.
    rights: Mutex<Rights>,
    /// Sends notices to the kernel. Not set if there is no mount, because then no kernel has anything to forget.
    kernel: OnceLock<Kernel>,
}

impl Client {
    /// Creates a client that still needs a [`Link`]: see [`Client::set_link`].
    pub fn new(options: ClientOptions) -> Arc<Client> {
        let nonce = RandomState::new().build_hasher().finish();
        let config = Config { client: options.client, nonce, patience: options.patience };
        let client = Arc::new(Client {
            machine: Mutex::new(MountMachine::new(config)),
            link: OnceLock::new(),
            calls: Mutex::default(),
            next_call: AtomicU64::new(1),
            started: clock::now(),
            ready: (Mutex::new(false), Condvar::new()),
            leaving: AtomicBool::new(false),
            gave_up: AtomicBool::new(false),
            writes_back: AtomicBool::new(false),
            has_lost: AtomicBool::new(false),
            hurry: (Mutex::new(false), Condvar::new()),
            counting: Counting::default(),
            pace: OnceLock::new(),
            groups_unknown: Once::new(),
            groups: OnceLock::new(),
            rights: Mutex::new(Rights::USUAL),
            kernel: OnceLock::new(),
        });
        tick(Arc::downgrade(&client));
        client
    }

    /// Sets the link. Call this once, before the first call.
    pub fn set_link(&self, link: Arc<dyn Link>) {
        if self.link.set(link).is_err() {
            tracing::error!("a client was given a second link; the first one stays");
        }
    }

    /// Has the client report whether its programs work ahead or wait. Call this once.
    pub fn report_to(&self, pace: Arc<Pace>) {
        let _already = self.pace.set(pace);
    }

    /// Sets the size and the purpose of the cache of names and attributes.
    pub fn set_caching(&self, caching: Caching) {
        self.lock().set_caching(caching);
    }

    /// Sets which calls wait until changes are on the disks. Working ahead has to be chosen before the mount begins.
    pub fn set_durable(&self, durable: Durable) {
        self.lock().set_durable(durable);
    }

    /// Whether the cluster has answered nothing for a while.
    pub fn is_cluster_silent(&self) -> bool {
        self.lock().is_cluster_silent()
    }

    /// Sets the supplementary groups of all callers, for callers on another computer. Call this once, before the first
    /// call.
    pub fn set_groups(&self, groups: Vec<u32>) {
        let _already = self.groups.set(groups);
    }

    pub fn rights(&self) -> Rights {
        *unpoisoned(self.rights.lock())
    }

    pub(crate) fn set_rights(&self, rights: Rights) {
        *unpoisoned(self.rights.lock()) = rights;
    }

    /// Starts to send the mount's kernel notices about objects that others are going to change. Called once, as soon as
    /// there is a mount.
    fn set_kernel(self: &Arc<Self>, device: Device) -> std::io::Result<()> {
        self.lock().set_expires_names(device.expires_names);
        self.lock().set_top(device.root.0);
        let _already = self.kernel.set(Kernel::start(device, Arc::downgrade(self))?);
        Ok(())
    }

    /// Converts the machine's times to this process's clock.
    fn kept(&self, valid: Valid) -> Kept {
        if self.kernel.get().is_none() {
            return Kept::default();
        }
        let moment = |micros| (micros > 0).then(|| self.started + Duration::from_micros(micros));
        Kept {
            entry: moment(valid.entry),
            attr: moment(valid.attr),
            subdirectories: valid.subdirectories,
            pages: valid.pages,
            has_moved: valid.has_moved,
            removed: valid.removed,
        }
    }

    /// Waits until a node has answered, and returns whether one did.
    pub fn wait_ready(&self, patience: Duration) -> bool {
        let (ready, changed) = &self.ready;
        let guard = unpoisoned(ready.lock());
        let waited = changed.wait_timeout_while(guard, patience, |ready| !*ready);
        *unpoisoned(waited).0
    }

    pub fn session(&self) -> Option<SessionId> {
        self.lock().session()
    }

    /// Returns the session and its nonce, as [`end_session`](crate::end_session) takes them.
    pub fn claim(&self) -> Option<(SessionId, u64)> {
        self.lock().claim()
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<CallId, Box<Waiting>>> {
        unpoisoned(self.calls.lock())
    }

    /// Returns the age of the oldest call that waits for the cluster, and not for another program's lock.
    pub fn longest_wait(&self) -> Duration {
        let since = self.calls().values().filter_map(|call| call.needs_cluster_since()).min();
        since.map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Returns everything counted so far.
    pub fn metrics(&self) -> (Metrics, Stats) {
        (self.counting.so_far(), self.lock().stats())
    }

    fn lock(&self) -> MutexGuard<'_, MountMachine> {
        unpoisoned(self.machine.lock())
    }

    fn now(&self) -> u64 {
        (clock::now() - self.started).as_micros() as u64 + 1
    }

    /// Begins a call. `done` is called when the call has ended, perhaps before this returns.
    pub fn begin(self: &Arc<Self>, who: Who, call: Call, done: OnDone) {
        let done = if call.writes_mapped().is_some() { self.noting_loss(done) } else { done };
        // A node would refuse the slices of a long write without saying why. Mapped pages go on to the machine, which
        // notes their loss.
        if matches!(call, Call::Write { mapped: false, .. }) && self.rights().read_only {
            return done(Err(Errno::EROFS), Kept::default());
        }
        let id = CallId(self.next_call.fetch_add(1, Ordering::Relaxed));
        let span = tracing::debug_span!("call", id = id.0, what = call.name(), uid = who.uid);
        let (what, interruptible) = (call.name(), call.waits_for_others());
        let (began, wait, interrupted, transfers) = (Instant::now(), None, None, Vec::new());
        let waiting = Box::new(Waiting { who, done, what, span, began, wait, interruptible, interrupted, transfers });
        {
            let mut calls = self.calls();
            if self.gave_up.load(Ordering::SeqCst) {
                drop(calls);
                return (waiting.done)(Err(Errno::EIO), Kept::default());
            }
            calls.insert(id, waiting);
        }
        self.drive(Input::Call { id, cred: self.rights().squash.of(&who.cred()), thread: who.thread(), call });
        if let Some(pace) = self.pace.get().filter(|_| !interruptible)
            && let Some(waiting) = self.calls().get_mut(&id)
        {
            waiting.wait = Some(pace.begin_wait());
        }
    }

    /// Runs a call and waits for its end, for callers with a thread of their own.
    pub fn call(self: &Arc<Self>, who: Who, call: Call) -> Result<Done, Errno> {
        let (tell, told) = std::sync::mpsc::channel();
        self.begin(
            who,
            call,
            Box::new(move |outcome, _kept| {
                let _gone = tell.send(outcome);
            }),
        );
        told.recv().unwrap_or(Err(Errno::EIO))
    }

    /// Gives the machine an input and carries out its outputs.
    pub fn drive(self: &Arc<Self>, input: Input) {
        if let Input::Node(message) = &input {
            self.counting.received(message.name());
        }
        let (mut next, mut inputs) = (Some(input), VecDeque::new());
        while let Some(input) = next {
            for output in self.step(input) {
                self.carry_out(output, &mut inputs);
            }
            next = inputs.pop_front();
        }
    }

    /// Steps the machine, and carries out the outputs whose order matters. Returns the others.
    fn step(&self, input: Input) -> Vec<Output> {
        let mut machine = self.lock();
        let was_ready = machine.is_ready();
        let later = machine.step(self.now(), input).into_iter().filter_map(|output| {
            match output {
                Output::Tell(ToNode::Ask { keep: false, .. }) => return Some(output),
                Output::Tell(message) => self.tell(message),
                Output::ForgetAtOnce(ino) => self.forget_at_once(ino),
                Output::Fenced { ref unsaved, .. } => {
                    self.has_lost.fetch_or(!unsaved.is_empty(), Ordering::SeqCst);
                    return Some(output);
                }
                output => return Some(output),
            }
            None
        });
        let later = later.collect();
        if machine.needs_tick_soon() {
            self.hurry();
        }
        if machine.is_ready() && !was_ready {
            self.now_ready();
        }
        later
    }

    fn tell(&self, message: ToNode) {
        if self.leaving.load(Ordering::SeqCst) {
            return;
        }
        if let Some(link) = self.link.get() {
            self.counting.sent(message.name());
            link.tell(message);
        }
    }

    fn forget_at_once(&self, ino: Ino) {
        if let Some(kernel) = self.kernel.get() {
            kernel.forget_at_once(ino);
        }
    }

    /// Wakes the ticking thread, so that the next tick comes sooner.
    fn hurry(&self) {
        let (hurry, changed) = &self.hurry;
        let mut hurry = unpoisoned(hurry.lock());
        if !*hurry {
            *hurry = true;
            changed.notify_one();
        }
    }

    /// Waits until the next tick is due.
    fn pause(&self) {
        let (hurry, changed) = &self.hurry;
        let hurry = unpoisoned(hurry.lock());
        let waited = changed.wait_timeout_while(hurry, TICK, |hurry| !*hurry);
        let hurries = std::mem::take(&mut *unpoisoned(waited).0);
        if hurries {
            std::thread::sleep(SHORT_TICK);
        }
    }

    fn now_ready(&self) {
        let (ready, changed) = &self.ready;
        *unpoisoned(ready.lock()) = true;
        changed.notify_all();
    }

    fn note_transfer(&self, call: CallId, transfer: Option<AbortHandle>) {
        if let Some(waiting) = self.calls().get_mut(&call) {
            waiting.transfers.retain(|earlier| !earlier.is_finished());
            waiting.transfers.extend(transfer);
        }
    }

    fn carry_out(self: &Arc<Self>, output: Output, inputs: &mut VecDeque<Input>) {
        match output {
            Output::Respond { call, outcome, valid } => {
                let waiting = self.calls().remove(&call);
                if let Some(Waiting { done, what, span, began, transfers, .. }) = waiting.map(|waiting| *waiting) {
                    if outcome.is_err() {
                        transfers.iter().for_each(AbortHandle::abort);
                    }
                    let took = began.elapsed();
                    self.counting.call(what, took, outcome.is_err());
                    let micros = took.as_micros() as u64;
                    span.in_scope(|| match &outcome {
                        Ok(_) => tracing::debug!(micros, "done"),
                        Err(errno) => tracing::debug!(micros, ?errno, "failed"),
                    });
                    done(outcome, self.kept(valid));
                }
            }
            Output::Tell(ToNode::Ask { id, cred, query, keep: false }) => {
                match self.link.get().and_then(|link| link.ask_now(&cred, &query)) {
                    Some(reply) => {
                        inputs.push_back(Input::Node(ToMount::Answer { id, reply, facts: Vec::new() }));
                    }
                    None => self.tell(ToNode::Ask { id, cred, query, keep: false }),
                }
            }
            Output::Tell(message) => self.tell(message),
            Output::Forget(what) => match self.kernel.get() {
                Some(kernel) => kernel.forget(what),
                None => inputs.push_back(Input::Forgot { what, knew: true }),
            },
            Output::ForgetAtOnce(ino) => self.forget_at_once(ino),
            Output::Put { call, id, data, file } => {
                let client = self.clone();
                let done: OnPlaced = Box::new(move |outcome| client.drive(Input::Put { call, id, outcome }));
                match self.link.get() {
                    // The right to write was taken away during this call. Another attempt would never succeed.
                    Some(_) if self.rights().read_only => done(Err(SliceFault::Full)),
                    Some(link) => self.note_transfer(call, link.put(id, data, file, done)),
                    None => done(Err(SliceFault::Unreachable)),
                }
            }
            Output::Get { call, parts } => {
                let client = self.clone();
                let done: OnParts = Box::new(move |outcome| client.drive(Input::Got { call, outcome }));
                match self.link.get() {
                    Some(link) if parts.len() > 1 => {
                        let (spans, cuts) = spans::join(parts, |part| link.reach(part));
                        link.get(spans, Box::new(move |spans| done(spans.map(|spans| cuts.parts_of(&spans)))));
                    }
                    Some(link) => link.get(parts, done),
                    None => done(Err(SliceFault::Unreachable)),
                }
            }
            Output::Prefetch { parts, keep } => {
                if let Some(link) = self.link.get() {
                    let (spans, _) = spans::join(parts, |part| link.reach(part));
                    spans.into_iter().for_each(|span| link.prefetch(span, keep));
                }
            }
            Output::Groups { call } => {
                let pid = {
                    let calls = self.calls();
                    calls.get(&call).map(|waiting| waiting.who.pid)
                };
                let groups = self.groups.get().cloned().or_else(|| pid.and_then(groups_of));
                if let (None, Some(pid)) = (&groups, pid) {
                    self.groups_unknown.call_once(|| {
                        tracing::warn!(
                            pid,
                            "the groups of a program cannot be read from /proc/{pid}/status (0: a program of another pid \
                             namespace); calls that depend on them fail with EACCES. This is logged only once"
                        );
                    });
                }
                inputs.push_back(Input::Groups { call, groups });
            }
            Output::Ahead(call) => {
                tracing::trace!(id = call.0, "made ahead of the log");
                self.pace.get().into_iter().for_each(|pace| pace.made_ahead());
            }
            Output::Slow(slow) => log::slow(slow),
            Output::PagesLost { ino, .. } if self.rights().read_only => log::pages_lost(ino, Errno::EROFS),
            Output::PagesLost { ino, why } => log::pages_lost(ino, why),
            Output::LocksBroken { ino } => log::locks_broken(ino),
            Output::Fenced { unsaved, .. } if unsaved.is_empty() && self.leaving.load(Ordering::SeqCst) => {}
            Output::Fenced { lost, unlocked, unsaved } => log::fenced(lost, &unlocked, &unsaved),
        }
    }
}

impl Forgetting for Weak<Client> {
    fn begin_to_forget(&self, ino: Ino, part: Part) -> Option<Vec<Part>> {
        self.upgrade()?.lock().begin_to_forget(ino, part)
    }

    fn is_written(&self, ino: Ino) -> bool {
        self.upgrade().is_some_and(|client| client.lock().is_open_for_writing(ino))
    }

    fn forgot(&self, what: Forget, knew: bool) {
        if let Some(client) = self.upgrade() {
            client.drive(Input::Forgot { what, knew });
        }
    }
}

/// Passes the kernel's calls to a [`Client`].
pub struct Calls(pub Arc<Client>);

impl Caller for Calls {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        self.0.begin(who, call, done);
    }

    fn interrupt(&self, request: u64) -> bool {
        let is_meant = |waiting: &Waiting| waiting.interruptible && waiting.who.request == request;
        let meant = self.0.calls().iter_mut().find(|(_, waiting)| is_meant(waiting)).map(|(call, waiting)| {
            waiting.interrupted.get_or_insert_with(Instant::now);
            *call
        });
        let Some(call) = meant else { return false };
        self.0.drive(Input::Interrupt { call });
        true
    }

    fn is_trivial_close(&self, ino: Ino, handle: Handle) -> bool {
        self.0.lock().is_trivial_close(ino, handle)
    }

    fn has_lost(&self, ino: Ino) -> bool {
        self.0.lock().has_lost(ino)
    }

    fn writes_through(&self) -> bool {
        self.0.lock().durable() == Durable::Op
    }

    fn squashes_root(&self) -> bool {
        self.0.rights().squash != Squash::None
    }

    fn forget_at_once(&self, ino: Ino) {
        self.0.forget_at_once(ino);
    }

    fn keeps_pages(&self, ino: Ino) -> bool {
        self.0.lock().keeps_pages(ino)
    }

    fn write_back(&self, ino: Ino, part: Part) {
        if let Some(kernel) = self.0.kernel.get() {
            kernel.write_back_unless_finished(ino, part);
        }
    }

    fn mounted(&self, device: Device) -> std::io::Result<()> {
        self.0.set_kernel(device)
    }
}

/// Starts a thread that ticks the client for as long as the client exists.
fn tick(client: Weak<Client>) {
    let ticking = move || {
        while let Some(client) = client.upgrade() {
            client.drive(Input::Tick);
            client.pause();
        }
    };
    if let Err(error) = std::thread::Builder::new().name("baton-tick".into()).spawn(ticking) {
        tracing::error!("cannot start the mount's clock: {error}");
    }
}
