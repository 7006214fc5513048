//! The service for invitations and for the access list.

use super::door::Caller;
use crate::handle::NodeHandle;
use crate::run::Clock;
use baton_core::meta::changes::path_of;
use baton_core::types::{AccessChange, AccessError, Guest, GuestId, Principal, PublicKey, Rights};
use baton_proto::Standing;
use baton_proto::keys::{fingerprint, ticket_hash};
use baton_proto::v1::{self, access_server::Access};
use bytes::Bytes;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The time after which a working follower has applied what the leader has.
const LAG: Duration = Duration::from_millis(500);

pub(crate) struct AccessService {
    pub(crate) node: NodeHandle,
    pub(crate) keys: Vec<PublicKey>,
    /// One admission at a time goes to the leader, whose clock alone knows that a ticket has expired.
    pub(crate) admitting: tokio::sync::Mutex<()>,
}

impl AccessService {
    /// Admits a key. Only a ticket that is known here and unused gets into the log.
    async fn admit_key(&self, ticket: &[u8], key: PublicKey) -> Result<String, Status> {
        let ticket = ticket_hash(ticket);
        let row = || self.node.reader().access().find(|guest| guest.invite.ticket == ticket).map(|row| row.1.clone());
        if row().is_none() {
            tokio::time::sleep(LAG).await;
        }
        let refused = |why: AccessError| Status::failed_precondition(why.to_string());
        let guest = row().ok_or_else(|| refused(AccessError::NoSuchTicket))?;
        match guest.key {
            Some(first) if first == key => {}
            Some(_) => return Err(refused(AccessError::TicketUsed)),
            None => {
                let _turn = self.admitting.lock().await;
                self.node.change_access(AccessChange::Admit { ticket, key }).await?;
            }
        }
        Ok(guest.invite.name)
    }

    fn row(&self, id: GuestId, guest: &Guest) -> v1::GuestRow {
        let (reader, invite) = (self.node.reader(), guest.invite.clone());
        let path = reader.with_state(|state| path_of(state, invite.rights.root)).ok().flatten();
        let state = match guest.key {
            Some(_) => "admitted",
            None if guest.ticket_has_expired(Clock::start().now().real.secs) => "expired",
            None => "invited",
        };
        let (list, mut clients) = (reader.access(), reader.clients());
        let mounts = list.sessions_of(Principal::Guest(id)).filter_map(|session| clients.of(session).ok()).collect();
        v1::GuestRow {
            name: invite.name,
            rights: Some(invite.rights.into()),
            path: path.map(Bytes::from_owner),
            by: invite.by,
            since: guest.since,
            state: state.into(),
            mounts,
        }
    }
}

#[tonic::async_trait]
impl Access for AccessService {
    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Result<Response<v1::Unit>, Status> {
        let caller = Caller::of(request.extensions())?;
        let key =
            caller.key.ok_or_else(|| Status::invalid_argument("an invitation needs TLS: name a node as HOST:PORT"))?;
        let name =
            self.admit_key(&request.get_ref().ticket, key).await.map_err(|why| caller.refuse("Access/Admit", why))?;
        tracing::warn!("admitted guest {name} from {} with the key {}", caller.from, fingerprint(&key));
        Ok(Response::new(v1::Unit {}))
    }

    async fn change(&self, request: Request<v1::AccessChange>) -> Result<Response<v1::Standing>, Status> {
        let caller = Caller::of(request.extensions())?;
        let change = AccessChange::try_from(request.into_inner())?;
        let did = match &change {
            AccessChange::Invite(_) if self.keys.is_empty() => {
                let why =
                    "this cluster has no secret. Start its nodes without --plaintext, or `baton up` with --listen";
                return Err(Status::failed_precondition(why));
            }
            AccessChange::Invite(invite) => format!("invited {} with {:?}", invite.name, invite.rights),
            AccessChange::Set { name, rights } => format!("gave {name} {rights:?}"),
            AccessChange::Remove { name } => format!("removed {name}"),
            AccessChange::Admit { .. } | AccessChange::Expire => {
                return Err(Status::invalid_argument("only the cluster itself makes this change"));
            }
        };
        self.node.change_access(change).await?;
        tracing::warn!("an operator from {} {did}", caller.from);
        Ok(Response::new(Standing { rights: Rights::USUAL, cluster: self.keys.clone() }.into()))
    }

    async fn list(&self, _: Request<v1::Unit>) -> Result<Response<v1::GuestRows>, Status> {
        // After an entry of its own, this node has the latest list. `baton access set` relies on that.
        self.node.change_access(AccessChange::Expire).await?;
        let rows = self.node.reader().access().guests.iter().map(|(id, guest)| self.row(*id, guest)).collect();
        Ok(Response::new(v1::GuestRows { rows }))
    }
}
