//! Tests the engine with both sides in memory. Programs change them between any two moves of the engine, reports of
//! changes come late, and the engine is killed again and again.
//!
//! Each text that a program wrote, and that no program overwrote or removed, has to be on both sides in the end.

mod sides;
mod world;

use super::engine::{Engine, Options};
use super::hands::Sides;
use super::hidden::{Hidden, staged};
use super::journal::{Journal, Past};
use super::missing::{AWAITED, AWAITED_MAX};
use super::plan::{Below, Side, Step, Way, take_all};
use super::rules::Rules;
use crate::failure::Failure;
use baton_core::meta::ops::RenameHow;
use baton_fs_mount::tree::is_part;
use sides::{Both, Shared};
use std::collections::BTreeMap;
use std::time::Duration;
use world::{World, show};

/// Returns a new run, which is killed after some moves. It knows a part of the records that were not flushed.
fn engine(shared: &Shared, moves: usize) -> Engine<Both> {
    let world = &mut *shared.lock();
    let left = world.flushed + world.below(world.journal.len() - world.flushed + 1);
    let past = Past::of(&world.journal[..left]);
    (world.flushed, world.lives_for) = (past.len as usize, moves);
    world.journal.truncate(world.flushed);
    world.reports.clear();
    world.say("sync starts".into());
    let rules = Rules::read("/nowhere".as_ref(), &[]).unwrap();
    let sides = Both::new(shared, Journal::after(&past, shared.clone()));
    Engine::new(
        sides,
        past.last,
        Options { rules, way: Way::Both, is_dry: false, ids: (0, 0) },
        Box::new(shared.clone()),
    )
}

/// Lets time pass, delivers reports, and lets the engine work.
fn round(world: &Shared, engine: &mut Engine<Both>, time: Duration) -> Result<bool, Failure> {
    world.lock().now += time;
    for side in Side::BOTH {
        let next = || {
            let mut world = world.lock();
            if world.is_busy && world.below(6) == 0 { None } else { world.reports.get_mut(&side)?.pop_front() }
        };
        while let Some(path) = next() {
            world.lock().say(format!("sync hears of {side:?} {}", show(&path)));
            if side == Side::Here { engine.changed_here(&path)? } else { engine.look_at(side, &path, true)? }
        }
    }
    engine.work()
}

fn run(world: &Shared, engine: &mut Engine<Both>, rounds: usize) -> Result<(), Failure> {
    engine.start()?;
    let mut rounds = (0..rounds).take_while(|_| world.lock().lives_for > 0);
    rounds.try_for_each(|_| round(world, engine, Duration::from_millis(300)).map(drop))
}

/// Ends the programs, lets the engine finish, and checks that both sides are the same and nothing is lost.
fn finish(world: &Shared, mut engine: Engine<Both>, case: u64) {
    world.lock().is_busy = false;
    world.lock().say("programs have ended".into());
    for _ in 0..10 {
        round(world, &mut engine, Duration::from_secs(5)).unwrap();
    }
    let mut world = world.lock();
    let [here, there] = Side::BOTH.map(|side| listed(&mut world, side));
    let lost = Vec::from_iter(world.written.iter().filter(|text| !here.values().flatten().any(|has| has == *text)));
    assert!(here == there, "{}\ncase {case}: the sides differ\n{here:?}\n{there:?}", world.log.join("\n"));
    assert!(lost.is_empty(), "{}\ncase {case}: {lost:?} are lost", world.log.join("\n"));
    let hidden = Side::BOTH.map(|side| world.on(side).iter().any(|(path, thing)| is_part(path) && thing.is_folder()));
    assert_eq!(hidden, [false; 2], "{}\ncase {case}: a hidden folder is left", world.log.join("\n"));
}

fn listed(world: &mut World, side: Side) -> BTreeMap<String, Option<String>> {
    let is_shown = |path: &&Below| !path.split(|byte| *byte == b'/').any(is_part);
    let paths: Vec<Below> = world.on(side).keys().filter(is_shown).cloned().collect();
    paths.iter().map(|path| (show(path), world.text(side, path))).collect()
}

