//! The limit of open files. A node that cannot open the next file of its log has to stop, and anybody who reaches its
//! port can keep about 300 descriptors busy.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const WANTED: u64 = 65_536;
/// Below this limit, strangers and segments leave too few descriptors for clients.
const NEEDED: u64 = 1_024;

/// Raises the soft limit as far as the hard one allows, and warns if that is too low.
pub(super) fn raise_limit() {
    let Rlimit { current: Some(current), maximum } = getrlimit(Resource::Nofile) else { return };
    let wanted = maximum.map_or(WANTED, |maximum| maximum.min(WANTED)).max(current);
    let limit = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).map_or(current, |()| wanted);
    if limit < NEEDED {
        tracing::warn!(
            "this node may open only {limit} files, so many connections can stop it. Allow {NEEDED} or more (ulimit -n)"
        );
    }
}
