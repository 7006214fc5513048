//! A double of the nodes' shell: it steps the machines, carries out their outputs, and passes on their messages.

use super::Nodes;
use super::repair::WALK_WITHIN_US;
use crate::planted::Planted;
use crate::scene::{Address, Event, Fault, Incarnation, Scene};
use baton_core::limits::{OPERATION_KEYS_MAX, STEP_KEYS_MAX};
use baton_core::meta::ops::GetStatFs;
use baton_core::meta::{Op, Query, Step, Stop, Txn};
use baton_core::node::{Conn, Input, NodeMachine, Now, Output};
use baton_core::protocol::ToPeer;
use baton_core::session::{Reply, ToMount, ToNode};
use baton_core::types::{Cred, GuestId, NodeId, Stamp};

impl Nodes {
    pub(crate) fn wake(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation) {
        let sim = &mut self.all[node];
        if !sim.is_still(incarnation) {
            return;
        }
        let inputs = sim.wake();
        let now = sim.clock.read(scene.now);
        let Some(machine) = &mut sim.machine else { return };
        let outputs = machine.step(now, inputs);
        if machine.leads() {
            scene.evidence.dates.leader_reads(now.real, scene.now);
        }
        self.look_at_bounds(scene, node);
        self.carry_out_all(scene, node, incarnation, outputs);
        // A busy node may be interrupted by other events before it catches up.
        if scene.rng.below(4) > 0 {
            self.catch_up(scene, node, incarnation, now);
        }
    }

    fn catch_up(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation, now: Now) {
        while let Some(machine) = self.all[node].machine.as_mut().filter(|machine| machine.is_behind()) {
            let outputs = machine.catch_up(now);
            self.look_at_bounds(scene, node);
            self.carry_out_all(scene, node, incarnation, outputs);
        }
    }

    /// Checks that no step exceeds its bound, and that no command touches more keys than a few extents need.
    fn look_at_bounds(&self, scene: &mut Scene, node: usize) {
        /// Keys that a command touches besides extents: names, counters, covers, locks.
        const OTHERS: usize = 500;
        let Some((step, command)) = self.all[node].machine.as_ref().map(NodeMachine::keys_touched) else { return };
        if step > STEP_KEYS_MAX + OPERATION_KEYS_MAX || command > OTHERS + 8 * scene.plan.extents_at_once {
            scene.fail(format!("a step of node {} touched {step} keys, one command {command} of them", node + 1));
        }
    }

    /// Executes all outputs, unless one of them stops the node.
    fn carry_out_all(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation, outputs: Vec<Output>) {
        for output in outputs {
            if self.all[node].is_still(incarnation) {
                self.carry_out(scene, node, incarnation, output);
            }
        }
    }

