use super::helper::is_root;
use super::root::Root;
use fuser::{Config, MountOption, SessionACL};

/// The options of a mount. The defaults suit a mount by hand.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountOptions {
    /// The name of the file system in `df` and `/proc/mounts`: a [`Source`](super::Source). An empty name becomes
    /// `baton`.
    pub source: String,
    /// The folder that appears at the mount point.
    pub root: Root,
    /// Let users other than the mounting one access the mount. Root's mounts are always open to everyone. For other
    /// users, /etc/fuse.conf must say `user_allow_other`.
    pub allow_other: bool,
    /// Mount over a directory that has something in it.
    pub nonempty: bool,
    pub read_only: bool,
    /// Honour the setuid and setgid bits of programs. Anyone who writes to the cluster as root could have set them.
    pub suid: bool,
    /// Let programs open device files on the mount.
    pub dev: bool,
    /// Refuse to run programs that lie on the mount.
    pub noexec: bool,
    /// Let the kernel send several writes to one file at once. A shared `mmap` of that file waits for such writes with
    /// its process's memory locked, and a write of another thread may need that lock. So this is not the default.
    pub parallel_writes: bool,
}

impl MountOptions {
    pub(super) fn config(&self, threads: usize) -> Config {
        use MountOption::{
            DefaultPermissions, Dev, Exec, FSName, NoAtime, NoDev, NoExec, NoSuid, RO, RW, Subtype, Suid,
        };
        let mut config = Config::default();
        config.mount_options = vec![
            FSName(if self.source.is_empty() { "baton".into() } else { self.source.clone() }),
            Subtype("baton".into()),
            // The kernel checks permissions, too, by the attributes in its cache. Otherwise nothing would check who
            // opens a pipe, a socket or a device, and the kernel would not see the sticky bit, on which
            // `fs.protected_symlinks` and the like depend.
            DefaultPermissions,
            NoAtime,
            if self.read_only { RO } else { RW },
            if self.suid { Suid } else { NoSuid },
            if self.dev { Dev } else { NoDev },
            if self.noexec { NoExec } else { Exec },
        ];
        config.acl = if self.allow_other || is_root() { SessionACL::All } else { SessionACL::Owner };
        config.n_threads = Some(threads.max(1));
        config.clone_fd = true;
        config
    }
}
