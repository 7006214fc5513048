//! Keeps the three states up to date, and carries out the steps that follow from them.

use super::SyncCommand;
use super::aside::Authors;
use super::hands::{Done, Hands, Sides, trouble};
use super::journal::Session;
use super::location::{Outcome, errno};
use super::plan::{Below, Pair, Planner, Side, States, Step, Thing, Way, is_below};
use super::report::Report;
use super::rules::{self, Rules};
use crate::commands::files::many;
use crate::failure::Failure;
use crate::interrupt;
use crate::poison::unpoisoned;
use baton_core::meta::changes::{Event, What};
use baton_core::types::{Errno, Kind};
use baton_fs_mount::tree::{Why, is_part};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The delay before a failed step is tried again.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of passes at a time. If steps are left after them, somebody changes things as fast as the passes
/// do.
const PASSES: usize = 50;
/// The number of attempts to copy a file that changes meanwhile. After them, the file is copied as it is.
const TRIES: u32 = 5;
/// The delay before a new folder is looked at again. The kernel reports a new folder before it watches the folder's
/// content.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

pub(super) struct Engine {
    pub(super) hands: Hands,
    pub(super) states: States,
    pub(super) rules: Rules,
    pub(super) way: Way,
    pub(super) excluded: Vec<String>,
    pub(super) authors: Authors,
    pub(super) report: Report,
    /// Steps that failed or were overtaken, by path: the time of the next attempt, and the number of attempts so far.
    put_off: HashMap<Below, (Instant, u32)>,
    look_again: Vec<(Instant, Below)>,
    /// Sides that were not listed completely yet. Without a complete list, a missing name does not mean a removal.
    unseen: HashSet<Side>,
    /// The session that the journal knows of.
    session: Option<Session>,
    /// Whether a step failed. Such a step may have left something hidden, or its change may still happen.
    broke_off: bool,
    /// The path of the folder in the tree.
    root: Vec<u8>,
    /// The ids of both folders, as in [`Thing::id`].
    ids: (u64, u64),
}

/// The result of a look at a path.
enum Found {
    /// Everything at the path and below it.
    All(BTreeMap<Below, Thing>),
    /// A known folder. Its content was not looked at.
    Folder(Thing),
}

impl Engine {
    pub(super) fn new(
        sync: &SyncCommand,
        hands: Hands,
        last: BTreeMap<Below, Pair>,
        root: Vec<u8>,
        ids: (u64, u64),
    ) -> Result<Engine, Failure> {
        let rules = Rules::read(&hands.here.root, &sync.exclude)?;
        Ok(Engine {
            hands,
            states: States { last, ..States::default() },
            rules,
            way: sync.way(),
            excluded: sync.exclude.clone(),
            authors: Authors::default(),
            report: Report::new(sync.json, sync.dry_run, sync.is_share),
            put_off: HashMap::new(),
            look_again: Vec::new(),
            unseen: Side::BOTH.into(),
            session: None,
            broke_off: false,
            root,
            ids,
        })
    }

    /// Looks at everything on both sides, at the same time.
    pub(super) fn look_at_both(&mut self) -> Result<(), Failure> {
        let (here, there) = std::thread::scope(|scope| {
            let here = scope.spawn(|| self.look(Side::Here, b"", true));
            let there = self.look(Side::There, b"", true);
            (here.join().unwrap_or(Err(Errno::EIO.into())), there)
        });
        self.looked(Side::Here, b"", here)?;
        self.looked(Side::There, b"", there)
    }

    /// Looks at everything on one side.
    pub(super) fn look_at_all(&mut self, side: Side) -> Result<(), Failure> {
        self.look_at(side, b"", true)
    }

    fn look_at(&mut self, side: Side, path: &[u8], deep: bool) -> Result<(), Failure> {
        let found = self.look(side, path, deep);
        self.looked(side, path, found)
    }

    /// Looks at a path and everything below it. The content of a known subfolder is skipped, unless `deep` is set.
    fn look(&self, side: Side, path: &[u8], deep: bool) -> Result<Found, Why> {
        let location = self.hands.on(side);
        let now = location.look(path)?;
        let before = self.states.on(side).get(path);
        let is_known = now.as_ref().zip(before).is_some_and(|(now, before)| now.is_folder() && now.id == before.id);
        match now {
            Some(now) if is_known && !deep && !path.is_empty() => Ok(Found::Folder(now)),
            _ => location.walk(path, &self.rules).map(Found::All),
        }
    }

