//! An operator who invites mounts, and removes them again in the middle of their work.
//!
//! Each order goes to any node, and may be lost or repeated on its way to the leader. A removed mount keeps its
//! connection and goes on sending, as a hostile one would. The evidence checks that none of this changes the tree.

use crate::mounts::Mount;
use crate::nodes::Nodes;
use crate::scene::{Event, Fault, Scene};
use baton_core::node::Input;
use baton_core::types::{AccessChange, AccessOrder, GuestId, Invite, Rights};

/// Takes one mount a step further: invited, admitted, restarted as a guest, removed.
pub(super) fn next_step(scene: &mut Scene, nodes: &mut Nodes, mounts: &mut [Mount]) {
    if scene.calm {
        return;
    }
    let next = scene.rng.range(50_000, 1_000_000);
    scene.after(next, Event::Fault(Fault::Access));
    let (node, mount) = (scene.rng.below(nodes.count()), scene.rng.below(mounts.len()));
    let Some(list) = nodes.get(node).reader().map(|reader| reader.access()) else { return };
    let (name, drawn) = (format!("host{mount}"), [(); 32].map(|()| scene.rng.next() as u8));
    // The request of a removal is the guest's number.
    let (request, change) = match list.find(|guest| guest.invite.name == name) {
        None => (
            0,
            AccessChange::Invite(Invite {
                name,
                rights: Rights::USUAL,
                by: String::new(),
                ticket: drawn,
                within: u64::MAX,
            }),
        ),
        Some((_, guest)) if guest.key.is_none() => (0, AccessChange::Admit { ticket: guest.invite.ticket, key: drawn }),
        Some((id, _)) if scene.guests.get(&mount) == Some(&id) => (id.0, AccessChange::Remove { name }),
        Some((id, _)) => {
            if !scene.guests.contains_key(&mount) && !scene.evidence.was_removed(id) {
                scene.guests.insert(mount, id);
                restart(scene, &mut mounts[mount]);
            }
            return;
        }
    };
    nodes.get_mut(node).give(scene, Input::Access(AccessOrder { request, revision: list.revision, change }));
}

/// Replaces a removed guest's mount by an operator's.
pub(super) fn gives_up(scene: &mut Scene, mounts: &mut [Mount], guest: GuestId) {
    if let Some(mount) = (0..mounts.len()).find(|mount| scene.guests.get(mount) == Some(&guest)) {
        scene.guests.remove(&mount);
        restart(scene, &mut mounts[mount]);
    }
}

fn restart(scene: &mut Scene, mount: &mut Mount) {
    mount.kill(scene);
    mount.start(scene);
}
