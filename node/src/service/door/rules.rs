//! The methods that each role may call.

use super::account::Account;
use super::caller::{Caller, Role};
use super::quota::Quota;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// The time for which a slice waits for its turn. Its unread bytes take room on the connection that the slices under way
/// may need, so the wait must end. The mount then sends the slice again.
const PUT_WAITS: Duration = Duration::from_millis(250);

/// Lets a request in, or refuses it. Returns the permit that the request holds while it is under way.
pub(super) async fn let_in(caller: &Caller, path: &str) -> Result<Option<OwnedSemaphorePermit>, Status> {
    let method = path.strip_prefix("/baton.v1.").unwrap_or(path);
    let outcome = match &caller.role {
        Role::Operator => Ok(None),
        Role::Limited(account) => permit(account, method).await.map(Some),
        Role::Stranger(_) if method == "Access/Admit" && caller.key.is_some() => Ok(None),
        Role::Stranger(refusal) => Err(refusal.clone()),
    };
    outcome.map_err(|why| caller.refuse(method, why))
}

async fn permit(account: &Account, method: &str) -> Result<OwnedSemaphorePermit, Status> {
    let stream = || account.streams.clone().try_acquire_owned().map_err(|_| Quota::Sessions.refusal());
    let request =
        async { account.requests.clone().acquire_owned().await.map_err(|_| account.quota_of_requests().refusal()) };
    let (reads_all, writes) = (account.rights.reads_all(), !account.rights.read_only);
    let needs = |has: bool, what: &str| {
        let why = || format!("this needs the right to {what}. An operator can give it: baton access set --help");
        if has { Ok(()) } else { Err(Status::permission_denied(why())) }
    };
    match method {
        "Mount/Session" => stream(),
        "Slices/Get" | "Admin/Status" | "Access/Admit" => request.await,
        "Slices/Put" => {
            needs(writes, "write")?;
            tokio::time::timeout(PUT_WAITS, request).await.map_err(|_| account.quota_of_requests().refusal())?
        }
        "Changes/Watch" => needs(reads_all, "read the whole tree as any user").and_then(|()| stream()),
        // A node carries a job out as the user that the job names.
        "Compute/Run" | "Compute/Submit" | "Compute/Follow" | "Compute/Jobs" | "Compute/Cancel" => {
            needs(reads_all && writes, "write the whole tree as any user").and_then(|()| stream())
        }
        _ => Err(Status::permission_denied(
            "only an operator may do this. Run it as root on a node, or add --secret FILE",
        )),
    }
}
