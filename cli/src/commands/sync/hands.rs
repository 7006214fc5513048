//! Carries out steps. If somebody changed the same thing since the last look, a step does nothing, and is planned anew.

use super::here::Here;
use super::hidden::staged;
use super::journal::Journal;
use super::location::{Brought, Location, Names, Outcome, Overtaken, errno};
use super::plan::{Below, Body, Pair, Side, States, Step, Thing, is_in};
use super::there::There;
use crate::commands::files::many;
use crate::poison::unpoisoned;
use baton_core::types::Errno;
use baton_fs_mount::tree::Why;
use std::fmt::Display;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

pub(super) struct Hands {
    pub(super) here: Here,
    pub(super) there: There,
    pub(super) journal: Arc<Journal>,
}

/// The outcome of a step that was carried out.
pub(super) enum Done {
    /// Both sides are as the step says.
    So,
    /// This side has this thing at the path now, the same as the other side.
    Has(Side, Below, Thing),
}

impl Sides for Hands {
    fn on(&self, side: Side) -> &dyn Location {
        match side {
            Side::Here => &self.here,
            Side::There => &self.there,
        }
    }

    fn name_of(&self, side: Side) -> String {
        match side {
            Side::Here => self.here.root.display().to_string(),
            Side::There => String::from_utf8_lossy(&self.there.path()).into_owned(),
        }
    }

    fn journal(&self) -> &Journal {
        &self.journal
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn at_once<T: Copy + Send, R: Send>(&self, things: &[T], work: impl Fn(T) -> R + Sync) -> Vec<R> {
        if let [only] = things {
            return vec![work(*only)];
        }
        let results = Mutex::new(Vec::new());
        let _interrupted = many::each(things.to_vec(), |thing| {
            let result = work(thing);
            unpoisoned(results.lock()).push(result);
            Ok(())
        });
        unpoisoned(results.into_inner())
    }

    fn record_session(&self) -> io::Result<()> {
        self.there.session().map_or(Ok(()), |session| self.journal.speaks(session))
    }

    fn wait_for_changes(&self) -> Result<(), Why> {
        self.there.wait_for_changes()
    }

    fn is_same(&self, path: &[u8], here: &Thing, there: &Thing) -> Result<bool, Why> {
        self.here.open(path, here)?.map_or(Ok(false), |file| self.there.is_same(there, file))
    }

    fn bring(&self, on: Side, path: &[u8], thing: &Thing, how @ (_, may_grow): (bool, bool)) -> Outcome<Brought> {
        match on {
            Side::Here => self.there.fetch(&self.here, path, thing, may_grow),
            Side::There => self.there.send(&self.here, path, thing, how),
        }
    }
}

/// Both sides, and the way between them.
pub(super) trait Sides: Sync {
    fn on(&self, side: Side) -> &dyn Location;

    fn name_of(&self, side: Side) -> String;
    fn journal(&self) -> &Journal;
    fn now(&self) -> Instant;
    /// Works on all things at the same time, and returns the results in any order. After Ctrl-C, some are missing.
    fn at_once<T: Copy + Send, R: Send>(&self, things: &[T], work: impl Fn(T) -> R + Sync) -> Vec<R>;
    /// Records the session with the cluster, so that the next run can end it.
    fn record_session(&self) -> io::Result<()>;
    /// Waits until no earlier change can still happen.
    fn wait_for_changes(&self) -> Result<(), Why>;
    /// Whether these two files, which were seen at `path`, are known to have the same bytes.
    fn is_same(&self, path: &[u8], here: &Thing, there: &Thing) -> Result<bool, Why>;

    /// Brings a file to the side `on`. `how` says whether the name is free there, and whether the file is copied as it
    /// is even if it changes meanwhile.
    fn bring(&self, on: Side, path: &[u8], thing: &Thing, how: (bool, bool)) -> Outcome<Brought>;

    fn names(&self, on: Side) -> Names<'_> {
        Names { on, location: self.on(on), journal: self.journal() }
    }

    /// Carries out a step. With `may_grow`, a file that is written to all the time is copied as it is.
    fn carry_out(&self, step: &Step, states: &States, may_grow: bool) -> Outcome<Done> {
        let so = |outcome: Result<(), Overtaken>| outcome.map(|()| Done::So);
        match step {
            Step::Agree { .. } => Ok(Ok(Done::So)),
            Step::Rename { on, from, to } => Ok(so(self.names(*on).rename(from, to, states.on(*on).get(to))?)),
            Step::Aside { on, from, to } => Ok(so(self.names(*on).rename(from, to, None)?)),
            Step::Remove { on, path } => match states.on(*on).get(path) {
                Some(old) => Ok(so(self.names(*on).remove(path, old)?)),
                None => Ok(Err(Overtaken)),
            },
            Step::Mode { on, path, mode } => {
                self.on(*on).set_mode(path, *mode)?;
                let now = states.on(*on).get(path).map(|thing| Thing { mode: *mode, ..thing.clone() });
                Ok(now.map(|now| Done::Has(*on, path.clone(), now)).ok_or(Overtaken))
            }
            Step::Copy { on, path } => {
                let Some(thing) = states.on(on.other()).get(path) else { return Ok(Err(Overtaken)) };
                let copied = self.copy(*on, path, thing, states.on(*on).get(path), may_grow)?;
                Ok(copied.map(|now| Done::Has(*on, path.clone(), now)))
            }
        }
    }

