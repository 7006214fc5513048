//! # The access list: the machines that were invited, and their rights
//!
//! ```text
//!   Invite --> a row with a ticket --Admit--> a row with a key --Remove, Expire--> no row, and no sessions
//! ```
//! The list is part of the replicated state, so the log puts all changes in one order. The shell proves who holds a key
//! and hashes tickets; here both are only bytes.
//!
//! Invariants:
//! * a ticket admits one key, and a key has one row at most;
//! * a row's number is never used again;
//! * an order names the revision of the list that it was made for, so a repeated or late order changes nothing.

use super::{GuestId, Owner, Principal, Rights, SessionId, Squash};
use crate::limits::GUESTS_MAX;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// An Ed25519 public key.
pub type PublicKey = [u8; 32];
/// The SHA-256 hash of the random part of an invitation.
pub type TicketHash = [u8; 32];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList {
    /// The number of orders that were carried out.
    pub revision: u64,
    pub guests: BTreeMap<GuestId, Guest>,
    /// The keys that were removed last. Even a node that lags can tell their holders to give up.
    pub removed: VecDeque<PublicKey>,
    /// The owners of all sessions but those of operators.
    pub sessions: BTreeMap<SessionId, Principal>,
}

/// A row of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guest {
    pub invite: Invite,
    /// The time of the invitation on the leader's clock, in seconds since 1970.
    pub since: i64,
    /// The key that has used the invitation.
    pub key: Option<PublicKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invite {
    pub name: String,
    pub rights: Rights,
    /// The operator who invited, by their own account.
    pub by: String,
    pub ticket: TicketHash,
    /// The seconds for which the ticket is valid.
    pub within: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Adds a row. An unused invitation of the same name is void from then on.
    Invite(Invite),
    Admit {
        ticket: TicketHash,
        key: PublicKey,
    },
    Set {
        name: String,
        rights: Rights,
    },
    Remove {
        name: String,
    },
    /// Removes the rows whose end has come.
    Expire,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessOrder {
    /// The number by which the node that was asked recognizes the outcome.
    pub request: u64,
    pub revision: u64,
    pub change: AccessChange,
}

/// The reason why an order changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error("the access list has changed meanwhile. Try again")]
    Overtaken,
    #[error("a machine of this name has access already. Choose another name, or type: baton access rm NAME")]
    NameTaken,
    #[error("no machine has this name. `baton access ls` shows the names")]
    NoSuchName,
    #[error("the access list has {GUESTS_MAX} rows. Make room with: baton access rm NAME")]
    Full,
    #[error("this invitation is unknown, or was withdrawn. Get a new one on a node: baton invite NAME")]
    NoSuchTicket,
    #[error("this invitation was used already. If that was not you, type on a node: baton access rm NAME")]
    TicketUsed,
    #[error("this invitation has expired. Get a new one on a node: baton invite NAME")]
    TicketExpired,
    #[error("this key was admitted before. Use the invitation with a new key: --key FILE")]
    KeyTaken,
}

impl Guest {
    pub fn has_ended(&self, now: i64) -> bool {
        self.invite.rights.until.is_some_and(|until| until <= now)
    }

    /// Whether the ticket is too old. A date far in the future counts as well, because a wrong clock wrote it.
    pub fn ticket_has_expired(&self, now: i64) -> bool {
        now.abs_diff(self.since) > self.invite.within || self.has_ended(now)
    }
}

impl AccessList {
    pub fn find(&self, is_it: impl Fn(&Guest) -> bool) -> Option<(GuestId, &Guest)> {
        self.guests.iter().find(|(_, guest)| is_it(guest)).map(|(id, guest)| (*id, guest))
    }

    /// Returns a principal's rights, or `None` for a guest without a row. Nothing counts towards an operator's quotas.
    pub fn rights(&self, who: Principal) -> Option<Rights> {
        match who {
            Principal::Operator => Some(Rights::USUAL),
            Principal::Guest(id) => self.guests.get(&id).map(|guest| guest.invite.rights),
            Principal::User { uid, gid } => Some(Rights { squash: Squash::All(Owner { uid, gid }), ..Rights::USUAL }),
        }
    }

    pub fn owner(&self, session: SessionId) -> Principal {
        self.sessions.get(&session).copied().unwrap_or(Principal::Operator)
    }

    pub fn sessions_of(&self, who: Principal) -> impl Iterator<Item = SessionId> {
        self.sessions.iter().filter(move |(_, owner)| **owner == who).map(|(session, _)| *session)
    }

