//! # Changes to the tree, for programs that watch it
//!
//! Every node applies the same commands in the same order. So each node can derive the changes by itself, and all nodes
//! report the same changes. A watcher can therefore continue at any other node.
//!
//! ```text
//!   state before, command, changed keys --Finder--> [Event] --at a Position--> Recent --after a Position--> watchers
//! ```
//!
//! Invariants:
//! * an event follows only from the state before the command, the command, and the keys that it changed;
//! * a [`Change`] has its [`Position`] in the log, and positions only grow;
//! * [`Recent`] returns either all changes after a position or [`Missed`], never a part of them.
//!
//! **Paths.** An event has the path that the object had when the command was applied. The names above the object are
//! looked up at that moment, through the place of the newest name in each inode. So a folder is watched by its path,
//! not by its inode: a rename of the folder, or of one above it, is the last event for the old path and the first one
//! for the new path. A file with several names is reported under its newest name. Watchers of all folders get these
//! events, because another name may lie in their folder.
//!
//! **Not reported** are the cluster's own commands (merging, freeing and moving slices), locks, and changes of files
//! without a name.

mod finder;
mod paths;
mod recent;

pub use finder::Finder;
pub use paths::path_of;
pub use recent::{Applied, Batch, Missed, Recent};

use crate::types::{Ino, Kind, Stamp};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The bytes of a path, starting at the tree's root, which is `/`.
pub type Path = Arc<[u8]>;

/// A position in the stream of changes: a log entry, and the number of this entry's changes before the position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub entry: u64,
    pub number: u32,
}

impl Position {
    /// Returns the position after all changes of an entry.
    pub fn after(entry: u64) -> Position {
        Position { entry, number: u32::MAX }
    }
}

/// `4711.2` is after the second change of entry 4711, and `4711` after the last one.
impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            u32::MAX => write!(f, "{}", self.entry),
            number => write!(f, "{}.{number}", self.entry),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a position in the log: expected a number as in 4711 or 4711.2")]
pub struct NoPosition(String);

impl FromStr for Position {
    type Err = NoPosition;

    fn from_str(text: &str) -> Result<Position, NoPosition> {
        let bad = || NoPosition(text.to_owned());
        let Some((entry, number)) = text.split_once('.') else {
            return text.parse().map(Position::after).map_err(|_| bad());
        };
        Ok(Position { entry: entry.parse().map_err(|_| bad())?, number: number.parse().map_err(|_| bad())? })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum What {
    /// A name was created, with a new object or for an existing one.
    Created,
    /// The bytes of a file changed.
    Written,
    /// A name was moved, and may have replaced another object.
    Renamed,
    /// Two names changed places.
    Exchanged,
    Removed,
    /// Mode, owner, times or extended attributes changed.
    Attributes,
}

/// One change by one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub what: What,
    pub ino: Ino,
    pub kind: Kind,
    /// The path of the object. The path is missing if it is longer than [`PATH_MAX`](crate::limits::PATH_MAX), or if
    /// the file lost its newest name but has others.
    pub path: Option<Path>,
    /// The new path of a renamed object, or the second path of an exchange.
    pub to: Option<Path>,
    /// Another object had the new path before, and lost it.
    pub replaced: bool,
    /// The changed file has more names than `path`.
    pub has_more_names: bool,
}

/// An event with its position, time and origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub at: Position,
    pub when: Stamp,
    /// The name by which the mount or the command introduced itself.
    pub by: Arc<str>,
    pub event: Event,
}

impl Event {
    /// Whether the event matters to a watcher of this path: it happened there or below, may have happened there, or
    /// moved a folder above.
    pub fn concerns(&self, watched: &[u8]) -> bool {
        let moves = matches!(self.what, What::Renamed | What::Exchanged);
        if self.path.is_none() || self.has_more_names || (moves && self.to.is_none()) {
            return true;
        }
        let mut paths = self.path.iter().chain(&self.to);
        paths.any(|path| is_in(path, watched) || (moves && is_in(watched, path)))
    }
}

/// Whether a path is this folder or lies below it.
pub fn is_in(path: &[u8], folder: &[u8]) -> bool {
    let folder = folder.strip_suffix(b"/").unwrap_or(folder);
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_read_as_they_are_written() {
        for position in [Position { entry: 4711, number: 2 }, Position::after(4711), Position::default()] {
            assert_eq!(position.to_string().parse(), Ok(position));
        }
        assert!(Position { entry: 4, number: 9 } < Position::after(4) && Position::after(4) < "5.1".parse().unwrap());
        for bad in ["", "x", "4.", ".4", "4.x", "-1"] {
            assert!(bad.parse::<Position>().is_err(), "{bad}");
        }
    }

    fn event(what: What, path: &str, to: Option<&str>) -> Event {
        let bytes = |text: &str| Path::from(text.as_bytes());
        let (path, to) = (Some(bytes(path)), to.map(bytes));
        Event { what, ino: Ino(7), kind: Kind::File, path, to, replaced: false, has_more_names: false }
    }

    #[test]
    fn a_folder_is_told_what_happens_in_it_and_when_one_above_it_moves() {
        let written = |path| event(What::Written, path, None);
        assert!(
            written("/a/b/c").concerns(b"/a/b") && written("/a/b").concerns(b"/a/b") && written("/x").concerns(b"/")
        );
        assert!(!written("/a/bc").concerns(b"/a/b") && !written("/a").concerns(b"/a/b"));
        let renamed = |path, to| event(What::Renamed, path, Some(to));
        assert!(renamed("/a/b/c", "/d").concerns(b"/a/b") && renamed("/d", "/a/b/c").concerns(b"/a/b"));
        assert!(renamed("/a", "/d").concerns(b"/a/b") && renamed("/d", "/a").concerns(b"/a/b"));
        assert!(!renamed("/a/c", "/a/d").concerns(b"/a/b"));
        assert!(Event { has_more_names: true, ..written("/x") }.concerns(b"/a/b"), "it may have a name there");
        assert!(Event { path: None, ..written("/x") }.concerns(b"/a/b"), "it may be there");
    }
}
