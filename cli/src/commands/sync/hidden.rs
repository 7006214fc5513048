//! Hidden names, under which files arrive and leave.

use super::plan::{Below, Side, Thing, parent};
use baton_core::types::Name;
use baton_fs_mount::tree::unique_part_name;
use serde::{Deserialize, Serialize};

/// A thing under a hidden name, which nobody else looks at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hidden {
    pub(super) on: Side,
    pub(super) at: Below,
    /// The name that the thing had, or was to get.
    pub(super) name: Below,
    /// The things that may be removed there, the old one last. Anything else is somebody's change.
    pub(super) known: Vec<Thing>,
}

impl Hidden {
    pub(super) fn knows(&self, found: &Thing) -> bool {
        self.known.iter().any(|known| known.id == found.id && !found.differs(known))
    }

    /// Returns the path of the thing's own name in the folder of `now`, the current hidden path.
    pub(super) fn name_at(&self, now: &[u8]) -> Below {
        in_folder(parent(now), last_of(&self.name))
    }
}

/// Returns a name in the same folder that nobody else has, and that is never kept in step.
pub(super) fn staged(path: &[u8]) -> Below {
    let name = unique_part_name(Name::new(last_of(path)).ok().as_ref());
    in_folder(parent(path), name.as_bytes())
}

/// Returns the last name of a path.
pub(super) fn last_of(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// Returns the path of a name in a folder.
pub(super) fn in_folder(folder: &[u8], name: &[u8]) -> Below {
    if folder.is_empty() { name.to_vec() } else { [folder, b"/", name].concat() }
}
