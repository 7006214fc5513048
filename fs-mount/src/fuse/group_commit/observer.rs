//! Finds out in `/proc` whether a thread waits for a file's lock in `fsync`. Without the right to trace the thread, or
//! if the kernel does not name the function in which it sleeps, the answer is no.

use crate::fuse::procfs::{Syscall, leads_to, read};
use baton_core::mount::Thread;
use baton_core::types::Ino;
use nix::libc::{SYS_fdatasync, SYS_fsync};

/// Whether the thread is in an `fsync` of this file whose request the mount had not got when this function began.
///
/// `wchan` shows `fuse_fsync` only before a call sends its request. So `syscall` shows that call or a later one. It is
/// read twice, because the descriptor may stand for another file once the call has ended.
pub(super) fn waits_to_sync(Thread(thread): Thread, device: &str, file: Ino) -> bool {
    let descriptor = || synced_descriptor(&read(thread, "syscall")?);
    let is_of_file =
        |first| leads_to(format!("/proc/{thread}/fd/{first}"), device, file) && descriptor() == Some(first);
    read(thread, "wchan").is_some_and(|function| function == "fuse_fsync") && descriptor().is_some_and(is_of_file)
}

/// Returns the descriptor of an `fsync` or `fdatasync`.
fn synced_descriptor(shown: &str) -> Option<u32> {
    let Syscall { number, arguments: [descriptor, _] } = Syscall::parse(shown)?;
    [SYS_fsync as u32, SYS_fdatasync as u32].contains(&number).then_some(descriptor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::libc::SYS_write;

    #[test]
    fn only_a_sync_names_its_descriptor() {
        let of = |number| synced_descriptor(&format!("{number} 0x1a 0x0 0x7ffe"));
        assert_eq!([SYS_fsync, SYS_fdatasync, SYS_write, -1].map(of), [Some(26), Some(26), None, None]);
        assert_eq!(synced_descriptor("running\n"), None);
    }
}
