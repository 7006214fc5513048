//! Connects to a node.

use super::credentials::Credentials;
use super::socket::{is_socket, shortened};
use super::tls;
use super::transport::{Io, endpoint};
use super::watched::{Limits, Watched};
use hyper_util::rt::TokioIo;
use std::collections::VecDeque;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tonic::codegen::{BoxFuture, Service, StdError, http::Uri};
use tonic::transport::Channel;

/// The C library waits 5 s for each name server that is down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for which further attempts fail at once, after a failure that took longer than this.
const FAILURE_STANDS: Duration = Duration::from_millis(100);
/// The time after which another attempt to connect starts. TCP repeats its first packet only after a second.
const DIAL_AGAIN: Duration = Duration::from_millis(200);

/// The reason why there is no connection.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotConnected {
    #[error("{0}")]
    Unreachable(String),
    /// The two sides do not trust each other. The text says what to type.
    #[error("{0}")]
    Refused(String),
}

impl From<NotConnected> for String {
    fn from(why: NotConnected) -> String {
        why.to_string()
    }
}

impl From<tonic::transport::Error> for NotConnected {
    fn from(error: tonic::transport::Error) -> NotConnected {
        let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
        causes
            .find_map(|cause| cause.downcast_ref().cloned())
            .unwrap_or_else(|| NotConnected::Unreachable(innermost(&error)))
    }
}

/// Connects to `HOST:PORT` or to a socket.
pub async fn connect(address: &str, limits: Limits, me: &Credentials) -> Result<Channel, NotConnected> {
    let connector = Connector::new(address, limits, me);
    Ok(endpoint(address, limits)?.connect_with_connector(connector).await?)
}

/// Connects, and also returns a second channel that connects at its first use. Both stay with one node, even if the host
/// name stands for several.
pub async fn connect_twice(address: &str, limits: Limits, me: &Credentials) -> Result<[Channel; 2], NotConnected> {
    let (endpoint, reached) = (endpoint(address, limits)?, Arc::new(OnceLock::new()));
    let connector = || Connector { reached: Some(reached.clone()), ..Connector::new(address, limits, me) };
    let first = endpoint.connect_with_connector(connector()).await?;
    Ok([first, endpoint.connect_with_connector_lazy(connector())])
}

/// Connects at the first use, and again after a loss.
pub fn connect_lazily(address: &str, limits: Limits, me: &Credentials) -> Result<Channel, NotConnected> {
    let connector = Connector::new(address, limits, me);
    Ok(endpoint(address, limits)?.connect_with_connector_lazy(connector))
}

/// Connects for a person who waits: each request fails after `timeout`.
pub async fn connect_impatiently(address: &str, timeout: Duration, me: &Credentials) -> Result<Channel, NotConnected> {
    let limits = Limits { ping_after: timeout, patience: Duration::from_secs(5) };
    let connector = Connector::new(address, limits, me);
    Ok(endpoint(address, limits)?.timeout(timeout).connect_with_connector(connector).await?)
}

/// Returns the innermost cause of an error. The outer ones only say that something failed.
pub fn innermost(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}

#[derive(Clone)]
struct Connector {
    address: String,
    limits: Limits,
    me: Credentials,
    /// The time until which the last failure stands. A channel dials anew for each request in its queue, one after the other.
    fails_until: Arc<Mutex<Instant>>,
    /// The address of the first connection, if all later ones have to go there too.
    reached: Option<Arc<OnceLock<SocketAddr>>>,
}

impl Connector {
    fn new(address: &str, limits: Limits, me: &Credentials) -> Connector {
        let fails_until = Arc::new(Instant::now().into());
        Connector { address: address.into(), limits, me: me.clone(), fails_until, reached: None }
    }

    async fn connect(self) -> Result<TokioIo<Box<dyn Io>>, StdError> {
        let (mut fails_until, began) = (self.fails_until.lock().await, Instant::now());
        if began < *fails_until {
            return Err(silence().into());
        }
        let stream = if is_socket(&self.address) { self.to_socket().await } else { self.to_port().await };
        if stream.is_err() && began.elapsed() > FAILURE_STANDS {
            *fails_until = Instant::now() + FAILURE_STANDS;
        }
        stream.map(TokioIo::new)
    }

