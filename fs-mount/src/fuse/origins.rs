//! Keeps overlayfs from finding the origin of a copied file by its handle.
//!
//! overlayfs stores the handle of a lower file with the copy, to keep its inode number. If the kernel has forgotten the
//! lower file, it asks for it by that handle, and gets an entry without a name. FUSE never revalidates such an entry,
//! so every later use of the copy would fail with ESTALE. If the handle is refused instead, overlayfs does without the
//! origin. All other users of handles get their answer, and so does overlayfs when it checks its index.
//!
//! Only root's mounts see a thread's stack in the kernel. Only root can mount such an overlay, too.

use super::procfs;

/// Whether this thread asks for a handle while overlayfs looks up a name.
pub(super) fn is_sought_by(thread: u32) -> bool {
    procfs::syscall_once_asleep(thread).is_some()
        && std::fs::read_to_string(format!("/proc/{thread}/stack")).is_ok_and(|stack| stack.contains(" ovl_lookup+"))
}
