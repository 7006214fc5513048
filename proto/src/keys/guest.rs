//! An invitation, and the key that a machine makes for it.

use super::file::{self, KeyError};
use super::pair::{Pair, random};
use super::text;
use aws_lc_rs::digest::{SHA256, digest};
use baton_core::types::{PublicKey, TicketHash};
use std::fmt;
use std::path::Path;
use std::str::FromStr;

const INVITATION: &str = "baton1-";
const KEY: &str = "baton-key-1-";
const TICKET: &str = "baton-used-1-";
const CLUSTER: &str = "baton-cluster-1-";

/// An invitation. The guest shows the ticket only to a node that has proved to hold the cluster's key.
#[derive(Clone)]
pub struct Invitation {
    pub cluster: PublicKey,
    pub ticket: [u8; 16],
}

pub fn ticket_hash(ticket: &[u8]) -> TicketHash {
    digest(&SHA256, ticket).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl Invitation {
    pub fn random_ticket() -> [u8; 16] {
        random()
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text::encode(INVITATION, &[&self.cluster[..], &self.ticket].concat()))
    }
}

impl FromStr for Invitation {
    type Err = &'static str;
    fn from_str(typed: &str) -> Result<Invitation, Self::Err> {
        let parts = |all: [u8; 48]| Some(Invitation { cluster: *all.first_chunk()?, ticket: *all.last_chunk()? });
        text::decode(INVITATION, typed)
            .and_then(parts)
            .ok_or("it is cut off or mistyped. Copy it again from `baton invite`")
    }
}

/// The contents of a guest's key file.
pub struct GuestKey {
    private: [u8; 32],
    /// The invitation for which the key was made.
    pub ticket: TicketHash,
    /// The keys by which the guest recognizes nodes: one, or two while the secret is being changed.
    pub cluster: Vec<PublicKey>,
}

impl GuestKey {
    pub fn new(invitation: &Invitation) -> GuestKey {
        GuestKey { private: random(), ticket: ticket_hash(&invitation.ticket), cluster: vec![invitation.cluster] }
    }

    pub fn parse(lines: &str) -> Option<GuestKey> {
        let mut lines = lines.split_whitespace();
        let (private, ticket) = (text::decode(KEY, lines.next()?)?, text::decode(TICKET, lines.next()?)?);
        let cluster: Vec<_> = lines.map(|line| text::decode(CLUSTER, line)).collect::<Option<_>>()?;
        matches!(cluster.len(), 1 | 2).then_some(GuestKey { private, ticket, cluster })
    }

    pub fn read(path: &Path) -> Result<GuestKey, KeyError> {
        file::read(path, "baton accept", GuestKey::parse)
    }

    pub fn write(&self, path: &Path) -> Result<(), KeyError> {
        let own = [text::encode(KEY, &self.private), text::encode(TICKET, &self.ticket)];
        file::write(path, own.into_iter().chain(self.cluster.iter().map(|key| text::encode(CLUSTER, key))))
    }

    pub(crate) fn pair(&self) -> Pair {
        Pair::derive(&self.private, "guest key")
    }
}
