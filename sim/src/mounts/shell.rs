//! A double of a mount's shell. Its stream to a node breaks now and then, and is opened again to any node.

use super::mistakes::{Heard, Mistakes, is_replayed_lock, lends_only_inodes};
use crate::clock::Clock;
use crate::planted::Planted;
use crate::scene::{Event, Incarnation, Scene};
use baton_core::meta::{Op, Query};
use baton_core::mount::{Caching, Config, Durable, Forget, Input, MountMachine, Output, Patience};
use baton_core::session::{ToMount, ToNode};
use baton_core::types::SessionId;

/// If the node has answered nothing for this long, the shell tries another one.
const PATIENCE_US: u64 = 4_000_000;

pub(super) struct Shell {
    mount: usize,
    machine: Option<MountMachine>,
    incarnation: Incarnation,
    clock: Clock,
    frozen_until: u64,
    stream: Option<u64>,
    /// The time of the last message from the node.
    heard: u64,
    /// The time at which the last lease on copies came.
    pub(super) leased_at: u64,
    patience: Patience,
    mistakes: Mistakes,
}

/// Whether the machine dropped all copies in this step.
fn is_lease_over(outputs: &[Output]) -> bool {
    outputs.iter().any(|output| matches!(output, Output::Tell(ToNode::Empty)))
}

impl Shell {
    pub(super) fn new(mount: usize, clock: Clock) -> Shell {
        Shell {
            mount,
            machine: None,
            incarnation: 0,
            clock,
            frozen_until: 0,
            stream: None,
            heard: 0,
            leased_at: 0,
            patience: Patience::default(),
            mistakes: Mistakes::default(),
        }
    }

    pub(super) fn start(&mut self, scene: &mut Scene) {
        let mount = self.mount;
        let client = scene.guests.get(&mount).map_or(format!("host{mount}:/mnt"), |guest| format!("guest {guest}"));
        let nonce = scene.rng.next();
        self.patience = match nonce % 5 {
            seconds @ 1..=4 if scene.plan.soft => Patience::soft(seconds * 1_000_000),
            _ => Patience::default(),
        };
        let machine = self.machine.insert(MountMachine::new(Config { client, nonce, patience: self.patience }));
        if nonce.is_multiple_of(4) {
            // This cache has room for a few files only, so copies go back all the time.
            machine.set_caching(Caching { bytes: 6_000, ..Caching::default() });
        }
        // A mount that never takes a delegation itself starves most easily.
        let writes_through_one_in = if scene.plan.rivals && self.mount > 0 { 2 } else { 7 };
        if scene.plan.ahead && !nonce.is_multiple_of(writes_through_one_in) {
            machine.set_durable(Durable::Fsync);
        }
        if nonce.is_multiple_of(3) {
            // Most directories count as large, and take several pages.
            machine.set_names_at_once(2);
        }
        if nonce % 11 > 3 {
            machine.ignore_disputes();
        }
        self.incarnation += 1;
        self.frozen_until = 0;
        self.heard = scene.now;
        self.mistakes = Mistakes::default();
        scene.note(|| format!("mount {mount} starts"));
        scene.after(0, Event::MountTick(mount, self.incarnation));
        scene.after(1, Event::Connect(mount, self.incarnation));
    }

    pub(super) fn end(&mut self, scene: &mut Scene) {
        self.machine = None;
        self.incarnation += 1;
        self.frozen_until = 0;
        if let Some(stream) = self.stream.take() {
            scene.break_stream(stream);
        }
    }

    /// Freezes the process, unless it is frozen. Messages to a frozen mount wait in their order; a longer freeze for
    /// later messages would change that order.
    pub(super) fn freeze(&mut self, scene: &mut Scene) {
        if self.frozen_until > scene.now {
            return;
        }
        scene.count("freeze mount");
        let (mount, until) = (self.mount, scene.now + scene.rng.range(100_000, 20_000_000));
        scene.note(|| format!("mount {mount} freezes until {}", until / 1000));
        self.frozen_until = until;
    }

    pub(super) fn machine(&self) -> Option<&MountMachine> {
        self.machine.as_ref()
    }

    pub(super) fn machine_mut(&mut self) -> Option<&mut MountMachine> {
        self.machine.as_mut()
    }

