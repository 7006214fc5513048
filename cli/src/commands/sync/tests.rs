//! Tests `baton sync` with both sides in memory. Programs change them between any two moves of `baton sync`, which is
//! killed again and again.
//!
//! Each text that a program wrote, and that no program overwrote or removed, has to be there in the end.

use super::hands::{Brought, Done, Sides};
use super::location::{Hidden, Location, Memory, Outcome, Overtaken, last_of, staged};
use super::plan::{Below, Body, Pair, Planner, Side, States, Step, Thing, Way, is_below, move_all, parent, take_all};
use super::rules::Rules;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Errno;
use baton_fs_mount::tree::{Why, is_part};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Mutex;

struct World {
    seed: u64,
    clock: i64,
    ids: u64,
    sides: BTreeMap<Side, BTreeMap<Below, Thing>>,
    /// The bytes of each file, by side and inode.
    texts: BTreeMap<(Side, u64), String>,
    /// Texts that have to be there in the end.
    written: BTreeSet<String>,
    log: Vec<String>,
    /// The number of moves until `baton sync` is killed.
    lives_for: usize,
    /// Whether programs are at work.
    is_busy: bool,
}

impl World {
    fn new(seed: u64) -> World {
        World {
            seed,
            clock: 0,
            ids: 0,
            sides: Side::BOTH.map(|side| (side, BTreeMap::new())).into(),
            texts: BTreeMap::new(),
            written: BTreeSet::new(),
            log: Vec::new(),
            lives_for: 0,
            is_busy: true,
        }
    }

    fn below(&mut self, n: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.seed >> 33) as usize % n
    }

    fn on(&mut self, side: Side) -> &mut BTreeMap<Below, Thing> {
        self.sides.get_mut(&side).unwrap()
    }

    fn tick(&mut self) -> i64 {
        self.clock += 1;
        self.clock
    }

    fn new_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    fn is_folder(&mut self, side: Side, path: &[u8]) -> bool {
        path.is_empty() || self.on(side).get(path).is_some_and(Thing::is_folder)
    }

    fn text(&mut self, side: Side, path: &[u8]) -> Option<String> {
        let id = self.on(side).get(path)?.id;
        self.texts.get(&(side, id)).cloned()
    }

    fn write(&mut self, side: Side, path: &[u8], text: String) {
        let old = self.on(side).get(path).map(|thing| thing.id);
        let id = old.unwrap_or_else(|| self.new_id());
        let time = self.tick();
        let body = Body::File { size: text.len() as u64, mark: time };
        self.on(side).insert(path.to_vec(), Thing { id, mode: 0o644, time, body });
        self.texts.insert((side, id), text);
    }

    fn remove(&mut self, side: Side, path: &[u8]) -> Result<(), Errno> {
        let is_full = self.on(side).keys().any(|other| is_below(other, path));
        let Some(thing) = self.on(side).get(path).cloned() else { return Err(Errno::ENOENT) };
        if is_full {
            return Err(Errno::ENOTEMPTY);
        }
        self.texts.remove(&(side, thing.id));
        self.on(side).remove(path);
        Ok(())
    }

    fn rename(&mut self, side: Side, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Errno> {
        let (has, is_taken) = (self.on(side).contains_key(from), self.on(side).contains_key(to));
        match how {
            _ if !has || !self.is_folder(side, parent(to)) => return Err(Errno::ENOENT),
            _ if is_below(to, from) || is_below(from, to) => return Err(Errno::EINVAL),
            RenameHow::Exchange if !is_taken => return Err(Errno::ENOENT),
            RenameHow::Exchange => {
                let all = self.on(side);
                let (one, other) = (take_all(all, from), take_all(all, to));
                let moved = |things: Vec<(Below, Thing)>, from: &[u8], to: &[u8]| -> Vec<(Below, Thing)> {
                    things.into_iter().map(|(path, thing)| ([to, &path[from.len()..]].concat(), thing)).collect()
                };
                all.extend(moved(one, from, to));
                all.extend(moved(other, to, from));
                return Ok(());
            }
            RenameHow::NoReplace if is_taken => return Err(Errno::EEXIST),
            _ if is_taken => self.remove(side, to)?,
            _ => {}
        }
        move_all(self.on(side), from, to);
        Ok(())
    }

    /// Makes a random change, as a program would.
    fn program(&mut self) {
        const NAMES: [&str; 8] = ["a", "b", "c", "d", "d/a", "d/b", "e", "e/a"];
        let side = Side::BOTH[self.below(2)];
        let (path, to) = (NAMES[self.below(8)].as_bytes(), NAMES[self.below(8)].as_bytes());
        let old = self.text(side, path);
        let did = match self.below(8) {
            0..4 if self.is_folder(side, parent(path)) && !self.is_folder(side, path) => {
                let text = format!("{:04}{side:?}", self.clock);
                self.write(side, path, text.clone());
                self.written.insert(text);
                old.as_ref().inspect(|old| _ = self.written.remove(*old));
                "writes to"
            }
            4 if self.is_folder(side, parent(path)) && !self.on(side).contains_key(path) => {
                let id = self.new_id();
                self.on(side).insert(path.to_vec(), Thing { id, mode: 0o755, time: 0, body: Body::Folder });
                "makes"
            }
            5 if old.is_some() && self.remove(side, path).is_ok() => {
                old.as_ref().inspect(|old| _ = self.written.remove(*old));
                "removes"
            }
            6 | 7
                if path != to
                    && (!self.on(side).contains_key(to) || self.is_folder(side, path) == self.is_folder(side, to)) =>
            {
                let replaced = self.text(side, to);
                if self.rename(side, path, to, RenameHow::Replace).is_err() {
                    return;
                }
                replaced.as_ref().inspect(|old| _ = self.written.remove(*old));
                self.say(format!("a program renames to {}, which was {replaced:?}", show(to)));
                "renames"
            }
            _ => return,
        };
        self.say(format!("a program {did} {side:?} {}, which was {old:?}", show(path)));
    }

    fn say(&mut self, what: String) {
        self.log.push(format!("{}: {what}", self.clock));
    }

    /// Lets programs make changes, and then counts a move of `baton sync`. Fails if `baton sync` was killed before.
    /// Returns whether the move happens, which is left to chance for the last one.
    fn moves(&mut self) -> Result<bool, Errno> {
        while self.is_busy && self.below(4) == 0 {
            self.program();
        }
        if self.lives_for == 0 {
            return Err(Errno::ETIMEDOUT);
        }
        self.lives_for -= 1;
        Ok(self.lives_for > 0 || self.below(2) == 0)
    }
}

