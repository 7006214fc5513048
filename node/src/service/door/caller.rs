//! The party at the other end of a connection.

use super::account::Account;
use crate::audit;
use baton_core::types::{Principal, PublicKey, Rights};
use std::sync::Arc;
use tonic::{Extensions, Status};

#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) role: Role,
    /// The caller's name, and the machine that it comes from; for the log.
    pub(crate) name: Arc<str>,
    pub(crate) from: Arc<str>,
    /// The key that the caller has proved to hold.
    pub(crate) key: Option<PublicKey>,
    pub(crate) is_at_socket: bool,
}

#[derive(Clone)]
pub(crate) enum Role {
    Operator,
    /// A guest, or an ordinary user of this machine.
    Limited(Arc<Account>),
    /// Anybody else, with the refusal that they get.
    Stranger(Status),
}

impl Caller {
    pub(crate) fn of(request: &Extensions) -> Result<Caller, Status> {
        request.get().cloned().ok_or_else(|| Status::internal("the request came on no connection"))
    }

    pub(crate) fn standing(&self) -> Result<(Principal, Rights), Status> {
        match &self.role {
            Role::Operator => Ok((Principal::Operator, Rights::USUAL)),
            Role::Limited(account) => Ok((account.who, account.rights)),
            Role::Stranger(refusal) => Err(refusal.clone()),
        }
    }

    /// Logs a refusal, and returns it.
    pub(crate) fn refuse(&self, what: &str, why: Status) -> Status {
        audit::refused(format_args!("{} from {}", self.name, self.from), format_args!("{what:.60}: {}", why.message()));
        why
    }
}
