//! # Delegations: objects that one mount changes by itself
//!
//! A file or directory may be *delegated* to a session: the session's mount holds its exclusive token. The mount runs
//! operations over its own records, answers its programs, and sends the operations to the log a moment later. So the
//! state may be out of date for a delegated object, and nobody else may use the object before it is returned.
//!
//! ```text
//!   Reserve (numbers for new objects) --+             +-- Replay:  the mount ran it, and the state checks the outcome
//!                                       +-> delegated +-- Forward: the state runs it, and the mount gets the records
//!   Delegate (existing objects) --------+             +-- Return
//! ```
//! `DelegateLarge` is `Delegate` for a directory whose names do not fit into one reply. `ReplayWrites` is
//! `Replay` for writes to several files at once.
//!
//! Delegations are part of the state, so a new leader has nothing to recover. A return is a command like any other,
//! so it comes after all changes that the mount has made.
//!
//! Invariants:
//! * only `Replay` and `Forward` of its holder change what programs see of a delegated object;
//! * only its holder takes new locks on it, and nobody breaks any. Others may release theirs, and their requests may
//!   still be granted. The mount decides about locks only if there were none of others when it got the object;
//! * no command waits for a return. It is answered [`Answer::Delegated`](super::Answer), so that two mounts never wait
//!   for each other's journals.

use super::txn::damaged;
use super::{Key, Run, Store, Txn, Value};
use crate::limits::DELEGATED_MAX;
use crate::types::{Errno, Ino, Numbers, SessionId};
use bytes::Bytes;
use std::sync::Arc;

/// Changes of the records that a holder keeps. An inode comes before its names and its locks.
pub type Records = Vec<(Key, Option<Value>)>;

pub(crate) fn encode(records: &Records) -> Run<Bytes> {
    postcard::to_vec(records).map(Bytes::from).map_err(|_| damaged())
}

pub fn decode(records: &[u8]) -> Option<Records> {
    postcard::from_bytes(records).ok()
}

/// Returns the object with which a holder keeps this record. A holder keeps inodes and names up to date.
pub fn kept_with(key: &Key) -> Option<Ino> {
    match key {
        Key::Inode(ino) | Key::Entry(ino, _) => Some(*ino),
        _ => None,
    }
}

impl<S: Store + ?Sized> Txn<'_, S> {
    pub(super) fn holder(&self, ino: Ino) -> Option<SessionId> {
        self.delegations?.holder(ino)
    }

    /// Whether the object is delegated to the command's session.
    pub(super) fn holds(&self, ino: Ino) -> bool {
        self.held().is_some_and(|held| held.contains(ino))
    }

    /// Whether the object's locks are delegated to anybody but the sender of the command.
    pub(super) fn are_locks_elsewhere(&self, ino: Ino) -> bool {
        self.delegates_locks && self.holder(ino).is_some() && !self.holds(ino)
    }

    fn held(&self) -> Option<&Numbers> {
        Some(self.delegations?.0.get(&self.session?)?)
    }

    /// Changes the set of the session's delegated objects.
    pub(super) fn change_held(&mut self, change: impl FnOnce(&mut Numbers)) -> Run<()> {
        let session = self.session.ok_or(Errno::EPERM)?;
        let mut held = self.held().cloned().unwrap_or_default();
        change(&mut held);
        if held.ranges().len() > 2 * DELEGATED_MAX {
            return Err(Errno::ENOSPC.into());
        }
        self.put(Key::Delegated(session), Value::Delegated(Arc::new(held)));
        Ok(())
    }

    /// Fails unless the session has reserved this number, and no object has it.
    pub(super) fn must_be_unused(&self, reserved: Option<Ino>) -> Run<()> {
        match reserved {
            Some(ino) if !self.holds(ino) || self.find_inode(ino)?.is_some() => Err(Errno::EINVAL.into()),
            _ => Ok(()),
        }
    }
}
