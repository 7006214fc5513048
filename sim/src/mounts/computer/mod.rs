//! The computer that a mount serves: its programs, and their kernel, which asks the mount.
//!
//! Only the mount steps the machine. So a function here returns the machine's next input, if there is one.

mod errors;
mod mappings;
mod notices;

use super::mistakes::{kept_longer, really_kept};
use super::shell::Shell;
use crate::check::{Act, Saw};
use crate::kernel::directories::{is_being_changed, is_locked};
use crate::kernel::{Kernel, Outcome, PageRead, PageReply};
use crate::names::{LOG, home_of};
use crate::planted::Planted;
use crate::programs::{Held, Loop, Pending, Process, as_fcntl, call_of, is_for_anyone, look_at, saw};
use crate::scene::{Event, Evidence, Fault, Scene};
use baton_core::meta::ops::GetAttr;
use baton_core::meta::{Answer, Op};
use baton_core::mount::{Call, CallId, Done, Handle, Input, Thread, Valid};
use baton_core::types::{Cred, Errno, Ino, Kind, SessionId};
use errors::{Causes, Errors};
use std::collections::{BTreeMap, BTreeSet};

/// The time in which a mount that was frozen notices that its lease has expired, and makes its kernel forget pages.
const AWAKE_US: u64 = 100_000;

pub(super) struct Computer {
    mount: usize,
    kernel: Kernel,
    processes: Vec<Process>,
    /// The loop of each process, if they are rivals.
    loops: Vec<Loop>,
    /// The process that waits for each call.
    calls: BTreeMap<CallId, usize>,
    /// Calls by an operator, for which no process waits.
    orders: BTreeSet<CallId>,
    next_call: u64,
    /// How often the mount was fenced. Files that it opened before may be gone.
    fenced: u64,
    errors: Errors,
    /// The calls of `fsync`, each with its session and the number of changes that it covers.
    syncs: BTreeMap<CallId, (SessionId, usize)>,
    /// The process that removes a name which another mount has just made.
    remover: Option<usize>,
    /// The file and the call of the last write whose reply was late.
    late_write: Option<(Ino, CallId)>,
}

impl Computer {
    pub(super) fn new(mount: usize) -> Computer {
        Computer {
            mount,
            kernel: Kernel::default(),
            processes: Vec::new(),
            loops: Vec::new(),
            calls: BTreeMap::new(),
            orders: BTreeSet::new(),
            next_call: 0,
            fenced: 0,
            errors: Errors::default(),
            syncs: BTreeMap::new(),
            remover: None,
            late_write: None,
        }
    }

    /// Begins new programs at a new mount.
    pub(super) fn start(&mut self, scene: &mut Scene, shell: &Shell) {
        self.kernel = Kernel::default();
        self.processes.clear();
        self.errors = Errors::default();
        if scene.plan.rivals {
            self.loops =
                (0..scene.plan.processes).map(|at| Loop::new(&mut scene.rng, (self.mount, at) == (0, 0))).collect();
        }
        for process in 0..scene.plan.processes {
            scene.stats.processes += 1;
            self.processes.push(Process::new(scene.stats.processes));
            let delay = scene.rng.range(1_000, 200_000);
            scene.after(delay, Event::Process(self.mount, shell.incarnation(), process));
        }
    }

    /// Ends all calls, because the mount has ended. Returns whether programs hang for ever. That is so if the kernel
    /// waits for a page that is being read: the waiting thread keeps the device open, so the kernel never gives up the
    /// read.
    pub(super) fn end(&mut self) -> bool {
        self.calls.clear();
        self.orders.clear();
        self.kernel.pages.waits_for_read()
    }

