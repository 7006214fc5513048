use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub u64);
        impl From<$name> for u64 {
            fn from(id: $name) -> u64 {
                id.0
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

id!(
    /// The id of a node of the cluster: 1 or more.
    NodeId,
    "n"
);
id!(
    /// An inode number. Numbers are never used twice, so a number alone identifies one object for ever.
    Ino,
    "i"
);
id!(
    /// The id of a session, which lasts from a mount's first greeting until the mount says goodbye or its lease
    /// expires.
    SessionId,
    "s"
);
id!(
    /// A counter of changes.
    Version,
    "v"
);
id!(
    /// The place of a name in a directory's listing. Each directory counts its own places, and never uses one twice.
    /// Listings go from the newest name to the oldest, so a running listing skips nothing, repeats nothing and never
    /// meets names that are added meanwhile.
    Cookie,
    "c"
);
id!(
    /// The id of a cluster: a random number, drawn when the cluster forms, so that no two clusters have the same.
    ClusterId,
    "cluster-"
);

id!(
    /// The number of a row in the access list.
    GuestId,
    "g"
);

impl Ino {
    pub const ROOT: Ino = Ino(1);
    /// The parent of an orphan that is being freed. No object has this number.
    pub const NOWHERE: Ino = Ino(u64::MAX);
}

impl SessionId {
    /// The session under which the cluster itself writes.
    pub const CLUSTER: SessionId = SessionId(0);
}

impl Cookie {
    /// The value for an object that has no place in a listing.
    pub const NONE: Cookie = Cookie(0);
    /// The place of a directory's first entry. 1 and 2 are `.` and `..`, which are not stored.
    pub const FIRST: Cookie = Cookie(3);
}

impl Version {
    /// The version in an answer about an object that is delegated to the asking mount, which has newer attributes.
    pub const DELEGATED: Version = Version(0);

    pub fn next(self) -> Version {
        Version(self.0 + 1)
    }
}

/// The id of an immutable piece of file data: the session that wrote it, and that session's own count. Slices merged by
/// the cluster belong to [`SessionId::CLUSTER`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SliceId {
    pub session: SessionId,
    pub number: u64,
}

impl fmt::Debug for SliceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slice-{}.{}", self.session.0, self.number)
    }
}

impl fmt::Display for SliceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.session.0, self.number)
    }
}