    fn carry_out(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation, output: Output) {
        match output {
            Output::Peer { to, message } => self.send_peer(scene, node, to, message),
            Output::Mount { conn, message } => scene.send_to_mount(node, conn.0, message),
            Output::Persist(write) => self.all[node].write_log(scene, write),
            Output::Store { index, term, changes, .. } => {
                let delay = scene.rng.delay(2_000);
                scene.after(delay, Event::StoreDone(node, incarnation, (index, term), changes));
            }
            Output::Free(_) => {}
            Output::Changed(applied) => {
                applied.changes.iter().for_each(|_| scene.count("change told"));
                scene.evidence.changes_told(node, applied).unwrap_or_else(|why| scene.fail(why));
            }
            Output::Compact { index, term } => self.all[node].disk.compact_log((index, term)),
            Output::FetchSnapshot { from } => {
                scene.count("snapshot");
                let delay = scene.rng.delay(50_000);
                scene.after(delay, Event::FetchDone(node, incarnation, from));
            }
            Output::BecomeMember => {
                let delay = scene.rng.delay(1_000);
                scene.after(delay, Event::MemberDone(node, incarnation));
            }
            Output::Cluster(_) => {}
            Output::SessionEnded { session, last } => {
                _ = scene.evidence.journals.of(session).end.get_or_insert((scene.now, last))
            }
            Output::Revoked { session, inos } => {
                scene.count("delegations revoked");
                for ino in inos {
                    scene.evidence.journals.of(session).revoked.entry(ino).or_insert(scene.now);
                }
            }
            Output::CameTooLate { session, ino } => {
                match scene.evidence.journals.of(session).revoked.contains_key(&ino) {
                    true => scene.count("change after its revocation"),
                    false => scene.fail(format!("session {session} has changed {ino} ahead, which it did not hold")),
                }
            }
            Output::Mispredicted { session, what, reply } => {
                scene.fail(format!("session {session} has mispredicted a {what}: {reply:?}"))
            }
            Output::AccessChanged { request, entry, outcome } => {
                if request > 0 && outcome.is_ok() && scene.evidence.guest_removed(GuestId(request), entry) {
                    scene.count("guest removed");
                    scene.after(3_000_000, Event::Fault(Fault::GivesUp(GuestId(request))));
                }
            }
            Output::Refused { .. } => scene.count("guest refused"),
            Output::DropSlices(ids) => {
                let delay = scene.rng.delay(10_000);
                scene.after(delay, Event::SlicesDropped(node, incarnation, ids));
            }
            Output::Merge(order) => {
                let delay = scene.rng.delay(20_000);
                scene.after(delay, Event::MergeOrdered(node, incarnation, Box::new(order)));
            }
            Output::SpareReplica(id) => self.all[node].repair.note_spare(id),
            Output::Broke { request, reply } => match scene.evidence.locks_broken(scene.now, request, &reply) {
                Ok(true) => scene.count("locks broken"),
                Ok(false) => {}
                Err(why) => scene.fail(why),
            },
            Output::Members(members) => self.members_known(scene, node, members),
            Output::MembersChanged { .. } | Output::Frozen { .. } => {}
            // Nobody asks these questions in the simulator.
            Output::AskedMounts { .. } | Output::Uses { .. } => {}
            Output::Keeps(_) | Output::NewLeader(_) => {}
            Output::InForce(version) => self.is_in_force(scene, node, version),
            Output::StopUnspoken(unspoken) => self.stops_by_name(scene, node, unspoken),
            Output::Stop(why) => scene.fail(format!("node {} stops: {why}", node + 1)),
        }
    }

    fn send_peer(&self, scene: &mut Scene, from: usize, to: NodeId, message: ToPeer) {
        match &message {
            ToPeer::Admitted { commands, .. }
                if commands.iter().any(|command| matches!(command.op, Op::GiveWay(_))) =>
            {
                scene.count("command gave way at a follower")
            }
            ToPeer::Admitted { .. } => scene.count("command admitted by a node"),
            ToPeer::Tokens { parcel, .. } if parcel.number > 0 => scene.count("tokens on their way"),
            _ => {}
        }
        let Some(to) = self.at(to) else { return };
        let erased = (self.all[from].erased, self.all[to].erased);
        for delay in scene.net.deliveries(&mut scene.rng, Address::Node(from), Address::Node(to)).into_iter().flatten()
        {
            scene.after(delay, Event::Peer { from, to, message: Box::new(message.clone()), erased });
        }
    }

    pub(crate) fn peer_message(
        &mut self,
        scene: &mut Scene,
        (from, to): (usize, usize),
        message: ToPeer,
        erased: (u64, u64),
    ) {
        let message = match (scene.plan.planted, message) {
            (Some(Planted::LongNodeLease), ToPeer::NodeLease { tree, sent, lasts }) => {
                ToPeer::NodeLease { tree, sent, lasts: lasts * 5 }
            }
            (Some(Planted::TokensSwallowed), ToPeer::Tokens { tree, mut parcel }) => {
                if scene.rng.one_in(20) {
                    parcel.messages.clear();
                }
                ToPeer::Tokens { tree, parcel }
            }
            (_, message) => message,
        };
        if erased == (self.all[from].erased, self.all[to].erased) && !self.refuses(scene, to, from) {
            self.all[to].give(scene, Input::Peer { from: NodeId(from as u64 + 1), message });
        }
    }

