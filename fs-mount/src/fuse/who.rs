//! The process that made a request, and its groups.

use super::procfs::{field, status_field, status_of};
use baton_core::limits::GROUPS_MAX;
use baton_core::mount::Thread;
use baton_core::types::Cred;
use rustix::process::Signal;

/// SIGCHLD in a set of signals. It goes to the child's parent thread, while other signals prefer the main thread.
const CHILD: u64 = 1 << (Signal::CHILD.as_raw() - 1);

/// The process that made a request, as the request names it; `pid` is the number of the thread that asks. The request
/// does not name the process's supplementary groups: [`groups_of`] looks them up for the few answers that depend on
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Who {
    pub uid: u32,
    pub gid: u32,
    /// 0 if the kernel asks for itself, or for a process of another pid namespace.
    pub pid: u32,
}

impl Who {
    /// Returns the same thread with the kernel's own credentials.
    pub fn as_kernel(self) -> Who {
        Who { uid: 0, gid: 0, ..self }
    }

    pub fn thread(self) -> Option<Thread> {
        (self.pid != 0).then_some(Thread(self.pid))
    }

    /// Returns the credentials without the groups, for an operation's first try.
    pub fn cred(self) -> Cred {
        Cred { uid: self.uid, gid: self.gid, groups: None }
    }

    /// Returns the credentials with the groups, or `None` if the groups cannot be read.
    pub fn cred_with_groups(self) -> Option<Cred> {
        Some(Cred { uid: self.uid, gid: self.gid, groups: Some(groups_of(self.pid)?) })
    }
}

/// Returns the supplementary groups of a process or thread. The process waits for an answer meanwhile, so its pid
/// cannot have been reused. `None` means that the groups cannot be read. This is not the same as "in no group", because
/// a file may allow others more than its group.
pub fn groups_of(pid: u32) -> Option<Vec<u32>> {
    groups_in(&status_of(pid)?)
}

fn groups_in(status: &[u8]) -> Option<Vec<u32>> {
    let groups = field(status, "Groups:")?.split_ascii_whitespace().map(|group| group.parse().ok());
    groups.collect::<Option<Vec<u32>>>().filter(|groups| groups.len() <= GROUPS_MAX)
}

/// Whether a signal is pending for a thread that waits for this process, so that the thread should stop waiting.
pub fn is_signalled(pid: u32) -> bool {
    let Some(status) = status_of(pid) else { return false };
    let Some(main) = field(&status, "Tgid:").and_then(|main| main.parse().ok()) else { return false };
    // Another thread blocks a signal while it handles it, so the signal has to be still pending afterwards.
    let its_own = || Some(left_by_the_others(pid)? & signals(&status_of(pid)?, "ShdPnd:"));
    if main == pid {
        return signalled_in(&status, || !CHILD | its_own().unwrap_or(0));
    }
    // The main thread takes a signal that stops the process, and the kernel then asks all others to stop too.
    let stops = status_field(main, "State:").is_some_and(|state| state.starts_with('T'));
    stops || signalled_in(&status, || its_own().unwrap_or(0))
}

/// Whether a signal is pending for the thread with this status. Signals to the whole process count if they are among
/// `its_own`. A signal that another thread takes must not count: a thread that gets EINTR without a signal of its own
/// passes the kernel's internal error code on to the program.
fn signalled_in(status: &[u8], its_own: impl FnOnce() -> u64) -> bool {
    let pending = |name| signals(status, name) & !signals(status, "SigBlk:") & !signals(status, "SigIgn:");
    pending("SigPnd:") != 0 || pending("ShdPnd:") != 0 && pending("ShdPnd:") & its_own() != 0
}

/// Returns the signals that no other thread of a thread's process is going to take.
fn left_by_the_others(pid: u32) -> Option<u64> {
    let mut left = u64::MAX;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).ok()? {
        let other = thread.ok()?.file_name().to_str()?.parse().ok()?;
        if other != pid {
            let status = status_of(other)?;
            // SIGCHLD would have woken a thread in this state.
            let sleeps = field(&status, "State:")?.starts_with('S');
            left &= signals(&status, "SigBlk:") | if sleeps { CHILD } else { 0 };
        }
    }
    Some(left)
}

fn signals(status: &[u8], name: &str) -> u64 {
    field(status, name).and_then(|set| u64::from_str_radix(set, 16).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_read_from_the_line_that_has_them() {
        let status = b"Name:\tcat\nUid:\t0\t0\t0\t0\nGroups:\t4 24 1000 \nVmPeak:\t 5 kB\n";
        assert_eq!(groups_in(status), Some(vec![4, 24, 1000]));
        assert_eq!(groups_in(b"Name:\tcat\nGroups:\t\n"), Some(vec![]));
    }

    #[test]
    fn a_program_may_have_any_name() {
        assert_eq!(groups_in(b"Name:\tcaf\xe9\nGroups:\t4 \n"), Some(vec![4]));
        assert!(signalled_in(b"Name:\t\xff\xfe\nSigPnd:\t2\n", || 0));
    }

    #[test]
    fn groups_that_cannot_be_read_are_not_taken_for_none() {
        assert_eq!(groups_in(b""), None);
        assert_eq!(groups_in(b"Groups:\t4 x\n"), None);
        assert_eq!((groups_of(0), groups_of(u32::MAX)), (None, None));
    }

    #[test]
    fn a_signal_counts_for_the_thread_that_will_take_it() {
        let signalled = |[pending, shared, blocked, ignored]: [u64; 4], its_own: u64| {
            let status =
                format!("SigPnd:\t{pending:x}\nShdPnd:\t{shared:x}\nSigBlk:\t{blocked:x}\nSigIgn:\t{ignored:x}\n");
            signalled_in(status.as_bytes(), || its_own)
        };
        assert!(!signalled([0, 0, 0, 0], u64::MAX));
        assert!(signalled([0, 2, 0, 0], 2));
        assert!(!signalled([0, 2, 0, 0], !2), "another thread takes it");
        assert!(signalled([2, 0, 0, 0], 0));
        assert!(!signalled([0, 2, 2, 0], 2));
        assert!(!signalled([0, 2, 0, 2], 2));
        assert!(!signalled_in(b"", || u64::MAX));
        assert!(!is_signalled(0) && !is_signalled(std::process::id()));
    }

    #[test]
    fn our_own_groups_are_found() {
        let ours: Vec<u32> = rustix::process::getgroups().unwrap().into_iter().map(|gid| gid.as_raw()).collect();
        assert_eq!(groups_of(std::process::id()), Some(ours));
    }
}
