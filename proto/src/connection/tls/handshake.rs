//! Runs the handshake of rustls over a socket. It reads no byte beyond the handshake's last record.

use super::cipher::{HEADER, body_len};
use super::keyring::Keyring;
use super::records::Records;
use super::stream::{Stream, invalid};
use crate::connection::transport::Io;
use crate::keys::public_key_in;
use baton_core::types::PublicKey;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeTlsData, UnbufferedConnectionCommon, UnbufferedStatus};
use rustls::{Error, ServerConfig};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The most bytes of one side's handshake. With raw keys it has less than 2 KiB.
const HANDSHAKE_MAX: usize = 16 << 10;
/// The most records of one side. rustls may look through all of them again for each new one.
const RECORDS_MAX: usize = 32;

pub(crate) async fn connect<S: Io>(mut socket: S, keys: Arc<Keyring>) -> io::Result<Stream<S, ClientConnectionData>> {
    let (config, name) = keys.connector();
    let mut tls = UnbufferedClientConnection::new(config, name).map_err(invalid)?;
    run(&mut socket, &mut tls, Tls::<ClientConnectionData>::process_tls_records).await?;
    Ok(Stream::new(socket, tls.dangerous_into_kernel_connection().and_then(Records::new).map_err(invalid)?))
}

/// Returns the key that the client has proven to hold, and the connection.
pub(crate) async fn accept<S: Io>(
    mut socket: S,
    config: Arc<ServerConfig>,
) -> io::Result<(PublicKey, Stream<S, ServerConnectionData>)> {
    let mut tls = UnbufferedServerConnection::new(config).map_err(invalid)?;
    run(&mut socket, &mut tls, Tls::<ServerConnectionData>::process_tls_records).await?;
    let key = tls.peer_certificates().and_then(|keys| public_key_in(keys.first()?));
    let records = tls.dangerous_into_kernel_connection().and_then(Records::new).map_err(invalid)?;
    Ok((key.ok_or(io::ErrorKind::InvalidData)?, Stream::new(socket, records)))
}

type Tls<Side> = UnbufferedConnectionCommon<Side>;
type Process<Side> = for<'c, 'i> fn(&'c mut Tls<Side>, &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Side>;

async fn run<Side>(socket: &mut impl Io, tls: &mut Tls<Side>, process: Process<Side>) -> io::Result<()> {
    let (mut incoming, mut read) = (Vec::new(), 0);
    // rustls sees a header before its body is awaited, so another protocol is refused at once.
    let mut body = None;
    for _ in 0..2 * RECORDS_MAX {
        let mut outgoing = Vec::new();
        let outcome = step(tls, process, &mut incoming, &mut outgoing);
        // After a failure, this is the alert.
        let sent = socket.write_all(&outgoing).await;
        outcome.and(sent)?;
        if !tls.is_handshaking() {
            return Ok(());
        }
        let mut part = vec![0; body.unwrap_or(HEADER)];
        read += part.len();
        if read > HANDSHAKE_MAX {
            break;
        }
        socket.read_exact(&mut part).await?;
        body = if body.is_none() { body_len(&part) } else { None };
        incoming.extend(part);
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "the handshake is too long"))
}

/// Lets rustls work until it needs more bytes, or is done.
fn step<Side>(
    tls: &mut Tls<Side>,
    process: Process<Side>,
    incoming: &mut Vec<u8>,
    outgoing: &mut Vec<u8>,
) -> io::Result<()> {
    let error = loop {
        let UnbufferedStatus { discard, state } = process(tls, incoming);
        let mut waits = false;
        match state {
            Ok(ConnectionState::EncodeTlsData(data)) => encode(data, outgoing)?,
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_)) => waits = true,
            Ok(_) => break Error::HandshakeNotComplete,
            Err(error) => break error,
        }
        incoming.drain(..discard);
        if waits {
            return Ok(());
        }
    };
    while tls.wants_write()
        && let Ok(ConnectionState::EncodeTlsData(alert)) = process(tls, incoming).state
    {
        encode(alert, outgoing)?;
    }
    Err(invalid(error))
}

fn encode<Side>(mut data: EncodeTlsData<'_, Side>, outgoing: &mut Vec<u8>) -> io::Result<()> {
    let mut record = [0; HANDSHAKE_MAX];
    let len = data.encode(&mut record).map_err(io::Error::other)?;
    outgoing.extend(&record[..len]);
    Ok(())
}
