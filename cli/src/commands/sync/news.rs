//! Turns the reports of changes into looks.

use super::engine::Engine;
use super::hands::{Hands, trouble};
use super::heard::{Heard, Hearing, not_watched};
use super::plan::{Below, Side, topmost};
use super::rules::{self, Rules};
use crate::failure::Failure;
use crate::say::complain;
use baton_core::meta::changes::{Event, What};
use baton_core::types::Kind;
use baton_fs_mount::tree::is_part;
use std::collections::HashSet;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The pause that ends a series of changes. After the first change, others often follow at once.
const QUIET: Duration = Duration::from_millis(50);
/// The longest wait for the end of such a series.
const PATIENCE: Duration = Duration::from_millis(300);

pub(super) struct News<'c> {
    pub(super) heard: Receiver<Heard>,
    pub(super) hearing: Option<Hearing>,
    /// The patterns of `--exclude`.
    pub(super) excluded: &'c [String],
}

impl News<'_> {
    /// Waits for changes and looks at the changed paths. Returns whether there were any.
    pub(super) fn take_in(&mut self, engine: &mut Engine<Hands>) -> Result<bool, Failure> {
        let (mut here, mut there, mut everything) = (HashSet::new(), Vec::new(), HashSet::new());
        for heard in wait(&self.heard)? {
            match heard {
                Heard::Here(paths) => here.extend(paths),
                Heard::There { event, by } => there.push((event, by)),
                Heard::Everything(side) => _ = everything.insert(side),
                Heard::Over(failure) => return Err(failure),
            }
        }

        if let Some(hearing) = &mut self.hearing {
            let mounts = hearing.mounts.changed().map_err(Failure::io("read the list of mounts"))?;
            here.extend(mounts.into_iter().filter(|path| engine.sides.here.below(path).is_some()));
        }

        everything.iter().try_for_each(|side| engine.look_at_all(*side))?;
        let paths = here.iter().filter_map(|path| engine.sides.here.below(path));
        for path in topmost(paths.filter(|path| !path.is_empty() && !is_part(path))) {
            self.happened_here(engine, &path)?;
        }
        there.iter().try_for_each(|(event, by)| happened_there(engine, event, by))?;
        Ok(keep_late(engine, false)? || !(here.is_empty() && there.is_empty() && everything.is_empty()))
    }

    fn happened_here(&mut self, engine: &mut Engine<Hands>, path: &[u8]) -> Result<(), Failure> {
        if path == rules::FILE.as_bytes() {
            engine.options.rules = Rules::read(&engine.sides.here.root, self.excluded)?;
            engine.look_at_all(Side::Here)?;
            engine.look_at_all(Side::There)?;
        }
        let at = engine.sides.here.at(path);
        if let Some(hearing) = &mut self.hearing
            && at.symlink_metadata().is_ok_and(|about| about.is_dir())
            && let Err(error) = hearing.watch(&at)
            && !matches!(error.kind, notify::ErrorKind::PathNotFound)
        {
            engine.report.trouble(&not_watched(&at, &error));
        }
        engine.changed_here(path)
    }
}

/// Waits for the next changes. Returns none if nothing happened for a while.
fn wait(heard: &Receiver<Heard>) -> Result<Vec<Heard>, Failure> {
    const TICK: Duration = Duration::from_millis(200);
    let mut all = Vec::new();
    let mut began = Instant::now();
    loop {
        match heard.recv_timeout(if all.is_empty() { TICK } else { QUIET }) {
            Ok(one) => {
                if all.is_empty() {
                    began = Instant::now();
                }
                all.push(one);
            }
            Err(RecvTimeoutError::Timeout) => return Ok(all),
            Err(RecvTimeoutError::Disconnected) => {
                return Err(Failure::Failed("both sides have stopped reporting changes".into()));
            }
        }
        if began.elapsed() > PATIENCE {
            return Ok(all);
        }
    }
}

fn happened_there(engine: &mut Engine<Hands>, event: &Event, by: &str) -> Result<(), Failure> {
    let root = engine.sides.there.path();
    let root = root.strip_suffix(b"/").unwrap_or(&root);
    let mut paths: Vec<Below> = Vec::new();
    for path in event.path.iter().chain(&event.to) {
        if let Some(below) = path.strip_prefix(root).and_then(|rest| rest.strip_prefix(b"/")) {
            paths.push(below.to_vec());
        }
    }
    if event.has_more_names || event.path.is_none() {
        let same = engine.states.there.iter().filter(|(_, thing)| thing.id == event.ino.0);
        paths.extend(same.map(|(path, _)| path.clone()));
    }
    let moves = matches!(event.what, What::Renamed | What::Exchanged);
    if moves && event.kind == Kind::Directory {
        engine.sides.there.forget_folders();
    }
    for path in paths.iter().filter(|path| !path.is_empty() && !is_part(path)) {
        engine.authors.note(path, by);
        engine.look_at(Side::There, path, moves)?;
    }
    Ok(())
}

/// Keeps data that programs wrote to files after these were replaced or removed. Returns whether there was any.
pub(super) fn keep_late(engine: &mut Engine<Hands>, all: bool) -> Result<bool, Failure> {
    let (here, there) = (engine.sides.here.keep_late(all), engine.sides.there.keep_late(all));
    let mut is_any = false;
    for (side, kept) in [(Side::Here, here), (Side::There, there)] {
        let kept = kept.unwrap_or_else(|why| {
            engine.report.trouble(&trouble(b"data that was written late", &why));
            Vec::new()
        });
        for (name, beside) in &kept {
            let (name, now) = (String::from_utf8_lossy(name), String::from_utf8_lossy(beside));
            complain!("{name} was written to while it was replaced or removed: the new data is in {now}");
            engine.look_at(side, beside, true)?;
            is_any = true;
        }
    }
    Ok(is_any)
}