    async fn to_socket(&self) -> Result<Box<dyn Io>, StdError> {
        let (path, _folder) = shortened(self.address.as_ref())?;
        match UnixStream::connect(path).await {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                Err(self.refused("is only for the node's user and group. Use sudo, or join that group"))
            }
            stream => Ok(Box::new(stream?)),
        }
    }

    async fn addresses(&self) -> Result<VecDeque<SocketAddr>, StdError> {
        if let Some(reached) = self.reached.as_deref().and_then(OnceLock::get) {
            return Ok([*reached].into());
        }
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host(&self.address)).await;
        Ok(found.map_err(|_| "no name server answers")??.collect())
    }

    async fn to_port(&self) -> Result<Box<dyn Io>, StdError> {
        let addresses = self.addresses().await?;
        let stream = within(CONNECT_TIMEOUT, dial(addresses)).await??;
        if let Some(reached) = &self.reached {
            let _earlier = reached.set(stream.peer_addr()?);
        }
        let stream = Watched::new(stream, self.limits)?;
        if self.me.is_plaintext() {
            return Ok(Box::new(stream));
        }
        let Some(keys) = self.me.keys() else {
            return Err(self.refused(
                "needs a key, and this user has none. Get one with `baton invite NAME` on a node, or add --secret FILE \
                 (--plaintext if the nodes run with that)",
            ));
        };
        let shaken = within(self.limits.patience, tls::connect(stream, keys)).await?;
        Ok(Box::new(shaken.map_err(|error| self.explained(error))?))
    }

    fn explained(&self, error: io::Error) -> StdError {
        match (error.get_ref().and_then(|cause| cause.downcast_ref()), self.me.path()) {
            (Some(rustls::Error::InvalidCertificate(_)), Some(path)) => {
                self.me.reload();
                self.refused(&format!(
                    "is no node of the cluster that {} is for. Check the address, or name the right file with --secret or --key",
                    path.display()
                ))
            }
            (Some(rustls::Error::InvalidMessage(_)), _) => self
                .refused("does not speak TLS. If you have started a node there with --plaintext, add --plaintext here"),
            _ => error.into(),
        }
    }

    fn refused(&self, why: &str) -> StdError {
        NotConnected::Refused(format!("{} {why}", self.address)).into()
    }
}

/// Returns the first connection to one of a host's addresses. It tries them in turn, again and again, until all have
/// failed. Earlier attempts go on meanwhile.
async fn dial(mut addresses: VecDeque<SocketAddr>) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    while let Some(address) = addresses.pop_front() {
        addresses.push_back(address);
        attempts.spawn(async move { (address, TcpStream::connect(address).await) });
        if let Ok(Some(ended)) = tokio::time::timeout(DIAL_AGAIN, attempts.join_next()).await {
            let (address, outcome) = ended?;
            addresses.retain(|other| *other != address);
            if outcome.is_ok() || addresses.is_empty() {
                return outcome;
            }
        }
    }
    Err(io::Error::new(ErrorKind::NotFound, "its name has no address"))
}

async fn within<T>(patience: Duration, step: impl Future<Output = T>) -> io::Result<T> {
    tokio::time::timeout(patience, step).await.map_err(|_| silence())
}

fn silence() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "it does not answer")
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Io>>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().connect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpSocket;

    /// Returns a socket that refuses connections until it listens.
    fn port() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[test]
    fn a_lookup_may_take_longer_than_a_connection() {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("localhost:{}", listener.local_addr().unwrap().port());
        // The lookup has to wait for this thread.
        runtime.spawn_blocking(|| std::thread::sleep(CONNECT_TIMEOUT * 3 / 2));
        runtime.block_on(connect_impatiently(&address, LOOKUP_TIMEOUT, &Credentials::plaintext())).unwrap();
    }

    #[tokio::test]
    async fn a_second_connection_goes_where_the_first_one_went_whatever_the_name_means_by_then() {
        let [(first, earlier), (_closed, later)] = [port(), port()];
        let (_listener, reached) = (first.listen(2).unwrap(), Arc::new(OnceLock::new()));
        let limits = Limits { ping_after: CONNECT_TIMEOUT, patience: CONNECT_TIMEOUT };
        for name in [earlier, later] {
            let connector = Connector::new(&name.to_string(), limits, &Credentials::plaintext());
            assert!(Connector { reached: Some(reached.clone()), ..connector }.connect().await.is_ok(), "{name}");
        }
    }

    #[tokio::test]
    async fn a_host_is_reached_at_its_only_address_that_answers() {
        let [(_closed, refuses), (full, is_silent), (open, answers)] = [port(), port(), port()];
        let _listeners = [full.listen(0).unwrap(), open.listen(1).unwrap()];
        // The kernel drops first packets while the queue is full.
        let _queued = TcpStream::connect(is_silent).await.unwrap();
        let stream = dial([refuses, is_silent, answers].into()).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), answers);
        assert_eq!(dial([refuses].into()).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
}
