//! The stream that carries commands, questions and answers between a mount and its node, in order.

use super::carrier::Carrier;
use super::choice::{Moves, another, find_better};
use super::slices::Bulk;
use crate::client::Client;
use crate::known::Known;
use crate::node::connect_twice;
use crate::poison::unpoisoned;
use baton_core::mount::Input;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::Rights;
use baton_proto::connection::{Credentials, NotConnected, innermost, is_socket};
use baton_proto::v1::mount_client::MountClient;
use baton_proto::{MESSAGE_MAX, Standing, in_messages, v1};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Status};

/// The time for a node to open a stream. The kernel of a frozen node still accepts connections.
const OPEN_PATIENCE: Duration = Duration::from_secs(1);
/// The shortest pause after an address has failed.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The pauses grow until a round through all addresses takes this long.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The mount's end of the present stream.
#[derive(Default)]
pub(super) struct Line {
    outgoing: Mutex<Option<mpsc::UnboundedSender<v1::ToNode>>>,
    /// Whether the link is being closed, and opens no new stream.
    closing: AtomicBool,
    streaming: AtomicBool,
    pub(super) refusal: OnceLock<String>,
    /// Whether any node has ever opened a stream.
    pub(super) was_open: AtomicBool,
}

impl Line {
    pub(super) fn tell(&self, message: ToNode) {
        let outgoing = unpoisoned(self.outgoing.lock());
        let Some(outgoing) = outgoing.as_ref() else { return };
        match message {
            ToNode::Commands(commands) => {
                for commands in in_messages(commands) {
                    let _broken = outgoing.send(ToNode::Commands(commands).into());
                }
            }
            message => {
                let _broken = outgoing.send(message.into());
            }
        }
    }

