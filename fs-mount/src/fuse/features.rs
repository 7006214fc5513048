//! The features of FUSE that the kernel is asked for when a mount begins.

use fuser::{InitFlags, KernelConfig};

/// The largest write in one request. The kernel cuts larger writes into several requests.
const WRITE_MAX: u32 = 1024 * 1024;
/// The most background requests (readahead, writes of mapped pages) in flight at once. fuser's default of 16 is too low
/// for answers that come over a network.
const BACKGROUND_MAX: u16 = 64;

/// The features that the kernel is asked for, besides fuser's own choice (asynchronous reads, large requests):
/// * `mmap` of files that are open for direct I/O, and dropping their pages when the attributes show that the content
///   has changed;
/// * locks of all kinds, so that they hold on every mount and not only within this kernel;
/// * lookups by inode number, for programs that open files by handles (NFS servers among them);
/// * several requests in one directory at once;
/// * attributes with every page of a listing. The kernel's own choice misses `find`, which reads all names first;
/// * keeping the targets of symbolic links. A target never changes, and no inode number is used twice;
/// * no `chmod` from the kernel to clear setuid and setgid bits, because the operations clear them. The kernel would
///   send that `chmod` as the user who writes, and this user may not change the mode.
///
/// The kernel is not asked for the writeback cache (the kernel would then decide on sizes and times), for truncation at
/// open (a SETATTR does that), or for ACLs.
const WANTED: [InitFlags; 9] = [
    InitFlags::FUSE_POSIX_LOCKS,
    InitFlags::FUSE_FLOCK_LOCKS,
    InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP,
    InitFlags::FUSE_AUTO_INVAL_DATA,
    InitFlags::FUSE_PARALLEL_DIROPS,
    InitFlags::FUSE_DO_READDIRPLUS,
    InitFlags::FUSE_CACHE_SYMLINKS,
    InitFlags::FUSE_HANDLE_KILLPRIV,
    InitFlags::FUSE_EXPORT_SUPPORT,
];

/// Asks the kernel for the features. Returns whether the kernel can revalidate a cached name without dropping it first
/// (Linux 6.2).
pub(super) fn ask_for(config: &mut KernelConfig) -> bool {
    for wanted in WANTED {
        match config.add_capabilities(wanted) {
            Ok(()) => {}
            Err(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP) => tracing::warn!(
                "shared mappings of files fail with \"No such device\" on this kernel. Programs that need them, like SQLite \
                 in WAL mode, need Linux 6.6 or newer"
            ),
            Err(_) => tracing::warn!("this kernel lacks a feature of FUSE: {wanted:?}"),
        }
    }
    // The kernel would send the parts of one long O_DIRECT write at once, and an append could get them out of order.
    config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
    // Both values are within fuser's limits. If a later fuser refuses them, its defaults will do.
    let _previous = config.set_max_write(WRITE_MAX);
    let _previous = config.set_max_background(BACKGROUND_MAX);
    config.capabilities().contains(InitFlags::FUSE_HAS_EXPIRE_ONLY)
}
