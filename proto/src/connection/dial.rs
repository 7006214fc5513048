//! Connects to a node.

use super::credentials::Credentials;
use super::socket::{is_socket, shortened};
use super::tls;
use super::transport::{Io, endpoint};
use super::watched::{Limits, Watched};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::UnixStream;
use tonic::codegen::{BoxFuture, Service, StdError, http::Uri};
use tonic::transport::Channel;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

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
    let connector = Connector { address: address.into(), limits, me: me.clone() };
    Ok(endpoint(address, limits)?.connect_with_connector(connector).await?)
}

/// Connects at the first use, and again after a loss.
pub fn connect_lazily(address: &str, limits: Limits, me: &Credentials) -> Result<Channel, NotConnected> {
    let connector = Connector { address: address.into(), limits, me: me.clone() };
    Ok(endpoint(address, limits)?.connect_with_connector_lazy(connector))
}

/// Connects for a person who waits: each request fails after `timeout`.
pub async fn connect_impatiently(address: &str, timeout: Duration, me: &Credentials) -> Result<Channel, NotConnected> {
    let limits = Limits { ping_after: timeout, patience: Duration::from_secs(5) };
    let connector = Connector { address: address.into(), limits, me: me.clone() };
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
}

impl Connector {
    async fn to_socket(&self) -> Result<Box<dyn Io>, StdError> {
        let (path, _folder) = shortened(self.address.as_ref())?;
        match UnixStream::connect(path).await {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                Err(self.refused("is only for the node's user and group. Use sudo, or join that group"))
            }
            stream => Ok(Box::new(stream?)),
        }
    }

    async fn to_port(&self, to: Uri) -> Result<Box<dyn Io>, StdError> {
        let mut tcp = HttpConnector::new();
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let stream = within(CONNECT_TIMEOUT, tcp.call(to)).await??;
        let stream = Watched::new(stream.into_inner(), self.limits)?;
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

async fn within<T>(patience: Duration, step: impl Future<Output = T>) -> io::Result<T> {
    tokio::time::timeout(patience, step).await.map_err(|_| io::Error::new(ErrorKind::TimedOut, "it does not answer"))
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Io>>;
    type Error = StdError;
    type Future = BoxFuture<Self::Response, StdError>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let stream = if is_socket(&this.address) { this.to_socket().await } else { this.to_port(to).await };
            stream.map(TokioIo::new)
        })
    }
}
