pub(crate) mod access;
pub(crate) mod compute;
pub(crate) mod discover;
pub(crate) mod files;
pub(crate) mod fsck;
pub(crate) mod job;
pub(crate) mod lock;
pub(crate) mod manual;
pub(crate) mod member;
pub(crate) mod mount;
pub(crate) mod node;
pub(crate) mod page;
pub(crate) mod place;
pub(crate) mod secret;
pub(crate) mod sh;
pub(crate) mod status;
pub(crate) mod sync;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod up;
pub(crate) mod watch;

use crate::credentials;
use crate::failure::Failure;
use baton_proto::connection::{Credentials, NotConnected, connect_impatiently, innermost};
use baton_proto::v1::admin_client::AdminClient;
use baton_proto::v1::{LockRow, LocksRequest, StatusRequest};
use std::error::Error as _;
use std::time::Duration;
use tonic::Code;
use tonic::transport::Channel;

/// Returns a client of the first node that answers.
pub(crate) async fn admin(addresses: &[String]) -> Result<AdminClient<Channel>, Failure> {
    channel(addresses).await.map(AdminClient::new)
}

/// Returns a connection to the first node that accepts one.
async fn channel(addresses: &[String]) -> Result<Channel, Failure> {
    channel_as(addresses, &credentials::mine()).await
}

async fn channel_as(addresses: &[String], me: &Credentials) -> Result<Channel, Failure> {
    let (mut whys, mut refusal) = (Vec::new(), None);
    for address in addresses {
        match connect_impatiently(address, Duration::from_secs(60), me).await {
            Ok(channel) => return Ok(channel),
            Err(NotConnected::Refused(why)) => refusal = refusal.or(Some(why)),
            Err(NotConnected::Unreachable(why)) => whys.push(format!("{address} ({})", plain(&why))),
        }
    }
    Err(refusal.map_or_else(|| Failure::Unreachable(whys.join(", ")), Failure::Refused))
}

/// Returns a client of the leader, or of the first node that answers if the leader cannot be reached.
async fn leader(addresses: &[String]) -> Result<AdminClient<Channel>, Failure> {
    let mut first = admin(addresses).await?;
    let Ok(status) = first.status(StatusRequest {}).await.map(tonic::Response::into_inner) else { return Ok(first) };
    let leader = status.nodes.iter().find(|node| Some(node.id) == status.leader && node.id != status.node);
    match leader {
        Some(leader) => Ok(admin(std::slice::from_ref(&leader.address)).await.unwrap_or(first)),
        None => Ok(first),
    }
}

/// Returns the locks on one object, and the requests that wait for one.
async fn locks_on(node: &mut AdminClient<Channel>, ino: u64) -> Result<Vec<LockRow>, Failure> {
    let mut locks = node.locks(LocksRequest { ino: Some(ino) }).await.map_err(told)?.into_inner().locks;
    // An older node lists the locks of all objects.
    locks.retain(|lock| lock.ino == ino);
    Ok(locks)
}

/// Makes the failure from a node's refusal, or from a missing answer.
pub(crate) fn told(status: tonic::Status) -> Failure {
    let why = status.message().to_owned();
    match status.code() {
        Code::FailedPrecondition | Code::NotFound | Code::InvalidArgument | Code::AlreadyExists => Failure::Failed(why),
        Code::Unauthenticated | Code::PermissionDenied => Failure::Refused(why),
        _ if status.source().is_some() => Failure::Unreachable(format!(
            "the program at that address is not a baton node, or has just ended ({})",
            innermost(&status)
        )),
        Code::Cancelled | Code::DeadlineExceeded if why == "Timeout expired" => {
            Failure::Unreachable("a node took the question and did not answer for a minute".into())
        }
        Code::Unimplemented => {
            Failure::Failed("there is no baton node at this address, or one of another version".into())
        }
        _ => Failure::Unhealthy(why),
    }
}

/// Returns the system's message without its error number.
fn plain(why: &str) -> &str {
    why.split(" (os error").next().unwrap_or(why)
}

/// Parses a size such as `64M` or `2G`.
fn mebibytes(text: &str) -> Option<u32> {
    let scaled = |units: [char; 2], unit: u32| text.strip_suffix(units)?.parse::<u32>().ok()?.checked_mul(unit);
    scaled(['M', 'm'], 1).or_else(|| scaled(['G', 'g'], 1 << 10))
}

pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::io("start"))
}

/// The threads that handle slices, shared by all nodes and mounts of a process.
fn bulk_runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .max_blocking_threads(baton_node::BULK_THREADS)
        .thread_name("baton-bulk")
        .enable_all()
        .build()
        .map_err(Failure::io("start the threads for file data"))
}
