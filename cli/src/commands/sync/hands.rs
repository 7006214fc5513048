//! Carries out steps. If somebody changed the same thing since the last look, a step does nothing, and is planned anew.

use super::here::Here;
use super::journal::Journal;
use super::location::{Hidden, Location, Memory, Names, Outcome, Overtaken, errno, staged};
use super::plan::{Below, Body, Pair, Side, States, Step, Thing};
use super::there::There;
use baton_core::types::Errno;
use baton_fs_mount::tree::Why;
use std::collections::HashSet;

pub(super) struct Hands {
    pub(super) here: Here,
    pub(super) there: There,
    pub(super) journal: Journal,
}

/// The outcome of a step that was carried out.
pub(super) enum Done {
    /// Both sides are as the step says.
    So,
    /// This side has this thing at the path now, the same as the other side.
    Has(Side, Below, Thing),
}

/// A file that was brought to the other side.
pub(super) enum Brought {
    /// The file has its name already.
    Named(Thing),
    /// The file is at this hidden path.
    Hidden(Below),
}

impl Sides for Hands {
    fn on(&self, side: Side) -> &dyn Location {
        match side {
            Side::Here => &self.here,
            Side::There => &self.there,
        }
    }

    fn memory(&self) -> &dyn Memory {
        &self.journal
    }

    fn bring(&self, on: Side, path: &[u8], thing: &Thing, (is_new, may_grow): (bool, bool)) -> Outcome<Brought> {
        if on == Side::Here {
            return Ok(self.there.fetch(&self.here, path, thing, may_grow)?.map(Brought::Hidden));
        }
        if is_new && !may_grow {
            match self.there.send_short(&self.here, path, thing)? {
                Ok(None) => {}
                Ok(Some(sent)) => return Ok(Ok(Brought::Named(sent))),
                Err(overtaken) => return Ok(Err(overtaken)),
            }
        }
        Ok(self.there.send(&self.here, path, thing, may_grow)?.map(Brought::Hidden))
    }
}

/// Both sides, and the way between them.
pub(super) trait Sides {
    fn on(&self, side: Side) -> &dyn Location;

    fn memory(&self) -> &dyn Memory;

    /// Brings a file to the side `on`. `how` says whether the name is free there, and whether the file is copied as it
    /// is even if it changes meanwhile.
    fn bring(&self, on: Side, path: &[u8], thing: &Thing, how: (bool, bool)) -> Outcome<Brought>;

    fn names(&self, on: Side) -> Names<'_> {
        Names { on, location: self.on(on), memory: self.memory() }
    }

    /// Cleans up after a step that broke off. No step may be under way.
    fn settle(&self, hidden: &Hidden, states: &mut States) -> Result<(), Why> {
        if self.on(hidden.on).look(&hidden.name)?.map(|now| now.id) != hidden.known.last().map(|old| old.id) {
            self.memory().forgets(&hidden.name)?;
            states.last.remove(&hidden.name);
        }
        self.names(hidden.on).settle(hidden)
    }

    /// Carries out a step. With `may_grow`, a file that is written to all the time is copied as it is.
    fn carry_out(&self, step: &Step, states: &States, may_grow: bool) -> Outcome<Done> {
        let so = |outcome: Result<(), Overtaken>| outcome.map(|()| Done::So);
        match step {
            Step::Agree { .. } => Ok(Ok(Done::So)),
            Step::Rename { on, from, to } | Step::Aside { on, from, to } => {
                Ok(so(self.names(*on).rename(from, to, states.on(*on).get(to))?))
            }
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
        let made = match &thing.body {
            Body::File { .. } => match self.bring(on, path, thing, (old.is_none(), may_grow))? {
                Ok(Brought::Named(now)) => return Ok(Ok(now)),
                Ok(Brought::Hidden(made)) => made,
                Err(overtaken) => return Ok(Err(overtaken)),
            },
            Body::Folder if old.is_none() => return make_folder(location, path, thing.mode),
            Body::Folder => {
                let to = staged(path);
                location.make_folder(&to, thing.mode)?;
                to
            }
            Body::Link(target) => {
                let to = staged(path);
                location.make_link(&to, target)?;
                to
            }
        };
        // The new thing is looked at while its name is hidden: nobody else can have changed it yet.
        let Some(now) = location.look(&made)? else { return Ok(Err(Overtaken)) };
        let outcome = match old {
            Some(old) => self.names(on).replace(made, &now, path, old)?,
            None => {
                let outcome = self.names(on).rename(&made, path, None);
                if !matches!(outcome, Ok(Ok(()))) {
                    let _gone = location.remove(&made, thing.is_folder());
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

    /// Forgets the old names of objects that the steps `agreed` found in step under another name, and returns these
    /// names. If such an object comes back to its old name, that is a change.
    pub(super) fn forget_moved(&mut self, agreed: &[Step]) -> Vec<Below> {
        let mut moved = Vec::new();
        for side in Side::BOTH {
            let agreed = agreed.iter().filter_map(|step| self.last.get(step.path()));
            let ids: HashSet<u64> = agreed.map(|pair| pair.on(side).id).collect();
            let has = |path: &Below, id: u64| self.on(side).get(path).is_some_and(|now| now.id == id);
            let known = self.last.iter().map(|(path, pair)| (path, pair.on(side).id));
            moved.extend(known.filter(|(path, id)| ids.contains(id) && !has(path, *id)).map(|(path, _)| path.clone()));
        }
        moved.iter().for_each(|path| _ = self.last.remove(path));
        moved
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

fn is_in(path: &[u8], folder: &[u8]) -> bool {
    path == folder || super::plan::is_below(path, folder)
}

/// Returns the text of an error, with the path that it is about.
pub(super) fn trouble(path: &[u8], why: &Why) -> String {
    format!("{}: {why}", String::from_utf8_lossy(path))
}
