//! A run of one seed: faults, calm, checks and verdict.

use crate::check;
use crate::faults;
use crate::nodes::Unsettled;
use crate::plan::Plan;
use crate::stats::Stats;
use crate::world::World;
use baton_core::limits::DELEGATION_LEASE_US;

/// The time in which everything must finish after all faults are healed.
const CALM_US: u64 = 120_000_000;

#[derive(Clone, Debug)]
pub struct Failure {
    pub what: String,
    /// The last faults before the failure.
    pub tail: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Verdict {
    pub seed: u64,
    pub trace_hash: u64,
    pub stats: Stats,
    pub failure: Option<Failure>,
}

/// Runs one seed. If a machine panics, the run fails.
pub fn run(plan: Plan) -> Verdict {
    let seed = plan.seed;
    let caught = std::panic::catch_unwind(|| run_world(plan));
    caught.unwrap_or_else(|panic| {
        let said = panic.downcast_ref::<String>().map(String::as_str);
        let said = said.or(panic.downcast_ref::<&str>().copied()).unwrap_or("something");
        let failure = Failure { what: format!("panicked: {said}"), tail: Vec::new() };
        Verdict { seed, trace_hash: 0, stats: Stats::default(), failure: Some(failure) }
    })
}

fn run_world(plan: Plan) -> Verdict {
    let seed = plan.seed;
    let faults_until = plan.faults_us;
    let mut world = World::new(plan);
    if !world.scene.plan.rivals {
        faults::start(&mut world.scene);
    }
    world.run_until(faults_until, |_| false);
    if world.scene.failure.is_none() {
        calm(&mut world);
    }
    let World { mut scene, nodes, .. } = world;
    if scene.plan.rivals
        && let Err(why) = scene.evidence.turns.check(&scene.evidence.history, scene.plan.processes)
    {
        scene.fail(why);
    }
    if let Some(lockable) = scene.lockable() {
        scene.evidence.journals.add_left_locks(lockable, &mut scene.evidence.history);
    }
    if scene.failure.is_none() {
        match scene.evidence.journals.take_out_losses(&mut scene.evidence.history) {
            Ok(lost) => *scene.stats.faults.entry("change lost with a session").or_default() += lost,
            Err(why) => scene.fail(why),
        }
    }
    if scene.failure.is_none() {
        match check::history(&scene.evidence.history) {
            Ok(undecided) => scene.stats.undecided = undecided,
            Err(why) => scene.fail(why),
        }
    }
    *scene.stats.faults.entry("covered extents freed in steps").or_default() += nodes.applied("Settle");
    scene.stats.simulated_us = scene.now;
    scene.stats.events = scene.trace.events();
    scene.stats.open = scene.evidence.history.records.iter().filter(|r| r.is_open()).count() as u64;
    let failure = scene.failure.take().map(|what| Failure { what, tail: scene.trace.tail() });
    Verdict { seed, trace_hash: scene.trace.hash(), stats: scene.stats, failure }
}

/// Heals everything, then checks that all calls end, that everything can be read, and that the nodes agree.
fn calm(world: &mut World) {
    faults::heal_everything(&mut world.scene, &mut world.nodes);
    world.mounts.iter().for_each(|mount| mount.wake_processes(&mut world.scene));
    let deadline = world.scene.now + CALM_US;
    world.run_until(deadline, World::is_idle);
    if !world.is_idle() {
        let waiting = world.who_waits();
        return world.scene.fail(format!("some calls never end in the calm: {waiting}"));
    }
    // A mount may show its own lost changes until its lease is over.
    if world.scene.plan.ahead {
        world.run_until(world.scene.now + 3 * DELEGATION_LEASE_US, |_| false);
    }
    if !world.mounts.iter().any(|mount| mount.is_running()) {
        world.mounts[0].start(&mut world.scene);
    }
    let Some((at, auditor)) = world.mounts.iter_mut().enumerate().find(|(_, mount)| mount.is_running()) else { return };
    // An operator reads, because a guest may have been removed.
    if world.scene.guests.remove(&at).is_some() {
        auditor.kill(&mut world.scene);
        auditor.start(&mut world.scene);
    }
    audit_until_leased(world, at);
    let deadline = world.scene.now + world.nodes.time_to_find_damage() + CALM_US;
    loop {
        let step = world.scene.now + 1_000_000;
        world.run_until(step, |_| false);
        if world.scene.failure.is_some() {
            return;
        }
        let alive: Vec<_> = world.mounts.iter().filter_map(|mount| mount.session()).collect();
        match world.nodes.are_settled(&world.scene.plan, &alive) {
            Ok(()) => return,
            Err(Unsettled::Wrong(why)) => return world.scene.fail(why),
            Err(Unsettled::NotYet(why)) if world.scene.now >= deadline => {
                return world.scene.fail(format!("never settles in the calm: {why}"));
            }
            Err(Unsettled::NotYet(_)) => {}
        }
    }
}

/// Has a mount read everything, and checks that it gets a lease on copies. A mount asks for one only for some seconds
/// after its last question, and its node's disk may hang for longer. So the reading is repeated.
fn audit_until_leased(world: &mut World, mount: usize) {
    const WAIT_US: u64 = 10_000_000;
    let deadline = world.scene.now + CALM_US;
    while world.scene.failure.is_none() {
        audit(world, mount);
        let audited = world.scene.now;
        let has_lease = |world: &World| world.mounts[mount].leased_at() >= audited;
        world.run_until(audited + WAIT_US, has_lease);
        if has_lease(world) {
            return;
        } else if world.scene.now >= deadline {
            world.scene.fail(format!("mount {mount} gets no lease on copies in the calm"));
        }
    }
}

/// Has a mount read everything. It reads again if its session ended so late that the checkers would skip these reads.
fn audit(world: &mut World, mount: usize) {
    let began = world.scene.now;
    let auditor = world.mounts[mount].start_audit(&mut world.scene);
    world.run_until(began + CALM_US, World::is_idle);
    if !world.is_idle() {
        let waiting = world.who_waits();
        return world.scene.fail(format!("reading everything never ends in the calm: {waiting}"));
    }
    let skipped_until = world.scene.evidence.journals.losses_are_seen_until(auditor);
    if began <= skipped_until {
        world.run_until(skipped_until + 1, |_| false);
        audit(world, mount);
    }
}
