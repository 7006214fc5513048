//! The calls and results of programs, with the beginning and the end of each call. The checkers use nothing else.
//!
//! Times are numbers on a clock that all programs share and that never goes back. The recorder chooses the unit.

use super::data::{WriteId, whole};
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Errno, Ino};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};

/// The number of a name. There are only a few names, so that programs collide.
pub type NameId = u8;

/// A lock that programs take: the root with `flock`, or some of its bytes with `fcntl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockId {
    pub kind: LockKind,
    pub range: u8,
}

/// One call of a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Act {
    Create {
        dir: Ino,
        name: NameId,
        exclusive: bool,
    },
    Mkdir {
        dir: Ino,
        name: NameId,
    },
    Symlink {
        dir: Ino,
        name: NameId,
    },
    Link {
        ino: Ino,
        dir: Ino,
        name: NameId,
    },
    Unlink {
        dir: Ino,
        name: NameId,
    },
    Rmdir {
        dir: Ino,
        name: NameId,
    },
    Rename {
        dir: Ino,
        name: NameId,
        new_dir: Ino,
        new_name: NameId,
        how: RenameHow,
    },
    Lookup {
        dir: Ino,
        name: NameId,
    },
    List {
        dir: Ino,
    },
    Write {
        ino: Ino,
        at: Option<u64>,
        len: u64,
        id: WriteId,
    },
    /// Overwrites a page through a mapping, which never makes the file longer.
    Store {
        ino: Ino,
        offset: u64,
        len: u64,
        id: WriteId,
    },
    Read {
        ino: Ino,
        offset: u64,
        len: u64,
    },
    Truncate {
        ino: Ino,
        size: u64,
    },
    Punch {
        ino: Ino,
        offset: u64,
        len: u64,
    },
    Allocate {
        ino: Ino,
        offset: u64,
        len: u64,
        keep_size: bool,
    },
    CopyWithin {
        ino: Ino,
        from: u64,
        to: u64,
        len: u64,
    },
    /// Copies all of another file over the start of this one.
    Copy {
        source: Ino,
        ino: Ino,
    },
    SetXattr {
        ino: Ino,
        id: WriteId,
    },
    ListXattr {
        ino: Ino,
    },
    GetXattr {
        ino: Ino,
    },
    Stat {
        ino: Ino,
    },
    Chmod {
        ino: Ino,
        mode: u16,
    },
    Chown {
        ino: Ino,
        uid: u32,
    },
    /// Reads the mode with which the kernel checks permissions.
    Mode {
        ino: Ino,
    },
    /// Reads the owner with which the kernel checks permissions for this name.
    Owner {
        dir: Ino,
        name: NameId,
    },
    Open {
        ino: Ino,
        write: bool,
    },
    Release,
    Sync {
        ino: Ino,
    },
    Lock {
        lock: LockId,
        exclusive: bool,
        wait: bool,
    },
    Unlock {
        lock: LockId,
    },
    /// A process closes the root, which ends the locks of the process there.
    Flush,
    /// The last descriptor of an open file is closed, which ends the locks of the open file.
    ReleaseLocked,
    /// The locks ended with their session, or were broken. The programs do not know exactly when.
    LocksLost,
    /// The mount hears of its session's end. The locks are lost, but a call that still waits goes on in the next session.
    Fenced,
}

impl Act {
    pub(crate) fn makes_name(&self) -> bool {
        matches!(self, Act::Create { .. } | Act::Mkdir { .. } | Act::Symlink { .. })
    }

    pub(crate) fn only_reads(&self) -> bool {
        let finds = matches!(self, Act::Lookup { .. } | Act::Owner { .. } | Act::List { .. });
        let reads_xattrs = matches!(self, Act::GetXattr { .. } | Act::ListXattr { .. });
        finds || reads_xattrs || matches!(self, Act::Read { .. } | Act::Stat { .. } | Act::Mode { .. })
    }
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Saw {
    /// Unknown: the call may have taken effect or not, because it timed out or never ended, or its mount was fenced.
    Nothing,
    Failed(Errno),
    Done,
    Object(Ino),
    Listing(Vec<(NameId, Ino)>),
    Written {
        offset: u64,
        size: u64,
        version: u64,
    },
    Bytes(Vec<u8>),
    Size(u64),
    Copied(u64),
    Xattr(Option<WriteId>),
    HasXattr(bool),
    Mode(u16),
    Owner(Ino, u32),
}

#[derive(Clone, Debug)]
pub struct Record {
    /// The process. This number is unique over all incarnations of all mounts.
    pub client: u64,
    pub began: u64,
    /// `u64::MAX` if the call never ended or its outcome is unknown.
    pub ended: u64,
    pub act: Act,
    pub saw: Saw,
}

impl Record {
    /// Whether the call may take effect at any later time, or never.
    pub fn is_open(&self) -> bool {
        self.saw == Saw::Nothing
    }

    pub fn file(&self) -> Option<Ino> {
        match &self.act {
            Act::Write { ino, .. }
            | Act::Store { ino, .. }
            | Act::Read { ino, .. }
            | Act::Truncate { ino, .. }
            | Act::Punch { ino, .. }
            | Act::Allocate { ino, .. }
            | Act::CopyWithin { ino, .. }
            | Act::Copy { ino, .. }
            | Act::Stat { ino } => Some(*ino),
            _ => None,
        }
    }
}

/// Formats a record for a report. A write shows its first bytes, so that it can be compared with reads.
impl Display for Record {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "client {} {}..", self.client, self.began)?;
        if self.ended != u64::MAX {
            write!(f, "{}", self.ended)?;
        }
        write!(f, ": {:?}", self.act)?;
        if let Act::Write { len, id, .. } | Act::Store { len, id, .. } = &self.act {
            write!(f, " of {}", hex(&whole(*id, *len)))?;
        }
        match &self.saw {
            Saw::Bytes(bytes) => write!(f, " saw {}", hex(bytes)),
            saw => write!(f, " saw {saw:?}"),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    const SHOWN: usize = 64;
    let words = bytes.chunks(8).take(SHOWN / 8);
    let mut text: Vec<String> = words.map(|word| word.iter().map(|byte| format!("{byte:02x}")).collect()).collect();
    if bytes.len() > SHOWN {
        text.push(format!("and {} bytes more", bytes.len() - SHOWN));
    }
    text.join(" ")
}

#[derive(Debug, Default)]
pub struct History {
    pub records: Vec<Record>,
    /// The file that is only appended to.
    pub log: Option<Ino>,
}

impl History {
    pub fn begin(&mut self, client: u64, now: u64, act: Act) -> usize {
        self.records.push(Record { client, began: now, ended: u64::MAX, act, saw: Saw::Nothing });
        self.records.len() - 1
    }

    pub fn end(&mut self, at: usize, now: u64, saw: Saw) {
        // The checkers put a call after those that ended at its beginning. This end comes later than that.
        let overlaps = self.records.last().is_some_and(|latest| latest.began == now);
        let record = &mut self.records[at];
        // Answers from a cache take some time too, however short.
        let ended = (now + u64::from(overlaps)).max(record.began + 1);
        record.ended = if saw == Saw::Nothing { u64::MAX } else { ended };
        record.saw = saw;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_and_a_beginning_in_one_microsecond_keep_their_order() {
        let mut history = History::default();
        let [before, beside] = [1, 2].map(|client| history.begin(client, 0, Act::LocksLost));
        history.end(before, 10, Saw::Done);
        history.begin(3, 10, Act::LocksLost);
        history.end(beside, 10, Saw::Done);
        assert_eq!([before, beside].map(|call| history.records[call].ended), [10, 11]);
    }
}