    /// Whether a program waits for the mount.
    pub(super) fn waits(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Notes that the mount has made the change of a call ahead.
    pub(super) fn worked_ahead(&self, scene: &mut Scene, session: SessionId, call: CallId) {
        scene.count("change made ahead");
        let Some(pending) = &self.processes[self.calls[&call]].pending else { return };
        let is_copy = matches!(pending.act, Act::Copy { .. });
        if is_copy {
            scene.count("file copied ahead");
        }
        let strikes = !scene.calm && !scene.plan.rivals && scene.rng.one_in(if is_copy { 5 } else { 150 });
        let rests = scene.plan.has_rests() && pending.act.makes_name() && !scene.calm;
        if rests {
            scene.count("rest after a new name");
            scene.evidence.rest_until = scene.now + scene.rng.range(700_000, 1_500_000);
        }
        if strikes || rests || scene.evidence.news.is_some() || scene.rng.one_in(scene.plan.roams) {
            scene.evidence.news = look_at(&pending.act).map(|look| (self.mount, look));
        }
        if strikes {
            let delay = scene.rng.range(1, 5_000);
            scene.after(delay, Event::Fault(Fault::WhileAhead(self.mount)));
        }
        scene.evidence.journals.of(session).changes.push(pending.entry);
    }

    /// Notes that the programs work in a new session.
    pub(super) fn joined(&self, scene: &mut Scene, session: SessionId) {
        scene.evidence.journals.of(session).clients.extend(self.processes.iter().map(|process| process.client));
    }

    pub(super) fn sent_commands(&mut self) {
        self.errors.commands_sent(CallId(self.next_call));
    }

    pub(super) fn locks_broken(&mut self) {
        self.errors.locks_broken();
    }

    /// Notes that a signal reaches the program that has made this call. Returns whether the call is still under way.
    pub(super) fn signal(&mut self, call: CallId) -> bool {
        let waits = self.calls.contains_key(&call);
        if waits {
            self.errors.interrupted(call);
        }
        waits
    }

    /// Notes that the mount's session ended with all its locks.
    pub(super) fn fenced(&mut self, scene: &mut Scene, session: SessionId, unsaved: &[Ino]) {
        let Evidence { journals, history, .. } = &mut scene.evidence;
        let lost = journals.of(session).lost().iter().map(|entry| &history.records[*entry].act);
        self.errors.fenced(unsaved, lost, CallId(self.next_call));
        for process in &mut self.processes {
            process.lose_locks();
            scene.evidence.locks_lost(scene.now, process.client, Act::Fenced);
        }
        self.fenced += 1;
    }

    pub(super) fn step_ends(&mut self) {
        self.errors.step_ends();
    }
}

/// The programs' calls.
impl Computer {
    /// Lets a process begin its next call.
    pub(super) fn process(&mut self, scene: &mut Scene, shell: &Shell, at: usize) -> Option<Input> {
        let process = &mut self.processes[at];
        if process.pending.is_some() {
            return self.sync_mapping(scene, shell, at);
        }
        if scene.now < scene.evidence.rest_until {
            let later = scene.evidence.rest_until + scene.rng.range(1, 1_000);
            scene.at(later, Event::Process(self.mount, shell.incarnation(), at));
            return None;
        }
        process.lockable = scene.lockable();
        if scene.plan.walks && !scene.calm {
            process.plan_walk(&mut scene.rng);
        }
        if scene.plan.copies && !scene.calm {
            process.plan_copies(&mut scene.rng);
        }
        if scene.plan.mappings
            && !scene.calm
            && shell.frozen_until() <= scene.now
            && let Some((page, held)) = process.next_store(&mut scene.rng)
        {
            return self.store(scene, shell, at, page, held);
        }
        if !scene.calm
            && let Some((read, held)) = process.next_page(&mut scene.rng)
        {
            return self.read_page(scene, shell, at, read, held);
        }
        let (act, held) = if scene.calm {
            process.last_act()?
        } else if let Some(its_loop) = self.loops.get_mut(at) {
            its_loop.next_act(process, &mut scene.rng)
        } else if let Some((_, look)) = scene.evidence.news.take_if(|(of, _)| *of != self.mount) {
            // Sometimes the program removes a new name. Another mount then looks for it, which may be its maker.
            match look {
                Act::Lookup { dir, name: name @ 0..LOG } if scene.rng.one_in(4) => {
                    self.remover = Some(at);
                    (Act::Unlink { dir, name }, None)
                }
                look => (look, None),
            }
        } else if scene.plan.ahead && !scene.rng.one_in(scene.plan.roams) {
            process.next_act_at_home(&mut scene.rng, self.mount)
        } else {
            process.next_act(&mut scene.rng)
        };
        let now = shell.clock().mono(scene.now);
        if let Some(outcome) = self.kernel.answer(&act, now)
            && !is_being_changed(&act, self.acts_under_way())
        {
            self.kernel_answers(scene, shell, at, act, outcome);
            return None;
        }
        // The mount is frozen, or another process of this kernel is busy in the directory.
        if shell.frozen_until() > scene.now || is_locked(&act, self.acts_under_way()) {
            self.processes[at].put_off(act, held);
            let later = shell.frozen_until().max(scene.now + 1_000);
            scene.at(later, Event::Process(self.mount, shell.incarnation(), at));
            return None;
        }
        if let (Act::Sync { .. }, Some(session)) = (&act, shell.session()) {
            self.syncs.insert(CallId(self.next_call + 1), (session, scene.evidence.journals.of(session).changes.len()));
        }
        if matches!(act, Act::Lock { wait: true, .. }) && scene.rng.one_in(8) {
            let longest = if scene.rng.one_in(2) { 5_000 } else { 15_000_000 };
            let delay = scene.rng.range(1, longest);
            scene.after(delay, Event::Signal(self.mount, shell.incarnation(), CallId(self.next_call + 1)));
        }
        Some(self.make_call(scene, at, act, held))
    }

