//! Gives each event to its node or mount, and handles the events that involve both.

use crate::faults;
use crate::mounts::Mount;
use crate::nodes::{For, Nodes};
use crate::plan::Plan;
use crate::planted::Planted;
use crate::scene::{Address, Event, Incarnation, Scene};
use baton_core::mount::{CallId, Input, SliceFault, SlicePart};
use baton_core::node::{self, Conn};
use baton_core::types::{Ino, Principal, SliceId};
use bytes::Bytes;

pub(crate) struct World {
    pub(crate) scene: Scene,
    pub(crate) nodes: Nodes,
    pub(crate) mounts: Vec<Mount>,
}

impl World {
    pub(crate) fn new(plan: Plan) -> World {
        let mut scene = Scene::new(plan);
        let nodes = Nodes::founding(&mut scene);
        let mounts = (0..scene.plan.mounts).map(|number| Mount::new(&mut scene, number)).collect();
        World { scene, nodes, mounts }
    }

    /// Handles events until the time `until`, or until the run has failed or `enough` returns true.
    pub(crate) fn run_until(&mut self, until: u64, enough: impl Fn(&World) -> bool) {
        while self.scene.failure.is_none() && !enough(self) {
            let Some(event) = self.scene.next_event(until) else { break };
            if let Some(later) = self.frozen_until(&event) {
                self.scene.put_off(later, event);
                continue;
            }
            self.scene.record(&event);
            self.happen(*event);
            self.settle_doubts();
        }
        self.scene.pass_until(until);
    }

    fn happen(&mut self, event: Event) {
        let World { scene, nodes, mounts } = self;
        match event {
            Event::NodeTick(node, incarnation) => nodes.get_mut(node).tick(scene, incarnation),
            Event::NodeWake(node, incarnation) => nodes.wake(scene, node, incarnation),
            Event::LogSynced(node, incarnation) => nodes.get_mut(node).log_synced(scene, incarnation),
            Event::StoreDone(node, incarnation, at, changes) => {
                nodes.get_mut(node).store_done(scene, incarnation, at, &changes)
            }
            Event::Checkpoint(node, incarnation) => nodes.checkpoint(scene, node, incarnation),
            Event::MemberDone(node, incarnation) => nodes.get_mut(node).member_done(scene, incarnation),
            Event::FetchDone(node, incarnation, from) => nodes.fetch_done(scene, node, incarnation, from),
            Event::SlicesDropped(node, incarnation, ids) => nodes.get_mut(node).slices_dropped(incarnation, &ids),
            Event::SliceReplicated(node, incarnation, order) => {
                nodes.slice_replicated(scene, node, incarnation, &order)
            }
            Event::MergeOrdered(node, incarnation, order) => nodes.merge_ordered(scene, node, incarnation, *order),
            Event::MergeLooked(node, incarnation, looked) => nodes.merge_looked(scene, node, incarnation, *looked),
            Event::Peer { from, to, message, erased } => nodes.peer_message(scene, (from, to), *message, erased),
            Event::PeerLost(node, peer) => nodes.get_mut(node).peer_lost(scene, peer),
            Event::ToNode(stream, message) => nodes.hears_mount(scene, stream, message),
            Event::NodeHearsBreak(stream) => nodes.hears_break(scene, stream),
            Event::ReplicaAsked { put, from, to, id, data } => nodes.replica_asked(scene, put, (from, to), (id, data)),
            Event::SliceSynced { put, from, node, incarnation, write } => {
                nodes.slice_synced(scene, put, from, (node, incarnation), write)
            }
            Event::ReplicaAnswered(put, node, outcome) => nodes.replica_answered(scene, put, node, outcome),
            Event::ReplicaLate(put, late) => nodes.replica_late(scene, put, late),
            Event::MountTick(mount, incarnation) => mounts[mount].tick(scene, incarnation),
            Event::ToMount(id, message) => {
                if let Some(stream) = scene.streams.whole(id) {
                    let (mount, incarnation) = (stream.mount, stream.mount_incarnation);
                    mounts[mount].hears_node(scene, incarnation, id, message);
                }
            }
            Event::MountHearsBreak(mount, incarnation, stream) => mounts[mount].hears_break(scene, incarnation, stream),
            Event::Connect(mount, incarnation) => self.connect(mount, incarnation),
            Event::PutArrives(mount, incarnation, call, id, data, file) => {
                self.put_arrives(mount, incarnation, call, (id, data), file)
            }
            Event::GetArrives(mount, incarnation, call, parts) => self.get_arrives(mount, incarnation, call, &parts),
            Event::PutDone(mount, incarnation, call, id, outcome) => {
                mounts[mount].give(scene, incarnation, Input::Put { call, id, outcome })
            }
            Event::GetDone(mount, incarnation, call, outcome) => {
                mounts[mount].give(scene, incarnation, Input::Got { call, outcome })
            }
            Event::Groups(mount, incarnation, call) => {
                mounts[mount].give(scene, incarnation, Input::Groups { call, groups: Some(vec![100, 200]) })
            }
            Event::Signal(mount, incarnation, call) => mounts[mount].signal(scene, incarnation, call),
            Event::Process(mount, incarnation, process) => mounts[mount].process(scene, incarnation, process),
            Event::Forget(mount, incarnation, what) => mounts[mount].forget(scene, incarnation, what),
            Event::ForgetPages(mount, incarnation) => mounts[mount].forget_pages(scene, incarnation),
            Event::Reply(mount, incarnation, call, outcome, valid) => {
                mounts[mount].replied(scene, incarnation, call, outcome, valid)
            }
            Event::Fault(fault) => faults::happen(scene, nodes, mounts, fault),
        }
    }

