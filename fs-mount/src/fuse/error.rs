use super::helper::HELPER;
use std::io;
use std::path::PathBuf;

/// The device through which the kernel and a mount's process talk.
pub(super) const FUSE_DEVICE: &str = "/dev/fuse";

/// The reason why a mount could not be made or removed.
#[derive(Debug, thiserror::Error)]
pub enum MountError {
    #[error("the mount point {} does not exist. Create it with: mkdir -p {}", .0.display(), .0.display())]
    Missing(PathBuf),
    #[error("the mount point {} is not a directory", .0.display())]
    NotADirectory(PathBuf),
    #[error("the mount point {} is not empty, and a mount would hide its files. Choose an empty directory, or add -o nonempty", .0.display())]
    NotEmpty(PathBuf),
    #[error("{what} is mounted at {} already ({kind}). Unmount it with umount {}, or choose another directory", .path.display(), .path.display())]
    AlreadyMounted { path: PathBuf, kind: String, what: String },
    #[error(
        "the mount at {} is dead: its process was killed. Remove it with: umount -l {}",
        .0.display(), .0.display()
    )]
    Stale(PathBuf),
    #[error("cannot look at the mount point {}: {source}", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error(
        "{FUSE_DEVICE} is missing. Load the kernel's FUSE module (modprobe fuse); in a container, start that with --device \
         {FUSE_DEVICE} --cap-add SYS_ADMIN"
    )]
    NoFuse,
    #[error("cannot open {FUSE_DEVICE}: {0}. Run as root, or give this user the right to use it")]
    FuseForbidden(io::Error),
    #[error(
        "cannot mount in a user namespace, where every user can be root: its root would be root of the whole cluster. Mount outside of \
         it"
    )]
    UserNamespace,
    #[error("{HELPER} is not installed, and without it only root can mount. Install the package fuse3, or run as root")]
    NoHelper,
    #[error("cannot mount at {}: {source}", .path.display())]
    Mount { path: PathBuf, source: io::Error },
    #[error("cannot unmount {}: programs have files open there, or stand in it. Find them with: fuser -vm {}", .0.display(), .0.display())]
    Busy(PathBuf),
    #[error("{} is unmounted, but programs still use its files: through a bind mount, in a container, or since `umount -l`", .0.display())]
    InUseElsewhere(PathBuf),
    #[error("cannot unmount {}: {source}", .path.display())]
    Unmount { path: PathBuf, source: io::Error },
    #[error("the mount at {} ended with an error: {source}", .path.display())]
    Ended { path: PathBuf, source: io::Error },
}