    /// Has a process read through the kernel's pages. It tries again later if it cannot read now.
    fn read_page(
        &mut self,
        scene: &mut Scene,
        shell: &Shell,
        at: usize,
        read: PageRead,
        held: Option<Held>,
    ) -> Option<Input> {
        let now = shell.clock().mono(scene.now);
        let pages = &self.kernel.pages;
        // Mapped pages may be outdated while the mount is frozen, if a program has the file open for writing, or if no
        // copy of the file could be had (docs/semantics).
        let is_open_for_writing = self.processes.iter().any(|process| process.writes(read.ino));
        let may_be_old = shell.frozen_until() + AWAKE_US > scene.now || is_open_for_writing;
        let is_protected = shell.machine().is_some_and(|machine| machine.protects_pages(read.ino));
        let is_leaving = pages.is_to_forget(read.ino) && !is_protected;
        let is_known = read.mapped || self.kernel.knows_attributes(read.ino, now);
        let shown = pages.shown(read).filter(|_| is_known);
        // The notice about a mapped file may wait for dirty pages, or come only with the release of the last writer.
        let is_written_back = pages.is_mapped(read.ino) && pages.is_to_forget(read.ino);
        if pages.is_locked(read)
            || is_written_back
            || read.mapped && (may_be_old || is_leaving)
            || shown.is_none() && shell.frozen_until() > scene.now
        {
            scene.after(1_000, Event::Process(self.mount, shell.incarnation(), at));
            return None;
        }
        let act = Act::Read { ino: read.ino, offset: read.offset, len: read.len };
        if let Some(bytes) = shown {
            scene.count("read from a kernel's page");
            self.kernel_answers(scene, shell, at, act, Ok(Done::Data(vec![bytes])));
            return None;
        }
        let call = if is_known { self.kernel.pages.fill(read) } else { Call::Ask(GetAttr { ino: read.ino }.into()) };
        self.processes[at].reads = Some(PageRead { fills: is_known, ..read });
        Some(self.begin(scene, at, act, held, Cred::ROOT, call))
    }

    fn kernel_answers(&mut self, scene: &mut Scene, shell: &Shell, at: usize, act: Act, outcome: Outcome) {
        let mount = self.mount;
        scene.count("answered by a kernel");
        scene.stats.operations += 1;
        scene.line(|| format!("the kernel of mount {mount} answers {act:?}: {outcome:?}"));
        let entry = scene.evidence.history.begin(self.processes[at].client, scene.now, act.clone());
        self.end_act(scene, shell, at, (entry, &act), outcome, None);
    }

