//! Finds out which kind of `fcntl` lock a program asks for.
//!
//! The kernel does not distinguish a process's lock from an open file's. But the requesting thread stays in its system
//! call until it has an answer, and `/proc` shows the arguments. Only a user who may trace the program can read them:
//! root everywhere, other users for their own programs if the computer allows it (`kernel.yama.ptrace_scope` is 0). If
//! the kind cannot be seen, the lock becomes [`LockKind::Unknown`], which conflicts with all kinds.

use super::procfs::{self, Syscall};
use baton_core::meta::locks::LockKind;

/// Returns the kind of lock for which this thread waits.
pub(super) fn fcntl_kind(thread: u32) -> LockKind {
    procfs::syscall_once_asleep(thread).map_or(LockKind::Unknown, |shown| kind_of(&shown))
}

/// Returns the kind of lock that a thread's system call asks for. On other architectures the numbers below mean other
/// calls, but a thread that waits for a lock is in none of those.
fn kind_of(shown: &str) -> LockKind {
    /// The bit that x32 programs add to the numbers of their calls.
    const X32: u32 = 0x4000_0000;
    const F_OFD_SETLK: u32 = 37;
    const F_OFD_SETLKW: u32 = 38;
    let Some(Syscall { number, arguments: [_, command] }) = Syscall::parse(shown) else { return LockKind::Unknown };
    match (number & !X32, command) {
        // x86_64; ARM and RISC-V of 64 bits; 32 bits, POWER and s390x.
        (72 | 25 | 55 | 221, F_OFD_SETLK | F_OFD_SETLKW) => LockKind::OpenFile,
        (72 | 25 | 55 | 221, _) => LockKind::Process,
        _ => LockKind::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_and_its_command_say_the_kind() {
        for (shown, kind) in [
            ("72 0x3 0x7 0x7ffe 0x0 0x0 0x0 0x7ffe 0x7f39\n", LockKind::Process),
            ("72 0x3 0x25 0x7ffe 0x0 0x0 0x0 0x7ffe 0x7f39\n", LockKind::OpenFile),
            ("25 0x3 0xffffffff00000026 0x7ffe 0x0 0x0 0x0 0x7ffe 0x7f39\n", LockKind::OpenFile),
            ("221 0x3 0xe 0xffe 0x0 0x0 0x0 0xffe 0xf39\n", LockKind::Process),
            ("1073741896 0x3 0x6 0x0 0x0 0x0 0x0 0x7ffe 0x7f39\n", LockKind::Process),
            ("-1 0x7ffe 0x7f39\n", LockKind::Unknown),
            ("0 0x3 0x2 0x0 0x0 0x0 0x0 0x7ffe 0x7f39\n", LockKind::Unknown),
            ("running\n", LockKind::Unknown),
            ("", LockKind::Unknown),
        ] {
            assert_eq!(kind_of(shown), kind, "{shown}");
        }
        assert_eq!(fcntl_kind(0), LockKind::Unknown, "a program of another pid namespace");
    }
}
