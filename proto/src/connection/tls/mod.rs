//! # Mutual TLS 1.3
//!
//! ```text
//!   `keyring` --settings--> `handshake` --traffic keys--> `records` with a `cipher` each way <--bytes--> `stream`
//! ```
//! rustls runs the handshake and derives every key. It hands the keys over as it does for the kernel's TLS, and ring
//! encrypts the records in this module's buffers. So a sender copies a byte once, and a receiver of bulk data not at all
//! (docs/decisions, the records of TLS). The tests run this module against rustls's own stream.

mod cipher;
mod handshake;
mod keyring;
mod records;
mod stream;

pub(super) use handshake::{accept, connect};
pub(super) use keyring::Keyring;

#[cfg(test)]
mod tests;
