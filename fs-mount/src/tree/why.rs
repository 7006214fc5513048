use baton_core::types::Errno;
use std::{fmt, io};

/// The reason why something could not be done.
#[derive(Debug)]
pub enum Why {
    Refused(Errno),
    /// The folder that the name should be in does not exist.
    NoFolder(String),
    /// A symbolic link leads out of the tree, to this path.
    LeadsOut(String),
    /// Reading or writing failed on this computer, not in the cluster.
    Local(io::Error),
}

impl Why {
    pub fn is(&self, errno: Errno) -> bool {
        matches!(self, Why::Refused(found) if *found == errno)
    }
}

impl From<Errno> for Why {
    fn from(errno: Errno) -> Why {
        Why::Refused(errno)
    }
}

impl From<io::Error> for Why {
    fn from(error: io::Error) -> Why {
        Why::Local(error)
    }
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Why::Refused(Errno::ENOENT) => f.write_str("not found"),
            Why::Refused(Errno::EISDIR) => f.write_str("it is a folder"),
            Why::Refused(Errno::ENOTDIR) => f.write_str("a part of the path is not a folder"),
            Why::Refused(Errno::ENOSPC) => f.write_str("the cluster's disks are full"),
            Why::Refused(Errno::ETIMEDOUT) => f.write_str("the cluster did not answer in time; it may still happen"),
            Why::Refused(errno) => errno.fmt(f),
            Why::NoFolder(path) => write!(f, "the folder {path} does not exist"),
            Why::LeadsOut(target) => write!(f, "a symbolic link leads out of the tree, to {target}"),
            Why::Local(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Why {}
