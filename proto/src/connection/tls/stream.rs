//! An encrypted connection: the buffers between [`Records`] and a socket.
//!
//! A write ends only when the socket has taken its records. If only the flush waited, HTTP/2 would put one frame of data
//! after the other in front of its ping, and read nothing meanwhile. So a pending write has to be repeated with the same
//! bytes at its beginning, as with OpenSSL.
//!
//! Invariants:
//! * a reader gets only bytes of authentic records;
//! * a connection that ends without the other side's word is an error;
//! * at most [`TLS_BUFFER`] bytes of data wait for the socket.

use super::cipher::RECORD_MAX;
use super::records::{Opened, Records};
use crate::connection::transport::Io;
use crate::connection::watched::TLS_BUFFER;
use rustls::Error;
use rustls::crypto::cipher::OutboundChunks;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The room beyond one record in the spare buffer. A frame of HTTP/2 ends with a long record and a short one.
const SPARE: usize = 1024;

pub(crate) struct Stream<S, Side> {
    socket: S,
    pub(super) records: Records<Side>,
    /// The beginning of a record whose end has not come yet.
    partial: Vec<u8>,
    /// The buffer for a reader that has no room for a whole record, and the part of it that is unread.
    spare: Vec<u8>,
    unread: Range<usize>,
    /// Records, and the number of their bytes that the socket has taken.
    pub(super) outgoing: Vec<u8>,
    written: usize,
    /// The number of bytes of a pending write that are in these records.
    sealed: usize,
    has_sent_end: bool,
}

pub(super) fn invalid(error: Error) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

impl<S: Io, Side> Stream<S, Side> {
    pub(super) fn new(socket: S, records: Records<Side>) -> Self {
        let (partial, spare, outgoing) = (Vec::new(), vec![0; RECORD_MAX + SPARE], Vec::new());
        Stream { socket, records, partial, spare, unread: 0..0, outgoing, written: 0, sealed: 0, has_sent_end: false }
    }

    /// Reads records into a buffer with room for a whole one, and leaves only their data there.
    fn poll_records(&mut self, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let start = into.filled().len();
        while into.filled().len() == start {
            if let Some(end) = &self.records.end {
                return Poll::Ready(end.clone().map_err(invalid));
            }
            into.put_slice(&self.partial);
            let outcome = Pin::new(&mut self.socket).poll_read(context, into);
            let bytes = &mut into.filled_mut()[start..];
            if bytes.len() == self.partial.len() {
                into.set_filled(start);
                ready!(outcome)?;
                return Poll::Ready(Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection was cut")));
            }
            let Opened { data, used } = self.records.open(bytes);
            bytes[used..].clone_into(&mut self.partial);
            into.set_filled(start + data);
        }
        Poll::Ready(Ok(()))
    }

    /// Writes all waiting records.
    fn poll_sent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.outgoing.len() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.outgoing[self.written..]))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        self.outgoing.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    fn may_send(&self) -> bool {
        !self.has_sent_end && !matches!(self.records.end, Some(Err(_)))
    }

    fn poll_send(&mut self, context: &mut Context<'_>, data: &[&[u8]]) -> Poll<io::Result<usize>> {
        if !self.may_send() {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if self.sealed == 0 {
            let (data, _later) = OutboundChunks::new(data).split_at(TLS_BUFFER);
            let len = data.len();
            self.records.send(data, &mut self.outgoing).map_err(invalid)?;
            self.sealed = len;
        } else if OutboundChunks::new(data).len() < self.sealed {
            return Poll::Ready(Err(io::Error::new(ErrorKind::InvalidInput, "a pending write was not repeated")));
        }
        ready!(self.poll_sent(context))?;
        Poll::Ready(Ok(std::mem::take(&mut self.sealed)))
    }
}

impl<S: Io, Side: Unpin> AsyncRead for Stream<S, Side> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            if into.remaining() >= RECORD_MAX {
                return self.poll_records(context, into);
            }
            let mut spare = std::mem::take(&mut self.spare);
            let mut data = ReadBuf::new(&mut spare);
            let outcome = self.poll_records(context, &mut data);
            (self.unread, self.spare) = (0..data.filled().len(), spare);
            ready!(outcome)?;
        }
        let len = self.unread.len().min(into.remaining());
        into.put_slice(&self.spare[self.unread.start..][..len]);
        self.unread.start += len;
        Poll::Ready(Ok(()))
    }
}

impl<S: Io, Side: Unpin> AsyncWrite for Stream<S, Side> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send(context, &[data])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(context, &Vec::from_iter(data.iter().map(|part| &**part)))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_sent(context))?;
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.may_send() {
            self.has_sent_end = true;
            let Stream { records, outgoing, .. } = &mut *self;
            records.send_end(outgoing);
        }
        ready!(self.poll_sent(context))?;
        match ready!(Pin::new(&mut self.socket).poll_shutdown(context)) {
            // The other side has closed first.
            Err(error) if error.kind() == ErrorKind::NotConnected => Poll::Ready(Ok(())),
            outcome => Poll::Ready(outcome),
        }
    }
}
