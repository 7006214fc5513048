//! Accepts connections, and finds out who is there.
//!
//! Each handshake has a task of its own, so a silent stranger holds up nobody. If too many are under way, the oldest one
//! is given up: an honest client is done after one round trip.

use super::credentials::Credentials;
use super::tls;
use super::transport::Io;
use super::watched::{Limits, Watched};
use baton_core::types::PublicKey;
use rustls::ServerConfig;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The pause after a failed `accept`, which most often means that the process has too many files open.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// Everything that is certain about the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The connection is not encrypted.
    None,
    Key(PublicKey),
    User {
        uid: u32,
        gid: u32,
    },
}

/// A new connection.
pub struct Arrival {
    pub proof: Proof,
    pub(super) stream: Box<dyn Io>,
}

/// The origin of a connection, and the outcome of its handshake.
type Attempt = (String, io::Result<Arrival>);

/// Accepts connections until the returned stream is dropped.
pub fn incoming(
    port: Option<TcpListener>,
    socket: Option<UnixListener>,
    limits: Limits,
    me: &Credentials,
) -> ReceiverStream<Attempt> {
    let (tell, told) = channel(1);
    if let Some(port) = port {
        tokio::spawn(at_port(port, limits, me.keys().map(|keys| keys.acceptor()), tell.clone()));
    }
    if let Some(socket) = socket {
        tokio::spawn(at_socket(socket, tell));
    }
    ReceiverStream::new(told)
}

/// Returns the next connection, or `None` if nobody takes connections any more.
async fn next<T, F: Future<Output = io::Result<T>>>(accept: impl Fn() -> F, tell: &Sender<Attempt>) -> Option<T> {
    loop {
        let accepted = tokio::select! {
            accepted = accept() => accepted,
            () = tell.closed() => return None,
        };
        match accepted {
            Ok(accepted) => return Some(accepted),
            Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
        }
    }
}

async fn at_socket(socket: UnixListener, tell: Sender<Attempt>) {
    while let Some((stream, _)) = next(|| socket.accept(), &tell).await {
        let proof = stream.peer_cred().map(|user| Proof::User { uid: user.uid(), gid: user.gid() });
        let _stopped =
            tell.send(("the socket".into(), proof.map(|proof| Arrival { proof, stream: Box::new(stream) }))).await;
    }
}

async fn at_port(port: TcpListener, limits: Limits, tls: Option<Arc<ServerConfig>>, tell: Sender<Attempt>) {
    let mut under_way = VecDeque::<JoinHandle<()>>::new();
    while let Some((stream, from)) = next(|| port.accept(), &tell).await {
        under_way.retain(|handshake| !handshake.is_finished());
        if under_way.len() >= HANDSHAKES_MAX
            && let Some(oldest) = under_way.pop_front()
        {
            oldest.abort();
        }
        let (tls, tell) = (tls.clone(), tell.clone());
        under_way.push_back(tokio::spawn(async move {
            if let Ok(outcome) = tokio::time::timeout(HANDSHAKE_WITHIN, handshake(stream, limits, tls)).await {
                let _stopped = tell.send((from.ip().to_string(), outcome)).await;
            }
        }));
    }
}

async fn handshake(mut stream: TcpStream, limits: Limits, tls: Option<Arc<ServerConfig>>) -> io::Result<Arrival> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if first != [TLS_HANDSHAKE] {
        return Ok(Arrival { proof: Proof::None, stream: Box::new(Watched::new(stream, limits)?) });
    }
    let Some(tls) = tls else {
        // The greeting is read first. Otherwise the kernel would reset the connection, and the answer could get lost.
        let _greeting = stream.read(&mut [0; 4096]).await?;
        stream.write_all(b"this node runs with --plaintext\n").await?;
        return Err(io::Error::new(io::ErrorKind::InvalidData, "this node runs with --plaintext"));
    };
    let (key, stream) = tls::accept(Watched::new(stream, limits)?, tls).await?;
    Ok(Arrival { proof: Proof::Key(key), stream: Box::new(stream) })
}