    fn make_call(&mut self, scene: &mut Scene, at: usize, act: Act, held: Option<Held>) -> Input {
        let cred = match scene.rng.next() % 10 {
            0 if is_for_anyone(&act) => Cred { uid: 1000, gid: 1000, groups: None },
            _ => Cred::ROOT,
        };
        let process = &mut self.processes[at];
        let call = call_of(&act, process.handle_for(&act, held), process);
        let call = match (scene.plan.planted, call) {
            (Some(Planted::SyncDoesNotWait), Call::Sync { .. }) => Call::Close(Handle(0)),
            // No such object has lost anything.
            (Some(Planted::LossUnreported), Call::Sync { .. }) => Call::Sync { ino: Ino(u64::MAX) },
            (_, call) => call,
        };
        let is_open = self.processes.iter().any(Process::may_have_lockable_open);
        self.errors.begins(at, &act, is_open);
        let mistaken = self.mount == 0 && scene.plan.planted == Some(Planted::LockKindMistaken);
        self.begin(scene, at, act, held, cred, if mistaken { as_fcntl(call) } else { call })
    }

    /// Makes a process begin an act with this call.
    fn begin(&mut self, scene: &mut Scene, at: usize, act: Act, held: Option<Held>, cred: Cred, call: Call) -> Input {
        self.begin_act(scene, at, act, held);
        self.call(scene, at, cred, call)
    }

    fn begin_act(&mut self, scene: &mut Scene, at: usize, act: Act, held: Option<Held>) {
        let mount = self.mount;
        scene.stats.operations += 1;
        scene.line(|| format!("mount {mount} process {at} does {act:?}"));
        let process = &mut self.processes[at];
        process.since = self.kernel.since();
        let entry = scene.evidence.history.begin(process.client, scene.now, act.clone());
        process.pending = Some(Pending { entry, act, held });
    }

    fn call(&mut self, scene: &mut Scene, at: usize, cred: Cred, call: Call) -> Input {
        let (mount, id) = (self.mount, self.new_call());
        scene.line(|| format!("mount {mount} process {at} calls {} {}", id.0, call.name()));
        self.calls.insert(id, at);
        let thread = match scene.plan.planted {
            Some(Planted::ThreadsMixedUp) => Some(Thread(0)),
            // The kernel does not name the threads of another pid namespace.
            _ => (!self.processes[at].client.is_multiple_of(4)).then_some(Thread(at as u32)),
        };
        Input::Call { id, cred, thread, call }
    }

    /// Makes an operator's command a call. No process waits for it.
    pub(super) fn order(&mut self, scene: &mut Scene, op: Op) -> Input {
        let (mount, id) = (self.mount, self.new_call());
        scene.line(|| format!("an operator does {op:?} at mount {mount}"));
        self.orders.insert(id);
        Input::Call { id, cred: Cred::ROOT, thread: None, call: Call::Do(op) }
    }

    fn new_call(&mut self) -> CallId {
        self.next_call += 1;
        CallId(self.next_call)
    }

    /// Notes that the mount sends the reply to a call.
    pub(super) fn is_answered(&mut self, call: CallId) {
        if let Some(at) = self.calls.get(&call) {
            self.processes[*at].fenced = self.fenced;
        }
    }

    /// Notes that the reply to a call is late. If it has found a file, another mount gives that file away meanwhile.
    pub(super) fn is_late(&self, scene: &mut Scene, call: CallId, outcome: &Outcome) {
        let act = self.calls.get(&call).and_then(|at| self.processes[*at].act_under_way());
        if let Some(&(Act::Lookup { dir, name } | Act::Owner { dir, name })) = act
            && let Ok(Done::Answer(Answer::Attr(file))) = outcome
            && file.kind == Kind::File
        {
            scene.evidence.news = Some((self.mount, Act::Chown { ino: file.ino, uid: scene.rng.below(100) as u32 }));
            scene.evidence.given_away = Some((file.ino, Act::Owner { dir, name }));
        }
    }

