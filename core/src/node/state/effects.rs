//! The consequences of applied entries for the other parts of a node.

use crate::meta::Op;
use crate::meta::ops::Merge;
use crate::node::io::Output;
use crate::session::Reply;
use crate::types::{Ino, Members, NodeId, SessionId, SliceId};

/// A consequence of an applied item. Every node gets the same ones, in the same order; some concern only the leader.
#[derive(Debug)]
pub(in crate::node) enum Effect {
    Do(Output),
    /// A mount's command was in an applied entry, and had this outcome.
    Command {
        session: SessionId,
        number: u64,
        outcome: Outcome,
    },
    SessionOpened {
        session: SessionId,
        nonce: u64,
        is_new: bool,
    },
    SessionEnded(SessionId),
    /// Objects were delegated, returned or revoked.
    DelegationsChanged,
    /// The session has more locks than one step releases.
    MoreLocksToRelease(SessionId),
    /// These sessions no longer wait for a lock. Each comes with the ticket under which it waited.
    LocksCame(Vec<(SessionId, u64)>),
    /// An operator broke the session's locks on an object.
    LocksBroken(SessionId, Ino),
    /// Bytes were written to a file, and lie inline in the state.
    Inline {
        ino: Ino,
        start: u64,
        end: u64,
    },
    /// A merge was refused, because the file has changed meanwhile.
    NotMerged(Merge),
    /// An object has lost its last name.
    Unlinked(Ino),
    /// An object without a name is gone, or has a name again.
    OrphanGone(Ino),
    /// A file has covers: the extents below them can be freed.
    Covered(Ino),
    /// A step of freeing was applied. `is_unfinished`: more is left.
    Freed {
        ino: Ino,
        waste: Waste,
        is_unfinished: bool,
    },
    /// The named node need not keep its replica of the slice any more.
    Spare(NodeId, SliceId),
    /// A change of the list of nodes or of the version in force was applied.
    Changed,
    /// The first list of nodes.
    Founders(Members),
    /// The list of nodes, after an entry that changed it.
    Members(Members),
    /// The list of nodes in a state that was loaded.
    Listed(Members),
}

/// The outcome of a mount's command.
#[derive(Debug)]
pub(in crate::node) enum Outcome {
    /// The command was applied, or refused. `is_asked_about`: the kernel that sent the command will ask about the
    /// objects that the command touched.
    Applied { reply: Reply, is_asked_about: bool, refusal: Option<Box<Refusal>> },
    /// The command had been applied before.
    Known(Reply),
    /// The command had been applied before, and its mount has the reply.
    Settled,
    /// An earlier command of the session is missing.
    Early,
    /// The command's session is over.
    Gone,
}

/// The part of an object that must be freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::node) enum Waste {
    /// All of it: the object is an orphan that no program has open.
    Orphan,
    /// The extents below its covers.
    Covered,
}

/// A command that has found an object delegated to another session. Its mount repeats it after the return.
#[derive(Debug)]
pub(in crate::node) struct Refusal {
    pub(in crate::node) op: Op,
    /// The objects that must be free then. Those of the command's own session are not among them.
    pub(in crate::node) needs: Vec<Ino>,
}
