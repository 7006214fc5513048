use crate::say::complain;
use baton_core::types::Errno;
use baton_fs_mount::fuse::MountError;
use baton_fs_mount::tree::Why;
use baton_node::NodeError;
use baton_node::config::ConfigError;
use baton_proto::keys::KeyError;
use std::io::{self, ErrorKind};

/// The meanings of the exit codes, for `--help`. `deploy/baton-node.service` does not start a node again after 2 and 5.
pub(crate) const EXIT_CODES: &str = "Exit codes:
  0  done
  1  it failed; standard error says why
  2  the command line, the configuration or the data folder is wrong
  3  no node could be reached
  4  something is wrong in the cluster
  5  this node was removed from its cluster
  6  some changes are not known any more (baton watch): compare anew what is there
  7  access was refused, or the node is not trusted";

/// The exit code that a shell shows for a program that SIGINT ended.
pub(crate) const INTERRUPTED: u8 = 130;

/// The reason why a command did not do what was asked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Mount(#[from] MountError),
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Failed(String),
    #[error("no node could be reached: {0}")]
    Unreachable(String),
    #[error("{0}")]
    Unhealthy(String),
    /// Something could not be done with a path of the tree.
    #[error("cannot {what} {path}: {why}")]
    Tree { what: &'static str, path: String, why: Why },
    /// Ctrl-C was pressed, and the command ended at a clean point.
    #[error("interrupted")]
    Interrupted,
    /// A watcher was away for too long.
    #[error("{0}. Compare anew what is there, and watch without --after")]
    Missed(String),
    #[error("cannot {what}: {source}")]
    Io { what: String, source: io::Error },
    /// The reason was already printed. The exit code is this one.
    #[error("it failed")]
    Told(u8),
}

impl Failure {
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Failure {
        let what = what.into();
        move |source| Failure::Io { what, source }
    }

    /// Whether every further attempt would fail in the same way, or is not wanted any more.
    pub(crate) fn is_final(&self) -> bool {
        let is_full = |error: &io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        match self {
            Failure::Interrupted => true,
            Failure::Tree { why: Why::Local(error), .. } | Failure::Io { source: error, .. } => is_full(error),
            Failure::Tree { why, .. } => why.is(Errno::ENOSPC) || why.is(Errno::ETIMEDOUT),
            _ => false,
        }
    }

    /// Prints the failure on standard error, unless that was done.
    pub(crate) fn tell(&self) {
        if !matches!(self, Failure::Told(_)) {
            complain!("{self}");
        }
    }

    pub(crate) fn code(&self) -> u8 {
        match self {
            Failure::Node(error) if error.was_removed() => 5,
            Failure::Node(error) if error.is_configuration() => 2,
            Failure::Tree { why, .. } if why.is(Errno::ETIMEDOUT) => 3,
            Failure::Node(_) | Failure::Mount(_) | Failure::Io { .. } | Failure::Failed(_) | Failure::Tree { .. } => 1,
            Failure::Refused(_) => 7,
            Failure::Config(_) | Failure::Key(_) | Failure::Usage(_) => 2,
            Failure::Unreachable(_) => 3,
            Failure::Unhealthy(_) => 4,
            Failure::Missed(_) => 6,
            Failure::Told(code) => *code,
            Failure::Interrupted => INTERRUPTED,
        }
    }
}
