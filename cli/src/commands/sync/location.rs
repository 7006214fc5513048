//! One of the two folders that are kept in step, and changes of names in it that lose nothing.
//!
//! Somebody may write to a file between the last look at it and its removal. So the file first gets a hidden name, in
//! one atomic rename, and is looked at after that. If the file differs from the last look, it gets its name back.
//! Hidden names are recorded before they are used ([`Journal`]), because this process may be killed, or the network cut,
//! in the middle.

use super::aside::names_beside;
use super::hidden::{Hidden, staged};
use super::journal::Journal;
use super::plan::{Below, Side, Thing};
use super::rules::Rules;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Errno;
use baton_fs_mount::tree::Why;
use std::collections::BTreeMap;

/// A folder, local or in the tree. Paths are relative to the folder, and the empty path is the folder itself.
pub(super) trait Location: Sync {
    /// Returns the thing at a path, if there is one. Pipes, sockets and devices do not count: they cannot be kept in
    /// step.
    fn look(&self, path: &[u8]) -> Result<Option<Thing>, Why>;
    /// Lists a path and everything below it, except for things that the rules leave out.
    fn walk(&self, path: &[u8], rules: &Rules) -> Result<BTreeMap<Below, Thing>, Why>;
    fn rename(&self, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Why>;
    fn remove(&self, path: &[u8], is_folder: bool) -> Result<(), Why>;
    fn make_folder(&self, path: &[u8], mode: u16) -> Result<(), Why>;
    fn make_link(&self, path: &[u8], target: &[u8]) -> Result<(), Why>;
    fn set_mode(&self, path: &[u8], mode: u16) -> Result<(), Why>;

    /// Removes a hidden thing if it is a known one. Somebody may have renamed its folder, so the folder `within` and
    /// everything below it is searched if the thing is not at its path.
    fn discard(&self, hidden: &Hidden, within: &[u8]) -> Result<Discard, Why>;
}

/// The result of [`Location::discard`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Discard {
    Removed,
    /// The thing is somebody's change, and has this path now.
    Kept(Below),
    /// The thing was not found, so it stays in the journal: see [`missing`](super::missing).
    Missing,
}

/// A thing that was made on one side, and its path there: a hidden one, or the final one already.
pub(super) type Brought = (Below, Thing);

/// The sign that somebody changed a thing since the last look at it, so that another look is needed.
pub(super) struct Overtaken;

pub(super) type Outcome<T> = Result<Result<T, Overtaken>, Why>;

/// Returns the number of an error, whichever side it comes from.
pub(super) fn errno(why: &Why) -> Option<Errno> {
    match why {
        Why::Refused(errno) => Some(*errno),
        Why::Local(error) => error.raw_os_error().and_then(Errno::from_code),
        Why::NoFolder(_) => Some(Errno::ENOENT),
        Why::LeadsOut(_) => None,
    }
}

/// Changes names on one side.
pub(super) struct Names<'p> {
    pub(super) on: Side,
    pub(super) location: &'p dyn Location,
    pub(super) journal: &'p Journal,
}

