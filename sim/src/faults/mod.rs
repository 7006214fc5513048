//! The faults: chosen by chance, and repaired after a while.

mod cuts;
mod elections;
mod guests;

use crate::mounts::Mount;
use crate::nodes::Nodes;
use crate::planted::Planted;
use crate::scene::{Blackout, Event, Fault, Incarnation, Scene};
use baton_core::meta::ops::{BreakLocks, PlaceFiles};
use baton_core::node::Input;
use baton_core::types::{Files, NodeId, Rule};
use std::collections::BTreeSet;

pub(crate) fn start(scene: &mut Scene) {
    if scene.plan.elections {
        return elections::start(scene);
    }
    let first = scene.rng.range(500_000, 4_000_000);
    scene.after(first, Event::Fault(Fault::Strike));
    if scene.plan.guests {
        scene.after(first, Event::Fault(Fault::Access));
    }
}

pub(crate) fn happen(scene: &mut Scene, nodes: &mut Nodes, mounts: &mut [Mount], fault: Fault) {
    match fault {
        Fault::Strike => {
            if !scene.calm {
                strike(scene, nodes, mounts);
                let next = scene.rng.range(50_000, 2 * scene.plan.fault_every_us);
                scene.after(next, Event::Fault(Fault::Strike));
            }
        }
        Fault::Restart(node) => {
            if !nodes.get(node).is_running() {
                nodes.start(scene, node);
            }
        }
        Fault::RestartMount(mount) => {
            if !mounts[mount].is_running() {
                mounts[mount].start(scene);
            }
        }
        Fault::WhileAhead(_) if scene.calm || scene.plan.elections => {}
        Fault::WhileAhead(mount) => match scene.rng.below(4) {
            0 => kill_a_mount(scene, &mut mounts[mount], mount),
            1 => mounts[mount].freeze(scene),
            2 => cuts::break_a_stream(scene, &mounts[mount]),
            _ => kill_for_a_while(scene, nodes, "kill leader", &nodes.leaders()),
        },
        Fault::Depose(dead) => elections::depose(scene, nodes, mounts, dead),
        Fault::Access => guests::next_step(scene, nodes, mounts),
        Fault::GivesUp(guest) => guests::gives_up(scene, mounts, guest),
        Fault::Mend => scene.net.heal(),
        Fault::Roll(node) => roll(scene, nodes, node),
        Fault::Upgrade(node, build) => nodes.upgrade(scene, node, build),
        Fault::PutBack(node) => nodes.put_back(scene, node),
        Fault::NewBuild(node) => nodes.new_build(scene, node),
        Fault::Quiet => scene.net.work_normally(),
        Fault::DiskRoom(node) => nodes.disk_has_room(scene, node),
        Fault::DiskFast(node) => nodes.disk_is_fast(node),
        Fault::PowerCut(node, incarnation, blackout) => power_goes(scene, nodes, (node, incarnation), blackout),
        Fault::Ends(node) => nodes.ends(scene, node),
    }
}

fn strike(scene: &mut Scene, nodes: &mut Nodes, mounts: &mut [Mount]) {
    let node = scene.rng.below(nodes.count());
    let mount = scene.rng.below(mounts.len());
    let wipes = if scene.plan.planted == Some(Planted::WipedMember) { 8 } else { 1 };
    // With three nodes, each has a replica of everything, whatever the rules.
    let rules = if scene.plan.nodes > 3 { 6 } else { 0 };
    let choice = scene.rng.range(0, 72 + rules + wipes);
    if scene.plan.planted == Some(Planted::DamageServed) {
        nodes.damage_a_slice(scene);
    }
    match choice {
        0..=5 => kill_for_a_while(scene, nodes, "kill", &[node]),
        6..=9 => {
            let leaders = nodes.leaders();
            kill_for_a_while(scene, nodes, "kill leader", &leaders);
        }
        10..=11 => {
            let some: Vec<usize> = (0..nodes.count()).filter(|_| scene.rng.one_in(2)).collect();
            kill_for_a_while(scene, nodes, "kill several", &some);
        }
        12..=13 => {
            let all: Vec<usize> = (0..nodes.count()).collect();
            kill_for_a_while(scene, nodes, "kill all", &all);
        }
        14..=18 => freeze_node(scene, nodes, node),
        19..=20 => {
            if let Some(leader) = nodes.leaders().first().copied() {
                scene.count("freeze leader");
                freeze_node(scene, nodes, leader);
            }
        }
        21..=22 => mounts[mount].freeze(scene),
        23..=24 => kill_a_mount(scene, &mut mounts[mount], mount),
        25..=34 => cuts::cut_something(scene, nodes, mounts, (node, mount)),
        35..=37 => cuts::weather(scene),
        38 => {
            scene.count("clock jump");
            nodes.get_mut(node).clock_jumps(&mut scene.rng);
        }
        39..=41 => cuts::break_a_stream(scene, &mounts[mount]),
        42..=43 => nodes.fill_disk(scene, node),
        44..=45 => nodes.slow_disk(scene, node),
        46..=47 => order_to_break_locks(scene, nodes),
        48..=49 => nodes.order_members(scene),
        50..=51 => cuts::cut_leader_one_way(scene, nodes),
        52 => cuts::slow_down(scene),
        53 => {
            scene.count("all disks full");
            for node in 0..nodes.count() {
                nodes.fill_disk(scene, node);
            }
        }
        54 => {
            scene.count("node and mount killed");
            kill_a_mount(scene, &mut mounts[mount], mount);
            kill_for_a_while(scene, nodes, "kill", &[node]);
        }
        55 => {
            scene.count("restart in good order");
            nodes.end_in_good_order(scene, node);
        }
        56 => {
            scene.count("rolling restart");
            roll(scene, nodes, 0);
        }
        57..=58 => nodes.disk_hangs(scene, node),
        59 => {
            scene.count("all streams broken");
            for mount in mounts {
                cuts::break_a_stream(scene, mount);
            }
        }
        60 => {
            scene.count("freeze all");
            for node in 0..nodes.count() {
                freeze_node(scene, nodes, node);
            }
        }
        61..=62 => nodes.damage_a_slice(scene),
        63 => nodes.lose_log(scene, node),
        64..=65 => nodes.begin_upgrade(scene),
        66..=71 => {
            let blackout = Blackout { of_slice: scene.rng.one_in(2), everywhere: scene.rng.one_in(3) };
            nodes.plan_blackout(node, blackout);
        }
        _ if choice < 72 + rules => order_a_rule(scene, nodes.count(), &mut mounts[mount]),
        _ => nodes.erase_disk(scene, node),
    }
}