    pub(super) fn session(&self) -> Option<SessionId> {
        self.machine.as_ref().and_then(|machine| machine.session())
    }

    pub(super) fn frozen_until(&self) -> u64 {
        self.frozen_until
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    pub(super) fn stream(&self) -> Option<u64> {
        self.stream
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Whether the mount may have given up on a call that began at this time.
    pub(super) fn may_have_given_up(&self, began: u64, now: u64) -> bool {
        let is_over = self.clock.mono(now) - self.clock.mono(began) >= self.patience.lasts;
        self.patience.soft && (is_over || self.machine.as_ref().is_some_and(MountMachine::is_cluster_silent))
    }

    /// Steps the machine, and returns its outputs.
    pub(super) fn step(&mut self, scene: &Scene, input: Input) -> Vec<Output> {
        let now = self.clock.mono(scene.now);
        let Some(machine) = &mut self.machine else { return Vec::new() };
        let mut outputs = machine.step(now, input);
        if scene.plan.planted == Some(Planted::PagesOutliveLease) && is_lease_over(&outputs) {
            outputs.retain(|output| !matches!(output, Output::Forget(Forget::Pages { .. })));
        }
        outputs
    }

    pub(super) fn send(&mut self, scene: &mut Scene, message: ToNode) {
        let Some(stream) = self.stream else { return };
        if let ToNode::Ask { query: Query::ListRanges(page), .. } = &message {
            scene.count(if page.offset == 0 { "ranges asked for" } else { "further ranges asked for" });
        }
        if let ToNode::Commands(commands) = &message {
            for command in commands {
                if matches!(command.op, Op::DelegateLarge(_)) {
                    scene.count("large directory asked for");
                }
                if matches!(command.op, Op::ReplayWrites(_)) {
                    scene.count("joint writes");
                }
                if is_replayed_lock(&command.op) {
                    // This is no change of the tree.
                    scene.count("lock decided by a mount");
                } else {
                    scene.evidence.journals.sent(command);
                }
            }
        }
        let message = match scene.plan.planted {
            Some(planted) => self.mistakes.say(scene, planted, message),
            None => message,
        };
        scene.send_to_node(stream, message);
    }

    /// Takes a message that came over a stream. Returns the messages for the machine.
    pub(super) fn hear(&mut self, scene: &mut Scene, stream: u64, message: ToMount) -> Vec<ToMount> {
        if self.stream != Some(stream) {
            return Vec::new();
        }
        self.heard = scene.now;
        match &message {
            ToMount::Answer { reply, facts, .. } if lends_only_inodes(reply, facts) => {
                scene.count("files lent without their directory")
            }
            ToMount::Answer { facts, .. } if !facts.is_empty() => scene.count("copies given"),
            ToMount::Lease { .. } => self.leased_at = scene.now,
            ToMount::Reclaim(_) => scene.count("delegations recalled"),
            ToMount::Kept { objects, .. } if !objects.is_empty() => scene.count("copies handed over"),
            ToMount::Recall(_) => scene.count("copies recalled"),
            ToMount::Replies(replies) => scene.evidence.turns.replied(self.mount, replies),
            _ => {}
        }
        let Some(planted) = scene.plan.planted else { return vec![message] };
        match self.mistakes.hear(scene, planted, message) {
            Heard::PassOn(messages) => messages,
            Heard::Answer(answer) => {
                self.send(scene, answer);
                Vec::new()
            }
        }
    }

    /// Gives up the stream if calls wait and the node has been silent for long.
    pub(super) fn lose_patience(&mut self, scene: &mut Scene, calls_wait: bool) {
        if let Some(stream) = self.stream
            && calls_wait
            && scene.now > self.heard + PATIENCE_US
        {
            self.heard = scene.now;
            scene.break_stream(stream);
        }
    }

    pub(super) fn linked(&mut self, now: u64, stream: u64) {
        self.stream = Some(stream);
        self.heard = now;
    }

    /// Forgets a broken stream. Returns whether it was the present one.
    pub(super) fn unlinked(&mut self, stream: u64) -> bool {
        self.stream.take_if(|present| *present == stream).is_some()
    }
}
