//! Files, caches and locks behave on every mount as on one local file system.

pub(crate) mod ahead;
mod bulk;
mod caches;
mod cat_echo;
mod costs;
mod histories;
mod holders;
mod locks;
mod mappings;
mod moves;
mod posix_suites;
mod programs;
mod recovery;
mod sizes;

use std::time::Duration;

/// On a busy machine a lease may run out or a token come late, and then a mount asks. So tests try again, for this long.
const TRIES_FOR: Duration = Duration::from_secs(60);
