//! Ids, names, times, attributes, callers, errors.

use crate::bad::{BadMessage, Why};
use crate::field::{Field, Message, at_most, enums, messages};
use crate::{SLICE_NODES_MAX, v1};
use baton_core::limits::GROUPS_MAX;
use baton_core::types::{
    Attr, ClusterId, Cookie, Cred, Errno, Files, GuestId, Ino, Kind, Name, NodeId, Services, SessionId, SliceId, Stamp,
    Version, XattrName,
};
use bytes::Bytes;

/// Converts ids. Zero is not a valid id.
macro_rules! ids {
    ($($id:ident),*) => {$(
        impl Field<u64> for $id {
            fn into_wire(self) -> u64 {
                self.0
            }
            fn from_wire(id: u64) -> Result<$id, BadMessage> {
                if id == 0 { Err(Why::Zero.at("")) } else { Ok($id(id)) }
            }
        }
        impl Field<Option<u64>> for Option<$id> {
            fn into_wire(self) -> Option<u64> {
                self.map(|id| id.0)
            }
            fn from_wire(id: Option<u64>) -> Result<Option<$id>, BadMessage> {
                id.map(Field::from_wire).transpose()
            }
        }
        impl Field<Vec<u64>> for Vec<$id> {
            fn into_wire(self) -> Vec<u64> {
                self.into_iter().map(|id| id.0).collect()
            }
            fn from_wire(ids: Vec<u64>) -> Result<Vec<$id>, BadMessage> {
                ids.into_iter().map(Field::from_wire).collect()
            }
        }
    )*};
}
ids!(NodeId, Ino, SessionId, ClusterId, GuestId);

/// Converts counters. Every value is valid.
macro_rules! counters {
    ($($name:ident),*) => {$(
        impl Field<u64> for $name {
            fn into_wire(self) -> u64 {
                self.0
            }
            fn from_wire(count: u64) -> Result<$name, BadMessage> {
                Ok($name(count))
            }
        }
    )*};
}
counters!(Version, Cookie);

macro_rules! names {
    ($($name:ident),*) => {$(
        impl Field<Bytes> for $name {
            fn into_wire(self) -> Bytes {
                Bytes::copy_from_slice(self.as_bytes())
            }
            fn from_wire(name: Bytes) -> Result<$name, BadMessage> {
                $name::new(&name).map_err(|bad| Why::Name(bad).at(""))
            }
        }
    )*};
}
names!(Name, XattrName, Files);

const MODE_MAX: u16 = 0o7777;

/// Permission bits: the only field with 16 bits.
impl Field<u32> for u16 {
    fn into_wire(self) -> u32 {
        self.into()
    }
    fn from_wire(mode: u32) -> Result<u16, BadMessage> {
        match u16::try_from(mode) {
            Ok(mode) if mode <= MODE_MAX => Ok(mode),
            _ => Err(Why::TooMuch { got: mode.into(), max: MODE_MAX.into() }.at("")),
        }
    }
}

impl Field<Option<u32>> for Option<u16> {
    fn into_wire(self) -> Option<u32> {
        self.map(Field::into_wire)
    }
    fn from_wire(mode: Option<u32>) -> Result<Option<u16>, BadMessage> {
        mode.map(Field::from_wire).transpose()
    }
}

impl Field<i32> for Errno {
    fn into_wire(self) -> i32 {
        self.code()
    }
    fn from_wire(code: i32) -> Result<Errno, BadMessage> {
        Errno::from_code(code).ok_or(Why::Unknown(code).at(""))
    }
}

enums! {
    Kind = v1::Kind { File, Directory, Symlink, Fifo, Socket, CharDevice, BlockDevice }
}

messages! {
    Stamp = v1::Stamp { secs, nanos } if whole_nanos;
    Cred = v1::Cred { uid, gid, groups };
    Services = v1::Services { files, foreground, background };
    Attr = v1::Attr {
        ino, kind, mode, nlink, uid, gid, rdev, size, allocated, atime, mtime, ctime, btime, version, content
    };
}

/// Returns the services that a message names, or all if it names none.
pub fn services(named: Option<v1::Services>) -> Services {
    named.and_then(|named| named.try_into().ok()).unwrap_or_default()
}

impl v1::NodeStatus {
    pub fn services(&self) -> Services {
        services(self.serves)
    }

    /// Whether the node keeps file data in the long run: it serves files, and is not being removed.
    pub fn keeps_files(&self) -> bool {
        !self.leaves && self.services().files
    }
}

impl From<SliceId> for v1::SliceId {
    fn from(id: SliceId) -> v1::SliceId {
        v1::SliceId { session: id.session.0, number: id.number }
    }
}

/// Accepts session 0, to which the slices merged by the cluster belong.
impl TryFrom<v1::SliceId> for SliceId {
    type Error = BadMessage;

    fn try_from(v1::SliceId { session, number }: v1::SliceId) -> Result<SliceId, BadMessage> {
        Ok(SliceId { session: SessionId(session), number })
    }
}

impl Message for SliceId {
    type Wire = v1::SliceId;
}

/// Checks that a mount may use the id: slices of the cluster are not a mount's.
pub(crate) fn is_a_sessions(id: &SliceId, field: &str) -> Result<(), BadMessage> {
    // Walks over all slices go on at the next number, so there must be one.
    if id.number == u64::MAX {
        return Err(Why::TooMuch { got: id.number, max: u64::MAX - 1 }.at(field.replace("session", "number")));
    }
    if id.session == SessionId::CLUSTER { Err(Why::Zero.at(field)) } else { Ok(()) }
}

fn whole_nanos(stamp: &Stamp) -> Result<(), BadMessage> {
    at_most(stamp.nanos as usize, 999_999_999, "nanos")
}

/// A caller's supplementary groups.
impl Field<Option<v1::Groups>> for Option<Vec<u32>> {
    fn into_wire(self) -> Option<v1::Groups> {
        self.map(|ids| v1::Groups { ids })
    }
    fn from_wire(groups: Option<v1::Groups>) -> Result<Self, BadMessage> {
        let ids = groups.map(|groups| groups.ids);
        at_most(ids.as_ref().map_or(0, Vec::len), GROUPS_MAX, "")?;
        Ok(ids)
    }
}

pub(crate) fn few_nodes(nodes: &[NodeId]) -> Result<(), BadMessage> {
    at_most(nodes.len(), SLICE_NODES_MAX, "nodes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_names_no_services_offers_all() {
        assert_eq!(services(None), Services::ALL);
        assert!(v1::NodeStatus::default().keeps_files());
        let computes = Services { files: false, ..Services::ALL };
        assert_eq!(services(Some(computes.into())), computes);
    }
}
