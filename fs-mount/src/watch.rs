//! # Watching the tree
//!
//! A [`Watch`] is a stream of changes from one node. If that node is lost, the stream continues from another node. No
//! change is missed or repeated, because every node reports the same changes at the same positions.
//!
//! The leader is preferred, because it is the first to know that a change is committed. The other nodes learn this from
//! the leader's next message, up to 0.1 s later.

use crate::known::Known;
use crate::node::{connect, status_of};
use baton_core::meta::changes::{Batch, Path, Position};
use baton_proto::connection::{Credentials, innermost};
use baton_proto::v1::changes_client::ChangesClient;
use baton_proto::{MESSAGE_MAX, WatchRequest, v1};
use std::time::{Duration, Instant};
use tonic::{Code, Request, Status, Streaming};

/// The time for a node's first message. A healthy node sends one at once. After this time, the next node is tried.
const FIRST_WITHIN: Duration = Duration::from_secs(2);
/// The time in which a watch without a position must find a node. A watch with a position never gives up, because the
/// cluster will come back.
const FOUND_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The interval at which a watch that is connected to a follower looks for the leader, while no changes come.
const LOOK_EVERY: Duration = Duration::from_secs(3);

/// The reason why changes cannot be watched.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotWatched {
    /// Every reachable node has forgotten some of the changes after this position.
    #[error("{0}")]
    Missed(String),
    /// The position does not belong to this cluster.
    #[error("{0}")]
    Ahead(String),
    #[error("{0}")]
    Unreachable(String),
    /// The caller may not watch.
    #[error("{0}")]
    Refused(String),
}

/// The changes at a path and below it, in order.
pub struct Watch {
    path: Path,
    at: Option<Position>,
    /// The nodes and their cluster. Positions mean other changes in any other one.
    known: Known,
    open: Option<Open>,
    me: Credentials,
}

struct Open {
    stream: Streaming<v1::ChangeBatch>,
    first: Option<v1::ChangeBatch>,
    leads: bool,
    since: Instant,
}

impl Watch {
    /// Watches the changes after a position, or from now on.
    pub fn new(addresses: Vec<String>, me: Credentials, path: &[u8], after: Option<Position>) -> Watch {
        Watch { path: path.into(), at: after, known: Known::new(addresses), open: None, me }
    }

    /// Returns the next changes. A result comes at least every second, without changes if there are none. The first
    /// result comes at once, with the position at which the watch began.
    pub async fn next(&mut self) -> Result<Batch, NotWatched> {
        loop {
            let mut open = match self.open.take() {
                Some(open) => open,
                None => self.connect().await?,
            };
            let said = match open.first.take() {
                Some(first) => Ok(Some(first)),
                None => open.stream.message().await,
            };
            let said = match said {
                Ok(Some(said)) => said,
                // A follower may only lag, but the leader has every entry that was ever reported.
                Err(status) if open.leads && status.code() == Code::FailedPrecondition => {
                    return Err(NotWatched::Ahead(status.message().into()));
                }
                Ok(None) | Err(_) => continue,
            };
            match Batch::try_from(said) {
                Ok(batch) => {
                    self.at = Some(batch.up_to);
                    // Look for the leader only while nothing happens.
                    if open.leads || !batch.changes.is_empty() || open.since.elapsed() < LOOK_EVERY {
                        self.open = Some(open);
                    }
                    return Ok(batch);
                }
                Err(bad) => {
                    tracing::warn!("a node sent an invalid list of changes: {bad}; another one is asked")
                }
            }
        }
    }

    async fn connect(&self) -> Result<Open, NotWatched> {
        let began = Instant::now();
        let mut warned = false;
        loop {
            let mut unreachable = Vec::new();
            let mut refused = None;
            for (address, leads) in self.in_turn().await {
                match self.open_at(&address, leads).await {
                    Ok(open) => return Ok(open),
                    Err(status) => match status.code() {
                        Code::OutOfRange => refused = Some(NotWatched::Missed(status.message().into())),
                        Code::FailedPrecondition => {
                            refused = Some(NotWatched::Ahead(format!("{address}: {}", status.message())));
                        }
                        Code::PermissionDenied => return Err(NotWatched::Refused(status.message().into())),
                        _ => unreachable.push(format!("{address} ({})", status.message())),
                    },
                }
            }
            if let Some(refused) = refused {
                return Err(refused);
            }
            let whys = unreachable.join(", ");
            if self.at.is_none() && began.elapsed() > FOUND_WITHIN {
                return Err(NotWatched::Unreachable(whys));
            }
            if !warned && began.elapsed() > FOUND_WITHIN {
                warned = true;
                tracing::warn!("no node reports changes: {whys}; still trying, and nothing is missed meanwhile");
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }

    /// Returns all addresses, the leader's first, and for each whether it is the leader's.
    async fn in_turn(&self) -> Vec<(String, bool)> {
        let mut asked = tokio::task::JoinSet::new();
        for address in self.known.all() {
            let me = self.me.clone();
            asked.spawn(async move {
                let channel = connect(&address, &me).await.ok()?;
                Some((address, status_of(channel).await?))
            });
        }
        let mut leader = None;
        while let Some(answered) = asked.join_next().await {
            let Ok(Some((address, status))) = answered else { continue };
            self.known.learn(&status);
            // Believe only a node that names itself as the leader: the others may not have noticed yet that their
            // leader is lost.
            if status.leader == Some(status.node) && self.known.believes(&status) {
                leader = Some(address);
                break;
            }
        }
        let rest = self
            .known
            .all()
            .into_iter()
            .filter(|address| Some(address) != leader.as_ref())
            .map(|address| (address, false));
        leader.clone().map(|address| (address, true)).into_iter().chain(rest).collect()
    }

    async fn open_at(&self, address: &str, leads: bool) -> Result<Open, Status> {
        let channel = connect(address, &self.me).await.map_err(Status::unavailable)?;
        let mut client = ChangesClient::new(channel).max_decoding_message_size(MESSAGE_MAX);
        let mut request =
            Request::new(v1::WatchRequest::from(WatchRequest { path: self.path.clone(), after: self.at }));
        self.known.home().put_in(request.metadata_mut());
        let first = async {
            let mut stream = client.watch(request).await?.into_inner();
            let first = stream.message().await?;
            Ok::<_, Status>((stream, first))
        };
        let opened = tokio::time::timeout(FIRST_WITHIN, first).await;
        let (stream, first) = opened.map_err(|_| Status::unavailable("it does not answer"))?.map_err(plain)?;
        Ok(Open { stream, first, leads, since: Instant::now() })
    }
}

/// Returns a node's refusal unchanged, and any other failure with the text of its innermost cause.
fn plain(status: Status) -> Status {
    match status.code() {
        Code::OutOfRange | Code::FailedPrecondition | Code::PermissionDenied => status,
        _ => Status::unavailable(innermost(&status)),
    }
}
