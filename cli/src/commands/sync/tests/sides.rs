//! The world as the engine sees it. Each call is a move, before which programs may change something.

use super::world::{World, show};
use crate::commands::sync::hands::Sides;
use crate::commands::sync::hidden::{Hidden, last_of, staged};
use crate::commands::sync::journal::Journal;
use crate::commands::sync::location::{Brought, Discard, Location, Outcome, Overtaken};
use crate::commands::sync::plan::{Below, Body, Side, States, Step, Thing, parent};
use crate::commands::sync::report::Report;
use crate::commands::sync::rules::Rules;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Errno;
use baton_fs_mount::tree::{Why, is_part};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

/// A handle of the world. It also serves as the journal's file and as the report.
#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<World>>);

impl Shared {
    pub(super) fn new(seed: u64) -> Shared {
        Shared(Arc::new(Mutex::new(World::new(seed))))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap()
    }
}

impl io::Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut world = self.lock();
        if world.lives_for == 0 {
            return Err(io::Error::other("killed"));
        }
        world.journal.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut world = self.lock();
        if world.lives_for > 0 {
            world.flushed = world.journal.len();
        }
        Ok(())
    }
}

impl Report for Shared {
    fn did(&self, step: &Step, _: &States) {
        self.lock().say(format!("done: {} {step:?}", show(step.path())));
    }

    fn trouble(&mut self, what: &str) {
        self.lock().say(format!("trouble: {what}"));
    }

    fn had_trouble(&self) -> bool {
        self.lock().log.iter().any(|line| line.contains("trouble"))
    }
}

/// One side of the world.
struct Folder {
    side: Side,
    world: Shared,
}

impl Folder {
    fn change(&self, what: String, work: impl FnOnce(&mut World) -> Result<(), Errno>) -> Result<(), Why> {
        let mut world = self.world.lock();
        if world.moves()? {
            let outcome = work(&mut world);
            world.say(format!("sync {:?} {what}: {outcome:?}", self.side));
            outcome?;
        }
        // `baton sync` does not hear of the outcome if it is killed after the move, or if the answer is late.
        let is_late = world.is_busy && world.below(40) == 0;
        if world.lives_for == 0 || is_late { Err(Errno::ETIMEDOUT.into()) } else { Ok(()) }
    }

    /// Lists one folder in each move, so a thing that moves meanwhile may be seen twice or not at all.
    fn list(&self, path: &[u8], is_shown: impl Fn(&[u8]) -> bool) -> Result<BTreeMap<Below, Thing>, Why> {
        let mut found = BTreeMap::new();
        let mut left = Vec::from_iter(self.look(path)?.map(|thing| (path.to_vec(), thing)));
        while let Some((path, thing)) = left.pop() {
            if thing.is_folder() {
                let mut world = self.world.lock();
                world.moves()?;
                let entries = world.on(self.side).iter().filter(|(name, _)| parent(name) == path && is_shown(name));
                left.extend(entries.map(|(name, thing)| (name.clone(), thing.clone())));
            }
            found.extend((!path.is_empty()).then_some((path, thing)));
        }
        Ok(found)
    }
}

impl Location for Folder {
    fn look(&self, path: &[u8]) -> Result<Option<Thing>, Why> {
        let mut world = self.world.lock();
        world.moves()?;
        let root = path.is_empty().then_some(Thing { id: 0, mode: 0o755, time: 0, body: Body::Folder });
        Ok(world.on(self.side).get(path).cloned().or(root))
    }

    fn walk(&self, path: &[u8], _: &Rules) -> Result<BTreeMap<Below, Thing>, Why> {
        self.list(path, |name| !is_part(name))
    }

