//! One simulated node: its machine, its disk, and the state of its process.

use super::build::Build;
use super::disk::Disk;
use crate::clock::Clock;
use crate::rng::Rng;
use crate::scene::{Blackout, Event, Incarnation, Scene};
use baton_core::node::{Input, NodeMachine, TICK_US};
use baton_core::types::{Members, NodeId};
use baton_core::upkeep::Repair;
use baton_core::view::Reader;
use std::collections::BTreeMap;

/// After this time, a replica that is not listed will not be listed any more.
pub(super) const LISTED_WITHIN_US: u64 = 10_000_000;

pub(crate) struct Node {
    /// The node's position among all nodes. Its number is higher by one.
    pub(super) at: usize,
    pub(super) machine: Option<NodeMachine>,
    pub(super) incarnation: Incarnation,
    pub(super) clock: Clock,
    pub(super) disk: Disk,
    /// An earlier copy of the disk.
    pub(super) backup: Option<Disk>,
    pub(super) frozen_until: u64,
    /// How often the disk was replaced by an empty one.
    pub(super) erased: u64,
    /// Whether the disk is (nearly) full.
    pub(super) full: bool,
    pub(super) slow_disk: bool,
    pub(super) build: Build,
    /// No sync completes before this time.
    pub(super) disk_hangs_until: u64,
    /// If set, the power fails during the next sync.
    pub(super) blackout: Option<Blackout>,
    /// Replicas that were late with a slice, and the times when they were.
    pub(super) slow: BTreeMap<NodeId, u64>,
    pub(super) repair: Repair,
    /// The nodes of the cluster, as listed in the node's data folder.
    pub(super) members: Option<Members>,
    /// Whether the node was removed from the cluster and knows it.
    pub(super) gone: bool,
    pub(super) seed: u64,
    inbox: Vec<Input>,
    woken: bool,
}

impl Node {
    /// Returns a node with an empty disk, which is not started yet.
    pub(super) fn new(at: usize, clock: Clock, seed: u64, build: Build, members: Members) -> Node {
        Node {
            at,
            machine: None,
            incarnation: 0,
            clock,
            disk: Disk::default(),
            backup: None,
            frozen_until: 0,
            erased: 0,
            full: false,
            slow_disk: false,
            build,
            disk_hangs_until: 0,
            blackout: None,
            slow: BTreeMap::new(),
            repair: Repair::new(NodeId(at as u64 + 1), LISTED_WITHIN_US),
            members: Some(members),
            gone: false,
            seed,
            inbox: Vec::new(),
            woken: false,
        }
    }

    pub(super) fn id(&self) -> NodeId {
        NodeId(self.at as u64 + 1)
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    pub(crate) fn is_running(&self) -> bool {
        self.machine.is_some()
    }

    pub(crate) fn is_still(&self, incarnation: Incarnation) -> bool {
        self.incarnation == incarnation && self.is_running()
    }

    pub(crate) fn frozen_until(&self) -> u64 {
        self.frozen_until
    }

    /// Whether the node answers now, if messages get through.
    pub(crate) fn answers(&self, now: u64) -> bool {
        self.is_running() && self.frozen_until <= now
    }

    pub(crate) fn reader(&self) -> Option<Reader> {
        self.machine.as_ref().map(|machine| machine.reader())
    }

    pub(crate) fn freeze(&mut self, until: u64) {
        self.frozen_until = until;
    }

    pub(crate) fn clock_jumps(&mut self, rng: &mut Rng) {
        self.clock.jump(rng);
    }

    /// Begins a new incarnation of the process, which has heard nothing yet.
    pub(super) fn begin_incarnation(&mut self) {
        self.incarnation += 1;
        self.inbox.clear();
        self.woken = false;
        self.frozen_until = 0;
        self.slow.clear();
        self.repair = Repair::new(self.id(), LISTED_WITHIN_US);
    }

    /// Queues an input, which the node handles when it wakes.
    pub(crate) fn give(&mut self, scene: &mut Scene, input: Input) {
        if !self.is_running() {
            return;
        }
        self.inbox.push(input);
        if !self.woken {
            self.woken = true;
            let delay = scene.rng.range(1, 150);
            scene.after(delay, Event::NodeWake(self.at, self.incarnation));
        }
    }

    /// Wakes the node. Returns the inputs that have come meanwhile.
    pub(super) fn wake(&mut self) -> Vec<Input> {
        self.woken = false;
        std::mem::take(&mut self.inbox)
    }

    pub(crate) fn tick(&mut self, scene: &mut Scene, incarnation: Incarnation) {
        if self.is_still(incarnation) {
            self.give(scene, Input::Tick);
            scene.after(self.clock.lasts(TICK_US), Event::NodeTick(self.at, incarnation));
        }
    }

    pub(crate) fn peer_lost(&mut self, scene: &mut Scene, peer: usize) {
        self.give(scene, Input::PeerLost(NodeId(peer as u64 + 1)));
    }
}
