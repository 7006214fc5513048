//! Programs that repeat a few calls on the same few names, as log writers, queues and pollers do.
//!
//! Random programs pause and move on, so a call that keeps losing a race still ends soon. These programs never do.

use super::process::{Held, Process};
use crate::check::{Act, LockId, NameId};
use crate::names::home_of;
use crate::rng::Rng;
use Step::*;
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Ino;

/// A call on the loop's name, or on the object that the last call has found.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Opens the file for writing, or creates it.
    Create,
    Lookup,
    Open,
    Close,
    Append,
    Overwrite,
    Truncate,
    Punch,
    Read,
    Sync,
    Stat,
    Chmod,
    SetXattr,
    GetXattr,
    /// Renames or links the name to the loop's other name.
    Rename,
    Exchange,
    Link,
    Unlink,
    Mkdir,
    Rmdir,
    List,
    Lock,
    Unlock,
    /// Goes on with another name in the same directory.
    NextName,
    OtherName,
}

/// The loops that keep making or changing files, and so work ahead.
const WRITERS: &[&[Step]] = &[
    &[Lookup, Create, Append, Close],
    &[Lookup, Create, Overwrite],
    &[Lookup, Create, Append, Sync, Close],
    &[Lookup, Create, Truncate, Append, Read, Close],
    &[Lookup, Create, Append, Close, Rename],
    &[Lookup, Create, Append, Close, Exchange, Unlink, OtherName, Lookup, Create, Close, OtherName],
    &[Lookup, Create, Append, Close, Link, Unlink],
    &[Lookup, Create, Append, Close, OtherName, Unlink, OtherName, Link, Unlink],
    &[Lookup, Create, Append, Close, Unlink],
    &[Lookup, Create, Append, Close, NextName],
];
const OTHERS: &[&[Step]] = &[
    &[Lookup, Create, Punch, Close],
    &[Lookup, Open, Read, Close],
    &[Lookup, Stat],
    &[Lookup, Chmod],
    &[Lookup, Chmod, NextName],
    &[Lookup, SetXattr],
    &[Lookup, GetXattr],
    &[Lookup, Link, OtherName, Unlink, OtherName],
    &[Unlink],
    &[Rename],
    &[Exchange],
    &[Mkdir, Rmdir],
    &[Mkdir, Rename],
    &[List],
    &[List, Lookup, Stat, NextName],
    &[Lock, Unlock],
];
const DIRECTORIES: usize = 2;
const NAMES: usize = 3;

#[derive(Debug)]
pub(crate) struct Loop {
    steps: &'static [Step],
    next: usize,
    /// The loop's name and its other name, each with the number of its directory.
    names: [(usize, NameId); 2],
    dirs: Vec<Ino>,
    /// The time between two calls.
    pub(crate) pause: u64,
}

impl Loop {
    /// Chooses a loop. A busy one mostly writes, and so often that its mount asks for each delegation again at once.
    pub(crate) fn new(rng: &mut Rng, is_busy: bool) -> Loop {
        // One of each loop's names is the same for all.
        let mut names = [(0, 0), (rng.below(DIRECTORIES), rng.range(1, NAMES as u64) as NameId)];
        if rng.one_in(3) {
            names.reverse();
        }
        let pause = if is_busy { 200 } else { [5_000, 50_000, 500_000][rng.below(3)] };
        let loops = if rng.one_in(3) == is_busy { OTHERS } else { WRITERS };
        Loop { steps: loops[rng.below(loops.len())], next: 0, names, dirs: Vec::new(), pause }
    }

    /// Returns the next act of a process.
    pub(crate) fn next_act(&mut self, process: &mut Process, rng: &mut Rng) -> (Act, Option<Held>) {
        loop {
            // A busy neighbour keeps adding reads to the script, and others would wait for the lock meanwhile (seed 647).
            if process.locked.is_empty()
                && let Some(act) = process.script.pop_front()
            {
                return (act, None);
            }
            self.dirs.extend(process.home.pop());
            if self.dirs.len() < DIRECTORIES {
                let (dir, name) = (Ino::ROOT, home_of(self.dirs.len()));
                process.script.extend([Act::Mkdir { dir, name }, Act::Lookup { dir, name }]);
                continue;
            }
            let step = self.steps[self.next % self.steps.len()];
            self.next += 1;
            if let Some(act) = self.act_of(step, process, rng) {
                let held = if act == Act::Release { process.open.pop() } else { None };
                return (act, held);
            }
        }
    }

    /// Returns `None` for a step that makes no call, for example because the one before it has failed.
    fn act_of(&mut self, step: Step, process: &Process, rng: &mut Rng) -> Option<Act> {
        let [(dir, name), (new_dir, new_name)] = self.names.map(|(dir, name)| (self.dirs[dir], name));
        let (found, open) = (process.found, process.open.last().map(|held| held.ino));
        let lock = LockId { kind: LockKind::Flock, range: 0 };
        Some(match step {
            Lookup | Create if open.is_some() => return None,
            Create => found.map_or(Act::Create { dir, name, exclusive: false }, |ino| Act::Open { ino, write: true }),
            Lookup => Act::Lookup { dir, name },
            Open => Act::Open { ino: found?, write: false },
            Close => open.map(|_| Act::Release)?,
            Append => Act::Write { ino: open?, at: None, len: rng.range(8, 24), id: rng.next() },
            Overwrite => Act::Write { ino: open?, at: Some(0), len: 8, id: rng.next() },
            Truncate => Act::Truncate { ino: open?, size: 0 },
            Punch => Act::Punch { ino: open?, offset: 0, len: 8 },
            Read => Act::Read { ino: open?, offset: 0, len: 1_000 },
            Sync => Act::Sync { ino: open? },
            Stat => Act::Stat { ino: found? },
            Chmod => Act::Chmod { ino: found?, mode: 0o600 | rng.below(64) as u16 },
            SetXattr => Act::SetXattr { ino: found?, id: rng.next() },
            GetXattr => Act::GetXattr { ino: found? },
            Rename => Act::Rename { dir, name, new_dir, new_name, how: RenameHow::Replace },
            Exchange => Act::Rename { dir, name, new_dir, new_name, how: RenameHow::Exchange },
            Link => Act::Link { ino: found?, dir: new_dir, name: new_name },
            Unlink => Act::Unlink { dir, name },
            Mkdir => Act::Mkdir { dir, name },
            Rmdir => Act::Rmdir { dir, name },
            List => Act::List { dir },
            Lock if process.lock_file.is_none() => Act::Open { ino: process.lockable?, write: false },
            Lock => Act::Lock { lock, exclusive: true, wait: true },
            Unlock => Act::Unlock { lock: *process.locked.first()? },
            NextName => {
                self.names[0].1 = rng.below(NAMES) as NameId;
                return None;
            }
            OtherName => {
                self.names.reverse();
                return None;
            }
        })
    }
}
