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