    /// Whether the reply to a write is late, while the kernel still has the old size. Another process then reads the file,
    /// and asks for its size.
    pub(super) fn delays_write(&mut self, scene: &mut Scene, shell: &Shell, call: CallId) -> bool {
        let Some(&at) = self.calls.get(&call) else { return false };
        let Some(&(Act::Write { ino, .. } | Act::Store { ino, .. })) = self.processes[at].act_under_way() else {
            return false;
        };
        let knows = self.kernel.knows_attributes(ino, shell.clock().mono(scene.now));
        let is_late = knows && self.processes[at].writes(ino) && !scene.calm && scene.rng.one_in(2);
        if is_late {
            scene.count("late reply to a write");
            self.late_write = Some((ino, call));
            let other = (at + 1) % self.processes.len();
            self.processes[other].plan_look_at(ino);
        }
        is_late
    }

    pub(super) fn has_late_write(&self, to: Ino) -> bool {
        self.late_write.is_some_and(|(ino, call)| ino == to && self.calls.contains_key(&call))
    }

    /// Delivers a reply of the machine to the kernel, and to the process that waits for it.
    pub(super) fn replied(
        &mut self,
        scene: &mut Scene,
        shell: &Shell,
        call: CallId,
        mut outcome: Outcome,
        valid: Valid,
    ) -> Option<Input> {
        if self.orders.remove(&call) {
            return None;
        }
        if let Some(at) = self.calls.get(&call).copied()
            && let Some(pending) = &self.processes[at].pending
        {
            let since = self.processes[at].since;
            let valid = really_kept(scene, &pending.act, &outcome, shell.clock().mono(scene.now), valid);
            self.kernel.hear(&pending.act, since, &outcome, valid);
            if let Some((directories, longer)) = kept_longer(scene, &outcome, valid) {
                self.kernel.hear(&pending.act, self.kernel.since(), &directories, longer);
            }
            if let Act::Store { ino, offset, .. } = pending.act
                && self.processes[at].stores.take().is_some()
            {
                self.kernel.pages.written_back(ino, offset, outcome.is_ok());
                if outcome.is_err() {
                    self.errors.lost_page(ino);
                }
            }
            if let Some(read) = self.processes[at].reads.take() {
                outcome = match self.kernel.page_reply(read, since, outcome, valid) {
                    PageReply::Done(outcome) => outcome,
                    PageReply::Ask(next, read) => {
                        self.processes[at].reads = read;
                        self.calls.remove(&call);
                        return Some(self.call(scene, at, Cred::ROOT, next));
                    }
                };
            }
        }
        self.responded(scene, shell, call, outcome, valid);
        None
    }

    fn responded(&mut self, scene: &mut Scene, shell: &Shell, call: CallId, outcome: Outcome, valid: Valid) {
        let mount = self.mount;
        scene.line(|| format!("mount {mount} answers {} {:.120}", call.0, format!("{outcome:?}")));
        scene.trace.detail(call.0 * 2 + u64::from(outcome.is_ok()));
        let Some(at) = self.calls.remove(&call) else {
            return scene.fail(format!("mount {mount} answered call {} twice", call.0));
        };
        let Some(Pending { entry, act, held }) = self.processes[at].pending.take() else { return };
        if let (Some((session, covers)), Ok(_)) = (self.syncs.remove(&call), &outcome)
            && !scene.evidence.journals.of(session).is_synced(covers)
        {
            scene.fail(format!("an fsync on mount {mount} has returned before its changes were sent"));
        }
        let causes = Causes {
            were_locks_broken: shell.session().is_some_and(|session| scene.evidence.were_locks_broken(session)),
            may_time_out: shell.may_have_given_up(scene.evidence.history.records[entry].began, scene.now),
        };
        if let Err(why) = self.errors.check((at, call, &act), &outcome, causes) {
            scene.fail(format!("{act:?} on mount {mount} ended with {:?}, but {why}", outcome.as_ref().map(drop)));
        }
        if let (Err(errno @ (Errno::ENOENT | Errno::ESTALE)), Some(held)) = (&outcome, held)
            && held.is_sure(self.fenced)
        {
            let why = format!("{act:?} on mount {mount}: {errno:?}, but the file is open");
            scene.evidence.doubts.push((shell.session(), why));
        }
        self.end_act(scene, shell, at, (entry, &act), outcome, Some(valid));
    }

