//! The types at the machine's edge: what the shell gives to a mount, and what the shell is to do.

use super::call::{Call, CallId, Done, Thread};
use super::told::{Forget, Valid};
use crate::session::{ToMount, ToNode};
use crate::types::{Cred, Errno, Ino, NodeId, SliceId};
use bytes::Bytes;

#[derive(Clone, Debug)]
pub enum Input {
    Tick,
    Call {
        id: CallId,
        cred: Cred,
        /// The thread that makes the call, if the kernel names it.
        thread: Option<Thread>,
        call: Call,
    },
    /// The stream to a node is open: the mount may greet.
    Linked,
    /// The stream broke.
    Unlinked,
    Node(ToMount),
    /// The outcome of storing a slice on its nodes' disks.
    Put {
        call: CallId,
        id: SliceId,
        outcome: Result<Vec<NodeId>, SliceFault>,
    },
    /// The outcome of reading parts of slices: their bytes, in order.
    Got {
        call: CallId,
        outcome: Result<Vec<Bytes>, SliceFault>,
    },
    /// The supplementary groups of a call's caller; `None` if nobody can tell them.
    Groups {
        call: CallId,
        groups: Option<Vec<u32>>,
    },
    /// The kernel carried out a notice, or did not know the object.
    Forgot {
        what: Forget,
        knew: bool,
    },
    /// A program does not want to wait any longer for a lock.
    Interrupt {
        call: CallId,
    },
}

#[derive(Clone, Debug)]
pub enum Output {
    Respond {
        call: CallId,
        outcome: Result<Done, Errno>,
        /// The times for which the kernel may answer the same by itself.
        valid: Valid,
    },
    /// Send this notice to the kernel, and return it as [`Input::Forgot`] when the kernel has carried it out, which may
    /// take long.
    Forget(Forget),
    /// Have the kernel forget an object's attributes before any later output is carried out. The kernel has the object
    /// in use, and does this without waiting.
    ForgetAtOnce(Ino),
    Tell(ToNode),
    Put {
        call: CallId,
        id: SliceId,
        data: Bytes,
        /// The file that the slice is for: a rule about the file may say where the slice lies.
        file: Option<Ino>,
    },
    Get {
        call: CallId,
        parts: Vec<SlicePart>,
    },
    /// A program will probably read these parts soon. The shell may fetch them now.
    Prefetch {
        parts: Vec<SlicePart>,
        /// Whether the file is small enough to stay in a cache after it was read.
        keep: bool,
    },
    Groups {
        call: CallId,
    },
    /// The mount has made the change of this call ahead of the log. The answer follows.
    Ahead(CallId),
    /// A call has waited for long; for the log.
    Slow(Slow),
    /// The session ended before the mount knew. For the log, once.
    Fenced {
        lost: usize,
        /// Objects on which the mount's programs held locks, which are gone.
        unlocked: Vec<Ino>,
        /// Objects whose last changes may be lost, although programs were told that they had succeeded.
        unsaved: Vec<Ino>,
    },
    /// An operator broke the locks on an object that programs have open. For the log, once.
    LocksBroken {
        ino: Ino,
    },
    /// A mapped page of this file could not be written. For the log, once.
    PagesLost {
        ino: Ino,
        why: Errno,
    },
}

#[derive(Clone, Debug)]
pub struct Config {
    /// Host and mount point, for people.
    pub client: String,
    /// Drawn when the process starts.
    pub nonce: u64,
    pub patience: Patience,
}

/// The size and the purpose of the cache of names and attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caching {
    /// The memory for copies. A listed file takes about 0.5 kB, and one that was opened 1.2 kB.
    pub bytes: usize,
    /// Whether listings bring copies of their entries, and whether listings and bytes are asked for ahead. A command
    /// knows what it needs next, while a kernel does not say.
    pub guesses: bool,
}

impl Default for Caching {
    fn default() -> Caching {
        Caching { bytes: 256 << 20, guesses: true }
    }
}

/// The calls that wait until changes are on the disks of a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durable {
    /// `fsync` waits, as on a local disk.
    Fsync,
    /// `fsync` waits, and so does the close of a file that was open for writing, as with NFS.
    Close,
    /// Every change waits. The mount does not work ahead.
    #[default]
    Op,
}

/// The time limit for programs' calls, and what happens after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Microseconds.
    pub lasts: u64,
    /// Whether the call fails then. If not, it is only logged.
    pub soft: bool,
    /// Whether the time begins anew while a call's slice is on its way, as long as no attempt has failed.
    pub waits_for_transfers: bool,
}

impl Patience {
    pub const fn soft(lasts: u64) -> Patience {
        Patience { lasts, soft: true, waits_for_transfers: false }
    }
}

impl Default for Patience {
    fn default() -> Patience {
        Patience { lasts: 30_000_000, soft: false, waits_for_transfers: false }
    }
}

/// A slow call, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slow {
    pub what: &'static str,
    pub about: Option<Ino>,
    pub waits_for: String,
    /// The time that the call has waited so far, in microseconds.
    pub since: u64,
    /// Whether the call fails now.
    pub gives_up: bool,
}

/// A part of a slice that a read needs, and the nodes that keep it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlicePart {
    pub id: SliceId,
    pub at: u32,
    pub len: u32,
    pub nodes: Vec<NodeId>,
}

/// Why a slice could not be stored or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SliceFault {
    /// None of the slice's nodes has it: it was replaced meanwhile.
    Missing,
    /// Every replica is damaged.
    Damaged,
    /// No room.
    Full,
    /// No node could be asked; the mount tries again later.
    Unreachable,
}

/// The machine's metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Questions answered from copies, and those that a node was asked.
    pub answered_here: u64,
    pub asked: u64,
    /// Directory entries that nodes have sent.
    pub listed: u64,
    /// Copies that were asked back, and those that went because the cache was full.
    pub recalled: u64,
    pub evicted: u64,
    /// Objects of which there are copies.
    pub copies: u64,
    /// Objects that are delegated to the mount.
    pub delegated: u64,
    /// Programs' calls under way.
    pub running: u64,
    /// Files and directories that programs have open.
    pub open: u64,
    pub linked: bool,
}
