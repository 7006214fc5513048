//! # Connections, and the proof of who is at their other end
//!
//! ```text
//!   HOST:PORT        gRPC over `tls` over `watched` TCP      both sides prove that they hold a key
//!   /path/x.sock     gRPC over a unix `socket`               the kernel names the user
//! ```
//! [`Credentials`] make connections, and [`incoming`] accepts them. Neither side ever falls back from TLS to plain
//! text. This module only finds out who is there ([`Proof`]); the node decides what they may do.

mod accept;
mod accepted;
mod credentials;
mod dial;
mod socket;
mod tls;
mod transport;
mod watched;

pub use accept::{Arrival, Proof, incoming};
pub use accepted::Accepted;
pub use credentials::Credentials;
pub use dial::{NotConnected, connect, connect_impatiently, connect_lazily, connect_twice, innermost};
pub use socket::{bind_socket, is_socket, socket_answers};
pub use transport::server;
pub use watched::Limits;
