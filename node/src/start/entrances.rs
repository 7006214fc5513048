use baton_proto::connection::Credentials;
use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;

/// The places at which a node takes connections, and the credentials with which it takes and makes them.
pub struct Entrances {
    pub port: Option<TcpListener>,
    pub socket: Option<UnixListener>,
    pub credentials: Credentials,
}

impl Entrances {
    /// Hands the listeners to the runtime on which this is called.
    pub(super) fn open(self) -> io::Result<(Option<tokio::net::TcpListener>, Option<tokio::net::UnixListener>)> {
        let port = self.port.map(|port| port.set_nonblocking(true).and_then(|()| port.try_into()));
        let socket = self.socket.map(|socket| socket.set_nonblocking(true).and_then(|()| socket.try_into()));
        Ok((port.transpose()?, socket.transpose()?))
    }
}
