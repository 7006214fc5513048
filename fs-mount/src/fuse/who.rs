//! The process that made a request, and its groups.

use super::procfs::{field, status_of};
use baton_core::limits::GROUPS_MAX;
use baton_core::mount::Thread;
use baton_core::types::Cred;

/// The process that made a request, as the request names it; `pid` is the number of the thread that asks. The request
/// does not name the process's supplementary groups: [`groups_of`] looks them up for the few answers that depend on
/// them.
#[derive(Clone, Copy, Debug)]
pub struct Who {
    pub uid: u32,
    pub gid: u32,
    /// 0 if the kernel asks for itself, or for a process of another pid namespace.
    pub pid: u32,
    /// The kernel's number for the request, or 0 if no kernel asks.
    pub request: u64,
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
    }

    #[test]
    fn groups_that_cannot_be_read_are_not_taken_for_none() {
        assert_eq!(groups_in(b""), None);
        assert_eq!(groups_in(b"Groups:\t4 x\n"), None);
        assert_eq!((groups_of(0), groups_of(u32::MAX)), (None, None));
    }

    #[test]
    fn our_own_groups_are_found() {
        let ours: Vec<u32> = rustix::process::getgroups().unwrap().into_iter().map(|gid| gid.as_raw()).collect();
        assert_eq!(groups_of(std::process::id()), Some(ours));
    }
}
