//! The stream to one peer.

use super::refusals;
use crate::events::{Event, Events};
use crate::peers::addresses::PeerAddresses;
use crate::peers::alone::Said;
use crate::peers::identity::Identity;
use baton_core::node::Input;
use baton_core::protocol::ToPeer;
use baton_core::types::NodeId;
use baton_proto::connection::{self, Limits, NotConnected};
use baton_proto::v1::peers_client::PeersClient;
use baton_proto::{MESSAGE_MAX, PeerFrame, PeerHello, PeerRefusal, Refusal, v1};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

/// The most frames that wait in the transport.
const FRAMES_MAX: usize = 16;
/// A peer that is silent for this long is considered lost.
pub(super) const LIMITS: Limits = Limits { ping_after: Duration::from_secs(2), patience: Duration::from_secs(3) };
/// The time for a peer to answer whether another process has this node's number, and the pause before the question is
/// repeated.
const ASK_PATIENCE: Duration = Duration::from_secs(2);
const ASK_AGAIN: Duration = Duration::from_millis(300);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The time within which all nodes hear of a new node. Until then, some may refuse the new node.
const HEARD_OF_WITHIN: Duration = Duration::from_secs(3);

/// A message, and the room that it occupies until it is sent.
pub(super) type Queued = (ToPeer, OwnedSemaphorePermit);

/// A peer's answer to a greeting, the stream to the peer, and the stream from the peer.
type Greeted = (PeerFrame, mpsc::Sender<v1::PeerFrame>, tonic::Streaming<v1::PeerFrame>);

/// Keeps a stream to one peer, and dials again whenever the stream breaks.
pub(super) struct Dialler {
    peer: NodeId,
    addresses: PeerAddresses,
    identity: Identity,
    events: Events,
    queued: mpsc::Receiver<Queued>,
    /// Whether the peer was reached since this node started.
    was_there: bool,
    /// The time since which the peer refuses this node.
    refused_since: Option<Instant>,
    /// The last logged problem with the peer, so that the same problem is not logged again.
    told: String,
}

impl Dialler {
    pub(super) fn new(
        peer: NodeId,
        addresses: PeerAddresses,
        identity: Identity,
        events: Events,
        queued: mpsc::Receiver<Queued>,
    ) -> Dialler {
        let (was_there, refused_since, told) = (false, None, String::new());
        Dialler { peer, addresses, identity, events, queued, was_there, refused_since, told }
    }