    fn looked(&mut self, side: Side, path: &[u8], found: Result<Found, Why>) -> Result<(), Failure> {
        match found {
            Ok(Found::All(found)) => {
                self.states.found(side, path, found);
                if path.is_empty() {
                    self.unseen.remove(&side);
                }
            }
            Ok(Found::Folder(now)) => _ = self.states.on_mut(side).insert(path.to_vec(), now),
            Err(why) if path.is_empty() && !is_passing(&why) => {
                return Err(Failure::Failed(trouble(self.name_of(side).as_bytes(), &why)));
            }
            // The path keeps its last state until a look succeeds, so nothing counts as removed.
            Err(why) => {
                self.report.trouble(&trouble(path, &why));
                self.look_again.push((Instant::now() + AGAIN_AFTER, path.to_vec()));
            }
        }
        Ok(())
    }

    fn name_of(&self, side: Side) -> String {
        match side {
            Side::Here => self.hands.here.root.display().to_string(),
            Side::There => String::from_utf8_lossy(&self.root).into_owned(),
        }
    }

    pub(super) fn happened_here(&mut self, paths: &HashSet<PathBuf>) -> Result<(), Failure> {
        for path in paths {
            let Some(path) = self.hands.here.below(path) else { continue };
            if path.is_empty() || is_part(&path) {
                continue;
            }
            if path == rules::FILE.as_bytes() {
                self.rules = Rules::read(&self.hands.here.root, &self.excluded)?;
                self.look_at_all(Side::Here)?;
                self.look_at_all(Side::There)?;
            }
            let was_folder = self.states.here.get(&path).map(|thing| thing.id);
            self.look_at(Side::Here, &path, false)?;
            if let Some(now) = self.states.here.get(&path)
                && now.is_folder()
                && was_folder != Some(now.id)
            {
                self.look_again.push((Instant::now() + LOOK_AGAIN, path));
            }
        }
        Ok(())
    }

    pub(super) fn happened_there(&mut self, event: &Event, by: &str) -> Result<(), Failure> {
        let root = self.root.strip_suffix(b"/").unwrap_or(&self.root).to_vec();
        let mut paths: Vec<Below> = Vec::new();
        for path in event.path.iter().chain(&event.to) {
            if let Some(below) = path.strip_prefix(&root[..]).and_then(|rest| rest.strip_prefix(b"/")) {
                paths.push(below.to_vec());
            }
        }
        if event.has_more_names || event.path.is_none() {
            let same = self.states.there.iter().filter(|(_, thing)| thing.id == event.ino.0);
            paths.extend(same.map(|(path, _)| path.clone()));
        }
        let moves = matches!(event.what, What::Renamed | What::Exchanged);
        if moves && event.kind == Kind::Directory {
            self.hands.there.forget_folders();
        }
        for path in paths.iter().filter(|path| !path.is_empty() && !is_part(path)) {
            self.authors.note(path, by);
            self.look_at(Side::There, path, moves)?;
        }
        Ok(())
    }

    /// Cleans up after steps that broke off, in this run or in one that was killed. Returns whether none of their
    /// changes can still happen.
    pub(super) fn settle(&mut self) -> bool {
        if let Err(why) = self.hands.there.wait_for_changes() {
            self.report.trouble(&trouble(self.name_of(Side::There).as_bytes(), &why));
            return false;
        }
        for hidden in self.hands.journal.hidden() {
            if let Err(why) = self.hands.settle(&hidden, &mut self.states) {
                self.report.trouble(&trouble(&hidden.at, &why));
            }
        }
        self.broke_off = false;
        true
    }

    /// Keeps data that programs wrote to files after these were replaced or removed. Returns whether there was any.
    pub(super) fn keep_late(&mut self, all: bool) -> Result<bool, Failure> {
        let (here, there) = (self.hands.here.keep_late(all), self.hands.there.keep_late(all));
        let mut is_any = false;
        for (side, kept) in [(Side::Here, here), (Side::There, there)] {
            let kept = kept.unwrap_or_else(|why| {
                self.report.trouble(&trouble(b"data that was written late", &why));
                Vec::new()
            });
            for (name, beside) in &kept {
                self.report.late(name, beside);
                self.look_at(side, beside, true)?;
                is_any = true;
            }
        }
        Ok(is_any)
    }

    /// Looks again at the paths that are due for another look. Returns whether there may be something to do.
    pub(super) fn look_again(&mut self) -> Result<bool, Failure> {
        let late = self.keep_late(false)?;
        let now = Instant::now();
        let is_due = self.look_again.iter().any(|(when, _)| *when <= now);
        if is_due && self.broke_off && !self.settle() {
            self.look_again.iter_mut().for_each(|(when, _)| *when = (*when).max(now + AGAIN_AFTER));
            return Ok(late);
        }
        let due: Vec<Below> = self.look_again.extract_if(.., |(when, _)| *when <= now).map(|(_, path)| path).collect();
        for path in &due {
            self.look_at(Side::Here, path, true)?;
            self.look_at(Side::There, path, true)?;
        }
        let tries = self.put_off.values().any(|(when, _)| *when <= now);
        Ok(late || tries || !due.is_empty())
    }

