//! One simulated mount. The mount steps its shell's machine with inputs from the computer, the node and the clock, and
//! carries out the outputs.

use super::computer::Computer;
use super::shell::Shell;
use crate::clock::Clock;
use crate::kernel::Outcome;
use crate::planted::Planted;
use crate::scene::{Event, Incarnation, Scene};
use baton_core::meta::Op;
use baton_core::mount::{Call, CallId, Forget, Input, Output, Valid};
use baton_core::session::{ToMount, ToNode};
use baton_core::types::SessionId;

const TICK_US: u64 = 50_000;

pub(crate) struct Mount {
    number: usize,
    shell: Shell,
    computer: Computer,
}

/// The mount's process: its start, its end and its condition.
impl Mount {
    pub(crate) fn new(scene: &mut Scene, number: usize) -> Mount {
        let clock = Clock::new(&mut scene.rng, 0);
        let mut mount = Mount { number, shell: Shell::new(number, clock), computer: Computer::new(number) };
        mount.start(scene);
        mount
    }

    pub(crate) fn start(&mut self, scene: &mut Scene) {
        self.shell.start(scene);
        self.computer.start(scene, &self.shell);
    }

    pub(crate) fn kill(&mut self, scene: &mut Scene) {
        if !self.is_running() {
            return;
        }
        let mount = self.number;
        scene.note(|| format!("mount {mount} is killed"));
        if self.computer.end() {
            scene.fail(format!(
                "mount {mount} was killed while it waited for a page that is being read: its programs hang for ever"
            ));
        }
        self.shell.end(scene);
    }

    pub(crate) fn freeze(&mut self, scene: &mut Scene) {
        self.shell.freeze(scene);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.shell.machine().is_some()
    }

    pub(crate) fn is_still(&self, incarnation: Incarnation) -> bool {
        self.shell.incarnation() == incarnation && self.is_running()
    }

    pub(crate) fn frozen_until(&self) -> u64 {
        self.shell.frozen_until()
    }

    pub(crate) fn stream(&self) -> Option<u64> {
        self.shell.stream()
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.shell.session()
    }
}

/// The inputs. Events for an earlier incarnation of the process are ignored.
impl Mount {
    pub(crate) fn tick(&mut self, scene: &mut Scene, incarnation: Incarnation) {
        if self.is_still(incarnation) {
            self.step(scene, Input::Tick);
            let has_journal = self.shell.machine().is_some_and(|machine| !machine.is_settled());
            self.shell.lose_patience(scene, self.computer.waits() || has_journal);
            scene.after(self.shell.clock().lasts(TICK_US), Event::MountTick(self.number, incarnation));
        }
    }

    /// Gives the machine the answer to something that it asked for.
    pub(crate) fn give(&mut self, scene: &mut Scene, incarnation: Incarnation, input: Input) {
        if self.is_still(incarnation) {
            self.step(scene, input);
        }
    }

    pub(crate) fn linked(&mut self, scene: &mut Scene, stream: u64) {
        self.shell.linked(scene.now, stream);
        self.step(scene, Input::Linked);
    }

    pub(crate) fn hears_break(&mut self, scene: &mut Scene, incarnation: Incarnation, stream: u64) {
        if self.is_still(incarnation) && self.shell.unlinked(stream) {
            self.step(scene, Input::Unlinked);
            let delay = scene.rng.range(1_000, 100_000);
            scene.after(delay, Event::Connect(self.number, incarnation));
        }
    }

    pub(crate) fn hears_node(&mut self, scene: &mut Scene, incarnation: Incarnation, stream: u64, message: ToMount) {
        if self.is_still(incarnation) {
            for message in self.shell.hear(scene, stream, message) {
                self.step(scene, Input::Node(message));
            }
        }
    }

    /// Lets a process begin its next call.
    pub(crate) fn process(&mut self, scene: &mut Scene, incarnation: Incarnation, at: usize) {
        if self.is_still(incarnation) {
            let next = self.computer.process(scene, &self.shell, at);
            self.go_on(scene, next);
        }
    }

    /// Tells the machine that a signal has reached the program of this call.
    pub(crate) fn signal(&mut self, scene: &mut Scene, incarnation: Incarnation, call: CallId) {
        if self.is_still(incarnation) && self.computer.signal(call) {
            scene.count("wait for a lock interrupted");
            self.step(scene, Input::Interrupt { call });
        }
    }

    /// Executes an operator's command.
    pub(crate) fn order(&mut self, scene: &mut Scene, op: Op) {
        let call = self.computer.order(scene, op);
        self.step(scene, call);
    }

    /// Delivers a reply to the kernel.
    pub(crate) fn replied(
        &mut self,
        scene: &mut Scene,
        incarnation: Incarnation,
        call: CallId,
        outcome: Outcome,
        valid: Valid,
    ) {
        if self.is_still(incarnation) {
            let next = self.computer.replied(scene, &self.shell, call, outcome, valid);
            self.go_on(scene, next);
        }
    }

    /// Makes the kernel forget something, if it can.
    pub(crate) fn forget(&mut self, scene: &mut Scene, incarnation: Incarnation, what: Forget) {
        if self.is_still(incarnation) {
            let next = self.computer.forget(scene, &self.shell, what);
            self.go_on(scene, next);
        }
    }

