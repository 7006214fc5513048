//! A mount dies with the leader, and then one leader after the other. The mount's session has to end all the same.

use super::kill_a_mount;
use crate::mounts::Mount;
use crate::nodes::Nodes;
use crate::scene::{Event, Fault, Scene};
use baton_core::types::SessionId;

/// The time from one leader's death to the next one's, which is shorter than a session's lease.
const EVERY_US: u64 = 7_500_000;

pub(super) fn start(scene: &mut Scene) {
    scene.after(EVERY_US, Event::Fault(Fault::Depose(None)));
}

/// Kills the leader, and a mount if none is `dead` yet. Checks that mount's session after the last term.
pub(super) fn depose(scene: &mut Scene, nodes: &mut Nodes, mounts: &mut [Mount], mut dead: Option<SessionId>) {
    if scene.now + EVERY_US >= scene.plan.faults_us {
        if let Some(session) = dead
            && !nodes.is_over(dead)
        {
            scene.fail(format!("elections keep session {session} of a dead mount alive"));
        }
        return;
    }
    if dead.is_none() {
        dead = mounts[0].session();
        kill_a_mount(scene, &mut mounts[0], 0);
    }
    for leader in nodes.leaders() {
        scene.count("kill leader");
        nodes.kill(scene, leader);
        let down = scene.rng.range(10_000, 2_000_000);
        scene.after(down, Event::Fault(Fault::Restart(leader)));
    }
    scene.after(EVERY_US, Event::Fault(Fault::Depose(dead)));
}