    /// Ends an act: the process learns from it, and begins the next one after a pause. `valid` comes from the mount, if
    /// the mount was asked.
    fn end_act(
        &mut self,
        scene: &mut Scene,
        shell: &Shell,
        at: usize,
        (entry, act): (usize, &Act),
        outcome: Outcome,
        valid: Option<Valid>,
    ) {
        let (process, began) = (&mut self.processes[at], scene.evidence.history.records[entry].began);
        // A call that times out at once has sent nothing. Too many unknown outcomes keep the checkers from deciding.
        let is_unsent = outcome == Err(Errno::ETIMEDOUT) && began == scene.now && !matches!(act, Act::Lock { .. });
        let is_old =
            valid.is_some_and(|valid| valid.entry == 0 && valid.attr == 0) && shell.may_have_given_up(began, scene.now);
        let shows_nothing = is_unsent && !process.audits() || is_old && finds_directory(act, &outcome);
        let saw = if shows_nothing { Saw::Failed(Errno::ETIMEDOUT) } else { saw(act, &outcome) };
        if let Ok(Done::Written { attr, .. }) = &outcome
            && let Err(why) = scene.evidence.dates.check(attr.mtime, began, scene.now)
        {
            scene.fail(why);
        }
        process.learn(act, &saw, outcome.ok());
        if let Some(valid) = valid {
            process.opened(act, &saw, valid);
        }
        match (act, &saw) {
            (Act::Chown { ino, .. }, _) => {
                if let Some((_, look)) = scene.evidence.given_away.take_if(|(file, _)| file == ino) {
                    scene.evidence.news = Some((self.mount, look));
                }
            }
            (Act::Create { name: LOG, .. }, Saw::Object(ino)) => scene.evidence.history.log = Some(*ino),
            (Act::Lookup { name, .. }, Saw::Object(ino)) if *name == home_of(0) => {
                scene.evidence.first_home = Some(*ino)
            }
            _ => {}
        }
        if self.remover.take_if(|remover| *remover == at).is_some() {
            scene.evidence.news = look_at(act).map(|look| (self.mount, look));
        }
        scene.evidence.history.end(entry, scene.now, saw);
        scene.evidence.turns.call_ended(self.mount, entry);
        let pause = self.loops.get(at).map_or(scene.plan.think_us, |its_loop| its_loop.pause);
        let audits = valid.is_some() && process.audits();
        // Bursts of calls fill the journal.
        let pause = if audits || scene.plan.ahead && !scene.plan.rivals && scene.rng.one_in(2) {
            100
        } else {
            scene.rng.range(pause / 10, pause * 2)
        };
        scene.after(pause, Event::Process(self.mount, shell.incarnation(), at));
    }
}

/// The end of a run.
impl Computer {
    pub(super) fn wake_processes(&self, scene: &mut Scene, shell: &Shell) {
        for at in 0..self.processes.len() {
            scene.after(1, Event::Process(self.mount, shell.incarnation(), at));
        }
    }

    /// Makes one process read everything there is. Returns its number in the history.
    pub(super) fn start_audit(&mut self, scene: &mut Scene, shell: &Shell) -> u64 {
        self.processes[0].start_audit();
        scene.after(1, Event::Process(self.mount, shell.incarnation(), 0));
        self.processes[0].client
    }

    /// Whether every process has finished its work.
    pub(super) fn is_idle(&self) -> bool {
        self.processes.iter().all(|process| process.is_idle())
    }

    /// Describes the unanswered calls, for the report.
    pub(super) fn who_waits(&self, scene: &Scene) -> String {
        let mut text = String::new();
        for Pending { entry, act, .. } in self.processes.iter().filter_map(|process| process.pending.as_ref()) {
            let began = scene.evidence.history.records[*entry].began / 1000;
            text += &format!("[mount {} since {began} ms: {act:?}] ", self.mount);
        }
        text
    }
}

/// Whether a lookup has found a directory. After a timeout, the mount shows one as the kernel knew it (docs/semantics).
fn finds_directory(act: &Act, outcome: &Outcome) -> bool {
    matches!(act, Act::Lookup { .. } | Act::Owner { .. })
        && matches!(outcome, Ok(Done::Answer(Answer::Attr(attr))) if attr.kind == Kind::Directory)
}
