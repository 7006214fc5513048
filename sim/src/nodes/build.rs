//! The build of a node, and the versions that it speaks.

use super::disk::State;
use baton_core::meta::{Key, Value};
use baton_core::protocol::Speaks;

/// The versions of the first and of the last build. All of them can list the services of a node.
pub(crate) const FIRST: u32 = 14;
pub(crate) const LAST: u32 = baton_core::protocol::NEWEST;

/// The build of a node. Each build also speaks the versions of all earlier ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Build {
    pub(super) newest: u32,
    /// The newest build that the node ever had.
    pub(super) ever: u32,
}

impl Build {
    pub(super) fn new(newest: u32) -> Build {
        Build { newest, ever: newest }
    }

    pub(super) fn speaks(self) -> Speaks {
        Speaks { oldest: FIRST, newest: self.newest }
    }

    pub(super) fn becomes(&mut self, newest: u32) {
        self.newest = newest;
        self.ever = self.ever.max(newest);
    }

    /// Whether the build can read a fetched state. The version in force there is checked before the state is used.
    pub(super) fn can_read(self, state: &State) -> bool {
        !matches!(state.get(&Key::Version), Some(Value::Version(version)) if !self.speaks().knows(*version))
    }
}