impl Names<'_> {
    /// Gives a thing the name `to`. With `old`, the name must still belong to `old`, which is then removed. Otherwise
    /// the name must be free.
    pub(super) fn rename(&self, from: &[u8], to: &[u8], old: Option<&Thing>) -> Outcome<()> {
        let Some(old) = old else {
            return match self.location.rename(from, to, RenameHow::NoReplace) {
                Err(why) if matches!(errno(&why), Some(Errno::EEXIST | Errno::ENOENT)) => Ok(Err(Overtaken)),
                outcome => outcome.map(Ok),
            };
        };
        match self.location.rename(from, to, RenameHow::Exchange) {
            Err(why) if errno(&why) == Some(Errno::ENOENT) => return Ok(Err(Overtaken)),
            outcome => outcome?,
        }
        let replaced = self.location.look(from)?;
        if replaced.is_some_and(|replaced| replaced.id == old.id && !replaced.differs(old)) {
            return self.remove(from, old);
        }
        self.change_back(from, to)?;
        Ok(Err(Overtaken))
    }

    /// Puts `new`, which has the hidden name `made`, in the place of `old`, and removes `old`. If somebody changed
    /// `old` meanwhile, it keeps its name.
    pub(super) fn replace(&self, made: Below, new: &Thing, name: &[u8], old: &Thing) -> Outcome<()> {
        let hidden = Hidden { on: self.on, at: made, name: name.to_vec(), known: vec![new.clone(), old.clone()] };
        self.journal.hides(&hidden)?;
        match self.location.rename(&hidden.at, name, RenameHow::Exchange) {
            Err(why) if errno(&why) == Some(Errno::ENOENT) => {}
            outcome => {
                outcome?;
                let Discard::Kept(now) = self.discard(&hidden, b"")? else { return Ok(Ok(())) };
                self.change_back(&now, &hidden.name_at(&now))?;
            }
        }
        self.settle(&hidden, b"")?;
        Ok(Err(Overtaken))
    }

    /// Removes a thing if it is still the same as `old`.
    pub(super) fn remove(&self, path: &[u8], old: &Thing) -> Outcome<()> {
        if old.is_folder() {
            return match self.location.remove(path, true) {
                Err(why) if errno(&why) == Some(Errno::ENOENT) => Ok(Ok(())),
                // The folder has new content, or content that is left out; or it is a file by now.
                Err(why) if matches!(errno(&why), Some(Errno::ENOTEMPTY | Errno::EEXIST | Errno::ENOTDIR)) => {
                    Ok(Err(Overtaken))
                }
                outcome => outcome.map(Ok),
            };
        }
        let hidden = Hidden { on: self.on, at: staged(path), name: path.to_vec(), known: vec![old.clone()] };
        self.journal.hides(&hidden)?;
        match self.location.rename(path, &hidden.at, RenameHow::NoReplace) {
            Err(why) if errno(&why) == Some(Errno::ENOENT) => {
                self.journal.hides_no_more(&hidden)?;
                return Ok(Ok(()));
            }
            outcome => outcome?,
        }
        let Discard::Kept(_) = self.discard(&hidden, b"")? else { return Ok(Ok(())) };
        self.settle(&hidden, b"")?;
        Ok(Err(Overtaken))
    }

    /// Cleans up after a step that broke off. A known thing is removed. Somebody's change gets its name back, or one
    /// beside it. Returns whether the thing was found, at its path or below `within`.
    pub(super) fn settle(&self, hidden: &Hidden, within: &[u8]) -> Result<bool, Why> {
        let outcome = self.discard(hidden, within)?;
        if let Discard::Kept(now) = &outcome {
            self.give_back(now, &hidden.name_at(now))?;
            self.journal.hides_no_more(hidden)?;
        }
        Ok(outcome != Discard::Missing)
    }

    /// Removes a hidden thing if it is a known one, and records that.
    fn discard(&self, hidden: &Hidden, within: &[u8]) -> Result<Discard, Why> {
        let outcome = self.location.discard(hidden, within)?;
        if outcome == Discard::Removed {
            self.journal.hides_no_more(hidden)?;
        }
        Ok(outcome)
    }

    fn give_back(&self, now: &[u8], name: &[u8]) -> Result<(), Why> {
        let time = self.location.look(now)?.map_or(0, |found| found.time);
        for name in std::iter::once(name.to_vec()).chain(names_beside(name, self.on, None, time)) {
            match self.location.rename(now, &name, RenameHow::NoReplace) {
                Err(why) if errno(&why) == Some(Errno::EEXIST) => {}
                outcome => return outcome,
            }
        }
        Ok(())
    }

    fn change_back(&self, from: &[u8], to: &[u8]) -> Result<(), Why> {
        match self.location.rename(from, to, RenameHow::Exchange) {
            // Somebody renamed or removed the thing at `to`, and perhaps gave that name to something else.
            Err(why) if errno(&why) == Some(Errno::ENOENT) => {
                match self.location.rename(from, to, RenameHow::NoReplace) {
                    Err(why) if matches!(errno(&why), Some(Errno::EEXIST | Errno::ENOENT)) => Ok(()),
                    outcome => outcome,
                }
            }
            outcome => outcome,
        }
    }
}
