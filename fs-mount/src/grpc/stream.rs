//! The stream that carries commands, questions and answers between a mount and its node, in order.

use super::choice::{Known, another, find_better};
use super::slices::Bulk;
use crate::client::Client;
use crate::node::{connect, connect_lazily};
use crate::poison::unpoisoned;
use baton_core::mount::Input;
use baton_core::session::{ToMount, ToNode};
use baton_proto::connection::innermost;
use baton_proto::v1::mount_client::MountClient;
use baton_proto::{MESSAGE_MAX, in_messages, v1};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// The time for a node to open a stream. The kernel of a frozen node still accepts connections.
const OPEN_PATIENCE: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The mount's end of the present stream.
#[derive(Default)]
pub(super) struct Line {
    outgoing: Mutex<Option<mpsc::UnboundedSender<v1::ToNode>>>,
    /// Whether the link is being closed, and opens no new stream.
    closing: AtomicBool,
    streaming: AtomicBool,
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
}

impl Connector {
    pub(super) async fn run(self) {
        let mut backoff = BACKOFF_MIN;
        let mut next = 0;
        let mut wish: Option<String> = None;
        let mut in_vain = 0;
        let mut left: Option<String> = None;
        loop {
            let known = self.known.all();
            let address = wish.take().unwrap_or_else(|| another(&known, &mut next, left.as_deref()));
            let began = Instant::now();
            match self.session(&address).await {
                Ok(better) => {
                    wish = better;
                    in_vain = 0;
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
                    if in_vain == known.len() {
                        let all = known.join(", ");
                        tracing::warn!("no node can be reached at {all} ({why}); still trying");
                    }
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
            left = Some(address);
            if self.line.is_closing() || self.client.strong_count() == 0 {
                return;
            }
        }
    }

    /// Runs one stream to its end. Returns an error if no stream was opened, otherwise the address of a better node, if
    /// there is one.
    async fn session(&self, address: &str) -> Result<Option<String>, String> {
        let Some(client) = self.client.upgrade() else { return Ok(None) };
        let channel = connect(address).await?;
        let bulk = connect_lazily(address)?;
        let (outgoing, queued) = mpsc::unbounded_channel();
        let mut mount = MountClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX);
        // The node opens its side of the stream at once, before any message.
        let opened = tokio::time::timeout(OPEN_PATIENCE, mount.session(UnboundedReceiverStream::new(queued))).await;
        let mut incoming = opened.map_err(|_| "it does not answer")?.map_err(|e| innermost(&e))?.into_inner();
        self.bulk.set(bulk);
        self.line.begin(outgoing);
        client.drive(Input::Linked);
        tracing::info!("connected to {address}");
        let mut better = None;
        // The search runs beside the stream, so that messages do not wait for a node that does not answer.
        let mut look = tokio::task::JoinSet::new();
        let (asked, here, known) = (channel.clone(), address.to_owned(), self.known.clone());
        look.spawn(async move { find_better(asked, &here, &known).await });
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
                    Ok(None) | Err(_) => break,
                },
                Some(found) = look.join_next() => {
                    better = found.ok();
                    break;
                }
            }
        }
        self.line.end();
        client.drive(Input::Unlinked);
        tracing::info!("the connection to {address} ended");
        Ok(better)
    }
}
