//! Keeps the three states up to date, and runs the passes that follow from them.
//!
//! The states are never exact: reports come late, and a file that moves during a look is seen twice or not at all. So
//! a file may be removed by mistake, because its twin on the other side seems gone. The twin is then found and copied
//! back. Three rules make sure that it is still there:
//!
//! 1. The two files of a [`Pair`] had the same bytes, and only an unchanged file of a pair is removed or replaced.
//! 2. A pass does not remove both ([`States::spare_twins`]).
//! 3. All pairs of a removed file are forgotten before the next plan, even after a kill ([`Engine::forget_removed`]).

use super::aside::Authors;
use super::hands::{Done, Sides, trouble};
use super::location::errno;
use super::missing::Missing;
use super::pass::{End, Pass};
use super::plan::{Below, Pair, Planner, Side, States, Step, Thing, Way, topmost};
use super::report::Report;
use super::rules::Rules;
use crate::failure::Failure;
use crate::interrupt;
use baton_core::types::Errno;
use baton_fs_mount::tree::Why;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::time::{Duration, Instant};

/// The delay before a step is tried again that somebody's change overtook.
const SOON: Duration = Duration::from_millis(200);
/// The delay before a failed step is tried again.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of passes at a time. If steps are left after them, somebody changes things as fast as the passes
/// do.
const PASSES: usize = 50;
/// The number of attempts to copy a file that changes meanwhile. After them, the file is copied as it is.
const TRIES: u32 = 5;
/// The number of attempts after which a step that is always overtaken counts as failed.
const OVERTAKEN_MAX: u32 = 20;
/// The delay before a new folder is looked at again. The kernel reports a new folder before it watches the folder's
/// content.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

pub(super) struct Engine<S> {
    pub(super) sides: S,
    pub(super) states: States,
    pub(super) options: Options,
    pub(super) authors: Authors,
    pub(super) report: Box<dyn Report>,
    /// Steps that failed or were overtaken, by path: the time of the next attempt, and the number of attempts so far.
    put_off: HashMap<Below, (Instant, u32)>,
    look_again: Vec<(Instant, Below)>,
    missing: Missing,
    /// Sides that still need a complete look. Without it, a missing name does not mean a removal.
    unseen: HashSet<Side>,
    /// Whether the cluster has not answered in time. A change may still happen then.
    is_unanswered: bool,
}

pub(super) struct Options {
    pub(super) rules: Rules,
    pub(super) way: Way,
    /// Whether steps are only reported.
    pub(super) is_dry: bool,
    /// The ids of both folders, as in [`Thing::id`].
    pub(super) ids: (u64, u64),
}

/// The result of a look at a path.
enum Found {
    /// Everything at the path and below it.
    All(BTreeMap<Below, Thing>),
    /// A known folder. Its content was not looked at.
    Folder(Thing),
}

impl<S: Sides> Engine<S> {
    pub(super) fn new(sides: S, last: BTreeMap<Below, Pair>, options: Options, report: Box<dyn Report>) -> Self {
        Engine {
            sides,
            states: States { last, ..States::default() },
            options,
            authors: Authors::default(),
            report,
            put_off: HashMap::new(),
            look_again: Vec::new(),
            missing: Missing::default(),
            unseen: Side::BOTH.into(),
            is_unanswered: false,
        }
    }