    pub fn may_open_session(&self, who: Principal) -> bool {
        self.rights(who).is_some_and(|rights| self.sessions_of(who).count() < rights.sessions as usize)
    }

    /// Returns the list after an order. The caller ends the sessions of the guests that have no row any more.
    pub fn after(&self, order: AccessOrder, now: i64) -> Result<AccessList, AccessError> {
        if order.revision != self.revision {
            return Err(AccessError::Overtaken);
        }
        let mut next = AccessList { revision: self.revision + 1, ..self.clone() };
        match order.change {
            AccessChange::Invite(invite) => next.invite(invite, now)?,
            AccessChange::Admit { ticket, key } => next.admit(ticket, key, now)?,
            AccessChange::Set { name, rights } => next.named(&name)?.invite.rights = rights,
            AccessChange::Remove { name } => {
                next.named(&name)?;
                next.remove(|guest| guest.invite.name == name);
            }
            AccessChange::Expire => next.remove(|guest| guest.has_ended(now)),
        }
        Ok(next)
    }

    fn named(&mut self, name: &str) -> Result<&mut Guest, AccessError> {
        self.guests.values_mut().find(|guest| guest.invite.name == name).ok_or(AccessError::NoSuchName)
    }

    fn invite(&mut self, invite: Invite, now: i64) -> Result<(), AccessError> {
        self.remove(|guest| guest.invite.name == invite.name && guest.key.is_none());
        if self.named(&invite.name).is_ok() {
            return Err(AccessError::NameTaken);
        }
        if self.guests.len() >= GUESTS_MAX {
            return Err(AccessError::Full);
        }
        self.guests.insert(GuestId(self.revision), Guest { invite, since: now, key: None });
        Ok(())
    }

    fn admit(&mut self, ticket: TicketHash, key: PublicKey, now: i64) -> Result<(), AccessError> {
        let is_taken = self.removed.contains(&key) || self.find(|guest| guest.key == Some(key)).is_some();
        let guest = self.guests.values_mut().find(|guest| guest.invite.ticket == ticket);
        let guest = guest.ok_or(AccessError::NoSuchTicket)?;
        match guest.key {
            // The first answer was lost.
            Some(first) if first == key => {}
            Some(_) => return Err(AccessError::TicketUsed),
            None if guest.ticket_has_expired(now) => return Err(AccessError::TicketExpired),
            None if is_taken => return Err(AccessError::KeyTaken),
            None => guest.key = Some(key),
        }
        Ok(())
    }

    fn remove(&mut self, goes: impl Fn(&Guest) -> bool) {
        self.removed.extend(self.guests.values().filter(|guest| goes(guest)).filter_map(|guest| guest.key));
        self.removed.drain(..self.removed.len().saturating_sub(GUESTS_MAX));
        self.guests.retain(|_, guest| !goes(guest));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invite(ticket: u8) -> AccessChange {
        let (name, by) = ("laptop".into(), String::new());
        AccessChange::Invite(Invite { name, rights: Rights::USUAL, by, ticket: [ticket; 32], within: 60 })
    }

    fn admit(ticket: u8, key: u8) -> AccessChange {
        AccessChange::Admit { ticket: [ticket; 32], key: [key; 32] }
    }

    fn after<const N: usize>(changes: [(i64, AccessChange); N]) -> Result<AccessList, AccessError> {
        changes.into_iter().try_fold(AccessList::default(), |list, (now, change)| {
            list.after(AccessOrder { request: 0, revision: list.revision, change }, now)
        })
    }

    #[test]
    fn a_ticket_admits_one_key_in_its_time() {
        assert!(after([(0, invite(1)), (60, admit(1, 1)), (99, admit(1, 1))]).is_ok());
        assert_eq!(after([(0, invite(1)), (1, admit(1, 1)), (1, admit(1, 2))]), Err(AccessError::TicketUsed));
        assert_eq!(after([(0, invite(1)), (61, admit(1, 1))]), Err(AccessError::TicketExpired));
        assert_eq!(after([(1 << 32, invite(1)), (0, admit(1, 1))]), Err(AccessError::TicketExpired));
        assert_eq!(after([(0, invite(1)), (0, invite(2)), (0, admit(1, 1))]), Err(AccessError::NoSuchTicket));
    }

    #[test]
    fn an_order_that_comes_again_does_not_bring_a_removed_row_back() {
        let list = after([(0, invite(1)), (0, AccessChange::Remove { name: "laptop".into() })]).unwrap();
        assert_eq!(
            list.after(AccessOrder { request: 0, revision: 0, change: invite(1) }, 0),
            Err(AccessError::Overtaken)
        );
    }
}
