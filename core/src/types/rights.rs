//! The sender of a request, and the limits that hold for it.

use super::{Cred, GuestId, Ino, Owner};
use serde::{Deserialize, Serialize};

/// The sender of a request, as its connection proves. No message can change this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Principal {
    /// A holder of the cluster's secret, or root on a node's machine. Nodes are operators too.
    #[default]
    Operator,
    /// An invited machine.
    Guest(GuestId),
    /// An ordinary user at a node's unix socket.
    User { uid: u32, gid: u32 },
}

/// The rights of a principal that is no operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Record", into = "Record")]
pub struct Rights {
    pub read_only: bool,
    /// The folder outside of which nothing can be used.
    pub root: Ino,
    pub squash: Squash,
    /// The end of these rights, in seconds since 1970.
    pub until: Option<i64>,
    /// The most sessions at once, in the whole cluster.
    pub sessions: u32,
    /// The most requests under way at one node, apart from the sessions' own streams. Each has one slice at most.
    pub requests: u32,
    /// The quota of bytes in MiB, if an operator has chosen one: see [`Rights::bytes`].
    pub mebibytes: Option<u32>,
}

/// The stored form of [`Rights`]. The last number has the requests, and above them the quota of bytes, which formats
/// before version 17 did not have.
#[derive(Serialize, Deserialize)]
struct Record(bool, Ino, Squash, Option<i64>, u32, u64);

impl From<Rights> for Record {
    fn from(Rights { read_only, root, squash, until, sessions, requests, mebibytes }: Rights) -> Record {
        let quotas = u64::from(mebibytes.unwrap_or(0)) << u32::BITS | u64::from(requests);
        Record(read_only, root, squash, until, sessions, quotas)
    }
}

impl From<Record> for Rights {
    fn from(Record(read_only, root, squash, until, sessions, quotas): Record) -> Rights {
        let mebibytes = Some((quotas >> u32::BITS) as u32).filter(|chosen| *chosen > 0);
        Rights { read_only, root, squash, until, sessions, requests: quotas as u32, mebibytes }
    }
}

impl Rights {
    /// The whole tree as any user. The quotas suffice for a few busy mounts, and many commands beside them.
    pub const USUAL: Rights = Rights {
        read_only: false,
        root: Ino::ROOT,
        squash: Squash::None,
        until: None,
        sessions: 32,
        requests: 32,
        mebibytes: None,
    };

    /// Returns the most bytes that one node holds for the principal: one half for slices under way, and the other for
    /// answers that were not read yet.
    pub fn bytes(&self) -> u64 {
        const USUAL_MEBIBYTES: u32 = 256;
        u64::from(self.mebibytes.unwrap_or(USUAL_MEBIBYTES)) << 20
    }

    /// Whether objects may be delegated to the mount. A holder chooses timestamps and can keep others waiting, so it
    /// must be trusted with the whole tree.
    pub fn may_work_ahead(&self) -> bool {
        self.reads_all() && !self.read_only
    }

    /// Whether every name and every byte may be read.
    pub fn reads_all(&self) -> bool {
        self.root == Ino::ROOT && self.squash == Squash::None
    }
}

/// The users that a machine may act as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Squash {
    None,
    /// User 0 and group 0 become `nobody`.
    Root,
    /// Everybody becomes this user, without supplementary groups.
    All(Owner),
}

impl Squash {
    /// Returns the caller that counts in place of the claimed one.
    pub fn of(self, claimed: &Cred) -> Cred {
        const NOBODY: u32 = 65_534;
        let mapped = |id: &u32| if *id == 0 { NOBODY } else { *id };
        match self {
            Squash::None => claimed.clone(),
            Squash::Root => {
                let groups = claimed.groups.as_ref().map(|groups| groups.iter().map(mapped).collect());
                Cred { uid: mapped(&claimed.uid), gid: mapped(&claimed.gid), groups }
            }
            Squash::All(Owner { uid, gid }) => Cred { uid, gid, groups: Some(Vec::new()) },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_without_a_quota_of_bytes_are_stored_as_in_earlier_formats() {
        let earlier = postcard::to_vec(&(false, Ino::ROOT, Squash::None, None::<i64>, 32_u32, 32_u32)).unwrap();
        assert_eq!(postcard::to_vec(&Rights::USUAL).unwrap(), earlier);
        for rights in [Rights::USUAL, Rights { requests: 1024, mebibytes: Some(u32::MAX), ..Rights::USUAL }] {
            assert_eq!(postcard::from_bytes(&postcard::to_vec(&rights).unwrap()), Ok(rights));
        }
    }
}