    /// Returns whether both folders can be worked on. Fails if one of them is gone or was replaced by another one: all
    /// its files would look removed, and would be removed on the other side too.
    fn folders_are_there(&mut self) -> Result<bool, Failure> {
        for (side, id) in [(Side::Here, self.ids.0), (Side::There, self.ids.1)] {
            let name = self.name_of(side);
            match self.hands.on(side).look(b"") {
                Ok(Some(now)) if now.id == id => {}
                Ok(_) => {
                    let why = format!("{name} was removed or renamed: nothing more is kept in step");
                    return Err(Failure::Failed(why));
                }
                Err(why) if is_passing(&why) => {
                    self.report.trouble(&trouble(name.as_bytes(), &why));
                    self.look_again.push((Instant::now() + AGAIN_AFTER, Below::new()));
                    return Ok(false);
                }
                Err(why) => return Err(Failure::Failed(trouble(name.as_bytes(), &why))),
            }
        }
        Ok(true)
    }

    /// Carries out the steps that follow from the states. Returns whether none of them is put off.
    pub(super) fn work(&mut self) -> Result<bool, Failure> {
        if !self.folders_are_there()? || !self.unseen.is_empty() {
            return Ok(false);
        }
        for _ in 0..PASSES {
            let steps = self.next_steps();
            if steps.is_empty() || interrupt::came() {
                break;
            }
            if self.report.is_dry() {
                self.pretend(steps);
            } else {
                self.carry_out(steps)?;
            }
        }
        Ok(self.put_off.is_empty())
    }

    fn next_steps(&mut self) -> Vec<Step> {
        if self.states.are_unchanged() {
            self.put_off.clear();
            return Vec::new();
        }
        let now = Instant::now();
        let mut steps = self.states.renames(self.way);
        self.leave_put_off(&mut steps, now);
        if steps.is_empty() {
            let (states, hands, authors) = (&self.states, &self.hands, &self.authors);
            let mut is_same = |path: &[u8]| hands.there.is_same(&hands.here, path).unwrap_or(false);
            let aside = |path: &[u8], side: Side, thing: &Thing| authors.name_beside(states, path, side, thing);
            steps = Planner { states, way: self.way, is_same: &mut is_same, aside: &aside }.steps();
            // If a step is no longer planned, somebody else settled the matter.
            let wanted: HashSet<&Below> = steps.iter().map(Step::path).collect();
            self.put_off.retain(|path, _| wanted.contains(path));
            self.leave_put_off(&mut steps, now);
        }
        steps
    }

    fn leave_put_off(&self, steps: &mut Vec<Step>, now: Instant) {
        steps.retain(|step| self.put_off.get(step.path()).is_none_or(|(when, _)| *when <= now));
    }

    /// Reports the steps as if they were carried out, but changes neither side.
    fn pretend(&mut self, steps: Vec<Step>) {
        for step in steps {
            let done = match &step {
                Step::Copy { on, path } => {
                    let thing = self.states.on(on.other()).get(path).cloned();
                    thing.map_or(Done::So, |thing| Done::Has(*on, path.clone(), thing))
                }
                Step::Mode { on, path, mode } => match self.states.on(*on).get(path).cloned() {
                    Some(thing) => Done::Has(*on, path.clone(), Thing { mode: *mode, ..thing }),
                    None => Done::So,
                },
                _ => Done::So,
            };
            self.report.did(&step, &self.states);
            self.states.follow(&step, done);
        }
    }

    /// Carries out the steps: folders and renames one by one, because they need their order, and files many at a time.
    fn carry_out(&mut self, steps: Vec<Step>) -> Result<(), Failure> {
        let session = self.hands.there.session();
        if let Some(session) = session.filter(|_| session != self.session) {
            self.hands.journal.speaks(session).map_err(Failure::io("record the state of both folders"))?;
            self.session = Some(session);
        }
        let (agreed, steps): (Vec<Step>, Vec<Step>) = steps.into_iter().partition(|step| step.on().is_none());
        for step in &agreed {
            self.ended(step, Ok(Ok(Done::So)))?;
        }
        if !agreed.is_empty() {
            for path in self.states.forget_moved(&agreed) {
                self.hands.journal.note(&path, None).map_err(Failure::io("record the state of both folders"))?;
            }
        }
        let in_order = steps.iter().any(|step| matches!(step, Step::Rename { .. } | Step::Aside { .. }));
        let is_removal = |step: &Step| matches!(step, Step::Remove { .. });
        for group in steps.chunk_by(|one, next| is_removal(one) == is_removal(next)) {
            let is_folder = |step: &&Step| {
                let thing = |side: Side| self.states.on(side).get(step.path());
                match step {
                    Step::Remove { on, .. } => thing(*on).is_some_and(|thing| thing.is_folder()),
                    Step::Copy { on, .. } => thing(on.other()).is_some_and(|thing| thing.is_folder()),
                    _ => false,
                }
            };
            let (folders, others): (Vec<&Step>, Vec<&Step>) = group.iter().partition(is_folder);
            if in_order {
                self.one_by_one(group.iter().collect())?;
            } else if group.first().is_some_and(is_removal) {
                self.many(others)?;
                self.one_by_one(folders)?;
            } else {
                self.one_by_one(folders)?;
                self.many(others)?;
            }
        }
        Ok(())
    }