    fn rename(&self, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Why> {
        let what = format!("{how:?} {} -> {}", show(from), show(to));
        self.change(what, |world| {
            // The engine hears of its own change only if that gives a name to a hidden thing.
            if is_part(from) && how == RenameHow::NoReplace {
                world.report(self.side, to);
            }
            world.rename(self.side, from, to, how)
        })
    }

    fn remove(&self, path: &[u8], is_folder: bool) -> Result<(), Why> {
        self.change(format!("remove {}", show(path)), |world| match world.on(self.side).get(path) {
            Some(found) if found.is_folder() && !is_folder => Err(Errno::EISDIR),
            Some(found) if !found.is_folder() && is_folder => Err(Errno::ENOTDIR),
            _ => world.remove(self.side, path),
        })
    }

    fn make_folder(&self, path: &[u8], mode: u16) -> Result<(), Why> {
        self.change(format!("make {}", show(path)), |world| {
            if !world.is_folder(self.side, parent(path)) {
                return Err(Errno::ENOENT);
            }
            if world.on(self.side).contains_key(path) {
                return Err(Errno::EEXIST);
            }
            let id = world.new_id();
            world.on(self.side).insert(path.to_vec(), Thing { id, mode, time: 0, body: Body::Folder });
            Ok(())
        })
    }

    fn make_link(&self, _: &[u8], _: &[u8]) -> Result<(), Why> {
        unreachable!("no program makes links")
    }

    fn set_mode(&self, _: &[u8], _: u16) -> Result<(), Why> {
        Ok(())
    }

    /// Looks and removes in one moment. Later writes to a hidden file are the concern of [`super::late`].
    fn discard(&self, hidden: &Hidden, within: &[u8]) -> Result<Discard, Why> {
        let now = match self.look(&hidden.at)? {
            Some(_) => Some(hidden.at.clone()),
            None => self.list(within, |_| true)?.into_keys().find(|path| last_of(path) == last_of(&hidden.at)),
        };
        let mut outcome = Discard::Missing;
        let Some(now) = now else { return Ok(outcome) };
        self.change(format!("discard {}", show(&now)), |world| {
            if let Some(found) = world.on(self.side).get(&now).cloned() {
                let is_removed = hidden.knows(&found) && world.remove(self.side, &now).is_ok();
                outcome = if is_removed { Discard::Removed } else { Discard::Kept(now) };
            }
            Ok(())
        })?;
        Ok(outcome)
    }
}

pub(super) struct Both {
    here: Folder,
    there: Folder,
    journal: Journal,
}

impl Both {
    pub(super) fn new(world: &Shared, journal: Journal) -> Both {
        let [here, there] = Side::BOTH.map(|side| Folder { side, world: world.clone() });
        Both { here, there, journal }
    }
}

impl Sides for Both {
    fn on(&self, side: Side) -> &dyn Location {
        if side == Side::Here { &self.here } else { &self.there }
    }

    fn name_of(&self, side: Side) -> String {
        format!("{side:?}")
    }

    fn journal(&self) -> &Journal {
        &self.journal
    }

    fn now(&self) -> Instant {
        self.here.world.lock().now
    }

    fn at_once<T: Copy, R>(&self, things: &[T], work: impl Fn(T) -> R) -> Vec<R> {
        let mut things = things.to_vec();
        things.sort_by_cached_key(|_| self.here.world.lock().below(100));
        things.into_iter().map(work).collect()
    }

    fn record_session(&self) -> io::Result<()> {
        Ok(())
    }

    fn wait_for_changes(&self) -> Result<(), Why> {
        self.there.look(b"").map(drop)
    }

    fn is_same(&self, _: &[u8], here: &Thing, there: &Thing) -> Result<bool, Why> {
        self.there.change("compare".into(), |_| Ok(()))?;
        let texts = &self.here.world.lock().texts;
        Ok(texts.get(&(Side::Here, here.id)).is_some_and(|text| texts.get(&(Side::There, there.id)) == Some(text)))
    }

    fn bring(&self, on: Side, path: &[u8], thing: &Thing, _: (bool, bool)) -> Outcome<Brought> {
        let (world, made) = (&self.here.world, staged(path));
        let is_it = |now: Option<Thing>| now.is_some_and(|now| now.id == thing.id && now.body == thing.body);
        if !is_it(self.on(on.other()).look(path)?) {
            return Ok(Err(Overtaken));
        }
        let text = world.lock().text(on.other(), path);
        let (Some(text), true) = (text, is_it(self.on(on.other()).look(path)?)) else { return Ok(Err(Overtaken)) };
        let folder = if on == Side::Here { &self.here } else { &self.there };
        let mut copy = None;
        folder.change(format!("gets {text} as {}", show(&made)), |world| {
            if !world.is_folder(on, parent(&made)) {
                return Err(Errno::ENOENT);
            }
            world.write(on, &made, text);
            world.on(on).get_mut(&made).unwrap().time = thing.time;
            copy = world.on(on).get(&made).cloned();
            Ok(())
        })?;
        Ok(copy.map(|copy| (made, copy)).ok_or(Overtaken))
    }
}
