//! The objects that are delegated to mounts.

use super::{Ino, Numbers, SessionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The delegated objects of each session, and its reserved numbers. No number belongs to two sessions.
#[derive(Clone, Debug, Default)]
pub struct Delegations(pub BTreeMap<SessionId, Arc<Numbers>>);

impl Delegations {
    pub fn holder(&self, ino: Ino) -> Option<SessionId> {
        self.0.iter().find(|(_, inos)| inos.contains(ino)).map(|(session, _)| *session)
    }
}
