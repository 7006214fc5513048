//! A node's configuration, from the command line or a file. Impossible values are refused.

mod address;
mod error;
mod file;
mod node;
pub mod own_address;
mod share;
pub mod topology;

pub(crate) use address::is_unspecified;
pub use address::{check_address, is_loopback};
pub use error::ConfigError;
pub use file::{ConfigFile, Unplanned};
pub use node::{AWAY_AFTER, NodeConfig, away_after, check_listed};
pub use share::Share;
