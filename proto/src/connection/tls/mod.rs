//! # Mutual TLS 1.3
//!
//! ```text
//!   `keyring` --settings--> `handshake` --traffic keys--> `records` with a `cipher` each way <--bytes--> `stream`
//! ```
//! rustls runs the handshake and derives every key. It hands the keys over as it does for the kernel's TLS, and AWS-LC
//! encrypts the records. Bulk data is encrypted straight from the sender's buffer, and decrypted in the receiver's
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
