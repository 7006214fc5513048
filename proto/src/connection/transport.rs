//! The settings of HTTP/2, on both sides.

use super::socket::is_socket;
use super::watched::{FRAME, Limits};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Endpoint, Error, Server};

/// The flow-control window of a connection and of a stream, in bytes.
const WINDOW: u32 = 8 << 20;
/// Disables the transport's own timeout, which counts from the moment at which the ping was sent.
const NEVER: Duration = Duration::from_secs(86_400 * 365);

pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

pub(super) fn endpoint(address: &str, limits: Limits) -> Result<Endpoint, Error> {
    // A socket is no slow link, so a late answer to a ping means a frozen node.
    let (host, timeout) = if is_socket(address) { ("localhost", limits.patience) } else { (address, NEVER) };
    Ok(Endpoint::from_shared(format!("http://{host}"))?
        .http2_keep_alive_interval(limits.ping_after)
        .keep_alive_timeout(timeout)
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME)
        .initial_connection_window_size(WINDOW)
        .initial_stream_window_size(WINDOW))
}

/// Returns a server for connections from [`incoming`](super::incoming).
pub fn server(limits: Limits) -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(limits.ping_after))
        .http2_keepalive_timeout(Some(NEVER))
        .max_frame_size(FRAME)
        .initial_connection_window_size(WINDOW)
        .initial_stream_window_size(WINDOW)
}