    pub(super) async fn run(mut self) {
        let mut backoff = BACKOFF_MIN;
        loop {
            // Messages for the lost connection are of no use on the next one.
            while self.queued.try_recv().is_ok() {}
            if self.queued.is_closed() {
                return;
            }
            if !self.identity.alone.is_sure() {
                let said = self.ask().await;
                self.note(said);
                tokio::time::sleep(if self.identity.alone.is_sure() { Duration::ZERO } else { ASK_AGAIN }).await;
                continue;
            }
            match self.session().await {
                Ok(()) => backoff = BACKOFF_MIN,
                Err(why) => {
                    tracing::debug!(peer = %self.peer, "no stream to the peer: {why}");
                    self.addresses.failed();
                }
            }
            if self.events.is_closed() {
                return;
            }
            let _stopped = self.events.send(Event::Input(Input::PeerLost(self.peer)));
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Asks whether the peer knows of another process with this node's number. A peer that cannot be reached counts as
    /// a no.
    async fn ask(&mut self) -> Said {
        let hello = PeerHello { asks: true, ..self.identity.hello() };
        let answer = match self.connect(&self.addresses.now()).await {
            // A name server may take longer than this.
            Ok(channel) => tokio::time::timeout(ASK_PATIENCE, self.greet(channel, hello)).await,
            Err(why) => Ok(Err(why)),
        };
        match answer {
            Ok(Ok((PeerFrame::Refused(PeerRefusal { reason: Refusal::Doubled, .. }), ..))) => Said::Another,
            Ok(Ok(_)) | Err(_) => Said::None,
            Ok(Err(_)) => {
                self.addresses.failed();
                Said::None
            }
        }
    }

    fn note(&self, said: Said) {
        if !self.identity.alone.told(self.peer, said) {
            let _stopped = self.events.send(refusals::doubled(self.identity.me()));
        }
    }

    async fn connect(&mut self, address: &str) -> Result<Channel, String> {
        connection::connect(address, LIMITS, &self.identity.credentials).await.map_err(|why| match why {
            NotConnected::Refused(why) => self.complain(why),
            NotConnected::Unreachable(why) => why,
        })
    }

    /// Greets the peer. Returns its answer and the streams.
    async fn greet(&mut self, channel: Channel, hello: PeerHello) -> Result<Greeted, String> {
        let mut client = PeersClient::new(channel).max_encoding_message_size(MESSAGE_MAX);
        let (frames, outgoing) = mpsc::channel::<v1::PeerFrame>(FRAMES_MAX);
        frames.send(PeerFrame::Hello(hello).into()).await.map_err(|e| e.to_string())?;
        let mut incoming =
            client.messages(ReceiverStream::new(outgoing)).await.map_err(|e| self.not_let_in(&e))?.into_inner();
        let first = incoming.message().await.map_err(|e| e.to_string())?.ok_or("it said nothing")?;
        Ok((PeerFrame::try_from(first).map_err(|e| e.to_string())?, frames, incoming))
    }

    /// Serves one stream until it ends. Returns `Ok` if the peer returned the greeting, however the stream ended.
    async fn session(&mut self) -> Result<(), String> {
        let address = self.addresses.now();
        let channel = self.connect(&address).await?;
        let (said, frames, mut incoming) = self.greet(channel, self.identity.hello()).await?;
        let _stream = match said {
            PeerFrame::Hello(theirs) => {
                let judged = self.identity.hello().judge(&theirs, Some(self.peer));
                judged.map_err(|refusal| self.complain(format!("{address}: {}", refusal.detail)))?;
                let stream = self.identity.incarnations.begin(self.peer, theirs.incarnation, &address);
                stream.map_err(|at| format!("another process is node {}, at {at}", self.peer))?
            }
            PeerFrame::Refused(refusal) => return Err(self.refused(&address, refusal.reason, refusal.detail)),
            PeerFrame::Message(_) => return Err("it did not greet".into()),
        };
        tracing::debug!(peer = %self.peer, address, "connected");
        self.identity.greeted_by(self.peer);
        if self.addresses.found_at(&address) {
            let _stopped = self.events.send(Event::PeerMoved);
        }
        (self.was_there, self.refused_since, self.told) = (true, None, String::new());
        loop {
            tokio::select! {
                message = self.queued.recv() => {
                    let Some((message, _room)) = message else { return Ok(()) };
                    if frames.send(PeerFrame::Message(message).into()).await.is_err() {
                        return Ok(());
                    }
                }
                answer = incoming.message() => {
                    if !matches!(answer, Ok(Some(_))) {
                        return Ok(());
                    }
                }
                () = self.identity.alone.doubts() => return Ok(()),
            }
        }
    }

    fn not_let_in(&mut self, why: &tonic::Status) -> String {
        match why.code() {
            tonic::Code::PermissionDenied | tonic::Code::Unauthenticated => {
                let why = format!("node {} refuses this node: {}", self.peer, why.message());
                let since = self.refused_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= HEARD_OF_WITHIN { self.complain(why) } else { why }
            }
            _ => why.to_string(),
        }
    }

    fn refused(&mut self, address: &str, reason: Refusal, detail: String) -> String {
        let peer = self.peer;
        let end = refusals::end(reason, peer, &self.identity, address, self.was_there);
        if let Some(end) = end {
            let _stopped = self.events.send(end);
            return detail;
        }
        if reason == Refusal::Doubled {
            self.note(Said::Another);
        }
        self.complain(format!("node {peer} refuses this node: {detail}"))
    }

    /// Logs, once, a problem that an operator has to solve.
    fn complain(&mut self, why: String) -> String {
        if why != self.told {
            tracing::error!("{why}");
            self.told.clone_from(&why);
        }
        why
    }
}