#[test]
fn nothing_is_lost_whatever_happens_between_two_moves_and_wherever_it_is_killed() {
    let seeds = std::env::var("BATON_SYNC_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(1_000);
    for seed in 0..seeds {
        let world = if seed % 2 == 0 { in_step(seed).0 } else { Shared::new(seed) };
        world.lock().is_busy = true;
        for _ in 0..3 {
            let moves = 1 + world.lock().below(300);
            let _killed = run(&world, &mut engine(&world, moves), usize::MAX);
        }
        let mut last = engine(&world, usize::MAX);
        run(&world, &mut last, seed as usize % 3).unwrap();
        finish(&world, last, seed);
    }
}

/// Returns a world without programs, in which `d/a` is in step and has the text "old".
fn in_step(seed: u64) -> (Shared, Engine<Both>) {
    let world = Shared::new(seed);
    world.lock().is_busy = false;
    let mut engine = engine(&world, usize::MAX);
    engine.sides.on(Side::Here).make_folder(b"d", 0o755).unwrap();
    world.lock().write(Side::Here, b"d/a", "old".into());
    run(&world, &mut engine, 2).unwrap();
    (world, engine)
}

/// A file looks removed or replaced for a moment if its folder was renamed, and the report of that is still to come.
#[test]
fn a_step_of_a_killed_run_is_not_taken_for_somebodys_change() {
    for case in 2..30 {
        let (world, mut first) = in_step(0);
        world.lock().written.insert("old".into());
        world.lock().rename(Side::Here, b"d", b"e", RenameHow::NoReplace).unwrap();
        if case % 2 == 0 {
            first.sides.on(Side::Here).make_folder(b"d", 0o755).unwrap();
            world.lock().write(Side::Here, b"d/a", "another".into());
        }
        first.changed_here(b"d/a").unwrap();
        world.lock().lives_for = case as usize / 2;
        let _killed = first.work();
        let mut next = engine(&world, usize::MAX);
        next.start().unwrap();
        finish(&world, next, case);
    }
}

#[test]
fn a_folder_replaces_a_file_wherever_the_run_is_killed() {
    for case in 1..20 {
        let (world, mut first) = in_step(0);
        first.sides.on(Side::Here).remove(b"d/a", false).unwrap();
        first.sides.on(Side::Here).make_folder(b"d/a", 0o755).unwrap();
        first.changed_here(b"d/a").unwrap();
        world.lock().lives_for = case as usize;
        let _killed = first.work();
        let mut next = engine(&world, usize::MAX);
        next.start().unwrap();
        finish(&world, next, case);
        assert!(world.lock().is_folder(Side::There, b"d/a"), "{case}");
    }
}

/// Returns a new run, whose journal names a hidden change of `d/a`.
fn after_hiding(world: &Shared, earlier: &Engine<Both>, on: Side) -> Engine<Both> {
    let hidden = Hidden { on, at: staged(b"d/a"), name: b"d/a".into(), known: Vec::new() };
    earlier.sides.journal().hides(&hidden).unwrap();
    world.lock().write(on, &hidden.at, "changed".into());
    world.lock().written.insert("changed".into());
    engine(world, usize::MAX)
}

#[test]
fn a_hidden_change_comes_back_although_the_search_has_missed_its_folder() {
    for side in Side::BOTH {
        let (world, first) = in_step(0);
        let mut next = after_hiding(&world, &first, side);
        let away = take_all(world.lock().on(side), b"d");
        run(&world, &mut next, 3).unwrap();
        world.lock().on(side).extend(away);
        world.lock().report(side, b"d");
        finish(&world, next, 0);
    }
}

#[test]
fn a_hidden_thing_that_is_gone_leaves_the_journal_after_a_while_or_after_a_single_run() {
    for is_single in [false, true] {
        let (world, first) = in_step(0);
        let mut next = after_hiding(&world, &first, Side::Here);
        take_all(world.lock().on(Side::Here), b"d");
        run(&world, &mut next, 3).unwrap();
        assert_eq!(next.sides.journal().hidden().len(), 1);
        if is_single { next.finish() } else { round(&world, &mut next, AWAITED).map(drop) }.unwrap();
        assert_eq!(next.sides.journal().hidden(), []);
    }
}

#[test]
fn only_so_many_hidden_things_are_awaited() {
    let (_world, mut engine) = in_step(0);
    for _ in 0..2 * AWAITED_MAX {
        let hidden = Hidden { on: Side::Here, at: staged(b"d/a"), name: b"d/a".into(), known: Vec::new() };
        engine.sides.journal().hides(&hidden).unwrap();
    }
    engine.work().unwrap();
    assert_eq!(engine.sides.journal().hidden().len(), AWAITED_MAX);
}

#[test]
fn a_folder_is_renamed_even_if_a_second_look_misses_it_before_the_report_comes() {
    for (side, looked_at) in [(Side::Here, "d"), (Side::Here, "d/e"), (Side::There, "d")] {
        let (world, mut engine) = in_step(0);
        engine.sides.on(Side::Here).make_folder(b"d/e", 0o755).unwrap();
        engine.changed_here(looked_at.as_bytes()).unwrap();
        engine.work().unwrap();
        let id_of = |path: &[u8]| world.lock().on(side.other()).get(path).map(|thing| thing.id);
        let twin = id_of(b"d/e").unwrap();
        world.lock().rename(side, b"d/e", b"moved", RenameHow::NoReplace).unwrap();
        world.lock().now += Duration::from_secs(1);
        engine.work().unwrap();
        assert_eq!(id_of(b"moved"), Some(twin), "{side:?} {looked_at}");
    }
}

#[test]
fn a_step_that_is_overtaken_does_not_make_a_later_one_overwrite_a_change() {
    let (world, mut engine) = in_step(0);
    for side in Side::BOTH {
        engine.sides.on(side).make_folder(b"e", 0o755).unwrap();
        world.lock().write(side, b"e/a", format!("{side:?}"));
        world.lock().written.insert(format!("{side:?}"));
    }
    engine.changed_here(b"e").unwrap();
    engine.work().unwrap();
    finish(&world, engine, 0);
}

#[test]
fn a_new_rule_removes_nothing_while_one_side_cannot_be_listed() {
    let (world, mut engine) = in_step(0);
    engine.states.found(Side::Here, b"d", BTreeMap::new());
    world.lock().lives_for = 0;
    engine.look_at_all(Side::There).unwrap();
    world.lock().lives_for = usize::MAX;
    engine.work().unwrap();
    assert!(world.lock().text(Side::There, b"d/a").is_some());
}

/// A run that is killed while it records a rename leaves the pair under both names.
#[test]
fn a_pair_with_two_names_is_not_removed_from_both_sides() {
    let (world, mut engine) = in_step(0);
    world.lock().written.insert("old".into());
    world.lock().rename(Side::Here, b"d/a", b"b", RenameHow::NoReplace).unwrap();
    engine.states.last.insert(b"b".into(), engine.states.last[&b"d/a"[..]].clone());
    engine.look_at_all(Side::Here).unwrap();
    let removal = |on, path: &str| Step::Remove { on, path: path.into() };
    let steps = vec![removal(Side::Here, "b"), removal(Side::There, "d/a")];
    assert_eq!(engine.states.spare_twins(steps.clone()), steps[..1]);
    finish(&world, engine, 0);
}

#[test]
fn two_files_of_one_name_size_and_time_are_both_kept_from_the_first_run_on() {
    let world = Shared::new(0);
    world.lock().is_busy = false;
    for (side, text) in Side::BOTH.into_iter().zip(["one", "two"]) {
        let mut world = world.lock();
        world.write(side, b"a", text.into());
        world.written.insert(text.into());
        world.on(side).get_mut(&b"a"[..]).unwrap().time = 7;
    }
    let mut engine = engine(&world, usize::MAX);
    engine.start().unwrap();
    finish(&world, engine, 0);
}
