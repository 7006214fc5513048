//! # Keys: the proof of who somebody is
//!
//! ```text
//!   secret --HKDF--> the cluster's key        nodes and operators hold it; nothing is negotiated, stored or renewed
//!   invitation = the cluster's public key + a ticket
//!   key file   = a guest's own key + the cluster's public keys
//! ```
//! A key only says who somebody is. The rights of a key are a row in the replicated state. No key has a date, so no
//! clock can keep a node from starting.
//!
//! While the secret is being changed, its file has two lines. Two sides then use the newest secret that both have.

mod file;
mod guest;
mod pair;
mod secret;
mod text;

pub use file::KeyError;
pub use guest::{GuestKey, Invitation, ticket_hash};
pub(crate) use pair::{Pair, public_key_in};
pub use secret::Secret;
pub use text::fingerprint;