    pub(crate) fn checkpoint(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation) {
        if self.all[node].is_still(incarnation) {
            self.all[node].checkpoint(scene);
            self.repair(scene, node);
            let next = scene.rng.range(500_000, WALK_WITHIN_US);
            scene.after(next, Event::Checkpoint(node, incarnation));
        }
    }

    pub(crate) fn fetch_done(&mut self, scene: &mut Scene, node: usize, incarnation: Incarnation, from: NodeId) {
        if !self.all[node].is_still(incarnation) {
            return;
        }
        let gives = |from: &usize| self.talk(scene, node, *from) && (scene.calm || !scene.rng.one_in(8));
        let from = self.at(from).filter(gives);
        let got = from.and_then(|from| self.all[from].disk.snapshot());
        if got.as_ref().is_some_and(|(_, state)| !self.all[node].build.can_read(state)) {
            self.kill(scene, node);
            return self.needs_another_build(scene, node);
        }
        let sim = &mut self.all[node];
        let got = got.map(|(at, state)| {
            let (at, went) = sim.disk.install(at, state, NodeId(node as u64 + 1));
            went.into_iter().for_each(|id| sim.repair.note_spare(id));
            at
        });
        scene.note(|| format!("node {} fetched a snapshot: {got:?}", node + 1));
        sim.give(scene, Input::SnapshotFetched(got));
    }

    /// Delivers a mount's message to its node.
    pub(crate) fn hears_mount(&mut self, scene: &mut Scene, stream: u64, message: ToNode) {
        let Some((node, incarnation)) = scene.streams.get(stream).map(|stream| (stream.node, stream.node_incarnation))
        else {
            return;
        };
        if !self.all[node].is_still(incarnation) {
            return;
        }
        if let ToNode::Ask { id, cred, query, .. } = &message
            && self.answers_blindly(scene, node, query)
            && let Some(reply) = self.answer_from_own_state(node, cred, query)
        {
            return scene.send_to_mount(node, stream, ToMount::Answer { id: *id, reply, facts: Vec::new() });
        }
        if let (Some(Planted::LeaseOfAnybody), ToNode::Renew { sent }) = (scene.plan.planted, &message) {
            scene.send_to_mount(
                node,
                stream,
                ToMount::Lease { sent: *sent, lasts: 600_000, date: Stamp::default(), delegates: false },
            );
        }
        self.all[node].give(scene, Input::Mount { conn: Conn(stream), message });
    }

    pub(crate) fn hears_break(&mut self, scene: &mut Scene, stream: u64) {
        if let Some(gone) = scene.streams.remove(stream)
            && self.all[gone.node].incarnation == gone.node_incarnation
        {
            self.all[gone.node].give(scene, Input::MountLost(Conn(stream)));
        }
    }

    /// Whether a planted mistake has the node answer a question without its machine.
    fn answers_blindly(&self, scene: &Scene, node: usize, query: &Query) -> bool {
        let sim = &self.all[node];
        let (Some(planted), Some(machine)) = (scene.plan.planted, &sim.machine) else { return false };
        let can_answer =
            |query: &Query| machine.reader().ask(|| sim.clock.mono(scene.now), &Cred::ROOT, query).is_some();
        let is_delegated = || query.subject().is_some() && can_answer(&GetStatFs {}.into()) && !can_answer(query);
        match planted {
            Planted::StaleReader => true,
            Planted::ReaderIgnoresHolder => is_delegated(),
            Planted::LeaderForgetsHolders => is_delegated() && machine.status().term > 1,
            _ => false,
        }
    }

    fn answer_from_own_state(&self, node: usize, cred: &Cred, query: &Query) -> Option<Reply> {
        self.all[node].reader()?.with_state(|state| {
            let mut txn = Txn::new(state, Stamp::default());
            match query.run(&mut txn, cred) {
                Ok(answer) => Some(Reply::Done(answer)),
                Err(Stop::Errno(errno)) => Some(Reply::Failed(errno)),
                Err(_) => None,
            }
        })
    }
}