    /// Ends the stream, after waiting a moment for the last messages to reach the node.
    pub(super) fn close(&self) {
        const PATIENCE: Duration = Duration::from_millis(500);
        self.closing.store(true, Ordering::SeqCst);
        self.set_outgoing(None); // the stream ends after the last message; then the node ends its side
        let started = Instant::now();
        while self.streaming.load(Ordering::SeqCst) && started.elapsed() < PATIENCE {
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn is_closing(&self) -> bool {
        self.closing.load(Ordering::SeqCst)
    }

    fn begin(&self, outgoing: mpsc::UnboundedSender<v1::ToNode>) {
        self.set_outgoing(Some(outgoing));
        self.was_open.store(true, Ordering::SeqCst);
        self.streaming.store(true, Ordering::SeqCst);
    }

    fn end(&self) {
        self.set_outgoing(None);
        self.streaming.store(false, Ordering::SeqCst);
    }

    fn set_outgoing(&self, outgoing: Option<mpsc::UnboundedSender<v1::ToNode>>) {
        *unpoisoned(self.outgoing.lock()) = outgoing;
    }
}

/// Keeps a stream open, to one node after another.
pub(super) struct Connector {
    pub(super) client: Weak<Client>,
    pub(super) line: Arc<Line>,
    pub(super) bulk: Arc<Bulk>,
    /// Addresses of nodes: first those that the mount was given, then those that a node named.
    pub(super) known: Arc<Known>,
    pub(super) me: Credentials,
    pub(super) moves: Moves,
}

impl Connector {
    pub(super) async fn run(self) {
        let mut backoff = BACKOFF_MIN;
        let mut next = 0;
        let mut wish: Option<String> = None;
        let mut in_vain = 0;
        let mut refusal = None;
        let mut left: Option<String> = None;
        loop {
            let known = self.known.all();
            let address = wish.take().unwrap_or_else(|| another(&known, &mut next, left.as_deref()));
            let began = Instant::now();
            match self.session(&address).await {
                Ok(better) => {
                    wish = better;
                    (in_vain, refusal) = (0, None);
                    // A node that ends every stream at once must not be asked in a tight loop.
                    if began.elapsed() < BACKOFF_MAX && wish.is_none() {
                        tokio::time::sleep(backoff).await;
                    }
                    backoff = BACKOFF_MIN;
                }
                Err(why) => {
                    tracing::debug!(%address, "no stream to the node: {why}");
                    // Warn once, after every address has failed: a person may be waiting.
                    in_vain += 1;
                    if let NotConnected::Refused(why) = &why {
                        if refusal.is_none() && self.has_session() && !self.line.is_closing() {
                            tracing::warn!("the node at {address} refuses this client: {why}");
                        }
                        refusal = Some(why.clone());
                    }
                    if in_vain >= known.len()
                        && let Some(refusal) = &refusal
                    {
                        let _first = self.line.refusal.set(refusal.clone());
                    }
                    // A client that never had a session reports a refusal by itself.
                    if in_vain == known.len() && (refusal.is_none() || self.has_session()) {
                        let all = known.join(", ");
                        tracing::warn!("no node can be reached at {all} ({why}); still trying");
                    }
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX / known.len() as u32).max(BACKOFF_MIN);
                }
            }
            left = Some(address);
            if self.line.is_closing() || self.client.strong_count() == 0 {
                return;
            }
        }
    }

    fn has_session(&self) -> bool {
        self.client.upgrade().is_some_and(|client| client.session().is_some())
    }

    /// Handles a node's error. After a removal from the access list, programs get errors and wait no longer.
    fn not_let_in(&self, client: &Arc<Client>, status: &Status) -> NotConnected {
        let why = status.message().to_owned();
        match status.code() {
            Code::PermissionDenied => {
                if client.wait_ready(Duration::ZERO) {
                    tracing::error!("{why}");
                }
                let _first = self.line.refusal.set(why.clone());
                self.line.closing.store(true, Ordering::SeqCst);
                // The session has ended with the access. A mount that was cut off then has not heard of that.
                if let Some(session) = client.session() {
                    client.drive(Input::Node(ToMount::Gone { session }));
                }
                client.give_up();
                NotConnected::Refused(why)
            }
            Code::Unauthenticated | Code::ResourceExhausted | Code::FailedPrecondition => NotConnected::Refused(why),
            _ => NotConnected::Unreachable(innermost(status)),
        }
    }

    /// Takes note of the rights and keys that a node names when a stream begins.
    fn note(&self, client: &Client, address: &str, Standing { rights, cluster }: Standing) {
        client.set_rights(rights);
        if !is_socket(address)
            && let Err(why) = self.me.learn(cluster)
        {
            tracing::error!("the cluster's secret changes, and this machine cannot follow: {why}");
        }
    }

    /// Runs one stream to its end. Returns an error if no stream was opened, otherwise the address of a better node, if
    /// there is one.
    async fn session(&self, address: &str) -> Result<Option<String>, NotConnected> {
        let Some(client) = self.client.upgrade() else { return Ok(None) };
        // A node gives a guest only the slices that it has shown on the guest's stream.
        let [channel, bulk] = connect_twice(address, &self.me).await?;
        let (outgoing, queued) = mpsc::unbounded_channel();
        let mut mount = MountClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX);
        let mut request = Request::new(UnboundedReceiverStream::new(queued));
        self.known.home().put_in(request.metadata_mut());
        // The node opens its side of the stream at once, before any message.
        let began = Instant::now();
        let opened = tokio::time::timeout(OPEN_PATIENCE, mount.session(request)).await;
        let round_trip = began.elapsed();
        let opened = opened.map_err(|_| NotConnected::Unreachable("it does not answer".into()))?;
        let (headers, mut incoming, _) = opened.map_err(|status| self.not_let_in(&client, &status))?.into_parts();
        if let Some(standing) = Standing::found_in(&headers) {
            self.note(&client, address, standing);
        }
        // Only the first stream ends at once for a better node, so two nodes cannot pass a mount to and fro.
        let moves = match self.moves {
            Moves::AtOnce if self.line.was_open.load(Ordering::SeqCst) => Moves::Later,
            moves => moves,
        };
        // An ordinary user at a socket has other rights, and a guest may have the same.
        let is_operator = client.rights() == Rights::USUAL && !self.me.is_guest();
        let carrier = Carrier::new(bulk, is_operator, self.known.clone(), self.me.clone());
        self.bulk.set(carrier.clone());
        self.line.begin(outgoing);
        client.drive(Input::Linked);
        tracing::info!("connected to {address}");
        let mut outcome = Ok(None);
        // The search runs beside the stream, so that messages do not wait for a node that does not answer.
        let mut look = tokio::task::JoinSet::new();
        let (asked, here, known, me) = (channel.clone(), address.to_owned(), self.known.clone(), self.me.clone());
        look.spawn(async move { find_better(asked, (&here, round_trip), moves, &known, &carrier, &me).await });
        loop {
            tokio::select! {
                message = incoming.message() => match message {
                    Ok(Some(message)) => match ToMount::try_from(message) {
                        Ok(message) => client.drive(Input::Node(message)),
                        Err(bad) => {
                            tracing::error!("closed the connection to {address}, which sent something wrong: {bad}");
                            break;
                        }
                    },
                    Err(status) if status.code() == Code::ResourceExhausted => {
                        outcome = Err(self.not_let_in(&client, &status));
                        break;
                    }
                    Ok(None) | Err(_) => break,
                },
                Some(found) = look.join_next() => {
                    outcome = Ok(found.ok());
                    break;
                }
            }
        }
        self.line.end();
        client.drive(Input::Unlinked);
        tracing::info!("the connection to {address} ended");
        outcome
    }
}
