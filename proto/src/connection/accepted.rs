//! A connection that a node has taken, and can end at any moment.

use super::accept::Arrival;
use super::transport::Io;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A connection whose requests all carry a `C` that names the caller.
pub struct Accepted<C> {
    stream: Box<dyn Io>,
    caller: C,
    /// The end of the connection, or `None` after that end.
    end: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<C> Accepted<C> {
    /// Takes a connection. No byte passes in either direction after `end` has finished.
    pub fn new(arrival: Arrival, caller: C, end: impl Future<Output = ()> + Send + 'static) -> Accepted<C> {
        Accepted { stream: arrival.stream, caller, end: Some(Box::pin(end)) }
    }

    fn stream(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut Box<dyn Io>>> {
        self.end.take_if(|end| end.as_mut().poll(context).is_ready());
        if self.end.is_some() { Ok(Pin::new(&mut self.stream)) } else { Err(io::ErrorKind::ConnectionAborted.into()) }
    }
}

impl<C: Unpin> AsyncRead for Accepted<C> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_read(context, into)
    }
}

impl<C: Unpin> AsyncWrite for Accepted<C> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream(context)?.poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream(context)?.poll_shutdown(context)
    }
}

impl<C: Clone + Send + Sync + 'static> Connected for Accepted<C> {
    type ConnectInfo = C;

    fn connect_info(&self) -> C {
        self.caller.clone()
    }
}
