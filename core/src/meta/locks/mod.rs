//! # File locks: holders and waiters
//!
//! Linux has three kinds of lock, and so has Baton ([`LockKind`]): `flock`, which belongs to an open file and covers
//! all of it; `fcntl` locks of a process; and `fcntl` locks of an open file (OFD locks). Both kinds of `fcntl` lock
//! cover ranges and conflict with each other. An `flock` never conflicts with an `fcntl` lock.
//!
//! ```text
//!   held       [a: 0..9 exclusive]   [b: 20..29 shared]   [c: 20..24 shared]   [d: flock, exclusive]
//!   waiting    1. e: 5..25 exclusive      2. f: 0..4 shared
//! ```
//!
//! Invariants:
//! * held locks of different owners never overlap if their kinds can conflict, unless both are shared;
//! * held locks of one owner and kind never overlap, and adjacent ones of the same mode are merged;
//! * a request waits only for held locks, never for other requests. When locks end, waiting requests are served in the
//!   order of their arrival. A request that conflicts with no held lock is granted at once, even if others wait for a
//!   stronger lock: a program that holds a shared lock may start another one that takes it too, and would hang if a
//!   waiting writer blocked it;
//! * `Key::LockUse` exists for exactly those sessions and objects where the session holds or awaits a lock, so that a
//!   session's locks can be found when it ends. `Key::LockWait` exists for exactly those owners and objects where the
//!   owner awaits an `fcntl` lock, so that deadlocks can be found.
//!
//! **Broken locks.** An operator can take an object's locks away from a session. The session's programs still believe
//! that they hold these locks, and its mount may not know of the change yet. So after the log entry that breaks the
//! locks, the state itself refuses the session's changes of the object's bytes and locks, whenever they were sent.
//! `Key::LocksBroken` marks such a session. A marked session neither holds nor awaits locks on the object. The mark
//! stays until the mount reports that nobody there has the object open any more, or until the session ends.
//!
//! Locks are part of the replicated state: they survive the loss of nodes, and end with their owner or its session.

mod deadlock;
mod lock;
mod state;
mod table;

pub(super) use deadlock::would_deadlock;
pub use lock::{FileLock, InTheWay, LockKind, LockOwner, WaitingLock};
pub(crate) use state::end_session;
pub(super) use state::{are_any_within, index, is_broken, load, must_not_be_broken, store};
pub use table::FileLocks;
