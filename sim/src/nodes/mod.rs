//! # The simulated nodes
//!
//! Each [`node`] has a machine and a [`disk`]. The [`shell`] is a double of the real one. Below it, each file does one
//! thing with the nodes: [`starting`], [`ending`], [`members`] that join and leave, [`upgrades`], [`repair`] of
//! replicas, and [`storing`] and [`merging`] of slices. [`settled`] checks them in the end.

mod build;
mod disk;
mod disks;
mod ending;
mod members;
mod merging;
mod node;
mod putting;
mod repair;
mod settled;
mod shell;
mod starting;
mod storing;
mod upgrades;
mod writing;

pub(crate) use build::{FIRST, LAST};
pub(crate) use putting::For;
pub(crate) use settled::Unsettled;

use crate::planted::Planted;
use crate::scene::{Address, PutId, Scene};
use baton_core::mount::{SliceFault, SlicePart};
use baton_core::types::{Ino, NodeId, SessionId};
use bytes::Bytes;
use node::Node;
use putting::Puts;

#[derive(Default)]
pub(crate) struct Nodes {
    all: Vec<Node>,
    puts: Puts,
}

impl Nodes {
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, node: usize) -> &Node {
        &self.all[node]
    }

    pub(crate) fn get_mut(&mut self, node: usize) -> &mut Node {
        &mut self.all[node]
    }

    fn at(&self, id: NodeId) -> Option<usize> {
        (1..=self.all.len() as u64).contains(&id.0).then(|| id.0 as usize - 1)
    }

    /// Whether both nodes are running and can reach each other.
    fn talk(&self, scene: &Scene, a: usize, b: usize) -> bool {
        self.all[a].is_running()
            && self.all[b].answers(scene.now)
            && (a == b || scene.net.both_ways(Address::Node(a), Address::Node(b)))
    }

    /// Returns the nodes that believe that they lead.
    pub(crate) fn leaders(&self) -> Vec<usize> {
        let leads = |(at, sim): (usize, &Node)| {
            let status = sim.machine.as_ref()?.status();
            (status.leader == Some(status.node)).then_some(at)
        };
        self.all.iter().enumerate().filter_map(leads).collect()
    }

    /// Returns any node to which a mount at `home` could take a detour. That node's list of members is not behind.
    pub(crate) fn detour_from(&self, scene: &mut Scene, home: usize) -> usize {
        let is_fit =
            |other: &usize| self.talk(scene, home, *other) && self.all[*other].members == self.all[home].members;
        let fit = Vec::from_iter((0..self.all.len()).filter(is_fit));
        scene.rng.pick(&fit).copied().unwrap_or(home)
    }

    /// Returns the node that received this slice and has others store it.
    pub(crate) fn receiver_of(&self, put: PutId) -> Option<&Node> {
        self.puts.get(put).map(|putting| &self.all[putting.primary])
    }

    /// Whether this session has ended, according to the node that has applied the most entries. The files of an ended
    /// session are not kept open.
    pub(crate) fn is_over(&self, session: Option<SessionId>) -> bool {
        let statuses = self.all.iter().filter_map(|node| node.machine.as_ref().map(|machine| machine.status()));
        let newest = statuses.max_by_key(|status| status.applied);
        newest.is_some_and(|status| status.sessions.iter().all(|known| Some(known.session) != session))
    }

    /// Returns how many operations with this name a node has applied.
    pub(crate) fn applied(&self, operation: &str) -> u64 {
        let statuses = self.all.iter().filter_map(|node| Some(node.machine.as_ref()?.status()));
        statuses.filter_map(|status| status.commands_applied.get(operation).copied()).max().unwrap_or(0)
    }

    /// Reads a part of a slice for a mount at the node `near`.
    pub(crate) fn read_slice(&self, scene: &Scene, near: usize, part: &SlicePart) -> Result<Bytes, SliceFault> {
        let mut fault = SliceFault::Missing;
        let was_removed = |node| self.all[near].members.as_ref().is_some_and(|members| members.was_removed(node));
        for node in part.nodes.iter().filter(|node| !was_removed(**node)) {
            let Some(at) = self.at(*node) else { continue };
            if !self.talk(scene, near, at) {
                fault = SliceFault::Unreachable;
                continue;
            }
            let disk = &self.all[at].disk;
            let unchecked = scene.plan.planted == Some(Planted::DamageServed);
            let Some(kept) = disk.slices.unchecked(part.id) else { continue };
            if let Some(data) = disk.slices.get(part.id).or(unchecked.then_some(kept)) {
                let (from, to) = (part.at as usize, (part.at + part.len) as usize);
                return if to <= data.len() { Ok(data.slice(from..to)) } else { Err(SliceFault::Damaged) };
            }
            if fault != SliceFault::Unreachable {
                fault = SliceFault::Damaged;
            }
        }
        Err(fault)
    }

    /// Describes the commands and tokens that wait, for the report.
    pub(crate) fn who_waits(&self) -> String {
        let mut text = String::new();
        for (at, machine) in self.all.iter().enumerate().filter_map(|(at, node)| Some((at, node.machine.as_ref()?))) {
            for row in
                machine.copies(None, 50).into_iter().filter(|row| row.waits.is_some() || row.asked_back.is_some())
            {
                text += &format!("\n  node {}: {:?} of {} {:?}", at + 1, row.object, row.client, row.waits);
            }
            for row in machine.tokens(Ino(0), 1000).into_iter().filter(|row| !row.queue.is_empty()) {
                text += &format!("\n  node {}: {row:?}", at + 1);
            }
        }
        text
    }
}