    /// Cleans up after an earlier run, and looks at everything on both sides.
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        self.settle()?;
        let (sides, rules) = (&self.sides, &self.options.rules);
        for (side, found) in sides.at_once(&Side::BOTH, |side| (side, sides.on(side).walk(b"", rules))) {
            self.looked(side, b"", found.map(Found::All))?;
        }
        Ok(())
    }

    /// Ends a single run, after which no report is heard any more.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.missing.give_up(self.sides.journal()).map_err(not_recorded)
    }

    /// Looks at everything on one side.
    pub(super) fn look_at_all(&mut self, side: Side) -> Result<(), Failure> {
        self.look_at(side, b"", true)
    }

    pub(super) fn look_at(&mut self, side: Side, path: &[u8], deep: bool) -> Result<(), Failure> {
        let found = self.look(side, path, deep);
        self.looked(side, path, found)?;
        // The states lack a folder that the rules leave out.
        if deep && self.states.on(side).get(path).is_none_or(Thing::is_folder) {
            self.missing.reported(side, path);
        }
        Ok(())
    }

    /// Looks at a path and everything below it. The content of a known subfolder is skipped, unless `deep` is set.
    fn look(&self, side: Side, path: &[u8], deep: bool) -> Result<Found, Why> {
        let location = self.sides.on(side);
        let now = location.look(path)?;
        let before = self.states.on(side).get(path);
        let is_known = now.as_ref().zip(before).is_some_and(|(now, before)| now.is_folder() && now.id == before.id);
        match now {
            Some(now) if is_known && !deep && !path.is_empty() => Ok(Found::Folder(now)),
            _ => location.walk(path, &self.options.rules).map(Found::All),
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
                return Err(Failure::Failed(trouble(self.sides.name_of(side).as_bytes(), &why)));
            }
            // The path keeps its last state until a look succeeds, so nothing counts as removed.
            Err(why) => {
                self.report.trouble(&trouble(path, &why));
                self.look_after(AGAIN_AFTER, path);
                self.is_unanswered |= is_passing(&why);
                if path.is_empty() {
                    self.unseen.insert(side);
                }
            }
        }
        Ok(())
    }

    /// Looks at a local path at which the kernel reported a change.
    pub(super) fn changed_here(&mut self, path: &[u8]) -> Result<(), Failure> {
        // A known folder may have been moved away and back, with changes in between.
        self.look_at(Side::Here, path, true)?;
        if self.states.here.get(path).is_some_and(Thing::is_folder) {
            self.look_after(LOOK_AGAIN, path);
        }
        Ok(())
    }

    fn look_after(&mut self, delay: Duration, path: &[u8]) {
        self.look_again.push((self.sides.now() + delay, path.to_vec()));
    }

    /// Whether a path has to be looked at again, as after a failure to read it.
    pub(super) fn has_looks_left(&self) -> bool {
        !self.look_again.is_empty()
    }

    /// Whether the time has come for another look, or for a step that was put off.
    pub(super) fn is_due(&self) -> bool {
        let (looks, steps) = (self.look_again.iter().map(|look| look.0), self.put_off.values().map(|step| step.0));
        looks.chain(steps).min().is_some_and(|when| when <= self.sides.now())
    }

    /// Cleans up after the last pass, and takes the looks that are due. Returns whether the next pass can be planned.
    fn settle(&mut self) -> Result<bool, Failure> {
        if self.is_unanswered
            && let Err(why) = self.sides.wait_for_changes()
            && is_passing(&why)
        {
            self.report.trouble(&trouble(self.sides.name_of(Side::There).as_bytes(), &why));
            return Ok(false);
        }
        self.is_unanswered = false;
        if !self.options.is_dry {
            for hidden in self.sides.journal().hidden() {
                if let Err(why) = self.missing.settle(&self.sides.names(hidden.on), &hidden, self.sides.now()) {
                    self.report.trouble(&trouble(&hidden.at, &why));
                    self.look_after(AGAIN_AFTER, &hidden.name);
                }
            }
            self.forget_removed().map_err(not_recorded)?;
        }
        self.take_due_looks()?;
        Ok(self.unseen.is_empty() && !self.is_unanswered)
    }

    /// Takes the looks that are due. A folder that they miss may have been renamed, with the report still to come. Its
    /// whole side is looked at then, or else the folder would be removed and copied anew.
    fn take_due_looks(&mut self) -> Result<(), Failure> {
        let (now, mut to_search) = (self.sides.now(), BTreeSet::new());
        let due = self.look_again.extract_if(.., |(when, _)| *when <= now).map(|(_, path)| path);
        for path in topmost(due) {
            if self.is_unanswered || interrupt::came() {
                self.look_after(Duration::ZERO, &path);
                continue;
            }
            for side in Side::BOTH {
                let folders = self.states.paired_folders(side, &path);
                self.look_at(side, &path, true)?;
                if !path.is_empty() && folders.iter().any(|folder| !self.states.on(side).contains_key(folder)) {
                    to_search.insert(side);
                }
            }
        }
        to_search.into_iter().try_for_each(|side| self.look_at_all(side))
    }

    /// Forgets the files that steps have removed or replaced, under all their names. Otherwise such a step would pass
    /// for somebody's change, and be repeated on the other side, which may have the only copy.
    fn forget_removed(&mut self) -> io::Result<()> {
        let doomed = self.sides.journal().doomed();
        if doomed.is_empty() {
            return Ok(());
        }
        for (side, path, id) in self.states.names_of(&doomed) {
            self.look_after(Duration::ZERO, &path);
            match self.sides.on(side).look(&path) {
                // The step did nothing, or this is another hard link.
                Ok(Some(now)) if now.id == id => {}
                Err(why) if is_passing(&why) => {
                    self.is_unanswered = true;
                    return Ok(());
                }
                _ => {
                    self.states.last.remove(&path);
                    self.states.found(side, &path, BTreeMap::new());
                    self.sides.journal().note(&path, None)?;
                }
            }
        }
        self.sides.journal().forgot_doomed()
    }

    /// Returns whether both folders can be worked on. Fails if one of them is gone or was replaced by another one: all
    /// its files would look removed, and would be removed on the other side too.
    fn folders_are_there(&mut self) -> Result<bool, Failure> {
        for (side, id) in [(Side::Here, self.options.ids.0), (Side::There, self.options.ids.1)] {
            let name = self.sides.name_of(side);
            match self.sides.on(side).look(b"") {
                Ok(Some(now)) if now.id == id => {}
                Ok(_) => {
                    let why = format!("{name} was removed or renamed: nothing more is kept in step");
                    return Err(Failure::Failed(why));
                }
                Err(why) if is_passing(&why) => {
                    self.report.trouble(&trouble(name.as_bytes(), &why));
                    self.look_after(AGAIN_AFTER, b"");
                    return Ok(false);
                }
                Err(why) => return Err(Failure::Failed(trouble(name.as_bytes(), &why))),
            }
        }
        Ok(true)
    }

    /// Looks at the mount points again, because any earlier look may have been at a folder without its disk. Forgets
    /// the pairs that another disk covers.
    fn look_at_disks(&mut self) -> Result<(), Failure> {
        for path in Vec::from_iter(self.states.last_mount_points().cloned()) {
            self.look_at(Side::Here, &path, false)?;
        }
        for path in self.states.covered_pairs() {
            self.states.last.remove(&path);
            if !self.options.is_dry {
                self.sides.journal().note(&path, None).map_err(not_recorded)?;
            }
        }
        Ok(())
    }

    /// Reports the disks that are missing. Returns whether there are any.
    fn report_missing_disks(&mut self) -> bool {
        let missing = self.states.missing_disks().0;
        for path in &missing {
            self.report.trouble(&format!(
                "{}: the disk that was mounted there is missing, so nothing below it is kept in step. Mount the disk; \
                 or, if it is gone for good, rename or remove this folder in the tree",
                String::from_utf8_lossy(path)
            ));
        }
        !missing.is_empty()
    }

    /// Carries out the steps that follow from the states. Returns whether nothing is left to do.
    pub(super) fn work(&mut self) -> Result<bool, Failure> {
        if !self.settle()? || !self.folders_are_there()? {
            return Ok(false);
        }
        // A step that fails now is left to the next call, however long this one takes.
        let began = self.sides.now();
        for _ in 0..PASSES {
            self.look_at_disks()?;
            let steps = self.next_steps(began);
            if steps.is_empty() || interrupt::came() {
                break;
            }
            if self.options.is_dry {
                self.pretend(steps);
            } else if !self.pass(&self.states.spare_twins(steps))? {
                return Ok(false);
            }
        }
        Ok(!self.report_missing_disks() && self.put_off.is_empty() && !self.is_unanswered)
    }

    fn next_steps(&mut self, now: Instant) -> Vec<Step> {
        if self.states.are_unchanged() {
            self.put_off.clear();
            return Vec::new();
        }
        let mut steps = self.states.renames(self.options.way);
        self.leave_put_off(&mut steps, now);
        if steps.is_empty() {
            steps = self.plan();
            // If a step is no longer planned, somebody else settled the matter.
            let wanted: HashSet<&Below> = steps.iter().map(Step::path).collect();
            self.put_off.retain(|path, _| wanted.contains(path));
            self.leave_put_off(&mut steps, now);
            // Conflicts get a pass of their own, because the names that they free may let renames follow.
            let is_aside = |step: &Step| matches!(step, Step::Aside { .. });
            if steps.iter().any(is_aside) {
                steps.retain(is_aside);
            }
        }
        steps
    }

    /// Plans the steps after all renames. Files that cannot be compared now are looked at again later.
    fn plan(&mut self) -> Vec<Step> {
        let (states, sides, authors) = (&self.states, &self.sides, &self.authors);
        let mut failed: Vec<(Below, Why)> = Vec::new();
        let mut is_same = |path: &[u8]| {
            if interrupt::came() || failed.last().is_some_and(|(_, why)| is_passing(why)) {
                return None;
            }
            match sides.is_same(path, &states.here[path], &states.there[path]) {
                Err(why) if matches!(errno(&why), Some(Errno::ENOENT | Errno::ESTALE)) => Some(false),
                outcome => outcome.map_err(|why| failed.push((path.to_vec(), why))).ok(),
            }
        };
        let mut chosen = HashSet::new();
        let mut aside =
            |path: &[u8], side: Side, thing: &Thing| authors.name_beside(states, &mut chosen, path, side, thing);
        let steps = Planner { states, way: self.options.way, is_same: &mut is_same, aside: &mut aside }.steps();
        for (path, why) in failed {
            self.report.trouble(&trouble(&path, &why));
            self.is_unanswered |= is_passing(&why);
            self.look_after(AGAIN_AFTER, &path);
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

    /// Runs one pass. Returns whether the next one can be planned.
    fn pass(&mut self, steps: &[Step]) -> Result<bool, Failure> {
        let may_grow = &|step: &Step| self.put_off.get(step.path()).is_some_and(|(_, tries)| *tries >= TRIES);
        let pass = Pass { sides: &self.sides, states: &mut self.states, report: &*self.report, may_grow };
        let ends = pass.run(steps).map_err(not_recorded)?;
        ends.iter().for_each(|(step, end)| self.schedule(step, end));
        if !self.settle()? {
            return Ok(false);
        }
        for (step, _) in ends.iter().filter(|(_, end)| matches!(end, End::Overtaken)) {
            if let Some(path) = self.states.stays(step) {
                self.sides.journal().note(path, None).map_err(not_recorded)?;
            }
        }
        self.folders_are_there()
    }

    /// Schedules the looks that a step calls for, and its next attempt.
    fn schedule(&mut self, step: &Step, end: &End) {
        let tries = self.put_off.remove(step.path()).map_or(0, |(_, tries)| tries);
        // Changes from just before a rename are reported under the old name. In a local folder, so are changes of the
        // next moment. So the new name is looked at now, and again a little later.
        if let Some(to) = step.to() {
            self.look_after(Duration::ZERO, to);
            self.look_after(LOOK_AGAIN, to);
        }
        let delay = match end {
            End::Done => return,
            End::Overtaken if tries < OVERTAKEN_MAX => SOON,
            End::Overtaken => {
                let why = "the name belongs to something that is left out, like a pipe, or it changes all the time";
                self.report.trouble(&trouble(step.path(), &why));
                AGAIN_AFTER
            }
            // Somebody moved or replaced a folder on the way.
            End::Failed(why) if tries < TRIES && matches!(errno(why), Some(Errno::ENOENT | Errno::ENOTDIR)) => SOON,
            End::Failed(why) => {
                self.report.trouble(&trouble(step.path(), why));
                self.is_unanswered |= is_passing(why);
                AGAIN_AFTER
            }
        };
        self.look_after(Duration::ZERO, step.path());
        self.put_off.insert(step.path().clone(), (self.sides.now() + delay, tries + 1));
    }
}

fn not_recorded(error: io::Error) -> Failure {
    Failure::io("record the state of both folders")(error)
}

/// Whether the error is a timeout of the cluster, which may answer again. A change that was not answered in time may
/// still happen.
fn is_passing(why: &Why) -> bool {
    errno(why) == Some(Errno::ETIMEDOUT)
}