fn show(path: &[u8]) -> String {
    String::from_utf8_lossy(path).into_owned()
}

/// One side of the world.
struct Folder<'w> {
    side: Side,
    world: &'w Mutex<World>,
}

impl Folder<'_> {
    fn change(&self, what: String, work: impl FnOnce(&mut World) -> Result<(), Errno>) -> Result<(), Why> {
        let mut world = self.world.lock().unwrap();
        if world.moves()? {
            let outcome = work(&mut world);
            world.say(format!("sync {:?} {what}: {outcome:?}", self.side));
            outcome?;
        }
        // If `baton sync` is killed after the move, it does not hear of the outcome.
        if world.lives_for == 0 { Err(Errno::ETIMEDOUT.into()) } else { Ok(()) }
    }
}

impl Location for Folder<'_> {
    fn look(&self, path: &[u8]) -> Result<Option<Thing>, Why> {
        let mut world = self.world.lock().unwrap();
        world.moves()?;
        Ok(world.on(self.side).get(path).cloned())
    }

    fn walk(&self, _: &[u8], _: &Rules) -> Result<BTreeMap<Below, Thing>, Why> {
        let mut world = self.world.lock().unwrap();
        world.moves()?;
        Ok(world.on(self.side).iter().filter(|(path, _)| !is_part(path)).map(|(p, t)| (p.clone(), t.clone())).collect())
    }

    fn rename(&self, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Why> {
        let what = format!("{how:?} {} -> {}", show(from), show(to));
        self.change(what, |world| world.rename(self.side, from, to, how))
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
    fn discard(&self, hidden: &Hidden) -> Result<Option<Below>, Why> {
        let mut left = None;
        self.change(format!("discard {}", show(&hidden.at)), |world| {
            let now = world.on(self.side).iter().find(|(path, _)| last_of(path) == last_of(&hidden.at));
            let Some((now, found)) = now.map(|(path, found)| (path.clone(), found.clone())) else { return Ok(()) };
            if !hidden.knows(&found) || world.remove(self.side, &now).is_err() {
                left = Some(now);
            }
            Ok(())
        })?;
        Ok(left)
    }
}

/// The state that is left when `baton sync` is killed.
#[derive(Default)]
struct Remembered {
    last: BTreeMap<Below, Pair>,
    hidden: Mutex<BTreeMap<Below, Hidden>>,
    /// The paths that were forgotten since `last` was written.
    forgotten: Mutex<BTreeSet<Below>>,
}

impl Memory for Remembered {
    fn forgets(&self, path: &[u8]) -> io::Result<()> {
        self.forgotten.lock().unwrap().insert(path.to_vec());
        Ok(())
    }

    fn hides(&self, hidden: &Hidden) -> io::Result<()> {
        self.hidden.lock().unwrap().insert(hidden.at.clone(), hidden.clone());
        Ok(())
    }

    fn hides_no_more(&self, hidden: &Hidden) -> io::Result<()> {
        self.hidden.lock().unwrap().remove(&hidden.at);
        Ok(())
    }
}

struct Both<'w> {
    here: Folder<'w>,
    there: Folder<'w>,
    remembered: &'w Remembered,
}

