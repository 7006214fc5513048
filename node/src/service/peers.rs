use super::door::Caller;
use crate::disk::StateSlot;
use crate::events::{Events, Inlet};
use crate::peers::Identity;
use baton_core::node::Input;
use baton_core::types::NodeId;
use baton_proto::checksum::crc32c;
use baton_proto::v1::{self, peers_server::Peers};
use baton_proto::{PeerFrame, PeerRefusal, Refusal, SnapshotRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The time after which a node that takes nothing more of the state is given up. While the state is being read, its file
/// grows with every change.
const TAKER_PATIENCE: Duration = Duration::from_secs(60);

/// The service for other nodes: takes their messages, and sends the whole state to nodes that are far behind.
pub(crate) struct PeersService {
    pub(crate) identity: Identity,
    pub(crate) peers: Arc<dyn crate::peers::Peers>,
    pub(crate) events: Events,
    pub(crate) state: Arc<StateSlot>,
}

#[tonic::async_trait]
impl Peers for PeersService {
    type MessagesStream = ReceiverStream<Result<v1::PeerFrame, Status>>;
    type SnapshotStream = ReceiverStream<Result<v1::SnapshotChunk, Status>>;

    async fn messages(
        &self,
        request: Request<Streaming<v1::PeerFrame>>,
    ) -> Result<Response<Self::MessagesStream>, Status> {
        let machine = Caller::of(request.extensions())?.from;
        let mut incoming = request.into_inner();
        let first = incoming.message().await?.ok_or_else(|| Status::invalid_argument("a peer greets first"))?;
        let PeerFrame::Hello(theirs) = PeerFrame::try_from(first)? else {
            return Err(Status::invalid_argument("a peer greets first"));
        };
        if !theirs.asks && !self.identity.alone.is_sure() {
            return Err(Status::unavailable("this node asks whether another process has its number; come again"));
        }
        let (outgoing, stream) = mpsc::channel(1);
        let (mine, address) = (self.identity.hello(), Arc::from(theirs.address.as_str()));
        let mut begun = None;
        let judged = match mine.judge(&theirs, None) {
            Ok(()) if self.identity.was_removed(theirs.node) => PeerFrame::Refused(removed(theirs.node)),
            Ok(()) if !self.identity.accepts(&theirs) => {
                let why = "is not one of this cluster's nodes. To add a node, start it with --join in the place of --id and --peers";
                return Err(Status::permission_denied(format!("node {} {why}", theirs.node)));
            }
            Ok(()) if theirs.asks => match self.identity.incarnations.another(theirs.node, theirs.incarnation) {
                None => PeerFrame::Hello(mine),
                Some(at) => PeerFrame::Refused(doubled(theirs.node, &at)),
            },
            Ok(()) => match self.identity.incarnations.begin(theirs.node, theirs.incarnation, &machine) {
                Ok(stream) => {
                    self.peers.greeted(theirs.node, &address);
                    begun = Some(stream);
                    PeerFrame::Hello(mine)
                }
                Err(at) => PeerFrame::Refused(doubled(theirs.node, &at)),
            },
            Err(refusal) => PeerFrame::Refused(refusal),
        };
        let _gone = outgoing.send(Ok(judged.into())).await;
        if let Some(begun) = begun {
            let (identity, events) = (self.identity.clone(), self.events.clone());
            tokio::spawn(async move {
                listen(theirs.node, incoming, outgoing, identity, events).await;
                drop((begun, address));
            });
        }
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn snapshot(&self, request: Request<v1::SnapshotRequest>) -> Result<Response<Self::SnapshotStream>, Status> {
        self.identity.must_be_meant(&request)?;
        let request = SnapshotRequest::try_from(request.into_inner())?;
        if self.identity.was_removed(request.node) {
            return Err(Status::permission_denied(removed(request.node).detail));
        }
        let (chunks, stream) = mpsc::channel(8);
        let export = self.state.get().export().map(|part| {
            let part = part.map_err(|e| Status::internal(e.to_string()))?;
            let data = postcard::to_vec(&part).map_err(|e| Status::internal(e.to_string()))?;
            Ok(v1::SnapshotChunk { crc: crc32c(&data), data: data.into() })
        });
        send_all(export, chunks, TAKER_PATIENCE);
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Reads and sends items on a thread that may block. Gives up if the receiver takes none for this long.
fn send_all<T: Send + 'static>(
    mut items: impl Iterator<Item = T> + Send + 'static,
    to: mpsc::Sender<T>,
    patience: Duration,
) -> JoinHandle<()> {
    let runtime = tokio::runtime::Handle::current();
    tokio::task::spawn_blocking(move || {
        let _given_up = items.try_for_each(|item| runtime.block_on(to.send_timeout(item, patience)));
    })
}

fn doubled(node: NodeId, at: &str) -> PeerRefusal {
    PeerRefusal { reason: Refusal::Doubled, detail: format!("another process is node {node}, at {at}") }
}

fn removed(node: NodeId) -> PeerRefusal {
    let detail = format!("node {node} was removed from this cluster");
    PeerRefusal { reason: Refusal::Removed, detail }
}

async fn listen(
    from: NodeId,
    mut incoming: Streaming<v1::PeerFrame>,
    outgoing: mpsc::Sender<Result<v1::PeerFrame, Status>>,
    identity: Identity,
    events: Events,
) {
    let inlet = Inlet::new(events);
    while let Ok(Some(frame)) = incoming.message().await {
        let bytes = baton_proto::size_of(&frame);
        match PeerFrame::try_from(frame) {
            Ok(PeerFrame::Message(message)) => {
                // The peer gets the reason when it dials again.
                let is_over = identity.was_removed(from) || !identity.alone.is_sure();
                if is_over || !inlet.tell(Input::Peer { from, message }, bytes).await {
                    return;
                }
            }
            Ok(PeerFrame::Hello(_) | PeerFrame::Refused(_)) => {}
            Err(bad) => {
                tracing::warn!("closed the connection of node {from}, which sent something wrong: {bad}");
                let _gone = outgoing.send(Err(bad.into())).await;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_receiver_that_takes_nothing_is_given_up() {
        let (to, mut taken) = mpsc::channel(1);
        let sending = send_all(0.., to, Duration::from_millis(10));
        tokio::time::timeout(Duration::from_secs(30), sending).await.unwrap().unwrap();
        assert_eq!([taken.recv().await, taken.recv().await], [Some(0), None]);
    }
}