fn kill_for_a_while(scene: &mut Scene, nodes: &mut Nodes, kind: &'static str, which: &[usize]) {
    scene.count(kind);
    for node in which {
        nodes.kill(scene, *node);
        let down = match scene.rng.next() % 3 {
            0 => scene.rng.range(1_000, 300_000),
            1 => scene.rng.range(300_000, 3_000_000),
            _ => scene.rng.range(3_000_000, 15_000_000),
        };
        scene.after(down, Event::Fault(Fault::Restart(*node)));
    }
}

fn power_goes(scene: &mut Scene, nodes: &mut Nodes, (node, incarnation): (usize, Incarnation), blackout: Blackout) {
    if scene.calm || nodes.get(node).incarnation() != incarnation {
        return;
    }
    scene.count(if blackout.of_slice { "power cut in a slice's sync" } else { "power cut in a log's sync" });
    if blackout.everywhere {
        let all: Vec<usize> = (0..nodes.count()).collect();
        kill_for_a_while(scene, nodes, "kill all", &all);
    } else {
        kill_for_a_while(scene, nodes, "kill", &[node]);
    }
}

fn order_to_break_locks(scene: &mut Scene, nodes: &mut Nodes) {
    let Some(ino) = scene.lockable() else { return };
    scene.count("order to break locks");
    // If two nodes believe that they lead, each gets its own order, and both may be applied.
    for leader in nodes.leaders() {
        let order = BreakLocks { ino, session: None, request: scene.evidence.add_order() };
        nodes.get_mut(leader).give(scene, Input::BreakLocks(order));
    }
}

/// Has an operator set or remove a rule on where some files are stored.
fn order_a_rule(scene: &mut Scene, nodes: usize, mount: &mut Mount) {
    if mount.frozen_until() > scene.now {
        return;
    }
    let rng = &mut scene.rng;
    let text = *rng.pick(&["/", "*", "/*", "*1", "/log", "/n0", "/n1"]).unwrap_or(&"/");
    let Ok(files) = Files::new(text.as_bytes()) else { return };
    let named: BTreeSet<NodeId> = (0..1 + rng.below(2)).map(|_| NodeId(1 + rng.below(nodes) as u64)).collect();
    let region = rng.one_in(4).then(|| format!("region {}", rng.below(2)));
    let replicas = rng.one_in(3).then_some(1);
    let rule = (!rng.one_in(4)).then(|| Rule { nodes: named.into_iter().collect(), region, replicas });
    scene.count(if rule.is_some() { "rule set" } else { "rule removed" });
    mount.order(scene, PlaceFiles { files, rule }.into());
}

fn freeze_node(scene: &mut Scene, nodes: &mut Nodes, node: usize) {
    scene.count("freeze node");
    let until = scene.now + scene.rng.range(100_000, 15_000_000);
    scene.note(|| format!("node {} freezes until {}", node + 1, until / 1000));
    nodes.get_mut(node).freeze(until);
}

fn kill_a_mount(scene: &mut Scene, mount: &mut Mount, number: usize) {
    scene.count("kill mount");
    mount.kill(scene);
    let down = scene.rng.range(10_000, 8_000_000);
    scene.after(down, Event::Fault(Fault::RestartMount(number)));
}

/// Restarts a node in good order, and later the next one.
fn roll(scene: &mut Scene, nodes: &mut Nodes, node: usize) {
    if node < nodes.count() {
        nodes.end_in_good_order(scene, node);
        let next = scene.rng.range(500_000, 5_000_000);
        scene.after(next, Event::Fault(Fault::Roll(node + 1)));
    }
}

/// Repairs everything for the rest of the run. A frozen mount still continues only when its time has come. Otherwise
/// new messages would overtake the waiting ones.
pub(crate) fn heal_everything(scene: &mut Scene, nodes: &mut Nodes) {
    scene.note(|| "calm".to_string());
    scene.calm = true;
    scene.net.heal();
    scene.net.work_normally();
    nodes.heal(scene);
}
