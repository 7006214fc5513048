//! The threads and descriptors of programs, as `/proc` shows them. Nothing here asks a mount.

use baton_core::types::Ino;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_micros(20);
/// The longest time to wait until a thread sleeps. A thread that has just asked may still be on its way to sleep.
const FALLS_ASLEEP: Duration = Duration::from_secs(1);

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

/// Returns the first argument of the system call in which a thread sleeps.
pub(super) fn first_argument(thread: u32) -> Option<u32> {
    Some(Syscall::parse(&read(thread, "syscall")?)?.arguments[0])
}

/// Waits until a thread that has made a request sleeps, and returns the beginning of its `syscall` file.
pub(super) fn syscall_once_asleep(thread: u32) -> Option<String> {
    let is_asleep = |shown: &Option<String>| shown.as_ref().is_none_or(|shown| shown.trim_end() != "running");
    poll(FALLS_ASLEEP, || Some(read(thread, "syscall")).filter(is_asleep))?
}

/// Returns the beginning of one of a thread's files, with as few system calls as possible.
pub(super) fn read(thread: u32, name: &str) -> Option<String> {
    let mut text = [0; 64];
    let len = File::open(format!("/proc/{thread}/{name}")).ok()?.read(&mut text).ok()?;
    String::from_utf8(text[..len].to_vec()).ok()
}

/// Returns the text of `/proc/PID/status`. The program's name in it can have any bytes; a line break among them is
/// escaped.
pub(super) fn status_of(pid: u32) -> Option<Vec<u8>> {
    if pid == 0 { None } else { std::fs::read(format!("/proc/{pid}/status")).ok() }
}

/// Returns the value of a line of `/proc/PID/status`, such as `State:`.
pub fn status_field(pid: u32, name: &str) -> Option<String> {
    field(&status_of(pid)?, name).map(str::to_owned)
}

/// Returns the rest of the line that begins with `name`.
pub(super) fn field<'s>(status: &'s [u8], name: &str) -> Option<&'s str> {
    let value = status.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(name.as_bytes()))?;
    std::str::from_utf8(value).ok().map(str::trim)
}

/// Whether this process cannot see a thread's descriptors, for lack of a right or because of another pid namespace.
pub(super) fn is_hidden(thread: u32) -> bool {
    thread == 0
        || std::fs::read_link(format!("/proc/{thread}/cwd"))
            .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

/// Whether a descriptor's link leads to this file on this device, given as `major:minor`.
pub(super) fn leads_to(link: impl AsRef<Path>, device: &str, file: Ino) -> bool {
    statx(CWD, link.as_ref(), AtFlags::STATX_DONT_SYNC, StatxFlags::INO)
        .is_ok_and(|its| its.stx_ino == file.0 && format!("{}:{}", its.stx_dev_major, its.stx_dev_minor) == device)
}

/// Looks again and again, with growing pauses, until there is a result or the time is over.
pub(super) fn poll<T>(patience: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        match look() {
            None if began.elapsed() < patience => std::thread::sleep(LOOK_AGAIN + began.elapsed() / 8),
            found => return found,
        }
    }
}
