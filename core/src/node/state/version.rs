//! Lets two builds work in one cluster, by agreeing on one version for all entries.
//!
//! One version is *in force* for the whole cluster. The state names this version ([`Key::Version`]). At first, this is
//! the founder's newest version, and later versions are always newer. The leader writes every entry in this version,
//! and puts its number in front of the entry, where any build can read it. Every node applies an entry by the version
//! that is in force at that point of the log. So all nodes come to the same state, whatever their builds.
//!
//! ```text
//!   nodes --promise: I speak up to 11--> leader --Item::Raise(11), once all said so--> log --applied--> 11 is in force
//! ```
//!
//! The leader raises the version when every node on the list was heard from a moment ago and speaks a newer one. This
//! includes nodes that do not vote, and nodes that are away, because they may come back with their old build. Only one
//! change of the list or of the version is under way at a time, so no node joins in between.
//!
//! A node may meet data in a version that it does not speak: on its disk, from a leader or in a fetched state. Then the
//! node stops with [`Unspoken`](crate::protocol::Unspoken). The node touches nothing and acknowledges nothing, because
//! the data is good and only the build is wrong.

use super::{Effect, State};
use crate::meta::digest::Algorithm;
use crate::meta::{Fault, Key, Store, Value};
use crate::node::config::Unfit;
use crate::node::io::Output;
use crate::protocol::{MERGES_BY_SIPHASH, Speaks, UNNAMED, Written};
use std::collections::BTreeMap;

/// Returns the version in force according to a state, if its cluster was formed.
pub fn in_force<S: Store + ?Sized>(state: &S) -> Result<Option<u32>, Fault> {
    match state.get(&Key::Version)? {
        Some(Value::Version(version)) => Ok(Some(version)),
        _ => match state.get(&Key::Volume)? {
            Some(Value::Volume(volume)) if volume.cluster.0 != 0 => Ok(Some(UNNAMED)),
            _ => Ok(None),
        },
    }
}

/// Returns the version in force according to a state, or an error if this build does not speak that version.
pub fn spoken_in_force<S: Store + ?Sized>(state: &S, speaks: Speaks) -> Result<Option<u32>, Unfit> {
    let found = in_force(state).map_err(|_| Unfit::Damaged("the state store cannot be read".into()))?;
    found.map_or(Ok(()), |version| speaks.can_use(Written::State, version))?;
    Ok(found)
}

impl State {
    pub(in crate::node) fn merges_by(&self) -> Algorithm {
        if self.in_force >= Some(MERGES_BY_SIPHASH) { Algorithm::SipHash } else { Algorithm::Weak }
    }

    /// Notes that entries are written and applied in this version from here on. `None`: there is no cluster yet.
    pub(super) fn is_in_force(&mut self, version: Option<u32>) {
        if let Some(version) = version {
            self.does(Output::Keeps(version));
            self.does(Output::InForce(version));
        }
        self.in_force = version;
    }

    /// Puts a version in force. For a new cluster, this is the version in which its first entry was written.
    pub(super) fn put_in_force(&mut self, version: u32) {
        self.keep(BTreeMap::from([(Key::Version, Some(Value::Version(version)))]));
        self.is_in_force(Some(version));
    }

    pub(super) fn raise(&mut self, version: u32) {
        self.effects.push(Effect::Changed);
        if self.in_force >= Some(version) {
            return; // from a leader that did not know that the version had been raised
        }
        match self.speaks.can_use(Written::Entry(self.applied.0 + 1), version) {
            Ok(()) => self.put_in_force(version),
            Err(unspoken) => self.does(Output::StopUnspoken(unspoken)),
        }
    }
}
