//! The threads and descriptors of programs, as `/proc` shows them. Nothing here asks a mount.

use baton_core::types::Ino;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The system call in which a thread sleeps.
pub(super) struct Syscall {
    pub(super) number: u32,
    /// The lower halves of the first two arguments.
    pub(super) arguments: [u32; 2],
}

impl Syscall {
    /// Parses a thread's `syscall` file, which has the number in decimal and the arguments in hexadecimal.
    pub(super) fn parse(shown: &str) -> Option<Syscall> {
        let mut words = shown.split_ascii_whitespace();
        let number = words.next()?.parse().ok()?;
        let mut argument = || Some(u64::from_str_radix(words.next()?.strip_prefix("0x")?, 16).ok()? as u32);
        Some(Syscall { number, arguments: [argument()?, argument()?] })
    }
}

/// Returns the beginning of one of a thread's files, with as few system calls as possible.
pub(super) fn read(thread: u32, name: &str) -> Option<String> {
    let mut text = [0; 64];
    let len = File::open(format!("/proc/{thread}/{name}")).ok()?.read(&mut text).ok()?;
    String::from_utf8(text[..len].to_vec()).ok()
}

/// Whether a descriptor's link leads to this file on this device, given as `major:minor`.
pub(super) fn leads_to(link: impl AsRef<Path>, device: &str, file: Ino) -> bool {
    statx(CWD, link.as_ref(), AtFlags::STATX_DONT_SYNC, StatxFlags::INO)
        .is_ok_and(|its| its.stx_ino == file.0 && format!("{}:{}", its.stx_dev_major, its.stx_dev_minor) == device)
}