impl Sides for Both<'_> {
    fn on(&self, side: Side) -> &dyn Location {
        if side == Side::Here { &self.here } else { &self.there }
    }

    fn memory(&self) -> &dyn Memory {
        self.remembered
    }

    fn bring(&self, on: Side, path: &[u8], thing: &Thing, _: (bool, bool)) -> Outcome<Brought> {
        let (world, made) = (self.here.world, staged(path));
        let is_it = |now: Option<Thing>| now.is_some_and(|now| now.id == thing.id && now.body == thing.body);
        if !is_it(self.on(on.other()).look(path)?) {
            return Ok(Err(Overtaken));
        }
        let text = world.lock().unwrap().text(on.other(), path);
        let (Some(text), true) = (text, is_it(self.on(on.other()).look(path)?)) else { return Ok(Err(Overtaken)) };
        let folder = if on == Side::Here { &self.here } else { &self.there };
        folder.change(format!("gets {text} as {}", show(&made)), |world| {
            if !world.is_folder(on, parent(&made)) {
                return Err(Errno::ENOENT);
            }
            world.write(on, &made, text);
            world.on(on).get_mut(&made).unwrap().time = thing.time;
            Ok(())
        })?;
        Ok(Ok(Brought::Hidden(made)))
    }
}

/// Runs `baton sync` until there is nothing to do, or until it is killed.
fn sync(world: &Mutex<World>, remembered: &mut Remembered) -> Result<(), Why> {
    let rules = Rules::read("/nowhere".as_ref(), &[]).unwrap();
    let folder = |side| Folder { side, world };
    let mut states = States { last: remembered.last.clone(), ..States::default() };
    states.last.retain(|path, _| !remembered.forgotten.lock().unwrap().contains(path));
    let left: Vec<Hidden> = remembered.hidden.lock().unwrap().values().cloned().collect();
    let both = Both { here: folder(Side::Here), there: folder(Side::There), remembered };
    left.iter().try_for_each(|hidden| both.settle(hidden, &mut states))?;
    for pass in 0..200 {
        for side in Side::BOTH {
            // Reports of changes may be late.
            if pass == 0 || !world.lock().unwrap().is_busy || world.lock().unwrap().below(3) > 0 {
                *states.on_mut(side) = folder(side).walk(b"", &rules)?;
            }
        }
        let mut steps = states.renames(Way::Both);
        if steps.is_empty() {
            let mut is_same = |path: &[u8]| {
                let mut world = world.lock().unwrap();
                world.text(Side::Here, path) == world.text(Side::There, path)
            };
            let aside = |path: &[u8], side: Side, _: &Thing| {
                let names = (0..).map(|number| [path, format!("~{side:?}{number}").as_bytes()].concat());
                names.into_iter().find(|n| !states.here.contains_key(n) && !states.there.contains_key(n)).unwrap()
            };
            steps = Planner { states: &states, way: Way::Both, is_same: &mut is_same, aside: &aside }.steps();
        }
        if steps.is_empty() && !world.lock().unwrap().is_busy {
            return Ok(());
        }
        let (agreed, steps): (Vec<Step>, Vec<Step>) = steps.into_iter().partition(|step| step.on().is_none());
        for step in &agreed {
            world.lock().unwrap().say(format!("done: {step:?}"));
            states.follow(step, Done::So);
        }
        states.forget_moved(&agreed);
        for step in steps {
            let both = Both { here: folder(Side::Here), there: folder(Side::There), remembered };
            let outcome = both.carry_out(&step, &states, false);
            let outcome = match outcome {
                Err(why) if !why.is(Errno::ETIMEDOUT) => {
                    world.lock().unwrap().say(format!("{step:?} failed: {why}"));
                    break;
                }
                outcome => outcome?,
            };
            let Ok(done) = outcome else {
                for side in Side::BOTH {
                    *states.on_mut(side) = folder(side).walk(b"", &rules)?;
                }
                states.stays(&step);
                break;
            };
            world.lock().unwrap().say(format!("done: {step:?}"));
            states.follow(&step, done);
            // When `baton sync` is killed, the last records may not have been written.
            if world.lock().unwrap().below(3) > 0 {
                remembered.last = states.last.clone();
                remembered.forgotten.lock().unwrap().clear();
            }
        }
    }
    let world = world.lock().unwrap();
    assert!(world.is_busy, "it comes to no end:\n{}", world.log.join("\n"));
    Ok(())
}