    /// Returns the time until which an event has to wait because its process is frozen. Disks and networks are not
    /// frozen with a process.
    fn frozen_until(&self, event: &Event) -> Option<u64> {
        let until = match event {
            Event::NodeTick(node, incarnation) | Event::NodeWake(node, incarnation)
                if self.nodes.get(*node).incarnation() == *incarnation =>
            {
                self.nodes.get(*node).frozen_until()
            }
            Event::ReplicaAsked { to, .. } => self.nodes.get(*to).frozen_until(),
            Event::ReplicaAnswered(put, ..) | Event::ReplicaLate(put, _) => {
                self.nodes.receiver_of(*put).map_or(0, |node| node.frozen_until())
            }
            Event::ToMount(id, _) => self.scene.streams.get(*id).map_or(0, |s| self.mounts[s.mount].frozen_until()),
            Event::MountTick(mount, _)
            | Event::MountHearsBreak(mount, _, _)
            | Event::Connect(mount, _)
            | Event::PutDone(mount, _, _, _, _)
            | Event::GetDone(mount, _, _, _)
            | Event::Groups(mount, _, _)
            | Event::Signal(mount, _, _)
            | Event::ForgetPages(mount, _)
            | Event::Forget(mount, _, _) => self.mounts[*mount].frozen_until(),
            _ => 0,
        };
        (until > self.scene.now).then_some(until)
    }

    /// Fails the run if a call failed in a way that only the end of the mount's session would explain, and the session
    /// has not ended.
    fn settle_doubts(&mut self) {
        for (session, why) in std::mem::take(&mut self.scene.evidence.doubts) {
            if !self.nodes.is_over(session) {
                self.scene.fail(why);
            }
        }
    }

    /// Connects a mount to a node, mostly to the leader. If the node does not answer, the mount tries again.
    fn connect(&mut self, mount: usize, incarnation: Incarnation) {
        let World { scene, nodes, mounts } = self;
        if !mounts[mount].is_still(incarnation) || mounts[mount].stream().is_some() {
            return;
        }
        let any = scene.rng.below(nodes.count());
        let at_leader = !scene.plan.spread && !scene.rng.one_in(3);
        let leader = nodes.leaders().first().copied().filter(|_| at_leader);
        let node = leader.unwrap_or(any);
        if !nodes.get(node).answers(scene.now) || !scene.net.both_ways(Address::Mount(mount), Address::Node(node)) {
            let delay = scene.rng.range(50_000, 300_000);
            return scene.after(delay, Event::Connect(mount, incarnation));
        }
        let stream = scene.streams.open(scene.now, (mount, incarnation), (node, nodes.get(node).incarnation()));
        if let Some(&guest) = scene.guests.get(&mount)
            && scene.plan.planted != Some(Planted::GuestUnnamed)
        {
            nodes.get_mut(node).give(scene, node::Input::MountIs(Conn(stream), Principal::Guest(guest)));
        }
        mounts[mount].linked(scene, stream);
    }

    /// Returns the node that a mount is connected to, if messages get through.
    fn node_of(&self, mount: usize) -> Option<usize> {
        let stream = self.scene.streams.get(self.mounts[mount].stream()?)?;
        let node = self.nodes.get(stream.node);
        let through = node.incarnation() == stream.node_incarnation
            && node.answers(self.scene.now)
            && self.scene.net.both_ways(Address::Mount(mount), Address::Node(stream.node));
        through.then_some(stream.node)
    }

    /// Delivers a slice to the connected node, if messages get through.
    fn put_arrives(
        &mut self,
        mount: usize,
        incarnation: Incarnation,
        call: CallId,
        (id, data): (SliceId, Bytes),
        file: Option<Ino>,
    ) {
        if !self.mounts[mount].is_still(incarnation) {
            return;
        }
        if let Some(mut node) = self.node_of(mount) {
            if self.scene.plan.detours {
                if self.scene.rng.one_in(4) {
                    let loser = self.nodes.detour_from(&mut self.scene, node);
                    self.nodes.put(&mut self.scene, loser, (id, data.clone()), file, For::Nobody);
                }
                node = self.nodes.detour_from(&mut self.scene, node);
            }
            return self.nodes.put(&mut self.scene, node, (id, data), file, For::Mount(mount, incarnation, call));
        }
        let delay = self.scene.rng.delay(self.scene.net.delay_us + 1_000);
        self.scene.after(delay, Event::PutDone(mount, incarnation, call, id, Err(SliceFault::Unreachable)));
    }

    fn get_arrives(&mut self, mount: usize, incarnation: Incarnation, call: CallId, parts: &[SlicePart]) {
        if !self.mounts[mount].is_still(incarnation) {
            return;
        }
        let outcome = match self.node_of(mount) {
            Some(node) => parts.iter().map(|part| self.nodes.read_slice(&self.scene, node, part)).collect(),
            None => Err(SliceFault::Unreachable),
        };
        let delay = self.scene.rng.delay(self.scene.net.delay_us + 100);
        self.scene.after(delay, Event::GetDone(mount, incarnation, call, outcome));
    }

    /// Whether every living process has finished its work.
    pub(crate) fn is_idle(&self) -> bool {
        self.mounts.iter().all(|mount| mount.is_idle())
    }

    /// Describes the unanswered calls and the things that they wait for, for the report.
    pub(crate) fn who_waits(&self) -> String {
        let living = self.mounts.iter().filter(|mount| mount.is_running());
        let mounts: String = living.map(|mount| mount.who_waits(&self.scene)).collect();
        mounts + &self.nodes.who_waits()
    }
}