    fn one_by_one(&mut self, steps: Vec<&Step>) -> Result<(), Failure> {
        for step in steps {
            if interrupt::came() {
                return Ok(());
            }
            let outcome = self.hands.carry_out(step, &self.states, self.may_grow(step));
            self.ended(step, outcome)?;
        }
        self.hands.journal.flush().map_err(Failure::io("record the state of both folders"))
    }

    fn many(&mut self, steps: Vec<&Step>) -> Result<(), Failure> {
        /// The maximum number of steps between two flushes of the journal.
        const AT_ONCE: usize = 1_024;
        for steps in steps.chunks(AT_ONCE) {
            let ended = Mutex::new(Vec::new());
            let work = |step: &Step| {
                let outcome = self.hands.carry_out(step, &self.states, self.may_grow(step));
                unpoisoned(ended.lock()).push((step.clone(), outcome));
                Ok(())
            };
            let interrupted = many::each(steps.to_vec(), work).is_err();
            for (step, outcome) in unpoisoned(ended.into_inner()) {
                self.ended(&step, outcome)?;
            }
            self.hands.journal.flush().map_err(Failure::io("record the state of both folders"))?;
            if interrupted {
                return Ok(());
            }
        }
        Ok(())
    }

    fn may_grow(&self, step: &Step) -> bool {
        self.put_off.get(step.path()).is_some_and(|(_, tries)| *tries >= TRIES)
    }

    fn ended(&mut self, step: &Step, outcome: Outcome<Done>) -> Result<(), Failure> {
        match outcome {
            Ok(Ok(done)) => {
                self.put_off.remove(step.path());
                self.report.did(step, &self.states);
                if let Step::Rename { from, .. } = step {
                    self.forget_unsettled(from)?;
                }
                for path in self.states.follow(step, done) {
                    let pair = self.states.last.get(&path);
                    self.hands.journal.note(&path, pair).map_err(Failure::io("record the state of both folders"))?;
                }
                // Changes from just before the rename are reported under the old name. In a local folder, so are
                // changes of the next moment. So the new name is looked at now, and again a little later.
                if let Step::Rename { on, to, .. } | Step::Aside { on, to, .. } = step {
                    self.look_at(*on, to, true)?;
                    self.look_again.push((Instant::now() + LOOK_AGAIN, to.clone()));
                }
            }
            Ok(Err(_overtaken)) => {
                const SOON: Duration = Duration::from_millis(200);
                self.put_off(step.path(), SOON);
                for path in std::iter::once(step.path()).chain(step.to()) {
                    self.look_at(Side::Here, path, true)?;
                    self.look_at(Side::There, path, true)?;
                }
                if let Some(path) = self.states.stays(step) {
                    self.hands.journal.note(path, None).map_err(Failure::io("record the state of both folders"))?;
                }
            }
            Err(why) => {
                self.report.trouble(&trouble(step.path(), &why));
                self.put_off(step.path(), AGAIN_AFTER);
                self.broke_off = true;
                // The step may have happened nevertheless, or a part of it.
                for path in std::iter::once(step.path()).chain(step.to()) {
                    self.look_again.push((Instant::now() + AGAIN_AFTER, path.clone()));
                }
            }
        }
        Ok(())
    }

    /// Forgets the last state of those paths in a folder at which a step broke off. The step may have happened, and would
    /// look like somebody's change under the folder's new name.
    fn forget_unsettled(&mut self, folder: &[u8]) -> Result<(), Failure> {
        for hidden in self.hands.journal.hidden().iter().filter(|hidden| is_below(&hidden.name, folder)) {
            self.states.last.remove(&hidden.name);
            self.hands.journal.note(&hidden.name, None).map_err(Failure::io("record the state of both folders"))?;
        }
        Ok(())
    }

    fn put_off(&mut self, path: &[u8], by: Duration) {
        let (when, tries) = self.put_off.entry(path.to_vec()).or_insert((Instant::now(), 0));
        (*when, *tries) = (Instant::now() + by, *tries + 1);
    }
}

/// Whether the error is a timeout of the cluster, which may answer again. A change that was not answered in time may
/// still happen.
fn is_passing(why: &Why) -> bool {
    errno(why) == Some(Errno::ETIMEDOUT)
}
