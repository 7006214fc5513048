//! Adds and starts nodes.

use super::Nodes;
use super::build::Build;
use super::node::Node;
use crate::clock::Clock;
use crate::plan::Plan;
use crate::planted::Planted;
use crate::scene::{Event, Scene};
use baton_core::meta::RunSizes;
use baton_core::node::{Config, NodeMachine, Topology, Unfit};
use baton_core::types::{ClusterId, Members, NodeId, Owner, Services};
use baton_core::upkeep::MergeRule;

/// Log entries kept after a checkpoint: few, so that a lagging node needs a snapshot.
const LOG_TAIL: u64 = 20;
/// The memory for older entries that a follower needs, by the node's number: none, too little at times, and enough.
const OLDER_BYTES: [usize; 3] = [0, 20_000, 1 << 20];

impl Nodes {
    /// Makes and starts the nodes that found the cluster.
    pub(crate) fn founding(scene: &mut Scene) -> Nodes {
        let mut nodes = Nodes::default();
        for _ in 0..scene.plan.nodes {
            nodes.add(scene, scene.plan.founders());
        }
        for node in 0..scene.plan.nodes {
            nodes.start(scene, node);
        }
        nodes
    }

    /// Adds a node with an empty disk, which is not started yet.
    pub(super) fn add(&mut self, scene: &mut Scene, members: Members) {
        let clock = Clock::new(&mut scene.rng, scene.now);
        let oldest = scene.plan.oldest_build;
        let (seed, build) = (scene.rng.next(), Build::new(self.newest_build().max(oldest)));
        self.all.push(Node::new(self.all.len(), clock, seed, build, members));
    }

    pub(crate) fn start(&mut self, scene: &mut Scene, node: usize) {
        if self.all[node].gone {
            return;
        }
        match self.all[node].boot(scene) {
            Ok(()) => {}
            Err(Unfit::Unspoken(unspoken)) => return self.stops_by_name(scene, node, unspoken),
            Err(why) => return scene.fail(format!("node {} cannot start: {why}", node + 1)),
        }
        scene.note(|| format!("node {} starts", node + 1));
        self.all[node].tell_room(scene);
        let incarnation = self.all[node].incarnation;
        scene.after(0, Event::NodeTick(node, incarnation));
        scene.after(1_000_000, Event::Checkpoint(node, incarnation));
    }
}

impl Node {
    /// Starts the machine from what is on the disk.
    fn boot(&mut self, scene: &Scene) -> Result<(), Unfit> {
        if scene.plan.planted == Some(Planted::OldDisk)
            && let Some(backup) = self.backup.take()
        {
            self.disk = backup;
        }
        let config = self.config(&scene.plan);
        self.begin_incarnation();
        let claims = scene.plan.planted == Some(Planted::WipedMember) && self.erased > 0;
        let now = self.clock.read(scene.now);
        let mut machine = NodeMachine::new(config, self.disk.recover(claims), now)?;
        machine.keep_log_tail(LOG_TAIL, OLDER_BYTES[self.id().0 as usize % OLDER_BYTES.len()]);
        self.machine = Some(machine);
        Ok(())
    }

    fn config(&self, plan: &Plan) -> Config {
        Config {
            id: self.id(),
            members: self.members.clone().unwrap_or_default(),
            is_founder: self.incarnation == 0 && self.at < plan.nodes,
            seed: self.seed ^ self.incarnation.wrapping_mul(0x9E37_79B9),
            cluster: ClusterId(plan.seed.wrapping_mul(8) + self.at as u64 + 1),
            founder: Owner::ROOT,
            topology: topology(plan),
            away_after_us: plan.away_after_us,
            serves: self.serves(plan),
            speaks: self.build.speaks(),
            extents_at_once: plan.extents_at_once,
            tokens_kept: plan.tokens_kept,
            merge: MergeRule {
                sizes: RunSizes { least: 2_000, most: 10_000, extents: plan.extents_at_once },
                quiet_us: plan.quiet_us,
            },
        }
    }
}

impl Node {
    /// Chooses the services of this incarnation. In a large cluster, any start may make a node one that keeps no files,
    /// or one that keeps files again.
    fn serves(&self, plan: &Plan) -> Services {
        let draw = crate::rng::mix(self.seed ^ self.incarnation) % 4;
        Services { files: plan.nodes <= 3 || draw > 0, ..Services::ALL }
    }
}

/// Chooses a topology: all nodes below the leader, regions, or random edges that connect each node with an earlier one.
fn topology(plan: &Plan) -> Topology {
    let draw = |salt: u64, n: u64| crate::rng::mix(plan.seed.wrapping_mul(37).wrapping_add(salt)) % n;
    let nodes = 1..=plan.nodes as u64;
    match draw(0, 3) {
        0 => Topology::default(),
        1 => {
            let regions = nodes.map(|node| (NodeId(node), format!("region {}", draw(node, 2)))).collect();
            Topology { regions, ..Topology::default() }
        }
        _ => {
            let edges = nodes.skip(1).map(|node| (NodeId(1 + draw(node, node - 1)), NodeId(node))).collect();
            Topology { edges, ..Topology::default() }
        }
    }
}
