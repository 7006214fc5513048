//! # Connections that are given up only when nothing moves on them
//!
//! A machine that freezes or is cut off does not announce it, and programs wait until somebody notices. So a side that
//! has heard nothing for a while sends a ping. But on a slow link, the ping waits for all data written before it. If a
//! late answer to the ping ended the connection, the transfer would start again from the first byte, forever. So the
//! timeout counts from the last progress, which the kernel knows: the number of written bytes that the other side has
//! acknowledged.
//!
//! ```text
//!   heard --ping_after--> ping written --(acknowledged bit by bit)--> the other side has it --patience--> lost
//! ```
//! Both sides do this, each with its own limits. This module does not limit how long a request may take on a working
//! connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// The largest frame of HTTP/2. Each frame costs a system call on both sides, and the default is 16 KiB.
pub(super) const FRAME: u32 = 256 << 10;
/// The most bytes that TLS encrypts before it writes them: one frame with its header.
pub(super) const TLS_BUFFER: usize = FRAME as usize + 1024;
/// The most bytes that can precede a ping if the socket was full when the ping was due: the frame of HTTP/2 that waits
/// in the buffer of TLS, and one that overtakes the ping.
const BEFORE_PING: u64 = FRAME as u64 + TLS_BUFFER as u64 + 1024;

/// The time limits after which a connection counts as lost.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// After this time without a sign of life from the other side, a ping is sent.
    pub ping_after: Duration,
    /// The time in which the other side must answer after it received the ping.
    pub patience: Duration,
}

/// A connection that fails when the other side is lost. One task has to do both its reads and its writes.
pub(super) struct Watched {
    stream: TcpStream,
    /// The socket's number in the kernel's tables.
    socket: u64,
    limits: Limits,
    /// The time of the next check.
    look: Pin<Box<Sleep>>,
    heard: Instant,
    written: u64,
    /// The socket accepted no data at the last attempt.
    is_full: bool,
    /// Nobody has tried to read since the socket was full. HTTP/2 reads nothing while it cannot write its ping.
    is_unread: bool,
    silence: Option<Silence>,
}

/// The state after a ping without an answer.
struct Silence {
    /// The position of the end of the ping in the written bytes.
    ping: u64,
    acknowledged: Option<u64>,
    /// The last time at which the other side acknowledged the ping or data before it.
    since: Instant,
}

impl Watched {
    pub(super) fn new(stream: TcpStream, limits: Limits) -> io::Result<Watched> {
        stream.set_nodelay(true)?;
        stop_pacing_if_local(&stream);
        let socket = rustix::fs::fstat(&stream)?.st_ino;
        let look = Box::pin(sleep(limits.ping_after));
        Ok(Watched {
            stream,
            socket,
            limits,
            look,
            heard: Instant::now(),
            written: 0,
            is_full: false,
            is_unread: false,
            silence: None,
        })
    }

    /// Returns the time of the next check, or nothing if the connection is lost.
    fn judge(&mut self, now: Instant) -> Option<Instant> {
        let ping_due = self.heard + self.limits.ping_after;
        if now < ping_due {
            return Some(ping_due);
        }
        let Some(silence) = &mut self.silence else {
            // Nearly every ping is answered at once, and a look at the kernel's tables takes milliseconds.
            let ping = self.written + if self.is_full { BEFORE_PING } else { 0 };
            self.silence = Some(Silence { ping, acknowledged: None, since: now });
            return Some(now + self.limits.patience / 8);
        };
        // Acknowledgements of data after the ping prove nothing: the kernel accepts data even if its process is
        // stopped. So the tables are left alone once the ping has arrived.
        if silence.acknowledged != Some(silence.ping) {
            let acknowledged = silence.ping.min(self.written.saturating_sub(unacknowledged(self.socket)));
            match silence.acknowledged.replace(acknowledged) {
                // A first look that comes late, in a starved process, says nothing about the time before it.
                None => silence.since = now - self.limits.patience / 8,
                Some(before) if before < acknowledged => silence.since = now,
                Some(_) => {}
            }
        }
        let lost = silence.since + self.limits.patience;
        (now < lost).then(|| lost.min(now + self.limits.patience / 8))
    }

    fn poll_lost<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            ready!(self.look.as_mut().poll(context));
            match self.judge(Instant::now()) {
                Some(next) => self.look.as_mut().reset(next),
                None => {
                    let why = "the other side does not answer, and takes nothing more";
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
                }
            }
        }
    }

    fn wrote(&mut self, outcome: Poll<io::Result<usize>>, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.is_full = outcome.is_pending();
        if self.is_full {
            self.is_unread = true;
            return self.poll_lost(context);
        }
        if self.is_unread {
            // The other side has taken data, and the ping may not be written yet.
            self.silence = None;
        }
        if let Poll::Ready(Ok(bytes)) = &outcome {
            self.written += *bytes as u64;
        }
        outcome
    }
}