    /// Has the kernel handle its next notice about pages.
    pub(crate) fn forget_pages(&mut self, scene: &mut Scene, incarnation: Incarnation) {
        if self.is_still(incarnation) {
            let next = self.computer.forget_pages(scene, &mut self.shell);
            self.go_on(scene, next);
        }
    }

    fn go_on(&mut self, scene: &mut Scene, next: Option<Input>) {
        if let Some(input) = next {
            self.step(scene, input);
        }
    }

    fn step(&mut self, scene: &mut Scene, input: Input) {
        let session = self.session();
        let reads = matches!(input, Input::Call { call: Call::Read { .. }, .. });
        let mut outputs = self.shell.step(scene, input).into_iter().peekable();
        if reads && scene.plan.planted == Some(Planted::PutOffNoticeLost) {
            outputs.next_if(|first| matches!(first, Output::ForgetAtOnce(ino) if self.computer.has_late_write(*ino)));
        }
        for output in outputs {
            self.carry_out(scene, session, output);
        }
        self.computer.step_ends();
        if let Some(new) = self.session().filter(|now| Some(*now) != session) {
            self.computer.joined(scene, new);
        }
    }

    /// Carries out an output of a step that began in this session.
    fn carry_out(&mut self, scene: &mut Scene, session: Option<SessionId>, output: Output) {
        let (mount, incarnation) = (self.number, self.shell.incarnation());
        match output {
            Output::Respond { call, outcome, valid } => {
                self.computer.is_answered(call);
                if outcome.is_ok() && self.computer.delays_write(scene, &self.shell, call) {
                    let delay = scene.rng.range(1_000, 200_000);
                    return scene.after(delay, Event::Reply(mount, incarnation, call, outcome, valid));
                }
                if valid == Valid::default() {
                    return self.replied(scene, incarnation, call, outcome, valid);
                }
                // A reply that the kernel may cache can be delayed on its way.
                let delay = if scene.rng.one_in(50) {
                    self.computer.is_late(scene, call, &outcome);
                    scene.rng.range(1_000, 45_000)
                } else {
                    scene.rng.range(1, 40)
                };
                scene.after(delay, Event::Reply(mount, incarnation, call, outcome, valid));
            }
            Output::Forget(what @ Forget::Pages { .. }) => self.computer.queue_notice(scene, &self.shell, what),
            Output::Forget(what) => {
                let delay = scene.rng.range(10, 300);
                if scene.plan.planted == Some(Planted::EarlyForgot) {
                    scene.after(20_000, Event::Forget(mount, incarnation, what.clone()));
                    return self.step(scene, Input::Forgot { what, knew: true });
                }
                scene.after(delay, Event::Forget(mount, incarnation, what));
            }
            Output::ForgetAtOnce(ino) => self.computer.forget_at_once(scene, ino),
            Output::Tell(message) => {
                if matches!(message, ToNode::Commands(_)) {
                    self.computer.sent_commands();
                }
                self.shell.send(scene, message);
            }
            Output::Put { call, id, data, file } => {
                let delay = scene.rng.delay(scene.net.delay_us + 500);
                scene.after(delay, Event::PutArrives(mount, incarnation, call, id, data, file));
            }
            Output::Prefetch { .. } => scene.count("slice wanted ahead"),
            Output::Get { call, parts } => {
                let delay = scene.rng.delay(scene.net.delay_us + 100);
                scene.after(delay, Event::GetArrives(mount, incarnation, call, parts));
            }
            Output::Groups { call } => {
                let delay = scene.rng.delay(50);
                scene.after(delay, Event::Groups(mount, incarnation, call));
            }
            Output::Slow(slow) if slow.gives_up => scene.count("call timed out"),
            Output::Slow(_) => scene.count("slow call"),
            Output::LocksBroken { .. } => {
                self.computer.locks_broken();
                scene.count("told of broken locks");
            }
            Output::PagesLost { .. } => scene.count("mapped page lost"),
            Output::Ahead(call) => self.computer.worked_ahead(scene, session.unwrap_or_default(), call),
            Output::Fenced { lost, unsaved, .. } => {
                self.computer.fenced(scene, session.unwrap_or_default(), &unsaved);
                scene.count("fenced");
                scene.note(|| format!("mount {mount} was fenced and lost {lost} calls"));
            }
        }
    }
}

/// The end of a run.
impl Mount {
    pub(crate) fn wake_processes(&self, scene: &mut Scene) {
        self.computer.wake_processes(scene, &self.shell);
    }

    /// Makes one process read everything there is. Returns its number in the history.
    pub(crate) fn start_audit(&mut self, scene: &mut Scene) -> u64 {
        self.computer.start_audit(scene, &self.shell)
    }

    /// Returns the time at which the last lease on copies came.
    pub(crate) fn leased_at(&self) -> u64 {
        self.shell.leased_at
    }

    /// Whether every living process has finished its work.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_running() || self.computer.is_idle()
    }

    /// Describes the unanswered calls and the node that they wait for, for the report.
    pub(crate) fn who_waits(&self, scene: &Scene) -> String {
        let ready = self.shell.machine().is_some_and(|machine| machine.is_ready());
        let node = self.stream().and_then(|stream| scene.streams.get(stream)).map(|stream| stream.node + 1);
        self.computer.who_waits(scene) + &format!("(mount {}: at node {node:?}, ready {ready}) ", self.number)
    }
}