#[test]
fn nothing_is_lost_whatever_happens_between_two_moves_and_wherever_it_is_killed() {
    let seeds = std::env::var("BATON_SYNC_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(3_000);
    for seed in 0..seeds {
        let world = Mutex::new(World::new(seed));
        let mut remembered = Remembered::default();
        for _ in 0..4 {
            {
                let mut world = world.lock().unwrap();
                world.lives_for = 1 + world.below(80);
                world.say("sync starts".into());
            }
            let _killed = sync(&world, &mut remembered);
        }
        {
            let mut world = world.lock().unwrap();
            (world.is_busy, world.lives_for) = (false, usize::MAX);
            world.say("programs have ended".into());
        }
        sync(&world, &mut remembered).unwrap();
        let mut world = world.into_inner().unwrap();
        for side in Side::BOTH {
            let all: Vec<Below> = world.on(side).keys().filter(|path| !is_part(path)).cloned().collect();
            let texts: BTreeSet<String> = all.iter().filter_map(|path| world.text(side, path)).collect();
            let lost: Vec<&String> = world.written.difference(&texts).collect();
            let log = world.log.join("\n");
            assert!(lost.is_empty(), "seed {seed}: {lost:?} are lost {side:?}; there are {texts:?}\n{log}");
        }
    }
}

/// A file looks removed or replaced for a moment if its folder was renamed, and the report of that is still to come.
#[test]
fn a_step_of_a_killed_run_is_not_taken_for_somebodys_change() {
    let (on, path) = (Side::There, b"d/a".to_vec());
    for step in [Step::Remove { on, path: path.clone() }, Step::Copy { on, path: path.clone() }] {
        for moves in 1..10 {
            let world = Mutex::new(World { is_busy: false, lives_for: usize::MAX, ..World::new(0) });
            let (folder, now) = (|side| Folder { side, world: &world }, || world.lock().unwrap());
            for side in Side::BOTH {
                folder(side).make_folder(b"d", 0o755).unwrap();
                now().write(side, &path, "kept".into());
            }
            let [here, there] = Side::BOTH.map(|side| now().on(side).clone());
            let last = here.into_iter().map(|(path, here)| (path.clone(), Pair { here, there: there[&path].clone() }));
            let mut remembered = Remembered { last: last.collect(), ..Remembered::default() };
            now().rename(Side::Here, b"d", b"e", RenameHow::NoReplace).unwrap();
            folder(Side::Here).make_folder(b"d", 0o755).unwrap();
            now().write(Side::Here, &path, "another".into());

            let states = States { here: now().on(Side::Here).clone(), there, ..States::default() };
            now().lives_for = moves;
            let both = Both { here: folder(Side::Here), there: folder(on), remembered: &remembered };
            let _killed = both.carry_out(&step, &states, false);
            now().lives_for = usize::MAX;
            sync(&world, &mut remembered).unwrap();
            let world = now();
            assert_eq!(world.texts.values().filter(|text| *text == "kept").count(), 2, "{}", world.log.join("\n"));
        }
    }
}