    fn copy(&self, on: Side, path: &[u8], thing: &Thing, old: Option<&Thing>, may_grow: bool) -> Outcome<Thing> {
        let location = self.on(on);
        let brought = match &thing.body {
            Body::File { .. } => self.bring(on, path, thing, (old.is_none(), may_grow))?,
            // No folder is made under a hidden name. If a kill left it there, nothing in it would be kept in step.
            Body::Folder | Body::MountPoint => {
                return match old.map_or(Ok(Ok(())), |old| self.names(on).remove(path, old))? {
                    Ok(()) => make_folder(location, path, thing.mode),
                    Err(overtaken) => Ok(Err(overtaken)),
                };
            }
            Body::Link(target) => {
                let to = staged(path);
                location.make_link(&to, target)?;
                location.look(&to)?.map(|link| (to, link)).ok_or(Overtaken)
            }
        };
        let Ok((made, now)) = brought else { return Ok(Err(Overtaken)) };
        let outcome = match old {
            Some(old) => self.names(on).replace(made, &now, path, old)?,
            None if made == path => Ok(()),
            None => {
                let outcome = self.names(on).rename(&made, path, None);
                if !matches!(outcome, Ok(Ok(()))) {
                    let _gone = location.remove(&made, false);
                }
                outcome?
            }
        };
        Ok(outcome.map(|()| now))
    }
}

fn make_folder(location: &dyn Location, path: &[u8], mode: u16) -> Outcome<Thing> {
    match location.make_folder(path, mode) {
        Err(why) if matches!(errno(&why), Some(Errno::EEXIST | Errno::ENOENT)) => Ok(Err(Overtaken)),
        outcome => {
            outcome?;
            // Somebody may have renamed the new folder and written a file in its place, which is in step with nothing.
            Ok(location.look(path)?.filter(Thing::is_folder).ok_or(Overtaken))
        }
    }
}

impl States {
    /// Updates the three states after a step was carried out. Returns the paths whose last state changed.
    pub(super) fn follow(&mut self, step: &Step, done: Done) -> Vec<Below> {
        if let Done::Has(side, path, now) = done {
            self.on_mut(side).insert(path, now);
        }
        match step {
            Step::Rename { on, from, to } => {
                let below: Vec<Below> = self.last.keys().filter(|path| is_in(path, from)).cloned().collect();
                self.renamed(*on, from, to);
                let moved = below.iter().map(|path| [to, &path[from.len()..]].concat());
                moved.chain(below.iter().cloned()).collect()
            }
            Step::Aside { on, from, to } => {
                super::plan::move_all(self.on_mut(*on), from, to);
                self.last.remove(from);
                vec![from.clone()]
            }
            Step::Remove { on, path } => {
                self.on_mut(*on).remove(path);
                self.agree(path)
            }
            Step::Copy { path, .. } | Step::Mode { path, .. } | Step::Agree { path } => self.agree(path),
        }
    }

    /// Lets a folder stay on both sides if it could not be removed because of content that is never kept in step.
    /// Forgets the folder's last state, and returns its path. Called when a step was overtaken, after both sides were
    /// looked at again.
    pub(super) fn stays<'s>(&mut self, step: &'s Step) -> Option<&'s Below> {
        let Step::Remove { path, .. } = step else { return None };
        let is_empty = |side: Side| !self.on(side).keys().any(|other| super::plan::is_below(other, path));
        Side::BOTH.into_iter().all(is_empty).then(|| {
            self.last.remove(path);
            path
        })
    }

    fn agree(&mut self, path: &Below) -> Vec<Below> {
        match (self.here.get(path), self.there.get(path)) {
            (Some(here), Some(there)) => {
                let pair = Pair { here: here.clone(), there: there.clone() };
                self.last.insert(path.clone(), pair);
            }
            (None, None) => drop(self.last.remove(path)),
            // One side's thing was removed to make room for the other side's.
            _ => return Vec::new(),
        }
        vec![path.clone()]
    }
}

/// Returns the text of an error, with the path that it is about.
pub(super) fn trouble(path: &[u8], why: &impl Display) -> String {
    format!("{}: {why}", String::from_utf8_lossy(path))
}
