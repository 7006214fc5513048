//! # The extended attributes of a delegated object
//!
//! Every write removes a file's capabilities, so a holder has to know that there are none. It also has to know the
//! names to add another one. The inode shows only their total length, and a delegation brings no more than that. So the
//! holder follows the names that it gives itself, and learns from a write of the nodes that the capabilities are gone.
//!
//! Invariant: this knowledge ends when the length changes. One operation adds or removes only one name, so no change of
//! the names leaves the length as it was.

use crate::meta::xattr::{self, CAPABILITY};
use crate::types::XattrName;
use bytes::Bytes;

/// The longest list of names that is kept.
const NAMES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) enum Xattrs {
    #[default]
    Unknown,
    NoCapability,
    /// All names, as the state lists them.
    Names(Bytes),
}

impl Xattrs {
    pub(super) fn of(names: Bytes) -> Xattrs {
        if names.len() <= NAMES_MAX { Xattrs::Names(names) } else { Xattrs::Unknown }
    }

    /// Notes that the nodes have written to the file.
    pub(super) fn were_written(&mut self) {
        if let Xattrs::Unknown = self {
            *self = Xattrs::NoCapability;
        }
    }

    pub(super) fn names(&self) -> Option<&Bytes> {
        if let Xattrs::Names(names) = self { Some(names) } else { None }
    }

    /// Whether the object is sure to have no attribute of this name.
    pub(super) fn lack(&self, name: &XattrName) -> bool {
        match self {
            Xattrs::Unknown => false,
            Xattrs::NoCapability => name.as_bytes() == CAPABILITY,
            Xattrs::Names(names) => !xattr::is_listed(names, name),
        }
    }
}
