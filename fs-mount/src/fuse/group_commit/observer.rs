//! Finds out in `/proc` whether a thread waits for a file's lock in `fsync`. Without the right to trace the thread, or
//! if the kernel does not name the function in which it sleeps, the answer is no.

use baton_core::mount::Thread;
use baton_core::types::Ino;
use nix::libc::{SYS_fdatasync, SYS_fsync};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs::File;
use std::io::Read;

/// Whether the thread is in an `fsync` of this file whose request the mount had not got when this function began.
///
/// `wchan` shows `fuse_fsync` only before a call sends its request. So `syscall` shows that call or a later one. It is
/// read twice, because the descriptor may stand for another file once the call has ended.
pub(super) fn waits_to_sync(Thread(thread): Thread, device: &str, file: Ino) -> bool {
    let synced = || {
        read(thread, "wchan").filter(|function| function == "fuse_fsync")?;
        let descriptor = || synced_descriptor(&read(thread, "syscall")?);
        let first = descriptor()?;
        let its = statx(CWD, format!("/proc/{thread}/fd/{first}"), AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok()?;
        (descriptor()? == first).then_some(its)
    };
    synced()
        .is_some_and(|its| its.stx_ino == file.0 && format!("{}:{}", its.stx_dev_major, its.stx_dev_minor) == device)
}

/// Returns the beginning of one of a thread's files, with as few system calls as possible.
fn read(thread: u32, name: &str) -> Option<String> {
    let mut text = [0; 64];
    let len = File::open(format!("/proc/{thread}/{name}")).ok()?.read(&mut text).ok()?;
    String::from_utf8(text[..len].to_vec()).ok()
}

/// Returns the descriptor of an `fsync` or `fdatasync`. `call` has a call's number, and its arguments in hexadecimal.
fn synced_descriptor(call: &str) -> Option<u32> {
    let mut words = call.split(' ');
    words.next()?.parse().ok().filter(|number| [SYS_fsync, SYS_fdatasync].contains(number))?;
    u32::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()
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
