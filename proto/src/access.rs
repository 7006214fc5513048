//! Principals, rights, and changes of the access list.

use crate::CLIENT_MAX;
use crate::bad::{BadMessage, Why};
use crate::field::{Field, Message, at_least, at_most, messages, need};
use crate::session::read_question;
use crate::v1::{self, access_change, principal, rights, to_peer};
use baton_core::protocol::ToPeer;
use baton_core::types::{AccessChange, AccessOrder, Invite, Owner, Principal, PublicKey, Rights, SessionId, Squash};
use bytes::Bytes;
use prost::Message as _;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The longest name of a guest, in bytes.
const NAME_MAX: usize = 64;
/// The highest quota of sessions or requests.
pub const QUOTA_MAX: u32 = 1024;
/// The lowest quota of bytes, in MiB. Each half of it has room for two of the largest messages.
pub const MEBIBYTES_MIN: u32 = 16;
const HEADER: &str = "baton-standing-bin";

/// A caller's rights, and the cluster's public keys with the newest last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    pub rights: Rights,
    pub cluster: Vec<PublicKey>,
}

impl Standing {
    pub fn put_in(self, headers: &mut MetadataMap) {
        headers.insert_bin(HEADER, MetadataValue::from_bytes(&v1::Standing::from(self).encode_to_vec()));
    }

    pub fn found_in(headers: &MetadataMap) -> Option<Standing> {
        v1::Standing::decode(headers.get_bin(HEADER)?.to_bytes().ok()?).ok()?.try_into().ok()
    }
}

messages! {
    Standing = v1::Standing { rights, cluster };
    Rights = v1::Rights { read_only, root, squash, until, sessions, requests, mebibytes } if quotas_fit;
    Invite = v1::Invite { name, rights, by, ticket, within } if names_fit;
    AccessOrder = v1::AccessOrder { request, revision, change };
}

fn quotas_fit(rights: &Rights) -> Result<(), BadMessage> {
    at_least(rights.mebibytes.unwrap_or(MEBIBYTES_MIN) as usize, MEBIBYTES_MIN as usize, "mebibytes")?;
    [(rights.sessions, "sessions"), (rights.requests, "requests")].into_iter().try_for_each(|(quota, field)| {
        at_least(quota as usize, 1, field).and(at_most(quota as usize, QUOTA_MAX as usize, field))
    })
}

fn names_fit(invite: &Invite) -> Result<(), BadMessage> {
    at_least(invite.name.len(), 1, "name")?;
    at_most(invite.name.len(), NAME_MAX, "name")?;
    at_most(invite.by.len(), CLIENT_MAX, "by")
}

/// Keys and hashes.
impl Field<Bytes> for [u8; 32] {
    fn into_wire(self) -> Bytes {
        Bytes::copy_from_slice(&self)
    }
    fn from_wire(bytes: Bytes) -> Result<Self, BadMessage> {
        bytes[..].try_into().map_err(|_| Why::Undecodable.at(""))
    }
}

impl Field<Vec<Bytes>> for Vec<PublicKey> {
    fn into_wire(self) -> Vec<Bytes> {
        self.into_iter().map(Field::into_wire).collect()
    }
    fn from_wire(keys: Vec<Bytes>) -> Result<Self, BadMessage> {
        keys.into_iter().map(Field::from_wire).collect()
    }
}

impl Field<Option<rights::Squash>> for Squash {
    fn into_wire(self) -> Option<rights::Squash> {
        match self {
            Squash::None => None,
            Squash::Root => Some(rights::Squash::NoRoot(v1::Unit {})),
            Squash::All(Owner { uid, gid }) => Some(rights::Squash::All(v1::Owner { uid, gid })),
        }
    }
    fn from_wire(wire: Option<rights::Squash>) -> Result<Squash, BadMessage> {
        Ok(match wire {
            None => Squash::None,
            Some(rights::Squash::NoRoot(_)) => Squash::Root,
            Some(rights::Squash::All(v1::Owner { uid, gid })) => Squash::All(Owner { uid, gid }),
        })
    }
}

impl Field<Option<v1::Principal>> for Principal {
    fn into_wire(self) -> Option<v1::Principal> {
        let is = match self {
            Principal::Operator => return None,
            Principal::Guest(id) => principal::Is::Guest(id.0),
            Principal::User { uid, gid } => principal::Is::User(v1::Owner { uid, gid }),
        };
        Some(v1::Principal { is: Some(is) })
    }
    fn from_wire(wire: Option<v1::Principal>) -> Result<Principal, BadMessage> {
        let Some(wire) = wire else { return Ok(Principal::Operator) };
        Ok(match wire.is.ok_or(Why::Missing.at(""))? {
            principal::Is::Guest(id) => Principal::Guest(need(id, "guest")?),
            principal::Is::User(v1::Owner { uid, gid }) => Principal::User { uid, gid },
        })
    }
}

/// Returns the message that passes a principal's question on to the leader.
pub(crate) fn ask_for(who: Principal, session: Option<SessionId>, question: v1::Question) -> to_peer::Is {
    let question = v1::Question { session: session.into_wire(), ..question };
    match who.into_wire() {
        None => to_peer::Is::Ask(question),
        who => to_peer::Is::AskFor(to_peer::QuestionOf { who, question: Some(question) }),
    }
}

pub(crate) fn asked_for(who: Option<v1::Principal>, question: Option<v1::Question>) -> Result<ToPeer, BadMessage> {
    let question = question.ok_or(Why::Missing.at("question"))?;
    let session = need(question.session, "session")?;
    let (id, cred, query) = read_question(question)?;
    Ok(ToPeer::Ask { who: need(who, "who")?, session, id, cred, query })
}

impl Message for AccessChange {
    type Wire = v1::AccessChange;
}

impl From<AccessChange> for v1::AccessChange {
    fn from(change: AccessChange) -> Self {
        use access_change::{Admit, Is, Set};
        let is = match change {
            AccessChange::Invite(invite) => Is::Invite(invite.into()),
            AccessChange::Admit { ticket, key } => {
                Is::Admit(Admit { ticket: ticket.into_wire(), key: key.into_wire() })
            }
            AccessChange::Set { name, rights } => Is::Set(Set { name, rights: rights.into_wire() }),
            AccessChange::Remove { name } => Is::Remove(name),
            AccessChange::Expire => Is::Expire(v1::Unit {}),
        };
        Self { is: Some(is) }
    }
}

impl TryFrom<v1::AccessChange> for AccessChange {
    type Error = BadMessage;
    fn try_from(wire: v1::AccessChange) -> Result<Self, BadMessage> {
        use access_change::{Admit, Is, Set};
        Ok(match wire.is.ok_or(Why::Missing.at("change"))? {
            Is::Invite(invite) => AccessChange::Invite(invite.try_into()?),
            Is::Admit(Admit { ticket, key }) => {
                AccessChange::Admit { ticket: need(ticket, "ticket")?, key: need(key, "key")? }
            }
            Is::Set(Set { name, rights }) => AccessChange::Set { name, rights: need(rights, "rights")? },
            Is::Remove(name) => AccessChange::Remove { name },
            Is::Expire(_) => AccessChange::Expire,
        })
    }
}