impl AsyncRead for Watched {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.is_unread = false;
        let before = into.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, into);
        if read.is_pending() {
            return self.poll_lost(context);
        }
        if into.filled().len() > before {
            self.heard = Instant::now();
            self.silence = None;
        }
        read
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.wrote(written, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, bytes);
        self.wrote(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Gives a connection within this machine the simplest congestion control, which every kernel has. There is no link to
/// protect, and BBR would set a timer for each packet.
fn stop_pacing_if_local(stream: &TcpStream) {
    if let (Ok(here), Ok(there)) = (stream.local_addr(), stream.peer_addr())
        && (here.ip() == there.ip() || there.ip().to_canonical().is_loopback())
    {
        let _stays_slower = rustix::net::sockopt::set_tcp_congestion(stream, "reno");
    }
}

/// Returns the number of bytes written to a socket that the other side has not acknowledged, or 0 if the kernel's
/// tables cannot be read.
///
/// The tables are only read while a ping waits for its answer. The system call that reports on a single socket would
/// need unsafe code.
fn unacknowledged(socket: u64) -> u64 {
    let tables =
        ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().filter_map(|t| std::fs::read_to_string(t).ok());
    tables.filter_map(|table| unacknowledged_in(&table, socket)).next().unwrap_or(0)
}

fn unacknowledged_in(table: &str, socket: u64) -> Option<u64> {
    const QUEUES: usize = 4;
    const INODE: usize = 9;
    table.lines().skip(1).find_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let (to_send, _to_read) = fields.nth(QUEUES)?.split_once(':')?;
        let inode: u64 = fields.nth(INODE - QUEUES - 1)?.parse().ok()?;
        (inode == socket).then(|| u64::from_str_radix(to_send, 16).ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpSocket;

    const LIMITS: Limits = Limits { ping_after: Duration::from_millis(100), patience: Duration::from_millis(400) };

    /// The far side has a small receive buffer, so unsent data waits on the near side, as on a slow link.
    async fn pair_from(near: TcpSocket) -> (Watched, TcpStream) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let (near, far) = tokio::join!(near.connect(listener.local_addr().unwrap()), listener.accept());
        (Watched::new(near.unwrap(), LIMITS).unwrap(), far.unwrap().0)
    }

    async fn pair() -> (Watched, TcpStream) {
        pair_from(TcpSocket::new_v4().unwrap()).await
    }

    /// Writes a few bytes again and again, and returns how long the connection lasted.
    async fn lived(near: Watched) -> Duration {
        let began = Instant::now();
        let (mut reads, mut writes) = tokio::io::split(near);
        let writing = tokio::spawn(async move {
            while writes.write_all(&[7; 20]).await.is_ok() {
                sleep(Duration::from_millis(50)).await;
            }
        });
        let lost = reads.read_u8().await.unwrap_err();
        writing.abort();
        assert_eq!(lost.kind(), io::ErrorKind::TimedOut, "{lost}");
        began.elapsed()
    }

    #[test]
    fn a_socket_is_found_in_the_kernels_table() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
                     0: 0100007F:1CE8 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 911 1 0 100\n   \
                     1: 0100007F:1CE8 0100007F:A001 01 0001F000:00000007 01:00000014 00000000     0        0 4711 2 0 20 4\n";
        assert_eq!(unacknowledged_in(table, 4711), Some(0x1f000));
        assert_eq!(unacknowledged_in(table, 911), Some(0));
        assert_eq!(unacknowledged_in(table, 1), None);
    }

    #[tokio::test]
    async fn a_connection_within_the_machine_is_not_paced() {
        assert_eq!(rustix::net::sockopt::tcp_congestion(&pair().await.0.stream).unwrap(), "reno");
    }

    #[tokio::test]
    async fn a_stall_of_this_process_before_its_first_look_does_not_count() {
        let (mut near, _far) = pair().await;
        let late = near.judge(near.heard + LIMITS.ping_after).unwrap() + LIMITS.patience;
        assert!(near.judge(late).is_some());
        assert_eq!(near.judge(late + LIMITS.patience), None);
    }

    /// The far side's kernel accepts the data, as it does for a stopped process.
    #[tokio::test]
    async fn a_silent_side_is_lost_even_if_its_kernel_accepts_data() {
        let (near, _far) = pair().await;
        let lived = lived(near).await;
        assert!(lived >= LIMITS.ping_after + LIMITS.patience && lived < Duration::from_secs(3), "{lived:?}");
    }

    #[tokio::test]
    async fn a_side_that_accepts_no_data_is_lost() {
        let ((near, _far), data) = (pair().await, vec![7; 64 << 20]);
        let (mut reads, mut writes) = tokio::io::split(near);
        let both = async { tokio::join!(reads.read_u8(), writes.write_all(&data)) };
        let (read, _) = tokio::time::timeout(Duration::from_secs(10), both).await.expect("the read ends");
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_side_that_accepts_no_data_is_lost_although_nobody_reads() {
        let (mut near, _far) = pair().await;
        let written = tokio::time::timeout(Duration::from_secs(10), near.write_all(&vec![7; 64 << 20])).await;
        assert_eq!(written.expect("the write ends").unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    /// Takes this many bytes slowly, and answers only then.
    async fn answer_slowly(far: &mut TcpStream, bytes: usize) {
        let (mut got, mut some, began) = (0, vec![0; 32 << 10], Instant::now());
        while got < bytes {
            sleep(Duration::from_millis(16)).await;
            got += far.read(&mut some).await.unwrap();
        }
        assert!(began.elapsed() > 2 * (LIMITS.ping_after + LIMITS.patience), "{:?}", began.elapsed());
        far.write_u8(1).await.unwrap();
    }

    /// Nearly all data is written before the ping.
    #[tokio::test]
    async fn a_slow_link_does_not_count_as_lost() {
        let ((near, mut far), data) = (pair().await, vec![7; 3 << 20]);
        let (mut reads, mut writes) = tokio::io::split(near);
        let asks = async { assert_eq!(tokio::try_join!(reads.read_u8(), writes.write_all(&data)).unwrap().0, 1) };
        tokio::join!(asks, answer_slowly(&mut far, data.len()));
    }

    #[tokio::test]
    async fn a_slow_link_does_not_count_as_lost_while_the_ping_cannot_be_written() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_send_buffer_size(32 << 10).unwrap();
        let ((mut near, mut far), data) = (pair_from(socket).await, vec![7; 3 << 20]);
        tokio::join!(async { near.write_all(&data).await.unwrap() }, answer_slowly(&mut far, data.len()));
    }
}
