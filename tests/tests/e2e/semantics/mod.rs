//! Files, caches and locks behave on every mount as on one local file system.

pub(crate) mod ahead;
mod appends;
mod bulk;
mod busy;
mod caches;
mod cat_echo;
mod costs;
mod databases;
mod differential;
mod editing;
mod histories;
mod holders;
mod locks;
pub(crate) mod losses;
mod mappings;
mod moves;
mod parents;
mod posix_suites;
mod programs;
mod recovery;
mod sharing;
mod sizes;

use std::time::Duration;

/// On a busy machine a lease may run out or a token come late, and then a mount asks. So tests try again, for this long.
const TRIES_FOR: Duration = Duration::from_secs(60);

fn is_linux_at_least(version: [u32; 2]) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).ge(version)
}
